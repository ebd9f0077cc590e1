"""Runs the servers of a deployment as refjs cores in this process, without sockets and in virtual time."""

from collections.abc import Callable
from dataclasses import dataclass, field, replace
from functools import partial
from heapq import heappop, heappush
from itertools import count, permutations
from typing import Final, final
from urllib.parse import urlsplit

from refjs.configuration.core_options import build_broker_options, build_cluster_options
from refjs.configuration.options import LeafRemote, ServerOptions
from refjs.configuration.parser import parse_text
from refjs.conform.connections.link import Arrival
from refjs.core.broker.broker import Broker
from refjs.core.cluster.groups.logs import META
from refjs.core.cluster.node import Node
from refjs.core.cluster.routes.events import ClusterBootstrapped, NodeEvent, PeerFound, PeerReceived, SendPeer
from refjs.core.engine import events
from refjs.core.engine.leaf_options import LeafOptions, LeafRemoteOptions
from refjs.core.storage.memory import MemoryDisk
from refjs.core.types.units import MICROSECOND, MILLISECOND, MINUTE, SECOND, ConnId, Nanos, ServerId
from refjs.core.wire.leaf import InfoGiven, LeafParser
from refjs.core.wire.leaf_info import parse_info
from refjs.core.wire.parser import Parser
from refjs.server.settings.check import check
from refjs.server.settings.top import read_config
from refjs.support.driver import EPOCH
from tests.search.routes.client import Servers
from tests.search.routes.configuration import HOST, Configuration, Ports

_LATENCY: Final = 20 * MICROSECOND
"""The delay of each connection and each fsync. It is short, so that no route moves a step past a timer."""


@dataclass(slots=True)
class _Server:
    core: Broker | Node
    ends: dict[ConnId, _End] = field(default_factory=dict)


@dataclass(slots=True)
class _End:
    """A server's end of a connection, with the functions that reach the other end."""

    write: Callable[[bytes], None]
    hang_up: Callable[[], None]


@final
class Cores(Servers):
    """Cores that are configured from the same files as real servers."""

    ahead = 0

    def __init__(self, configuration: Configuration) -> None:
        self._now = EPOCH
        self._numbers = count(1)
        self._agenda: list[tuple[Nanos, int, Callable[[], None]]] = []
        self._arrived: list[Arrival] = []
        self._clients: dict[str, tuple[str, ConnId, Parser]] = {}
        self._dialled: set[tuple[str, str]] = set()
        sites = configuration.deployment.sites
        self._names = [name for site in sites for name in site.servers]
        options = self._read_files(configuration)
        self._servers = {name: _Server(self._start_core(each)) for name, each in options.items()}
        for site in sites:
            for name, other in permutations(site.servers, 2):
                self._step(name, PeerFound(ServerId(other)))
            members = tuple(map(ServerId, site.servers[: site.stores])) if site.size > 1 else ()
            for name in members:
                self._step(name, ClusterBootstrapped(members))
        self._dial_hubs(options)
        leaders = [site.servers[: site.stores] for site in sites if site.stores > 1]
        self._run_until(self._now + MINUTE, lambda: all(any(map(self._is_meta_leader, each)) for each in leaders))
        self._run_until(self._now + 2 * SECOND)

    def _read_files(self, configuration: Configuration) -> dict[str, ServerOptions]:
        files = configuration.write_files(
            lambda name: Ports(*(1000 * n + self._names.index(name) for n in range(1, 5)))
        )
        options = {name: read_config(name, parsed=parse_text(text, name, {})) for name, text in files.items()}
        for each in options.values():
            check(each)
        return options

    def _start_core(self, options: ServerOptions) -> Broker | Node:
        assert options.leafnodes is not None
        given = build_broker_options(options)
        cluster_name = given.cluster_name or (options.name if options.leafnodes.remotes else "")
        given = replace(
            given, server_id=options.name, cluster_name=cluster_name, leaf=LeafOptions(HOST, options.leafnodes.port)
        )
        seed = next(self._numbers)
        if options.cluster is None:
            return Broker(given, now=self._now, seed=seed, disk=MemoryDisk())
        return Node(given, build_cluster_options(options, options.name), disk=MemoryDisk(), now=self._now, seed=seed)

    def _is_meta_leader(self, name: str) -> bool:
        core = self._servers[name].core
        return isinstance(core, Node) and core.group(META).raft.leads()

    def reload(self, configuration: Configuration) -> None:
        options = self._read_files(configuration)
        for name, each in options.items():
            self._step(name, events.SecurityChanged(each.security))
        self._dial_hubs(options)
        self._run_until(self._now + MILLISECOND)

    def await_jetstream(self) -> None:
        self._run_until(self._now + 10 * MILLISECOND)

    def stop(self) -> None:
        for server in self._servers.values():
            server.core.check_invariants()

    # -- leaf node connections --------------------------------------------------------------------------------------

    def _dial_hubs(self, options: dict[str, ServerOptions]) -> None:
        hubs = {each.leafnodes.port: name for name, each in options.items() if each.leafnodes is not None}
        for name, each in options.items():
            for remote in each.leafnodes.remotes if each.leafnodes is not None else ():
                if not remote.disabled and (name, remote.urls[0]) not in self._dialled:
                    self._dialled.add((name, remote.urls[0]))
                    self._join(name, hubs[urlsplit(remote.urls[0]).port or 0], remote)

    def _join(self, leaf: str, hub: str, remote: LeafRemote) -> None:
        conn, url = ConnId(next(self._numbers)), urlsplit(remote.urls[0])
        login = LeafRemoteOptions(remote.account, user=url.username or "", password=url.password or "")
        parsers, awaits_greeting = {leaf: LeafParser(), hub: LeafParser()}, {leaf}

        def receive(name: str, data: bytes) -> None:
            operations = parsers[name].feed(data)
            if name in awaits_greeting:
                awaits_greeting.remove(name)
                greeting = operations.pop(0)
                assert isinstance(greeting, InfoGiven)
                info = parse_info(greeting.record)
                assert info is not None
                self._step(name, events.HubReached(conn, HOST, conn, login, info))
            self._step(name, events.LeafReceived(conn, operations))

        for name, other in ((leaf, hub), (hub, leaf)):
            self._servers[name].ends[conn] = _End(partial(receive, other), partial(self._disconnect, other, conn))
        self._step(hub, events.LeafOpened(conn, HOST, conn))

    # -- clients ----------------------------------------------------------------------------------------------------

    def open(self, conn: str, server: str = "") -> None:
        number = ConnId(next(self._numbers))
        self._clients[conn] = server, number, Parser(max_payload=self._servers[server].core.max_payload)

        def arrive(data: bytes | None = None) -> None:
            if conn in self._clients and self._clients[conn][1] == number:
                self._arrived.append(Arrival(conn, data))

        self._servers[server].ends[number] = _End(arrive, arrive)
        self._step(server, events.ConnectionOpened(number, HOST, number))

    def send(self, conn: str, data: bytes) -> None:
        self._run_until(self._now + _LATENCY)
        if conn in self._clients:
            server, number, parser = self._clients[conn]
            if number in self._servers[server].ends and (operations := parser.feed(data)):
                self._step(server, events.Received(number, operations))

    def close(self, conn: str) -> None:
        if conn in self._clients:
            self._disconnect(*self._clients.pop(conn)[:2])

    def close_all(self) -> None:
        for conn in list(self._clients):
            self.close(conn)

    def arrivals(self, until: Nanos) -> list[Arrival]:
        self._run_until(until, lambda: bool(self._arrived))
        arrived, self._arrived = self._arrived, []
        return arrived

    def now(self) -> Nanos:
        return self._now

    # -- events and time --------------------------------------------------------------------------------------------

    def _disconnect(self, name: str, conn: ConnId) -> None:
        if self._servers[name].ends.pop(conn, None) is not None:
            self._step(name, events.ConnectionClosed(conn))

    def _step(self, name: str, event: NodeEvent) -> None:
        server = self._servers[name]
        for effect in server.core.step(event, self._now):  # type: ignore[arg-type]  # Only a node gets a peer's event.
            if isinstance(effect, SendPeer):
                self._call_later(partial(self._step, effect.peer, PeerReceived(effect.message)))
            elif isinstance(effect, events.SyncDisk):
                self._call_later(partial(self._step, name, events.DiskSynced(effect.ticket)))
            elif isinstance(effect, events.Send) and effect.conn in server.ends:
                self._call_later(partial(server.ends[effect.conn].write, effect.data))
            elif isinstance(effect, events.CloseConnection) and effect.conn in server.ends:
                self._call_later(server.ends[effect.conn].hang_up)
                self._call_later(partial(self._disconnect, name, effect.conn))

    def _call_later(self, task: Callable[[], None]) -> None:
        heappush(self._agenda, (self._now + _LATENCY, next(self._numbers), task))

    def _run_until(self, end: Nanos, is_done: Callable[[], bool] = lambda: False) -> None:
        while not is_done():
            deadlines = ((each.core.next_deadline(), name) for name, each in self._servers.items())
            due, name = min(((at, name) for at, name in deadlines if at is not None), default=(end + 1, ""))
            arrival = self._agenda[0][0] if self._agenda else end + 1
            self._now = max(self._now, min(due, arrival, end))
            if min(due, arrival) > end:
                return
            if arrival <= due:
                heappop(self._agenda)[2]()
            else:
                self._step(name, events.DeadlineReached())
