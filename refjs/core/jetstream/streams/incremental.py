"""Incremental work on a stream's leader: large removals and counts, done in short steps.

A server handles one event at a time, so removing a million messages with one log entry would block every client.
The leader therefore removes most of the messages in advance, one step per event loop turn, and proposes the requested
entry last. The final log entry removes the few remaining messages and produces the response (docs/decisions/0030).

=============================  =========================================  ==================
request                        steps                                      last entry
=============================  =========================================  ==================
purge                          ``PurgeRange``                             ``Purge``
lower a limit                  ``TrimRange``, ``TrimPerSubject``          ``Adopt``
change to interest retention   ``RemoveUnneeded``                         ``Adopt``
delete a consumer              ``ReleaseForConsumer``                     ``DeleteConsumer``
expire messages                ``Expire`` with an earlier timestamp       ``Expire``
create a filtered consumer     a ``Tally``, which needs no log entry      ``CreateConsumer``
=============================  =========================================  ==================

Each removal step is a log entry, so the replicas agree after every step.  A crash between two steps leaves the
removal incomplete, but never removes a message that should be retained. If the ``incremental`` option is off or few
messages are affected, the leader proposes the requested entry directly. Readers wait at the stream's ``ReadGate`` from
the first step until the last entry has been applied.
"""

from __future__ import annotations

from collections.abc import Callable
from heapq import heapify, heappop, heapreplace, nlargest
from typing import Final, assert_never, final

from refjs.core.consumer.consumer import patterns_of
from refjs.core.engine.engine import Engine
from refjs.core.engine.read_gate import PURGE, UPDATE
from refjs.core.engine.timers import Timer
from refjs.core.jetstream.account_quota import AccountQuota
from refjs.core.jetstream.consumers.acks import Answer
from refjs.core.jetstream.streams.group_restore import RestoringGroup
from refjs.core.replica.entries import DeleteConsumer, GroupEntry, ReleaseForConsumer, RemoveUnneeded
from refjs.core.replica.outcomes import GroupOutcome
from refjs.core.replica.replica import Replica
from refjs.core.replica.retention import find_unneeded_messages, is_change_to_interest
from refjs.core.replica.start_position import start_seq
from refjs.core.stream.entries import Purge, PurgeRange, Removed, TrimPerSubject, TrimRange
from refjs.core.stream.incremental import count_next_pages, end_seq_for_count
from refjs.core.stream.incremental_state import Tally
from refjs.core.stream.limits import ENFORCEMENT_ORDER, Limit, is_enforced
from refjs.core.stream.search import is_count_expensive, start_registered_count
from refjs.core.stream.store import MessageStore, stored_size_for_length
from refjs.core.subject.grammar import has_no_empty_tokens
from refjs.core.types.config import ConsumerConfig, DeliverPolicy, Retention, StreamConfig
from refjs.core.types.units import Nanos, Seq

PART: Final = 512
"""The number of messages that one step of an incremental removal examines."""
_DENSE_PART: Final = 192
"""The number of messages that one step of an incremental removal examines if most of them are being removed.

Only a standalone server reduces the size of a removal step, because in a cluster every additional step must wait for
replication.
"""
FEW: Final = 2048
"""The maximum number of messages to remove with a single log entry instead of incrementally."""
_STARTS_INSIDE: Final = (DeliverPolicy.BY_START_SEQUENCE, DeliverPolicy.BY_START_TIME)
_EVERY_SUBJECT: Final = frozenset({b"", b">"})


class SweptStream(RestoringGroup):
    """The operations that incremental removals and counts need from a stream's host."""

    engine: Engine
    leading: bool
    quota: AccountQuota


@final
class Sweep:
    """An incremental removal of many messages, which proposes one log entry per step.

    The ``make`` callback returns the log entry for the sequence range ``[start, end)``. The ``left`` callback returns
    how many more messages may be removed. The ``finish`` callback receives the number of removed messages. The removal
    stops before the sequence ``end``, or at the current end of the stream if ``end`` is 0. Each step closes the
    stream's gate under the name ``removal``, and the caller opens it after the last entry. That entry removes whatever
    is left, so the steps end early if the gate is urgent. Clear ``has_last_entry`` if there is no such entry.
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
        self._dense_part = _DENSE_PART if stream.engine.cluster_view.is_standalone else PART
        self._part = self._dense_part
        self._span = 0
        """The number of sequences that the previous removal step covered."""
        self._timer = Timer(self.propose_next_removal)
        self.has_last_entry = True

    def propose_next_removal(self, _now: Nanos) -> None:
        """Propose the next removal step, unless this server no longer leads the stream."""
        stream, store = self._stream, self._stream.replica.stream.store
        if not stream.leading:
            return
        first, left = store.first_at_or_after(self._next), self._left()
        start = self._end if first is None else first.seq
        if start >= self._end or left <= 0 or (stream.gate.is_urgent and self.has_last_entry):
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
            if self._span >= _DENSE_PART:
                self._part = self._dense_part if 2 * outcome.count >= _DENSE_PART else PART
            self._stream.engine.timers.set(self._timer, self._stream.engine.now + 1)
        # The stream rejected this removal step, so stop early. The final log entry will fail with the same error.
        else:
            self._finish(self._count)


def purge_stream(stream: SweptStream, entry: Purge, answer: Answer) -> None:
    """Purge a stream, incrementally if the purge removes many messages.

    The ``answer`` callback receives the total number of removed messages.
    """
    store = stream.replica.stream.store
    is_filtered = entry.subject not in _EVERY_SUBJECT
    if stream.engine.incremental and is_filtered and not entry.seq and 0 < entry.keep <= FEW:
        entry = _convert_purge_keep_to_seq(store, entry)
    at_once = not stream.engine.incremental or stream.replica.stream.is_emptied_by_purge(entry)
    if at_once or _should_purge_in_one_entry(store, entry):
        stream.propose(entry, answer)
        return

    # Messages that are published after the purge starts are not removed.
    end = entry.seq if entry.seq or entry.keep else store.last_seq + 1

    def finish(count: int) -> None:
        def notify(outcome: GroupOutcome) -> None:
            stream.gate.open(PURGE)
            answer(Removed(outcome.count + count) if isinstance(outcome, Removed) else outcome)

        stream.propose(Purge(entry.subject, end, entry.keep, stream.timestamp()), notify)

    def make(start: Seq, end: Seq) -> GroupEntry:
        return PurgeRange(entry.subject, start, end, stream.timestamp())

    sweep = Sweep(stream, PURGE, make, lambda: len(store) - entry.keep, finish, entry.seq)
    sweep.propose_next_removal(stream.engine.now)


def _convert_purge_keep_to_seq(store: MessageStore, entry: Purge) -> Purge:
    """Convert a filtered purge with ``keep`` into an equivalent purge that stops at the oldest retained message."""
    newest = nlargest(entry.keep, [chain.newest_seq for _, chain in store.subjects.items_matching(entry.subject)])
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
    return Purge(entry.subject, seq, 0, entry.timestamp) if seq else entry


def _should_purge_in_one_entry(store: MessageStore, entry: Purge) -> bool:
    """Return whether a purge should use a single log entry instead of removing messages in steps.

    A small purge uses a single log entry. A purge that combines ``keep`` with a subject filter or a sequence also uses
    a single log entry.
    """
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
    """Delete a consumer.

    If an interest stream retains many messages only for the deleted consumer, the leader first removes those messages
    in small steps.
    """
    replica, removal = stream.replica, f"delete {name}"

    def notify(outcome: GroupOutcome) -> None:
        stream.gate.open(removal)
        answer(outcome)

    def finish(_count: int) -> None:
        stream.propose(DeleteConsumer(name), notify)

    def make(start: Seq, end: Seq) -> GroupEntry:
        return ReleaseForConsumer(name, start, end)

    def sweep_after(outcome: GroupOutcome) -> None:
        answer(outcome)
        store = replica.stream.store
        sweep = Sweep(stream, removal, RemoveUnneeded, lambda: len(store), lambda _: stream.gate.open(removal))
        sweep.has_last_entry = False
        sweep.propose_next_removal(stream.engine.now)

    is_shared = replica.stream.config.retention is Retention.INTEREST and len(replica.consumers) > 1
    may_be_large = stream.engine.incremental and is_shared and len(replica.stream.store) > FEW
    if is_shared and _would_lose_empty_tokens(replica, name):
        stream.propose(DeleteConsumer(name, keeps_messages=True), sweep_after)
    elif may_be_large and len(find_unneeded_messages(replica.stream, replica.without(name), FEW)) > FEW:
        Sweep(stream, removal, make, lambda: len(replica.stream.store), finish).propose_next_removal(stream.engine.now)
    else:
        finish(0)


def _would_lose_empty_tokens(replica: Replica, name: str) -> bool:
    """Return whether a plain ``DeleteConsumer`` would remove messages that the other consumers need (STR-TRF-006).

    If none of them has a filter, that entry ignores their interest in a subject with an empty token. Stored logs are
    replayed by that rule, so the leader avoids the entry instead.
    """
    if any(each.filters for each in replica.consumers.values() if each.name != name):
        return False
    return not all(has_no_empty_tokens(chain.subject) for chain in replica.stream.store.subjects.values.values())


def next_expire_timestamp(swept: SweptStream, now: Nanos) -> Nanos:
    """Return the timestamp for the next ``Expire`` log entry.

    The timestamp is normally the current time. If many messages have expired, the ``Expire`` entry gets an earlier
    timestamp, so that the entry removes only the oldest expired messages.
    """
    stream = swept.replica.stream
    config, store, deadline = stream.config, stream.store, stream.next_deadline()
    if not swept.engine.incremental:
        return now
    if len(store) <= FEW or not config.max_age or config.subject_delete_marker_ttl or deadline is None:
        return now
    message = store.first_at_or_after(end_seq_for_count(store, max(stream.expiry.aged, store.first_seq), PART))
    return now if message is None else min(max(message.ts + config.max_age, deadline), now)


def trim_before_update(stream: SweptStream, config: StreamConfig, finish: Callable[[], None]) -> None:
    """Incrementally remove the messages that a new configuration does not allow, and then call ``finish``.

    The ``finish`` callback proposes the stream update.
    """
    if stream.engine.incremental:
        _trim_to_limits(stream, config, list(ENFORCEMENT_ORDER), finish)
    else:
        finish()


def _trim_to_limits(stream: SweptStream, config: StreamConfig, limits: list[Limit], finish: Callable[[], None]) -> None:
    """Remove messages in steps to satisfy each new stream limit, and then the new retention policy.

    The limits are enforced in the same order that ``Replica`` uses when it applies a stream update.
    """
    if not limits:
        _trim_for_interest_retention(stream, config, finish)
        return
    limit, store = limits[0], stream.replica.stream.store

    def make(start: Seq, end: Seq) -> GroupEntry:
        if limit is Limit.PER_SUBJECT:
            return TrimPerSubject(start, end, config.max_msgs_per_subject, stream.timestamp())
        return TrimRange(start, end, stream.timestamp())

    def left() -> int:  # Messages that exceed the per-subject limit can be anywhere in the stream.
        return len(store) if limit is Limit.PER_SUBJECT else _count_messages_over_limit(stream, config, limit, PART)

    def next_limit(_count: int) -> None:
        _trim_to_limits(stream, config, limits[1:], finish)

    if (
        is_enforced(limit, stream.replica.stream.config, config)
        and _count_messages_over_limit(stream, config, limit, FEW + 1) > FEW
    ):
        Sweep(stream, UPDATE, make, left, next_limit).propose_next_removal(stream.engine.now)
    else:
        next_limit(0)


def _trim_for_interest_retention(stream: SweptStream, config: StreamConfig, finish: Callable[[], None]) -> None:
    """Before a change to interest retention, incrementally remove a large backlog that no consumer needs."""
    replica, store = stream.replica, stream.replica.stream.store
    changes = is_change_to_interest(replica.stream.config.retention, config.retention)
    if (
        changes
        and len(
            find_unneeded_messages(replica.stream, replica.consumers_for_subject, FEW, unwanted=not replica.consumers)
        )
        > FEW
    ):
        Sweep(stream, UPDATE, RemoveUnneeded, lambda: len(store), lambda _count: finish()).propose_next_removal(
            stream.engine.now
        )
    else:
        finish()


def _count_messages_over_limit(stream: SweptStream, config: StreamConfig, limit: Limit, most: int) -> int:
    """Return the number of messages that exceed ``limit`` under ``config``; counting may stop at ``most``."""
    store = stream.replica.stream.store
    match limit:
        case Limit.SIZE:
            return _count_over_size_limits(store, config)
        case Limit.PER_SUBJECT:
            allowed = config.max_msgs_per_subject
            return sum([chain.count - allowed for chain in store.subjects.values.values() if chain.count > allowed])
        case Limit.AGE:
            return _count_over_max_age(stream, config, most)
        case _:
            assert_never(limit)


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


def _count_over_size_limits(store: MessageStore, config: StreamConfig) -> int:
    """Return the number of messages that must be removed to satisfy ``max_msgs`` and ``max_bytes``.

    Counting stops soon after ``FEW`` messages, so the true number can be larger than a result above ``FEW``.
    """
    count = len(store) - config.max_msgs if config.max_msgs > 0 else 0
    size = store.bytes - config.max_bytes if config.max_bytes > 0 else 0
    message = store.first()
    for number in range(1, FEW + 2):
        if size <= 0 or message is None:
            break
        size -= stored_size_for_length(store.storage, message.subject, message.header_size, message.size)
        count = max(count, number)
        message = store.first_at_or_after(message.seq + 1)
    return count


def may_need_incremental_count(stream: SweptStream, config: ConsumerConfig) -> bool:
    """Return whether ``count_pending_incrementally`` may take several steps for a new consumer with ``config``."""
    return stream.engine.incremental and config.deliver_policy in _STARTS_INSIDE and bool(patterns_of(config))


def count_pending_incrementally(stream: SweptStream, config: ConsumerConfig, finish: Callable[[], None]) -> None:
    """Compute the ``num_pending`` of a new consumer incrementally, and then call ``finish`` to propose the consumer.

    ``num_pending`` is counted in steps only for a filtered consumer that starts in the middle of a large stream. The
    message store caches the number of pending messages, so that applying the ``CreateConsumer`` entry does not count
    them again. Each follower counts the pending messages itself after it applies the ``CreateConsumer`` entry (see
    ``replica.incremental``).
    """
    store, patterns = stream.replica.stream.store, patterns_of(config)
    if may_need_incremental_count(stream, config):
        seq = start_seq(stream.replica.stream, config, stream.timestamp())
        if is_count_expensive(store, patterns, seq):
            _CountAhead(stream, start_registered_count(store, patterns, seq), finish).advance_message_count(
                stream.engine.now
            )
            return
    finish()


@final
class _CountAhead:
    """An incremental count of pending messages, which calls ``finish`` after the last step."""

    def __init__(self, stream: SweptStream, tally: Tally, finish: Callable[[], None]) -> None:
        self._stream = stream
        self._tally = tally
        self._finish = finish
        self._timer = Timer(self.advance_message_count)

    def advance_message_count(self, now: Nanos) -> None:
        """Count the messages in the next few pages of the store, unless this server no longer leads the stream."""
        if not self._stream.leading:
            return
        if count_next_pages(self._stream.replica.stream.store, self._tally):
            self._stream.engine.timers.set(self._timer, now + 1)
        else:
            self._finish()
