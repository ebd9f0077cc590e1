"""The leaf node connections of one simulated server: those that it accepts, and the one that it keeps to a hub."""

from collections.abc import Callable
from functools import partial
from typing import Final, final

from refjs.core.engine.events import ConnectionClosed, HubReached, LeafOpened, LeafReceived
from refjs.core.engine.leaf_options import LeafRemoteOptions
from refjs.core.types.rng import Rng
from refjs.core.types.units import SECOND, ConnId, Nanos
from refjs.core.wire.leaf import HUB_PAYLOAD_MAX, InfoGiven, LeafParser
from refjs.core.wire.leaf_info import parse_info
from sim.deployments.socket_reports import Listening, SocketReports, WrittenSocket
from sim.world.network import Network
from sim.world.server import ProcessState
from sim.world.tcp import TcpConnection
from sim.world.world import World

PORT: Final = 7422
_GREETING_TIMEOUT: Final[Nanos] = SECOND


@final
class LeafPort:
    """A ``sim.world.tcp.Listener`` for leaf nodes. Set ``hubs`` to the ports that the server dials as a leaf node.

    ``number_connection`` returns an ID that no other connection of the server has.
    """

    def __init__(
        self, world: World, network: Network, host: Listening, rng: Rng, number_connection: Callable[[], ConnId]
    ) -> None:
        self.host = host
        self.hubs: list[LeafPort] = []
        self.reconnect: Nanos = SECOND
        """The setting ``reconnect``: the time between two attempts, before a random delay of up to the same time."""
        self.max_payload = LeafParser().max_payload
        self.hub_connections = 0
        """The number of connections that this server has opened to a hub."""
        self.reports: SocketReports | None = None
        self._world = world
        self._network = network
        self._rng = rng
        self._number_connection = number_connection
        self._has_power = True
        self._links: dict[ConnId, _LinkEnd] = {}
        self._inbound: dict[TcpConnection, _LinkEnd] = {}

    def open(self) -> None:
        """Listen and dial, because the process has started."""
        self._has_power = True
        self._schedule_hub_dial(0)

    def drop_all_connections(self, *, power: bool) -> None:
        """End all connections, because the process has ended. Without power, the other sides are not notified."""
        for end in self._links.values():
            if power:
                end.drop_silently()
            else:
                end.close()
        self._has_power, self._links, self._inbound = not power, {}, {}

    def send(self, conn: ConnId, data: bytes) -> None:
        """Write to a connection. The data is discarded if the connection is closed."""
        if conn in self._links:
            self._links[conn].write(data)

    def set_paused(self, conn: ConnId, *, is_paused: bool) -> None:
        """Stop reading from a connection, or read from it again."""
        if conn in self._links:
            self._links[conn].is_paused = is_paused

    def close_connection(self, conn: ConnId, retry_after: Nanos = 0) -> None:
        """Close a connection at the server's request."""
        if conn in self._links:
            self._remove_link_and_redial(self._links[conn], retry_after).close()

    def accept(self, connection: TcpConnection) -> bool:
        """Accept a leaf node unless the server is down."""
        if self.host.life is ProcessState.DOWN:
            return False
        end = self._inbound[connection] = self._add_link(is_inbound=True)
        self._connect_link(end, connection)
        self.host.receive(LeafOpened(end.conn, connection.client, 1))
        return True

    def received(self, connection: TcpConnection, data: bytes) -> None:
        """Pass a leaf node's data to the server."""
        self._inbound[connection].on_data_received(connection, data)

    def on_client_close(self, connection: TcpConnection) -> None:
        """Notify the server that a leaf node has closed its connection."""
        self.report_closed_link(self._inbound[connection])

    def has_power(self) -> bool:
        """Return whether the server's machine has power."""
        return self._has_power

    def report_closed_link(self, end: _LinkEnd) -> None:
        """Notify the server that the other side has closed a connection."""
        if end.conn in self._links:
            self.host.receive(ConnectionClosed(self._remove_link_and_redial(end, 0).conn))

    def _schedule_hub_dial(self, delay: Nanos) -> None:
        if self.hubs:
            dial = partial(self._dial_random_hub, self.host.generation)
            self._world.after(delay + self._rng.below(self.reconnect), dial)

    def _dial_random_hub(self, generation: int) -> None:
        if generation != self.host.generation:
            return
        hub, end = self.hubs[self._rng.below(len(self.hubs))], self._add_link(is_inbound=False)
        self.hub_connections += 1
        self._connect_link(end, TcpConnection(self._network, end, hub, self.host.name, hub.host.name))
        self._world.after(_GREETING_TIMEOUT, partial(self._close_if_no_greeting, end))

    def _connect_link(self, end: _LinkEnd, connection: TcpConnection) -> None:
        end.connection, read, written = connection, connection.downstream, connection.upstream
        if end.is_inbound:
            read, written = written, read
        if read is not None and written is not None and self.reports is not None:
            read.is_read = lambda: self.host.life is not ProcessState.PAUSED and not end.is_paused
            self.reports.add(WrittenSocket(end.conn, written, partial(self.close_connection, end.conn)))

    def _close_if_no_greeting(self, end: _LinkEnd) -> None:
        if end.awaits_greeting:
            self.close_connection(end.conn)

    def _add_link(self, *, is_inbound: bool) -> _LinkEnd:
        end = _LinkEnd(self, self._number_connection(), is_inbound=is_inbound)
        self._links[end.conn] = end
        return end

    def _remove_link_and_redial(self, end: _LinkEnd, retry_after: Nanos) -> _LinkEnd:
        del self._links[end.conn]
        end.is_paused = False
        if self.reports is not None:
            self.reports.remove(end.conn)
        if end.is_inbound and end.connection is not None:
            del self._inbound[end.connection]
        else:
            self._schedule_hub_dial(max(retry_after, self.reconnect))
        return end


@final
class _LinkEnd:
    """One server's end of a leaf node connection. An outbound end is a ``sim.world.tcp.Caller``."""

    def __init__(self, port: LeafPort, conn: ConnId, *, is_inbound: bool) -> None:
        self.conn = conn
        self.is_inbound = is_inbound
        self.is_paused = False
        self.awaits_greeting = not is_inbound
        self.connection: TcpConnection | None = None
        self._port = port
        self._parser = LeafParser(port.max_payload if is_inbound else HUB_PAYLOAD_MAX)

    def on_connected(self, _connection: TcpConnection) -> None:
        """Do nothing, because the hub speaks first."""

    def on_data_received(self, connection: TcpConnection, data: bytes) -> None:
        operations = self._parser.feed(data)
        if self.awaits_greeting and operations:
            greeting = operations.pop(0)
            info = parse_info(greeting.record) if isinstance(greeting, InfoGiven) else None
            assert info is not None, "a hub must send INFO first"
            self.awaits_greeting = False
            self._port.host.receive(HubReached(self.conn, connection.server, PORT, LeafRemoteOptions(), info))
        if operations:
            self._port.host.receive(LeafReceived(self.conn, operations))

    def on_disconnected(self, _connection: TcpConnection) -> None:
        self._port.report_closed_link(self)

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
