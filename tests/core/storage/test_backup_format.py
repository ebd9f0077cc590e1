"""The backup format as nats-server writes it: checksums, S2 frames and records."""

import pytest

from refjs.core.storage import archive, s2
from refjs.core.storage.archive import ArchiveReader, encode_record
from refjs.core.storage.codec import CorruptData
from refjs.core.storage.crc32c import crc32c
from refjs.core.storage.s2 import S2Reader, decompress_block
from tests.support.backups import decode_s2
from tests.support.real_backup import BACKUP


def test_crc32c_matches_the_published_test_vectors() -> None:
    """The nine digits give the standard CRC-32C check value, and 32 zero bytes give the value in RFC 3720."""
    assert crc32c(b"123456789") == 0xE3069283
    assert crc32c(bytes(32)) == 0x8A9136AA


@pytest.mark.req("STR-SNAP-004", "STR-SNAP-005")
def test_a_real_backup_is_read_and_written_again() -> None:
    """The records in nats-server's backup are byte for byte the records that refjs writes."""
    data = decode_s2(BACKUP)
    records = ArchiveReader().feed(data)
    assert [(record.seq, record.name) for record in records] == [
        (0, b"state.json"),
        (0, b"consumers/C"),
        (0, b"consumers/E"),
        (1, b"a.0"),
        (2, b"a.1"),
        (4, b"a.3"),
        (5, b"a.4"),
        (6, b"a.1"),
    ]
    assert (records[-1].header_size, records[-1].body) == (26, b"NATS/1.0\r\nNats-TTL: 1h\r\n\r\nttl")
    again = [encode_record(each.name, each.ts, each.seq, each.header_size, each.body) for each in records]
    assert archive.MAGIC + b"".join(again) + archive.END == data


@pytest.mark.parametrize(
    ("block", "expected"),
    [
        (b"\x03\x08abc", b"abc"),
        (b"\x09\x08abc\x09\x03", b"abcabcabc"),  # a copy that overlaps its own output
        (b"\x07\x08abc\x0e\x03\x00", b"abcabca"),
        (b"\x07\x08abc\x0f\x03\x00\x00\x00", b"abcabca"),
        (b"\x0c\x08abc\x01\x03\x05\x00", b"abcabcabcabc"),  # S2: repeats the previous offset
        (b"\x17\x08abc\x01\x03\x15\x00\x08", b"abc" * 7 + b"ab"),
        (b"\x40\xf0\x3f" + b"x" * 64, b"x" * 64),
    ],
)
def test_s2_literals_and_copies_are_decompressed(block: bytes, expected: bytes) -> None:
    """Each kind of element in the format decompresses to the expected bytes."""
    assert decompress_block(block) == expected


@pytest.mark.parametrize(
    ("data", "fault"),
    [
        (b"garbage", "s2: corrupt input"),
        (s2.encode_uncompressed_frame(b"x"), "s2: corrupt input"),
        (s2.MARK + s2.encode_uncompressed_frame(b"abc")[:-1] + b"x", "s2: corrupt input, crc mismatch"),
        (s2.MARK + b"\x02\x00\x00\x00", "s2: unsupported input"),
        (s2.MARK + b"\x01\x02\x00\x00xx", "s2: corrupt input"),
        (s2.MARK + b"\x00\x06\x00\x00...." + b"\x05\x00", "s2: corrupt input"),
        (s2.MARK + b"\x00\x07\x00\x00...." + b"\x05\x01\x09", "s2: corrupt input"),
        (b"\xff\x06\x00\x00foobar", "s2: corrupt input"),
    ],
)
def test_corrupt_s2_stream_is_rejected_with_nats_server_text(data: bytes, fault: str) -> None:
    """Corrupt input is rejected with nats-server's error text."""
    with pytest.raises(CorruptData) as caught:
        decode_s2(data)
    assert str(caught.value) == fault


def test_truncated_frame_or_archive_is_rejected() -> None:
    """An incomplete frame or archive is detected at the end of the input."""
    frames, records = S2Reader(), ArchiveReader()
    frames.add(BACKUP[:-1])
    records.feed(frames.read(len(BACKUP)))
    with pytest.raises(CorruptData, match="corrupt input"):
        frames.end()
    with pytest.raises(CorruptData, match="EOF"):
        records.end()
    records.feed(archive.MAGIC + b"\x05")
    with pytest.raises(CorruptData, match="invalid archive stream"):
        records.end()


def test_endless_number_is_rejected() -> None:
    """A varint has at most ten bytes."""
    with pytest.raises(CorruptData, match="invalid archive"):
        ArchiveReader().feed(archive.MAGIC + b"\xff" * 10)
