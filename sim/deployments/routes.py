"""The routes of a simulated server: TCP connections that carry the handshake and the frames of ``refjs serve``.

The operating system receives data and resets connections even while the process is paused. Everything that the process
does is therefore an event, which waits in the server's queue.
"""

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Final, final

from refjs.core.cluster.node import Node
from refjs.core.cluster.routes import codec, frames
from refjs.core.cluster.routes.events import NodeEffect, NodeEvent, PeerFound, PeerLost, PeersReceived, SendPeer
from refjs.core.cluster.routes.hello import Hello, incompatibility_reason
from refjs.core.cluster.routes.table import (
    DUPLICATE,
    HANDSHAKE_TIMEOUT,
    PING_INTERVAL,
    RECONNECT_DELAY,
    RECONNECT_JITTER,
    RouteTable,
    count_configured_peers,
    is_route_stale,
)
from refjs.core.engine.events import Effect
from refjs.core.types.rng import Rng
from refjs.core.types.units import SECOND, ConnId, Nanos, ServerId
from sim.deployments.socket_reports import SocketReports, WrittenSocket
from sim.world.capture import Capture
from sim.world.message_text import label_peer_message
from sim.world.network import Deliver, Network
from sim.world.server import ProcessState, Server
from sim.world.sockets import open_socket, send_end
from sim.world.world import World

_GREETING_TIMEOUT: Final = 2 * HANDSHAKE_TIMEOUT
"""The time for the TCP connection and for the peer's INFO."""
_NATS_SERVER_PINGS: Final = 20 * SECOND, 30 * SECOND
"""A third of the silence after which nats-server closes a route: it pings every 30 s, and allows two missing pongs."""


@final
class RouteWork:
    """Something that a server's process does for its routes, such as a step of a handshake."""

    __slots__ = ("action",)

    def __init__(self, action: Callable[[], None]) -> None:
        self.action = action


MemberEvent = NodeEvent | RouteWork


@final
class RoutePort:
    """The route port of one machine. ``ports`` has those of all machines, and is shared by them."""

    def __init__(self, server: Server[MemberEvent], network: Network, ports: Mapping[str, RoutePort]) -> None:
        self.server = server
        self.network = network
        self.ports = ports
        self.capture: Capture | None = None
        self.reports: SocketReports | None = None
        self.opened = 0
        """The number of routes that have become active on this machine."""
        self.routes: Routes | None = None
        """The routes of the running process, if there is one."""
        self.is_silent = False
        """Whether the machine answers no packet, not even with a reset."""

    def close(self, *, silently: bool) -> None:
        """End all connections, because the process has ended."""
        self.is_silent = silently
        for route in [] if self.routes is None else list(self.routes.connections):
            route.close(notifies=not silently)
        self.routes = None


@final
class _Route:
    """One server's end of a connection."""

    def __init__(self, port: RoutePort, peer: str, *, solicited: bool) -> None:
        self.peer = peer
        self.solicited = solicited
        self.other = self
        self.owner: Routes | None = None
        """The process that has this end open."""
        self.theirs: Hello | None = None
        self.heard: Nanos = 0
        self._port = port
        self._pipe = port.network.pipe(port.server.name, peer)
        self._parser = frames.RouteParser()
        self.conn = ConnId(0)
        self.socket = open_socket(port.network, self._pipe)
        if self.socket is not None:
            self.socket.is_read = lambda: port.ports[peer].server.life is not ProcessState.PAUSED

    @property
    def is_closing(self) -> bool:
        return self.owner is None

    def connect(self) -> None:
        self.other = _Route(self._port.ports[self.peer], self._port.server.name, solicited=False)
        self.other.other = self
        self._pipe.send(self.other.accept_or_reset)

    def accept_or_reset(self) -> None:
        if self._port.routes is None:
            self._reset()
        else:
            self._port.routes.accept_connection(self)

    def send(self, data: bytes, effects: Sequence[NodeEffect] = ()) -> None:
        """Write to the connection. The messages for the peer among ``effects`` are shown in diagrams."""
        if self.socket is not None:
            self.socket.write(data, self.other.receive)
            return
        deliver: Deliver = partial(self.other.receive, data)
        capture = self._port.capture
        for each in () if capture is None else effects:
            if capture is not None and isinstance(each, SendPeer) and each.peer == self.peer:
                deliver = capture.follow(self._port.server.name, self.peer, label_peer_message(each.message), deliver)
        self._pipe.send(deliver, len(data))

    def receive(self, data: bytes) -> None:
        server = self._port.server
        if self.is_closing:
            self._reset()
            return
        self.heard = server.now()
        for operation in self._parser.feed(data):
            if self.owner is None:
                return
            if isinstance(operation, frames.MessageBatch):
                stray = codec.describe_misaddressed_message(operation.messages, self.peer, server.name)
                assert not stray, f"{server.name} received a message {stray} on the route to {self.peer}"
                server.receive(PeersReceived([codec.restore_sender(each, self.peer) for each in operation.messages]))
            elif not isinstance(operation, frames.RoutePong):
                server.receive(RouteWork(partial(self.owner.handle_control_operation, self, operation)))

    def close(self, *, notifies: bool = True) -> None:
        """Close this end. Unless it ``notifies`` the peer, the data that a partition has blocked is lost."""
        if self.owner is not None:
            del self.owner.connections[self]
            self.owner = None
            if self._port.reports is not None:
                self._port.reports.remove(self.conn)
            if notifies:
                send_end(self._pipe, self.socket, self.other.report_close)
            else:
                self._pipe.break_off()

    def report_close(self) -> None:
        if self.owner is not None:
            self._port.server.receive(RouteWork(partial(self.owner.close_route, self)))

    def _reset(self) -> None:
        if not self._port.is_silent:
            self._pipe.send(self.other.report_close)

    def is_peer_acking_tcp(self) -> bool:
        return not (self.other.is_closing or self._pipe.is_blocked or self.other.is_blocked)

    @property
    def is_blocked(self) -> bool:
        return self._pipe.is_blocked


@final
class Routes:
    """The routes of one process. ``step`` passes an event to its ``node`` and performs the effects."""

    def __init__(self, world: World, port: RoutePort, node: Node, step: Callable[[NodeEvent], None], rng: Rng) -> None:
        options, server = node.broker.options, port.server
        process = f"{server.name}-{server.generation}"
        hello = Hello(process, server.name, options.cluster_name, route=server.name, jetstream=options.jetstream)
        self.connections: dict[_Route, None] = {}
        self._table = RouteTable[_Route](hello)
        self._configured: dict[str, Hello | None] = {}
        self._dialing: set[str] = set()
        """The peers for which an attempt is under way or scheduled."""
        self._world, self._port, self._node, self._step, self._rng = world, port, node, step, rng
        self._ping_interval = rng.between(*_NATS_SERVER_PINGS) if node.cluster.trusts_open_routes else 0

    def open(self, configured: Sequence[str]) -> None:
        """Listen, and keep a route to each of the ``configured`` servers."""
        self._port.routes, self._port.is_silent = self, False
        self._configured = dict.fromkeys([name for name in configured if name != self._port.server.name])
        for peer in self._configured:
            self._dial_if_needed(peer)
        self._call_later(0, self._ping_peers_and_close_stale)

    def send_to_peers(self, effects: Sequence[NodeEffect]) -> list[Effect]:
        """Write the messages for each connected peer at once, and return the other effects."""
        here, batch = frames.split_local_and_peer_effects(effects)
        for peer, outgoing in batch.items():
            route = self._table.routes.get(peer)
            if route is not None:
                route.send(b"".join(outgoing.pieces), effects)
        return here

    def accept_connection(self, route: _Route) -> None:
        """Greet a server that has connected."""
        self._register(route)
        self._call_later(0, lambda: route.send(frames.encode_initial_info(self._table.hello)))

    def handle_control_operation(self, route: _Route, operation: frames.Operation) -> None:
        """Handle anything but the messages for the node."""
        if route.is_closing:
            return
        match operation:
            case frames.RoutePing():
                route.send(frames.PONG)
            case frames.HelloUpdate():
                route.theirs = operation.hello
                self._advance_bootstrap()
            case frames.Greeted() | frames.Answered():
                route.theirs = operation.hello
                reason = incompatibility_reason(self._table.hello, operation.hello, self._node.rules)
                assert not reason, reason
                self._continue_handshake(route, operation.hello)
            case frames.Welcomed() if route.theirs is not None and self._should_use(route, route.theirs):
                self._activate_route(route, route.theirs)
            case frames.RouteViolation():
                raise AssertionError(f"{route.peer} violated the route protocol: {operation.reason}")
            case _:
                self.close_route(route)

    def close_route(self, route: _Route, *, notifies: bool = True) -> None:
        """Close a connection, report the loss of its peer, and dial again later."""
        if route.is_closing:
            return
        route.close(notifies=notifies)
        if route.solicited:
            self._dialing.discard(route.peer)
        if self._table.routes.get(route.peer) is route:
            del self._table.routes[route.peer]
            self._step(PeerLost(ServerId(route.peer)))
            self._advance_bootstrap()
        if route.peer in self._configured and route.peer not in self._dialing:
            delay = RECONNECT_DELAY + self._rng.below(RECONNECT_JITTER)
            self._dialing.add(route.peer)  # If the peer had dialed, this server is in the middle of such a delay.
            self._call_later(delay if route.solicited else self._rng.below(delay), partial(self._redial, route.peer))

    def _call_later(self, delay: Nanos, action: Callable[[], None]) -> None:
        self._world.after(delay, self._port.server.receiver(RouteWork(action)))

    def _register(self, route: _Route) -> None:
        route.owner, route.heard, self.connections[route] = self, self._port.server.now(), None

    def _redial(self, peer: str) -> None:
        self._dialing.discard(peer)
        self._dial_if_needed(peer)

    def _dial_if_needed(self, peer: str) -> None:
        if peer not in self._table.routes:
            route = _Route(self._port, peer, solicited=True)
            self._register(route)
            self._dialing.add(peer)
            route.connect()
            self._call_later(_GREETING_TIMEOUT, partial(self._close_unless_active, route))

    def _close_unless_active(self, route: _Route) -> None:
        if self._table.routes.get(route.peer) is not route:
            self.close_route(route, notifies=route.theirs is not None)

    def _should_use(self, route: _Route, theirs: Hello) -> bool:
        return self._table.should_use_route(route, theirs, self._port.server.now())

    def _continue_handshake(self, route: _Route, theirs: Hello) -> None:
        if route.solicited and not self._table.has_route_to(theirs.server_id):
            route.send(frames.encode_connect_line(self._table.hello))
        elif route.solicited:
            self.close_route(route)
        elif self._should_use(route, theirs):
            route.send(frames.WELCOME)
            self._activate_route(route, theirs)
        else:
            route.send(frames.encode_handshake_error(DUPLICATE))
            self.close_route(route)

    def _activate_route(self, route: _Route, theirs: Hello) -> None:
        known, self._table.routes[route.peer] = self._table.routes.get(route.peer), route
        if known is not None:
            self.close_route(known)
        if route.peer in self._configured:
            self._configured[route.peer] = theirs
        self._port.opened += 1
        route.conn = ConnId(-self._port.opened)  # The IDs of clients are positive.
        if self._port.reports is not None and route.socket is not None:
            close = partial(self._call_later, 0, partial(self.close_route, route))
            self._port.reports.add(WrittenSocket(route.conn, route.socket, close, route.peer))
        self._step(PeerFound(ServerId(route.peer), theirs.capabilities))
        route.send(frames.encode_hello_update(self._table.hello))
        self._advance_bootstrap()

    def _advance_bootstrap(self) -> None:
        node, configured = self._node, list(self._configured.values())
        node.broker.engine.cluster_view.configured_peers = count_configured_peers(self._port.server.name, configured)
        # A server can be the only one with JetStream in its cluster. A plan with one server leaves the others out.
        agreed = self._table.advance_bootstrap(configured or [Hello("", "")], is_member=node.has_ever_joined_cluster)
        if agreed is not None:
            self._step(agreed)

    def _ping_peers_and_close_stale(self) -> None:
        self._call_later(PING_INTERVAL, self._ping_peers_and_close_stale)
        for route in list(self._table.routes.values()):
            if is_route_stale(route, self._port.server.now(), self._ping_interval):
                self.close_route(route, notifies=False)
            else:
                route.send(frames.PING)
        self._advance_bootstrap()
