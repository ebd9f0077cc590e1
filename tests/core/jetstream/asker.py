"""A client that sends requests about one stream."""

import json
from typing import Any, Final

from refjs.core.wire.client import ClientParser, MsgReceived
from refjs.testing.virtual import VirtualClient, VirtualServer

CONNECT: Final = b'CONNECT {"headers":true,"verbose":false}\r\nSUB r 1\r\n'


class Asker:
    """An API client of a server in virtual time."""

    def __init__(self) -> None:
        self.server = VirtualServer()
        self.client = self.connect()

    def connect(self) -> VirtualClient:
        client = self.server.connect()
        client.send(CONNECT)
        client.receive()
        return client

    def ask(self, endpoint: str, **body: Any) -> dict[str, Any]:  # noqa: ANN401 - JSON
        """Send an API request and return the response."""
        text = json.dumps(body).encode() if body else b""
        self.client.send(b"PUB $JS.API.%b r %d\r\n%b\r\n" % (endpoint.encode(), len(text), text))
        return self.answer()

    def publish(self, subject: str, block: bytes = b"") -> dict[str, Any]:
        """Return the answer to a publish with these headers."""
        sizes = b"%d %d" % (len(block), len(block) + 1) if block else b"1"
        verb = b"HPUB" if block else b"PUB"
        self.client.send(b"%b %b r %b\r\n%bx\r\n" % (verb, subject.encode(), sizes, block))
        return self.answer()

    def answer(self) -> dict[str, Any]:
        received = ClientParser().feed(self.client.receive())
        found: dict[str, Any] = json.loads(next(each.payload for each in received if isinstance(each, MsgReceived)))
        return found

    def consume(self, name: str, **config: Any) -> dict[str, Any]:  # noqa: ANN401 - JSON
        """Create a durable consumer of S."""
        body = {"durable_name": name, "ack_policy": "explicit", **config}
        return self.ask(f"CONSUMER.CREATE.S.{name}", stream_name="S", config=body)
