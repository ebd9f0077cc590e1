"""Messages that arrive together share one log entry. Clients cannot tell, because each is checked in order."""

import json

import pytest

from refjs.core.wire import client as wire
from refjs.testing.virtual import VirtualClient, VirtualServer
from tests.support.virtual_api import ask, connect, received


def _stream(**config: object) -> VirtualClient:
    """Return a client of a stream whose first message has already triggered the quota check (``Quota.is_due``)."""
    client = connect(VirtualServer())
    ask(client, "STREAM.CREATE.S", {"name": "S", "subjects": ["s.*"], "storage": "memory", **config})
    client.send(wire.pub(b"s.first", b"x"))
    return client


def _answers(client: VirtualClient) -> list[tuple[int, int]]:
    """Return the sequence and the error code of each response."""
    reported = [json.loads(message.payload) for message in received(client)]
    return [(answer.get("seq", 0), answer.get("error", {}).get("err_code", 0)) for answer in reported]


@pytest.mark.req("STR-PUB-001", "STR-PUB-002", "STR-CFG-011")
@pytest.mark.parametrize("storage", ["memory", "file"])
def test_oversized_message_does_not_affect_others_in_the_same_read(storage: str) -> None:
    """One of three messages is too large. The others are stored, and each gets its own response, in order."""
    client = _stream(max_msg_size=4, storage=storage)
    client.send(b"".join(wire.pub(b"s.a", body, b"answer") for body in (b"one", b"much too large", b"two")))
    assert _answers(client) == [(2, 0), (0, 10054), (3, 0)]


@pytest.mark.req("STR-PUB-001", "STR-EXP-002")
def test_a_message_with_headers_keeps_its_place_among_plain_ones() -> None:
    """One read has plain messages around one with headers, whose expected sequence is the one just stored."""
    client = _stream()
    header = b"NATS/1.0\r\nNats-Expected-Last-Sequence: 3\r\n\r\n"
    plain = wire.pub(b"s.a", b"x", b"answer")
    client.send(plain + plain + b"HPUB s.b answer %d %d\r\n%bx\r\n" % (len(header), len(header) + 1, header) + plain)
    assert _answers(client) == [(2, 0), (3, 0), (4, 0), (5, 0)]


@pytest.mark.req("STR-LIM-004", "STR-RET-001", "CON-ACK-001")
@pytest.mark.parametrize("storage", ["memory", "file"])
def test_acks_and_publishes_keep_their_order(storage: str) -> None:
    """A full work queue accepts a message only directly after the ack that makes room for it."""
    client = _stream(retention="workqueue", max_msgs=1, discard="new", storage=storage)
    ask(client, "CONSUMER.CREATE.S.C", {"stream_name": "S", "config": {"durable_name": "C", "ack_policy": "explicit"}})
    client.send(wire.sub(b"pulled", b"2") + wire.pub(b"$JS.API.CONSUMER.MSG.NEXT.S.C", b"", b"pulled"))
    (delivery,) = received(client)
    publish = wire.pub(b"s.a", b"x", b"answer")
    client.send(publish + wire.pub(delivery.reply, b"+ACK") + publish + publish)
    assert _answers(client) == [(0, 10077), (2, 0), (0, 10077)]
