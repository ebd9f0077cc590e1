"""Batched direct get requests, and how much of their responses is sent at once."""

import pytest

from refjs.core.types.units import MILLISECOND
from refjs.core.wire import client as wire
from refjs.testing.virtual import VirtualClient, VirtualServer
from tests.support.virtual_api import ask, connect, received


def _readers() -> tuple[VirtualServer, VirtualClient]:
    """Return the client of three inboxes. Another client has requested a 9 MB stream for each, in one write."""
    server = VirtualServer()
    client = connect(server)
    ask(client, "STREAM.CREATE.S", {"name": "S", "subjects": ["s"], "allow_direct": True})
    client.send(wire.pub(b"s", bytes(1_000_000)) * 9)
    server.finishes_work = False
    inboxes = (b"in.2", b"in.3", b"in.4")
    client.send(b"".join([wire.sub(inbox, inbox[-1:]) for inbox in inboxes]))
    requests = [wire.pub(b"$JS.API.DIRECT.GET.S", b'{"seq":1,"batch":9}', inbox) for inbox in inboxes]
    connect(server).send(b"".join(requests))  # The later input of that client waits for the replies.
    return server, client


@pytest.mark.req("STR-DIR-006")
def test_large_responses_take_several_turns() -> None:
    """A turn sends 4 MiB. The rest of a response follows if its inbox still has interest."""
    server, client = _readers()
    assert [message.subject for message in received(client)] == [b"in.2"] * 5
    client.send(wire.unsub(b"3"))
    server.advance(MILLISECOND)
    assert sorted(message.subject for message in received(client)) == [b"in.2"] * 5 + [b"in.4"] * 10


@pytest.mark.req("STR-DEL-001", "STR-DIR-006")
def test_queued_requests_are_dropped_when_the_stream_is_deleted() -> None:
    """A request that is queued when the stream is deleted gets no response, and no lost message is logged."""
    server, client = _readers()
    client.receive()
    ask(client, "STREAM.DELETE.S")
    server.advance(MILLISECOND)
    assert received(client) == []
    assert server.log == []


@pytest.mark.req("STR-DIR-008")
def test_negative_batch_gets_only_the_end_of_batch_status() -> None:
    """A negative batch requests no message, so the response is the same for an empty and a non-empty stream."""
    server = VirtualServer()
    client = connect(server)
    ask(client, "STREAM.CREATE.S", {"name": "S", "subjects": ["s"], "allow_direct": True})
    client.send(wire.sub(b"in", b"9"))
    for _ in range(2):
        client.send(wire.pub(b"$JS.API.DIRECT.GET.S", b'{"seq":1,"batch":-1}', b"in"))
        (answer,) = received(client)
        assert answer.headers.startswith(b"NATS/1.0 204 EOB\r\n")
        client.send(wire.pub(b"s", b"x"))
