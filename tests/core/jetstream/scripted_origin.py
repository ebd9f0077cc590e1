"""A client that plays the origin of a mirror or source."""

import json
import re
from typing import Any, Final

from refjs.core.engine.events import DeadlineReached
from refjs.core.types.message import Message
from refjs.core.types.units import MILLISECOND
from refjs.core.wire import headers
from refjs.core.wire.client import ClientParser, MsgReceived
from refjs.testing.virtual import VirtualClient, VirtualServer

CONNECT: Final = b'CONNECT {"headers":true,"verbose":false}\r\n'
ELSEWHERE: Final = {"api": "FAKE.API", "deliver": ""}


class Origin:
    """A client that acts as the origin O, together with the server on which stream M copies it."""

    def __init__(self, **config: Any) -> None:  # noqa: ANN401 - fields of a configuration
        self.server = VirtualServer()
        self.owner = self.connect(b"SUB r 1")
        self.client = self.connect(b"SUB FAKE.API.> 1")
        self.asked: list[MsgReceived] = []
        self.deliver = b""
        self.created = 1_000
        """The time from which the origin's messages count."""
        self.configure("CREATE", **(config or {"mirror": {"name": "O", "external": ELSEWHERE}}))

    def connect(self, *lines: bytes) -> VirtualClient:
        client = self.server.connect()
        client.send(CONNECT + b"".join(line + b"\r\n" for line in lines))
        client.receive()
        return client

    def configure(self, action: str, **config: Any) -> dict[str, Any]:  # noqa: ANN401 - fields of a configuration
        return self.api(f"STREAM.{action}.M", {"name": "M", **config} if action != "DELETE" else {})

    def api(self, endpoint: str, body: dict[str, Any]) -> dict[str, Any]:
        """Send an API request and return the response."""
        text = json.dumps(body).encode()
        self.owner.send(b"PUB $JS.API.%b r %d\r\n%b\r\n" % (endpoint.encode(), len(text), text))
        received = ClientParser().feed(self.owner.receive())
        answer: dict[str, Any] = json.loads(next(m.payload for m in received if isinstance(m, MsgReceived)))
        return answer

    def wait(self, milliseconds: int = 0) -> list[MsgReceived]:
        """Advance the clock, and return the requests that the origin received."""
        self.server.advance(milliseconds * MILLISECOND)
        received = ClientParser().feed(self.client.receive())
        return [message for message in received if isinstance(message, MsgReceived)]

    def answer(self, request: MsgReceived, identity: bytes = b"id-1", **more: Any) -> None:  # noqa: ANN401
        """Respond to a consumer create request with success or an error."""
        found = re.search(rb'"deliver_subject":"([^"]+)"', request.payload)
        self.deliver = found[1] if found else self.deliver
        body = json.dumps({"name": "C-1", "num_pending": 3, "delivered": {"consumer_seq": 0}, **more}).encode()
        self.send(request.reply, b"", headers.build(b"", [(b"Nats-Stream-Identity", identity)]), body)

    def refuse(self, request: MsgReceived, code: int, text: str) -> None:
        """Answer a request with an error."""
        self.answer(request, error={"code": 400, "err_code": code, "description": text})

    def deliver_message(self, seq: int, consumer_seq: int, subject: bytes = b"o.a") -> None:
        """Send a message of the origin."""
        reply = b"$JS.ACK.O.C-1.1.%d.%d.%d.0" % (seq, consumer_seq, self.created + seq % 1_000)
        engine = self.server.broker.engine  # A client may not publish with this reply subject.
        message = Message(subject, reply, 0, b"x")
        message.target = self.deliver
        engine.router.queue_server_message(engine.accounts.default, message)
        self.server.turn(DeadlineReached())

    def send(self, subject: bytes, reply: bytes, block: bytes, body: bytes) -> None:
        sizes = b"%d %d" % (len(block), len(block) + len(body)) if block else b"%d" % len(body)
        verb = b"HPUB" if block else b"PUB"
        self.client.send(b"%b %b %b %b\r\n%b%b\r\n" % (verb, subject, reply, sizes, block, body))

    def read_directly(self, stream: bytes, seq: int) -> bytes:
        """Return the name of the stream that answered a direct get, or nothing if it lacks the message."""
        body = b'{"seq":%d}' % seq
        self.owner.send(b"PUB $JS.API.DIRECT.GET.%b r %d\r\n%b\r\n" % (stream, len(body), body))
        (answer,) = (each for each in ClientParser().feed(self.owner.receive()) if isinstance(each, MsgReceived))
        return headers.get(answer.headers, b"Nats-Stream") or b""

    def stored(self) -> list[int]:
        """Return the sequences that M has."""
        assert self.server.broker.jetstream is not None
        store = self.server.broker.jetstream.streams["$G"].hosts["M"].replica.stream.store
        return [message.seq for message in store.messages()]
