"""A reference to a message still gives its body after compaction has moved the body."""

from refjs.core.replica.stream_bodies import StreamBodies
from refjs.core.storage.codec import Writer
from refjs.core.storage.memory import MemoryDisk
from refjs.core.storage.segments import Segments
from refjs.core.stream import compaction, paging
from refjs.core.stream.store import MessageStore
from refjs.core.types.config import StorageKind
from refjs.core.types.internal_sizes import DEFAULT_SIZES


def _on_disk() -> tuple[MessageStore, Segments, MemoryDisk]:
    disk = MemoryDisk()
    segments = Segments(disk, "s")
    segments.open()
    segments.roll_segment(b"")
    return MessageStore(StorageKind.FILE, body_store=StreamBodies(segments)), segments, disk


def test_segment_is_compacted_incrementally() -> None:
    """Each step scans a few index pages, however few of the segment's messages they contain."""
    store, segments, disk = _on_disk()
    for number in range(100 * DEFAULT_SIZES.page_rows):
        store.append(b"a", 0, b"x", ts=number)
        if number % DEFAULT_SIZES.page_rows:
            store.remove(store.get_existing_message(number))
        if store.must_spill:
            paging.make_room(store)
    paging.spill_to_disk(store)
    left = [message.seq for message in store.messages()]
    segments.roll_segment(b"")
    start, parts = compaction.empty_segment(store, 1, 0, 256), 1
    while start:
        start, parts = compaction.empty_segment(store, 1, start, 256), parts + 1
    assert parts > 100 * 16 // 256
    paging.save_all_and_write_index(store, Writer())  # the index pages were in that segment too
    for _ in range(2):
        segments.roll_segment(b"")
        segments.remove_marked_for_deletion()
    assert segments.name(1) not in disk.list("s/")
    assert [message.seq for message in store.messages() if message.body == b"x"] == left


def test_held_message_is_readable_after_its_body_is_relocated() -> None:
    """A message that was fetched before its segment was emptied is readable after that segment is deleted."""
    store, segments, disk = _on_disk()
    for number in range(3):
        store.append(b"a", 0, b"body %d" % number, ts=number)
    paging.spill_to_disk(store)
    held = [store.get_existing_message(seq) for seq in (1, 2, 3)]
    segments.roll_segment(b"")
    compaction.empty_segment(store, 1)
    for _ in range(2):  # the second newest segment is kept for a while
        segments.roll_segment(b"")
        segments.remove_marked_for_deletion()
    assert segments.name(1) not in disk.list("s/")
    assert [message.body for message in held] == [b"body 0", b"body 1", b"body 2"]
