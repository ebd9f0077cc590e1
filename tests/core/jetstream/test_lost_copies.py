"""A mirror or a source with one replica requests a damaged message from its origin again (STR-SRC-016)."""

import json
from typing import Any, Final

import pytest

from refjs.core.storage.memory import MemoryDisk
from refjs.core.types.units import SECOND
from refjs.core.wire import headers
from refjs.testing.virtual import VirtualServer
from tests.core.replica.api_requests import request
from tests.support.cluster_net import Client, ClusterNet, cluster

pytestmark = pytest.mark.req("STR-SRC-016")

COPIES: Final[dict[str, dict[str, Any]]] = {"mirror": {"mirror": {"name": "O"}}, "source": {"sources": [{"name": "O"}]}}
PAYLOADS: Final = [b"<payload %d>" % number for number in range(1, 6)]


def damage(disk: MemoryDisk, payload: bytes) -> None:
    """Overwrite every copy of a payload in the files of the stream C."""
    for name in [name for name in disk.list("") if "/C-" in name]:
        disk.replace(name, disk.read(name).replace(payload, b"?" * len(payload)))


def start_with_damaged_copy(kind: str, *seqs: int) -> tuple[ClusterNet, Client]:
    """Return a cluster whose single-replica copy C has restarted with damaged messages, and a client."""
    net = cluster()
    client = net.connect("n1")
    client.api("STREAM.CREATE.O", {"name": "O", "num_replicas": 3})
    server = client.api("STREAM.CREATE.C", {"name": "C", **COPIES[kind]})["cluster"]["leader"]
    for payload in PAYLOADS:
        client.request("O", payload, headers.build(b"", [(b"Colour", b"red")]))
    net.run(20 * SECOND)  # The copy writes its checkpoints.
    net.stop(server)
    for seq in seqs:
        damage(net.disks[server], PAYLOADS[seq - 1])
    net.start_server_with_routes(server)
    net.run(10 * SECOND)
    return net, net.connect(server)


def consume(net: ClusterNet, client: Client, seconds: int = 1) -> list[bytes]:
    client.sub("out")
    config = {"ack_policy": "none", "deliver_subject": "out"}
    client.api("CONSUMER.CREATE.C", {"stream_name": "C", "config": config})
    net.run(seconds * SECOND)
    return client.take()


@pytest.mark.parametrize("seqs", [(1,), (2, 3), (5,)], ids=["first", "middle", "last"])
@pytest.mark.parametrize("kind", COPIES)
def test_consumer_waits_for_a_damaged_copy_to_be_restored(kind: str, seqs: tuple[int, ...]) -> None:
    """The restored messages are the same as before, and survive a restart after the origin has lost them."""
    net, client = start_with_damaged_copy(kind, *seqs)
    assert consume(net, client) == PAYLOADS
    assert len([line for _, line in net.lines if "restored from its origin" in line.text]) == len(seqs)
    client.api("STREAM.PURGE.O")
    net.restart(client.server)
    net.run(10 * SECOND)
    assert consume(net, net.connect(client.server)) == PAYLOADS
    net.check()


@pytest.mark.parametrize("kind", COPIES)
def test_copy_is_reported_lost_if_the_origin_has_another_message_or_none(kind: str) -> None:
    """The new origin has a message of the same size at sequence 1, and none at sequence 2."""
    net, client = start_with_damaged_copy(kind, 1, 2)
    client.api("STREAM.DELETE.O")
    client.api("STREAM.CREATE.O", {"name": "O"})
    client.request("O", b"<payload x>", headers.build(b"", [(b"Colour", b"red")]))
    assert consume(net, client)[:3] == PAYLOADS[2:]
    assert client.api("STREAM.INFO.C")["state"]["lost"]["msgs"] == [1, 2]


def test_consumer_moves_on_if_the_origin_stays_unavailable() -> None:
    """Two servers are down, so the origin has no leader."""
    net, client = start_with_damaged_copy("mirror", 2)
    client.api("CONSUMER.CREATE.C.D", {"stream_name": "C", "config": {"durable_name": "D"}})
    for name in net.names:
        if name != client.server:
            net.stop(name)
    net.run(10 * SECOND)
    client.sub("out")
    client.pub("$JS.API.CONSUMER.MSG.NEXT.C.D", json.dumps({"batch": 5}).encode(), "out")
    net.run(5 * SECOND)
    assert client.take() == PAYLOADS[:1]
    net.run(30 * SECOND)
    assert client.take() == PAYLOADS[2:]


@pytest.mark.parametrize("kind", COPIES)
def test_standalone_copy_is_restored_and_can_be_erased(kind: str) -> None:
    """The first get finds the damage. A secure delete also overwrites what is left of the damaged record."""
    disk = MemoryDisk()
    server = VirtualServer(disk=disk)
    request(server, b"$JS.API.STREAM.CREATE.O", {"name": "O"})
    request(server, b"$JS.API.STREAM.CREATE.C", {"name": "C", **COPIES[kind]})
    for number in range(1, 4):
        request(server, b"O", f"secret {number}, <payload {number}>")
    server.advance(20 * SECOND)
    intact = request(server, b"$JS.API.STREAM.MSG.GET.C", {"seq": 2})
    damage(disk, PAYLOADS[1])
    server.restart()
    assert "error" in request(server, b"$JS.API.STREAM.MSG.GET.C", {"seq": 2})
    server.advance(SECOND)
    request(server, b"$JS.API.STREAM.DELETE.O")
    server.restart()
    assert request(server, b"$JS.API.STREAM.MSG.GET.C", {"seq": 2}) == intact
    assert request(server, b"$JS.API.STREAM.MSG.DELETE.C", {"seq": 2})["success"]
    assert not [name for name in disk.list("") if "/C-" in name and b"secret 2" in disk.read(name)]
