"""A stream with inaccessible files goes offline alone, and stays unchanged until they are accessible again."""

import pytest

from refjs.core.storage.memory import MemoryDisk
from refjs.core.types.log_line import Level
from refjs.core.wire import client as wire
from refjs.testing.virtual import VirtualClient, VirtualServer
from tests.support.failing_disk import FailingDisk
from tests.support.virtual_api import ask, connect

REASON = "its files may not be read and written"
OFFLINE = {"code": 500, "err_code": 10194, "description": f"stream is offline: {REASON}"}
A = {"name": "A", "subjects": ["a"]}
REQUESTS = {
    "STREAM.INFO.A": None,
    "STREAM.CREATE.A": A,
    "STREAM.UPDATE.A": A | {"max_msgs": 1},
    "STREAM.PURGE.A": None,
    "STREAM.DELETE.A": None,
    "STREAM.MSG.GET.A": {"seq": 1},
    "CONSUMER.INFO.A.C": None,
    "CONSUMER.CREATE.A.D": {"stream_name": "A", "config": {"name": "D"}},
}


def _filled(server: VirtualServer) -> VirtualClient:
    """Create the streams A and B, each with two messages and a consumer."""
    client = connect(server)
    for name in ("A", "B"):
        subject = name.lower()
        ask(client, f"STREAM.CREATE.{name}", {"name": name, "subjects": [subject]})
        ask(client, f"CONSUMER.CREATE.{name}.C", {"stream_name": name, "config": {"name": "C", "durable_name": "C"}})
        client.send(wire.pub(subject.encode(), b"1") + wire.pub(subject.encode(), b"2"))
    return client


def _messages(client: VirtualClient, stream: str) -> object:
    state = ask(client, f"STREAM.INFO.{stream}")["state"]
    assert isinstance(state, dict)
    return state["messages"]


@pytest.mark.req("STR-INF-015", "ERR-10194", "EVT-MON-007")
def test_inaccessible_stream_is_offline_while_others_are_served() -> None:
    """Other streams are served. Each request for this one gets the reason, and it later returns unchanged."""
    files = MemoryDisk()
    _filled(VirtualServer(disk=files))
    (hidden, *_) = files.list("streams/$G/A")
    before = {name: files.read(name) for name in files.list("streams/$G/A")}
    disk = FailingDisk(files)
    disk.hidden = hidden.rpartition("/")[0]

    server = VirtualServer(disk=disk)
    client = connect(server)
    (line,) = [line.text for line in server.log if line.level is Level.ERROR]
    assert line == f"JetStream stream 'A' is offline: read {hidden}: permission denied"
    assert {endpoint: ask(client, endpoint, body).get("error") for endpoint, body in REQUESTS.items()} == dict.fromkeys(
        REQUESTS, OFFLINE
    )
    listed = ask(client, "STREAM.LIST")
    assert (listed["missing"], listed["offline"]) == (["A"], {"A": REASON})
    for query in ({}, {"account": "$G", "stream": "A"}):
        health = server.broker.page("healthz", query, server.now)
        assert health is not None
        assert (health.status, "$G > A' could not be recovered" in health.text.replace("\\u003e", ">")) == (503, True)
    client.send(wire.pub(b"a", b"3") + wire.pub(b"b", b"3"))
    assert _messages(client, "B") == 3

    assert {name: files.read(name) for name in files.list("streams/$G/A")} == before
    client = connect(VirtualServer(disk=files))
    assert (_messages(client, "A"), _messages(client, "B")) == (2, 3)
    assert "error" not in ask(client, "CONSUMER.INFO.A.C")
