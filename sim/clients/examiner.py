"""A client that holds conversations of the conformance corpus, each of which stands for rules of the catalogue.

They are the vectors that ``refjs conform`` judges any server by.  Here the servers are simulated ones, after all that
has befallen them, and beside whatever other clients do.
"""

from __future__ import annotations

from dataclasses import replace
from functools import cache
from hashlib import sha256
from typing import Final, final

from refjs.conform.corpus import Entry, choose, read
from refjs.conform.interpreter import Conversation
from refjs.conform.link import Arrival, Link
from refjs.conform.matching import PatternError
from refjs.conform.run import token_of
from refjs.conform.vector import Need, Operation, Repeat, Request, Start, Step, Stop, Vector
from refjs.types.units import MILLISECOND, SECOND, Nanos
from sim.clients.application import Application
from sim.histories.records import Conversed
from sim.plans.actions import Converse
from sim.world.agenda import Line

_DOWN_NS: Final[Nanos] = 200 * MILLISECOND
"""How long no server is there where a conversation restarts it."""
_RECOVERY_NS: Final[Nanos] = 3 * SECOND
"""How long servers have to themselves after a conversation that has ended some of them."""
_NOT_HERE: Final = frozenset({"PRO-INF-001/1", "CLU-INF-001/1"})
"""What expects other names and IDs of servers than simulated ones have."""
_ALONE: Final = frozenset({"STR-CRT-007/1", "STR-CFG-016/1", "STR-API-016/1"})
"""What only a server says that belongs to no cluster: that it cannot replicate, and how much it was asked in all."""
_CONFIGURING: Final = ("$JS.API.STREAM.CREATE.", "$JS.API.STREAM.UPDATE.")


@cache
def _corpus() -> list[Entry]:
    """Return the vectors that hold for refjs as simulated servers are configured."""
    return [
        entry
        for entry in read()
        if entry.vector.need is not Need.CONFIGURATION
        and entry.vector.until is None
        and entry.vector.id not in _NOT_HERE
    ]


def _with(vector: Vector, config: dict[str, object]) -> Vector:
    """Return a vector whose streams are configured so, beside what it says itself."""
    return replace(vector, steps=[_step_with(step, config) for step in vector.steps]) if config else vector


def _step_with(step: Step, config: dict[str, object]) -> Step:
    match step:
        case Repeat():
            return replace(step, steps=[_step_with(each, config) for each in step.steps])
        case Request(json=dict(asked)) if step.subject.startswith(_CONFIGURING):
            return replace(step, json=asked | config)
        case _:
            return step


class _OverError(Exception):
    """The run ends before the conversation does."""


@final
class Examiner:
    """Holds one conversation after the other."""

    def __init__(self, app: Application, action: Converse, number: int) -> None:
        self._app = app
        self._action = action
        self._number = number

    def start(self) -> None:
        """Hold all conversations, and note how each went."""
        for entry in choose(_corpus(), list(self._action.vectors), []):
            if self._suits(entry.vector) and not self._hold(entry):
                return

    def _suits(self, vector: Vector) -> bool:
        """Tell whether the vector is about as many servers as there are."""
        operator, servers = self._app.operator, self._app.servers
        if vector.need is Need.CLUSTER:
            return operator is not None and operator.is_as_founded and len(vector.servers) == len(servers)
        stands_alone = operator is not None and operator.stands_alone
        return stands_alone or (vector.need is None and vector.id not in _ALONE)

    def _hold(self, entry: Entry) -> bool:
        """Hold a conversation; return whether there was time for it."""
        world, client, vector = self._app.world, self._action.client, entry.vector
        since = world.now
        servers = self._app.servers
        link = _Link(self._app, client, dict(zip(vector.servers, servers, strict=False)), self._number)
        talk = Conversation(link, {"u": token_of(f"{client} {since} {vector.id}")})
        place = expected = came = ""
        try:
            failure = talk.run(_with(vector, self._action.config))
        except _OverError:
            return False
        except PatternError as error:
            place, expected, came = "steps", "a value with a name", str(error)
        else:
            if failure is not None:
                place, expected, came = failure.place, failure.expected, failure.actual
        finally:
            link.close_all()
        said = sha256("\n".join(talk.transcript).encode()).hexdigest()[:16]
        self._app.history.add(Conversed(world.now, client, vector.id, since, said, place, expected, came))
        return True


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
class _Link(Link):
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
            raise _OverError

    def open(self, conn: str, server: str = "") -> None:
        self._lines[conn] = self._app.dialer.dial(_Call(self._client, conn, self._arrived), self._named(server))

    def send(self, conn: str, data: bytes) -> None:
        self._lines[conn].send(data)

    def close(self, conn: str) -> None:
        self._lines.pop(conn).hang_up()
        self._arrived[:] = [arrival for arrival in self._arrived if arrival.conn != conn]

    def arrivals(self, until: Nanos) -> list[Arrival]:
        if not self._app.world.wait(until, lambda: bool(self._arrived)):
            raise _OverError
        arrived = self._arrived.copy()
        self._arrived.clear()
        return arrived

    def now(self) -> Nanos:
        return self._app.world.now
