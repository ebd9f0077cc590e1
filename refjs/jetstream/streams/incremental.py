"""Incremental work on a stream's leader: large removals and counts, done in short steps.

A server handles one event at a time, so removing a million messages with one log entry would block every client.
The leader therefore does most of the work in advance, one step per turn, and proposes the requested entry last.  That
entry applies the normal rule, finds little left to do, and produces the response (docs/decisions/0030).

=============================  =========================================  ==================
request                        steps                                      last entry
=============================  =========================================  ==================
purge                          ``PurgeRange``                             ``Purge``
lower a limit                  ``TrimRange``, ``TrimPerSubject``          ``Adopt``
change to interest retention   ``RemoveUnneeded``                                  ``Adopt``
delete a consumer              ``ReleaseForConsumer``                     ``DeleteConsumer``
expire messages                ``Expire`` with an earlier timestamp       ``Expire``
create a filtered consumer     a ``Tally``, which needs no log entry      ``CreateConsumer``
=============================  =========================================  ==================

Each removal step is a log entry, so the replicas agree after every step.  A crash between two steps leaves a stream
that lacks some of the messages that were to be removed, and no others.  If the option ``incremental`` is off, or if
there is little to do, there are no steps.
"""

from __future__ import annotations

from collections.abc import Callable
from heapq import heapify, heappop, heapreplace, nlargest
from typing import Final, assert_never, final

from refjs.consumer.consumer import patterns_of
from refjs.engine.engine import Engine
from refjs.engine.timers import Timer
from refjs.jetstream.consumers.acks import Answer
from refjs.jetstream.streams.group_restore import RestoringGroup
from refjs.replica.entries import DeleteConsumer, GroupEntry, ReleaseForConsumer, RemoveUnneeded
from refjs.replica.outcomes import GroupOutcome
from refjs.replica.retention import becomes_interest, unneeded
from refjs.replica.start_position import start_seq
from refjs.stream.entries import Purge, PurgeRange, Removed, TrimPerSubject, TrimRange
from refjs.stream.incremental import count_step, end_of_step
from refjs.stream.incremental_state import Tally
from refjs.stream.limits import ENFORCEMENT_ORDER, Limit, is_enforced
from refjs.stream.search import begin_tally, is_much_to_count
from refjs.stream.store import MessageStore, size_of
from refjs.types.config import ConsumerConfig, DeliverPolicy, Retention, StreamConfig
from refjs.types.units import Nanos, Seq

PART: Final = 512
"""The number of messages that one step examines."""
_DENSE_PART: Final = 192
"""The smaller number for a step that removes most of what it examines.

A cluster does not use it, because each step there also waits for replication.
"""
FEW: Final = 2048
"""Up to this many messages are removed by a single entry."""
_STARTS_INSIDE: Final = (DeliverPolicy.BY_START_SEQUENCE, DeliverPolicy.BY_START_TIME)
_EVERY_SUBJECT: Final = frozenset({b"", b">"})


class SweptStream(RestoringGroup):
    """The part of a stream's host that incremental work uses."""

    engine: Engine
    leading: bool


@final
class Sweep:
    """One large removal, which proposes one entry per step.

    ``make`` returns the entry for the range ``[start, end)``.  ``left`` returns how many more messages may be removed.
    ``finish`` receives the number of removed messages.  The sweep stops before the sequence ``end``; 0 means the
    current end of the stream.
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
        self._dense_part = _DENSE_PART if stream.engine.cluster_view.is_standalone else PART
        self._part = self._dense_part
        self._span = 0
        """The number of sequences in the last step."""
        self._timer = Timer(self.step)

    def step(self, _now: Nanos) -> None:
        """Propose the next step, unless this server no longer leads the stream."""
        stream, store = self._stream, self._stream.replica.stream.store
        if not stream.leading:
            return
        first, left = store.next_from(self._next), self._left()
        start = self._end if first is None else first.seq
        if start >= self._end or left <= 0:
            self._finish(self._count)
            return
        self._next = min(end_of_step(store, start, min(left, self._part)), self._end)
        self._span = self._next - start
        stream.propose(self._make(start, self._next), self._swept)

    def _swept(self, outcome: GroupOutcome) -> None:
        if isinstance(outcome, Removed):
            self._count += outcome.count
            if self._span >= _DENSE_PART:  # The short rest of a page is too small a sample.
                self._part = self._dense_part if 2 * outcome.count >= _DENSE_PART else PART
            self._stream.engine.timers.set(self._timer, self._stream.engine.now + 1)
        else:  # The step was refused, and the last entry will be refused too.
            self._finish(self._count)


def purge(stream: SweptStream, entry: Purge, answer: Answer) -> None:
    """Propose ``entry``, after steps if it removes many messages.  ``answer`` receives the total that was removed."""
    store = stream.replica.stream.store
    is_filtered = entry.subject not in _EVERY_SUBJECT
    if stream.engine.incremental and is_filtered and not entry.seq and 0 < entry.keep <= FEW:
        entry = _up_to_kept(store, entry)
    at_once = not stream.engine.incremental or stream.replica.stream.is_emptied_by(entry)
    if at_once or _are_few(store, entry):
        stream.propose(entry, answer)
        return

    end = entry.seq if entry.seq or entry.keep else store.last_seq + 1  # Messages published from now on stay.

    def finish(count: int) -> None:
        def notify(outcome: GroupOutcome) -> None:
            answer(Removed(outcome.count + count) if isinstance(outcome, Removed) else outcome)

        stream.propose(Purge(entry.subject, end, entry.keep, stream.timestamp()), notify)

    def make(start: Seq, end: Seq) -> GroupEntry:
        return PurgeRange(entry.subject, start, end, stream.timestamp())

    Sweep(stream, make, lambda: len(store) - entry.keep, finish, entry.seq).step(stream.engine.now)


def _up_to_kept(store: MessageStore, entry: Purge) -> Purge:
    """Turn a filtered purge with ``keep`` into an equivalent purge up to the oldest message that it keeps."""
    newest = nlargest(entry.keep, [chain.newest_seq for _, chain in store.subjects.items_matching(entry.subject)])
    ahead, seq = [-each for each in newest], 0
    heapify(ahead)
    for _ in range(entry.keep):
        if not ahead:
            return entry  # The purge keeps every message that matches.
        seq = -ahead[0]
        older = store.older_than(store.must_get(seq))
        if older is None:
            heappop(ahead)
        else:
            heapreplace(ahead, -older.seq)
    return Purge(entry.subject, seq, 0, entry.timestamp) if seq else entry


def _are_few(store: MessageStore, entry: Purge) -> bool:
    """Return whether a purge removes few messages, or has a ``keep`` that steps cannot honour."""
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
    """Propose ``DeleteConsumer``, after steps if an interest stream keeps many messages for that consumer alone."""
    replica = stream.replica

    def finish(_count: int) -> None:
        stream.propose(DeleteConsumer(name), answer)

    def make(start: Seq, end: Seq) -> GroupEntry:
        return ReleaseForConsumer(name, start, end)

    is_shared = replica.stream.config.retention is Retention.INTEREST and len(replica.consumers) > 1
    may_be_large = stream.engine.incremental and is_shared and len(replica.stream.store) > FEW
    if may_be_large and len(unneeded(replica.stream, replica.without(name), FEW)) > FEW:
        Sweep(stream, make, lambda: len(replica.stream.store), finish).step(stream.engine.now)
    else:
        finish(0)


def expiry_step(swept: SweptStream, now: Nanos) -> Nanos:
    """Return the timestamp for the next ``Expire``: ``now``, or an earlier time if many messages have expired."""
    stream = swept.replica.stream
    config, store, deadline = stream.config, stream.store, stream.next_deadline()
    if not swept.engine.incremental:
        return now
    if len(store) <= FEW or not config.max_age or config.subject_delete_marker_ttl or deadline is None:
        return now
    message = store.next_from(end_of_step(store, max(stream.expiry.aged, store.first_seq), PART))
    return now if message is None else min(max(message.ts + config.max_age, deadline), now)


def prepare_update(stream: SweptStream, config: StreamConfig, finish: Callable[[], None]) -> None:
    """Remove in steps the messages that ``config`` will remove, and then call ``finish`` to propose the update."""
    if stream.engine.incremental:
        _trim(stream, config, list(ENFORCEMENT_ORDER), finish)
    else:
        finish()


def _trim(stream: SweptStream, config: StreamConfig, limits: list[Limit], finish: Callable[[], None]) -> None:
    """Approach each of ``limits`` in turn.  Retention comes after the limits, as it does in ``Replica``."""
    if not limits:
        _release_unneeded(stream, config, finish)
        return
    limit, store = limits[0], stream.replica.stream.store

    def make(start: Seq, end: Seq) -> GroupEntry:
        if limit is Limit.PER_SUBJECT:
            return TrimPerSubject(start, end, config.max_msgs_per_subject, stream.timestamp())
        return TrimRange(start, end, stream.timestamp())

    def left() -> int:  # The excess of a subject can be anywhere in the stream.
        return len(store) if limit is Limit.PER_SUBJECT else _excess(stream, config, limit, PART)

    def next_limit(_count: int) -> None:
        _trim(stream, config, limits[1:], finish)

    if is_enforced(limit, stream.replica.stream.config, config) and _excess(stream, config, limit, FEW + 1) > FEW:
        Sweep(stream, make, left, next_limit).step(stream.engine.now)
    else:
        next_limit(0)


def _release_unneeded(stream: SweptStream, config: StreamConfig, finish: Callable[[], None]) -> None:
    """Prepare a change to interest retention if there are many messages that no consumer needs."""
    replica, store = stream.replica, stream.replica.stream.store
    changes = becomes_interest(replica.stream.config.retention, config.retention)
    if changes and len(unneeded(replica.stream, replica.interested, FEW, unwanted=not replica.consumers)) > FEW:
        Sweep(stream, RemoveUnneeded, lambda: len(store), lambda _count: finish()).step(stream.engine.now)
    else:
        finish()


def _excess(stream: SweptStream, config: StreamConfig, limit: Limit, most: int) -> int:
    """Return how many messages exceed ``limit`` under ``config``.  Counting may stop once it reaches ``most``."""
    store = stream.replica.stream.store
    match limit:
        case Limit.SIZE:
            return _over_size(store, config)
        case Limit.PER_SUBJECT:
            allowed = config.max_msgs_per_subject
            return sum([chain.count - allowed for chain in store.subjects.values.values() if chain.count > allowed])
        case Limit.AGE:
            return _too_old(stream, config, most)
        case _:
            assert_never(limit)


def _too_old(stream: SweptStream, config: StreamConfig, most: int) -> int:
    """Return how many of the oldest messages exceed the ``max_age`` of ``config``, up to ``most``.

    The result is 0 with per-message TTLs or delete markers, because a ``TrimRange`` honours neither.
    """
    now, replica = stream.engine.now, stream.replica.stream
    if not config.max_age or config.allow_msg_ttl or replica.config.allow_msg_ttl or config.subject_delete_marker_ttl:
        return 0
    count, message = 0, replica.store.first()
    while count < most and message is not None and now - message.ts >= config.max_age:
        count += 1
        message = replica.store.next_from(message.seq + 1)
    return count


def _over_size(store: MessageStore, config: StreamConfig) -> int:
    """Return how many of the oldest messages exceed ``max_msgs`` or ``max_bytes``; a lower bound above ``FEW``."""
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


def count_ahead(stream: SweptStream, config: ConsumerConfig, finish: Callable[[], None]) -> None:
    """Compute the ``num_pending`` of a new consumer in steps, and then call ``finish`` to propose the consumer.

    Only a filtered consumer that starts inside a large stream needs this.  Its ``CreateConsumer`` entry finds the
    result in the store.  Followers count after they apply the entry (``replica.incremental``).
    """
    store, patterns = stream.replica.stream.store, patterns_of(config)
    if stream.engine.incremental and config.deliver_policy in _STARTS_INSIDE and patterns:
        seq = start_seq(stream.replica.stream, config, stream.timestamp())
        if is_much_to_count(store, patterns, seq):
            _CountAhead(stream, begin_tally(store, patterns, seq), finish).step(stream.engine.now)
            return
    finish()


@final
class _CountAhead:
    """One count in progress, which calls ``finish`` after its last step."""

    def __init__(self, stream: SweptStream, tally: Tally, finish: Callable[[], None]) -> None:
        self._stream = stream
        self._tally = tally
        self._finish = finish
        self._timer = Timer(self.step)

    def step(self, now: Nanos) -> None:
        """Count the next few pages, unless this server no longer leads the stream."""
        if not self._stream.leading:
            return
        if count_step(self._stream.replica.stream.store, self._tally):
            self._stream.engine.timers.set(self._timer, now + 1)
        else:
            self._finish()
