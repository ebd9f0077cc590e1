"""What all deployments of serving servers have in common: the ports that clients dial, the clients, what is counted."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from typing import Final, Protocol, final

from refjs.broker.broker import Broker
from refjs.engine.events import ConnectionClosed, ConnectionOpened, Received
from refjs.types.units import SECOND, ConnId
from refjs.wire.parser import Parser
from sim.clients.application import Application
from sim.clients.session import Caller
from sim.clients.workload import Workload
from sim.cluster import final_state
from sim.faults.targets import Host
from sim.histories.history import History
from sim.histories.records import Copies, Mark
from sim.plans.actions import Action
from sim.world.disk import Fate
from sim.world.network import Network
from sim.world.server import ProcessState
from sim.world.setup import Setup
from sim.world.tcp import TcpConnection
from sim.world.world import World

_COUNT_EVERY_NS: Final = 2 * SECOND
"""How often the servers' counts are recorded."""


class Process(Protocol):
    """The process behind a port."""

    @property
    def life(self) -> ProcessState:
        """What it is doing."""

    def receive(self, event: ConnectionOpened | Received | ConnectionClosed, /) -> None:
        """Take what a connection brings."""


@final
class Port:
    """A server's client port: connections by their number, each with its parser."""

    def __init__(self, server: Process) -> None:
        self._server = server
        self._connections: dict[ConnId, TcpConnection] = {}
        self._numbers: dict[TcpConnection, ConnId] = {}
        self._parsers: dict[ConnId, Parser] = {}
        self._last = 0
        self.without_power = False

    def accept(self, connection: TcpConnection) -> bool:
        """Take a connection where the process is there to take it; a paused one's system does."""
        if self._server.life is ProcessState.DOWN:
            return False
        self._last += 1
        number = ConnId(self._last)
        self._connections[number] = connection
        self._numbers[connection] = number
        self._parsers[number] = Parser()
        self._server.receive(ConnectionOpened(number, "10.0.0.1", 10_000 + self._last))
        return True

    def received(self, connection: TcpConnection, data: bytes) -> None:
        """Parse what arrived and hand the operations over."""
        number = self._numbers[connection]
        operations = self._parsers[number].feed(data)
        if operations:
            self._server.receive(Received(number, operations))

    def hung_up(self, connection: TcpConnection) -> None:
        """Report a connection that the client closed."""
        number = self._forget(connection)
        self._server.receive(ConnectionClosed(number))

    def powered(self) -> bool:
        """Tell whether the machine has power."""
        return not self.without_power

    def send(self, number: ConnId, data: bytes) -> None:
        """Write to a connection; what is written to one that is gone is lost."""
        connection = self._connections.get(number)
        if connection is not None:
            connection.answer(data)

    def close(self, number: ConnId) -> None:
        """Close a connection on the server's behalf, and report that it is closed."""
        connection = self._connections.get(number)
        if connection is not None:
            self._forget(connection)
            connection.close()
            self._server.receive(ConnectionClosed(number))

    def drop_all(self, *, power: bool) -> None:
        """End every connection: with a goodbye, or, without power, without."""
        for connection in list(self._numbers):
            self._forget(connection)
            if power:
                connection.vanish()
            else:
                connection.close()
        self.without_power = power

    def _forget(self, connection: TcpConnection) -> ConnId:
        number = self._numbers.pop(connection)
        del self._connections[number]
        del self._parsers[number]
        return number


class Served(ABC):
    """Servers with an administrator, publishers and workers; a subclass says what runs on them."""

    def __init__(
        self, world: World, network: Network, history: History, setup: Setup, actions: tuple[Action, ...]
    ) -> None:
        self.history = history
        self._world = world
        self._network = network
        self._app = Application(world, self, history, setup.server_names, self)
        self._workload = Workload(self._app, actions)
        self._backends = {name: [name] for name in setup.server_names}
        """The servers behind each address that clients know, which are reached in turn."""

    @property
    @abstractmethod
    def hosts(self) -> Sequence[Host]:
        """The servers."""

    @property
    def clients(self) -> Sequence[str]:
        """The endpoints of all clients."""
        return self._workload.endpoints

    @property
    def consumers(self) -> tuple[str, ...]:
        """The consumers that have a worker."""
        return self._workload.consumers

    def start(self) -> None:
        """Start the servers, and the clients with their plan."""
        for host in self.hosts:
            host.start()
        self._workload.start()
        self._count()

    def finish(self) -> None:
        """Let the publishers begin nothing new; the workers go on."""
        self._workload.finish()

    def undone(self) -> list[str]:
        """Return what the servers were asked to add or change and did not."""
        return self._workload.undone()

    def dial(self, caller: Caller, server: str) -> TcpConnection:
        """Open a connection from a client to the port of a server, or of one that has its address."""
        return self.connect(caller, caller.name, server)

    def connect(self, caller: Caller, endpoint: str, address: str) -> TcpConnection:
        """Open a connection for ``caller``, who is at ``endpoint``."""
        backends = self._backends[address]
        server = backends[0]
        self._backends[address] = [*backends[1:], server]
        connection = TcpConnection(self._network, caller, self._port(server), endpoint, server)
        connection.capture = self.history.capture
        return connection

    @property
    def is_standalone(self) -> bool:
        """Whether there is one server, which belongs to no cluster."""
        return False

    @property
    def has_initial_members(self) -> bool:
        """Whether the servers are those of the beginning."""
        return tuple([host.name for host in self.hosts]) == self._app.servers

    def operate(self, server: str, *, up: bool) -> None:
        """End a server's process, or start it, for a client that asks for it."""
        host = next(host for host in self.hosts if host.name == server)
        if up == (host.life is not ProcessState.DOWN):
            return
        if up:
            host.start()
        else:
            host.kill()
        self.history.mark(Mark.STARTED if up else Mark.KILLED, server)

    def unplug(self, server: str, *, wipe: bool) -> None:
        """Take a server's power away, and with ``wipe`` its disk, for a client that asks for it."""
        host = next(host for host in self.hosts if host.name == server)
        self.history.mark(Mark.POWER_FAILED, server, detail=f"{host.fail_power(Fate.TORN)} writes lost")
        if wipe:
            host.disk.wipe()
            self.history.mark(Mark.WIPED, server)

    @abstractmethod
    def _port(self, server: str) -> Port:
        """Return the port of ``server``."""

    @abstractmethod
    def _living(self) -> Mapping[str, Broker]:
        """Return the broker of each server that is up."""

    def _note_copies(self) -> None:
        """Record which streams copy others."""
        for added in self._workload.streams:
            if added.mirror or added.sources:
                origin = added.mirror or added.sources[0]
                self.history.add(Copies(self.history.now, added.stream, origin, bool(added.mirror)))

    def _count(self) -> None:
        """Record what every living server counts, again and again."""
        final_state.count(self.history, self._living())
        self._world.after(_COUNT_EVERY_NS, self._count)
