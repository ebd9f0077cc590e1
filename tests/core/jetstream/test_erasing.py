"""A removed message does not stay in memory, whatever the reason for its removal."""

import json
import sys
from collections.abc import Callable
from typing import Final

import pytest

from refjs.core.storage.memory import MemoryDisk
from refjs.core.types.units import SECOND
from refjs.core.wire import client as wire
from refjs.core.wire import headers
from refjs.testing.virtual import VirtualClient, VirtualServer
from tests.support.virtual_api import ask, connect

SECRET: Final = b"the secret of somebody who wants to be forgotten"


def _ask(client: VirtualClient, endpoint: str, **body: object) -> None:
    client.send(wire.pub(f"$JS.API.{endpoint}".encode(), json.dumps(body).encode(), b"answer"))


def _roll_up(client: VirtualClient) -> None:
    client.send(wire.hpub(b"s.a", headers.build(b"", [(b"Nats-Rollup", b"sub")]), b""))


WAYS: Final[dict[str, Callable[[VirtualServer, VirtualClient], None]]] = {
    "delete": lambda _, client: _ask(client, "STREAM.MSG.DELETE.S", seq=2),
    "delete without erasing": lambda _, client: _ask(client, "STREAM.MSG.DELETE.S", seq=2, no_erase=True),
    "purge": lambda _, client: _ask(client, "STREAM.PURGE.S"),
    "purge of a subject": lambda _, client: _ask(client, "STREAM.PURGE.S", filter="s.a"),
    "purge up to a sequence": lambda _, client: _ask(client, "STREAM.PURGE.S", seq=3),
    "purge but for the newest": lambda _, client: _ask(client, "STREAM.PURGE.S", keep=1),
    "rollup": lambda _, client: _roll_up(client),
    "age": lambda server, _: server.advance(61 * SECOND),
    "limits": lambda _, client: client.send(wire.pub(b"s.c", b"x") * 4),
    "acknowledgement": lambda _, client: client.send(wire.pub(b"$JS.ACK.S.C.1.2.2.1.0", b"")),
    "end of the stream": lambda _, client: _ask(client, "STREAM.DELETE.S"),
}


@pytest.mark.parametrize("way", WAYS)
@pytest.mark.parametrize("storage", ["memory", "file"])
@pytest.mark.req("STR-MDEL-001", "STR-PRG-002")
def test_removed_message_body_is_released_from_memory(way: str, storage: str) -> None:
    """Nothing refers to the body of a removed message, even if a consumer had the message pending."""
    server = VirtualServer()
    client = server.connect()
    client.send(wire.connect(b'{"verbose":false,"pedantic":false,"headers":true}') + wire.sub(b"answer", b"1"))
    client.send(wire.sub(b"pulled", b"2"))
    config = {"name": "S", "subjects": ["s.*"], "storage": storage, "max_age": 60 * SECOND, "max_msgs": 4}
    retention = "interest" if way == "acknowledgement" else "limits"
    _ask(client, "STREAM.CREATE.S", **config, allow_rollup_hdrs=True, retention=retention)
    consumer = {"durable_name": "C", "ack_policy": "explicit"}
    _ask(client, "CONSUMER.CREATE.S.C", stream_name="S", config=consumer)
    client.send(wire.pub(b"s.b", b"x") + wire.pub(b"s.a", SECRET) + wire.pub(b"s.b", b"x"))
    client.send(wire.pub(b"$JS.API.CONSUMER.MSG.NEXT.S.C", b'{"batch":2}', b"pulled"))

    assert server.broker.jetstream is not None
    (streams,) = server.broker.jetstream.streams.values()
    message = streams.hosts["S"].replica.stream.store.get(2)
    assert message is not None
    body = message.body
    assert body == SECRET
    del message
    alone = object()
    known = sys.getrefcount(alone)
    assert sys.getrefcount(body) > known
    WAYS[way](server, client)
    client.send(wire.PING)
    assert sys.getrefcount(body) == known


@pytest.mark.req("STR-DEL-001")
def test_deleted_stream_leaves_no_message_data_on_disk() -> None:
    """Only the stream's configuration may remain, in the metadata log, until that log is compacted."""
    disk = MemoryDisk()
    client = connect(VirtualServer(disk=disk))
    ask(client, "STREAM.CREATE.S", {"name": "S", "subjects": ["s.>"], "description": "DESCRIPTION"})
    client.send(wire.pub(b"s.SUBJECT", b"BODY"))
    assert ask(client, "STREAM.DELETE.S")["success"]

    everything = b"".join(disk.read(name) for name in disk.list(""))
    assert [word in everything for word in (b"SUBJECT", b"BODY", b"DESCRIPTION")] == [False, False, True]
