"""Connects the conformance test runner to simulated servers, through the same interface as for real sockets."""

from collections.abc import Sequence
from typing import Final, final

from refjs.conform.connections.link import Arrival, Link
from refjs.conform.language.vector import Operation, Start, Stop
from refjs.core.types.units import MILLISECOND, SECOND, Nanos
from sim.clients.application import Application
from sim.clients.requester import RunOverError
from sim.world.scheduler import Line

_DOWN_NS: Final[Nanos] = 200 * MILLISECOND
"""How long a server stays down when a conformance test restarts it."""
_RECOVERY_NS: Final[Nanos] = 3 * SECOND
"""The time allowed for recovery after a conformance test has stopped one or more servers."""


@final
class _Call:
    """One of the named client connections that a conformance test opens."""

    def __init__(self, name: str, conn: str, arrived: list[Arrival]) -> None:
        self.name = name
        self._conn = conn
        self._arrived = arrived

    def on_connected(self, connection: Line) -> None:
        """Do nothing, because the server starts the protocol by sending INFO."""

    def on_data_received(self, connection: Line, data: bytes) -> None:
        """Queue the received data."""
        self._arrived.append(Arrival(self._conn, data))

    def on_disconnected(self, connection: Line) -> None:
        """Queue a marker for the end of the connection."""
        self._arrived.append(Arrival(self._conn, None))


@final
class SimulatedLink(Link):
    """One client's connections to simulated servers. The simulation keeps running while a call blocks.

    ``names`` maps the server names used in a cluster conformance test to simulated servers. A conformance test that
    names no servers connects to the server at index ``number``. With ``spreads``, each further connection goes to the
    next server.
    """

    def __init__(
        self, app: Application, client: str, names: dict[str, str], number: int, *, spreads: bool = False
    ) -> None:
        self._app = app
        self._client = client
        self._names = names
        self._server = app.servers[number % len(app.servers)]
        self._number = number
        self._homes: dict[str, int] | None = {} if spreads else None
        """The order in which the connections were first opened."""
        self._lines: dict[str, Line] = {}
        self._ended: list[str] = []
        self._arrived: list[Arrival] = []

    def operate(self, operation: Operation) -> None:
        operator = self._app.operator
        assert operator is not None, "restarting a server requires an operator"
        server = self._resolve_server_name(operation.server)
        if not isinstance(operation, Start):
            operator.operate(server, up=False)
            self._ended.append(server)
            self._sleep(_DOWN_NS)
        if not isinstance(operation, Stop):
            operator.operate(server, up=True)

    def restart_all_servers(self, takes: Nanos, unplugged: Sequence[str] = (), *, wipe: bool = False) -> None:
        """Kill and immediately restart every server, then wait for ``takes`` nanoseconds.

        The servers in ``unplugged`` also lose power, and their disks are erased if ``wipe`` is true.
        """
        operator = self._app.operator
        assert operator is not None, "restarting a server requires an operator"
        for server in unplugged:
            operator.unplug(server, wipe=wipe)
        for up in (False, True):
            for server in self._app.servers:
                operator.operate(server, up=up)
        self._sleep(takes)

    def restart_server(self, server: str, takes: Nanos) -> None:
        """Kill a server, restart it after half of ``takes`` nanoseconds, and wait for the other half."""
        operator = self._app.operator
        assert operator is not None, "restarting a server requires an operator"
        for up in (False, True):
            operator.operate(server, up=up)
            self._sleep(takes // 2)

    def wait_for_whole_second(self) -> None:
        """Wait until the simulation's clock shows a whole second."""
        self._sleep(-self.now() % SECOND)

    def close_all(self) -> None:
        """Close all connections, and restart any servers that the conformance test stopped."""
        for conn in list(self._lines):
            self.close(conn)
        for server in self._ended:
            assert self._app.operator is not None, "restarting a server requires an operator"
            self._app.operator.operate(server, up=True)
        if self._ended:
            self._app.world.wait(self.now() + _RECOVERY_NS, lambda: False)

    def _resolve_server_name(self, server: str) -> str:
        return self._names.get(server, server) or self._server

    def _sleep(self, time: Nanos) -> None:
        if not self._app.world.wait(self.now() + time, lambda: False):
            raise RunOverError

    def open(self, conn: str, server: str = "") -> None:
        if self._homes is not None:
            number = self._number + self._homes.setdefault(conn, len(self._homes))
            server = self._app.servers[number % len(self._app.servers)]
        self._lines[conn] = self._app.dialer.dial(
            _Call(self._client, conn, self._arrived), self._resolve_server_name(server)
        )

    def send(self, conn: str, data: bytes) -> None:
        self._lines[conn].send(data)

    def close(self, conn: str) -> None:
        self._lines.pop(conn).close_without_callback()
        self._arrived[:] = [arrival for arrival in self._arrived if arrival.conn != conn]

    def arrivals(self, until: Nanos) -> list[Arrival]:
        if not self._app.world.wait(until, lambda: bool(self._arrived)):
            raise RunOverError
        arrived = self._arrived.copy()
        self._arrived.clear()
        return arrived

    def now(self) -> Nanos:
        return self._app.world.now
