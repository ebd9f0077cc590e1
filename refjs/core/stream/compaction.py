"""Compaction: moving the live messages out of a sparse segment, so that the segment's file can be deleted.

Compaction changes only where message bodies and index pages are on disk. Compaction does not change the logical state
of the stream. The modules ``replica.stream_log`` and ``cluster.groups.group_bodies`` choose the segment to compact.
"""

from typing import Final

from refjs.core.storage.body_store import LostBodyError
from refjs.core.storage.disk import Unreadable
from refjs.core.storage.segment_usage import SegmentUsage
from refjs.core.stream.index_rebuild import body_label
from refjs.core.stream.store import MessageStore
from refjs.core.types.message import StoredMessage
from refjs.core.types.steps import Steps
from refjs.core.types.units import Seq

MOVE_WORK: Final = 2
"""The units of work for moving one message."""


def seqs_in_segment(store: MessageStore, segment: int) -> list[Seq]:
    """Return the sequences of the messages whose bodies are in ``segment``."""
    pages = store.pages
    if pages is None:
        return []
    return [
        seq
        for number in pages.pages_referring_to_segment(segment)
        for seq in pages.page_seqs_in_segment(segment, number)
    ]


def empty_segment(store: MessageStore, segment: int, start: Seq = 0, most: int = 1 << 60) -> Seq:
    """Move the live message bodies and index pages out of ``segment``.

    Compaction skips a damaged message body, and ends if the disk fails a read. The segment then stays in use. Each call
    starts at the sequence ``start`` and stops after about ``most`` messages, or an equivalent amount of work on index
    pages. Return the sequence at which the next call should start, or 0 if compaction of the segment has ended.
    """
    try:
        return _move_live_data(store, segment, start, most)
    except Unreadable:
        return 0


def _move_live_data(store: MessageStore, segment: int, start: Seq, most: int) -> Seq:
    pages, page_cost = store.pages, store.sizes.estimate_page_cost()
    bytes_per_move = 2 * store.sizes.disk_block_bytes  # A large message counts as several.
    assert pages is not None
    for number in pages.pages_referring_to_segment(segment, start):
        if most <= 0:
            return max(number * pages.page_rows, 1)
        most -= page_cost
        for seq in pages.page_seqs_in_segment(segment, number):
            if seq < start:
                continue
            if most <= 0:
                return seq
            most -= 1 + store.get_existing_message(seq).size // bytes_per_move
            move_body_to_newest_segment(store, seq)
        pages.tighten_segment_bounds(number)
    return 0 if pages.forget_segment(segment, max(most // page_cost, 1)) else max(pages.end, 1)


def merge_small_segments(store: MessageStore, usage: SegmentUsage) -> Steps[None]:
    """Empty the small segments, if there are enough of them."""
    for segment in usage.segments_to_merge(store.sizes):
        start, most = 0, store.sizes.estimate_page_cost() + store.sizes.chunk
        while True:
            start = empty_segment(store, segment, start, most)
            yield most * MOVE_WORK
            if not start:
                break


def move_body_to_newest_segment(store: MessageStore, seq: Seq) -> bool:
    """Copy the body of a message on disk to the newest segment. Return False if the body is damaged."""
    body_store, message = store.body_store, store.get_existing_message(seq)
    assert body_store is not None
    try:
        location = body_store.copy(message.location, body_label(message, body_store))
    except LostBodyError:
        if message.size:
            return False
        replace_unreadable_body(store, seq, b"")
    else:
        _set_body_location(store, message, location)
    return True


def replace_unreadable_body(store: MessageStore, seq: Seq, body: bytes | None) -> None:
    """Store ``body`` in place of the unreadable body of a message on disk. None marks the body as missing."""
    body_store, message = store.body_store, store.get_existing_message(seq)
    assert body_store is not None
    _set_body_location(
        store, message, 0 if body is None else body_store.store_body(body, 0, body_label(message, body_store))
    )


def _set_body_location(store: MessageStore, message: StoredMessage, location: int) -> None:
    assert store.pages is not None
    assert store.body_store is not None
    if message.location:
        store.body_store.release(message.location, message.size)
        store.add_stray(message.location)
    store.pages.set_body_location(message.seq, location)
