"""The steps of a secure delete that standalone and replicated streams share (docs/decisions/0034).

1. ``mark_for_erasure`` marks the message's records as stray.
2. The stream's log writes a checkpoint that needs no stray record, and that says that an erasure is in progress.
3. ``erase_stray_records`` overwrites every stray record, because any of them may be a copy of the message. A restart
   repeats this step if the checkpoint asks for it.
"""

from bisect import bisect_left
from collections.abc import Iterator

from refjs.core.replica.stream_bodies import StreamBodies
from refjs.core.storage.body_store import LostBodyError
from refjs.core.storage.erasure import erase_unused_records_in_range
from refjs.core.storage.log_segments import IN_ENTRY, offset_in_file
from refjs.core.stream.search import PAGE_WORK
from refjs.core.stream.store import MessageStore
from refjs.core.types.message import StoredMessage
from refjs.core.types.steps import Steps, sort_in_steps


def mark_for_erasure(bodies: StreamBodies, message: StoredMessage) -> bool:
    """Mark all records that hold a removed message's data. Return whether that is exactly one intact record."""
    usage, location, is_single = bodies.segments.usage, abs(message.location), message.location > 0
    if location:
        bodies.mark_record_unindexed(location)
    if message.location > 0 and not location & IN_ENTRY:
        try:
            origin = bodies.read_body_and_origin_location(location)[1]
        except LostBodyError:
            usage.mark_all_unused_as_stray()
            return False
        if origin:
            bodies.mark_record_unindexed(origin)
            is_single = False
    if message.header_size and usage.mark_checkpoints_stray(message.seq, message.seq):
        return False
    return is_single


def erase_stray_records(store: MessageStore, bodies: StreamBodies) -> Steps[None]:
    """Overwrite the stray records in all completed segments, and fsync.

    The newest checkpoint must be durable. If it was written for this erasure, the unused segments are deleted too.
    """
    segments, is_checkpointed = bodies.segments, bodies.segments.usage.is_erasing
    expanded = 0
    for number, first, last in segments.usage.stray_record_ranges():
        # A compressed file cannot be overwritten in place, so an unused one is only deleted.
        is_obsolete = is_checkpointed and segments.usage.is_deletable(number) and number != segments.former
        is_compressed = segments.disk.is_compressed(segments.name(number))
        if segments.usage.size(number) and not (is_obsolete and is_compressed):
            if is_compressed:  # The disk may have room for only one more uncompressed file.
                if expanded:
                    bodies.compress_whole_segment(expanded)
                expanded = number
            live = yield from _find_live_record_offsets(store, bodies, number)
            begin, piece = segments.first_offset_and_salt(number)[0], 2 * store.sizes.compressed_block_bytes
            for strays in _split_range((first, last), begin, live, piece):
                erase_unused_records_in_range(segments, number, strays, live)
                yield PAGE_WORK
            segments.usage.clear_stray_record_range(number)
    if is_checkpointed:
        segments.remove_unused()
    else:  # A segment that only waits for its deletion has no stray ranges any more, but can still hold a copy.
        segments.remove_marked_for_deletion()
    segments.disk.sync_now()
    segments.usage.is_erasing = False


def _split_range(strays: tuple[int, int], begin: int, live: list[int], piece: int) -> Iterator[tuple[int, int]]:
    """Yield ``strays`` in pieces that meet at records in use. The checkpoint before ``begin`` stays in one piece."""
    first, last = strays
    while (at := bisect_left(live, max(first, begin) + piece)) < len(live) and live[at] < last:
        yield first, live[at]
        first = live[at]
    yield first, last


def _find_live_record_offsets(store: MessageStore, bodies: StreamBodies, number: int) -> Steps[list[int]]:
    """Return the sorted file offsets of the records in use in the segment ``number``."""
    pages, offsets = store.pages, dict[int, None]()
    assert pages is not None
    begin = bodies.segments.usage.raft_log_offset_and_salt(number)[0]
    # A wrong answer would destroy messages, so the index and the usage counts must agree. If they do not, the search
    # ignores the bounds that say which pages refer to the segment.
    for trusts_bounds in (True, False):
        sizes: list[int] = []
        for rows in pages.scan_segment(number, trusts_bounds=trusts_bounds):
            offsets.update([(offset_in_file(location, begin), None) for _, location, _ in rows])
            sizes += [size for _, _, size in rows]
            yield PAGE_WORK
        copies = pages.page_copies_in_segment(number)
        offsets.update([(offset_in_file(location, begin), None) for location, _ in copies])
        if bodies.is_fully_counted(number, sizes + [size for _, size in copies]):
            break
    return (yield from sort_in_steps(list(offsets), store.sizes))
