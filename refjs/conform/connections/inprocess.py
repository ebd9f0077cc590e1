"""Connects test vectors to a refjs broker in the same process. The broker runs in virtual time, so waits are instant.

Each test vector gets its own broker. Vectors therefore cannot interfere with each other, and a vector produces the same
bytes in every run.
"""

from collections.abc import Callable
from typing import Final, final

from refjs.conform.connections.link import Arrival, Link, TargetError
from refjs.conform.language.vector import Need, Operation, Stop
from refjs.core.broker.broker import Broker
from refjs.core.engine.events import Effect, Event
from refjs.core.engine.options import BrokerOptions
from refjs.core.storage.memory import MemoryDisk
from refjs.core.types.release_behaviour import DEFAULT, profile
from refjs.core.types.units import MICROSECOND, MILLISECOND, ConnId, Nanos
from refjs.support.driver import EPOCH, Driver, Steps

__all__ = ["EPOCH", "BrokerLink", "Steps", "in_process", "new_broker"]

_TRAVEL: Final = 10 * MICROSECOND
"""The simulated network delay, which ensures that two messages never get the same timestamp."""

_RESTART: Final = 200 * MILLISECOND
"""The simulated downtime when a vector restarts the server."""

_SERVER_ID: Final = f"N{'REFJS' * 11}"


@final
class _Gone(Steps):
    """A placeholder for a stopped broker, which raises ``TargetError`` on every event."""

    @property
    def max_payload(self) -> int:
        return 0

    def step(self, event: Event, now: Nanos) -> list[Effect]:
        raise TargetError("The server is not running.")

    def next_deadline(self) -> Nanos | None:
        return None


def _make_stopped_broker_stub(_now: Nanos) -> Steps:
    return _Gone()


@final
class _Server(Driver[Steps, str]):
    """A driver that collects the broker's output for all connections, which are identified by name."""

    def __init__(self, broker: Steps, now: Nanos) -> None:
        super().__init__(broker, now)
        self.arrived: list[Arrival] = []

    def _step_broker(self, event: Event) -> list[Effect]:
        try:
            return self.broker.step(event, self.now)
        except Exception as error:
            raise TargetError(f"The server failed: {type(error).__name__}: {error}.") from error

    def _deliver_to_client(self, client: str, data: bytes) -> None:
        self.arrived.append(Arrival(client, data))

    def _disconnect_client(self, client: str, reason: str) -> None:
        self.arrived.append(Arrival(client, None))


@final
class BrokerLink(Link):
    """A set of connections to an in-process broker, with a virtual clock that starts at ``now``.

    The virtual clock advances whenever the client waits, and also advances slightly whenever the client sends data. The
    ``start`` function creates the new broker when a vector restarts the server.
    """

    def __init__(self, broker: Steps, now: Nanos = EPOCH, start: Callable[[Nanos], Steps] | None = None) -> None:
        self._server = _Server(broker, now)
        self._start = start
        self._conns: dict[str, ConnId] = {}

    def grants(self, need: Need) -> bool:
        return need is Need.RESTART and self._start is not None

    def operate(self, operation: Operation) -> None:
        """Stop or restart the broker. Data that the broker has written survives, even after a kill."""
        assert self._start is not None, "the broker cannot be restarted"
        self.restart(_make_stopped_broker_stub if isinstance(operation, Stop) else self._start, _RESTART)

    def open(self, conn: str, server: str = "") -> None:
        assert not server, "an in-process link has only one server"
        # Reinsert the key so that ``close_all`` closes connections in the order in which they were opened.
        self._conns.pop(conn, None)
        self._conns[conn] = self._server.next_conn()
        self._server.accept(conn)

    def send(self, conn: str, data: bytes) -> None:
        self._server.advance_to(self._server.now + _TRAVEL)
        if self._conns.get(conn) in self._server.clients:
            self._server.feed(self._conns[conn], data)

    def close(self, conn: str) -> None:
        if conn in self._conns:
            self._server.leave(self._conns.pop(conn))

    def arrivals(self, until: Nanos) -> list[Arrival]:
        server = self._server
        while not server.arrived and server.now < until:
            due = server.broker.next_deadline()
            server.advance_to(until if due is None else max(min(due, until), server.now))
        arrived, server.arrived = server.arrived, []
        return arrived

    def now(self) -> Nanos:
        return self._server.now

    def close_all(self) -> None:
        for conn in list(self._conns):
            self.close(conn)

    def restart(self, start: Callable[[Nanos], Steps], duration: Nanos) -> None:
        """Drop all connections, advance the clock by ``duration``, and call ``start`` to create a new broker."""
        self._server.arrived.clear()
        self._server.now += duration
        self._server.replace_broker(start(self._server.now))


def new_broker(release: str = DEFAULT.release, now: Nanos = EPOCH, disk: MemoryDisk | None = None) -> Broker:
    """Create a broker that uses ``disk``. Raise ``ValueError`` if the release is unknown."""
    return Broker(BrokerOptions(server_id=_SERVER_ID, profile=profile(release)), now=now, seed=1, disk=disk)


def in_process(release: str = DEFAULT.release) -> Callable[[], Link]:
    """Return a function that creates a ``Link`` to a new broker, which imitates the given nats-server release."""

    def connect() -> Link:
        disk = MemoryDisk()

        def start(now: Nanos) -> Broker:
            return new_broker(release, now, disk)

        return BrokerLink(start(EPOCH), start=start)

    return connect
