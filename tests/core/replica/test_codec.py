"""Entries and values survive their canonical encoding, and damaged bytes are refused."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from refjs.core.storage.codec import I64_MAX, I64_MIN, CorruptData, Reader, Writer, digest
from refjs.core.types.digits import U64_MAX


@given(
    st.tuples(st.integers(0, U64_MAX), st.integers(I64_MIN, I64_MAX), st.booleans(), st.binary(), st.text()),
    st.lists(st.integers(0, U64_MAX)),
    st.lists(st.binary()),
    st.lists(st.text()),
)
def test_written_values_round_trip(
    scalars: tuple[int, int, bool, bytes, str], numbers: list[int], blobs: list[bytes], texts: list[str]
) -> None:
    """A reader returns, in order, the values that a writer wrote, and then nothing is left."""
    writer = Writer()
    writer.u64(scalars[0])
    writer.i64(scalars[1])
    writer.write_bool(scalars[2])
    writer.blob(scalars[3])
    writer.text(scalars[4])
    writer.u64s(numbers)
    writer.write_blob_list(blobs)
    writer.texts(texts)
    reader = Reader(writer.to_bytes())
    assert (reader.u64(), reader.i64(), reader.read_bool(), reader.blob(), reader.text()) == scalars
    assert (reader.u64s(), reader.read_blob_list(), reader.texts()) == (numbers, blobs, texts)
    reader.end()


@given(st.binary(max_size=24))
def test_arbitrary_bytes_are_refused_or_canonical(data: bytes) -> None:
    """If a reader accepts some bytes, writing the decoded values gives exactly those bytes."""
    reader, writer = Reader(data), Writer()
    try:
        values = (
            reader.u64(),
            reader.i64(),
            reader.read_bool(),
            reader.u64s(),
            reader.read_blob_list(),
            reader.texts(),
        )
        reader.end()
    except CorruptData:
        return
    writer.u64(values[0])
    writer.i64(values[1])
    writer.write_bool(values[2])
    writer.u64s(values[3])
    writer.write_blob_list(values[4])
    writer.texts(values[5])
    assert writer.to_bytes() == data


@pytest.mark.parametrize("data", [b"", b"\x80", b"\x80\x00", b"\xff" * 10, b"\xff" * 9 + b"\x02", b"\x80" * 11])
def test_truncated_overlong_or_oversized_varint_is_refused(data: bytes) -> None:
    """A varint that is truncated, not in its shortest form, or above 64 bits is refused."""
    with pytest.raises(CorruptData):
        Reader(data).u64()


def test_length_prefix_beyond_the_data_is_refused() -> None:
    """A list or blob longer than the data is refused without reserving memory for it."""
    writer = Writer()
    writer.u64(U64_MAX)
    for read in (Reader(writer.to_bytes()).blob, Reader(writer.to_bytes()).u64s, Reader(writer.to_bytes()).texts):
        with pytest.raises(CorruptData):
            read()


def test_digest_has_16_bytes_and_differs_for_different_data() -> None:
    """A digest has 16 bytes and differs where the data differ."""
    assert len(digest(b"")) == 16
    assert digest(b"a") != digest(b"b")


@given(st.lists(st.integers(0, U64_MAX)) | st.lists(st.integers(0, 1 << 32)))
def test_number_column_round_trips_and_checks_its_length(numbers: list[int]) -> None:
    """Long columns of numbers survive, and a column of another length is refused."""
    writer = Writer()
    writer.column(numbers)
    data = writer.to_bytes()
    reader = Reader(data)
    assert reader.column(len(numbers)) == numbers
    reader.end()
    with pytest.raises(CorruptData):
        Reader(data).column(len(numbers) + 1)
