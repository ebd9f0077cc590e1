"""The correction of one flipped bit in a record."""

import zlib
from random import Random

from hypothesis import given
from hypothesis import strategies as st

from refjs.core.storage.checksum import compute_crc32
from refjs.core.storage.records import correct_flipped_bit, encode_record


def _flip_bits(record: bytes, *bits: int) -> bytes:
    return (int.from_bytes(record, "little") ^ sum([1 << bit for bit in bits])).to_bytes(len(record), "little")


def test_each_flipped_bit_of_a_record_is_corrected() -> None:
    """The bit can be in the frame, the data or the end marker."""
    record = encode_record(7, b"some data", 99)
    assert {correct_flipped_bit(_flip_bits(record, bit), 7, 99) for bit in range(8 * len(record))} == {b"some data"}


@given(st.binary(max_size=200), st.data())
def test_record_with_several_flipped_bits_is_not_corrected(data: bytes, draws: st.DataObject) -> None:
    """A wrong correction would change stored messages."""
    record = encode_record(7, data, 99)
    bits = draws.draw(st.sets(st.integers(0, 8 * len(record) - 1), min_size=2, max_size=5))
    assert correct_flipped_bit(_flip_bits(record, *bits), 7, 99) is None


def test_record_of_another_position_is_not_corrected() -> None:
    """A misdirected write leaves an intact record with the wrong salt."""
    assert [salt for salt in range(1, 2000) if correct_flipped_bit(encode_record(7, b"data", salt), 7, 99)] == []


@given(st.integers(0, 70_000), st.integers())
def test_checksum_equals_that_of_zlib(size: int, seed: int) -> None:
    """A store must open whether or not the faster library is installed."""
    data = Random(seed).randbytes(size)
    assert compute_crc32(data) == zlib.crc32(data)
