"""Simulated servers that have routes within their own cluster, and leaf node connections to another cluster."""

from collections.abc import Callable
from dataclasses import replace
from typing import Final, final

from refjs.configuration.core_options import build_broker_options, build_cluster_options
from refjs.configuration.options import ClusterConfig, ServerOptions
from refjs.core.cluster.node import Node
from refjs.core.cluster.routes.events import NodeEvent
from refjs.core.engine.events import (
    CloseConnection,
    ConnectionOpened,
    DeadlineReached,
    DiskSynced,
    ReadingChanged,
    Received,
    Send,
    SyncDisk,
)
from refjs.core.engine.leaf_options import LeafOptions
from refjs.core.engine.options import BrokerOptions
from refjs.core.types.log_line import LogLine
from refjs.core.types.units import SECOND, ConnId, Nanos
from refjs.core.wire.parser import Parser
from sim.deployments.deployment import Port
from sim.deployments.leaf_port import PORT, LeafPort
from sim.deployments.routes import MemberEvent, RoutePort, Routes, RouteWork
from sim.deployments.socket_reports import SocketReports
from sim.world.clock import Clock
from sim.world.disk import SimDisk
from sim.world.network import Network
from sim.world.server import Machine, Server
from sim.world.world import NEVER, World

_CLIENT: Final = ConnId(1)
_LEAF_OPTIONS: Final = LeafOptions(port=PORT, ping_interval=2 * SECOND, ping_max=2)
_RECONNECT: Final[Nanos] = SECOND // 4


@final
class SiteServer(Machine[MemberEvent]):
    """A server of the cluster ``cluster``, with one directly attached client.

    Set ``peers`` to the other servers of the cluster.
    """

    def __init__(self, world: World, network: Network, name: str, cluster: str, ports: dict[str, RoutePort]) -> None:
        self.name = name
        self.cluster = cluster
        self.peers: list[SiteServer] = []
        self.rng = world.stream(f"server {name}")
        self.host: Server[MemberEvent] = Server(world, name, clock=Clock(0, 0), disk=SimDisk(world, self.rng.split()))
        self.host.install(self)
        self.node: Node | None = None
        self.port = Port(self.host)
        self.port.number_connection()  # The attached client has the first ID.
        self.leaves = self.port.leaves = LeafPort(world, network, self.host, self.rng, self.port.number_connection)
        self.leaves.reconnect = _RECONNECT
        self.log: list[str] = []
        self.on_start: Callable[[], None] = lambda: None
        self.on_client_data: Callable[[bytes], None] = lambda _: None
        self._world = world
        self.route_port = ports[name] = RoutePort(self.host, network, ports)
        self.reports = SocketReports(world, self.host)
        self.port.reports = self.leaves.reports = self.route_port.reports = self.reports
        self.adjust_options: Callable[[BrokerOptions], None] = lambda _: None
        self._parser = Parser()

    def boot(self, now: Nanos) -> None:
        configured = ServerOptions(name=self.name, cluster=ClusterConfig(self.cluster))
        options = replace(build_broker_options(configured), leaf=_LEAF_OPTIONS)
        self.adjust_options(options)
        self.leaves.max_payload = options.max_payload
        cluster = build_cluster_options(configured, self.name)
        self.node = Node(options, cluster, disk=self.host.disk, now=now, seed=self.rng.next64())
        routes = Routes(self._world, self.route_port, self.node, self._step_node, self.rng)
        routes.open([peer.name for peer in self.peers])
        self._parser = Parser()
        self.host.receive(ConnectionOpened(_CLIENT, "10.0.0.1", 4222))
        self.on_start()
        self.port.open()

    def _step_node(self, event: NodeEvent) -> None:
        self.step(event, self.host.now())

    def step(self, event: MemberEvent, now: Nanos) -> None:
        if isinstance(event, RouteWork):
            event.action()
            return
        assert self.node is not None
        assert self.route_port.routes is not None
        for effect in self.route_port.routes.send_to_peers(self.node.step(event, now)):
            if isinstance(effect, Send) and effect.conn == _CLIENT:
                self.on_client_data(effect.data)
            elif isinstance(effect, Send):
                self.port.send(effect.conn, effect.data)
            elif isinstance(effect, CloseConnection):
                self._close_connection(effect)
            elif isinstance(effect, ReadingChanged):
                self.port.change_reading(effect)
            elif isinstance(effect, SyncDisk):
                self.host.disk.sync(self.host.receiver(DiskSynced(effect.ticket)))
            elif isinstance(effect, LogLine):
                self.log.append(effect.text)
        self.port.finish_turn()

    def _close_connection(self, effect: CloseConnection) -> None:
        if effect.slow_consumer:
            self.log.append(f"Slow Consumer Detected: {effect.slow_consumer}")
            self.reports.abort(effect)
        else:
            self.leaves.close_connection(effect.conn, effect.retry_after)
            self.port.close_connection(effect.conn)

    def next_deadline(self) -> Nanos:
        return NEVER if self.node is None else self.node.next_deadline()

    def deadline(self) -> MemberEvent:
        return DeadlineReached()

    def stopped(self, *, power: bool) -> None:
        self.port.drop_all_connections(power=power)
        self.route_port.close(silently=power)
        self.node = None

    def receive_client_data(self, data: bytes) -> None:
        """Pass protocol data from the attached client to the server."""
        self.host.receive(Received(_CLIENT, self._parser.feed(data)))
