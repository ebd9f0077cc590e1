"""Searching a stream's messages, including subjects with an empty token that a transform has produced."""

import tracemalloc

import pytest

from refjs.core.replica.stream_bodies import StreamBodies
from refjs.core.storage.memory import MemoryDisk
from refjs.core.storage.segments import Segments
from refjs.core.stream import paging, search
from refjs.core.stream.search import count_matching, find_next_message
from refjs.core.stream.store import MessageStore
from refjs.core.subject.grammar import is_subset, matches
from refjs.core.types.config import StorageKind
from refjs.core.types.steps import finish


@pytest.mark.parametrize("patterns", [[b">"], [b"a.*"], [b"a.*.b"], [b"a.>", b"b"]])
@pytest.mark.parametrize("seq", [1, 2, 3, 6])
def test_count_and_search_agree_on_subjects_with_empty_tokens(patterns: list[bytes], seq: int) -> None:
    """A subject with an empty token matches no pattern, wherever the search starts."""
    store = MessageStore(StorageKind.MEMORY)
    for subject in (b"a..b", b"a.b", b"b", b"a.b", b"a..b", b"a.x.b"):
        store.append(subject, 0, b"", 0)
    wanted = [each.seq for each in store.messages() if any(matches(pattern, each.subject) for pattern in patterns)]
    found = finish(find_next_message(store, patterns, seq))
    assert (0 if found is None else found.seq) == next((each for each in wanted if each >= seq), 0)
    assert finish(count_matching(store, patterns, seq)) == len([each for each in wanted if each >= seq])


def _on_disk() -> tuple[MessageStore, Segments]:
    segments = Segments(MemoryDisk(), "s")
    segments.open()
    segments.roll_segment(b"")
    return MessageStore(StorageKind.FILE, body_store=StreamBodies(segments)), segments


def _filled(count: int, *, is_on_disk: bool) -> MessageStore:
    store = _on_disk()[0] if is_on_disk else MessageStore(StorageKind.MEMORY)
    for number in range(count):
        subject = b"rare.%d" % number if number % 3000 == 2999 else b"often.%d" % (number % 10)
        store.append(subject, 0, b"", 0)
    for seq in range(500, 1700):
        store.remove(store.get_existing_message(seq))
    paging.spill_to_disk(store, count // 2)
    return store


@pytest.mark.parametrize("is_on_disk", [False, True])
def test_rare_subject_is_found_without_matching_every_message(*, is_on_disk: bool) -> None:
    """A distant match is found by testing each earlier subject once instead of each message."""
    store = _filled(8000, is_on_disk=is_on_disk)
    for seq, expected in ((2, 3000), (3000, 3000), (3001, 6000), (6001, 0)):
        found = finish(find_next_message(store, [b"rare.*", b"no.*"], seq))
        assert (0 if found is None else found.seq) == expected
        last = finish(find_next_message(store, [b"rare.5999"], seq))
        assert (0 if last is None else last.seq) == (0 if seq > 6000 else 6000)
    asked: list[bytes] = []

    def refuse(subject: bytes) -> bool:
        asked.append(subject)
        return False

    found, end = search.search_messages(store, refuse, 2)
    assert found is None
    assert end >= 500
    assert len(asked) <= 32 + len(store.subjects)


@pytest.mark.parametrize("ending", [b"*", b">"])
def test_filter_with_100_000_wildcards_is_not_split_for_each_subject(ending: bytes) -> None:
    """Such a filter matches nothing. Splitting it allocates 800 KB, and took a millisecond per message."""
    store, pattern = _filled(8000, is_on_disk=False), b"*." * 100_000 + ending
    tracemalloc.start()
    found = [matches(pattern, b"a.b"), is_subset(b"a.b", pattern), is_subset(pattern, b"a.*")]
    peak = tracemalloc.get_traced_memory()[1]
    tracemalloc.stop()

    assert found == [False] * 3
    assert peak < 2 * len(pattern)
    assert finish(find_next_message(store, [pattern], 2)) is None
