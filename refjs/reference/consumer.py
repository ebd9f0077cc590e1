"""Models a consumer, which tracks its position in a stream and the deliveries that are not acknowledged yet.

For a given consumer, each message that matches the consumer's filter is in one of four states:

- An *undelivered* message has not been reached by the consumer, and counts in ``num_pending``.
- An *ack pending* message has been delivered but not acknowledged, and counts in ``num_ack_pending``. After a nak or an
  ack timeout, a message joins the redelivery queue but still counts in ``num_ack_pending``.
- An *exhausted* message was delivered ``max_deliver`` times without an acknowledgement, and will not be delivered
  again.
- A message is *done* if it was acknowledged or terminated, or if it precedes the consumer's start position. The
  consumer keeps no record of acknowledged, terminated or skipped messages.

Each delivery has two sequence numbers. The *stream sequence* identifies a message. The *consumer sequence* numbers a
consumer's deliveries, so a redelivery has the same stream sequence and a new consumer sequence.

This module decides which message is delivered next. The ``pull`` module decides when a message is delivered, and to
which pull request.
"""

from dataclasses import dataclass
from typing import NamedTuple

from refjs.reference.config import MILLISECOND, ConsumerConfig
from refjs.reference.errors import ApiError, first_error
from refjs.reference.message import Message
from refjs.reference.stream import Stream
from refjs.reference.subjects import matches


class SequencePair(NamedTuple):
    """A position of a consumer, expressed as a consumer sequence and a stream sequence."""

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
    """The counters that a CONSUMER.INFO response reports (CON-POS-008)."""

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
    """The consumer sequence of the message's first delivery, which stays the same when the message is redelivered."""
    num_delivered: int = 0
    deadline: int = 0


def start_position(config: ConsumerConfig, stream: Stream, now: int) -> tuple[list[int], int]:
    """Return the start position of a new consumer, as a list of sequences and a next sequence.

    A new consumer first delivers the messages in the returned list, which is empty unless the deliver policy is
    ``last_per_subject``. The consumer then delivers every matching message from the returned sequence onwards.
    """
    first, last = max(stream.first_seq, 1), stream.last_seq
    matching = [message for message in stream.messages if config.accepts(message.subject)]
    match config.deliver_policy:
        case "all":  # CON-POS-001
            return [], first
        case "new":  # CON-POS-003
            return [], last + 1
        # If the start sequence is beyond the end of the stream, the consumer waits for the stream to reach it.
        case "by_start_sequence":  # CON-POS-004, CON-POS-007
            return [], max(config.opt_start_seq, first)
        case "by_start_time":  # CON-POS-005
            time = config.opt_start_time or 0
            later = [message.seq for message in stream.messages if message.timestamp >= time]
            # A start time in the future behaves like deliver policy "new", so the consumer does not wait for the start
            # time.
            if time > now or not later:
                return [], last + 1
            return [], max(later[0], matching[0].seq if matching and matching[0].seq < last else 0)
        case "last":  # CON-POS-002
            # If the stream's last message was deleted, deliver policy "last" delivers no existing message.
            if config.filters() in ((), (">",)):
                return [], max(last, first)
            # Unlike a delivery, this search also finds a subject with an empty token (STR-TRF-006).
            found = [message.seq for pattern in config.filters() for message in stream.matching(pattern)]
            return [], max(found, default=first)
        case "last_per_subject":  # CON-POS-006
            if stream.config.max_msgs_per_subject == 1:
                return [], first
            newest = {message.subject: message.seq for message in matching}
            return sorted(newest.values()), last + 1 if newest else max(last, first)


class Consumer:
    """The state of one consumer. A ``Consumer`` reads its stream but never modifies the stream."""

    def __init__(self, name: str, config: ConsumerConfig, stream: Stream, now: int) -> None:
        self.name = name
        self.config = config
        self.stream = stream
        self.initial, self.next_seq = start_position(config, stream, now)
        self.delivered = SequencePair(0, min([*self.initial, self.next_seq]) - 1)
        """The number of deliveries so far, and the highest stream sequence that was delivered or skipped."""
        self.ack_floor = self.delivered
        """The consumer position up to which no delivery is waiting for an acknowledgement."""
        self.ack_pending: dict[int, AckPending] = {}
        """The unacknowledged messages, by stream sequence."""
        self.redelivery_queue: list[int] = []
        self.last_requeued = 0
        """The time when a message last joined the redelivery queue."""
        self.exhausted: set[int] = set()
        self.replaying = config.replay_policy == "original" and bool(self.undelivered())
        self.last_sent: Message | None = None
        """The most recently delivered message, not counting redeliveries."""
        self.gap_start: int | None = None
        """The time when the consumer started the delay between two messages under the "original" replay policy.

        The value is None if no delay has started since ``last_sent`` was delivered.
        """
        self.replay_wait_until = 0
        """The time when the current delay under the "original" replay policy ends.

        Removing the delayed message from the stream does not shorten the delay.
        """

    # -- reading ------------------------------------------------------------------------------------------------

    def undelivered(self) -> list[Message]:
        """Return the stored messages that ``num_pending`` counts, in delivery order (CON-POS-009, CON-PRG-005)."""
        ahead = [m for m in self.stream.messages if m.seq in self.initial or m.seq >= self.next_seq]
        return [message for message in ahead if self.config.accepts(message.subject)]

    def num_redelivered(self) -> int:
        """Count the unacknowledged messages that were delivered more than once (CON-POS-010).

        ``num_redelivered`` is not a running total, so it decreases when a redelivered message is acknowledged.
        """
        return sum(pending.num_delivered > 1 for pending in self.ack_pending.values()) + len(self.exhausted)

    def info(self, num_waiting: int) -> ConsumerInfo:
        """Return the counters that consumer info reports."""
        redelivered = 0 if self.config.max_deliver == 1 else self.num_redelivered()
        counts = len(self.undelivered()), len(self.ack_pending), redelivered, num_waiting
        return ConsumerInfo(self.delivered, self.ack_floor, *counts)

    def needs(self, message: Message) -> bool:
        """Return whether the consumer has yet to deliver the message or to receive its ack (STR-RET-005).

        A message that reached ``max_deliver`` without an ack still counts as needed.
        """
        seq = message.seq
        is_open = seq >= self.next_seq or seq in self.initial or seq in self.ack_pending or seq in self.exhausted
        return is_open and self.config.accepts(message.subject)

    # -- delivery -----------------------------------------------------------------------------------------------

    def next_to_deliver(self, now: int) -> int | None:
        """Return the stream sequence to deliver next, or None. Call this method only if a pull request is waiting.

        Redeliveries come before new messages (CON-DLV-006), and ``max_ack_pending`` does not block redeliveries
        (CON-DLV-007). If the last allowed delivery of a message was nakked, the server detects that the message has
        reached ``max_deliver`` when it tries to deliver the message again (CON-ACK-013).
        """
        while self.redelivery_queue:
            seq = self.redelivery_queue[0]
            if not self.has_reached_max_deliver(seq):
                return seq
            self.exhaust(seq)
        undelivered = self.undelivered()
        if not undelivered or self.is_full() or self.delay_for_replay(undelivered[0], now):
            return None
        return undelivered[0].seq

    def has_reached_max_deliver(self, seq: int) -> bool:
        """Return whether an unacknowledged message has had its last allowed delivery."""
        return 0 < self.config.max_deliver <= self.ack_pending[seq].num_delivered

    def is_full(self) -> bool:
        """Return whether ``max_ack_pending``, which all clients of the consumer share, blocks new deliveries."""
        return 0 < (self.config.max_ack_pending or 1000) <= len(self.ack_pending)

    def delay_for_replay(self, message: Message, now: int) -> bool:
        """Return whether the replay policy delays ``message``, and start the delay if necessary (CON-DLV-008).

        With ``replay_policy="original"``, each message is delayed by the difference between its timestamp and the
        timestamp of the previous message. The replay delay starts only when a pull request is waiting and
        ``max_ack_pending`` allows a delivery, so idle time does not count towards the delay. A replay delay that has
        started continues even if the pull request expires. After the consumer first catches up with the stream, the
        replay policy no longer delays any message.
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

    def read_content(self, seq: int) -> Message:
        """Return the subject, headers and payload that a client receives for a message (CON-DLV-005, CON-CFG-018)."""
        return self.stream.get(seq).without_payload() if self.config.headers_only else self.stream.get(seq)

    def measure_delivery(self, seq: int) -> int:
        """Return the size of the next delivery of a message, including its subject and its ack subject."""
        content, pending = self.read_content(seq), self.ack_pending.get(seq)
        num_delivered, num_pending = (
            pending.num_delivered + 1 if pending else 1,
            len(self.undelivered()) - (not pending),
        )
        numbers = f"{num_delivered}.{seq}.{self.delivered.consumer_seq + 1}.{content.timestamp}.{num_pending}"
        return (
            len(f"{content.subject}$JS.ACK.{self.stream.config.name}.{self.name}.{numbers}".encode()) + content.size()
        )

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
        # With ack policy "none", the delivery itself counts as the acknowledgement (CON-DLV-004).
        if self.config.ack_policy == "none":
            self.ack_floor = self.delivered
        else:
            pending.deadline = now + self.config.wait_after(pending.num_delivered)
            self.ack_pending[seq] = pending
            self._cancel_redelivery(seq)
        return Delivery(self.name, seq, self.delivered.consumer_seq, pending.num_delivered, len(self.undelivered()))

    def skip_unmatched(self) -> None:
        """Advance a consumer that has delivered nothing past the messages that its filter excludes (CON-POS-014).

        The server skips the excluded messages when a pull request is waiting. On a stream with file storage,
        nats-server may instead keep reporting the consumer's position as 0.
        """
        if self.delivered.consumer_seq == 0 and self.ack_floor.stream_seq == 0 and not self.initial:
            undelivered = self.undelivered()
            self._advance_delivery_position(undelivered[0].seq if undelivered else self.stream.last_seq + 1)

    # -- acknowledgement ----------------------------------------------------------------------------------------

    def ack(self, seq: int, consumer_seq: int) -> list[int]:
        """Handle ``+ACK`` or ``+TERM``, and return the stream sequences that are acknowledged (CON-ACK-008).

        With ack policy "explicit", the server accepts an ack that arrives after the ack wait has ended. An ack for any
        delivery of a message is valid, even if the message is queued for redelivery (CON-ACK-014) or has reached
        ``max_deliver`` (CON-ACK-016).
        """
        if self.config.ack_policy in ("all", "flow_control"):
            return self._ack_all_up_to_seq(seq, consumer_seq)
        if self.config.ack_policy == "none" or not 0 < seq < self.next_seq:  # CON-ACK-003
            return []
        self.exhausted.discard(seq)
        self.finish([seq])
        return [seq]  # CON-RST-003

    def _ack_all_up_to_seq(self, seq: int, consumer_seq: int) -> list[int]:
        """Acknowledge every message up to ``seq`` that is waiting for an ack (CON-ACK-004).

        With ack policy "all", an ack does not cover the messages that the consumer has abandoned because of
        ``max_deliver``. The ack floor stays below every unacknowledged delivery, so that its ack is still accepted.
        """
        seqs = sorted(earlier for earlier in self.ack_pending if earlier <= seq)
        is_outstanding = self.ack_floor.consumer_seq < consumer_seq <= self.delivered.consumer_seq
        if not seqs or not is_outstanding or seq > self.delivered.stream_seq:
            return []
        first_delivery = self.ack_pending[seq].consumer_seq if seq in self.ack_pending else consumer_seq
        self._forget_deliveries(seqs)
        below_pending = [pending.consumer_seq - 1 for pending in self.ack_pending.values()]
        self.ack_floor = SequencePair(min(first_delivery, *below_pending), seq) if below_pending else self.delivered
        return seqs

    def finish(self, seqs: list[int]) -> None:
        """Stop waiting for the acks of the messages in ``seqs``, and raise the ack floor if possible (CON-POS-011).

        If no message is waiting for an ack any longer, the ack floor moves to ``delivered``. If some messages are still
        unacknowledged, the ack floor moves only if ``seqs`` includes the delivery directly above the ack floor. The ack
        floor then stops just below the oldest message that is still waiting for an ack.
        """
        finished = [self.ack_pending[seq].consumer_seq for seq in seqs if seq in self.ack_pending]
        self._forget_deliveries(seqs)
        if finished and not self.ack_pending:
            self.ack_floor = self.delivered
        elif self.ack_floor.consumer_seq + 1 in finished:
            oldest = min(self.ack_pending)
            self.ack_floor = SequencePair(self.ack_pending[oldest].consumer_seq - 1, oldest - 1)

    def nak(self, seq: int, delay: int, now: int) -> None:
        """Handle ``-NAK`` by redelivering the message immediately or after ``delay`` (CON-ACK-005, CON-ACK-006).

        A nak without a delay ignores the consumer's ``backoff`` setting. If a nak has a delay, the server adds the
        difference between the message's current backoff interval and the first backoff interval. A nak affects only one
        message, even with ``ack_policy="all"``.
        """
        pending = self.ack_pending.get(seq)
        if pending and delay:
            growth = self.config.wait_after(pending.num_delivered) - self.config.wait_after(1)
            pending.deadline = now + delay + growth
            self._cancel_redelivery(seq)
        elif pending:
            self.requeue(seq, now)

    def requeue(self, seq: int, now: int) -> None:
        """Put an unacknowledged message at the back of the redelivery queue, unless it is already queued."""
        self.redelivery_queue += [] if seq in self.redelivery_queue else [seq]
        self.last_requeued = now

    def in_progress(self, seq: int, now: int) -> None:
        """Handle ``+WPI`` by restarting the message's ack timer (CON-ACK-007).

        A ``+WPI`` does not remove a message from the redelivery queue.
        """
        if pending := self.ack_pending.get(seq):
            pending.deadline = now + self.config.wait_after(pending.num_delivered)

    # -- redelivery ---------------------------------------------------------------------------------------------

    def timers(self) -> dict[int, int]:
        """Return the deadline of each running ack timer, by stream sequence."""
        if self.config.ack_policy == "flow_control":  # This policy never redelivers.
            return {}
        return {seq: pending.deadline for seq, pending in self.ack_pending.items() if seq not in self.redelivery_queue}

    def expire_ack_waits(self, now: int) -> None:
        """Queue for redelivery each message whose ack wait has ended (CON-ACK-010).

        A message that has reached ``max_deliver`` is abandoned instead (CON-ACK-013).
        """
        for seq in sorted(seq for seq, deadline in self.timers().items() if deadline <= now):
            if self.has_reached_max_deliver(seq):
                self.exhaust(seq)
            else:
                self.requeue(seq, now)

    def exhaust(self, seq: int) -> None:
        """Stop redelivering a message that has reached ``max_deliver`` (CON-ACK-012).

        Reaching ``max_deliver`` does not acknowledge the message, so the ack floor and the stream do not change.
        """
        self._forget_deliveries([seq])
        self.exhausted.add(seq)

    # -- changes to the stream or the consumer ------------------------------------------------------------------

    def on_removed(self, seqs: list[int]) -> None:
        """Forget messages that were removed from the stream (CON-PRG-004, STR-MDEL-005).

        The ack floor moves as if the removed messages had been acknowledged. No other message is acknowledged, even
        with ack policy "all" (CON-PRG-007).
        """
        self.initial = [seq for seq in self.initial if seq not in seqs]
        self.exhausted -= set(seqs)
        self.finish(seqs)

    def skip_purged(self, pattern: str) -> None:
        """Advance past the messages that a purge of ``pattern`` has removed (CON-PRG-003)."""
        stream, filters = self.stream, self.config.filters() or (">",)
        if not pattern:
            self.on_purged(stream.first_seq)
        elif all(matches(pattern, each) for each in filters):  # The purge covers all of the consumer's subjects.
            left = stream.matching(pattern)
            self.on_purged(left[0].seq if left else stream.last_seq + 1)
        elif any(matches(pattern, each) or matches(each, pattern) for each in filters):
            self.on_purged(stream.first_seq)

    def on_purged(self, first_seq: int) -> None:
        """Move ``delivered`` and the ack floor up to just below ``first_seq`` (CON-PRG-001, CON-PRG-002)."""
        self._advance_delivery_position(first_seq)
        floor = min([first_seq, *self.ack_pending]) - 1
        if floor > self.ack_floor.stream_seq:
            outstanding = [pending.consumer_seq - 1 for pending in self.ack_pending.values()]
            consumer_seq = min(outstanding, default=self.delivered.consumer_seq)
            self.ack_floor = SequencePair(max(self.ack_floor.consumer_seq, consumer_seq), floor)

    def update(self, config: ConsumerConfig) -> None:
        """Apply new consumer settings. Changing the filter does not rewind the consumer (CON-CFG-034, CON-CFG-035)."""
        for pending in self.ack_pending.values():
            pending.deadline += config.wait_after(pending.num_delivered) - self.config.wait_after(pending.num_delivered)
        self.config = config
        self.initial = [message.seq for message in self.undelivered() if message.seq in self.initial]

    def check_reset(self, seq: int) -> ApiError | None:
        """Allow a reset to a sequence only if it is not before the consumer's configured start (CON-RST-002)."""
        policy, start = self.config.deliver_policy, self.stream.find_seq_at(self.config.opt_start_time or 0)
        problems = {
            "below start seq": policy == "by_start_sequence" and seq < self.config.opt_start_seq,
            "below start time": policy == "by_start_time" and seq < start,
            "not allowed": policy not in ("all", "by_start_sequence", "by_start_time"),
        }
        return first_error(*((seq and applies, 10204, f"invalid reset: {text}") for text, applies in problems.items()))

    def reset(self, seq: int) -> None:
        """Forget all deliveries and restart the consumer at stream sequence ``seq`` (CON-RST-001).

        If ``seq`` is 0, the consumer restarts after the messages that it has already finished processing.
        """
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
        if self.config.deliver_policy == "last_per_subject" and self.stream.config.max_msgs_per_subject != 1:
            latest = {message.subject: message.seq for message in self.undelivered()}
            if latest:
                self.initial, self.next_seq = sorted(latest.values()), self.stream.last_seq + 1

    def recover(self) -> None:
        """Forget the state that a restart loses. A replay starts again if the consumer still has a backlog."""
        self.replaying = self.config.replay_policy == "original" and bool(self.undelivered())
        self.last_sent, self.gap_start, self.replay_wait_until, self.last_requeued = None, None, 0, 0

    def _advance_delivery_position(self, seq: int) -> None:
        self.next_seq = max(self.next_seq, seq)
        self.delivered = SequencePair(self.delivered.consumer_seq, max(self.delivered.stream_seq, seq - 1))

    def _cancel_redelivery(self, seq: int) -> None:
        self.redelivery_queue = [other for other in self.redelivery_queue if other != seq]

    def _forget_deliveries(self, seqs: list[int]) -> None:
        for seq in seqs:
            self.ack_pending.pop(seq, None)
            self._cancel_redelivery(seq)
