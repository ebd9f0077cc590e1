"""Removals of many messages, in parts: clients of other streams, and of this one, are served in between.

A part is an entry of the log like any other, so that the replicas agree after each, and a crash between two leaves
a stream that has lost some of what was to go, and nothing else.  The last entry is the one that was asked for; it finds
little left to do, and answers.
"""

from __future__ import annotations

from collections.abc import Callable
from heapq import heapify, heappop, heapreplace, nlargest
from typing import Final, final

from refjs.engine.engine import Engine
from refjs.engine.timers import Alarm
from refjs.jetstream.consumers.acks import Answer
from refjs.jetstream.streams.group_restore import RestoringGroup
from refjs.replica.entries import DeleteConsumer, GroupEntry, LetGo, ReleaseForConsumer
from refjs.replica.outcomes import GroupOutcome
from refjs.replica.replica import Replica
from refjs.replica.retention import unneeded
from refjs.stream.entries import Purge, PurgeRange, Removed, TrimPerSubject, TrimRange
from refjs.stream.store import MessageStore, size_of
from refjs.stream.stream import Stream
from refjs.types.config import Discard, Retention, StreamConfig
from refjs.types.units import Nanos, Seq

PART: Final = 512
"""How many messages a part looks at."""
_DENSE_PART: Final = 192
"""As many where most of them go, which costs more than the look; not in a cluster, where each part waits for others."""
FEW: Final = 2048
"""As many go at once."""
_EVERY_SUBJECT: Final = frozenset({b"", b">"})


class SweptStream(RestoringGroup):
    """What a sweep needs of the stream that it is made on."""

    engine: Engine
    leading: bool


@final
class Sweep:
    """One large removal; ``make`` returns the entry for the messages from a sequence up to another.

    ``left`` returns how many messages may go at most, and ``finish`` is called with how many went.
    Nothing at ``end`` (0: the end of the stream now) or behind it goes.
    """

    def __init__(
        self,
        stream: SweptStream,
        make: Callable[[Seq, Seq], GroupEntry],
        left: Callable[[], int],
        finish: Callable[[int], None],
        end: Seq = 0,
    ) -> None:
        self._stream = stream
        self._make = make
        self._left = left
        self._finish = finish
        self._next: Seq = 1
        last_seq = stream.replica.stream.store.last_seq
        self._end = min(end, last_seq + 1) if end else last_seq + 1
        self._count = 0
        self._dense_part = _DENSE_PART if stream.engine.cluster_view.is_alone else PART
        self._part = self._dense_part
        self._span = 0
        """How many sequences the last part had."""
        self._alarm = Alarm(self.go_on)

    def go_on(self, _now: Nanos) -> None:
        """Propose the next part; nothing where another server leads by now, or the stream is gone."""
        stream, store = self._stream, self._stream.replica.stream.store
        if not stream.leading:
            return
        first, left = store.next_from(self._next), self._left()
        start = self._end if first is None else first.seq
        if start >= self._end or left <= 0:
            self._finish(self._count)
            return
        self._next = min(store.behind(start, min(left, self._part)), self._end)
        self._span = self._next - start
        stream.propose(self._make(start, self._next), self._swept)

    def _swept(self, outcome: GroupOutcome) -> None:
        if isinstance(outcome, Removed):
            self._count += outcome.count
            if self._span >= _DENSE_PART:  # what is left of a page tells little
                self._part = self._dense_part if 2 * outcome.count >= _DENSE_PART else PART
            self._stream.engine.timers.set(self._alarm, self._stream.engine.now + 1)
        else:  # refused, as what was asked for will be
            self._finish(self._count)


def purge(stream: SweptStream, entry: Purge, answer: Answer) -> None:
    """Propose ``entry``, in parts where many messages are to go; ``answer`` is told how many went in all."""
    store = stream.replica.stream.store
    is_filtered = entry.subject not in _EVERY_SUBJECT
    if stream.engine.options.in_parts and is_filtered and not entry.seq and 0 < entry.keep <= FEW:
        entry = _up_to_kept(store, entry)
    at_once = not stream.engine.options.in_parts or stream.replica.stream.is_emptied_by(entry)
    if at_once or _are_few(store, entry):
        stream.propose(entry, answer)
        return

    end = entry.seq if entry.seq or entry.keep else store.last_seq + 1  # what is published meanwhile stays

    def finish(count: int) -> None:
        def tell(outcome: GroupOutcome) -> None:
            answer(Removed(outcome.count + count) if isinstance(outcome, Removed) else outcome)

        stream.propose(Purge(entry.subject, end, entry.keep, stream.stamp()), tell)

    def make(start: Seq, end: Seq) -> GroupEntry:
        return PurgeRange(entry.subject, start, end, stream.stamp())

    Sweep(stream, make, lambda: len(store) - entry.keep, finish, entry.seq).go_on(stream.engine.now)


def _up_to_kept(store: MessageStore, entry: Purge) -> Purge:
    """Return what ``entry`` comes to: the purge of all before the oldest message that it keeps of its filter."""
    newest = nlargest(entry.keep, [chain.newest_seq for _, chain in store.subjects.items_matching(entry.subject)])
    ahead, seq = [-each for each in newest], 0
    heapify(ahead)
    for _ in range(entry.keep):
        if not ahead:
            return entry  # there are no more than it keeps
        seq = -ahead[0]
        older = store.older_than(store.must_get(seq))
        if older is None:
            heappop(ahead)
        else:
            heapreplace(ahead, -older.seq)
    return Purge(entry.subject, seq, 0, entry.stamp) if seq else entry


def _are_few(store: MessageStore, entry: Purge) -> bool:
    """Tell whether a purge finds little to remove, or keeps the newest of what only it can find."""
    if entry.keep and (entry.seq or entry.subject not in _EVERY_SUBJECT):
        return True
    if entry.subject in _EVERY_SUBJECT:
        return len(store) - entry.keep <= FEW or 0 < entry.seq < store.first_seq + FEW
    count = 0
    for _, chain in store.subjects.items_matching(entry.subject):
        count += chain.count
        if count > FEW:
            return False
    return True


def delete_consumer(stream: SweptStream, name: str, answer: Answer) -> None:
    """Propose that a consumer goes, behind what an interest stream keeps for it alone where that is much."""
    replica = stream.replica

    def finish(_count: int) -> None:
        stream.propose(DeleteConsumer(name), answer)

    def make(start: Seq, end: Seq) -> GroupEntry:
        return ReleaseForConsumer(name, start, end)

    is_shared = replica.stream.config.retention is Retention.INTEREST and len(replica.consumers) > 1
    may_be_large = stream.engine.options.in_parts and is_shared and len(replica.stream.store) > FEW
    if may_be_large and len(unneeded(replica.stream, replica.without(name), FEW)) > FEW:
        Sweep(stream, make, lambda: len(replica.stream.store), finish).go_on(stream.engine.now)
    else:
        finish(0)


def part_of_time(swept: SweptStream, now: Nanos) -> Nanos:
    """Return a time up to ``now`` until which not very many messages have grown too old."""
    stream = swept.replica.stream
    config, store, deadline = stream.config, stream.store, stream.next_deadline()
    if not swept.engine.options.in_parts:
        return now
    if len(store) <= FEW or not config.max_age or config.subject_delete_marker_ttl or deadline is None:
        return now
    message = store.next_from(store.behind(max(stream.expiry.aged, store.first_seq), PART))
    return now if message is None else min(max(message.ts + config.max_age, deadline), now)


def make_room(stream: SweptStream, config: StreamConfig, finish: Callable[[], None]) -> None:
    """Remove in parts what ``config`` has no room for, and then ``finish``, which puts it in force.

    That is done in the order in which it would be then: by the limits of the stream, of each subject, by age, and by
    what consumers need.
    """
    if not stream.engine.options.in_parts:
        finish()
        return
    store, limit = stream.replica.stream.store, config.max_msgs_per_subject

    def lose(start: Seq, end: Seq) -> GroupEntry:
        return TrimRange(start, end, stream.stamp())

    def lose_surplus(start: Seq, end: Seq) -> GroupEntry:
        return TrimPerSubject(start, end, limit, stream.stamp())

    def let_go_of_unneeded() -> None:
        is_large = _is_much_unneeded(stream.replica, config)
        _sweep(stream, LetGo, lambda: len(store), finish, is_large=is_large)

    def let_age() -> None:
        is_large = _too_old(stream, config, FEW + 1) > FEW
        _sweep(stream, lose, lambda: _too_old(stream, config, PART), let_go_of_unneeded, is_large=is_large)

    def let_subjects_fit() -> None:
        is_large = _is_surplus_large(stream.replica.stream, limit)
        _sweep(stream, lose_surplus, lambda: len(store), let_age, is_large=is_large)

    _sweep(stream, lose, lambda: _surplus(store, config), let_subjects_fit, is_large=_surplus(store, config) > FEW)


def _sweep(
    stream: SweptStream,
    make: Callable[[Seq, Seq], GroupEntry],
    left: Callable[[], int],
    go_on: Callable[[], None],
    *,
    is_large: bool,
) -> None:
    """Remove messages in parts where the removal ``is_large``, and then ``go_on``."""
    if is_large:
        Sweep(stream, make, left, lambda _count: go_on()).go_on(stream.engine.now)
    else:
        go_on()


def _is_surplus_large(stream: Stream, limit: int) -> bool:
    """Tell whether many messages have no place under a new ``limit`` of each subject."""
    if limit <= 0 or 0 < stream.config.max_msgs_per_subject <= limit:
        return False
    counts = [chain.count for chain in stream.store.subjects.values.values()]
    return sum(counts) > FEW and sum([count - limit for count in counts if count > limit]) > FEW


def _is_much_unneeded(replica: Replica, config: StreamConfig) -> bool:
    """Tell whether interest retention comes into force, and no consumer needs many of the messages."""
    before = replica.stream.config.retention
    if before is not Retention.LIMITS or config.retention is not Retention.INTEREST:
        return False
    return len(unneeded(replica.stream, replica.interested, FEW, unwanted=not replica.consumers)) > FEW


def _too_old(stream: SweptStream, config: StreamConfig, most: int) -> int:
    """Return how many of the oldest messages, ``most`` or fewer, are older than ``config`` lets them be.

    What may live on for another reason, or leaves a marker, is not for parts.
    """
    now, replica = stream.engine.now, stream.replica.stream
    if not config.max_age or config.allow_msg_ttl or replica.config.allow_msg_ttl or config.subject_delete_marker_ttl:
        return 0
    count, message = 0, replica.store.first()
    while count < most and message is not None and now - message.ts >= config.max_age:
        count += 1
        message = replica.store.next_from(message.seq + 1)
    return count


def _surplus(store: MessageStore, config: StreamConfig) -> int:
    """Return how many of the oldest messages have no place under the limits of ``config``, or some of very many."""
    if config.discard is Discard.NEW:
        return 0
    count = len(store) - config.max_msgs if config.max_msgs > 0 else 0
    size = store.bytes - config.max_bytes if config.max_bytes > 0 else 0
    message = store.first()
    for number in range(1, FEW + 2):
        if size <= 0 or message is None:
            break
        size -= size_of(store.storage, message.subject, message.header_size, message.size)
        count = max(count, number)
        message = store.next_from(message.seq + 1)
    return count
