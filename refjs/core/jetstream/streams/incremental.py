"""Large removals on a stream's leader, during which the stream still accepts publishes.

A single log entry that removes a million messages would pause the stream for seconds (``stream_pause``). The leader
therefore removes most of the messages in advance, one step per turn, and proposes the requested entry last. That entry
removes the few remaining messages and produces the response (docs/decisions/0030).

=============================  =========================================  ==================
request                        steps                                      last entry
=============================  =========================================  ==================
purge                          ``PurgeRange``                             ``Purge``
delete a consumer              ``ReleaseForConsumer``                     ``DeleteConsumer``
lower a limit                  ``TrimRange``, ``TrimPerSubject``          ``Adopt``
change to interest retention   ``RemoveUnneeded``                         ``Adopt``
expire messages                ``Expire`` with an earlier timestamp       ``Expire``
=============================  =========================================  ==================

Each step is a log entry, so the replicas agree after every step. Readers wait at the stream's ``ReadGate`` from the
first step until the last entry has been applied. If the leader stops in between, the next one finishes the removal
first. It finds a purge, a deletion or an update in a ``BeginRemoval`` entry, and an expiry by the time.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from heapq import heapify, heappop, heappush, heappushpop, heapreplace
from typing import Final, final

from refjs.core.engine.read_gate import PURGE, UPDATE
from refjs.core.engine.timers import FAR, Timer
from refjs.core.jetstream.account_quota import AccountQuota
from refjs.core.jetstream.consumers.acks import Answer
from refjs.core.jetstream.streams.group_restore import RestoringGroup
from refjs.core.replica.entries import (
    Adopt,
    BeginRemoval,
    DeleteConsumer,
    GroupEntry,
    LongRemoval,
    ReleaseForConsumer,
    RemoveUnneeded,
)
from refjs.core.replica.outcomes import GroupOutcome
from refjs.core.replica.retention import find_unneeded_messages, is_change_to_interest
from refjs.core.stream.entries import Purge, PurgeRange, Removed, TrimPerSubject, TrimRange
from refjs.core.stream.incremental import end_seq_for_count
from refjs.core.stream.limits import ENFORCEMENT_ORDER, Limit, is_enforced
from refjs.core.stream.store import MessageStore, stored_size_for_length
from refjs.core.types.config import Retention, StreamConfig
from refjs.core.types.plain import decode_stream_config
from refjs.core.types.rule_set import RULES_11
from refjs.core.types.steps import Steps, split_into_chunks
from refjs.core.types.units import Nanos, Seq

_EVERY_SUBJECT: Final = frozenset({b"", b">"})


class SweptStream(RestoringGroup):
    """The operations that large removals need from a stream's host."""

    quota: AccountQuota


def _count_few(stream: SweptStream) -> int:
    """Return the most messages that one log entry removes."""
    return 2 * stream.engine.turn.limits.work


@final
class Sweep:
    """An incremental removal of many messages, which proposes one log entry per step.

    The ``make`` callback returns the log entry for the sequence range ``[start, end)``. The ``left`` callback returns
    how many more messages may be removed. The ``finish`` callback receives the number of removed messages. The removal
    stops before the sequence ``end``, or at the current end of the stream if ``end`` is 0. Each step closes the
    stream's gate under the name ``removal``, and the caller opens it after the last entry. That entry removes whatever
    is left, so the steps end early if the gate is urgent.
    """

    def __init__(
        self,
        stream: SweptStream,
        removal: str,
        make: Callable[[Seq, Seq], GroupEntry],
        left: Callable[[], int],
        finish: Callable[[int], None],
        end: Seq = 0,
    ) -> None:
        self._stream = stream
        self._removal = removal
        self._make = make
        self._left = left
        self._finish = finish
        self._next: Seq = 1
        last_seq = stream.replica.stream.store.last_seq
        self._end = min(end, last_seq + 1) if end else last_seq + 1
        self._count = 0
        self._abandoned = stream.gate.abandoned
        limits = stream.engine.turn.limits
        self._sparse_part = limits.share(2)
        self._dense_part = limits.share(6 if stream.engine.cluster_view.is_standalone else 2)
        """The messages per step if most of them are removed. In a cluster, each step waits for replication."""
        self._part = self._dense_part
        self._span = 0
        """The number of sequences that the previous removal step covered."""
        self._timer = Timer(self.propose_next_removal)

    def propose_next_removal(self, _now: Nanos) -> None:
        """Propose the next removal step, unless this server no longer leads the stream."""
        stream, store = self._stream, self._stream.replica.stream.store
        if not stream.leading or stream.gate.abandoned != self._abandoned:
            return
        if stream.pause.is_on:
            stream.gate.close(self._removal, self._end)
            stream.pause.defer(lambda: self.propose_next_removal(stream.engine.now))
            return
        first, left = store.first_at_or_after(self._next), self._left()
        start = self._end if first is None else first.seq
        if start >= self._end or left <= 0 or stream.gate.is_urgent:
            self._finish(self._count)
            return
        self._next = min(end_seq_for_count(store, start, min(left, self._part)), self._end)
        self._span = self._next - start
        stream.gate.close(self._removal, self._end)
        stream.propose(self._make(start, self._next), self._schedule_next_step_or_finish)

    def _schedule_next_step_or_finish(self, outcome: GroupOutcome) -> None:
        if isinstance(outcome, Removed):
            self._count += outcome.count
            # Adjust the size of the next removal step only if this step covered enough sequences to be representative.
            # A step can be short because it ended at a page boundary of the message store.
            if self._span >= self._dense_part:
                self._part = self._dense_part if 2 * outcome.count >= self._dense_part else self._sparse_part
            self._stream.engine.timers.set_for_next_turn(self._timer)
        # The stream rejected this removal step, so stop early. The final log entry will fail with the same error.
        else:
            self._finish(self._count)


def purge_stream(stream: SweptStream, entry: Purge, answer: Answer) -> None:
    """Purge a stream, in steps if the purge removes many messages. ``answer`` receives their total number."""
    stream.pause.read(_plan_purge(stream, entry, answer))


def _plan_purge(stream: SweptStream, entry: Purge, answer: Answer) -> Steps[None]:
    store, few = stream.replica.stream.store, _count_few(stream)
    if entry.subject not in _EVERY_SUBJECT and not entry.seq and 0 < entry.keep <= few:
        entry = yield from _convert_purge_keep_to_seq(store, entry)
    is_single = stream.replica.stream.is_emptied_by_purge(entry) or not _can_resume_removals(stream)
    if is_single or (yield from _should_purge_in_one_entry(store, entry, few)):
        stream.propose(entry, answer)
        return
    # Messages that are published after the purge starts are not removed.
    last = Purge(
        entry.subject, entry.seq if entry.seq or entry.keep else store.last_seq + 1, entry.keep, entry.timestamp
    )
    stream.propose(BeginRemoval(last))
    _sweep_purge(stream, last, answer)


def _can_resume_removals(stream: SweptStream) -> bool:
    """Return whether every replica can read ``BeginRemoval``. Without it, steps could leave half of a removal."""
    return stream.engine.cluster_view.rules >= RULES_11


def _sweep_purge(stream: SweptStream, last: Purge, answer: Answer) -> None:
    store = stream.replica.stream.store

    def finish(count: int) -> None:
        def notify(outcome: GroupOutcome) -> None:
            stream.gate.open(PURGE)
            answer(Removed(outcome.count + count) if isinstance(outcome, Removed) else outcome)

        stream.propose(last, notify)

    def make(start: Seq, end: Seq) -> GroupEntry:
        return PurgeRange(last.subject, start, end, stream.timestamp())

    stream.gate.close(PURGE, min(last.seq or FAR, store.last_seq + 1))
    Sweep(stream, PURGE, make, lambda: len(store) - last.keep, finish, last.seq).propose_next_removal(stream.engine.now)


def resume_removal(
    stream: SweptStream, last: LongRemoval, delete: Callable[[str], None], update: Callable[[Adopt], None]
) -> None:
    """Finish a removal that an earlier leader has begun. ``delete`` and ``update`` do what a request would do."""
    if isinstance(last, Adopt):
        update(last)
    elif isinstance(last, Purge):
        _sweep_purge(stream, last, lambda _outcome: None)
    elif isinstance(last, RemoveUnneeded):
        _sweep_unneeded(stream, last)
    elif last.name in stream.replica.consumers:
        stream.gate.close(_name_deletion(last.name), stream.replica.stream.store.last_seq + 1)
        delete(last.name)


def _convert_purge_keep_to_seq(store: MessageStore, entry: Purge) -> Steps[Purge]:
    """Convert a filtered purge with ``keep`` into an equivalent purge that stops at the oldest retained message."""
    newest: list[Seq] = []
    for chunk in store.subjects.scan(entry.subject, store.sizes.chunk):
        for subject in chunk:
            if len(newest) < entry.keep:
                heappush(newest, store.subjects.values[subject].newest_seq)
            else:
                heappushpop(newest, store.subjects.values[subject].newest_seq)
        yield 4
    ahead, seq = [-each for each in newest], 0
    heapify(ahead)
    for _ in range(entry.keep):
        if not ahead:
            return entry  # The purge retains every message that matches the filter.
        seq = -ahead[0]
        older = store.previous_on_subject(store.get_existing_message(seq))
        if older is None:
            heappop(ahead)
        else:
            heapreplace(ahead, -older.seq)
        yield 4
    return Purge(entry.subject, seq, 0, entry.timestamp) if seq else entry


def _should_purge_in_one_entry(store: MessageStore, entry: Purge, few: int) -> Steps[bool]:
    """Return whether a purge should use a single log entry instead of removing messages in steps.

    A small purge uses a single log entry. A purge that combines ``keep`` with a subject filter or a sequence also uses
    a single log entry.
    """
    if entry.keep and (entry.seq or entry.subject not in _EVERY_SUBJECT):
        return True
    if entry.subject in _EVERY_SUBJECT:
        return len(store) - entry.keep <= few or 0 < entry.seq < store.first_seq + few
    count = 0
    for chunk in store.subjects.scan(entry.subject, store.sizes.chunk):
        count += sum([store.subjects.values[subject].count for subject in chunk])
        if count > few:
            return False
        yield 1
    return True


def delete_consumer(stream: SweptStream, name: str, answer: Answer) -> None:
    """Delete a consumer. If an interest stream keeps many messages only for it, they are removed in steps first."""
    stream.pause.read(_plan_consumer_deletion(stream, name, answer))


def _plan_consumer_deletion(stream: SweptStream, name: str, answer: Answer) -> Steps[None]:
    replica, removal, few = stream.replica, _name_deletion(name), _count_few(stream)
    store = replica.stream.store

    def notify(outcome: GroupOutcome) -> None:
        stream.gate.open(removal)
        answer(outcome)

    def finish(_count: int) -> None:
        stream.propose(DeleteConsumer(name), notify)

    def make(start: Seq, end: Seq) -> GroupEntry:
        return ReleaseForConsumer(name, start, end)

    is_shared = replica.stream.config.retention is Retention.INTEREST and len(replica.consumers) > 1
    if is_shared and store.subjects.odd and not replica.has_other_filters(name):
        # A plain ``DeleteConsumer`` would ignore the others' interest in a subject with an empty token (STR-TRF-006).
        last = RemoveUnneeded(1, store.last_seq + 1)
        if _can_resume_removals(stream):
            stream.propose(BeginRemoval(last))
        stream.propose(DeleteConsumer(name, keeps_messages=True), notify)
        _sweep_unneeded(stream, last)
        return
    may_be_large = is_shared and len(store) > few and _can_resume_removals(stream)
    if may_be_large and len((yield from find_unneeded_messages(replica.stream, replica.without(name), few))) > few:
        stream.propose(BeginRemoval(DeleteConsumer(name)))
        Sweep(stream, removal, make, lambda: len(store), finish).propose_next_removal(stream.engine.now)
    else:
        finish(0)


def _name_deletion(consumer: str) -> str:
    return f"delete {consumer}"


def _sweep_unneeded(stream: SweptStream, last: RemoveUnneeded) -> None:
    store, removal = stream.replica.stream.store, f"unneeded {last.end}"

    def finish(_count: int) -> None:
        stream.propose(last, lambda _outcome: stream.gate.open(removal))

    Sweep(stream, removal, RemoveUnneeded, lambda: len(store), finish, last.end).propose_next_removal(stream.engine.now)


def next_expire_timestamp(swept: SweptStream, now: Nanos) -> Nanos:
    """Return the timestamp for the next ``Expire`` log entry.

    The timestamp is normally the current time. If many messages have expired, the ``Expire`` entry gets an earlier
    timestamp, so that the entry removes only the oldest expired messages.
    """
    stream = swept.replica.stream
    config, store, deadline = stream.config, stream.store, stream.next_deadline()
    if len(store) <= _count_few(swept) or not config.max_age or config.subject_delete_marker_ttl or deadline is None:
        return now
    start, part = max(stream.expiry.aged, store.first_seq), swept.engine.turn.limits.share(2)
    message = store.first_at_or_after(end_seq_for_count(store, start, part))
    return now if message is None else min(max(message.ts + config.max_age, deadline), now)


def trim_before_update(stream: SweptStream, update: Adopt, finish: Callable[[], None]) -> None:
    """Incrementally remove the messages that a new configuration does not allow, and then call ``finish``.

    The ``finish`` callback proposes the stream update.
    """
    stream.pause.read(_trim_to_limits(stream, update, list(ENFORCEMENT_ORDER), finish))


def _trim_to_limits(stream: SweptStream, update: Adopt, limits: list[Limit], finish: Callable[[], None]) -> Steps[None]:
    """Start the steps for the first of ``limits`` that many messages exceed. Without any, call ``finish``.

    The limits are enforced in the same order that ``Replica`` uses for a stream update, and the retention policy last.
    """
    replica, few, config = stream.replica, _count_few(stream), decode_stream_config(update.config)
    store, before = replica.stream.store, replica.stream.config
    for at, limit in enumerate(limits):
        if is_enforced(limit, before, config) and (yield from _has_many_over_limit(stream, config, limit)):
            _begin_update(stream, update)
            _sweep_limit(stream, config, limit, partial(_trim_to_limits, stream, update, limits[at + 1 :], finish))
            return
    is_many = False
    if is_change_to_interest(before.retention, config.retention):
        search = find_unneeded_messages(
            replica.stream, replica.consumers_for_subject, few, unwanted=not replica.consumers
        )
        is_many = len((yield from search)) > few
    if is_many:
        _begin_update(stream, update)
        Sweep(stream, UPDATE, RemoveUnneeded, lambda: len(store), lambda _count: finish()).propose_next_removal(
            stream.engine.now
        )
    else:
        finish()


def _begin_update(stream: SweptStream, update: Adopt) -> None:
    """Log an update before its steps, because the next leader may find only a later update in the metadata."""
    if _can_resume_removals(stream):
        stream.propose(BeginRemoval(update))


def _sweep_limit(stream: SweptStream, config: StreamConfig, limit: Limit, rest: Callable[[], Steps[None]]) -> None:
    store = stream.replica.stream.store

    def make(start: Seq, end: Seq) -> GroupEntry:
        if limit is Limit.PER_SUBJECT:
            return TrimPerSubject(start, end, config.max_msgs_per_subject, stream.timestamp())
        return TrimRange(start, end, stream.timestamp())

    def left() -> int:  # Messages that exceed the per-subject limit can be anywhere in the stream.
        most = stream.engine.turn.limits.share(2)
        return len(store) if limit is Limit.PER_SUBJECT else _count_oldest_over_limit(stream, config, limit, most)

    Sweep(stream, UPDATE, make, left, lambda _count: stream.pause.read(rest())).propose_next_removal(stream.engine.now)


def _has_many_over_limit(stream: SweptStream, config: StreamConfig, limit: Limit) -> Steps[bool]:
    """Return whether more messages exceed ``limit`` under ``config`` than one entry should remove."""
    few, count, allowed = _count_few(stream), 0, config.max_msgs_per_subject
    if limit is not Limit.PER_SUBJECT:
        return _count_oldest_over_limit(stream, config, limit, few + 1) > few
    store = stream.replica.stream.store
    for chunk in split_into_chunks(store.subjects.values.values(), store.sizes.chunk):
        count += sum([chain.count - allowed for chain in chunk if chain.count > allowed])
        if count > few:
            return True
        yield 1
    return False


def _count_oldest_over_limit(stream: SweptStream, config: StreamConfig, limit: Limit, most: int) -> int:
    """Return how many of the oldest messages exceed the size or age ``limit``. Counting may stop at ``most``."""
    if limit is Limit.SIZE:
        return _count_over_size_limits(stream.replica.stream.store, config, most)
    return _count_over_max_age(stream, config, most)


def _count_over_max_age(stream: SweptStream, config: StreamConfig, most: int) -> int:
    """Return how many of the oldest messages exceed the ``max_age`` of ``config``, up to ``most``.

    Return 0 if the stream uses per-message TTLs or delete markers, because incremental removal with ``TrimRange``
    entries supports neither feature.
    """
    now, replica = stream.engine.now, stream.replica.stream
    if not config.max_age or config.allow_msg_ttl or replica.config.allow_msg_ttl or config.subject_delete_marker_ttl:
        return 0
    count, message = 0, replica.store.first()
    while count < most and message is not None and now - message.ts >= config.max_age:
        count += 1
        message = replica.store.first_at_or_after(message.seq + 1)
    return count


def _count_over_size_limits(store: MessageStore, config: StreamConfig, most: int) -> int:
    """Return how many messages must be removed to satisfy ``max_msgs`` and ``max_bytes``, or at least ``most``."""
    count = len(store) - config.max_msgs if config.max_msgs > 0 else 0
    size = store.bytes - config.max_bytes if config.max_bytes > 0 else 0
    message = store.first()
    for number in range(1, most + 1):
        if size <= 0 or message is None:
            break
        size -= stored_size_for_length(store.storage, message.subject, message.header_size, message.size)
        count = max(count, number)
        message = store.first_at_or_after(message.seq + 1)
    return count
