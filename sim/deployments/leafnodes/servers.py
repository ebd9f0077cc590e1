"""Simulated servers that have routes within their own cluster, and leaf node connections to another cluster."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import Final, final

from refjs.conf.core_options import build_broker_options, build_cluster_options
from refjs.conf.options import ClusterConfig, ServerOptions
from refjs.core.cluster.node import Node
from refjs.core.cluster.routes.events import NodeEvent
from refjs.core.engine.events import (
    CloseConnection,
    ConnectionClosed,
    ConnectionOpened,
    DeadlineReached,
    HubReached,
    LeafOpened,
    LeafReceived,
    Received,
    Send,
)
from refjs.core.engine.leaf_options import LeafOptions, LeafRemoteOptions
from refjs.core.types.log_line import LogLine
from refjs.core.types.units import SECOND, ConnId, Nanos
from refjs.core.wire.leaf import InfoGiven, LeafParser
from refjs.core.wire.leaf_info import parse_info
from refjs.core.wire.parser import Parser
from sim.deployments.routes import MemberEvent, RoutePort, Routes, RouteWork
from sim.world.clock import Clock
from sim.world.disk import SimDisk
from sim.world.network import Network
from sim.world.server import Machine, ProcessState, Server
from sim.world.tcp import TcpConnection
from sim.world.world import NEVER, World

_CLIENT: Final = ConnId(1)
_LEAF_OPTIONS: Final = LeafOptions(port=7422, ping_interval=2 * SECOND, ping_max=2)
_RECONNECT: Final[Nanos] = SECOND // 4
_GREETING_TIMEOUT: Final[Nanos] = SECOND


@final
class SiteServer(Machine[MemberEvent]):
    """A server of the cluster ``cluster``, with one directly attached client.

    Set ``peers`` to the other servers of the cluster, and ``hubs`` to the servers that it may connect to as a leaf.
    """

    def __init__(self, world: World, network: Network, name: str, cluster: str, ports: dict[str, RoutePort]) -> None:
        self.name = name
        self.cluster = cluster
        self.peers: list[SiteServer] = []
        self.hubs: list[SiteServer] = []
        self.rng = world.stream(f"server {name}")
        self.host: Server[MemberEvent] = Server(world, name, clock=Clock(0, 0), disk=SimDisk(world, self.rng.split()))
        self.host.install(self)
        self.node: Node | None = None
        self.hub_connections = 0
        """The number of connections that this server has opened to a hub."""
        self.log: list[str] = []
        self.on_start: Callable[[], None] = lambda: None
        self.on_client_data: Callable[[bytes], None] = lambda _: None
        self._world = world
        self._network = network
        self._has_power = True
        self._route_port = ports[name] = RoutePort(self.host, network, ports)
        self._links: dict[ConnId, _LinkEnd] = {}
        self._inbound: dict[TcpConnection, _LinkEnd] = {}
        self._last_conn = _CLIENT
        self._parser = Parser()

    # -- the process ----------------------------------------------------------------------------------------------

    def boot(self, now: Nanos) -> None:
        configured = ServerOptions(name=self.name, cluster=ClusterConfig(self.cluster))
        options = replace(build_broker_options(configured), leaf=_LEAF_OPTIONS)
        cluster = build_cluster_options(configured, self.name)
        self.node = Node(options, cluster, disk=self.host.disk, now=now, seed=self.rng.next64())
        routes = Routes(self._world, self._route_port, self.node, self._step_node, self.rng)
        routes.open([peer.name for peer in self.peers])
        self._has_power, self._parser = True, Parser()
        self.host.receive(ConnectionOpened(_CLIENT, "10.0.0.1", 4222))
        self.on_start()
        self._schedule_hub_dial(0)

    def _step_node(self, event: NodeEvent) -> None:
        self.step(event, self.host.now())

    def step(self, event: MemberEvent, now: Nanos) -> None:
        if isinstance(event, RouteWork):
            event.action()
            return
        assert self.node is not None
        assert self._route_port.routes is not None
        for effect in self._route_port.routes.send_to_peers(self.node.step(event, now)):
            if isinstance(effect, Send) and effect.conn == _CLIENT:
                self.on_client_data(effect.data)
            elif isinstance(effect, Send) and effect.conn in self._links:
                self._links[effect.conn].write(effect.data)
            elif isinstance(effect, CloseConnection) and effect.conn in self._links:
                self._remove_leaf_link_and_redial(self._links[effect.conn], effect.retry_after).close()
            elif isinstance(effect, LogLine):
                self.log.append(effect.text)

    def next_deadline(self) -> Nanos:
        return NEVER if self.node is None else self.node.next_deadline()

    def deadline(self) -> MemberEvent:
        return DeadlineReached()

    def stopped(self, *, power: bool) -> None:
        for end in self._links.values():
            if power:
                end.drop_silently()
            else:
                end.close()
        self._route_port.close(silently=power)
        self.node, self._has_power = None, not power
        self._links, self._inbound = {}, {}

    def receive_client_data(self, data: bytes) -> None:
        """Pass protocol data from the attached client to the server."""
        self.host.receive(Received(_CLIENT, self._parser.feed(data)))

    # -- inbound leaf node connections (``sim.world.tcp.Listener``) -----------------------------------------------

    def accept(self, connection: TcpConnection) -> bool:
        """Accept a leaf node unless the server is down."""
        if self.host.life is ProcessState.DOWN:
            return False
        end = self._inbound[connection] = self._add_leaf_link(is_inbound=True)
        end.connection = connection
        self.host.receive(LeafOpened(end.conn, connection.client, 1))
        return True

    def received(self, connection: TcpConnection, data: bytes) -> None:
        """Pass a leaf node's data to the server."""
        self._inbound[connection].on_data_received(connection, data)

    def on_client_close(self, connection: TcpConnection) -> None:
        """Notify the server that a leaf node has closed its connection."""
        self.on_leaf_link_closed(self._inbound[connection])

    def has_power(self) -> bool:
        """Return whether the server's machine has power."""
        return self._has_power

    # -- outbound leaf node connections ---------------------------------------------------------------------------

    def _schedule_hub_dial(self, delay: Nanos) -> None:
        if self.hubs:
            self._world.after(delay + self.rng.below(_RECONNECT), partial(self._dial_random_hub, self.host.generation))

    def _dial_random_hub(self, generation: int) -> None:
        if generation != self.host.generation:
            return
        hub, end = self.hubs[self.rng.below(len(self.hubs))], self._add_leaf_link(is_inbound=False)
        self.hub_connections += 1
        end.connection = TcpConnection(self._network, end, hub, self.name, hub.name)
        self._world.after(_GREETING_TIMEOUT, partial(self._close_if_no_greeting, end))

    def _close_if_no_greeting(self, end: _LinkEnd) -> None:
        if end.awaits_greeting and end.conn in self._links:
            self._remove_leaf_link_and_redial(end, 0).close()

    # -- both directions ------------------------------------------------------------------------------------------

    def _add_leaf_link(self, *, is_inbound: bool) -> _LinkEnd:
        self._last_conn = ConnId(self._last_conn + 1)
        end = self._links[self._last_conn] = _LinkEnd(self, self._last_conn, is_inbound=is_inbound)
        return end

    def on_leaf_link_closed(self, end: _LinkEnd) -> None:
        """Notify the server that the other side has closed a leaf node connection."""
        if end.conn in self._links:
            self.host.receive(ConnectionClosed(self._remove_leaf_link_and_redial(end, 0).conn))

    def _remove_leaf_link_and_redial(self, end: _LinkEnd, retry_after: Nanos) -> _LinkEnd:
        del self._links[end.conn]
        if end.is_inbound and end.connection is not None:
            del self._inbound[end.connection]
        else:
            self._schedule_hub_dial(max(retry_after, _RECONNECT))
        return end


@final
class _LinkEnd:
    """One server's end of a leaf node connection. An outbound end is a ``sim.world.tcp.Caller``."""

    def __init__(self, server: SiteServer, conn: ConnId, *, is_inbound: bool) -> None:
        self.conn = conn
        self.is_inbound = is_inbound
        self.awaits_greeting = not is_inbound
        self.connection: TcpConnection | None = None
        self._server = server
        self._parser = LeafParser()

    def on_connected(self, _connection: TcpConnection) -> None:
        """Do nothing, because the hub speaks first."""

    def on_data_received(self, connection: TcpConnection, data: bytes) -> None:
        operations = self._parser.feed(data)
        if self.awaits_greeting and operations:
            greeting = operations.pop(0)
            info = parse_info(greeting.record) if isinstance(greeting, InfoGiven) else None
            assert info is not None, "a hub must send INFO first"
            self.awaits_greeting = False
            self._server.host.receive(HubReached(self.conn, connection.server, 7422, LeafRemoteOptions(), info))
        if operations:
            self._server.host.receive(LeafReceived(self.conn, operations))

    def on_disconnected(self, _connection: TcpConnection) -> None:
        self._server.on_leaf_link_closed(self)

    def write(self, data: bytes) -> None:
        assert self.connection is not None
        if self.is_inbound:
            self.connection.send_to_client(data)
        else:
            self.connection.send(data)

    def close(self) -> None:
        assert self.connection is not None
        if self.is_inbound:
            self.connection.close_from_server()
        else:
            self.connection.close_without_callback()

    def drop_silently(self) -> None:
        """End the connection without notifying the other side."""
        assert self.connection is not None
        if self.is_inbound:
            self.connection.drop_silently()
        else:
            self.connection.over = True
