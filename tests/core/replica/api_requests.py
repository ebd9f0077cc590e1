"""Sends a request to a standalone server."""

import json

from refjs.core.wire import client as wire
from refjs.core.wire.client import ClientParser, MsgReceived
from refjs.testing.virtual import VirtualServer


def request(server: VirtualServer, subject: bytes, body: object = None) -> dict[str, object]:
    """Return the one JSON answer to a request."""
    client = server.connect()
    payload = b"" if body is None else json.dumps(body).encode()
    client.send(wire.connect(b'{"verbose":false,"pedantic":false}') + wire.sub(b"inbox", b"1"))
    client.send(wire.pub(subject, payload, b"inbox"))
    events = ClientParser().feed(client.receive())
    (answer,) = [event for event in events if isinstance(event, MsgReceived)]
    found: dict[str, object] = json.loads(answer.payload)
    client.close()
    return found
