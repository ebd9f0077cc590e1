"""Clients that use a stream with an arbitrary configuration, arbitrary consumers and arbitrary headers.

No checker predicts the responses. The servers' assertions must still hold, and the state of each replica must equal
that of the other replicas, of its own snapshot, of its disk and of the model of its consumers.
"""

from collections.abc import Callable
from functools import partial
from hashlib import sha256
from typing import Final, final

import msgspec

from refjs.core.types.units import MILLISECOND, SECOND, Seq
from refjs.core.wire import headers
from refjs.core.wire.client import MsgReceived
from sim.clients.application import RETRY_NS, Application
from sim.clients.applications import ACK_PREFIX, parse_ack_count_and_seqs
from sim.clients.session import Answer, NoAnswer, Session, no_responders
from sim.histories.records import VectorPlayed
from sim.histories.response import read_response
from sim.plans.actions import Vary

_TIMEOUT_NS: Final = SECOND
_BATCH: Final = 4
_FIRST_REPLIES: Final = (b"+ACK", b"-NAK", b"+ACK", b"", b"+TERM", b'-NAK {"delay":400000000}', b"+WPI")
"""The replies to first deliveries, in turn. An empty reply is not sent. Every redelivery is acknowledged."""


@final
class VariedStream:
    """A client that creates a stream, and then publishes and sends API requests without waiting for responses."""

    def __init__(self, app: Application, action: Vary, number: int) -> None:
        self.up = False
        self._app = app
        self._action = action
        self._session = app.create_session(action.client, lambda: None, number)
        self._readers = [_Reader(app, action, index, number + index + 1) for index in range(len(action.consumers))]
        self._count = 0
        self._requests = 0
        self._last_seq: Seq = 0
        self._since = 0
        self._said = sha256()
        self._stopped = False

    def start(self) -> None:
        """Connect to a server, and create the stream if it does not exist."""
        self.up = True
        self._since = self._app.world.now
        self._session.connect_with_retries()
        body = msgspec.json.encode(self._action.whole_config())
        if self._count:  # An update may have changed the configuration before the client crashed.
            self._start_readers_and_publishing()
        else:
            _request_until_success(
                self._session, f"STREAM.CREATE.{self._action.stream}", body, self._start_readers_and_publishing
            )

    def stop(self) -> None:
        """Stop publishing, and record a digest of the responses. The consumers keep running."""
        self._stopped = True
        about, said = f"messages to {self._action.stream}", self._said.hexdigest()[:16]
        self._app.history.add(VectorPlayed(self._app.world.now, self._action.client, about, self._since, said))

    def crash(self) -> None:
        """Crash the client and its consumers' clients."""
        self.up = False
        for session in (self._session, *(reader.session for reader in self._readers)):
            session.crash()

    def _start_readers_and_publishing(self) -> None:
        for reader in self._readers:
            reader.session.connect_with_retries()
        self._send_next_msg_and_requests()

    def _send_next_msg_and_requests(self) -> None:
        action = self._action
        if self._stopped or self._count == action.count:
            return
        if self._session.is_connected_and_subscribed:
            self._publish_next_message()
            self._count += 1
            # The requests are spread evenly between the messages.
            while self._requests < self._count * (len(action.requests) + 1) // (action.count + 1):
                subject, body = action.requests[self._requests]
                self._requests += 1
                self._send_request(f"$JS.API.{subject}", msgspec.json.encode(body) if body else b"")
        self._session.call_later(
            action.every_ms * MILLISECOND if self._session.is_connected_and_subscribed else RETRY_NS,
            self._send_next_msg_and_requests,
        )

    def _publish_next_message(self) -> None:
        action = self._action
        turn, index = divmod(self._count, len(action.headers) or 1)
        own = action.headers[index] if action.headers else {}
        fields = [
            (name.encode(), value.replace("{turn}", str(turn)).replace("{last}", str(self._last_seq)).encode())
            for name, value in own.items()
        ]
        payload = b"" if "Nats-Incr" in own else b"v%d" % self._count + b"." * (self._count % 5 * action.padding)
        subject = f"{action.stream.lower()}.{self._count % action.keys}"
        self._send_request(subject, payload, headers.build(b"", fields) if fields else b"")

    def _send_request(self, subject: str, payload: bytes, block: bytes = b"") -> None:
        self._session.request(
            subject.encode(), payload, self._record_reply_or_switch_server, timeout_ns=_TIMEOUT_NS, headers=block
        )

    def _record_reply_or_switch_server(self, answer: Answer) -> None:
        if isinstance(answer, MsgReceived):
            self._said.update(answer.headers + answer.payload)
            if answer.payload.startswith(b'{"stream"'):
                self._last_seq = read_response(answer.payload).seq
        elif answer is NoAnswer.TIMED_OUT and not self._action.config.get("no_ack"):
            self._session.switch_to_next_server()


@final
class _Reader:
    """A client that creates one push or pull consumer, and replies to its deliveries in every possible way."""

    def __init__(self, app: Application, action: Vary, index: int, number: int) -> None:
        self.session = app.create_session(action.client, self._subscribe_and_start_consuming, number)
        self.session.make_inbox_unique(index)
        self._config = action.consumers[index]
        self._stream = action.stream
        self._name = f"{action.stream}.{self._config.get('name', '')}"
        self._inbox = b""
        self._pin = ""
        self._connections = 0
        self._is_created = False

    def _subscribe_and_start_consuming(self) -> None:
        self._connections += 1
        subject, queue = (str(self._config.get(name, "")).encode() for name in ("deliver_subject", "deliver_group"))
        self._inbox = self.session.replace_subscription(self._on_message, subject, queue)
        if not self._is_created:
            self._is_created = True
            body = msgspec.json.encode({"stream_name": self._stream, "config": self._config})
            _request_until_success(self.session, f"CONSUMER.CREATE.{self._name}", body, self._send_pull_request)
        self._pull_every_second(self._connections)

    def _pull_every_second(self, connection: int) -> None:
        """Pull once a second, so that a lost pull request does not stop the client."""
        if connection == self._connections and "deliver_subject" not in self._config:
            self._send_pull_request()
            self.session.call_later(_TIMEOUT_NS, partial(self._pull_every_second, connection))

    def _send_pull_request(self, batch: int = _BATCH) -> None:
        if "deliver_subject" in self._config:
            return
        request: dict[str, object] = {"batch": batch, "expires": _TIMEOUT_NS}
        if isinstance(groups := self._config.get("priority_groups"), list) and groups:
            request |= {"group": groups[0], "id": self._pin} if self._pin else {"group": groups[0]}
        subject = f"$JS.API.CONSUMER.MSG.NEXT.{self._name}".encode()
        self.session.publish(subject, msgspec.json.encode(request), self._inbox)

    def _on_message(self, message: MsgReceived) -> None:
        self._pin = (headers.get(message.headers, b"Nats-Pin-Id") or b"").decode()
        if not message.reply.startswith(ACK_PREFIX):
            flow = message.reply or headers.get(message.headers, b"Nats-Consumer-Stalled")
            names = b"Nats-Last-Consumer", b"Nats-Last-Stream"
            if flow:
                fields = [(name, headers.get(message.headers, name) or b"0") for name in names]
                self.session.publish(flow, b"", b"", headers.build(b"", fields))
            return
        delivery, seq, _ = parse_ack_count_and_seqs(message.reply)
        reply = _FIRST_REPLIES[seq % len(_FIRST_REPLIES)] if delivery == 1 else b"+ACK"
        if reply:
            self.session.publish(message.reply, reply)
        if delivery == 1:
            self._send_pull_request(1)


def _request_until_success(session: Session, request: str, body: bytes, done: Callable[[], None]) -> None:
    """Send an API request, and retry it until it succeeds."""

    def answered(answer: Answer) -> None:
        if isinstance(answer, MsgReceived) and not no_responders(answer) and b'"error"' not in answer.payload:
            done()
            return
        if answer is NoAnswer.TIMED_OUT:
            session.switch_to_next_server()
        session.call_later(RETRY_NS, partial(_request_until_success, session, request, body, done))

    session.request(f"$JS.API.{request}".encode(), body, answered, timeout_ns=_TIMEOUT_NS)
