"""A message store with thousands of messages and gaps of any size behaves like a dict, in memory and on disk."""

from dataclasses import dataclass
from random import Random
from typing import Final

import pytest

from refjs.core.replica.stream_bodies import StreamBodies
from refjs.core.storage.body_store import SEGMENT_SHIFT
from refjs.core.storage.codec import Reader, Writer
from refjs.core.storage.memory import MemoryDisk
from refjs.core.storage.segments import Segments
from refjs.core.stream import compaction, incremental, paging
from refjs.core.stream.search import count_matching, find_next_message
from refjs.core.stream.store import MessageStore, stored_size
from refjs.core.subject.grammar import matches
from refjs.core.types.config import StorageKind
from refjs.core.types.internal_sizes import DEFAULT_SIZES
from refjs.core.types.steps import finish

SUBJECTS: Final = (b"a", b"b", b"often", b"often", b"often", b"a.long.one")


@dataclass(frozen=True)
class Kept:
    """The message stored at a sequence."""

    subject: bytes
    header_size: int
    body: bytes
    ts: int


class Stores:
    """A store, together with a dict that models it."""

    def __init__(self, rng: Random, kind: StorageKind) -> None:
        self.rng, self.kind = rng, kind
        self.disk = MemoryDisk()
        self.segments = Segments(self.disk, "s")
        self.segments.open()
        self.segments.roll_segment(b"")
        self.bodies = StreamBodies(self.segments) if kind is StorageKind.FILE else None
        self.store = MessageStore(kind, 1, self.bodies)
        self.held: dict[int, Kept] = {}
        self.last = self.now = 0
        self.last_ts: int | None = None

    def append(self) -> None:
        """Store one message, or many."""
        for _ in range(self.rng.choice([1, 3, 700])):
            self.last += 1
            self.now += 1
            subject = self.rng.choice([*SUBJECTS, b"only.%d" % self.last])
            body = bytes([self.rng.randint(1, 255)]) * self.rng.choice([0, 1, 9])
            kept = Kept(subject, self.rng.choice([0, min(1, len(body))]), body, self.now)
            assert self.store.append(subject, kept.header_size, body, self.now).seq == self.last
            self.held[self.last] = kept
        self.last_ts = self.now

    def jump(self) -> None:
        """Skip a few sequences, or a million."""
        self.last += self.rng.choice([1, 1_500, 1_000_000])
        self.store.pass_over(self.last + 1)

    def skip(self) -> None:
        """Use up a sequence without storing a message."""
        self.last, self.last_ts = self.last + 1, self.now
        assert self.store.skip(self.now) == self.last

    def remove(self) -> None:
        """Remove the first messages, random ones, all on one subject, or the last two."""
        seqs = sorted(self.held)
        named = self.rng.choice(SUBJECTS)
        for seq in self.rng.choice(
            [
                seqs[: self.rng.choice([1, len(seqs) // 2])],
                self.rng.sample(seqs, len(seqs) // 3),
                [seq for seq in seqs if self.held[seq].subject == named],
                seqs[-2:],
            ]
        ):
            self.store.remove(self.store.get_existing_message(seq))
            del self.held[seq]

    def clear(self) -> None:
        """Remove all messages, and sometimes advance the sequence."""
        following = self.last + self.rng.choice([-1, 0, 5])
        assert self.store.clear(following) == len(self.held)
        self.held, self.last = {}, max(self.last, following - 1)

    def settle(self) -> None:
        """Write messages to disk, and compact sparsely used files."""
        paging.spill_to_disk(self.store, self.rng.choice([0, 2, 500]))
        if self.bodies is not None:
            self.segments.roll_segment(b"")
            sparse = self.segments.usage.next_segment_to_compact()
            if sparse:
                compaction.empty_segment(self.store, sparse)
            self.segments.remove_marked_for_deletion()

    def start_again(self) -> None:
        """Reload the store from disk."""
        if self.bodies is not None:
            writer = Writer()
            paging.save_all_and_write_index(self.store, writer)
            writer.write_raw_bytes(finish(paging.encode_subjects(self.store)))
            self.store = MessageStore(self.kind, 0, self.bodies)
            paging.read_index(self.store, Reader(writer.to_bytes()))
            assert self.store.lost == []

    def agree(self) -> None:
        """Check that the store matches the model."""
        store, held = self.store, self.held
        seqs = sorted(held)
        pages = sorted({seq // DEFAULT_SIZES.page_rows for seq in seqs})
        assert [seq for number in pages for seq in incremental.seqs_in_page(store, number)] == seqs
        assert (len(store), store.last_seq, store.last_ts) == (len(seqs), self.last, self.last_ts)
        assert store.first_seq == (seqs[0] if seqs else self.last + 1)
        assert store.first_ts == (held[seqs[0]].ts if seqs else None)
        assert store.num_deleted == (self.last + 1 - seqs[0] - len(seqs) if seqs else 0)
        assert store.bytes == sum(
            stored_size(self.kind, kept.subject, kept.header_size, kept.body) for kept in held.values()
        )
        first = store.first()
        assert (first and first.seq) == (seqs[0] if seqs else None)
        assert len(store.subjects) == len({kept.subject for kept in held.values()})
        store.check_invariants()
        for seq in self.rng.sample(seqs, min(5, len(seqs))):
            self.look_at(seq)
        self.search(seqs)

    def look_at(self, seq: int) -> None:
        """Check one message and its neighbours on the same subject."""
        kept, message = self.held[seq], self.store.get_existing_message(seq)
        assert seq in self.store
        assert Kept(message.subject, message.header_size, message.body, message.ts) == kept
        same = [each for each, other in self.held.items() if other.subject == kept.subject]
        position = same.index(seq)
        older, newer = self.store.previous_on_subject(message), self.store.next_on_subject(message)
        assert (older.seq if older else 0) == (same[position - 1] if position else 0)
        assert (newer.seq if newer else 0) == ([*same, 0][position + 1])

    def search(self, seqs: list[int]) -> None:
        """Check searches and counts from a random start sequence."""
        store, subjects = self.store, {seq: kept.subject for seq, kept in self.held.items()}
        start = self.rng.choice([*seqs, self.last, 1]) + self.rng.choice([-1, 0, 1])
        end = start + self.rng.choice([0, 1, 10, 2_000, 2_000_000])
        wanted = {self.rng.choice([*subjects.values(), b"a"]), b"b"}
        after = [seq for seq in seqs if seq >= start]
        found = store.first_at_or_after(start)
        assert (found.seq if found else 0) == (after[0] if after else 0)
        found = finish(find_next_message(store, sorted(wanted), start))
        assert (found.seq if found else 0) == next((seq for seq in after if subjects[seq] in wanted), 0)
        inside = [seq for seq in after if seq < end]
        assert [chain.subject for chain in store.subject_chains_between(start, end)] == [
            subjects[seq] for seq in inside
        ]
        between = store.messages_between(start, end, wanted.__contains__)
        assert [each.seq for each in between] == [seq for seq in inside if subjects[seq] in wanted]
        assert store.count_messages_from(start) == len(after)
        assert finish(count_matching(store, sorted(wanted), start)) == len(
            [seq for seq in after if subjects[seq] in wanted]
        )
        count = self.rng.choice([1, 50, 2_000])
        following = incremental.end_seq_for_count(store, start, count)
        part = [seq for seq in after if seq < following]
        assert len(part) <= count
        assert part or not after or start < seqs[0]
        if self.bodies is None and seqs and start >= seqs[0]:
            assert len(part) == min(count, len(after))


@pytest.mark.parametrize("kind", [StorageKind.MEMORY, StorageKind.FILE])
@pytest.mark.parametrize("seed", range(8))
@pytest.mark.long
def test_store_matches_a_dict_model(seed: int, kind: StorageKind) -> None:
    """After any appends, removals, gaps and writes to disk, every kind of lookup matches the model."""
    run = Stores(Random(seed), kind)
    often = [run.append, run.append, run.append, run.jump, run.skip, run.remove, run.settle, run.start_again]
    for _ in range(40):
        run.rng.choices([*often, run.clear], [4] * len(often) + [1])[0]()
        run.agree()


@pytest.mark.parametrize("seed", range(8))
def test_lost_index_pages_are_rebuilt_from_the_messages(seed: int) -> None:
    """After the rebuild, every message is found, and the links, counts and sizes are as before."""
    run = Stores(Random(seed), StorageKind.FILE)
    for step in (run.append, run.append, run.jump, run.append, run.remove, run.append, run.append, run.append):
        step()
    while len(run.held) < 3_000:
        run.append()
    writer = Writer()
    paging.save_all_and_write_index(run.store, writer)
    writer.write_raw_bytes(finish(paging.encode_subjects(run.store)))
    run.segments.roll_segment(b"")
    assert run.store.pages is not None
    pages = run.store.pages._pages
    lost = sorted(run.rng.sample([*pages], 2))
    for number in lost:
        for position in (pages[number].location, pages[number].twin):
            name, at = run.segments.name(position >> SEGMENT_SHIFT), (position & ((1 << SEGMENT_SHIFT) - 1)) + 30
            run.disk.overwrite(name, at, bytes([run.disk.read(name)[at] ^ 1]))
    run.store = MessageStore(run.kind, 0, run.bodies)
    paging.read_index(run.store, Reader(writer.to_bytes()))
    assert (run.store.lost, run.store.rebuilt) == ([], len(lost))
    for step in (run.agree, run.append, run.agree, run.remove, run.agree):
        step()


@pytest.mark.parametrize("kind", [StorageKind.MEMORY, StorageKind.FILE])
@pytest.mark.parametrize("seed", range(12))
def test_count_of_matching_messages_is_exact(seed: int, kind: StorageKind) -> None:
    """After messages are added and removed, a count by pages or by subjects equals that of a plain scan."""
    run = Stores(Random(seed), kind)
    while len(run.held) < 3_000:
        run.append()
    run.settle()
    patterns, seq = run.rng.choice([[b"often"], [b"a", b"b"], [b"only.*"]]), run.rng.choice([2, 700, 2_500])
    changes = [run.append, run.append, run.remove, run.settle, run.skip]
    for _ in range(run.rng.randint(0, 6)):
        run.rng.choice([*changes, run.clear] if seed % 4 == 3 else changes)()
    wanted = [
        each for each, kept in run.held.items() if each >= seq and any(matches(p, kept.subject) for p in patterns)
    ]
    assert finish(count_matching(run.store, patterns, seq)) == len(wanted)


def test_memory_of_a_large_purge_is_freed_incrementally() -> None:
    """A large purge frees the requested amount in each step, and a small purge frees everything at once."""
    for count, is_large in ((1_000, False), (9_000, True)):
        store = MessageStore(StorageKind.MEMORY)
        for number in range(count):
            store.append(b"a.%d" % number, 0, b"", 1)
        store.clear()
        assert store.discarded.is_empty() != is_large
        parts = 0
        while not store.discarded.is_empty():
            store.discarded.free_batch(1_000)
            parts += 1
        assert parts == (
            9 + 1 + 36 if is_large else 0
        )  # The messages, their table, and the subjects, which cost four times as much.


@pytest.mark.parametrize(("size", "left"), [(1, 4_096), (3_000, 1_400)])
def test_file_store_bounds_its_message_cache(size: int, left: int) -> None:
    """The store signals when too many messages are cached, by count or by size. A deleted stream caches none."""
    run = Stores(Random(1), StorageKind.FILE)
    for _ in range(9_000):
        run.store.append(b"a", 0, bytes(size), 1)
        if run.store.must_spill:
            paging.make_room(run.store)
        assert len(run.store.cached) <= left
    assert len(run.store) == 9_000
    run.store.free_memory()
    assert (run.store.is_gone, len(run.store.cached), len(run.store.subjects)) == (True, 0, 0)


def test_compacted_segment_file_is_deleted() -> None:
    """Compaction moves the file's index pages as well as its message bodies."""
    run = Stores(Random(1), StorageKind.FILE)
    while len(run.held) < 3_000:
        run.append()
    paging.save_all_and_write_index(run.store, Writer())
    run.segments.roll_segment(b"")
    while compaction.empty_segment(run.store, 1, most=500):
        pass
    for _ in range(3):
        paging.save_all_and_write_index(run.store, Writer())
        run.segments.roll_segment(b"")
        run.segments.remove_marked_for_deletion()
    assert run.segments.name(1) not in run.disk.list("s/")
    run.agree()


def test_segment_file_is_deleted_with_its_last_message() -> None:
    """Removing the messages one by one leaves the file unused."""
    run = Stores(Random(1), StorageKind.FILE)
    for _ in range(3):
        run.append()
    paging.spill_to_disk(run.store)
    for seq in run.held:
        run.store.remove(run.store.get_existing_message(seq))
    for _ in range(3):
        run.segments.roll_segment(b"")
        run.segments.remove_marked_for_deletion()
    assert run.segments.name(1) not in run.disk.list("s/")
