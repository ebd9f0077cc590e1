"""Acks that arrive together share one log entry. Clients cannot tell, because later requests see their effect."""

import json

import pytest

from refjs.core.wire import client as wire
from refjs.testing.virtual import VirtualClient, VirtualServer
from tests.support.virtual_api import connect, received


def _deliveries(client: VirtualClient, retention: str, count: int) -> list[bytes]:
    """Store and deliver ``count`` messages, and return their ack subjects."""
    client.send(wire.sub(b"pulled", b"2"))
    stream = {"name": "S", "subjects": ["s"], "storage": "memory", "retention": retention}
    consumer = {"stream_name": "S", "config": {"durable_name": "C", "ack_policy": "explicit"}}
    client.send(wire.pub(b"$JS.API.STREAM.CREATE.S", json.dumps(stream).encode()))
    client.send(wire.pub(b"$JS.API.CONSUMER.CREATE.S.C", json.dumps(consumer).encode()))
    client.send(wire.pub(b"s", b"x") * count)
    client.receive()
    client.send(wire.pub(b"$JS.API.CONSUMER.MSG.NEXT.S.C", b'{"batch":%d}' % count, b"pulled"))
    return [message.reply for message in received(client) if message.reply]


@pytest.mark.req("CON-ACK-001", "CON-ACK-002")
def test_consumer_info_reflects_earlier_acks_in_the_same_read() -> None:
    """One read holds two acks, an info request, a third ack and another request. Each info counts the earlier acks."""
    client = connect(VirtualServer())
    replies = _deliveries(client, "limits", 4)
    info = wire.pub(b"$JS.API.CONSUMER.INFO.S.C", b"", b"answer")
    acks = [wire.pub(reply, b"+ACK") for reply in replies]
    client.send(acks[0] + acks[1] + acks[1] + info + acks[2] + info)
    first, second = (json.loads(message.payload) for message in received(client))
    assert (first["num_ack_pending"], first["ack_floor"]["stream_seq"]) == (2, 2)
    assert (second["num_ack_pending"], second["ack_floor"]["stream_seq"]) == (1, 3)


@pytest.mark.req("STR-RET-001", "CON-ACK-005")
def test_acked_work_queue_message_is_gone_for_the_next_request() -> None:
    """A work queue removes an acked message before the next get request, and ignores a nak that follows the ack."""
    client = connect(VirtualServer())
    replies = _deliveries(client, "workqueue", 2)
    get = wire.pub(b"$JS.API.STREAM.MSG.GET.S", b'{"seq":1}', b"answer")
    client.send(wire.pub(replies[0], b"") + wire.pub(replies[0], b"-NAK") + get)
    (answer,) = received(client)
    assert json.loads(answer.payload)["error"]["err_code"] == 10037
