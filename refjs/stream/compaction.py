"""Compaction: moving the live messages out of a sparse segment, so that the segment's file can be deleted.

Compaction changes only where message bodies and index pages are on disk. Compaction does not change the logical state
of the stream. The modules ``replica.stream_log`` and ``cluster.group_bodies`` choose which segment file to compact.
"""

from __future__ import annotations

from typing import Final

from refjs.storage.body_store import SEGMENT_SHIFT, BodyStore, LostBodyError
from refjs.stream.message_index import ROWS, MessageIndex
from refjs.stream.store import MessageStore
from refjs.types.units import Seq

_PAGE_COST: Final = 16
"""The cost of searching or rewriting one index page during compaction, expressed as a number of moved messages."""


def seqs_in_segment(store: MessageStore, segment: int) -> list[Seq]:
    """Return the sequences of the messages whose bodies are in ``segment``."""
    pages = store.pages
    if pages is None:
        return []
    return [seq for number in pages.around(segment) for seq in pages.inside(segment, number)]


def empty_segment(store: MessageStore, segment: int, start: Seq = 0, most: int = 1 << 60) -> Seq:
    """Move the live message bodies and index pages out of ``segment``.

    Compaction skips any message body that cannot be read from disk. Each call starts at the sequence ``start`` and
    stops after about ``most`` messages, or an equivalent amount of work on index pages. Return the sequence at which
    the next call should start, or 0 if compaction of the segment is complete.
    """
    pages, body_store = store.pages, store.body_store
    assert pages is not None
    assert body_store is not None
    for number in pages.around(segment, start):
        if most <= 0:
            return max(number * ROWS, 1)
        most -= _PAGE_COST
        for seq in pages.inside(segment, number):
            if seq < start:
                continue
            if most <= 0:
                return seq
            most -= 1
            _move(pages, body_store, seq)
    return 0 if pages.forget_segment(segment, max(most // _PAGE_COST, 1)) else max(pages.end, 1)


def empty_range(store: MessageStore, start: int, end: int) -> None:
    """Move the bodies at the locations ``[start, end)`` of one segment."""
    pages, body_store = store.pages, store.body_store
    assert pages is not None
    assert body_store is not None
    seqs = [seq for number in pages.around(start >> SEGMENT_SHIFT) for seq in pages.located(number, start, end)]
    for seq in seqs:
        _move(pages, body_store, seq)


def _move(pages: MessageIndex, body_store: BodyStore, seq: Seq) -> None:
    row = pages.get(seq)
    assert row is not None, "moving a message does not remove it"
    try:
        location = body_store.copy(row.location)
    except LostBodyError:
        return
    body_store.release(row.location, row.size)
    pages.move(seq, location)
