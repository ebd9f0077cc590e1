"""A client that publishes to its own stream using message TTLs, counters, schedules and fast batches.

No checker predicts the effects of TTLs, counters, schedules or fast batches, but all replicas must still agree on the
stream's state.
"""

from collections import deque
from functools import partial
from hashlib import sha256
from typing import Final, final

import msgspec

from refjs.core.types.units import MILLISECOND, Seq
from refjs.core.wire import headers
from refjs.core.wire.client import MsgReceived
from sim.clients.application import API_TIMEOUT_NS, RETRY_NS, Application
from sim.clients.session import Answer, NoAnswer, no_responders
from sim.histories.records import Erased, VectorPlayed
from sim.plans.actions import Send

_BATCH: Final = 5
_FLOW: Final = 2
"""The number of messages in a fast-ingest batch that the server confirms with each acknowledgement."""
_FIRST, _NEXT, _LAST = 0, 1, 2
_SECRETS_KEPT: Final = 4
"""The number of recent messages that the secure-erase test leaves unerased while publishing continues.

Delaying the erasure gives each message time to leave the server's in-memory cache. When publishing ends, the client
erases the remaining test messages.
"""


@final
class _Response(msgspec.Struct, frozen=True):
    """The fields of publish and delete responses that this client reads."""

    seq: Seq = 0
    success: bool = False


@final
class Sender:
    """A client that creates a stream, publishes messages one at a time, and records a digest of the responses."""

    def __init__(self, app: Application, action: Send, number: int) -> None:
        self.up = False
        self._app = app
        self._action = action
        self._session = app.create_session(action.client, self._reset_batch_and_subscribe, number)
        self._fields = [(name.encode(), value.encode()) for name, value in action.headers.items()]
        self._since = 0
        self._count = 0
        self._batch = 0
        self._position = 0  # the position of the last message in the current fast batch
        self._secrets: deque[tuple[Seq, str]] = deque()
        self._said = sha256()
        self._stopped = False

    def start(self) -> None:
        """Connect to a server, and create the stream if it does not exist."""
        self.up = True
        self._since = self._app.world.now
        self._session.connect_with_retries()
        self._create_stream()

    def stop(self) -> None:
        """Stop publishing, purge any message schedules, and record a digest of the responses."""
        self._stopped = True
        if "Nats-Schedule" in self._action.headers:
            stream = self._action.stream
            filtered = b'{"filter":"%b.*"}' % stream.lower().encode()
            self._session.request(
                f"$JS.API.STREAM.PURGE.{stream}".encode(), filtered, _discard_response, timeout_ns=API_TIMEOUT_NS
            )
        about, said = f"messages to {self._action.stream}", self._said.hexdigest()[:16]
        self._app.history.add(VectorPlayed(self._app.world.now, self._action.client, about, self._since, said))

    def crash(self) -> None:
        """Crash the client."""
        self.up = False
        self._session.crash()

    def _reset_batch_and_subscribe(self) -> None:
        """Subscribe to fast batch responses or republished messages. Each new connection starts a new batch."""
        self._position = 0
        heard = (
            f"_INBOX.{self._action.client}.fast.>" if self._action.fast else f"{self._action.stream.lower()}-again.>"
        )
        self._session.replace_subscription(self._add_response_to_digest, heard.encode())

    def _create_stream(self) -> None:
        name = self._action.stream
        usual = {"name": name, "subjects": [f"{name.lower()}.>"], "num_replicas": self._action.replicas}
        body = msgspec.json.encode(usual | self._action.config)
        subject = f"$JS.API.STREAM.CREATE.{name}".encode()
        self._session.request(subject, body, self._start_sending_or_retry_create, timeout_ns=API_TIMEOUT_NS)

    def _start_sending_or_retry_create(self, answer: Answer) -> None:
        if isinstance(answer, MsgReceived) and not no_responders(answer) and b'"error"' not in answer.payload:
            self._publish_or_erase_next()
            return
        if answer is NoAnswer.TIMED_OUT:
            self._session.switch_to_next_server()
        self._session.call_later(RETRY_NS, self._create_stream)

    def _publish_or_erase_next(self) -> None:
        is_over = self._stopped or self._count == self._action.count
        if len(self._secrets) > (0 if is_over else _SECRETS_KEPT):
            self._erase_message(*self._secrets.popleft())
        elif not is_over:
            self._publish_next_message()

    def _publish_next_message(self) -> None:
        self._count += 1
        subject = f"{self._action.stream.lower()}.{self._count % self._action.keys}".encode()
        block = headers.build(b"", self._fields) if self._fields else b""
        body = self._action.text.encode()
        if self._action.fast:
            self._session.publish(subject, body, self._advance_batch_and_build_reply(), block)
            self._schedule_next_send()
        elif self._action.erase_one_in and self._count % self._action.erase_one_in == 0:
            secret = f"secret {self._count} of {self._action.client}."
            self._session.request(
                subject,
                secret.encode(),
                partial(self._queue_acked_message_for_erase, secret),
                timeout_ns=API_TIMEOUT_NS,
            )
        else:
            self._session.request(
                subject, body, self._digest_reply_and_schedule_send, timeout_ns=API_TIMEOUT_NS, headers=block
            )

    def _queue_acked_message_for_erase(self, secret: str, answer: Answer) -> None:
        if seq := _decode_response(answer).seq:
            self._secrets.append((seq, secret))
        self._digest_reply_and_schedule_send(answer)

    def _erase_message(self, seq: Seq, secret: str) -> None:
        subject = f"$JS.API.STREAM.MSG.DELETE.{self._action.stream}".encode()
        self._session.request(
            subject, b'{"seq":%d}' % seq, partial(self._on_erase_response, secret), timeout_ns=API_TIMEOUT_NS
        )

    def _on_erase_response(self, secret: str, answer: Answer) -> None:
        if _decode_response(answer).success:
            self._app.history.add(Erased(self._app.world.now, self._action.client, secret))
        self._digest_reply_and_schedule_send(answer)

    def _advance_batch_and_build_reply(self) -> bytes:
        """Return the reply subject that encodes the next message's position in a fast batch."""
        self._batch += self._position == 0
        self._position += 1
        kind = _FIRST if self._position == 1 else _LAST if self._position == _BATCH else _NEXT
        position = f"b{self._batch}.{_FLOW}.ok.{self._position}.{kind}"
        self._position %= _BATCH
        return f"_INBOX.{self._action.client}.fast.{position}.$FI".encode()

    def _digest_reply_and_schedule_send(self, answer: Answer) -> None:
        if isinstance(answer, MsgReceived):
            self._add_response_to_digest(answer)
        elif answer is NoAnswer.TIMED_OUT:
            self._session.switch_to_next_server()
        self._schedule_next_send()

    def _add_response_to_digest(self, message: MsgReceived) -> None:
        self._said.update(message.headers + message.payload)

    def _schedule_next_send(self) -> None:
        self._session.call_later(self._action.every_ms * MILLISECOND, self._publish_or_erase_next)


def _decode_response(answer: Answer) -> _Response:
    payload = answer.payload if isinstance(answer, MsgReceived) else b""
    return msgspec.json.decode(payload or b"{}", type=_Response)


def _discard_response(answer: Answer) -> None:
    """Discard a response."""
