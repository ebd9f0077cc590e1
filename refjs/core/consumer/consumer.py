"""The state machine of a consumer, driven by log entries (docs/decisions/0002).

A consumer's state consists of its position in the stream, its deliveries and its unacknowledged messages. Pull requests
are not part of a consumer's replicated state. ``request_queue`` holds the pull requests, and the broker sends the
messages. The consumer state machine never reads messages from the stream. The replica notifies the consumer of new and
removed messages by calling ``stored`` and ``removed``.
"""

from bisect import bisect_left
from collections import OrderedDict
from collections.abc import Iterator
from itertools import takewhile
from typing import Final, assert_never, final

from refjs.core.consumer import ack_floor
from refjs.core.consumer.config import filters_of
from refjs.core.consumer.entries import (
    Acknowledge,
    AcknowledgeEach,
    AdvanceTime,
    ConfirmSent,
    ConsumerEntry,
    Deliver,
    ExhaustDeliveries,
    InProgress,
    Nak,
    Reconfigure,
    Requeue,
    Reset,
    Skip,
    Terminate,
)
from refjs.core.consumer.pending import PendingSet
from refjs.core.subject.filters import FilterSet
from refjs.core.types.config import AckPolicy, ConsumerConfig
from refjs.core.types.message import StoredMessage
from refjs.core.types.plain import decode_consumer_config, encode_config
from refjs.core.types.records import SequenceInfo
from refjs.core.types.rule_set import RULES_11
from refjs.core.types.steps import Steps, finish
from refjs.core.types.units import MILLISECOND, Nanos, Seq, Subject

_FOREVER: Final[Nanos] = 1 << 61
"""An ack wait that never ends in practice (73 years)."""
SHORTEST_WAIT_NS: Final[Nanos] = MILLISECOND
"""The minimum interval of a repeating timer, so that no configuration can cause a busy loop."""


@final
class Delivery:
    """The sequences, delivery count and pending count that appear in one delivery's ack subject (CON-DLV-001)."""

    __slots__ = ("consumer_seq", "deliveries", "pending", "seq")

    def __init__(self, seq: Seq, consumer_seq: Seq, deliveries: int, pending: int) -> None:
        self.seq = seq
        self.consumer_seq = consumer_seq
        self.deliveries = deliveries
        self.pending = pending


@final
class Applied:
    """The messages that were delivered, were acknowledged or reached ``max_deliver`` when a log entry was applied."""

    __slots__ = ("at_limit", "deliveries", "exhausted", "freed", "removed", "requeued")

    def __init__(self) -> None:
        self.deliveries: list[Delivery] = []
        self.removed: list[Seq] = []
        self.freed = 0
        """The number of acknowledged messages that were still pending. ``removed`` also includes repeated acks."""
        self.exhausted: list[Seq] = []
        self.at_limit: list[Seq] | None = None
        """The messages whose last allowed delivery timed out and that are still pending (CON-ACK-013)."""
        self.requeued = 0
        """The number of messages that timed out and joined the redelivery queue, including those in ``at_limit``."""


@final
class Start:
    """The start position of a consumer, computed from the stream when the consumer is created (CON-POS)."""

    __slots__ = ("first", "num_pending", "seq")

    def __init__(self, seq: Seq, num_pending: int, first: list[Seq]) -> None:
        self.seq = seq
        self.num_pending = num_pending
        self.first = first
        """The sequence of the last message on each subject, which a ``last_per_subject`` consumer delivers before it
        continues at ``seq``.
        """


@final
class Consumer:
    """The state of one consumer."""

    def __init__(self, name: str, config: ConsumerConfig, created: Nanos, start: Start) -> None:
        self.name = name
        """The consumer's name in the API.

        If the server generated the consumer's name, the name does not appear in the consumer's configuration
        (CON-API-011).
        """
        self.config = config
        self._encoded_config = b""
        self.created = created
        self.filters = patterns_of(config)
        self.filter_set = FilterSet(self.filters)
        self.next_seq: Seq = start.seq
        self.first: OrderedDict[Seq, None] = OrderedDict.fromkeys(start.first)
        """The sequences from a ``last_per_subject`` consumer's initial snapshot that are not delivered yet, in
        ascending order.

        An ``OrderedDict`` is used because removing the first key of a plain dict is slow.
        """
        before = (start.first[0] if start.first else start.seq) - 1
        self.delivered = SequenceInfo(0, before)
        self.ack_floor = SequenceInfo(0, before)
        self.num_pending = start.num_pending
        self.pending = PendingSet()
        self.deliveries: dict[Seq, int] = {}
        self.exhausted: dict[Seq, None] = {}
        self.unconfirmed: dict[Seq, Delivery] = {}
        """The deliveries that may not have been sent and that no ack wait would repeat, oldest first (CON-DLV-011)."""
        self.timestamp: Nanos = created
        self.revision = 0
        """The number of times that the consumer was updated or reset."""

    # -- stream changes -----------------------------------------------------------------------------------------

    def wants(self, subject: Subject) -> bool:
        """Return whether ``subject`` matches the consumer's filters."""
        return not self.filters or self.filter_set.matches(subject)

    def stored(self, message: StoredMessage) -> None:
        """Count a newly stored message that matches the consumer's filters."""
        if message.seq >= self.next_seq:
            self.num_pending += 1

    def removed(self, message: StoredMessage, timestamp: Nanos, *, purged: bool = False) -> Delivery | None:
        """Forget a message that was removed from the stream (CON-PRG-004).

        If the removed message was awaiting an ack, return its sequences and delivery count, and otherwise return None.
        """
        seq = message.seq
        count = self.deliveries.pop(seq, 1)
        self._note_received(seq)
        if seq in self.exhausted:
            del self.exhausted[seq]
            if not purged:
                self.ack_floor.last_active = timestamp
        pending = self.pending.get(seq)
        if pending is not None:
            self._remove_pending(seq)
            self.ack_floor.last_active = timestamp
            return Delivery(seq, pending.consumer_seq, count, self.num_pending)
        if seq in self.first:
            del self.first[seq]
            self.num_pending -= 1
        elif seq >= self.next_seq and self.wants(message.subject):
            self.num_pending -= 1
        return None

    def count_removed_if_unknown(self, seqs: list[Seq]) -> bool:
        """Do what ``removed`` does for the sorted ``seqs``, which match the filters, and return True.

        If the consumer has a record of one of them, such as a pending ack, change nothing and return False.
        """
        for known in (self.pending.seqs(), self.deliveries, self.exhausted, self.unconfirmed, self.first):
            if known and any(map(known.__contains__, seqs)):
                return False
        self.num_pending -= len(seqs) - bisect_left(seqs, self.next_seq)
        return True

    def clear_backlog(self) -> None:
        """Clear the backlog of undelivered messages because the stream is empty."""
        self.first.clear()
        self.num_pending = 0

    def purged(self, first_seq: Seq) -> None:
        """Move the consumer forward after a purge of the messages below ``first_seq`` (CON-PRG-001, CON-PRG-002)."""
        self.next_seq = max(self.next_seq, first_seq)
        self.delivered.stream_seq = max(self.delivered.stream_seq, first_seq - 1)
        ack_floor.advance_after_purge(self.ack_floor, first_seq, self.delivered, self.pending)

    def unacked_seqs(self) -> Iterator[Seq]:
        """Yield the sequences of all unacknowledged messages, including those that reached ``max_deliver``."""
        yield from self.pending.seqs()
        yield from self.exhausted
        for seq in self.unconfirmed:
            if seq not in self.pending:
                yield seq

    def needs_message(self, message: StoredMessage) -> bool:
        """Return whether interest retention must keep ``message`` for this consumer (STR-RET-005)."""
        return self.wants(message.subject) and self.awaits(message.seq)

    def awaits(self, seq: Seq) -> bool:
        """Return whether the matching message at ``seq`` is still undelivered or unacknowledged."""
        if seq in self.unconfirmed:
            return True
        return seq in self.pending or seq >= self.next_seq or seq in self.first or seq in self.exhausted

    # -- applying entries ---------------------------------------------------------------------------------------

    def apply(self, entry: ConsumerEntry) -> Applied:
        """Apply a committed entry. The result depends only on the consumer's state and the entry."""
        applied = Applied()
        if isinstance(entry, AcknowledgeEach):
            for seq in entry.seqs:
                self._ack_one(seq, entry.timestamp, applied)
            return applied
        match entry:
            case Deliver():
                self._deliver(entry, applied)
            case ConfirmSent():
                self._confirm_sent(entry.consumer_seq, applied)
            case Acknowledge() | Terminate():
                self._apply_ack(entry, applied)
            case Nak() | Requeue():
                self._put_off(entry)
            case InProgress():
                self._extend(entry)
            case AdvanceTime():
                self._pass_time(entry, applied)
            case ExhaustDeliveries():
                self._abandon_at_max_deliver(entry.seq, entry.timestamp, applied)
            case _:
                self._reposition_or_reconfigure(entry)
        return applied

    def _reposition_or_reconfigure(self, entry: Skip | Reset | Reconfigure) -> None:
        match entry:
            case Skip():
                self._skip(entry)
            case Reset():
                self._reset(entry)
            case Reconfigure():
                finish(self.reconfigure(decode_consumer_config(entry.config)))
            case _:
                assert_never(entry)

    def _deliver(self, entry: Deliver, applied: Applied) -> None:
        self.timestamp = max(self.timestamp, entry.timestamp)
        if entry.revision != self.revision:
            return
        delivered, first_deadline = self.delivered, entry.timestamp + self.ack_wait(1)
        needs_no_ack = self.config.ack_policy is AckPolicy.NONE
        awaits_receipt = entry.rules >= RULES_11
        if entry.repeats is not None:
            self._repeat_unconfirmed(entry.repeats, entry.timestamp, applied)
        for seq in entry.seqs:
            if seq >= self.next_seq or seq in self.first:
                count = 1
                self._move_past(seq)
            elif seq in self.pending:
                count = self.deliveries.get(seq, 1) + 1
                self.deliveries[seq] = count
                self._note_received(seq)
            else:
                continue
            delivered.consumer_seq += 1
            delivery = Delivery(seq, delivered.consumer_seq, count, self.num_pending)
            applied.deliveries.append(delivery)
            if awaits_receipt and self._is_lost_unless_sent(count):
                self.unconfirmed[seq] = delivery
            elif needs_no_ack:
                applied.removed.append(seq)
            if count > 1:
                self.pending.restart(seq, entry.timestamp + self.ack_wait(count))
            elif not needs_no_ack:
                self.pending.add(seq, delivered.consumer_seq, first_deadline)
        if applied.deliveries:
            delivered.last_active = entry.timestamp
            if needs_no_ack:
                self.ack_floor.consumer_seq, self.ack_floor.stream_seq = delivered.consumer_seq, delivered.stream_seq

    def _is_lost_unless_sent(self, count: int) -> bool:
        """Return whether delivery number ``count`` is the last one, or a later ack would cover it."""
        return self.config.ack_policy is not AckPolicy.EXPLICIT or 0 < self.config.max_deliver <= count

    def _repeat_unconfirmed(self, seqs: list[Seq], timestamp: Nanos, applied: Applied) -> None:
        """Make the unconfirmed deliveries of ``seqs`` again, with the same sequences and a new ack wait.

        The messages of later unconfirmed deliveries count as pending, because the client may not have them either.
        """
        left, pending = dict.fromkeys(seqs), self.num_pending + len(self.unconfirmed)
        for seq, each in self.unconfirmed.items():
            pending -= 1
            if seq in left:
                del left[seq]
                applied.deliveries.append(Delivery(seq, each.consumer_seq, each.deliveries, pending))
                if seq in self.pending:
                    self.pending.restart(seq, timestamp + self.ack_wait(each.deliveries))
            if not left:
                break

    def _confirm_sent(self, consumer_seq: Seq, applied: Applied) -> None:
        """Finish the deliveries that need no ack, and let an ack wait that has ended meanwhile take effect."""
        sent = list(takewhile(lambda each: each.consumer_seq <= consumer_seq, self.unconfirmed.values()))
        for seq in [each.seq for each in sent]:
            del self.unconfirmed[seq]
            pending = self.pending.get(seq)
            if pending is None:
                applied.removed.append(seq)
            elif pending.deadline <= self.timestamp:
                self.pending.restart(seq, pending.deadline)

    def _note_received(self, seq: Seq) -> None:
        """Stop waiting for a confirmation, because the client has responded or the delivery no longer matters."""
        if self.unconfirmed:
            self.unconfirmed.pop(seq, None)

    def _move_past(self, seq: Seq) -> None:
        if self.first and next(iter(self.first)) == seq:
            del self.first[seq]
        else:
            self.next_seq = seq + 1
        self.delivered.stream_seq = seq
        self.num_pending -= 1

    def encode_config(self) -> bytes:
        """Return the canonical encoding of the configuration, which is kept because every checkpoint needs it."""
        self._encoded_config = self._encoded_config or encode_config(self.config)
        return self._encoded_config

    def ack_wait(self, count: int) -> Nanos:
        """Return the ack wait for delivery number ``count`` of a message (CON-ACK-011)."""
        return ack_wait_of(self.config, count)

    def _apply_ack(self, entry: Acknowledge | Terminate, applied: Applied) -> None:
        if self.config.ack_policy is not AckPolicy.EXPLICIT:
            finish(self.acknowledge_through(entry, applied))
        else:
            self._ack_one(entry.seq, entry.timestamp, applied)

    def may_ack_many(self, few: int) -> bool:
        """Return whether one ack can cover more than ``few`` messages."""
        return self.config.ack_policy is not AckPolicy.EXPLICIT and len(self.pending) > few

    def acknowledge_through(self, entry: Acknowledge | Terminate, applied: Applied) -> Steps[None]:
        """Acknowledge all messages up to ``entry.seq``.

        An ack has no effect if its delivery is unknown or has already been acknowledged.
        """
        seq, consumer_seq, timestamp = entry.seq, entry.consumer_seq, entry.timestamp
        is_pending = 0 < self.pending.lowest_stream_seq() <= seq <= self.delivered.stream_seq
        if is_pending and self.ack_floor.consumer_seq < consumer_seq <= self.delivered.consumer_seq:
            acknowledged = self.pending.get(seq)
            while 0 < (acked := self.pending.lowest_stream_seq()) <= seq:
                self._forget_delivery(acked)
                applied.removed.append(acked)
                applied.freed += 1
                yield 1
            # Move the ack floor only to the first delivery of the acknowledged message. Messages with higher stream
            # sequences may have been delivered before the redelivery, and may still be unacknowledged.
            first = consumer_seq if acknowledged is None else acknowledged.consumer_seq
            lowest = self.pending.first()
            if lowest is not None and entry.rules >= RULES_11:  # A removed message has no record of its first delivery.
                first = min(first, lowest.consumer_seq - 1)
            ack_floor.advance_after_ack_all(self.ack_floor, SequenceInfo(first, seq), self.delivered, self.pending)
            self.ack_floor.last_active = timestamp
        elif seq > self.delivered.stream_seq and self.config.ack_policy is AckPolicy.FLOW_CONTROL:
            # An ack for a delivery from before a consumer reset still updates ``last_active`` (CON-ACK-003).
            self.ack_floor.last_active = timestamp

    def _ack_one(self, seq: Seq, timestamp: Nanos, applied: Applied) -> None:
        """Acknowledge one message, even if it has reached ``max_deliver`` (CON-ACK-002, CON-ACK-016).

        Every ack updates ``last_active``, including an ack that has no other effect.
        """
        self.ack_floor.last_active = timestamp
        if self._remove_pending(seq):
            applied.removed.append(seq)
            applied.freed += 1
        elif seq in self.exhausted:
            del self.exhausted[seq]
            self.deliveries.pop(seq, None)
            applied.removed.append(seq)
        elif 0 < seq < self.next_seq:
            # The message was already acknowledged, or was delivered before the consumer was reset (CON-RST-003).
            applied.removed.append(seq)

    def _forget_delivery(self, seq: Seq) -> None:
        self.pending.remove(seq)
        self._note_received(seq)
        if self.deliveries:
            self.deliveries.pop(seq, None)

    def _remove_pending(self, seq: Seq) -> bool:
        """Remove a message from the pending set, update the ack floor, and return whether the message was pending."""
        pending = self.pending.remove(seq)
        if pending is None:
            return False
        if self.deliveries:
            self.deliveries.pop(seq, None)
        self._note_received(seq)
        ack_floor.move_on(self.ack_floor, pending.consumer_seq, self.delivered, self.pending)
        return True

    def _put_off(self, entry: Nak | Requeue) -> None:
        if entry.seq not in self.pending:
            return
        if isinstance(entry, Requeue):
            self.pending.requeue_at_back(entry.seq)
            return
        self._note_received(entry.seq)
        # If the consumer has a backoff, the nak delay is extended by the difference between the current backoff
        # interval and the first interval.
        if entry.delay > 0:
            grown = self.ack_wait(self.deliveries.get(entry.seq, 1)) - self.ack_wait(1)
            self.pending.restart(entry.seq, entry.timestamp + entry.delay + grown)
            self.delivered.last_active = entry.timestamp
        else:
            self.pending.queue(entry.seq)

    def _extend(self, entry: InProgress) -> None:
        if entry.seq in self.pending:
            self._note_received(entry.seq)
            self.pending.extend(entry.seq, entry.timestamp + self.ack_wait(self.deliveries.get(entry.seq, 1)))
            self.delivered.last_active = entry.timestamp

    def _pass_time(self, entry: AdvanceTime, applied: Applied) -> None:
        self.timestamp = max(self.timestamp, entry.timestamp)
        limit = self.config.max_deliver
        at_limit: list[Seq] = []
        applied.at_limit = at_limit
        for seq in self.pending.expired(entry.timestamp):
            # A message that was redelivered exactly up to ``max_deliver`` is requeued here. The leader's profile
            # decides when it proposes ``ExhaustDeliveries``, so that all replicas apply this entry alike (CON-ACK-013).
            if seq in self.unconfirmed:  # It waits in the queue until it is confirmed or repeated.
                self.pending.queue(seq)
            elif limit == 1 or 0 < limit < self.deliveries.get(seq, 1):
                self._abandon_at_max_deliver(seq, entry.timestamp, applied)
            else:
                self.pending.queue(seq)
                applied.requeued += 1
                if self.is_exhausted(seq):
                    at_limit.append(seq)

    def _abandon_at_max_deliver(self, seq: Seq, timestamp: Nanos, applied: Applied) -> None:
        """Stop waiting for the ack of a message that has reached ``max_deliver`` (CON-ACK-012).

        Giving up on a message does not advance the consumer's ack floor.
        """
        if self.pending.remove(seq) is None:
            return
        self._note_received(seq)
        self.delivered.last_active = timestamp
        self.exhausted[seq] = None
        self.deliveries.setdefault(seq, 1)
        applied.exhausted.append(seq)

    def _skip(self, entry: Skip) -> None:
        """Skip the messages that the filters exclude, if the consumer has delivered nothing yet (CON-POS-014)."""
        if entry.revision == self.revision and not self.delivered.consumer_seq and not self.ack_floor.stream_seq:
            self.next_seq = max(self.next_seq, entry.seq)
            self.delivered.stream_seq = max(self.delivered.stream_seq, entry.seq - 1)

    def _reset(self, entry: Reset) -> None:
        """Forget all deliveries and move the consumer to its new start position.

        After a consumer reset, the replica recomputes the consumer's ``num_pending``.
        """
        seq = entry.seq or self._default_reset_seq()
        self.revision += 1
        self.next_seq = seq
        self.first.clear()
        self.delivered = SequenceInfo(0, seq - 1)
        self.ack_floor = SequenceInfo(0, seq - 1)
        self.pending = PendingSet()
        self.deliveries = {}
        self.exhausted = {}
        self.unconfirmed = {}

    def _default_reset_seq(self) -> Seq:
        """Return the sequence at which a reset without an explicit sequence restarts the consumer.

        A reset consumer restarts after its ack floor, and also skips any messages directly above the floor that reached
        ``max_deliver``.
        """
        lowest = self.pending.get(self.pending.lowest_stream_seq())
        if lowest is not None and lowest.consumer_seq > self.ack_floor.consumer_seq + 1:
            return self.pending.lowest_stream_seq()
        if lowest is not None or not self.delivered.consumer_seq or self.config.ack_policy is AckPolicy.FLOW_CONTROL:
            return self.ack_floor.stream_seq + 1
        return self.delivered.stream_seq + 1

    def reconfigure(self, config: ConsumerConfig) -> Steps[None]:
        """Apply a new configuration, and shift each ack deadline by the change in the ack wait (CON-CFG-034)."""
        old, self.config, self._encoded_config = self.config, config, b""
        self.filters = patterns_of(config)
        self.filter_set = FilterSet(self.filters)
        self.revision += 1
        for seq, pending in self.pending.items():
            count = self.deliveries.get(seq, 1)
            difference = ack_wait_of(config, count) - ack_wait_of(old, count)
            if difference:
                self.pending.extend(seq, pending.deadline + difference)
            if config.deliver_subject != old.deliver_subject:
                self.pending.queue(seq)  # Redeliver the message to the new deliver subject (CON-PSH-008).
            yield 1

    # -- queries ------------------------------------------------------------------------------------------------

    def is_exhausted(self, seq: Seq) -> bool:
        """Return whether the unacknowledged message at ``seq`` has reached ``max_deliver``."""
        return 0 < self.config.max_deliver <= self.deliveries.get(seq, 1)

    def is_paused(self, now: Nanos) -> bool:
        """Return whether the consumer is paused at ``now`` (CON-PAU-002)."""
        until = self.config.pause_until
        return until is not None and until > now

    def next_deadline(self) -> Nanos | None:
        """Return the earliest ack deadline, at which the leader must propose an ``AdvanceTime`` entry."""
        return self.pending.next_deadline()

    def check_invariants(self) -> None:
        """Assert the consumer's invariants (C2, C3)."""
        self.pending.check_invariants()
        assert self.ack_floor.consumer_seq <= self.delivered.consumer_seq
        assert self.num_pending >= 0
        assert all(self.ack_floor.stream_seq < seq for seq, _ in self.pending.items())
        assert all(seq < self.next_seq for seq, _ in self.pending.items())
        assert all(seq not in self.exhausted for seq, _ in self.pending.items())
        assert all(seq in self.pending or seq in self.exhausted for seq in self.deliveries)
        assert self.config.ack_policy is AckPolicy.NONE or all(seq in self.pending for seq in self.unconfirmed)


def ack_wait_of(config: ConsumerConfig, count: int) -> Nanos:
    """Return the ack wait that ``config`` sets for delivery number ``count`` of a message (CON-ACK-011)."""
    if config.ack_policy is AckPolicy.FLOW_CONTROL:
        return _FOREVER
    backoff = config.backoff
    return max(backoff[min(count, len(backoff)) - 1] if backoff else config.ack_wait, SHORTEST_WAIT_NS)


def patterns_of(config: ConsumerConfig) -> list[Subject]:
    """Return the consumer's filters as bytes. An empty list matches all subjects."""
    return [pattern.encode() for pattern in filters_of(config)]
