"""Reads stored messages without a consumer, through ``STREAM.MSG.GET`` or a direct get.

Both requests select a single message in the same way. A direct get can also return a batch, or the last message on each
of several subjects. Neither request changes the stream or a consumer.
"""

from dataclasses import dataclass, field, replace
from typing import Final

from refjs.reference.errors import BAD_REQUEST, ApiError
from refjs.reference.message import Message
from refjs.reference.stream import Stream
from refjs.reference.subjects import matches
from refjs.reference.time_text import format_time

_SUBJECTS_MAX: Final = 1024


@dataclass(frozen=True)
class GetRequest:
    """The body of a request for stored messages (STR-MGET-001). The last four fields apply only to a direct get."""

    seq: int = 0
    last_by_subj: str = ""
    next_by_subj: str = ""
    start_time: int | None = None
    no_hdr: bool = False
    max_bytes: int = 0
    batch: int = 0
    multi_last: tuple[str, ...] = ()
    up_to_seq: int = 0
    up_to_time: int | None = None

    def selects_one(self) -> bool:
        """Return whether the request has a field that selects a single message."""
        return bool(self.seq or self.last_by_subj or self.next_by_subj) or self.start_time is not None

    def has_conflict(self) -> bool:
        """Return whether the fields that select a single message contradict each other."""
        starts = bool(self.seq) + (self.start_time is not None)
        return starts > 1 or bool(self.last_by_subj and (starts or self.next_by_subj))


@dataclass(frozen=True)
class DirectReply:
    """The messages that a direct get returns, and the status message that follows or replaces them."""

    messages: list[Message] = field(default_factory=list)
    status: str = ""
    status_headers: tuple[tuple[str, str], ...] = ()


def get_message(stream: Stream, request: GetRequest) -> Message | ApiError:
    """Answer a ``STREAM.MSG.GET`` request (STR-MGET-002, STR-MGET-003)."""
    if not request.selects_one() or request.has_conflict() or request.batch > 0 or request.max_bytes > 0:
        return BAD_REQUEST
    if not (found := _select_requested_message(stream, request)):
        return ApiError(10037, "no message found")
    return replace(found, headers=()) if request.no_hdr else found


def _select_requested_message(stream: Stream, request: GetRequest) -> Message | None:
    """Return the message that the request selects (STR-MGET-004, STR-MGET-005, STR-MGET-006)."""
    if request.next_by_subj or request.start_time is not None:
        return next(iter(_select_messages_from_start(stream, request)), None)
    seq = stream.last_seq_on(request.last_by_subj) if request.last_by_subj else request.seq
    return next((message for message in stream.messages if message.seq == seq), None)


def _select_messages_from_start(stream: Stream, request: GetRequest) -> list[Message]:
    start = request.seq if request.start_time is None else stream.find_seq_at(request.start_time)
    return [message for message in stream.matching(request.next_by_subj or ">") if message.seq >= start]


def get_directly(stream: Stream, request: GetRequest) -> DirectReply:
    """Answer a direct get (STR-DIR-001, STR-DIR-003, STR-DIR-004)."""
    if not stream.config.allow_direct:
        return DirectReply(status="503")
    if not request.selects_one() and not request.multi_last:
        return DirectReply(status="408 Empty Request")
    if (
        request.has_conflict()
        or (request.last_by_subj and (request.batch > 0 or request.multi_last))
        or (request.next_by_subj and request.multi_last)
        or (request.up_to_seq and request.up_to_time is not None)
    ):
        return DirectReply(status="408 Bad Request")
    if request.multi_last:
        return _build_multi_last_reply(stream, replace(request, no_hdr=False))
    if request.batch and ((found := _select_messages_from_start(stream, request)) or request.batch < 0):  # STR-DIR-008
        return _build_batch_replies(stream, request, found, max(request.batch, 0))
    if not request.batch and (message := _select_requested_message(stream, request)):
        return DirectReply([_add_direct_get_headers(stream, request, message)])
    return DirectReply(status="404 Message Not Found")


def _build_multi_last_reply(stream: Stream, request: GetRequest) -> DirectReply:
    """Return the last message on each matching subject, as of one sequence (STR-DIR-010, STR-DIR-012)."""
    up_to = request.up_to_seq or stream.last_seq
    if request.up_to_time is not None:
        up_to = stream.find_seq_at(request.up_to_time) - 1
    wanted = [m for m in stream.messages if any(matches(pattern, m.subject) for pattern in request.multi_last)]
    newest = {message.subject: message.seq for message in wanted if message.seq <= up_to}
    if not 0 < len(newest) <= _SUBJECTS_MAX:
        return DirectReply(status="413 Too Many Results" if newest else "404 No Results")
    found = [stream.get(seq) for seq in sorted(newest.values()) if seq >= request.seq]  # STR-DIR-011
    reply = _build_batch_replies(stream, request, found, request.batch if request.batch > 0 else len(found))
    return replace(reply, status_headers=(*reply.status_headers, ("Nats-UpTo-Sequence", str(up_to))))


def _build_batch_replies(stream: Stream, request: GetRequest, found: list[Message], count: int) -> DirectReply:
    """Return up to ``count`` messages and the end-of-batch status (STR-DIR-006, STR-DIR-007).

    The batch includes the message that reaches ``max_bytes`` (STR-DIR-009).
    """
    sent, size, previous, pending = list[Message](), 0, 0, len(found)
    for message in found[:count]:
        pending -= not request.no_hdr
        sent.append(
            _add_direct_get_headers(stream, request, message, *_pending_and_last_seq_headers(pending, previous))
        )
        size, previous = size + len(message.subject.encode()) + message.size(), message.seq
        if request.max_bytes and size >= request.max_bytes:
            break
    return DirectReply(sent, "204 EOB", _pending_and_last_seq_headers(pending, previous))


def _pending_and_last_seq_headers(pending: int, previous: int) -> tuple[tuple[str, str], ...]:
    return ("Nats-Num-Pending", str(pending)), ("Nats-Last-Sequence", str(previous))


def _add_direct_get_headers(stream: Stream, request: GetRequest, message: Message, *more: tuple[str, str]) -> Message:
    """Return the message with the headers that a direct get adds, or with none (STR-DIR-002, STR-DIR-005)."""
    if request.no_hdr:
        return replace(message, headers=())
    return message.with_headers(*describe_position(stream, message), *more)


def describe_position(stream: Stream, message: Message) -> tuple[tuple[str, str], ...]:
    """Return the headers that say where a message is stored."""
    return (
        ("Nats-Stream", stream.config.name),
        ("Nats-Subject", message.subject),
        ("Nats-Sequence", str(message.seq)),
        ("Nats-Time-Stamp", format_time(message.timestamp)),
    )
