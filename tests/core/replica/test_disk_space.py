"""Disk space is reclaimed after messages are removed, even if nothing is published afterwards."""

from collections.abc import Callable
from typing import Final

import pytest

from refjs.core.engine.events import DiskSynced, Effect, Received, SyncDisk
from refjs.core.storage.disk import Disk
from refjs.core.storage.memory import MemoryDisk
from refjs.core.types.units import MILLISECOND, MINUTE, SECOND
from refjs.core.wire import client as wire
from refjs.core.wire.parser import Parser
from refjs.testing.virtual import VirtualServer
from tests.support.cluster_net import cluster
from tests.support.virtual_api import ask, connect

pytestmark = pytest.mark.req("STR-LIM-013")

MIB: Final = 1 << 20
SIZE: Final = MIB // 4
COUNT: Final = 320
ONE_IN: Final = 10
CONFIG: Final = {"name": "S", "subjects": ["s.*"]}
LOSSES: Final[dict[str, tuple[str, object, int]]] = {
    "too old": ("STREAM.UPDATE.S", CONFIG | {"max_age": 10 * SECOND, "duplicate_window": SECOND}, 0),
    "too many": ("STREAM.UPDATE.S", CONFIG | {"max_msgs": 1}, 1),
    "purged": ("STREAM.PURGE.S", None, 0),
    "purged here and there": ("STREAM.PURGE.S", {"filter": "s.usual"}, COUNT // ONE_IN),
}
"""The request that removes messages, and the number of messages that remain."""


def fill(publish: Callable[[str, bytes], object]) -> None:
    for number in range(COUNT):
        publish("s.usual" if number % ONE_IN else "s.rare", bytes([number % 256]) * SIZE)


def taken(disk: Disk) -> int:
    return sum(len(disk.read(name)) for name in disk.list(""))


def bodies(server: VirtualServer) -> dict[int, bytes]:
    assert server.broker.jetstream is not None
    (streams,) = server.broker.jetstream.streams.values()
    return {message.seq: message.body for message in streams.hosts["S"].replica.stream.store.messages()}


def filled(disk: Disk) -> VirtualServer:
    server = VirtualServer(disk=disk)
    client = connect(server)
    ask(client, "STREAM.CREATE.S", CONFIG)
    fill(lambda subject, body: client.send(wire.pub(subject.encode(), body)))
    assert taken(disk) > COUNT * SIZE
    return server


@pytest.mark.parametrize("how", LOSSES)
def test_standalone_server_reclaims_space_of_removed_messages(how: str) -> None:
    """The remaining messages are intact, also after a restart."""
    endpoint, body, left = LOSSES[how]
    server = filled(disk := MemoryDisk())
    before = bodies(server)
    ask(connect(server), endpoint, body)
    server.advance(MINUTE)

    assert taken(disk) < left * SIZE + 8 * MIB
    server.restart()
    assert len(bodies(server)) == left
    assert bodies(server).items() <= before.items()


def test_reclaiming_resumes_after_a_crash() -> None:
    """Each step waits for a sync. After a crash at any step, no message is lost and the space is still reclaimed."""
    server = filled(disk := MemoryDisk())
    rare = {seq: body for seq, body in bodies(server).items() if seq % ONE_IN == 1}
    purge = Parser().feed(wire.pub(b"$JS.API.STREAM.PURGE.S", b'{"filter":"s.usual"}', b"in"))
    effects, parts = server.broker.step(Received(connect(server).conn, purge), server.now), 0
    while syncs := [effect for effect in effects if isinstance(effect, SyncDisk)]:
        parts += 1
        if parts.bit_count() == 1:
            started = VirtualServer(disk=(copy := disk.fork()), now=server.now)
            connect(started)
            assert bodies(started) == rare
            assert taken(copy) < len(rare) * SIZE + 16 * MIB
        effects = server.broker.step(DiskSynced(syncs[0].ticket), server.now)
    assert parts > 16


@pytest.mark.parametrize("how", LOSSES)
@pytest.mark.long
def test_replicas_reclaim_space_of_removed_messages(how: str) -> None:
    """The remaining messages are intact, also after a restart."""
    endpoint, body, left = LOSSES[how]
    net = cluster(size=2)
    client = net.connect("n1")
    client.api("STREAM.CREATE.S", CONFIG | {"num_replicas": 2})

    def publish(subject: str, payload: bytes) -> None:
        client.pub(subject, payload)
        net.run(10 * MILLISECOND)

    fill(publish)
    assert all(taken(disk) > COUNT * SIZE for disk in net.disks.values())
    client.api(endpoint, body | {"num_replicas": 2} if isinstance(body, dict) and "name" in body else body)
    net.run(20 * SECOND)

    assert all(taken(disk) < left * SIZE + 20 * MIB for disk in net.disks.values())
    digests = net.digests("S")
    for name in net.names:
        net.restart(name)
    net.elect("/S-")
    net.run(SECOND)
    assert net.digests("S") == digests
    assert net.connect("n2").api("STREAM.INFO.S")["state"]["messages"] == left


def test_messages_purged_during_relocation_are_reclaimed_too() -> None:
    """The segments written for the first purge are nearly unused by the time they are complete."""
    server = VirtualServer(disk=(disk := MemoryDisk()))
    client = connect(server)
    ask(client, "STREAM.CREATE.S", CONFIG)
    for number in range(COUNT):
        subject = b"s.first" if number % 5 < 3 else b"s.second" if number % 20 != 19 else b"s.kept"
        client.send(wire.pub(subject, bytes(SIZE)))

    def purge(subject: bytes) -> list[Effect]:
        asked = Parser().feed(wire.pub(b"$JS.API.STREAM.PURGE.S", b'{"filter":"%b"}' % subject, b"in"))
        return server.broker.step(Received(client.conn, asked), server.now)

    written, effects, is_purged = set(disk.list("")), purge(b"s.first"), False
    while syncs := [effect for effect in effects if isinstance(effect, SyncDisk)]:
        effects = [each for sync in syncs for each in server.broker.step(DiskSynced(sync.ticket), server.now)]
        if not is_purged and sum(len(disk.read(name)) for name in set(disk.list("")) - written) > 24 * MIB:
            effects, is_purged = [*effects, *purge(b"s.second")], True
    server.advance(MINUTE)

    assert len(bodies(server)) == COUNT // 20
    assert taken(disk) < COUNT // 20 * SIZE + 10 * MIB
