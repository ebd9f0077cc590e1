"""Messages published together are one entry, and nobody can tell: each is judged by itself, in its turn."""

from __future__ import annotations

import json

import pytest

from refjs.testing.virtual import VirtualClient, VirtualServer
from refjs.wire import client as wire
from tests.support.virtual_api import ask, connect, received


def _stream(**config: object) -> VirtualClient:
    """Return a client of a stream that the first message has had asked for room (``Quota.is_due``)."""
    client = connect(VirtualServer())
    ask(client, "STREAM.CREATE.S", {"name": "S", "subjects": ["s.*"], "storage": "memory", **config})
    client.send(wire.pub(b"s.first", b"x"))
    return client


def _answers(client: VirtualClient) -> list[tuple[int, int]]:
    """Return of each answer the sequence and the error it tells."""
    reported = [json.loads(message.payload) for message in received(client)]
    return [(answer.get("seq", 0), answer.get("error", {}).get("err_code", 0)) for answer in reported]


@pytest.mark.req("STR-PUB-001", "STR-PUB-002", "STR-CFG-011")
@pytest.mark.parametrize("storage", ["memory", "file"])
def test_each_message_is_judged_by_itself(storage: str) -> None:
    """One of three in a row is too large; the others are stored, and each has its own answer, in order."""
    client = _stream(max_msg_size=4, storage=storage)
    client.send(b"".join(wire.pub(b"s.a", body, b"answer") for body in (b"one", b"much too large", b"two")))
    assert _answers(client) == [(2, 0), (0, 10054), (3, 0)]


@pytest.mark.req("STR-PUB-001", "STR-EXP-002")
def test_a_message_with_headers_keeps_its_place_among_plain_ones() -> None:
    """In one read: plain, with headers, plain, and what the last expects is what has just been stored."""
    client = _stream()
    header = b"NATS/1.0\r\nNats-Expected-Last-Sequence: 3\r\n\r\n"
    plain = wire.pub(b"s.a", b"x", b"answer")
    client.send(plain + plain + b"HPUB s.b answer %d %d\r\n%bx\r\n" % (len(header), len(header) + 1, header) + plain)
    assert _answers(client) == [(2, 0), (3, 0), (4, 0), (5, 0)]


@pytest.mark.req("STR-LIM-004", "STR-RET-001", "CON-ACK-001")
@pytest.mark.parametrize("storage", ["memory", "file"])
def test_acks_and_publishes_keep_their_order(storage: str) -> None:
    """A full work queue has room for a message exactly where the ack before it made some."""
    client = _stream(retention="workqueue", max_msgs=1, discard="new", storage=storage)
    ask(client, "CONSUMER.CREATE.S.C", {"stream_name": "S", "config": {"durable_name": "C", "ack_policy": "explicit"}})
    client.send(wire.sub(b"pulled", b"2") + wire.pub(b"$JS.API.CONSUMER.MSG.NEXT.S.C", b"", b"pulled"))
    (delivery,) = received(client)
    publish = wire.pub(b"s.a", b"x", b"answer")
    client.send(publish + wire.pub(delivery.reply, b"+ACK") + publish + publish)
    assert _answers(client) == [(0, 10077), (2, 0), (0, 10077)]
