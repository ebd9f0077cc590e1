"""A simulated cluster without checkers, with which ``benchmarks.failover`` predicts the time of a failover."""

import json
from itertools import permutations
from typing import Final, assert_never, final

from refjs.core.cluster.groups.logs import META
from refjs.core.cluster.node import Node
from refjs.core.cluster.options import ClusterOptions
from refjs.core.cluster.routes.events import NodeEffect, NodeEvent, PeerLost, PeerReceived, SendPeer
from refjs.core.engine.events import (
    CheckPassword,
    CloseConnection,
    ConnectionOpened,
    DeadlineReached,
    DiskSynced,
    ReadingChanged,
    Received,
    Reload,
    Send,
    SyncDisk,
)
from refjs.core.engine.options import BrokerOptions
from refjs.core.raft.state import Role
from refjs.core.types.log_line import LogLine
from refjs.core.types.rng import Rng
from refjs.core.types.units import MILLISECOND, SECOND, ConnId, Nanos, ServerId
from refjs.core.wire import client as wire
from refjs.core.wire.parser import Parser
from sim.world.clock import Clock
from sim.world.disk import SimDisk
from sim.world.network import Network, full_mesh
from sim.world.server import Arrival, Machine, Server
from sim.world.setup import Weather
from sim.world.world import NEVER, World

_TIMEOUT_SECONDS: Final = 120
_CONN: Final = ConnId(1)


@final
class Member(Machine[NodeEvent]):
    """Runs a node on a simulated server, with one directly attached client."""

    def __init__(self, large_cluster: LargeCluster, server: Server[NodeEvent], seed: int) -> None:
        self.node: Node | None = None
        self._large_cluster = large_cluster
        self._server = server
        self._seed = seed
        self._parser = Parser()
        self._inbox = f"answers.{server.name}".encode()

    def boot(self, now: Nanos) -> None:
        me = ServerId(self._server.name)
        options = BrokerOptions(server_name=me, server_id=me, cluster_name="crowd")
        cluster = ClusterOptions(me, [ServerId(name) for name in self._large_cluster.names])
        self.node = Node(options, cluster, disk=self._server.disk, now=now, seed=self._seed)

    def step(self, event: NodeEvent, now: Nanos) -> None:
        assert self.node is not None
        for effect in self.node.step(event, now):
            self._perform_effect(effect)

    def next_deadline(self) -> Nanos:
        return NEVER if self.node is None else self.node.next_deadline()

    def deadline(self) -> NodeEvent:
        return DeadlineReached()

    def stopped(self, *, power: bool) -> None:
        del power
        self.node = None

    def _perform_effect(self, effect: NodeEffect) -> None:
        match effect:
            case SendPeer():
                self._large_cluster.send(self._server.name, effect)
            case SyncDisk():
                self._server.disk.sync(self._server.receiver(DiskSynced(effect.ticket)))
            case Send():
                self._large_cluster.answers += effect.data.count(b'"seq":') + effect.data.count(b'"did_create":')
            case Reload() | CheckPassword() | CloseConnection() | ReadingChanged() | LogLine():
                pass
            case _:
                assert_never(effect)

    def connect_client(self) -> None:
        """Connect the attached client."""
        self._server.receive(ConnectionOpened(_CONN, "10.0.0.1", 4222))
        self.send(wire.connect(b'{"verbose":false}') + wire.sub(self._inbox, b"1"))

    def send_request(self, subject: str, payload: bytes) -> None:
        """Send a request from the attached client."""
        self.send(wire.pub(subject.encode(), payload, self._inbox))

    def send(self, data: bytes) -> None:
        """Send raw protocol data from the attached client."""
        self._server.receive(Received(_CONN, self._parser.feed(data)))


@final
class LargeCluster:
    """A cluster of many servers connected by one simulated switch."""

    def __init__(self, size: int, seed: int = 1) -> None:
        self.names = [f"n{number}" for number in range(1, size + 1)]
        self.world = World(seed)
        self.answers = 0
        network = Network(self.world, full_mesh(self.names, (), MILLISECOND), Weather())
        self._pipes = {pair: network.pipe(*pair) for pair in permutations(self.names, 2)}
        self.servers: dict[str, Server[NodeEvent]] = {}
        self.machines: dict[str, Member] = {}
        for number, name in enumerate(self.names):
            server: Server[NodeEvent] = Server(
                self.world, name, clock=Clock(0, 0), disk=SimDisk(self.world, Rng(number))
            )
            self.machines[name] = Member(self, server, seed * size + number)
            server.install(self.machines[name])
            self.servers[name] = server
        for server in self.servers.values():
            server.start()
        self.run_until_leaders_elected({META})
        self.run(3)
        for machine in self.machines.values():
            machine.connect_client()
        self.run(1)

    def send(self, source: str, effect: SendPeer) -> None:
        """Send a message from one server to another over an ordered connection."""
        self._pipes[source, effect.peer].send(Arrival(self.servers[effect.peer], PeerReceived(effect.message)))

    def run(self, seconds: float) -> None:
        """Advance simulated time by ``seconds``."""
        self.world.run_until(self.world.now + round(seconds * SECOND))

    def set_event_processing_time(self, work: Nanos) -> None:
        """Make every server spend ``work`` nanoseconds on each subsequent event."""
        for server in self.servers.values():
            server.step_ns = work

    def leaders_by_group(self) -> dict[str, str]:
        """Return the name of each group's leader, omitting groups that have no leader."""
        nodes = [(name, machine.node) for name, machine in self.machines.items() if machine.node is not None]
        return {group.name: name for name, node in nodes for group in node.groups() if group.raft.role is Role.LEADER}

    def run_until_leaders_elected(self, groups: set[str]) -> float:
        """Run until all ``groups`` have a leader, and return the elapsed time in simulated seconds."""
        began = self.world.now
        while not groups <= self.leaders_by_group().keys():
            assert self.world.now - began < _TIMEOUT_SECONDS * SECOND, "some groups did not elect a leader in time"
            self.run(0.001)
        return (self.world.now - began) / SECOND

    def create_stream(self, number: int) -> None:
        """Create a stream with three replicas, and wait for the response."""
        config = json.dumps({"name": f"S{number}", "subjects": [f"s.{number}"], "num_replicas": 3}).encode()
        self.machines["n1"].send_request(f"$JS.API.STREAM.CREATE.S{number}", config)
        until = self.world.now + _TIMEOUT_SECONDS * SECOND
        while self.answers <= number:
            self.run(0.01)
            assert self.world.now < until, f"stream {number} was not created in time"

    def kill_server(self, name: str) -> None:
        """Kill a server. The other servers see its connections close."""
        self.servers[name].kill()
        for other in self.names:
            if other != name:
                self._pipes[name, other].send(Arrival(self.servers[other], PeerLost(ServerId(name))))
