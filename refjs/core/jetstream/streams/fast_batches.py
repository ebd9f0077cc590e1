"""Fast ingest batches, which carry their control data in the reply subject and need few acks (STR-FST, ADR-50).

The stream stores each message of a fast batch on arrival, but sends only one ack per window of messages. The number of
messages between two acks grows as a fast batch progresses. Only the stream leader tracks the state of a batch. A leader
that steps down passes that state on. After a leader has failed, the publisher must start a new batch.
"""

from collections.abc import Callable
from typing import Final, final

from refjs.core.api_json import answers
from refjs.core.engine.engine import Engine
from refjs.core.engine.server_quota import limit_or_default
from refjs.core.engine.timers import Timer
from refjs.core.errors import table
from refjs.core.errors.table import ApiError
from refjs.core.jetstream.api_level import requires_higher_level, without_level_header
from refjs.core.jetstream.consumers.acks import Answer
from refjs.core.replica.outcomes import GroupOutcome
from refjs.core.storage.codec import CorruptData, Reader, Writer
from refjs.core.stream.entries import Duplicate, Publish, Refused, Skipped, Stored
from refjs.core.types.config import StreamConfig
from refjs.core.types.digits import parse_u64
from refjs.core.types.units import SECOND, Nanos, Seq, Subject

_START: Final = 0
_APPEND: Final = 1
_COMMIT: Final = 2
_END: Final = 3
_PING: Final = 4
_OPERATIONS: Final = {b"0": _START, b"1": _APPEND, b"2": _COMMIT, b"3": _END, b"4": _PING}
_GAP_MODES: Final = (b"fail", b"ok")
_PATTERN_TOKENS: Final = 6
_ID_MAX: Final = 64
_FLOW_DEFAULT: Final = 10
_FLOW_MAX: Final = 65_535
_ALONE_MAX: Final = 500

INFLIGHT_PER_STREAM_MAX: Final = 1_000
INFLIGHT_MAX: Final = 50_000
IDLE_MAX: Final[Nanos] = 10 * SECOND

type Post = Callable[[Subject, bytes], None]
type Propose = Callable[[Publish, Answer], None]
Acknowledge = Callable[[Subject, bytes, Seq, int, bool], None]
"""A callback that sends the final ack of a batch.

The callback takes the reply subject, the batch ID, the last stored sequence, the message count, and whether the last
message was a duplicate.
"""


@final
class _Step:
    """The control data that is encoded in the reply subject of one fast batch message."""

    __slots__ = ("batch_id", "fails", "flow", "operation", "seq")

    def __init__(self, batch_id: bytes, flow: int, seq: Seq, operation: int, *, fails: bool) -> None:
        self.batch_id = batch_id
        self.flow = flow
        self.fails = fails
        self.seq = seq
        self.operation = operation


def parse_batch_reply_subject(reply: Subject) -> _Step | None:
    """Parse the reply subject of a fast batch message, or return None if it is malformed (STR-FST-001, STR-FST-002)."""
    tokens = reply.rsplit(b".", _PATTERN_TOKENS)
    if len(tokens) <= _PATTERN_TOKENS:
        return None
    _, batch_id, flow, mode, digits, operation, _ = tokens
    seq, kind = parse_u64(digits), _OPERATIONS.get(operation)
    if seq is None or seq == 0 or kind is None or mode not in _GAP_MODES:
        return None
    out_of_sequence = {_START: seq != 1, _APPEND: seq == 1, _END: seq == 1}.get(kind, False)
    if out_of_sequence:
        return None
    wanted = min(parse_u64(flow) or _FLOW_DEFAULT, _FLOW_MAX)
    return _Step(batch_id, wanted, seq, kind, fails=mode == b"fail")


@final
class _Batch:
    """The state of one fast batch.

    - ``seq`` is the batch sequence of the most recent message.
    - ``acked`` is the most recently acknowledged batch sequence.
    - ``window`` is the number of messages between the last ack and the next ack.
    - ``undecided`` is the number of proposed messages that have not been applied yet.
    - ``passed`` is the batch sequence that the batch skipped ahead to when the publisher sent a ping.
    - ``end`` is the reply subject of the message that ended the batch.
    """

    __slots__ = (
        "acked", "batch_id", "deadline", "end", "fails", "flow", "passed", "seq", "stored", "undecided", "window"
    )  # fmt: skip

    def __init__(self, step: _Step, *, alone: bool) -> None:
        self.batch_id = step.batch_id
        self.fails = step.fails
        self.flow = step.flow
        self.window = min(step.flow, _ALONE_MAX) if alone else 1
        self.seq: Seq = 0
        self.acked: Seq = 0
        self.stored: Seq = 0
        self.passed: Seq = 0
        self.undecided = 0
        self.end: Subject = b""
        self.deadline: Nanos = 0


@final
class FastBatches:
    """The open fast batches of one stream."""

    def __init__(self, engine: Engine, stream: str, propose: Propose, post: Post, acknowledge: Acknowledge) -> None:
        self._engine = engine
        self._stream = stream
        self._propose = propose
        self._post = post
        self._acknowledge = acknowledge
        self._open: dict[bytes, _Batch] = {}
        self._timer = Timer(self._drop_expired_batches)
        limits = engine.options.bounds.batches
        self._per_stream = limit_or_default(limits.per_stream, INFLIGHT_PER_STREAM_MAX)
        self._total = limit_or_default(limits.total, INFLIGHT_MAX)
        self._idle_max = limit_or_default(limits.idle, IDLE_MAX)

    def close(self) -> None:
        """Discard all open batches, because this server is no longer the leader or batch publishing was disabled."""
        self._engine.fast_batches_open -= len(self._open)
        self._open = {}
        self._engine.timers.set(self._timer, None)

    def encode_batches_for_handover(self, writer: Writer) -> None:
        """Encode the open batches for the next leader. All their messages must have been applied."""
        writer.u64(len(self._open))
        for batch in self._open.values():
            writer.blob(batch.batch_id)
            writer.write_bool(batch.fails)
            for number in (batch.flow, batch.window, batch.seq, batch.acked, batch.stored, batch.passed):
                writer.u64(number)

    def adopt_batches_from_handover(self, reader: Reader) -> None:
        """Continue the batches that the previous leader has encoded with ``encode_batches_for_handover``."""
        for _ in range(reader.count()):
            batch_id, fails = reader.blob(), reader.read_bool()
            batch = _Batch(_Step(batch_id, reader.u64(), 1, _START, fails=fails), alone=False)
            batch.window, batch.seq, batch.acked, batch.stored, batch.passed = [reader.u64() for _ in range(5)]
            if not 0 < batch.window <= batch.flow:
                raise CorruptData("a fast batch has an invalid window")
            if batch_id not in self._open:
                self._open[batch_id] = batch
                self._engine.fast_batches_open += 1
                self._extend_idle_deadline(batch)

    def can_report_error(self, error: ApiError, *, is_next: bool) -> bool:
        """Return whether a fast batch reports ``error`` itself (STR-FST-011).

        A batch reports its outcomes in order, so ``is_next`` must say that no earlier outcome is outstanding.
        """
        is_of_account = error.has_same_error_code(table.ACCOUNT_RESOURCES_EXCEEDED)
        return is_of_account and self._engine.profile.fast_batch_reports_quota and is_next

    def receive(
        self,
        config: StreamConfig,
        message: Publish,
        reply: Subject,
        original_reply: Subject,
        refusal: ApiError | None = None,
    ) -> None:
        """Handle a message of a fast batch. ``original_reply`` differs from ``reply`` after a service import.

        ``refusal`` is the error of an account limit that the message would exceed.
        """
        step = parse_batch_reply_subject(original_reply)
        error = self._check_message(config, message, step)
        if error is not None or step is None:
            if not config.no_ack:
                self._post(
                    reply, answers.encode_pub_ack_error(self._stream, error or table.BATCH_PUBLISH_INVALID_PATTERN)
                )
            return
        batch = self._open.get(step.batch_id)
        if batch is None:
            batch = self._open_batch(step, reply, silent=config.no_ack)
        self._extend_idle_deadline(batch)
        if batch.end:
            if step.operation == _PING:
                self._send_flow_ack(reply, batch)
        elif self._check_and_report_gap(batch, step, reply):
            self._dispatch_batch_operation(batch, step, message if refusal is None else Refused(refusal), reply)

    def _check_message(self, config: StreamConfig, message: Publish, step: _Step | None) -> ApiError | None:
        if config.sealed:
            return table.STREAM_SEALED
        if 0 <= config.max_msg_size < len(message.body):
            return table.STREAM_MESSAGE_EXCEEDS_MAXIMUM
        if not config.allow_batched:
            return table.BATCH_PUBLISH_DISABLED
        if step is None:
            return table.BATCH_PUBLISH_INVALID_PATTERN
        if len(step.batch_id) > _ID_MAX:
            return table.BATCH_PUBLISH_INVALID_BATCH_ID
        batch = self._open.get(step.batch_id)
        if batch is None:
            if step.seq != 1 or step.operation == _PING:
                return table.BATCH_PUBLISH_UNKNOWN_BATCH_ID
            if len(self._open) >= self._per_stream or self._engine.fast_batches_open >= self._total:
                return table.BATCH_PUBLISH_TOO_MANY_INFLIGHT
        if requires_higher_level(message.body[: message.header_size], self._engine.profile):
            if batch is not None:
                self._drop_batch(batch)
            return table.REQUIRED_API_LEVEL
        return None

    # -- message handling -----------------------------------------------------------------------------------------

    def _open_batch(self, step: _Step, reply: Subject, *, silent: bool) -> _Batch:
        """Open a fast batch and send the publisher the initial number of messages per ack (STR-FST-009).

        If the stream has ``no_ack`` set, the publisher gets no reply when the batch is opened.
        """
        batch = _Batch(step, alone=not self._open)
        self._open[step.batch_id] = batch
        self._engine.fast_batches_open += 1
        if step.operation == _START and not silent:
            self._send_flow_ack(reply, batch)
        return batch

    def _check_and_report_gap(self, batch: _Batch, step: _Step, reply: Subject) -> bool:
        """Report any gap in the batch sequence to the publisher, and return whether the batch continues (STR-FST-006).

        A missing message ends a fast batch if the publisher chose the gap mode ``fail``. A batch sequence that goes
        backwards always ends the batch.
        """
        actual = step.seq + 1 if step.operation == _PING else step.seq
        expected = batch.seq + 1
        if actual == expected or (step.operation == _PING and actual < expected):
            return True
        self._post(reply, b'{"type":"gap","last_seq":%d,"seq":%d}' % (expected, actual))
        if batch.fails or actual < expected:
            self._end_when_applied(batch, reply)
            return False
        return True

    def _dispatch_batch_operation(self, batch: _Batch, step: _Step, message: Publish | Refused, reply: Subject) -> None:
        if step.operation == _PING:
            self._answer_ping(batch, step.seq, reply)
        elif step.operation == _END:
            batch.seq = step.seq - 1
            self._end_when_applied(batch, reply)
        else:
            batch.seq = step.seq
            batch.undecided += 1
            if step.operation == _COMMIT:
                batch.end = reply
            if isinstance(message, Refused):
                self._advance_batch_after_store(batch, step, reply, message)
            else:
                stored = without_level_header(message)
                self._propose(stored, lambda outcome: self._advance_batch_after_store(batch, step, reply, outcome))

    def _answer_ping(self, batch: _Batch, seq: Seq, reply: Subject) -> None:
        """Reply to a fast batch publisher's ping with the latest flow control ack (STR-FST-006).

        If a ping carries a higher batch sequence than the last received message, the batch skips ahead to the ping's
        sequence, even though messages are missing.
        """
        if seq > batch.seq:
            batch.seq = batch.passed = seq
        if not batch.undecided:
            self._advance_ack_window(batch, batch.passed)
        self._send_flow_ack(reply, batch)

    def _advance_batch_after_store(self, batch: _Batch, step: _Step, reply: Subject, outcome: GroupOutcome) -> None:
        """Process the result of storing a batch message, unless the batch has already been closed."""
        if self._open.get(batch.batch_id) is not batch:
            return
        batch.undecided -= 1
        if isinstance(outcome, Stored):
            batch.stored = outcome.message.seq
        elif isinstance(outcome, Skipped):
            batch.stored = outcome.seq
        elif isinstance(outcome, Refused):
            self._send_error_and_end_if_fatal(batch, step, reply, outcome.error)
            return
        is_last = step.operation == _COMMIT
        if (not is_last or isinstance(outcome, Duplicate)) and self._advance_ack_window(batch, step.seq):
            self._send_flow_ack(reply, batch)
        if is_last and step.seq == 1 and batch.fails and isinstance(outcome, Duplicate):
            self._drop_batch(batch)
            self._acknowledge(reply, batch.batch_id, outcome.seq, batch.seq, True)  # noqa: FBT003 - a callback
        elif batch.end:
            self._end_when_applied(batch, batch.end)

    def _send_error_and_end_if_fatal(self, batch: _Batch, step: _Step, reply: Subject, error: ApiError) -> None:
        """Send the publisher the error for a batch message that could not be stored (STR-FST-007).

        A rejected message ends a fast batch if the gap mode is ``fail`` or if the message was the last one in the
        batch.
        """
        if batch.fails and step.seq == 1:
            self._drop_batch(batch)
            self._post(reply, answers.encode_pub_ack_error(self._stream, error))
            return
        self._post(reply, b'{"type":"err","seq":%d,"error":%b}' % (step.seq, error.to_json().encode()))
        if batch.fails or step.operation == _COMMIT:
            batch.seq = step.seq - 1
            self._finish_batch(batch, reply)
        elif batch.end:
            self._end_when_applied(batch, batch.end)

    # -- flow control ---------------------------------------------------------------------------------------------

    def _advance_ack_window(self, batch: _Batch, seq: Seq) -> bool:
        """Return whether the publisher is due an ack at the batch sequence ``seq``.

        After each ack, the number of messages per ack doubles, up to the maximum that the publisher requested.
        """
        if seq < batch.acked + batch.window:
            return False
        batch.acked += (seq - batch.acked) // batch.window * batch.window
        batch.window = min(2 * batch.window, batch.flow)
        return True

    def _send_flow_ack(self, reply: Subject, batch: _Batch) -> None:
        self._post(reply, b'{"type":"ack","seq":%d,"msgs":%d}' % (batch.acked, batch.window))

    def _end_when_applied(self, batch: _Batch, reply: Subject) -> None:
        """End a batch as soon as all of its proposed messages have been applied (STR-FST-010)."""
        batch.end = reply
        if not batch.undecided:
            self._finish_batch(batch, reply)

    def _finish_batch(self, batch: _Batch, reply: Subject) -> None:
        """Send the final ack for a batch and discard the batch's state (STR-FST-005)."""
        self._drop_batch(batch)
        self._acknowledge(reply, batch.batch_id, batch.stored, batch.seq, False)  # noqa: FBT003 - a callback

    def _drop_batch(self, batch: _Batch) -> None:
        del self._open[batch.batch_id]
        self._engine.fast_batches_open -= 1
        self._set_timer()

    # -- idle timeout ---------------------------------------------------------------------------------------------

    def _extend_idle_deadline(self, batch: _Batch) -> None:
        """Extend the idle deadline of a batch, keeping the open batches sorted by deadline."""
        batch.deadline = self._engine.now + self._idle_max
        self._open[batch.batch_id] = self._open.pop(batch.batch_id)
        self._set_timer()

    def _set_timer(self) -> None:
        first = next(iter(self._open.values()), None)
        self._engine.timers.set(self._timer, None if first is None else first.deadline)

    def _drop_expired_batches(self, now: Nanos) -> None:
        for batch in list(self._open.values()):
            if batch.deadline <= now:
                self._drop_batch(batch)
