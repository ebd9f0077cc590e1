"""Code shared by the standalone and cluster deployments: client ports, the workload, and periodic statistics."""

from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from functools import partial
from typing import Final, final

from refjs.core.broker.broker import Broker
from refjs.core.engine.events import ConnectionClosed, ConnectionOpened, ReadingChanged, Received
from refjs.core.types.units import SECOND, ConnId
from refjs.core.wire.parser import Parser
from sim.clients.application import Application
from sim.clients.session import Caller
from sim.clients.workload import Workload
from sim.deployments import final_state
from sim.deployments.leaf_port import LeafPort
from sim.deployments.monitor import Monitor
from sim.deployments.socket_reports import Listening, SocketReports, WrittenSocket
from sim.faults.targets import Host
from sim.histories.history import History
from sim.histories.records import Copies, Mark
from sim.plans.actions import Action, Play
from sim.plans.locations import Locations
from sim.world.disk import Fate
from sim.world.network import Network
from sim.world.server import ProcessState
from sim.world.settings import TraceSettings
from sim.world.setup import Setup
from sim.world.tcp import TcpConnection
from sim.world.world import World

_COUNT_EVERY_NS: Final = 2 * SECOND
"""The interval at which each server's stream counters are recorded."""


@final
class Port:
    """A server's client port, which tracks the open connections and keeps a protocol parser for each."""

    def __init__(self, server: Listening) -> None:
        self._server = server
        self._connections: dict[ConnId, TcpConnection] = {}
        self._numbers: dict[TcpConnection, ConnId] = {}
        self._parsers: dict[ConnId, Parser] = {}
        self._last = 0
        self._unread: dict[ConnId, list[bytes]] = {}
        """The data that has arrived on each paused connection."""
        self._resumed: list[ConnId] = []
        self.reports: SocketReports | None = None
        """The server's write buffers, if the network's sockets are bounded."""
        self.without_power = False
        self.leaves: LeafPort | None = None
        """The server's leaf node connections, if the deployment has leaf nodes."""

    def open(self) -> None:
        """Listen, because the process has started."""
        self.without_power = False
        if self.leaves is not None:
            self.leaves.open()

    def add_leaf_port(self, world: World, network: Network) -> LeafPort:
        """Let the server have leaf node connections."""
        rng = world.stream(f"leaf port {self._server.name}")
        self.leaves = LeafPort(world, network, self._server, rng, self.number_connection)
        return self.leaves

    def number_connection(self) -> ConnId:
        """Return an ID that no other connection of the server has."""
        self._last += 1
        return ConnId(self._last)

    def accept(self, connection: TcpConnection) -> bool:
        """Accept a connection unless the server is down.

        A paused server still accepts connections, because the operating system completes the TCP handshake.
        """
        if self._server.life is ProcessState.DOWN:
            return False
        number = self.number_connection()
        self._connections[number] = connection
        self._numbers[connection] = number
        self._parsers[number] = Parser()
        if connection.upstream is not None and connection.downstream is not None and self.reports is not None:
            connection.upstream.is_read = partial(self._is_reading, number)
            self.reports.add(WrittenSocket(number, connection.downstream, partial(self.close_connection, number)))
        self._server.receive(ConnectionOpened(number, "10.0.0.1", 10_000 + self._last))
        return True

    def _is_reading(self, number: ConnId) -> bool:
        return self._server.life is not ProcessState.PAUSED and number not in self._unread

    def received(self, connection: TcpConnection, data: bytes) -> None:
        """Parse the received data, and deliver the protocol operations to the server."""
        number = self._numbers[connection]
        if number in self._unread:
            self._unread[number].append(data)
        elif operations := self._parsers[number].feed(data):
            self._server.receive(Received(number, operations))

    def change_reading(self, effect: ReadingChanged) -> None:
        """Stop reading from a connection, or read from it again after ``finish_turn``."""
        if effect.conn not in self._connections:
            if self.leaves is not None:
                self.leaves.set_paused(effect.conn, is_paused=effect.is_paused)
        elif effect.is_paused:
            self._unread.setdefault(effect.conn, [])
        else:
            self._resumed.append(effect.conn)

    def finish_turn(self) -> None:
        """Deliver the events that the effects of a turn have caused."""
        if self.reports is not None:
            self.reports.report_new_buffers()
        while self._resumed:
            self._read_unread(self._resumed.pop(0))

    def _read_unread(self, number: ConnId) -> None:
        if data := b"".join(self._unread.pop(number, [])):
            self.received(self._connections[number], data)

    def on_client_close(self, connection: TcpConnection) -> None:
        """Notify the server that the client closed the connection."""
        self._read_unread(self._numbers[connection])
        if connection in self._numbers:
            self._server.receive(ConnectionClosed(self._remove_connection(connection)))

    def has_power(self) -> bool:
        """Return whether the server's machine has power."""
        return not self.without_power

    def send(self, number: ConnId, data: bytes) -> None:
        """Write data to a connection. The data is discarded if the connection is closed."""
        connection = self._connections.get(number)
        if connection is not None:
            connection.send_to_client(data)
        elif self.leaves is not None:
            self.leaves.send(number, data)

    def close_connection(self, number: ConnId) -> None:
        """Close a connection at the server's request, and deliver ``ConnectionClosed`` to the server."""
        connection = self._connections.get(number)
        if connection is not None:
            self._remove_connection(connection)
            connection.close_from_server()
            self._server.receive(ConnectionClosed(number))
        elif self.leaves is not None:
            self.leaves.close_connection(number)

    def drop_all_connections(self, *, power: bool) -> None:
        """Drop all client connections. If ``power`` is true, the power has failed, so clients are not notified."""
        if self.reports is not None:
            self.reports.lose_buffers()
        for connection in list(self._numbers):
            self._remove_connection(connection)
            if power:
                connection.drop_silently()
            else:
                connection.close_from_server()
        if self.leaves is not None:
            self.leaves.drop_all_connections(power=power)
        self.without_power = power

    def _remove_connection(self, connection: TcpConnection) -> ConnId:
        number = self._numbers.pop(connection)
        del self._connections[number]
        del self._parsers[number]
        self._unread.pop(number, None)
        if self.reports is not None:
            self.reports.remove(number)
        return number


class Served(ABC):
    """The base class for deployments in which NATS clients run a workload against simulated servers."""

    def __init__(
        self, world: World, network: Network, history: History, setup: Setup, actions: tuple[Action, ...]
    ) -> None:
        self.history = history
        self._world = world
        self._network = network
        self._monitor = Monitor(history)
        self.is_monitored = True
        """Whether the servers are asked for their monitoring pages, which only one checker needs."""
        self.locations = Locations(setup, actions)
        self.leaves: dict[str, Served] = {}
        """The leaf nodes of which this deployment is the hub."""
        self._app = Application(world, self, history, setup.server_names, self, locations=self.locations)
        self._workload = Workload(self._app, actions)
        self._backends = {name: [name] for name in setup.server_names}
        """The servers behind each address that clients connect to, in round-robin order."""
        self.has_exact_clocks = setup.exact_clocks or self.is_standalone
        self.plays_traces = any(isinstance(action, Play) for action in actions)
        self.serves_only_traces = all(isinstance(action, Play) for action in actions)

    @property
    @abstractmethod
    def hosts(self) -> Sequence[Host]:
        """The servers of the deployment."""

    @property
    def clients(self) -> Sequence[str]:
        """The network endpoint names of all clients."""
        return self._workload.endpoints

    @property
    def consumers(self) -> tuple[str, ...]:
        """The names of the consumers that have at least one worker."""
        return self._workload.consumers

    def start(self) -> None:
        """Start the servers and the client workload."""
        for host in self.hosts:
            host.start()
        self._workload.start()
        self._record_stream_counters()
        for leaf in self.leaves.values():
            leaf.hosts[0].start()
            leaf._record_stream_counters()  # noqa: SLF001 - the same class

    def attach_leaf_node(self, leaf: Served) -> None:
        """Make a standalone server a leaf node of this deployment, before either starts."""
        ports = [self._client_port(host.name) for host in self.hosts]
        hubs = [port.leaves or port.add_leaf_port(self._world, self._network) for port in ports]
        name = leaf.hosts[0].name
        leaf._client_port(name).add_leaf_port(self._world, self._network).hubs = hubs
        leaf.is_monitored = self.is_monitored
        self.leaves[name], self._backends[name] = leaf, [name]

    def finish(self) -> None:
        """Stop publishers from sending new messages. Workers keep running."""
        self._workload.stop_publishers()

    def undone(self) -> list[str]:
        """Describe the create and update requests that never succeeded."""
        return self._workload.describe_unfinished_setup()

    def list_running_brokers(self) -> list[Broker]:
        """Return the broker of each server that is not down."""
        return list(self._running_brokers().values())

    def target_stream(self, stream: str) -> None:
        """Make "the leader" in later faults refer to the leader of ``stream``."""
        self._workload.stream = stream

    def admit_program(self, client: str) -> None:
        """Accept the plan's ``Program`` action of ``client``, because the scenario has its code."""
        self._workload.programs.add(client)

    def dial(self, caller: Caller, server: str) -> TcpConnection:
        """Open a connection from a client to one of the servers at the given address."""
        return self.connect(caller, caller.name, server)

    def connect(self, caller: Caller, endpoint: str, address: str) -> TcpConnection:
        """Open a connection for ``caller`` from the network endpoint ``endpoint``."""
        backends = self._backends[address]
        server = backends[0]
        self._backends[address] = [*backends[1:], server]
        port = self.leaves.get(server, self)._client_port(server)  # noqa: SLF001 - the same class
        connection = TcpConnection(self._network, caller, port, endpoint, server)
        connection.capture = self.history.capture
        return connection

    @property
    def is_standalone(self) -> bool:
        """Whether the deployment is a single standalone server."""
        return False

    @property
    def has_initial_members(self) -> bool:
        """Whether the deployment still consists of its original servers."""
        return tuple([host.name for host in self.hosts]) == self._app.servers

    def operate(self, server: str, *, up: bool) -> None:
        """Kill or start a server's process at a client's request."""
        host = next(host for host in self.hosts if host.name == server)
        if up == (host.life is not ProcessState.DOWN):
            return
        if up:
            host.start()
        else:
            host.kill()
        self.history.mark(Mark.STARTED if up else Mark.KILLED, server)

    def unplug(self, server: str, *, wipe: bool) -> None:
        """Cut a server's power at a client's request, and also erase its disk if ``wipe`` is true."""
        host = next(host for host in self.hosts if host.name == server)
        self.history.mark(Mark.POWER_FAILED, server, detail=f"{host.fail_power(Fate.TORN)} writes lost")
        if wipe:
            host.files.wipe()
            self.history.mark(Mark.WIPED, server)

    @abstractmethod
    def set_up(self, settings: TraceSettings | None) -> None:
        """Give every server the settings of a trace at its next start. None restores the plan's settings."""

    def stream_leaders(self) -> list[str]:
        """Return the servers that lead a stream."""
        return [
            name
            for name, broker in self._running_brokers().items()
            if broker.jetstream is not None
            and any(host.leading for each in broker.jetstream.streams.values() for host in each.hosts.values())
        ]

    @abstractmethod
    def observe(self) -> None:
        """Record and audit the final state of every running server."""

    @abstractmethod
    def compare_replicas(self) -> None:
        """Compare the replicas of each stream with each other and with their disks, and record any difference."""

    @abstractmethod
    def _client_port(self, server: str) -> Port:
        """Return the client port of ``server``."""

    @abstractmethod
    def _running_brokers(self) -> Mapping[str, Broker]:
        """Return the broker of each running server, keyed by server name."""

    def _record_mirrors_and_sources(self) -> None:
        """Record which streams mirror or source other streams."""
        for added in self._workload.streams:
            if added.mirror or added.sources:
                origin = added.mirror or added.sources[0]
                self.history.add(Copies(self.history.now, added.stream, origin, bool(added.mirror)))

    def _record_stream_counters(self) -> None:
        """Record the stream counters of every server, ask for the monitoring pages, and schedule the next round."""
        brokers = self._running_brokers()
        writing = [host.name for host in self.hosts if host.disk.busy_until > self._world.now + SECOND]
        counters = final_state.record_replica_counters(self.history, brokers, writing)
        for host in self.hosts:
            if self.is_monitored and host.life is ProcessState.RUNNING:
                own = [each for each in counters if each.server == host.name]
                self._monitor.ask_server(host.name, brokers[host.name], host.clock.reading_at(self._world.now), own)
        self._world.after(_COUNT_EVERY_NS, self._record_stream_counters)
