"""The direct get API, which replies with stored messages and their headers straight from a replica (STR-DIR)."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator
from functools import partial
from typing import Final, final

from refjs.core.account.account import Account
from refjs.core.account.subscription import Receiver, Subscription
from refjs.core.api_json.delivery_requests import DirectGetRequest, decode_direct_get, decode_direct_get_by_subject
from refjs.core.engine.engine import Engine
from refjs.core.engine.read_gate import ReadGate
from refjs.core.engine.timers import Timer
from refjs.core.jetstream.api_level import requires_higher_level
from refjs.core.storage.body_store import UnreadableMessage
from refjs.core.stream.search import count_messages_for_get, first_seq_since_time, next_message_for_get, select
from refjs.core.stream.stream import Stream
from refjs.core.types.message import LostMessage, Message, StoredMessage
from refjs.core.types.time_text import format_time
from refjs.core.types.units import Nanos, Seq, Subject
from refjs.core.wire import headers

_TOKENS: Final = 5
_SUBJECTS_MAX: Final = 1024
_BYTES_MAX: Final = 64 << 20
_TURN_BYTES: Final = 8 << 20


_READERS: Final = b"_sys_"
"""The queue group for direct get requests, which ensures that only one replica or mirror replies (STR-DIR-001)."""


def direct_get_subscriptions(stream: str, receive: Receiver) -> list[Subscription]:
    """Return the subscriptions that deliver direct get requests for ``stream`` to ``receive``."""
    prefix = f"$JS.API.DIRECT.GET.{stream}".encode()
    return [Subscription(subject, _READERS, sink=receive) for subject in (prefix, prefix + b".>")]


@final
class DirectGet:
    """The handler for one stream's direct get requests."""

    def __init__(
        self, engine: Engine, account: Account, stream: Stream, lose: Callable[[LostMessage], None], gate: ReadGate
    ) -> None:
        """Serve reads from ``stream``, calling ``lose`` for each message that cannot be read from disk."""
        self._engine = engine
        self._account = account
        self._stream = stream
        self._lose = lose
        self._gate = gate
        self._waiting: deque[tuple[Subject, DirectGetRequest]] = deque()
        self._timer = Timer(self._serve_queued_requests)
        self._turn: Nanos = 0
        self._turn_bytes = 0
        """The number of message bytes sent in multi-message responses during the current event loop turn."""

    def receive(self, message: Message) -> bool:
        """Handle a request on ``$JS.API.DIRECT.GET.<stream>[.<subject>]``."""
        reply = message.reply
        if not reply:
            return True
        tokens = message.subject.split(b".", _TOKENS)
        payload = message.payload()
        if requires_higher_level(message.headers(), self._engine.profile):
            self._send_status(reply, b"412 Required Api Level", [])
        elif len(tokens) > _TOKENS:
            self._answer_request(
                reply, decode_direct_get_by_subject(payload, tokens[_TOKENS].decode("utf-8", "surrogateescape"))
            )
        else:
            self._answer_request(reply, decode_direct_get(payload))
        return True

    def _answer_request(self, reply: Subject, request: DirectGetRequest) -> None:
        if request.refusal:
            self._send_status(reply, request.refusal.encode(), [])
        elif request.multi_last or request.batch:
            if self._turn != self._engine.now:
                self._turn, self._turn_bytes = self._engine.now, 0
            # Queue the direct get request until the responses to earlier requests have been sent.
            if self._waiting or self._turn_bytes >= _TURN_BYTES:
                self._waiting.append((reply, request))
                self._engine.timers.set(self._timer, self._engine.now + 1)
            else:
                self._answer_batch_or_multi_last(reply, request)
        else:
            last_of, next_of = _encode_subject(request.last_by_subj), _encode_subject(request.next_by_subj)
            try:
                message = select(self._stream.store, request.seq, last_of, next_of, request.start_time)
                if message is None:
                    self._send_status(reply, b"404 Message Not Found", [])
                elif message.seq < self._gate.end:
                    self._defer_request(reply, request)
                elif self._report_if_message_lost(message):
                    self._send_status(reply, b"500 Message Lost", [])
                else:
                    self._send_message(reply, message, request, [])
            except UnreadableMessage as error:
                self._report_read_error(reply, error)

    def _defer_request(self, reply: Subject, request: DirectGetRequest) -> None:
        self._gate.defer_read(partial(self._retry_request, reply, request, self._gate.abandoned))

    def _retry_request(self, reply: Subject, request: DirectGetRequest, abandoned: int) -> None:
        if abandoned == self._gate.abandoned:
            self._answer_request(reply, request)
        else:  # This replica may hold the result of half a removal.
            self._send_status(reply, b"409 Leadership Change", [])

    def _answer_batch_or_multi_last(self, reply: Subject, request: DirectGetRequest) -> None:
        try:
            if self._gate.end:
                self._defer_request(reply, request)
            elif request.multi_last:
                self._answer_multi_last(reply, request)
            else:
                self._answer_batch(reply, request)
        except UnreadableMessage as error:
            self._report_read_error(reply, error)

    def _report_read_error(self, reply: Subject, error: UnreadableMessage) -> None:
        """End a response with an error, so that the client does not take the message for a deleted one."""
        self._engine.hooks.await_message(error)
        self._send_status(reply, b"500 Message Unreadable", [])

    def _serve_queued_requests(self, now: Nanos) -> None:
        """Serve queued direct get requests until the byte limit for one event loop turn is reached.

        A queued request is skipped if its reply subject no longer has a subscriber.
        """
        self._turn, self._turn_bytes = now, 0
        if self._stream.store.is_gone:
            self._waiting.clear()
        while self._waiting and self._turn_bytes < _TURN_BYTES:
            reply, request = self._waiting.popleft()
            if self._account.has_interest(reply):
                self._answer_batch_or_multi_last(reply, request)
        if self._waiting:
            self._engine.timers.set(self._timer, now + 1)

    # -- batches --------------------------------------------------------------------------------------------------

    def _answer_batch(self, reply: Subject, request: DirectGetRequest) -> None:
        """Reply with a batch of messages, starting at the requested sequence or time (STR-DIR-006)."""
        store = self._stream.store
        start = request.seq if request.start_time is None else first_seq_since_time(store, request.start_time)
        patterns = [_encode_subject(request.next_by_subj)] if request.next_by_subj else []
        pending = count_messages_for_get(store, patterns, start)
        if pending == 0 and request.batch > 0:
            self._send_status(reply, b"404 Message Not Found", [])
            return
        messages = self._iter_matching_messages(patterns, start) if request.batch > 0 else iter([])
        self._send_batch(reply, request, messages, pending, [])

    def _iter_matching_messages(self, patterns: list[Subject], start: Seq) -> Iterator[StoredMessage]:
        message = next_message_for_get(self._stream.store, patterns, start)
        while message is not None:
            yield message
            message = next_message_for_get(self._stream.store, patterns, message.seq + 1)

    def _answer_multi_last(self, reply: Subject, request: DirectGetRequest) -> None:
        """Reply with the last message on each matching subject (STR-DIR-010)."""
        store = self._stream.store
        limit = request.up_to_seq or store.last_seq
        if request.up_to_time is not None:
            limit = first_seq_since_time(store, request.up_to_time) - 1
        found = self._find_last_message_per_subject([_encode_subject(pattern) for pattern in request.multi_last], limit)
        if not found:
            self._send_status(reply, b"404 No Results", [])
        elif len(found) > _SUBJECTS_MAX:
            self._send_status(reply, b"413 Too Many Results", [])
        else:
            skipped = sum(1 for message in found if message.seq < request.seq)
            up_to = [(b"Nats-UpTo-Sequence", b"%d" % limit)]
            request.no_hdr = False  # A ``multi_last`` request ignores ``no_hdr``.
            self._send_batch(reply, request, iter(found[skipped:]), len(found) - skipped, up_to)

    def _find_last_message_per_subject(self, patterns: list[Subject], limit: Seq) -> list[StoredMessage]:
        found: dict[Seq, StoredMessage] = {}
        for pattern in dict.fromkeys(patterns):
            for _, chain in self._stream.store.subjects.items_matching(pattern):
                message: StoredMessage | None = chain.newest
                while message is not None and message.seq > limit:
                    message = self._stream.store.previous_on_subject(message)
                if message is not None:
                    found[message.seq] = message
                # Too many subjects match and the request will be rejected, so stop collecting messages.
                if len(found) > _SUBJECTS_MAX:
                    return list(found.values())
        return [found[seq] for seq in sorted(found)]

    def _send_batch(
        self,
        reply: Subject,
        request: DirectGetRequest,
        messages: Iterator[StoredMessage],
        pending: int,
        end: list[tuple[bytes, bytes]],
    ) -> None:
        """Send messages up to the requested limits, followed by an end-of-batch status message (STR-DIR-009)."""
        left = request.batch if request.batch > 0 else pending
        room = request.max_bytes or _BYTES_MAX
        last: Seq = 0
        for message in messages:
            # If the request sets ``no_hdr``, sent messages do not reduce the reported number of pending messages.
            pending -= 0 if request.no_hdr else 1
            if self._report_if_message_lost(message):
                continue
            self._send_message(reply, message, request, _pending_and_last_seq_headers(pending, last))
            last = message.seq
            left -= 1
            room -= len(message.subject) + len(message.body)
            self._turn_bytes += len(message.body)
            if left <= 0 or room <= 0:
                break
        self._send_status(reply, b"204 EOB", _pending_and_last_seq_headers(pending, last) + end)

    def _report_if_message_lost(self, message: StoredMessage) -> bool:
        loss = message.find_loss()
        if loss is not None:
            self._lose(loss)
        return loss is not None

    # -- sending --------------------------------------------------------------------------------------------------

    def _send_message(
        self, reply: Subject, message: StoredMessage, request: DirectGetRequest, more: list[tuple[bytes, bytes]]
    ) -> None:
        if request.no_hdr and self._engine.profile.direct_get_no_hdr:
            self._engine.router.post(self._account, reply, b"", 0, message.payload())
            return
        position = [
            (b"Nats-Stream", self._stream.config.name.encode()),
            (b"Nats-Subject", message.subject),
            (b"Nats-Sequence", b"%d" % message.seq),
            (b"Nats-Time-Stamp", format_time(message.ts).encode()),
        ]
        block = headers.with_headers(message.headers(), position + more)
        self._engine.router.post(self._account, reply, b"", len(block), block + message.payload())

    def _send_status(self, reply: Subject, status: bytes, pairs: list[tuple[bytes, bytes]]) -> None:
        block = headers.build(status, pairs)
        self._engine.router.post(self._account, reply, b"", len(block), block)


def _pending_and_last_seq_headers(pending: int, last: Seq) -> list[tuple[bytes, bytes]]:
    """Return the headers with the number of remaining messages and the previous message's sequence (STR-DIR-006)."""
    return [(b"Nats-Num-Pending", b"%d" % pending), (b"Nats-Last-Sequence", b"%d" % last)]


def _encode_subject(subject: str) -> Subject:
    return subject.encode("utf-8", "surrogateescape")
