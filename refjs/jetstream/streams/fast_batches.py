"""Fast ingest: a stream of messages with few acknowledgements, driven by the reply subject (STR-FST, ADR-50).

Each message is stored as it comes; an acknowledgement comes only every so many messages, the more the longer it goes
well.  What is known of a batch is the leader's alone: with the leader it is gone, and the publisher begins again.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, TypeAlias, final

from refjs.api_json import answers
from refjs.engine.engine import Engine
from refjs.engine.server_quota import bound
from refjs.engine.timers import Timer
from refjs.errors import table
from refjs.errors.table import ApiError
from refjs.jetstream.consumers.acks import Answer
from refjs.jetstream.streams.api_level import demands_too_much, without_level
from refjs.replica.outcomes import GroupOutcome
from refjs.stream.entries import Duplicate, Publish, Refused, Skipped, Stored
from refjs.types.config import StreamConfig
from refjs.types.digits import read_u64
from refjs.types.units import SECOND, Nanos, Seq, Subject

SUFFIX: Final = b".$FI"
"""How the reply subject of such a message ends (STR-FST-001)."""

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

Post: TypeAlias = Callable[[Subject, bytes], None]
Propose: TypeAlias = Callable[[Publish, Answer], None]
Acknowledge: TypeAlias = Callable[[Subject, bytes, Seq, int, bool], None]
"""Acknowledges a whole batch to a reply subject: its id, the last stored sequence, how many messages it had, and
whether the last was a duplicate."""


@final
class _Step:
    """What the reply subject of one message says."""

    __slots__ = ("batch_id", "fails", "flow", "operation", "seq")

    def __init__(self, batch_id: bytes, flow: int, seq: Seq, operation: int, *, fails: bool) -> None:
        self.batch_id = batch_id
        self.flow = flow
        self.fails = fails
        self.seq = seq
        self.operation = operation


def read_step(reply: Subject) -> _Step | None:
    """Return what ``reply`` says, or None where it is not of the pattern (STR-FST-001, STR-FST-002)."""
    tokens = reply.rsplit(b".", _PATTERN_TOKENS)
    if len(tokens) <= _PATTERN_TOKENS:
        return None
    _, batch_id, flow, mode, digits, operation, _ = tokens
    seq, kind = read_u64(digits), _OPERATIONS.get(operation)
    if seq is None or seq == 0 or kind is None or mode not in _GAP_MODES:
        return None
    out_of_sequence = {_START: seq != 1, _APPEND: seq == 1, _END: seq == 1}.get(kind, False)
    if out_of_sequence:
        return None
    wanted = min(read_u64(flow) or _FLOW_DEFAULT, _FLOW_MAX)
    return _Step(batch_id, wanted, seq, kind, fails=mode == b"fail")


@final
class _Batch:
    """One batch: ``seq`` is its last message's, ``acked`` the one acknowledged last, ``window`` how far the next is.

    ``undecided`` counts the messages whose outcome is not known yet, ``passed`` is the place to which a ping took the
    batch, and ``end`` the reply subject of what ended it.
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
    """The batches of one stream that are under way."""

    def __init__(self, engine: Engine, stream: str, propose: Propose, post: Post, acknowledge: Acknowledge) -> None:
        self._engine = engine
        self._stream = stream
        self._propose = propose
        self._post = post
        self._acknowledge = acknowledge
        self._open: dict[bytes, _Batch] = {}
        self._timer = Timer(self._on_timeout)
        limits = engine.options.bounds.batches
        self._per_stream = bound(limits.per_stream, INFLIGHT_PER_STREAM_MAX)
        self._total = bound(limits.total, INFLIGHT_MAX)
        self._idle_max = bound(limits.idle, IDLE_MAX)

    def close(self) -> None:
        """Forget every batch: this server does not lead the stream any more, or it takes no batches now."""
        self._engine.fast_batches_open -= len(self._open)
        self._open = {}
        self._engine.timers.set(self._timer, None)

    def receive(self, config: StreamConfig, message: Publish, reply: Subject) -> None:
        """Take a message whose reply subject says that it belongs to a batch."""
        step = read_step(reply)
        error = self._check(config, message, step)
        if error is not None or step is None:
            if not config.no_ack:
                self._post(reply, answers.pub_refusal(self._stream, error or table.BATCH_PUBLISH_INVALID_PATTERN))
            return
        batch = self._open.get(step.batch_id)
        if batch is None:
            batch = self._begin(step, reply, silent=config.no_ack)
        self._touch(batch)
        if batch.end:
            if step.operation == _PING:
                self._send_reply(reply, batch)
        elif self._is_in_sequence(batch, step, reply):
            self._take(batch, step, message, reply)

    def _check(self, config: StreamConfig, message: Publish, step: _Step | None) -> ApiError | None:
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
        if demands_too_much(message.body[: message.header_size], self._engine.profile):
            if batch is not None:
                self._drop(batch)
            return table.REQUIRED_API_LEVEL
        return None

    # -- one message ----------------------------------------------------------------------------------------------

    def _begin(self, step: _Step, reply: Subject, *, silent: bool) -> _Batch:
        """Begin a batch, and tell its publisher how far it may go, unless the stream never answers (STR-FST-009)."""
        batch = _Batch(step, alone=not self._open)
        self._open[step.batch_id] = batch
        self._engine.fast_batches_open += 1
        if step.operation == _START and not silent:
            self._send_reply(reply, batch)
        return batch

    def _is_in_sequence(self, batch: _Batch, step: _Step, reply: Subject) -> bool:
        """Tell of a gap; one that the publisher does not want, or a step back, ends the batch (STR-FST-006)."""
        actual = step.seq + 1 if step.operation == _PING else step.seq
        expected = batch.seq + 1
        if actual == expected or (step.operation == _PING and actual < expected):
            return True
        self._post(reply, b'{"type":"gap","last_seq":%d,"seq":%d}' % (expected, actual))
        if batch.fails or actual < expected:
            self._end(batch, reply)
            return False
        return True

    def _take(self, batch: _Batch, step: _Step, message: Publish, reply: Subject) -> None:
        if step.operation == _PING:
            self._ping(batch, step.seq, reply)
        elif step.operation == _END:
            batch.seq = step.seq - 1
            self._end(batch, reply)
        else:
            batch.seq = step.seq
            batch.undecided += 1
            if step.operation == _COMMIT:
                batch.end = reply
            self._propose(without_level(message), lambda outcome: self._decided(batch, step, reply, outcome))

    def _ping(self, batch: _Batch, seq: Seq, reply: Subject) -> None:
        """Say how far the batch is; a ping ahead has taken it there, whatever is missing (STR-FST-006)."""
        if seq > batch.seq:
            batch.seq = batch.passed = seq
        if not batch.undecided:
            self._advance(batch, batch.passed)
        self._send_reply(reply, batch)

    def _decided(self, batch: _Batch, step: _Step, reply: Subject, outcome: GroupOutcome) -> None:
        """Go on with what became of a message; if the batch has ended meanwhile, all is said."""
        if self._open.get(batch.batch_id) is not batch:
            return
        batch.undecided -= 1
        if isinstance(outcome, Stored):
            batch.stored = outcome.message.seq
        elif isinstance(outcome, Skipped):
            batch.stored = outcome.seq
        elif isinstance(outcome, Refused):
            self._failed(batch, step, reply, outcome.error)
            return
        is_last = step.operation == _COMMIT
        if (not is_last or isinstance(outcome, Duplicate)) and self._advance(batch, step.seq):
            self._send_reply(reply, batch)
        if is_last and step.seq == 1 and batch.fails and isinstance(outcome, Duplicate):
            self._drop(batch)
            self._acknowledge(reply, batch.batch_id, outcome.seq, batch.seq, True)  # noqa: FBT003 - a callback
        elif batch.end:
            self._end(batch, batch.end)

    def _failed(self, batch: _Batch, step: _Step, reply: Subject, error: ApiError) -> None:
        """Tell why a message was not stored: the end of a batch that wants no gaps, or had no more (STR-FST-007)."""
        if batch.fails and step.seq == 1:
            self._drop(batch)
            self._post(reply, answers.pub_refusal(self._stream, error))
            return
        self._post(reply, b'{"type":"err","seq":%d,"error":%b}' % (step.seq, error.to_json().encode()))
        if batch.fails or step.operation == _COMMIT:
            batch.seq = step.seq - 1
            self._finish(batch, reply)
        elif batch.end:
            self._end(batch, batch.end)

    # -- flow -----------------------------------------------------------------------------------------------------

    def _advance(self, batch: _Batch, seq: Seq) -> bool:
        """Return whether an acknowledgement is due at ``seq``; the next is twice as far on, up to what is asked for."""
        if seq < batch.acked + batch.window:
            return False
        batch.acked += (seq - batch.acked) // batch.window * batch.window
        batch.window = min(2 * batch.window, batch.flow)
        return True

    def _send_reply(self, reply: Subject, batch: _Batch) -> None:
        self._post(reply, b'{"type":"ack","seq":%d,"msgs":%d}' % (batch.acked, batch.window))

    def _end(self, batch: _Batch, reply: Subject) -> None:
        """End a batch as soon as it is known of each message what became of it (STR-FST-010)."""
        batch.end = reply
        if not batch.undecided:
            self._finish(batch, reply)

    def _finish(self, batch: _Batch, reply: Subject) -> None:
        """Acknowledge what a batch has stored, and forget it (STR-FST-005)."""
        self._drop(batch)
        self._acknowledge(reply, batch.batch_id, batch.stored, batch.seq, False)  # noqa: FBT003 - a callback

    def _drop(self, batch: _Batch) -> None:
        del self._open[batch.batch_id]
        self._engine.fast_batches_open -= 1
        self._set_timer()

    # -- idle -----------------------------------------------------------------------------------------------------

    def _touch(self, batch: _Batch) -> None:
        """Move ``batch`` to the end of those that wait, which are in the order of their deadlines."""
        batch.deadline = self._engine.now + self._idle_max
        self._open[batch.batch_id] = self._open.pop(batch.batch_id)
        self._set_timer()

    def _set_timer(self) -> None:
        first = next(iter(self._open.values()), None)
        self._engine.timers.set(self._timer, None if first is None else first.deadline)

    def _on_timeout(self, now: Nanos) -> None:
        for batch in list(self._open.values()):
            if batch.deadline <= now:
                self._drop(batch)
