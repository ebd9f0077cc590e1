"""A failed disk write disables only JetStream, and loses nothing that was acknowledged."""

import json

import pytest

from refjs.core.engine.events import DiskFailed
from refjs.core.storage.memory import MemoryDisk
from refjs.core.types.log_line import Level
from refjs.core.types.units import SECOND
from refjs.core.wire import client as wire
from refjs.testing.virtual import VirtualClient, VirtualServer
from tests.support.failing_disk import FailingDisk


def _client(server: VirtualServer) -> VirtualClient:
    client = server.connect()
    client.send(b'CONNECT {"verbose":false}\r\nSUB i 1\r\n')
    client.receive()
    return client


def _ask(client: VirtualClient, subject: bytes, body: object) -> bytes:
    client.send(wire.pub(subject, json.dumps(body).encode(), b"i"))
    return client.receive()


CONSUMER = {"stream_name": "S", "config": {"name": "C", "durable_name": "C", "ack_policy": "explicit"}}


@pytest.mark.req("STR-SEQ-004", "EVT-MON-007")
@pytest.mark.parametrize(
    ("subject", "body"),
    [
        pytest.param(b"s", 3, id="publish"),
        pytest.param(b"$JS.API.STREAM.CREATE.T", {"name": "T", "subjects": ["t"]}, id="create a stream"),
        pytest.param(b"$JS.API.STREAM.DELETE.S", {}, id="delete a stream"),
        pytest.param(b"$JS.API.CONSUMER.CREATE.S.C", CONSUMER, id="create a consumer"),
        pytest.param(b"$JS.API.STREAM.MSG.DELETE.S", {"seq": 1}, id="erase a message"),
    ],
)
def test_failed_write_disables_jetstream_but_not_core_nats(subject: bytes, body: object) -> None:
    """A failed write is not acknowledged, core NATS continues, and a restart with free space recovers everything."""
    disk = FailingDisk(MemoryDisk())
    server = VirtualServer(disk=disk)
    client = _client(server)
    _ask(client, b"$JS.API.STREAM.CREATE.S", {"name": "S", "subjects": ["s"]})
    assert [b'"seq":%d' % number in _ask(client, b"s", number) for number in (1, 2)] == [True, True]

    disk.left = 0
    assert _ask(client, subject, body) == b""
    client.send(b"SUB x 9\r\nPUB x 2\r\nhi\r\n")
    assert client.receive() == b"MSG x 9 2\r\nhi\r\n"
    assert [line.text for line in server.log if line.level is Level.ERROR and "no space left" in line.text]
    for query in ({}, {"js-enabled-only": "1"}):
        health = server.broker.page("healthz", query, server.now)
        assert health is not None
        assert (health.status, "no space left" in health.text) == (503, True)
    health = server.broker.page("healthz", {"js-server-only": "1"}, server.now)
    assert health is not None
    assert health.status == 200

    disk.left = -1
    server.restart()
    client = _client(server)
    assert b'"data":"Mg=="' in _ask(client, b"$JS.API.STREAM.MSG.GET.S", {"seq": 2})
    assert b'"seq":3' in _ask(client, b"s", 3)


@pytest.mark.req("EVT-ADV-016")
def test_failed_write_is_logged_but_publishes_no_advisory() -> None:
    """A failed write is not acknowledged. It is logged without an advisory, and core NATS continues."""
    disk = FailingDisk(MemoryDisk())
    server = VirtualServer(disk=disk)
    client = server.connect()
    client.send(b'CONNECT {"verbose":false}\r\nSUB in 1\r\nSUB $JS.EVENT.> 2\r\nSUB plain 3\r\n')
    config = b'{"name":"S","subjects":["s"],"storage":"file"}'
    client.send(b"PUB $JS.API.STREAM.CREATE.S in %d\r\n%b\r\nPUB s in 2\r\nhi\r\n" % (len(config), config))
    assert client.receive().endswith(b'{"stream":"S","seq":1}\r\n')

    disk.left = 0
    client.send(b"PUB s in 2\r\nhi\r\n")
    client.send(b"PUB plain 2\r\nhi\r\n")
    assert client.receive() == b"MSG plain 3 2\r\nhi\r\n"
    assert any("no space left on device" in line.text for line in server.log if line.level is Level.ERROR)


@pytest.mark.req("STR-SEQ-004", "EVT-MON-007")
def test_failed_fsync_disables_jetstream_but_not_core_nats() -> None:
    """A failed sync of acknowledged data disables JetStream and logs the reason once. Core NATS continues."""
    server = VirtualServer()
    client = _client(server)
    _ask(client, b"$JS.API.STREAM.CREATE.S", {"name": "S", "subjects": ["s"]})
    for _ in range(2):
        server.turn(DiskFailed("sync log: input/output error"))
    assert _ask(client, b"s", 1) == b""
    client.send(b"SUB x 9\r\nPUB x 2\r\nhi\r\n")
    assert client.receive() == b"MSG x 9 2\r\nhi\r\n"
    server.advance(600 * SECOND)
    assert [line.text.count("input/output error") for line in server.log if line.level is Level.ERROR] == [1]
    health = server.broker.page("healthz", {}, server.now)
    assert health is not None
    assert (health.status, "input/output error" in health.text) == (503, True)
