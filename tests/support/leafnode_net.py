"""Brokers joined by leaf node connections, without sockets or clocks. Bytes pass between them immediately."""

from collections import deque
from dataclasses import replace
from typing import Any

from refjs.core.account.config import SecurityConfig
from refjs.core.broker.broker import Broker
from refjs.core.engine.events import (
    CloseConnection,
    ConnectionClosed,
    ConnectionOpened,
    DeadlineReached,
    Event,
    HubReached,
    LeafOpened,
    LeafReceived,
    Received,
    Send,
)
from refjs.core.engine.leaf_options import LeafOptions, LeafRemoteOptions
from refjs.core.engine.options import BrokerOptions
from refjs.core.storage.memory import MemoryDisk
from refjs.core.types.log_line import LogLine
from refjs.core.types.units import SECOND, ConnId, Nanos
from refjs.core.wire.leaf import InfoGiven, LeafParser
from refjs.core.wire.leaf_info import parse_info
from refjs.core.wire.parser import Parser

OF_LEAF_PORT = LeafOptions(host="hub", port=7422, urls=("hub:7422",))


class Client:
    """A client of one of the brokers. ``got`` holds the bytes that it has received."""

    def __init__(self, server: Server, conn: ConnId) -> None:
        self._server = server
        self.conn = conn
        self.got = b""
        self._parser = Parser()

    def send(self, *lines: bytes) -> Client:
        """Send ``lines``, each with its CRLF."""
        data = b"".join(line + b"\r\n" for line in lines)
        self._server.step(Received(self.conn, self._parser.feed(data)))
        return self

    def take(self) -> bytes:
        """Return and clear the received bytes."""
        got, self.got = self.got, b""
        return got


class End:
    """One end of a link, whose output is fed to the other end's parser."""

    def __init__(self, server: Server, conn: ConnId) -> None:
        self.server = server
        self.conn = conn
        self.parser = LeafParser()
        self.other: End | None = None
        self.remote: LeafRemoteOptions | None = None
        self.seen = b""
        """The bytes that were sent to this end."""
        self.mute = False
        self.closed = ""
        self.retry_after: Nanos = 0


class Server:
    """One broker of a net."""

    def __init__(self, net: Net, options: BrokerOptions, seed: int) -> None:
        self._net = net
        self._options = options
        self._seed = seed
        self._disk = MemoryDisk()
        self.broker = Broker(options, now=net.now, seed=seed, disk=self._disk)
        self._last = 0
        self.clients: dict[ConnId, Client] = {}
        self.ends: dict[ConnId, End] = {}
        self.log: list[str] = []

    def new_conn(self) -> ConnId:
        """Return an unused connection ID."""
        self._last += 1
        return ConnId(self._last)

    def client(self, *lines: bytes, user: str = "") -> Client:
        """Return a client that has connected as ``user``, whose password is the same name, and has sent ``lines``."""
        client = Client(self, self.new_conn())
        self.clients[client.conn] = client
        self.step(ConnectionOpened(client.conn, "client", 1))
        options = '"verbose":false,"pedantic":false,"headers":true,"no_responders":true'
        client.send(f'CONNECT {{{options},"user":"{user}","pass":"{user}"}}'.encode())
        client.got = b""
        return client.send(*lines)

    def restart(self) -> None:
        """Stop the broker with its links and clients, and start another one on the same files."""
        for end in list(self.ends.values()):
            self._net.lose(end)
        self.clients = {}
        self._seed += 1_000
        self.broker = Broker(self._options, now=self._net.now, seed=self._seed, disk=self._disk)

    def step(self, event: Event) -> None:
        """Pass ``event`` to the broker, and deliver all resulting traffic."""
        self._take(event)
        self._net.settle()

    def _take(self, event: Event) -> None:
        for effect in self.broker.step(event, self._net.now):
            if isinstance(effect, LogLine):
                self.log.append(effect.text)
            elif isinstance(effect, Send) and effect.conn in self.clients:
                self.clients[effect.conn].got += effect.data
            elif isinstance(effect, Send) and effect.conn in self.ends:
                self._net.wire.append((self.ends[effect.conn], effect.data))
            elif isinstance(effect, CloseConnection) and effect.conn in self.ends:
                self._net.cut(self.ends.pop(effect.conn), effect)


class Net:
    """Several brokers and their links. Every call returns only when no data is in flight."""

    def __init__(self) -> None:
        self.now: Nanos = 1_000 * SECOND
        self.wire: deque[tuple[End, bytes]] = deque()
        self._seed = 0

    def server(
        self,
        name: str,
        domain: str = "",
        security: SecurityConfig | None = None,
        leaf: LeafOptions = OF_LEAF_PORT,
        **changes: Any,  # noqa: ANN401 - fields of BrokerOptions
    ) -> Server:
        """Return a new broker, with JetStream if it has a domain. ``changes`` replace other options."""
        self._seed += 1
        options = BrokerOptions(
            server_name=name,
            jetstream=bool(domain),
            domain=domain,
            security=security or SecurityConfig(),
            leaf=leaf,
        )
        return Server(self, replace(options, **changes), self._seed)

    def join(self, leaf: Server, hub: Server, remote: LeafRemoteOptions | None = None) -> tuple[End, End]:
        """Connect ``leaf`` to ``hub``, and return the leaf's and the hub's end of the link."""
        here, there = End(leaf, leaf.new_conn()), End(hub, hub.new_conn())
        here.other, there.other = there, here
        here.remote = remote or LeafRemoteOptions()
        leaf.ends[here.conn], hub.ends[there.conn] = here, there
        hub.step(LeafOpened(there.conn, "leaf", 2))
        return here, there

    def attach(self, raw: End, hub: Server) -> End:
        """Connect ``raw``, an end that no broker drives, to ``hub``, and return the hub's end."""
        there = End(hub, hub.new_conn())
        there.other, raw.other = raw, there
        raw.mute = True
        hub.ends[there.conn] = there
        hub.step(LeafOpened(there.conn, "stranger", 4))
        return there

    def settle(self) -> None:
        """Deliver data until none is in flight."""
        while self.wire:
            end, data = self.wire.popleft()
            other = end.other
            if other is None:
                continue
            other.seen += data
            if other.mute:
                continue
            operations = other.parser.feed(data)
            greeting = operations[0] if operations else None
            if other.remote is not None and isinstance(greeting, InfoGiven):
                info = parse_info(greeting.record)
                assert info is not None
                operations = operations[1:]
                remote, other.remote = other.remote, None
                other.server.step(HubReached(other.conn, "hub", 3, remote, info))
            if operations:
                other.server.step(LeafReceived(other.conn, operations))

    def cut(self, end: End, effect: CloseConnection) -> None:
        """Close both ends of a link at the request of ``end``."""
        end.closed, end.retry_after = effect.reason, effect.retry_after
        other, end.other = end.other, None
        self.wire = deque(each for each in self.wire if each[0] is end or each[0] is not other)
        if other is None:
            return
        while self.wire and any(each[0] is end for each in self.wire):  # Data sent before the close still arrives.
            each = next(each for each in self.wire if each[0] is end)
            self.wire.remove(each)
            other.seen += each[1]
            operations = other.parser.feed(each[1])
            if other.remote is None and operations and not other.mute:
                other.server.step(LeafReceived(other.conn, operations))
        other.other = None
        other.server.ends.pop(other.conn, None)
        other.server.step(ConnectionClosed(other.conn))

    def lose(self, end: End) -> None:
        """Break a link."""
        self.cut(end, CloseConnection(end.conn, "lost"))
        end.server.ends.pop(end.conn, None)
        end.server.step(ConnectionClosed(end.conn))

    def pass_time(self, duration: Nanos, *servers: Server) -> None:
        """Advance the clock, firing every deadline on the way."""
        end = self.now + duration
        while True:
            due = [deadline for server in servers if (deadline := server.broker.next_deadline()) is not None]
            if not due or min(due) > end:
                break
            self.now = max(self.now, min(due))
            for server in servers:
                server.step(DeadlineReached())
        self.now = end


def crossed(end: End) -> list[bytes]:
    """Return the interest and message lines that ``end`` has received since the last call, without the server's own."""
    lines = [line for line in end.seen.split(b"\r\n") if line.startswith((b"LS", b"LMSG", b"HMSG", b"-ERR"))]
    end.seen = b""
    return [line for line in lines if b" $" not in line]
