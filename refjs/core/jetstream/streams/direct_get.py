"""The direct get API, which replies with stored messages and their headers straight from a replica (STR-DIR)."""

from functools import partial
from typing import Final, final

from refjs.core.account.account import Account
from refjs.core.account.subscription import Receiver, Subscription
from refjs.core.api_json.delivery_requests import DirectGetRequest, decode_direct_get, decode_direct_get_by_subject
from refjs.core.engine.timers import Timer
from refjs.core.jetstream.api_level import requires_higher_level
from refjs.core.jetstream.streams.stream_pause import PausedStream
from refjs.core.storage.body_store import UnreadableMessage
from refjs.core.stream.search import count_matching, find_next_for_get, first_seq_since_time, select, select_in_steps
from refjs.core.subject.grammar import has_wildcards
from refjs.core.types.message import Message, StoredMessage
from refjs.core.types.steps import Steps
from refjs.core.types.time_text import format_time
from refjs.core.types.units import Seq, Subject
from refjs.core.wire import headers

_TOKENS: Final = 5
_SUBJECTS_MAX: Final = 1024
_BYTES_MAX: Final = 64 << 20
_LOST: Final = b"500 Message Lost"
_TOO_MANY: Final = b"429 Too Many Requests"
_DEPOSED: Final = b"409 Leadership Change"


_READERS: Final = b"_sys_"
"""The queue group for direct get requests, which ensures that only one replica or mirror replies (STR-DIR-001)."""


def direct_get_subscriptions(stream: str, receive: Receiver) -> list[Subscription]:
    """Return the subscriptions that deliver direct get requests for ``stream`` to ``receive``."""
    prefix = f"$JS.API.DIRECT.GET.{stream}".encode()
    return [Subscription(subject, _READERS, sink=receive) for subject in (prefix, prefix + b".>")]


@final
class _Batch:
    """The progress of a response with several messages (STR-DIR-009). It has at least one, whatever the limits are."""

    def __init__(self, request: DirectGetRequest, pending: int) -> None:
        self.request = request
        self.pending = pending
        self.left = request.batch if request.batch > 0 else pending
        self.room = request.max_bytes or _BYTES_MAX
        self.last: Seq = 0

    def has_room(self) -> bool:
        return not self.last or (self.left > 0 and self.room > 0)


@final
class DirectGet:
    """The handler for one stream's direct get requests."""

    def __init__(self, host: PausedStream, account: Account) -> None:
        self._engine = host.engine
        self._account = account
        self._stream = host.replica.stream
        self._lose = host.remove_unreadable_message
        self._host = host
        self._waiting = host.waiting
        self._leadership = host.leadership
        self._pause = host.pause

    def receive(self, message: Message) -> bool:
        """Handle a request on ``$JS.API.DIRECT.GET.<stream>[.<subject>]``."""
        reply = message.reply
        if not reply:
            return True
        tokens = message.subject.split(b".", _TOKENS)
        payload = message.payload()
        if requires_higher_level(message.headers(), self._engine.profile):
            self._send_status(reply, b"412 Required Api Level")
        elif len(tokens) > _TOKENS:
            self._answer_request(
                reply, decode_direct_get_by_subject(payload, tokens[_TOKENS].decode("utf-8", "surrogateescape"))
            )
        else:
            self._answer_request(reply, decode_direct_get(payload))
        return True

    def _answer_request(self, reply: Subject, request: DirectGetRequest) -> None:
        last_of, is_multiple = _encode_subject(request.last_by_subj), bool(request.multi_last or request.batch)
        if request.refusal:
            self._send_status(reply, request.refusal.encode())
        elif self._leadership.end_reason:  # The request has waited.
            self._send_status(reply, _DEPOSED)
        elif self._waiting.must_wait:
            self._waiting.add(partial(self._answer_request, reply, request))
        elif not self._host.may_read():
            size = sum([len(each) for each in (request.last_by_subj, request.next_by_subj, *request.multi_last)])
            if not self._host.defer_read(partial(self._answer_request, reply, request), size):
                self._send_status(reply, _TOO_MANY)
        elif not self._engine.flow.has_room_for_reply(self._account, reply):
            self._send_status(reply, _TOO_MANY)
        elif is_multiple or request.next_by_subj or has_wildcards(last_of):
            self._pause.read(self._search_and_answer(reply, request))
        else:
            try:
                self._answer_with(reply, request, select(self._stream.store, request.seq, last_of, request.start_time))
            except UnreadableMessage as error:
                self._report_read_error(reply, error)

    def _search_and_answer(self, reply: Subject, request: DirectGetRequest) -> Steps[None]:
        store = self._stream.store
        last_of, next_of = _encode_subject(request.last_by_subj), _encode_subject(request.next_by_subj)
        try:
            if request.multi_last:
                yield from self._answer_multi_last(reply, request)
            elif request.batch:
                yield from self._answer_batch(reply, request)
            else:
                message = yield from select_in_steps(store, request.seq, last_of, next_of, request.start_time)
                self._answer_with(reply, request, message)
        except UnreadableMessage as error:
            self._report_read_error(reply, error)

    def _answer_with(self, reply: Subject, request: DirectGetRequest, message: StoredMessage | None) -> None:
        if request.last_by_subj and self._misses_lost_total(request.last_by_subj, message):
            self._send_status(reply, _LOST)
        elif message is None:
            self._send_status(reply, b"404 Message Not Found")
        elif self._report_if_message_lost(message):
            self._send_status(reply, _LOST)
        else:
            self._send_message(reply, message, request, b"")

    def _misses_lost_total(self, pattern: str, found: StoredMessage | None, up_to: Seq | None = None) -> bool:
        """Return whether a counter has lost a total that would be returned instead of ``found`` (STR-CTR-006)."""
        losses, seq = self._stream.lost_totals, 0 if found is None else found.seq
        return bool(losses.seqs) and losses.check_latest(_encode_subject(pattern), seq, up_to) is not None

    def _report_read_error(self, reply: Subject, error: UnreadableMessage) -> None:
        """End a response with an error, so that the client does not take the message for a deleted one."""
        self._engine.hooks.await_message(error)
        self._send_status(reply, b"500 Message Unreadable")

    # -- batches --------------------------------------------------------------------------------------------------

    def _answer_batch(self, reply: Subject, request: DirectGetRequest) -> Steps[None]:
        """Reply with a batch of messages, starting at the requested sequence or time (STR-DIR-006)."""
        store = self._stream.store
        start = request.seq if request.start_time is None else first_seq_since_time(store, request.start_time)
        patterns = [_encode_subject(request.next_by_subj)] if request.next_by_subj else []
        pending = yield from count_matching(store, patterns, start, for_get=True)
        if pending == 0 and request.batch > 0:
            self._send_status(reply, b"404 Message Not Found")
        else:
            self._continue_batch(reply, self._stream_batch(reply, request, patterns, start, pending))

    def _stream_batch(
        self, reply: Subject, request: DirectGetRequest, patterns: list[Subject], seq: Seq, pending: int
    ) -> Steps[None]:
        """Send the messages from ``seq``. The stream may change between them, but later messages are left out."""
        batch, end = _Batch(request, pending), self._stream.store.last_seq
        while request.batch > 0 and batch.has_room() and seq <= end:
            message = yield from find_next_for_get(self._stream.store, patterns, seq)
            if message is None or message.seq > end:
                break
            seq = message.seq + 1
            yield self._send_in_batch(reply, batch, message)
        self._send_status(reply, b"204 EOB", _encode_progress(batch))

    def _continue_batch(self, reply: Subject, steps: Steps[None], *, is_first: bool = True) -> None:
        """Send one turn's worth of a batch. A slow client delays only its own batch."""
        engine, again = self._engine, partial(self._continue_batch, reply, steps, is_first=False)
        if self._stream.store.is_gone:
            return
        if self._leadership.end_reason:
            self._send_status(reply, _DEPOSED)
        elif self._waiting.must_wait:
            self._waiting.add(again)
        elif engine.outputs.is_blocked(self._account, reply):
            engine.outputs.call_when_drained(again)
        elif is_first or self._account.has_interest(reply):
            try:
                if engine.turn.is_spent or not engine.turn.advance(steps):
                    engine.timers.set_for_next_turn(Timer(lambda _now: again()))
            except UnreadableMessage as error:
                self._report_read_error(reply, error)

    def _answer_multi_last(self, reply: Subject, request: DirectGetRequest) -> Steps[None]:
        """Reply with the last message on each matching subject at one instant (STR-DIR-010)."""
        store = self._stream.store
        limit = request.up_to_seq or store.last_seq
        if request.up_to_time is not None:
            limit = first_seq_since_time(store, request.up_to_time) - 1
        found = yield from self._find_last_message_per_subject(
            [_encode_subject(pattern) for pattern in request.multi_last], limit
        )
        if any(self._misses_lost_total(pattern, None, limit) for pattern in request.multi_last):
            self._send_status(reply, _LOST)
        elif not found:
            self._send_status(reply, b"404 No Results")
        elif len(found) > _SUBJECTS_MAX:
            self._send_status(reply, b"413 Too Many Results")
        else:
            seqs = [seq for seq in found if seq >= request.seq]
            request.no_hdr = False  # A ``multi_last`` request ignores ``no_hdr``.
            batch = _Batch(request, len(seqs))
            batch.room = min(batch.room, self._engine.options.flow.held_bytes)  # These cannot wait for their reader.
            for seq in seqs:
                if not batch.has_room():
                    break
                message = store.get_existing_message(seq)
                if self._stream.is_latest_total(message) and self._report_if_message_lost(message):
                    self._send_status(reply, _LOST)
                    return
                yield self._send_in_batch(reply, batch, message)
            up_to = b"Nats-UpTo-Sequence: %d\r\n" % limit
            self._send_status(reply, b"204 EOB", _encode_progress(batch) + up_to)

    def _find_last_message_per_subject(self, patterns: list[Subject], limit: Seq) -> Steps[list[Seq]]:
        store, found = self._stream.store, set[Seq]()
        for pattern in dict.fromkeys(patterns):
            for chunk in store.subjects.scan(pattern, store.sizes.chunk):
                for chain in [store.subjects.values[subject] for subject in chunk]:
                    message: StoredMessage | None = chain.newest if chain.oldest_seq <= limit else None
                    while message is not None and message.seq > limit:
                        message = store.previous_on_subject(message)
                        yield 1
                    if message is not None:
                        found.add(message.seq)
                # Too many subjects match and the request will be rejected, so stop collecting messages.
                if len(found) > _SUBJECTS_MAX:
                    return list(found)
                yield 1 + len(chunk)
        return sorted(found)

    def _send_in_batch(self, reply: Subject, batch: _Batch, message: StoredMessage) -> int:
        """Send the next message of a batch, and return the work that it counts as."""
        # If the request sets ``no_hdr``, sent messages do not reduce the reported number of pending messages.
        batch.pending -= 0 if batch.request.no_hdr else 1
        if not self._report_if_message_lost(message):
            self._send_message(reply, message, batch.request, _encode_progress(batch))
            batch.last = message.seq
            batch.left -= 1
            batch.room -= len(message.subject) + message.size
        limits = self._engine.turn.limits
        return 2 + message.size * limits.work // limits.size

    def _report_if_message_lost(self, message: StoredMessage) -> bool:
        loss = message.find_loss()
        if loss is not None:
            self._lose(loss)
        return loss is not None

    # -- sending --------------------------------------------------------------------------------------------------

    def _send_message(self, reply: Subject, message: StoredMessage, request: DirectGetRequest, more: bytes) -> None:
        """Send a message with the headers that give its position, and then the header lines ``more``."""
        if request.no_hdr and self._engine.profile.direct_get_no_hdr:
            self._engine.router.post(self._account, reply, b"", 0, message.payload())
            return
        lines = b"Nats-Stream: %b\r\nNats-Subject: %b\r\nNats-Sequence: %b\r\nNats-Time-Stamp: %b\r\n%b" % (
            self._stream.config.name.encode(),
            message.subject,
            str(message.seq).encode(),
            format_time(message.ts).encode(),
            more,
        )
        block = headers.with_lines(message.headers(), lines)
        self._engine.router.post(self._account, reply, b"", len(block), block + message.payload())

    def _send_status(self, reply: Subject, status: bytes, lines: bytes = b"") -> None:
        block = headers.with_lines(headers.build(status, []), lines)
        self._engine.router.post(self._account, reply, b"", len(block), block)


def _encode_progress(batch: _Batch) -> bytes:
    """Return the headers with the number of remaining messages and the previous message's sequence (STR-DIR-006)."""
    return b"Nats-Num-Pending: %d\r\nNats-Last-Sequence: %d\r\n" % (batch.pending, batch.last)


def _encode_subject(subject: str) -> Subject:
    return subject.encode("utf-8", "surrogateescape")
