"""A consumer: a fold over its entries (docs/decisions/0002).

Where it stands in the stream, what it delivered, what is settled.  Knows nothing of clients: which requests wait
is ``request_queue``'s business, and where messages are sent is the broker's.  Knows the stream only by what it is told:
``stored`` and ``removed``.
"""

from __future__ import annotations

from collections import OrderedDict
from typing import Final, assert_never, final

from refjs.consumer import ack_floor
from refjs.consumer.config import filters_of
from refjs.consumer.entries import (
    Acknowledge,
    AcknowledgeEach,
    AdvanceTime,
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
from refjs.consumer.pending import PendingSet
from refjs.subject.grammar import matches
from refjs.types.config import AckPolicy, ConsumerConfig
from refjs.types.message import StoredMessage
from refjs.types.plain import decode_consumer_config
from refjs.types.records import SequenceInfo
from refjs.types.units import MILLISECOND, Nanos, Seq, Subject

_FOREVER: Final[Nanos] = 1 << 61
"""Longer than any wait: 73 years."""
SHORTEST_WAIT_NS: Final[Nanos] = MILLISECOND
"""What is to happen again and again does so after this time at the soonest: no configuration keeps the server awake."""


@final
class Delivery:
    """One message on its way: the numbers of its ack subject (CON-DLV-001)."""

    __slots__ = ("consumer_seq", "deliveries", "pending", "seq")

    def __init__(self, seq: Seq, consumer_seq: Seq, deliveries: int, pending: int) -> None:
        self.seq = seq
        self.consumer_seq = consumer_seq
        self.deliveries = deliveries
        self.pending = pending


@final
class Applied:
    """What an entry did: what goes out, what is settled for good, what was given up."""

    __slots__ = ("deliveries", "exhausted", "removed")

    def __init__(self) -> None:
        self.deliveries: list[Delivery] = []
        self.removed: list[Seq] = []
        self.exhausted: list[Seq] = []


@final
class Start:
    """Where a consumer begins, found in the stream when it is created (CON-POS)."""

    __slots__ = ("first", "num_pending", "seq")

    def __init__(self, seq: Seq, num_pending: int, first: list[Seq]) -> None:
        self.seq = seq
        self.num_pending = num_pending
        self.first = first
        """For ``last_per_subject``: what is delivered before everything from ``seq`` on."""


@final
class Consumer:
    """The state of one consumer."""

    def __init__(self, name: str, config: ConsumerConfig, created: Nanos, start: Start) -> None:
        self.name = name
        """The name in the API; a name that the server gave stands only here (CON-API-011)."""
        self.config = config
        self.created = created
        self.filters = patterns_of(config)
        self.next_seq: Seq = start.seq
        self.first: OrderedDict[Seq, None] = OrderedDict.fromkeys(start.first)
        """What is delivered before everything from ``next_seq`` on, ascending; a dict would be slow at its front."""
        before = (start.first[0] if start.first else start.seq) - 1
        self.delivered = SequenceInfo(0, before)
        self.ack_floor = SequenceInfo(0, before)
        self.num_pending = start.num_pending
        self.pending = PendingSet()
        self.deliveries: dict[Seq, int] = {}
        self.exhausted: dict[Seq, None] = {}
        self.timestamp: Nanos = created
        self.revision = 0
        """How often the configuration was replaced, or the consumer reset."""

    # -- what the stream tells ----------------------------------------------------------------------------------

    def wants(self, subject: Subject) -> bool:
        """Tell whether ``subject`` passes the filter."""
        return not self.filters or any(matches(pattern, subject) for pattern in self.filters)

    def stored(self, message: StoredMessage) -> None:
        """Note a new message that the consumer wants."""
        if message.seq >= self.next_seq:
            self.num_pending += 1

    def removed(self, message: StoredMessage, timestamp: Nanos, *, purged: bool = False) -> Delivery | None:
        """Forget a message that left the stream; return its delivery where that was not settled (CON-PRG-004)."""
        seq = message.seq
        count = self.deliveries.pop(seq, 1)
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

    def emptied(self) -> None:
        """Wait for no message any more: the stream has none."""
        self.first.clear()
        self.num_pending = 0

    def purged(self, first_seq: Seq) -> None:
        """Move on to ``first_seq``: nothing is left below it (CON-PRG-001, CON-PRG-002)."""
        self.next_seq = max(self.next_seq, first_seq)
        self.delivered.stream_seq = max(self.delivered.stream_seq, first_seq - 1)
        ack_floor.move_past_purged(self.ack_floor, first_seq, self.delivered, self.pending)

    def outstanding(self) -> list[Seq]:
        """Return the delivered messages that still mean something here: pending ones, and those given up."""
        return [*(seq for seq, _ in self.pending.items()), *self.exhausted]

    def owes(self, message: StoredMessage) -> bool:
        """Tell whether interest retention must keep ``message`` for this consumer (STR-RET-005)."""
        return self.wants(message.subject) and self.awaits(message.seq)

    def awaits(self, seq: Seq) -> bool:
        """Tell whether a message that the consumer wants is still to be delivered or settled."""
        return seq in self.pending or seq >= self.next_seq or seq in self.first or seq in self.exhausted

    # -- applying -----------------------------------------------------------------------------------------------

    def apply(self, entry: ConsumerEntry) -> Applied:
        """Apply a committed entry; the result is a function of the state and the entry alone."""
        applied = Applied()
        if isinstance(entry, AcknowledgeEach):
            for seq in entry.seqs:
                self._ack_one(seq, entry.timestamp, applied)
            return applied
        match entry:
            case Deliver():
                self._deliver(entry, applied)
            case Acknowledge() | Terminate():
                self._acknowledge(entry, applied)
            case Nak() | Requeue():
                self._put_off(entry)
            case InProgress():
                self._extend(entry)
            case AdvanceTime():
                self._pass_time(entry, applied)
            case ExhaustDeliveries():
                self._give_up(entry.seq, entry.timestamp, applied)
            case Skip():
                self._skip(entry)
            case Reset():
                self._reset(entry)
            case Reconfigure():
                self._reconfigure(decode_consumer_config(entry.config))
            case _:
                assert_never(entry)
        return applied

    def _deliver(self, entry: Deliver, applied: Applied) -> None:
        self.timestamp = max(self.timestamp, entry.timestamp)
        if entry.revision != self.revision:
            return
        for seq in entry.seqs:
            if seq >= self.next_seq or seq in self.first:
                count = 1
                self._move_past(seq)
            elif seq in self.pending:
                count = self.deliveries.get(seq, 1) + 1
                self.deliveries[seq] = count
            else:
                continue
            self.delivered.consumer_seq += 1
            self.delivered.last_active = entry.timestamp
            self._track(seq, count, entry.timestamp, applied)
            applied.deliveries.append(Delivery(seq, self.delivered.consumer_seq, count, self.num_pending))

    def _move_past(self, seq: Seq) -> None:
        if self.first and next(iter(self.first)) == seq:
            del self.first[seq]
        else:
            self.next_seq = seq + 1
        self.delivered.stream_seq = seq
        self.num_pending -= 1

    def _track(self, seq: Seq, count: int, timestamp: Nanos, applied: Applied) -> None:
        if self.config.ack_policy is AckPolicy.NONE:
            self.ack_floor.consumer_seq = self.delivered.consumer_seq
            self.ack_floor.stream_seq = self.delivered.stream_seq
            applied.removed.append(seq)
        elif count == 1:
            self.pending.add(seq, self.delivered.consumer_seq, timestamp + self.ack_wait(count))
        else:
            self.pending.restart(seq, timestamp + self.ack_wait(count))

    def ack_wait(self, count: int) -> Nanos:
        """Return how long the ack of a message's ``count``-th delivery may take (CON-ACK-011)."""
        return ack_wait_of(self.config, count)

    def _acknowledge(self, entry: Acknowledge | Terminate, applied: Applied) -> None:
        if self.config.ack_policy is not AckPolicy.EXPLICIT:
            self._ack_through(entry.seq, entry.consumer_seq, entry.timestamp, applied)
        else:
            self._ack_one(entry.seq, entry.timestamp, applied)

    def _ack_through(self, seq: Seq, consumer_seq: Seq, timestamp: Nanos, applied: Applied) -> None:
        """Settle everything up to ``seq``; a delivery that is settled already, or never was, settles nothing."""
        acked = self.pending.through(seq) if seq <= self.delivered.stream_seq else []
        if acked and self.ack_floor.consumer_seq < consumer_seq <= self.delivered.consumer_seq:
            acknowledged = self.pending.get(seq)
            for pending_seq in acked:
                self._forget(pending_seq)
            applied.removed += acked
            # What comes behind may have been delivered before this message came again: its acks are still to come.
            first = consumer_seq if acknowledged is None else acknowledged.consumer_seq
            ack_floor.move_through(self.ack_floor, SequenceInfo(first, seq), self.delivered, self.pending)
            self.ack_floor.last_active = timestamp
        elif seq > self.delivered.stream_seq and self.config.ack_policy is AckPolicy.FLOW_CONTROL:
            self.ack_floor.last_active = (
                timestamp  # what a client has from before a reset: it was heard of (CON-ACK-003)
            )

    def _ack_one(self, seq: Seq, timestamp: Nanos, applied: Applied) -> None:
        """Settle one message, late where it was given up already; the client was heard of anyway (CON-ACK-002, 016)."""
        self.ack_floor.last_active = timestamp
        if self._remove_pending(seq):
            applied.removed.append(seq)
        elif seq in self.exhausted:
            del self.exhausted[seq]
            self.deliveries.pop(seq, None)
            applied.removed.append(seq)
        elif 0 < seq < self.next_seq:
            applied.removed.append(seq)  # already, or before a reset: no client waits for it here (CON-RST-003)

    def _forget(self, seq: Seq) -> None:
        self.pending.remove(seq)
        if self.deliveries:
            self.deliveries.pop(seq, None)

    def _remove_pending(self, seq: Seq) -> bool:
        """Forget a message and let the ack floor follow; return whether it was pending."""
        pending = self.pending.remove(seq)
        if pending is None:
            return False
        if self.deliveries:
            self.deliveries.pop(seq, None)
        ack_floor.move_on(self.ack_floor, pending.consumer_seq, self.delivered, self.pending)
        return True

    def _put_off(self, entry: Nak | Requeue) -> None:
        if entry.seq not in self.pending:
            return
        if isinstance(entry, Requeue):
            self.pending.put_back(entry.seq)
            return
        if entry.delay > 0:  # on top of what a back-off has grown by
            grown = self.ack_wait(self.deliveries.get(entry.seq, 1)) - self.ack_wait(1)
            self.pending.restart(entry.seq, entry.timestamp + entry.delay + grown)
            self.delivered.last_active = entry.timestamp
        else:
            self.pending.queue(entry.seq)

    def _extend(self, entry: InProgress) -> None:
        if entry.seq in self.pending:
            self.pending.extend(entry.seq, entry.timestamp + self.ack_wait(self.deliveries.get(entry.seq, 1)))
            self.delivered.last_active = entry.timestamp

    def _pass_time(self, entry: AdvanceTime, applied: Applied) -> None:
        self.timestamp = max(self.timestamp, entry.timestamp)
        limit = self.config.max_deliver
        for seq in self.pending.expired(entry.timestamp):
            if limit == 1 or 0 < limit < self.deliveries.get(seq, 1):  # else when it is to be delivered (CON-ACK-013)
                self._give_up(seq, entry.timestamp, applied)
            else:
                self.pending.queue(seq)

    def _give_up(self, seq: Seq, timestamp: Nanos, applied: Applied) -> None:
        """Wait for the ack of a message no longer; the ack floor stays where it is (CON-ACK-012)."""
        if self.pending.remove(seq) is None:
            return
        self.delivered.last_active = timestamp
        self.exhausted[seq] = None
        self.deliveries.setdefault(seq, 1)
        applied.exhausted.append(seq)

    def _skip(self, entry: Skip) -> None:
        """Begin behind what was looked through in vain, as long as nothing was delivered (CON-POS-014)."""
        if entry.revision == self.revision and not self.delivered.consumer_seq and not self.ack_floor.stream_seq:
            self.next_seq = max(self.next_seq, entry.seq)
            self.delivered.stream_seq = max(self.delivered.stream_seq, entry.seq - 1)

    def _reset(self, entry: Reset) -> None:
        """Forget every delivery; how many messages wait is counted where the stream is known."""
        seq = entry.seq or self._first_unresolved_seq()
        self.revision += 1
        self.next_seq = seq
        self.first.clear()
        self.delivered = SequenceInfo(0, seq - 1)
        self.ack_floor = SequenceInfo(0, seq - 1)
        self.pending = PendingSet()
        self.deliveries = {}
        self.exhausted = {}

    def _first_unresolved_seq(self) -> Seq:
        """Return the sequence behind the ack floor, and behind what was given up: that does not come by itself."""
        lowest = self.pending.get(self.pending.lowest())
        if lowest is not None and lowest.consumer_seq > self.ack_floor.consumer_seq + 1:
            return self.pending.lowest()
        if lowest is not None or not self.delivered.consumer_seq or self.config.ack_policy is AckPolicy.FLOW_CONTROL:
            return self.ack_floor.stream_seq + 1
        return self.delivered.stream_seq + 1

    def _reconfigure(self, config: ConsumerConfig) -> None:
        """Follow a new configuration; what is pending waits for the difference longer or shorter (CON-CFG-034)."""
        old, self.config = self.config, config
        self.filters = patterns_of(config)
        self.revision += 1
        for seq, pending in self.pending.items():
            count = self.deliveries.get(seq, 1)
            difference = ack_wait_of(config, count) - ack_wait_of(old, count)
            if difference:
                self.pending.extend(seq, pending.deadline + difference)
            if config.deliver_subject != old.deliver_subject:
                self.pending.queue(seq)  # another client listens there (CON-PSH-008)

    # -- looking ------------------------------------------------------------------------------------------------

    def is_exhausted(self, seq: Seq) -> bool:
        """Tell whether the pending message at ``seq`` was delivered as often as it may be."""
        return 0 < self.config.max_deliver <= self.deliveries.get(seq, 1)

    def is_paused(self, now: Nanos) -> bool:
        """Tell whether nothing may be delivered at ``now`` (CON-PAU-002)."""
        until = self.config.pause_until
        return until is not None and until > now

    def next_deadline(self) -> Nanos | None:
        """Return when the next ack wait is over and ``AdvanceTime`` is due."""
        return self.pending.next_deadline()

    def check_invariants(self, *, is_counting: bool = False) -> None:
        """Assert every invariant (C2, C3).  ``is_counting`` means that ``num_pending`` is not complete yet."""
        self.pending.check_invariants()
        assert self.ack_floor.consumer_seq <= self.delivered.consumer_seq
        assert is_counting or self.num_pending >= 0
        assert all(self.ack_floor.stream_seq < seq for seq, _ in self.pending.items())
        assert all(seq < self.next_seq for seq, _ in self.pending.items())
        assert all(seq not in self.exhausted for seq, _ in self.pending.items())
        assert all(seq in self.pending or seq in self.exhausted for seq in self.deliveries)


def ack_wait_of(config: ConsumerConfig, count: int) -> Nanos:
    """Return how long ``config`` waits for the ack of a message's ``count``-th delivery (CON-ACK-011)."""
    if config.ack_policy is AckPolicy.FLOW_CONTROL:
        return _FOREVER
    backoff = config.backoff
    return max(backoff[min(count, len(backoff)) - 1] if backoff else config.ack_wait, SHORTEST_WAIT_NS)


def patterns_of(config: ConsumerConfig) -> list[Subject]:
    """Return the filter patterns of ``config`` as they are matched; none means every message."""
    return [pattern.encode() for pattern in filters_of(config)]
