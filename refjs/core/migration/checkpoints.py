"""Translates the checkpoints of store formats 1 to 5 into the current encoding.

A checkpoint cannot be converted in its file. It would grow, and the locations of the messages after it are offsets in
the same file. Which checkpoint is needed also depends on the damage that recovery finds. The ordinary recovery
therefore gets a translation, and the stream then writes a new checkpoint.
"""

from typing import Final
from zlib import crc32

from refjs.core.migration.salting import SEGMENT_HEADER, UNSALTED_SEGMENT
from refjs.core.storage.body_store import SEGMENT_SHIFT, BodyStore, DamagedPage
from refjs.core.storage.codec import Reader, Writer
from refjs.core.storage.records import UNSALTED, salt_for_file
from refjs.core.storage.segment_usage import EVERYTHING, NOTHING
from refjs.core.storage.segments import Segments
from refjs.core.stream.message_index import VERSION, MessageIndex
from refjs.core.stream.snapshot import read_stream_head
from refjs.core.types.release_behaviour import ReleaseBehaviour

_USAGE_FIELDS: Final = 7
"""The maximum number of integers that describe a segment."""
_PAGE_FIELDS: Final = 7
"""The number, count, two locations, size and two segment bounds of an index page."""
_CHAIN_FIELDS: Final = 4
_COLUMNAR: Final = 2
"""The first version of the index that has columns instead of rows."""


def read_segment_checkpoint(segments: Segments, number: int, data: bytes) -> bytes | None:
    """Return the decrypted checkpoint of an old segment with current usage counts, or None if it is damaged."""
    _, version, _, _, _, length, checksum, _ = SEGMENT_HEADER.unpack_from(data)
    stored = data[SEGMENT_HEADER.size : SEGMENT_HEADER.size + length]
    salt = UNSALTED if version == UNSALTED_SEGMENT else salt_for_file(segments.name(number))
    if len(stored) < length or crc32(stored, salt) != checksum:
        return None
    return convert_usage_counts(Reader(segments.decrypt_record(stored, number, 0)))


def convert_usage_counts(reader: Reader) -> bytes:
    """Return the rest of ``reader``, after converting the usage counts of the segments at its start.

    These formats did not record where the copies of a message are, so the first secure delete looks everywhere.
    """
    writer, count = Writer(), reader.count()
    writer.u64(count)
    for _ in range(count):
        fields = reader.u64s()
        writer.u64s([*fields, *[0] * (_USAGE_FIELDS - len(fields)), *EVERYTHING, *EVERYTHING, *NOTHING])
    return writer.to_bytes() + reader.read_remaining()


def convert_replica_checkpoint(data: bytes, profile: ReleaseBehaviour, body_store: BodyStore) -> bytes:
    """Return a replica's checkpoint with a current index. This reads each index page, and writes nothing."""
    reader, writer = Reader(data), Writer()
    version = reader.u64()
    begin = reader.offset
    _skip_to_page_table(reader, profile)
    writer.u64(VERSION)
    writer.write_raw_bytes(data[begin : reader.offset])
    end, count = reader.u64(), reader.count()
    if version >= _COLUMNAR:
        pages = [list(page) for page in zip(*[reader.column(count) for _ in range(_PAGE_FIELDS)], strict=True)]
    else:
        pages = [reader.u64s() for _ in range(count)]
    index = MessageIndex(body_store)
    index.read(Reader(_encode_page_table(end, [(page, 0) for page in pages])))
    frozen = index.freeze()
    writer.write_raw_bytes(_encode_page_table(end, [_measure_page(frozen, page) for page in pages]))
    if version < _COLUMNAR:
        _convert_subjects(reader, writer)
    return writer.to_bytes() + reader.read_remaining()


def _skip_to_page_table(reader: Reader, profile: ReleaseBehaviour) -> None:
    reader.u64()  # the revision
    reader.read_bool()  # whether a restore is in progress
    read_stream_head(reader, profile, None)
    for _ in range(7):  # the first and last sequence, their times with a flag each, and the stream's size
        reader.u64()


def _measure_page(index: MessageIndex, page: list[int]) -> tuple[list[int], int]:
    """Return a page's fields with exact segment bounds, and one bit for each of its rows without a message.

    The stored bounds are ignored, because 0.3.0 wrote wrong ones after an empty message. A page that cannot be read
    gets the count 0, which says that its messages are unknown.
    """
    number, count, location, twin, size, _, highest = page
    try:
        index.get(number * index.page_rows)
    except DamagedPage:
        return [number, 0, location, twin, size, 0, highest], 0
    rows = index.loaded_rows_from(number * index.page_rows, index.page_rows)
    segments = {row[4] >> SEGMENT_SHIFT for row in rows if row[0]} - {0}
    absent = sum([1 << at for at, row in enumerate(rows) if not row[0]])
    return [number, count, location, twin, size, min(segments, default=0), max(segments, default=0)], absent


def _encode_page_table(end: int, pages: list[tuple[list[int], int]]) -> bytes:
    writer = Writer()
    writer.u64(end)
    writer.u64(len(pages))
    for field in range(_PAGE_FIELDS):
        writer.column([fields[field] for fields, _ in pages])
    writer.write_blob_list([absent.to_bytes((absent.bit_length() + 7) // 8, "little") for _, absent in pages])
    writer.u64s([])  # No body is missing.
    return writer.to_bytes()


def _convert_subjects(reader: Reader, writer: Writer) -> None:
    chains = [(reader.blob(), [reader.u64() for _ in range(_CHAIN_FIELDS)]) for _ in range(reader.count())]
    writer.u64(len(chains))
    writer.column([len(subject) for subject, _ in chains])
    writer.blob(b"".join([subject for subject, _ in chains]))
    for field in range(_CHAIN_FIELDS):
        writer.column([fields[field] for _, fields in chains])
