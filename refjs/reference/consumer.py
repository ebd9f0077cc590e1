"""A consumer: a position in a stream, and a record of the deliveries that are not acknowledged yet.

For a given consumer, each message that passes the filter is in one of these states:

- *undelivered*: the consumer has not reached it. It counts in ``num_pending``.
- *ack pending*: it was delivered, and the consumer is waiting for the acknowledgement. It counts in
  ``num_ack_pending``. After a nak or a timeout it also joins the redelivery queue, and it remains ack pending.
- *exhausted*: it was delivered ``max_deliver`` times without an acknowledgement, and it will not be delivered again.
- *done*: it was acknowledged or terminated, or it lies before the start position. The consumer keeps no record of it.

Two counters are involved. The *stream sequence* identifies a message. The *consumer sequence* numbers this consumer's
deliveries, so a redelivery has the same stream sequence and a new consumer sequence.

This module decides which message is delivered next. ``pull`` decides when, and to which request.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import NamedTuple

from refjs.reference.config import MILLISECOND, ConsumerConfig
from refjs.reference.message import Message
from refjs.reference.stream import Stream


class SequencePair(NamedTuple):
    """A position of a consumer, expressed in both counters."""

    consumer_seq: int
    stream_seq: int


class Delivery(NamedTuple):
    """One delivery of a message, with the numbers that its reply subject carries (CON-DLV-001, CON-DLV-003)."""

    consumer: str
    stream_seq: int
    consumer_seq: int
    num_delivered: int
    num_pending: int
    """The number of undelivered messages that remain after this delivery."""


class ConsumerInfo(NamedTuple):
    """The counters of consumer info (CON-POS-008 to CON-POS-011)."""

    delivered: SequencePair
    ack_floor: SequencePair
    num_pending: int
    num_ack_pending: int
    num_redelivered: int
    num_waiting: int


@dataclass
class AckPending:
    """The record of a message that was delivered and is not acknowledged yet."""

    consumer_seq: int
    """The consumer sequence of the message's first delivery. Redeliveries do not change it."""
    num_delivered: int = 0
    deadline: int = 0


def start_position(config: ConsumerConfig, stream: Stream, now: int) -> tuple[list[int], int]:
    """Return where a new consumer starts (CON-POS-001 to CON-POS-007).

    The consumer first delivers the sequences in the returned list, which only ``last_per_subject`` uses. It then
    delivers every matching message from the returned sequence onwards.
    """
    first, last = max(stream.first_seq, 1), stream.last_seq
    matching = [message for message in stream.messages if config.accepts(message.subject)]
    match config.deliver_policy:
        case "all":
            return [], first
        case "new":
            return [], last + 1
        case "by_start_sequence":  # If the sequence is beyond the end, the consumer waits for the stream to reach it.
            return [], max(config.opt_start_seq, first)
        case "by_start_time":
            time = config.opt_start_time or 0
            later = [message.seq for message in stream.messages if message.timestamp >= time]
            if time > now or not later:  # A time in the future behaves like "new". The consumer does not wait for it.
                return [], last + 1
            return [], max(later[0], matching[0].seq if matching and matching[0].seq < last else 0)
        case "last":
            if config.filters() in ((), (">",)):  # If the last message was deleted, there is nothing to deliver.
                return [], max(last, first)
            return [], matching[-1].seq if matching else first
        case "last_per_subject":
            if stream.config.max_msgs_per_subject == 1:
                return [], first
            newest = {message.subject: message.seq for message in matching}
            return sorted(newest.values()), last + 1 if newest else max(last, first)


class Consumer:
    """The state of one consumer. It reads the stream and never changes it."""

    def __init__(self, name: str, config: ConsumerConfig, stream: Stream, now: int) -> None:
        self.name = name
        self.config = config
        self.stream = stream
        self.initial, self.next_seq = start_position(config, stream, now)
        self.delivered = SequencePair(0, min([*self.initial, self.next_seq]) - 1)
        """The number of deliveries so far, and the highest stream sequence that was delivered or skipped."""
        self.ack_floor = self.delivered
        """The position up to which no acknowledgement is outstanding."""
        self.ack_pending: dict[int, AckPending] = {}
        """The unacknowledged messages, by stream sequence."""
        self.redelivery_queue: list[int] = []
        self.exhausted: set[int] = set()
        self.replaying = config.replay_policy == "original" and bool(self.undelivered())
        self.last_sent: Message | None = None
        """The last message that was delivered for the first time."""
        self.gap_start: int | None = None
        """The time when the current replay gap started, or None if no gap has started since ``last_sent``."""
        self.replay_wait_until = 0
        """The time when the current replay wait ends. Removing the delayed message does not shorten the wait."""

    # -- reading ------------------------------------------------------------------------------------------------

    def undelivered(self) -> list[Message]:
        """Return the stored messages that ``num_pending`` counts, in delivery order (CON-POS-009, CON-PRG-005)."""
        ahead = [m for m in self.stream.messages if m.seq in self.initial or m.seq >= self.next_seq]
        return [message for message in ahead if self.config.accepts(message.subject)]

    def num_redelivered(self) -> int:
        """Count the unacknowledged messages that were delivered more than once. This is not a total (CON-POS-010)."""
        return sum(pending.num_delivered > 1 for pending in self.ack_pending.values()) + len(self.exhausted)

    def info(self, num_waiting: int) -> ConsumerInfo:
        """Return the counters that consumer info reports."""
        redelivered = 0 if self.config.max_deliver == 1 else self.num_redelivered()
        counts = len(self.undelivered()), len(self.ack_pending), redelivered, num_waiting
        return ConsumerInfo(self.delivered, self.ack_floor, *counts)

    def needs(self, message: Message) -> bool:
        """Return whether the message is undelivered, ack pending or exhausted for this consumer (STR-RET-005)."""
        seq = message.seq
        is_open = seq >= self.next_seq or seq in self.initial or seq in self.ack_pending or seq in self.exhausted
        return is_open and self.config.accepts(message.subject)

    # -- delivery -----------------------------------------------------------------------------------------------

    def next_to_deliver(self, now: int) -> int | None:
        """Return the stream sequence to deliver next, or None. Call this only if a request is waiting.

        Redeliveries come before new messages (CON-DLV-006), and ``max_ack_pending`` does not block them (CON-DLV-007).
        This is also the moment when the server notices that a message has no deliveries left (CON-ACK-013).
        """
        while self.redelivery_queue:
            seq = self.redelivery_queue[0]
            if not 0 < self.config.max_deliver <= self.ack_pending[seq].num_delivered:
                return seq
            self.exhaust(seq)
        undelivered = self.undelivered()
        if not undelivered or self.is_full() or self.delay_for_replay(undelivered[0], now):
            return None
        return undelivered[0].seq

    def is_full(self) -> bool:
        """Return whether ``max_ack_pending`` blocks new messages. All clients of the consumer share this limit."""
        return 0 < (self.config.max_ack_pending or 1000) <= len(self.ack_pending)

    def delay_for_replay(self, message: Message, now: int) -> bool:
        """Start or continue the replay gap before ``message``, and return whether it must wait (CON-DLV-008).

        With ``replay_policy="original"``, a message waits as long as the gap between its timestamp and that of the
        previous message. The gap starts when a request is waiting and ``max_ack_pending`` leaves room, so idle time
        does not count. A gap that has started continues even if the request expires. The pacing ends permanently when
        the consumer first catches up with the stream.
        """
        if not self.replaying or self.last_sent is None:
            return False
        if self.gap_start is None:
            self.gap_start = now
        gap = message.timestamp - self.last_sent.timestamp
        end = self.gap_start + gap
        if gap <= MILLISECOND or end <= now:
            return False
        self.replay_wait_until = min(self.replay_wait_until, end) if self.replay_wait_until > now else end
        return True

    def deliver(self, seq: int, now: int) -> Delivery:
        """Deliver the message that ``next_to_deliver`` chose, and start its ack timer (CON-DLV-003)."""
        if seq not in self.ack_pending:
            self.last_sent, self.gap_start, self.replay_wait_until = self.undelivered()[0], None, 0
            self.initial = [later for later in self.initial if later > seq]
            self.next_seq = max(self.next_seq, seq + 1)
            self.replaying = self.replaying and bool(self.undelivered())
        self.delivered = SequencePair(self.delivered.consumer_seq + 1, max(self.delivered.stream_seq, seq))
        pending = self.ack_pending.get(seq) or AckPending(self.delivered.consumer_seq)
        pending.num_delivered += 1
        if self.config.ack_policy == "none":  # The delivery itself counts as the acknowledgement (CON-DLV-004).
            self.ack_floor = self.delivered
        else:
            pending.deadline = now + self.config.wait_after(pending.num_delivered)
            self.ack_pending[seq] = pending
            self._dequeue(seq)
        return Delivery(self.name, seq, self.delivered.consumer_seq, pending.num_delivered, len(self.undelivered()))

    def skip_unmatched(self) -> None:
        """Move an unused consumer past the messages that its filter excludes, when a request waits (CON-POS-014).

        On a file stream, nats-server can leave the reported position at 0 instead.
        """
        if self.delivered.consumer_seq == 0 and self.ack_floor.stream_seq == 0 and not self.initial:
            undelivered = self.undelivered()
            self._advance_to(undelivered[0].seq if undelivered else self.stream.last_seq + 1)

    # -- acknowledgement ----------------------------------------------------------------------------------------

    def ack(self, seq: int, consumer_seq: int) -> list[int]:
        """Handle ``+ACK`` or ``+TERM``, and return the stream sequences that it acknowledges (CON-ACK-008).

        With explicit acks, a late ack is accepted. It can answer any delivery of the message, even if the message is
        queued for redelivery (CON-ACK-014) or exhausted (CON-ACK-016).
        """
        if self.config.ack_policy == "all":
            return self._ack_all(seq, consumer_seq)
        if self.config.ack_policy == "none" or not 0 < seq < self.next_seq:  # CON-ACK-003
            return []
        self.exhausted.discard(seq)
        self.finish([seq])
        return [seq]

    def _ack_all(self, seq: int, consumer_seq: int) -> list[int]:
        """Acknowledge every ack-pending message up to ``seq``. Exhausted messages stay exhausted (CON-ACK-004)."""
        seqs = sorted(earlier for earlier in self.ack_pending if earlier <= seq)
        is_outstanding = self.ack_floor.consumer_seq < consumer_seq <= self.delivered.consumer_seq
        if not seqs or not is_outstanding or seq > self.delivered.stream_seq:
            return []
        first_delivery = self.ack_pending[seq].consumer_seq if seq in self.ack_pending else consumer_seq
        self._forget(seqs)
        self.ack_floor = SequencePair(first_delivery, seq) if self.ack_pending else self.delivered
        return seqs

    def finish(self, seqs: list[int]) -> None:
        """Stop waiting for the acks of these messages, and raise the ack floor if possible (CON-POS-011).

        If nothing remains ack pending, the floor moves to ``delivered``. Otherwise it moves only if the delivery
        directly above the floor was finished, and it stops just below the oldest message that is still ack pending.
        """
        finished = [self.ack_pending[seq].consumer_seq for seq in seqs if seq in self.ack_pending]
        self._forget(seqs)
        if finished and not self.ack_pending:
            self.ack_floor = self.delivered
        elif self.ack_floor.consumer_seq + 1 in finished:
            oldest = min(self.ack_pending)
            self.ack_floor = SequencePair(self.ack_pending[oldest].consumer_seq - 1, oldest - 1)

    def nak(self, seq: int, delay: int, now: int) -> None:
        """Handle ``-NAK``: redeliver the message at once, or after ``delay`` (CON-ACK-005, CON-ACK-006).

        A nak without a delay ignores the backoff. A delay is extended by the amount that the backoff has grown since
        the first delivery. A nak affects only its own message, even with ``ack_policy="all"``.
        """
        pending = self.ack_pending.get(seq)
        if pending and delay:
            growth = self.config.wait_after(pending.num_delivered) - self.config.wait_after(1)
            pending.deadline = now + delay + growth
            self._dequeue(seq)
        elif pending and seq not in self.redelivery_queue:
            self.redelivery_queue.append(seq)

    def in_progress(self, seq: int, now: int) -> None:
        """Handle ``+WPI``: restart the ack timer. A message that is already queued stays queued (CON-ACK-007)."""
        if pending := self.ack_pending.get(seq):
            pending.deadline = now + self.config.wait_after(pending.num_delivered)

    # -- redelivery ---------------------------------------------------------------------------------------------

    def timers(self) -> dict[int, int]:
        """Return the deadline of each running ack timer, by stream sequence."""
        return {seq: pending.deadline for seq, pending in self.ack_pending.items() if seq not in self.redelivery_queue}

    def expire_ack_waits(self, now: int) -> None:
        """Queue the messages whose ack wait has ended for redelivery (CON-ACK-010).

        A message that has used its last delivery is normally queued too, and ``next_to_deliver`` exhausts it later.
        It is exhausted here only if ``max_deliver`` is 1 or was lowered below its delivery count (CON-ACK-013).
        """
        limit = self.config.max_deliver
        for seq in sorted(seq for seq, deadline in self.timers().items() if deadline <= now):
            if limit == 1 or 0 < limit < self.ack_pending[seq].num_delivered:
                self.exhaust(seq)
            else:
                self.redelivery_queue.append(seq)

    def exhaust(self, seq: int) -> None:
        """Stop redelivering a message. This is not an ack: the ack floor and the stream do not change (CON-ACK-012)."""
        self._forget([seq])
        self.exhausted.add(seq)

    # -- changes to the stream or the consumer ------------------------------------------------------------------

    def on_removed(self, seqs: list[int]) -> None:
        """Forget messages that have left the stream. The ack floor moves as it does for an ack (CON-PRG-004)."""
        self.initial = [seq for seq in self.initial if seq not in seqs]
        self.exhausted -= set(seqs)
        self.finish(seqs)

    def on_purged(self, first_seq: int) -> None:
        """Move ``delivered`` and the ack floor up to just below ``first_seq`` (CON-PRG-001, CON-PRG-002)."""
        self._advance_to(first_seq)
        floor = min([first_seq, *self.ack_pending]) - 1
        if floor > self.ack_floor.stream_seq:
            outstanding = [pending.consumer_seq - 1 for pending in self.ack_pending.values()]
            consumer_seq = min(outstanding, default=self.delivered.consumer_seq)
            self.ack_floor = SequencePair(max(self.ack_floor.consumer_seq, consumer_seq), floor)

    def update(self, config: ConsumerConfig) -> None:
        """Apply new settings. A new filter does not rewind the consumer (CON-CFG-034, CON-CFG-035)."""
        for pending in self.ack_pending.values():
            pending.deadline += config.wait_after(pending.num_delivered) - self.config.wait_after(pending.num_delivered)
        self.config = config
        self.initial = [message.seq for message in self.undelivered() if message.seq in self.initial]

    def reset(self, seq: int) -> None:
        """Forget all deliveries and restart at ``seq``. 0 means after the finished messages (CON-RST-001)."""
        resume = self.ack_floor.stream_seq + 1
        if self.ack_pending:
            oldest = min(self.ack_pending)
            if self.ack_pending[oldest].consumer_seq != self.ack_floor.consumer_seq + 1:
                resume = oldest
        elif self.delivered.consumer_seq:
            resume = self.delivered.stream_seq + 1
        self.next_seq = seq or resume
        self.delivered = self.ack_floor = SequencePair(0, self.next_seq - 1)
        self.initial, self.ack_pending, self.redelivery_queue, self.exhausted = [], {}, [], set()

    def _advance_to(self, seq: int) -> None:
        self.next_seq = max(self.next_seq, seq)
        self.delivered = SequencePair(self.delivered.consumer_seq, max(self.delivered.stream_seq, seq - 1))

    def _dequeue(self, seq: int) -> None:
        self.redelivery_queue = [other for other in self.redelivery_queue if other != seq]

    def _forget(self, seqs: list[int]) -> None:
        for seq in seqs:
            self.ack_pending.pop(seq, None)
            self._dequeue(seq)
