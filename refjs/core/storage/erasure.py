"""Overwrites the unused records of a segment, which is the last step of a secure delete (STR-MDEL-001).

The caller lists the records that are in use, and only the gaps between those records are overwritten. Each gap becomes
one valid record of zeros, so that the file does not look damaged. Erasing a segment twice is harmless, so a restart can
finish an interrupted erasure.
"""

from bisect import bisect_right

from refjs.core.storage.records import (
    FRAME_SIZE,
    OVERHEAD,
    encode_record,
    next_intact_record_offset,
    parse_data_length,
    salt_at_offset,
)
from refjs.core.storage.segments import HEADER_SIZE, Segments
from refjs.core.storage.write_ahead_log import HEADER_SIZE as LOG_HEADER_SIZE


def erase_unused_records_in_range(segments: Segments, number: int, strays: tuple[int, int], live: list[int]) -> None:
    """Overwrite the unused records of a segment that start between the two offsets ``strays``.

    ``live`` has the sorted offsets of the records that are in use. If the range starts before the first record, the
    segment's checkpoint is overwritten too. Raise ``Unreadable`` if the file cannot be read.
    """
    (first, last), (begin, salt) = strays, segments.first_offset_and_salt(number)
    head = LOG_HEADER_SIZE if segments.usage.raft_log_offset_and_salt(number)[0] else HEADER_SIZE
    position, stop = bisect_right(live, first), bisect_right(live, max(last, begin - 1))
    base = live[position - 1] if position else head
    end = live[stop] if stop < len(live) else segments.usage.size(number)
    data = segments.disk.read_part(segments.name(number), base, max(end - base, 0))
    starts = [each - base for each in live[max(position - 1, 0) : stop]]
    salt, patches = salt_at_offset(salt, base), list[tuple[int, bytes]]()
    for start, limit in zip([-1, *starts], [*starts, len(data)], strict=True):
        at, until = 0 if start < 0 else _find_record_end(data, start, limit, salt), min(limit, len(data))
        if first < begin and at < min(until, begin - base):
            patches.append((at, bytes(min(until, begin - base) - at)))
        at = max(at, begin - base)
        # An offset that is not the start of a record means that the position is unknown. It selects the whole gap.
        if at < first - base < until and _record_size_at(data, first - base, salt) >= 0:
            at = first - base
        if at <= last - base < until and _record_size_at(data, last - base, salt) >= 0:
            until = min(until, _find_record_end(data, last - base, until, salt))
        if at < until and at <= last - base:
            patches.append((at, _build_zero_records(until - at, salt_at_offset(salt, at), segments.sizes.write_bytes)))
    changes = [(base + at, zeros) for at, zeros in patches if data[at : at + len(zeros)] != zeros]
    if changes:
        segments.overwrite_segment_ranges(number, changes)


def _record_size_at(data: bytes, at: int, salt: int) -> int:
    """Return the data size of the record at offset ``at``, or -1 if its frame is damaged."""
    return parse_data_length(data[at : at + FRAME_SIZE], salt_at_offset(salt, at))


def _find_record_end(data: bytes, at: int, limit: int, salt: int) -> int:
    """Return the end of the record at offset ``at``. A damaged record extends to the next intact one."""
    size = _record_size_at(data, at, salt)
    return at + size + OVERHEAD if size >= 0 else next_intact_record_offset(data, at + 1, min(limit, len(data)), salt)


def _build_zero_records(size: int, salt: int, part: int) -> bytes:
    """Return records of zeros that are ``size`` bytes long in total. Each has less than twice ``part`` bytes."""
    records: list[bytes] = []
    while size >= OVERHEAD:
        data_size = size - OVERHEAD if size < 2 * part else part
        records.append(encode_record(0, bytes(data_size), salt))
        size, salt = size - data_size - OVERHEAD, salt_at_offset(salt, data_size + OVERHEAD)
    return b"".join(records) + bytes(size)
