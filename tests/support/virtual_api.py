"""A client of a broker in virtual time, which sends JetStream API requests and reads the responses."""

import json

from refjs.core.wire import client as wire
from refjs.core.wire.client import ClientParser, MsgReceived
from refjs.testing.virtual import VirtualClient, VirtualServer


def connect(server: VirtualServer) -> VirtualClient:
    """Return a new client that is ready to ``ask``."""
    client = server.connect()
    client.send(wire.connect(b'{"verbose":false,"pedantic":false,"headers":true}') + wire.sub(b"answer", b"1"))
    client.receive()
    return client


def enter(server: VirtualServer, user: str, *lines: str) -> VirtualClient:
    """Return a new client that has logged in as ``user``, whose password is the same name, and has sent ``lines``."""
    client = server.connect()
    options = '"verbose":false,"headers":true,"no_responders":true'
    client.send(f'CONNECT {{{options},"user":"{user}","pass":"{user}"}}\r\n'.encode())
    client.send("".join(line + "\r\n" for line in lines).encode())
    client.receive()
    return client


def received(client: VirtualClient) -> list[MsgReceived]:
    """Return and clear the messages that have arrived."""
    return [event for event in ClientParser().feed(client.receive()) if isinstance(event, MsgReceived)]


def ask(client: VirtualClient, endpoint: str, body: object = None) -> dict[str, object]:
    """Return the API's response to a request, ignoring any other messages that have arrived."""
    payload = b"" if body is None else json.dumps(body).encode()
    client.send(wire.pub(f"$JS.API.{endpoint}".encode(), payload, b"answer"))
    (answer,) = [event for event in received(client) if event.subject == b"answer"]
    shown: dict[str, object] = json.loads(answer.payload)
    return shown
