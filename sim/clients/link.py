"""The oracle's way to simulated servers: what it does to a server behind a socket, it can do in a run."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, final

from refjs.conform.link import Arrival, Link
from refjs.conform.vector import Operation, Start, Stop
from refjs.types.units import MILLISECOND, SECOND, Nanos
from sim.clients.application import Application
from sim.clients.requester import RunOverError
from sim.world.scheduler import Line

_DOWN_NS: Final[Nanos] = 200 * MILLISECOND
"""How long no server is there where a conversation restarts it."""
_RECOVERY_NS: Final[Nanos] = 3 * SECOND
"""How long servers have to themselves after a conversation that has ended some of them."""


@final
class _Call:
    """One connection of a conversation, as it has named it."""

    def __init__(self, name: str, conn: str, arrived: list[Arrival]) -> None:
        self.name = name
        self._conn = conn
        self._arrived = arrived

    def connected(self, connection: Line) -> None:
        """Wait for the server's INFO."""

    def received(self, connection: Line, data: bytes) -> None:
        """Keep what arrived."""
        self._arrived.append(Arrival(self._conn, data))

    def disconnected(self, connection: Line) -> None:
        """Keep that the connection has ended."""
        self._arrived.append(Arrival(self._conn, None))


@final
class SimulatedLink(Link):
    """Connections of one client, on which it waits while everything else goes on.

    ``names`` says which servers a vector for a cluster means; any other one is held with the server ``number``.
    """

    def __init__(self, app: Application, client: str, names: dict[str, str], number: int) -> None:
        self._app = app
        self._client = client
        self._names = names
        self._server = app.servers[number % len(app.servers)]
        self._lines: dict[str, Line] = {}
        self._ended: list[str] = []
        self._arrived: list[Arrival] = []

    def operate(self, operation: Operation) -> None:
        operator = self._app.operator
        assert operator is not None, "simulated servers can be restarted"
        server = self._named(operation.server)
        if not isinstance(operation, Start):
            operator.operate(server, up=False)
            self._ended.append(server)
            self._pause(_DOWN_NS)
        if not isinstance(operation, Stop):
            operator.operate(server, up=True)

    def restart_all(self, takes: Nanos, unplugged: Sequence[str] = (), *, wipe: bool = False) -> None:
        """End every server and start it again at once; go on when so much time has passed.

        Those ``unplugged`` lose their power, and with ``wipe`` their disks.
        """
        operator = self._app.operator
        assert operator is not None, "simulated servers can be restarted"
        for server in unplugged:
            operator.unplug(server, wipe=wipe)
        for up in (False, True):
            for server in self._app.servers:
                operator.operate(server, up=up)
        self._pause(takes)

    def close_all(self) -> None:
        """Hang up, and start again what is down."""
        for conn in list(self._lines):
            self.close(conn)
        for server in self._ended:
            assert self._app.operator is not None, "it was ended by one"
            self._app.operator.operate(server, up=True)
        if self._ended:
            self._app.world.wait(self.now() + _RECOVERY_NS, lambda: False)

    def _named(self, server: str) -> str:
        return self._names.get(server, server) or self._server

    def _pause(self, time: Nanos) -> None:
        if not self._app.world.wait(self.now() + time, lambda: False):
            raise RunOverError

    def open(self, conn: str, server: str = "") -> None:
        self._lines[conn] = self._app.dialer.dial(_Call(self._client, conn, self._arrived), self._named(server))

    def send(self, conn: str, data: bytes) -> None:
        self._lines[conn].send(data)

    def close(self, conn: str) -> None:
        self._lines.pop(conn).hang_up()
        self._arrived[:] = [arrival for arrival in self._arrived if arrival.conn != conn]

    def arrivals(self, until: Nanos) -> list[Arrival]:
        if not self._app.world.wait(until, lambda: bool(self._arrived)):
            raise RunOverError
        arrived = self._arrived.copy()
        self._arrived.clear()
        return arrived

    def now(self) -> Nanos:
        return self._app.world.now
