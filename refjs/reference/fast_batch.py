"""Fast batches, in which a publisher sends many messages and the server acknowledges only some of them.

A fast batch is not atomic: the stream stores each message when it arrives (STR-FST-005). The reply subject of each
message carries the fields of ``FastStep``.
"""

from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Final, Literal, NamedTuple

from refjs.reference import atomic_batch
from refjs.reference.atomic_batch import API_LEVEL_REQUIRED, ID_LENGTH_MAX, TIMEOUT
from refjs.reference.errors import ApiError, first_error
from refjs.reference.message import Message
from refjs.reference.stream import PubAck, Stream

Operation = Literal["start", "append", "commit", "eob", "ping"]
_OPEN_MAX: Final = 1_000


class FastStep(NamedTuple):
    """The position of a message in a fast batch, and the options of the batch (STR-FST-001)."""

    batch: str
    seq: int
    operation: Operation
    flow: int = 10
    """The largest number of messages for which the publisher wants one ack."""
    gaps: Literal["fail", "ok"] = "fail"


class FlowAck(NamedTuple):
    """Acknowledges the batch up to ``seq``, and announces the next ack after ``msgs`` more messages."""

    seq: int
    msgs: int


class Gap(NamedTuple):
    """Reports that the server expected the batch sequence ``last_seq``, but received ``seq``."""

    last_seq: int
    seq: int


class Rejection(NamedTuple):
    """Reports that the stream rejected the message with the batch sequence ``seq``."""

    seq: int
    error: ApiError


FastReply = FlowAck | Gap | Rejection | PubAck | ApiError


@dataclass
class FastBatch:
    """An open fast batch. Its first message fixes its options."""

    first: FastStep
    interval: int
    deadline: int = 0
    seq: int = 0
    acked: int = 0
    stored_seq: int = 0
    """The stream sequence of the batch's last stored message."""

    def advance_if_ack_due(self, seq: int) -> bool:
        """Return whether an ack is due at batch sequence ``seq``. Each ack doubles the interval (STR-FST-004)."""
        if seq < self.acked + self.interval:
            return False
        self.acked += (seq - self.acked) // self.interval * self.interval
        self.interval = min(2 * self.interval, self.first.flow)
        return True


class FastBatches:
    """The open fast batches of one stream. ``publish`` handles a message like an ordinary publish."""

    def __init__(self, publish: Callable[[Message], PubAck | ApiError]) -> None:
        self.open: dict[str, FastBatch] = {}
        self._publish = publish

    def receive(self, stream: Stream, message: Message, step: FastStep) -> list[FastReply]:
        """Handle one message, and return the replies to it. ``no_ack`` suppresses only the first (STR-FST-009)."""
        now, step = message.timestamp, step._replace(flow=min(step.flow, 65_535) if step.flow > 0 else 10)
        self.open = {name: batch for name, batch in self.open.items() if now < batch.deadline}  # STR-FST-008
        error = stream.check_size(message) or self._check_reply_subject(stream, step)
        if not error and atomic_batch.needs_newer_server(message):  # STR-FST-012
            self.open.pop(step.batch, None)
            error = ApiError(*API_LEVEL_REQUIRED)
        if error:
            return [] if stream.config.no_ack else [error]
        replies: list[FastReply] = []
        if step.batch not in self.open:
            self.open[step.batch] = FastBatch(step, interval=1 if self.open else min(step.flow, 500))
            if step.operation == "start" and not stream.config.no_ack:
                replies.append(FlowAck(0, self.open[step.batch].interval))
        batch = self.open[step.batch]
        batch.deadline = now + TIMEOUT

        # A ping carries the sequence of the last message, instead of a new one (STR-FST-006).
        expected = batch.seq + 1
        actual = max(step.seq + 1, expected) if step.operation == "ping" else step.seq
        if actual != expected:
            replies.append(Gap(expected, actual))
            if batch.first.gaps == "fail" or actual < expected:
                return [*replies, self._finish_batch(batch)]
        if step.operation == "ping":
            if actual > expected:
                batch.seq = step.seq
                batch.advance_if_ack_due(step.seq)
            return [*replies, FlowAck(batch.acked, batch.interval)]
        batch.seq = step.seq - 1
        return replies + (
            [self._finish_batch(batch)]
            if step.operation == "eob"
            else self._store_message_and_build_replies(stream, batch, message, step)
        )

    def _check_reply_subject(self, stream: Stream, step: FastStep) -> ApiError | None:
        """Check the reply subject (STR-FST-002, STR-FST-003)."""
        may_be_first, is_new = step.operation not in ("append", "eob"), step.batch not in self.open
        is_misplaced = not may_be_first if step.seq == 1 else step.seq < 1 or step.operation == "start"
        return first_error(
            (not stream.config.allow_batched, 10205, "batch publish is disabled"),
            (is_misplaced, 10206, "batch publish pattern is invalid"),
            (len(step.batch) > ID_LENGTH_MAX, 10207, "batch publish ID is invalid"),
            (is_new and (step.seq != 1 or step.operation == "ping"), 10208, "batch publish ID unknown"),
            (is_new and len(self.open) >= _OPEN_MAX, 10211, "batch publish too many inflight"),
        )

    def _store_message_and_build_replies(
        self, stream: Stream, batch: FastBatch, message: Message, step: FastStep
    ) -> list[FastReply]:
        """Publish a message of the batch, and return the replies (STR-FST-007)."""
        is_last, must_succeed = step.operation == "commit", batch.first.gaps == "fail"
        outcome = self._publish_with_batch_checks(stream, atomic_batch.remove_api_level(message))
        if isinstance(outcome, ApiError):
            if must_succeed and step.seq == 1:
                self._finish_batch(batch)
                return [outcome]
            if must_succeed or is_last:
                return [Rejection(step.seq, outcome), self._finish_batch(batch)]
            batch.seq = step.seq
            return [Rejection(step.seq, outcome)]
        batch.seq, batch.stored_seq = step.seq, batch.stored_seq if outcome.duplicate else outcome.seq
        is_ack_due = (not is_last or outcome.duplicate) and batch.advance_if_ack_due(step.seq)
        replies: list[FastReply] = [FlowAck(batch.acked, batch.interval)] if is_ack_due else []
        if is_last and outcome.duplicate and must_succeed and step.seq == 1:
            return [*replies, replace(self._finish_batch(batch), seq=outcome.seq, duplicate=True)]
        return [*replies, self._finish_batch(batch)] if is_last else replies

    def _publish_with_batch_checks(self, stream: Stream, message: Message) -> PubAck | ApiError:
        """Publish a message. If it is not stored, the order of an atomic batch's checks decides on the reason."""
        # Unlike an atomic batch, a fast batch may have Nats-Expected-Last-Msg-Id, and may replace a subject's message.
        error = atomic_batch.check_member(stream, [], message)
        if error and error.err_code == 10201:  # noqa: PLR2004 (a duplicate is not an error in a fast batch)
            return PubAck(stream.find_duplicate(message.header("Nats-Msg-Id"), message.timestamp), duplicate=True)
        if error and error.err_code != 10077:  # noqa: PLR2004 (the stream is full)
            return error
        outcome = self._publish(message)
        return error if isinstance(outcome, ApiError) and error else outcome

    def _finish_batch(self, batch: FastBatch) -> PubAck:
        del self.open[batch.first.batch]
        return PubAck(batch.stored_seq, batch=batch.first.batch, count=batch.seq)
