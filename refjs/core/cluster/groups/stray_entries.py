"""Finds the messages that a secure delete must move before it overwrites a Raft log entry (docs/decisions/0034).

One entry can hold several messages, and it can only be overwritten as a whole. If it holds a deleted or refused
message, its other messages must first be copied elsewhere.
"""

from refjs.core.raft.encoding import decode_entry
from refjs.core.replica.entries import GroupCodec
from refjs.core.replica.locations import count_messages
from refjs.core.storage.body_store import LostBodyError
from refjs.core.storage.log_segments import ENTRY_MAX, offset_in_file
from refjs.core.storage.segments import Segments
from refjs.core.stream import paging
from refjs.core.stream.search import PAGE_WORK
from refjs.core.stream.store import MessageStore
from refjs.core.types.steps import Steps
from refjs.core.types.units import Seq


def find_messages_to_move(store: MessageStore, segments: Segments) -> Steps[dict[Seq, int]]:
    """Return the size of each stored message whose log entry is in a stray range and also holds other messages."""
    paging.spill_to_disk(store)
    assert store.pages is not None
    entries, found = dict[int, dict[Seq, int]](), dict[Seq, int]()
    for number, first, last in segments.usage.stray_record_ranges():
        begin = segments.usage.raft_log_offset_and_salt(number)[0]
        for rows in store.pages.scan_segment(number) if begin else ():
            for seq, location, size in rows:
                if first <= offset_in_file(location, begin) <= last:
                    entries.setdefault(location - location % ENTRY_MAX, {})[seq] = size
            yield PAGE_WORK
    for location, sizes in entries.items():
        if _entry_may_hold_more_messages(segments, location, len(sizes)):
            found |= sizes
        yield 4 * len(sizes)
    return found


def _entry_may_hold_more_messages(segments: Segments, location: int, count: int) -> bool:
    """Return whether the entry at ``location`` may hold more than ``count`` messages."""
    try:
        entry = GroupCodec().decode(decode_entry(segments.logs.read_entry_at(location, segments.usage)).data)
    except LostBodyError:
        return True
    return count_messages(entry) > count
