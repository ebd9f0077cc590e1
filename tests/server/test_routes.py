"""Which incoming route connections are accepted as reachable servers."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path

import bcrypt
import pytest

from refjs.configuration.options import ClusterConfig, ServerOptions
from refjs.core.cluster import node as cluster
from refjs.core.cluster.options import ClusterOptions
from refjs.core.cluster.routes import frames
from refjs.core.cluster.routes.frames import MessageBatch, Operation, RouteParser
from refjs.core.cluster.routes.hello import Hello
from refjs.core.cluster.routes.messages import InterestHeartbeat, InterestRequest
from refjs.core.engine.options import BrokerOptions
from refjs.core.storage.memory import MemoryDisk
from refjs.core.types.units import ServerId
from refjs.server.current_config import CurrentConfig, ListenerTls
from refjs.server.event_loop import EventLoop
from refjs.server.links.route_connection import AcceptedRoute
from refjs.server.links.routes import Routes
from refjs.server.log.logs import Log
from refjs.server.machine.clock import Clock

CONFIG = ClusterConfig("C", "127.0.0.1", -1)


class Wire:
    """A transport that records what is written."""

    def __init__(self) -> None:
        self.written = b""
        self._more = asyncio.Event()

    def write(self, data: bytes) -> None:
        self.written += data
        self._more.set()

    async def hears(self, words: bytes) -> None:
        """Return after ``words`` have been written."""
        while words not in self.written:
            self._more.clear()
            await self._more.wait()

    def get_write_buffer_size(self) -> int:
        return 0

    def get_extra_info(self, _name: str, _default: tuple[str, int]) -> tuple[str, int]:
        return "10.0.0.2", 7000

    def pause_reading(self) -> None: ...

    def resume_reading(self) -> None: ...

    def close(self) -> None: ...

    def abort(self) -> None: ...


def _fail(error: Exception) -> None:
    raise error


@asynccontextmanager
async def _open(log: Log, config: ClusterConfig, current: CurrentConfig | None = None) -> AsyncIterator[Routes]:
    """Yield the routes of a server that has no peers yet."""
    me, clock = ServerId("a"), Clock()
    options = BrokerOptions(server_name="a", server_id="IDA", jetstream=False)
    member = cluster.Node(options, ClusterOptions(me, [me], joins=True), disk=MemoryDisk(), now=clock.now(), seed=1)
    current = current or CurrentConfig(ServerOptions(cluster=config), log)
    node = EventLoop(member, clock=clock, log=log, disk=None, on_failure=_fail, settings=current.clients)
    routes = Routes(current, Hello("IDA", "a", "C"))
    node.cluster, node.peers = member, routes
    await routes.open(node)
    yield routes
    routes.close()
    node.stop()


def _come(routes: Routes, guest: Hello, *, gone: bool = False) -> Wire:
    """Connect a server that answers the greeting, and return its wire. With ``gone``, it leaves before the check."""
    route, wire = AcceptedRoute(routes), Wire()
    route.connection_made(wire)  # type: ignore[arg-type] # Wire has the methods that are used.
    route.theirs = guest
    if gone:
        route.connection_lost(None)
    routes.accept_or_reject_peer(route)
    return wire


async def _meet(log: Log, *guests: Hello, gone: bool = False) -> tuple[list[str], list[bytes]]:
    """Connect the servers in turn. Return which of them are linked afterwards, and what each received."""
    async with _open(log, CONFIG) as routes:
        reported = [_come(routes, guest, gone=gone).written for guest in guests]
        return [guest.server_id for guest in guests if routes.has_route_to(guest.server_id)], reported


def test_route_that_closes_during_the_handshake_is_not_linked(tmp_path: Path) -> None:
    """A server that disconnects before it is accepted never counts as reachable, since nothing would undo that."""
    log = Log(str(tmp_path / "log"))
    linked, (reported,) = asyncio.run(_meet(log, Hello("IDB", "b", "C")))
    assert linked == ["IDB"]
    assert b"+OK\r\n" in reported
    assert asyncio.run(_meet(log, Hello("IDB", "b", "C"), gone=True))[0] == []
    log.close()


def test_duplicate_server_name_is_rejected_and_logged_once(tmp_path: Path) -> None:
    """The error names both servers and the fix, and is logged once. A restarted server is not a duplicate name."""
    log = Log(str(tmp_path / "log"))
    first, second, back = (Hello(f"ID{number}", "b", "C", route=f"h:{number % 2}") for number in range(3))
    linked, reported = asyncio.run(_meet(log, first, second, second, back))
    log.close()

    sentence = 'Remote server has a duplicate name: "b" is at h:0 and at h:1; give one of them another server_name'
    assert linked == [first.server_id]
    assert [sentence.encode() in heard for heard in reported] == [False, True, True, False]
    assert b"Duplicate Route" in reported[-1]
    errors = [line for line in (tmp_path / "log").read_text().splitlines() if "[ERR]" in line]
    assert len(errors) == 1
    assert errors[0].endswith(f"10.0.0.2:7000 - rid:2 - {sentence}")


@pytest.mark.req("CFG-RLD-002")
def test_reloaded_route_password_applies_to_existing_routes(tmp_path: Path) -> None:
    """After a reload, a route with a password that is now wrong is closed, and one with the new password stays."""

    async def scenario() -> None:
        current = CurrentConfig(ServerOptions(cluster=CONFIG), log)
        async with _open(log, CONFIG, current) as routes:
            wires = [
                _come(routes, Hello(f"ID{name}", name, "C", user="u", password=name, route=f"h:{position}"))
                for position, name in enumerate("bc", 1)
            ]
            current.replace(ServerOptions(cluster=replace(CONFIG, name="D", user="u", password="c")), ListenerTls())
            routes.reconcile(("h:4",), ())
            assert [b"Authorization Violation" in wire.written for wire in wires] == [True, False]
            hello = routes.hello()
            assert (hello.cluster, hello.auth_required, hello.connect_urls) == ("D", True, ("h:4",))
            assert b'"cluster":"D"' in wires[1].written

    log = Log(str(tmp_path / "log"))
    asyncio.run(scenario())
    log.close()


def _asked(wire: Wire) -> int:
    """Return how often a server was asked for its interest, which happens if it reports a different interest."""
    reported = [message for each in _heard(wire) if isinstance(each, MessageBatch) for message in each.messages]
    return sum(isinstance(message, InterestRequest) for message in reported)


def _heard(wire: Wire) -> list[Operation]:
    """Return the operations that a server received after the greeting."""
    return list(RouteParser().feed(wire.written))


def test_route_messages_are_ignored_until_authentication(tmp_path: Path) -> None:
    """Messages that a server sends while its password is being checked are not passed on and change nothing."""
    before = Hello("IDB", "b", "C", user="u", password="secret")
    after = replace(before, connect_urls=("h:1",))
    said = frames.encode_hello_update(after) + frames.frame(InterestHeartbeat(ServerId("b"), 1, 1))
    password = bcrypt.hashpw(b"secret", bcrypt.gensalt(4)).decode()

    async def scenario() -> None:
        async with _open(log, replace(CONFIG, user="u", password=password)) as routes:
            (known, first), (guest, second) = [(AcceptedRoute(routes), Wire()) for _ in range(2)]
            for route, wire, saying in ((known, first, b""), (guest, second, said)):
                route.connection_made(wire)  # type: ignore[arg-type] # Wire has the methods that are used.
                route.data_received(frames.encode_connect_line(before) + saying)
                assert (route.joined, route.theirs) == (False, before)
                assert _asked(first) == 0  # This is the route on which "b" is known.
                await wire.hears(b"+OK\r\n")
            assert (guest.theirs, _asked(second)) == (before, 0)
            guest.data_received(said)
            assert (guest.theirs, _asked(second)) == (after, 1)

    log = Log(str(tmp_path / "log"))
    asyncio.run(scenario())
    log.close()


class HurriedLoop(asyncio.SelectorEventLoop):
    """An event loop whose clock a test can advance."""

    ahead = 0.0

    def time(self) -> float:
        return super().time() + self.ahead

    async def skip(self, seconds: float) -> None:
        """Advance the clock immediately, and run everything that becomes due."""
        self.ahead += seconds
        for _ in range(3):
            await asyncio.sleep(0)


def test_route_without_a_handshake_is_closed_after_five_seconds(tmp_path: Path) -> None:
    """A connection to the route port is closed if it does not answer the greeting within five seconds."""

    async def scenario() -> None:
        async with _open(log, CONFIG) as routes:
            loop = asyncio.get_running_loop()
            assert isinstance(loop, HurriedLoop)
            route = AcceptedRoute(routes)
            route.connection_made(Wire())  # type: ignore[arg-type] # Wire has the methods that are used.
            await loop.skip(4.0)
            assert not route.is_closing
            await loop.skip(1.5)
            assert route.is_closing

    log = Log(str(tmp_path / "log"))
    with asyncio.Runner(loop_factory=HurriedLoop) as runner:
        runner.run(scenario())
    log.close()
