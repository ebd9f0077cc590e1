"""Atomic batch publishing, which buffers the messages of a batch until the publisher commits it (STR-BAT, ADR-50).

A committed batch is written to the stream as a single log entry. Only the stream leader buffers an uncommitted batch.
After a leader change, the uncommitted batch is lost and the publisher must start again.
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
from refjs.core.jetstream.consumers.advisories import Advisories
from refjs.core.stream.entries import Publish, with_body
from refjs.core.types.config import StreamConfig
from refjs.core.types.digits import U64_MAX, parse_u64
from refjs.core.types.units import SECOND, Nanos, Subject
from refjs.core.wire import headers

ID: Final = b"Nats-Batch-Id"
_SEQUENCE: Final = b"Nats-Batch-Sequence"
_COMMIT: Final = b"Nats-Batch-Commit"
_STORED: Final = b"1"
_END: Final = b"eob"
_ID_MAX: Final = 64

INFLIGHT_PER_STREAM_MAX: Final = 50
INFLIGHT_MAX: Final = 1_000
MESSAGES_MAX: Final = 1_000
IDLE_MAX: Final[Nanos] = 10 * SECOND
_STREAMS_AT_LIMIT: Final = 4
"""The open batches of a server may be as large as those of this many streams."""

type Commit = Callable[[bytes, list[Publish], Subject], None]
"""A callback that takes a batch ID, messages and a reply subject, and proposes the messages as one log entry."""
type Post = Callable[[Subject, bytes], None]


@final
class _Batch:
    __slots__ = ("deadline", "messages", "size")

    def __init__(self) -> None:
        self.messages: list[Publish] = []
        self.deadline: Nanos = 0
        self.size = 0


@final
class AtomicBatches:
    """The uncommitted atomic batches of one stream."""

    def __init__(self, engine: Engine, stream: str, advisories: Advisories, commit: Commit, post: Post) -> None:
        self._engine = engine
        self._stream = stream
        self._advisories = advisories
        self._commit = commit
        self._post = post
        self._open: dict[bytes, _Batch] = {}
        self._size = 0
        self._timer = Timer(self._abandon_expired_batches)
        limits = engine.options.bounds.batches
        self._per_stream = limit_or_default(limits.per_stream, INFLIGHT_PER_STREAM_MAX)
        self._total = limit_or_default(limits.total, INFLIGHT_MAX)
        self._messages_max = limit_or_default(limits.messages, MESSAGES_MAX)
        self._idle_max = limit_or_default(limits.idle, IDLE_MAX)

    def close(self) -> None:
        """Discard all open batches, because this server is no longer the leader or atomic publishing was disabled."""
        for batch_id in list(self._open):
            self._drop_batch(batch_id)

    def receive(self, config: StreamConfig, message: Publish, reply: Subject) -> None:
        """Handle a message that has a ``Nats-Batch-Id`` header (STR-BAT-001).

        The checks on an atomic batch message run in the order that rule STR-BAT-005 specifies.
        """
        block = message.body[: message.header_size]
        batch_id = headers.get(block, ID) or b""
        error = self._check_message(config, message, block, batch_id)
        if error is not None:
            self._send_reply(reply, answers.encode_pub_ack_error(self._stream, error))
            return
        commit = headers.get(block, _COMMIT)
        batch = self._open.get(batch_id)
        if batch is None:
            batch = self._open_batch(batch_id)
        if commit != _END:
            batch.messages.append(without_level_header(message))
            self._count_bytes(batch, len(message.body))
        if commit is not None:
            self._drop_batch(batch_id)
            self._commit(batch_id, _add_commit_header_if_eob(batch.messages, by_end=commit == _END), reply)
            return
        batch.deadline = self._engine.now + self._idle_max
        self._set_timer()
        self._send_reply(reply, b"")

    def _send_reply(self, reply: Subject, text: bytes) -> None:
        """Reply to a batch message; an empty reply means that the message was accepted into the batch (STR-BAT-002)."""
        if reply:
            self._post(reply, text)

    def _check_message(self, config: StreamConfig, message: Publish, block: bytes, batch_id: bytes) -> ApiError | None:
        if config.sealed:
            return table.STREAM_SEALED
        if 0 <= config.max_msg_size < len(message.body):
            return table.STREAM_MESSAGE_EXCEEDS_MAXIMUM
        if not config.allow_atomic:
            return table.ATOMIC_PUBLISH_DISABLED
        if len(batch_id) > _ID_MAX:
            return table.ATOMIC_PUBLISH_INVALID_BATCH_ID
        sequence = parse_u64(headers.get(block, _SEQUENCE) or b"")
        if sequence is None:
            return table.ATOMIC_PUBLISH_MISSING_SEQ
        commit = headers.get(block, _COMMIT)
        if batch_id not in self._open:
            error = self._check_can_start_batch(sequence, commit)
            if error is not None:
                return error
        return self._check_sequence(block, batch_id, sequence, commit) or self._check_room(batch_id, len(message.body))

    def _check_room(self, batch_id: bytes, size: int) -> ApiError | None:
        """Discard a batch whose next message would make the stream or the server hold too much."""
        limits, batch = self._engine.options.flow, self._open.get(batch_id)
        fits_server = self._engine.batch_bytes + size <= _STREAMS_AT_LIMIT * limits.held_bytes
        if limits.imitates_release or (self._size + size <= limits.held_bytes and fits_server):
            return None
        if batch is None:
            return table.ATOMIC_PUBLISH_TOO_MANY_INFLIGHT
        is_alone = batch.size + size > limits.held_bytes
        self._abandon_batch(batch_id, "large")
        too_large = table.ATOMIC_PUBLISH_TOO_LARGE_BATCH.filled(len(batch.messages))
        return too_large if is_alone else table.ATOMIC_PUBLISH_TOO_MANY_INFLIGHT

    def _count_bytes(self, batch: _Batch, size: int) -> None:
        batch.size += size
        self._size += size
        self._engine.batch_bytes += size

    def _check_can_start_batch(self, sequence: int, commit: bytes | None) -> ApiError | None:
        """Return an error if a message with an unknown batch ID cannot start a new batch.

        A message whose batch sequence exceeds the batch size limit gets a "batch too large" error, even if the server
        has no earlier message of the batch (STR-BAT-016).
        """
        if _batch_message_count(sequence, commit) > self._messages_max:
            return table.ATOMIC_PUBLISH_TOO_LARGE_BATCH.filled(self._messages_max)
        if sequence != 1:
            return table.ATOMIC_PUBLISH_INCOMPLETE_BATCH
        if len(self._open) >= self._per_stream or self._engine.batches_open >= self._total:
            return table.ATOMIC_PUBLISH_TOO_MANY_INFLIGHT
        return None

    def _check_sequence(self, block: bytes, batch_id: bytes, sequence: int, commit: bytes | None) -> ApiError | None:
        """Validate a message against its batch, and discard the whole batch if the message is invalid."""
        if commit is not None and commit not in (_STORED, _END):
            self._drop_batch(batch_id)
            return table.ATOMIC_PUBLISH_INVALID_BATCH_COMMIT
        if requires_higher_level(block, self._engine.profile):
            self._abandon_batch(batch_id, "unsupported")
            return table.REQUIRED_API_LEVEL
        known = self._open.get(batch_id)
        taken = 0 if known is None else len(known.messages)
        if sequence != taken + 1 or (commit == _END and not taken):
            self._abandon_batch(batch_id, "incomplete")
            return table.ATOMIC_PUBLISH_INCOMPLETE_BATCH
        if commit != _END and taken >= self._messages_max:
            self._abandon_batch(batch_id, "large")
            return table.ATOMIC_PUBLISH_TOO_LARGE_BATCH.filled(self._messages_max)
        return None

    def _open_batch(self, batch_id: bytes) -> _Batch:
        batch = _Batch()
        self._open[batch_id] = batch
        self._engine.batches_open += 1
        return batch

    def _drop_batch(self, batch_id: bytes) -> None:
        if (batch := self._open.pop(batch_id, None)) is not None:
            self._count_bytes(batch, -batch.size)
            self._engine.batches_open -= 1
            self._set_timer()

    def _abandon_batch(self, batch_id: bytes, reason: str) -> None:
        self._drop_batch(batch_id)
        self._advisories.publish_batch_abandoned(batch_id.decode(errors="replace"), reason)

    def _set_timer(self) -> None:
        """Set the timer to the earliest idle deadline of any open batch (STR-BAT-011)."""
        deadlines = [batch.deadline for batch in self._open.values() if batch.deadline]
        self._engine.timers.set(self._timer, min(deadlines) if deadlines else None)

    def _abandon_expired_batches(self, now: Nanos) -> None:
        for batch_id, batch in list(self._open.items()):
            if batch.deadline <= now:
                self._abandon_batch(batch_id, "timeout")


def _batch_message_count(sequence: int, commit: bytes | None) -> int:
    """Return the number of messages in an atomic batch that ends at the batch sequence ``sequence``.

    An end-of-batch (``eob``) marker is not counted as a message. If an end-of-batch marker has the batch sequence 0,
    the message count wraps around to the largest 64-bit number.
    """
    if commit != _END:
        return sequence
    return sequence - 1 if sequence else U64_MAX


def _add_commit_header_if_eob(messages: list[Publish], *, by_end: bool) -> list[Publish]:
    """Return the messages of a batch for storage, with the commit header set on the last message (STR-BAT-010)."""
    if not by_end:
        return messages
    last = messages[-1]
    block = headers.with_headers(last.body[: last.header_size], [(_COMMIT, _STORED)])
    body = block + last.body[last.header_size :]
    return [*messages[:-1], with_body(last, len(block), body)]
