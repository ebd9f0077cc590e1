"""Starts, stops and connects to the servers of a cluster, which are either refjs cores or a user's processes."""

import http.client
import json
import signal
import threading
from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from contextlib import closing
from dataclasses import replace
from typing import Final, final

from refjs.conform.clusters.actions import OWNER, Layout
from refjs.conform.clusters.virtual import VirtualCluster
from refjs.conform.connections.link import Arrival, SocketLink, parse_url
from refjs.conform.language.matching import Json
from refjs.conform.owned import OwnedServer, setups
from refjs.conform.owned.server import HOST
from refjs.conform.owned.server_group import CLUSTER, PAUSE_SECONDS, ServerGroup
from refjs.conform.traces.setup import PASSWORD, Account, Setup, password_connect_fields, security_config_of
from refjs.core.cluster.groups.logs import META
from refjs.core.cluster.node import Node
from refjs.core.cluster.options import ClusterOptions
from refjs.core.cluster.placement import Spread
from refjs.core.cluster.routes.events import Retiring
from refjs.core.engine.announcement import Announcement
from refjs.core.engine.events import Announced, ConnectionClosed, Received, Stopping
from refjs.core.engine.options import BrokerOptions
from refjs.core.types.release_behaviour import ReleaseBehaviour
from refjs.core.types.rng import Rng
from refjs.core.types.units import SECOND, ConnId, Nanos, ServerId
from refjs.core.wire.parser import Parser

LEAF: Final = "leaf"
"""The name of the leaf node."""
_PAGE_SECONDS: Final = 3


class Servers(ABC):
    """A cluster whose servers all run after construction. ``tags`` has the servers that have ever been started."""

    def __init__(self, layout: Layout) -> None:
        self.layout = layout
        self.tags = dict(layout.servers)

    @abstractmethod
    def start(self, name: str, *, is_empty: bool = False) -> None:
        """Start a server that is down, or a new one that has been added to ``tags``."""

    @abstractmethod
    def stop(self, name: str, *, kill: bool = False) -> None:
        """Stop or kill a server."""

    @abstractmethod
    def enter_lame_duck(self, name: str) -> None:
        """Put a server into lame duck mode. Call ``stop`` afterwards."""

    @abstractmethod
    def pause(self, name: str) -> None:
        """Suspend a server for longer than an election takes, and resume it."""

    @abstractmethod
    def reload(self, name: str) -> None:
        """Make a server apply a change to its ``tags``."""

    @abstractmethod
    def page(self, name: str, path: str) -> tuple[int, Json]:
        """Return the status and the JSON of a monitoring page. The status is 0 if the server does not respond."""

    @abstractmethod
    def open(self, conn: str, server: str) -> None:
        """Open a connection with the unused name ``conn``."""

    @abstractmethod
    def send(self, conn: str, data: bytes) -> None:
        """Send bytes on a connection, unless it has closed."""

    @abstractmethod
    def disconnect(self, conn: str) -> None:
        """Close a connection."""

    @abstractmethod
    def arrivals(self, until: Nanos) -> list[Arrival]:
        """Wait for incoming data and return it. Return an empty list no later than at the time ``until``."""

    @abstractmethod
    def now(self) -> Nanos:
        """Return the time on the servers' clock."""

    def connect_credentials(self, account: str) -> Mapping[str, str]:
        """Return the CONNECT fields for an account."""
        return password_connect_fields(self.layout.setup, account)

    def account_id(self, account: str) -> str:
        """Return the name by which the servers know an account."""
        return account

    def server_name_for_address(self, address: str) -> str:
        """Return the name of the server with an address that INFO lists."""
        return address


def _add_system_account(setup: Setup) -> Setup:
    return Setup(accounts=(*setup.accounts, Account(name=setups.SYSTEM, limits=None)))


@final
class _End:
    def __init__(self, conn: str, arrived: list[Arrival]) -> None:
        self._conn, self._arrived = conn, arrived

    def receive(self, data: bytes) -> None:
        self._arrived.append(Arrival(self._conn, data))

    def close(self) -> None:
        self._arrived.append(Arrival(self._conn, None))


@final
class Cores(Servers):
    """A cluster of refjs cores in virtual time. A leaf node is transparent, so its clients use the first server."""

    def __init__(self, layout: Layout, profile: ReleaseBehaviour, seed: int = 1) -> None:
        super().__init__(layout)
        self._profile = profile
        self._rng = Rng(seed)
        self._spread = Spread(layout.unique_tag)
        self._arrived: list[Arrival] = []
        self._conns: dict[str, tuple[str, ConnId, Parser]] = {}
        self.cluster = VirtualCluster(self.tags, self._new_node)
        for name in self.tags:
            self.start(name)

    def _new_node(self, name: str) -> Node:
        layout, cluster = self.layout, self.cluster
        security = replace(security_config_of(_add_system_account(layout.setup)), system_account=setups.SYSTEM)
        options = BrokerOptions(
            name, name, cluster_name=CLUSTER, domain=layout.domain, profile=self._profile, security=security
        )
        founders = [ServerId(each) for each in layout.servers]
        member = ClusterOptions(ServerId(name), founders, name not in founders, [*self.tags[name]], self._spread)
        return Node(options, member, disk=cluster.disks[name], now=cluster.now, seed=self._rng.next64())

    def set_preferred_placements(self, placements: Mapping[str, Sequence[str]]) -> None:
        """Place each stream on the given servers from now on, as far as the rules of placement leave a choice."""
        self._spread.preferred = {stream: [*servers] for stream, servers in placements.items()}

    def transfer_leadership(self, leaders: Mapping[str, str]) -> None:
        """Transfer the leadership of each stream to the given server. The empty name stands for the meta group."""
        for stream, leader in leaders.items():
            self.cluster.transfer_leadership(f"{OWNER}/{stream}-" if stream else META, leader)

    def start(self, name: str, *, is_empty: bool = False) -> None:
        if is_empty or name not in self.cluster.disks:
            self.cluster.wipe_disk(name)
        self.cluster.start_server_with_routes(name)
        self._announce_connect_urls()

    def stop(self, name: str, *, kill: bool = False) -> None:
        if not kill:
            self.cluster.step(name, Retiring())
            self.cluster.run(SECOND)
            self.cluster.step(name, Stopping())
        self.cluster.stop(name)
        self._announce_connect_urls()

    def _announce_connect_urls(self) -> None:
        for name in self.cluster.nodes:
            self.cluster.step(name, Announced(Announcement(connect_urls=tuple(self.cluster.nodes))))

    def enter_lame_duck(self, name: str) -> None:
        others = tuple(each for each in self.cluster.nodes if each != name)
        self.cluster.step(name, Announced(Announcement(connect_urls=others, lame_duck=True)))

    def pause(self, name: str) -> None:
        self.cluster.freeze(name, PAUSE_SECONDS * SECOND)

    def reload(self, name: str) -> None:
        self.cluster.nodes[name].cluster.tags = [*self.tags[name]]

    def page(self, name: str, path: str) -> tuple[int, Json]:
        answer = self.cluster.nodes[name].page(path.removeprefix("/"), {}, self.cluster.now)
        assert answer is not None, "the page must exist"
        return answer.status, json.loads(answer.text)

    def open(self, conn: str, server: str) -> None:
        server = next(iter(self.cluster.nodes)) if server == LEAF else server
        self._conns[conn] = (
            server,
            self.cluster.open_client_connection(server, lambda _: _End(conn, self._arrived)),
            Parser(),
        )

    def send(self, conn: str, data: bytes) -> None:
        server, number, parser = self._conns[conn]
        if (server, number) in self.cluster.clients:
            self.cluster.step(server, Received(number, parser.feed(data)))

    def disconnect(self, conn: str) -> None:
        server, number, _ = self._conns.pop(conn)
        if self.cluster.clients.pop((server, number), None) is not None:
            self.cluster.step(server, ConnectionClosed(number))

    def arrivals(self, until: Nanos) -> list[Arrival]:
        self.cluster.run_until(lambda: bool(self._arrived), max(until - self.now(), 0))
        arrived = self._arrived.copy()
        self._arrived.clear()
        return arrived

    def now(self) -> Nanos:
        return self.cluster.now


@final
class Processes(Servers):
    """A cluster of processes that a start command with ``{config}`` runs. Call ``close`` to stop them."""

    def __init__(self, layout: Layout, command: str) -> None:
        super().__init__(layout)
        self._command = command
        self.group = ServerGroup({})
        self._servers, self._wiring = self.group.servers, self.group.wiring
        self._lame_ducks: set[str] = set()
        self._link = SocketLink(f"nats://{HOST}")

    def start_all_servers(self) -> None:
        """Start all servers of the layout. Raise ``TargetError`` if one does not start."""
        for name in (*self.tags, LEAF) if self.layout.has_leaf else self.tags:
            self._launch_server(name)
        for server in self._servers.values():
            server.await_greeting()

    def close(self) -> None:
        """Stop all servers, and delete their stores."""
        self._link.close_all()
        self.group.close()

    def _launch_server(self, name: str) -> None:
        if name not in self._servers:
            self._servers[name] = OwnedServer(self._command, name=name)
        self._servers[name].launch(self._leaf_settings() if name == LEAF else self._build_server_settings(name))

    def _build_server_settings(self, name: str) -> dict[str, Json]:
        layout = self.layout
        setup = layout.setup if layout.setup.needs_operator_mode else _add_system_account(layout.setup)
        jetstream = {"domain": layout.domain, "unique_tag": layout.unique_tag}
        return {
            "system_account": setups.SYSTEM,
            **setups.settings_for_setup(setup),
            "jetstream": {key: value for key, value in jetstream.items() if value},
            "cluster": self._wiring.build_cluster_block(name, layout.servers),
            "http": self._wiring.get_address(name, "http"),
            "lame_duck_grace_period": f"{layout.lame_duck_seconds}s",
            **({"server_tags": [*self.tags[name]]} if self.tags[name] else {}),
            **({"leafnodes": {"listen": self._wiring.get_address(name, LEAF)}} if layout.has_leaf else {}),
        }

    def _leaf_settings(self) -> dict[str, Json]:
        urls = [f"nats://{OWNER}:{PASSWORD}@{self._wiring.get_address(each, LEAF)}" for each in self.layout.servers]
        accounts = setups.settings_for_setup(Setup(accounts=(Account(name=OWNER, limits=None),)))
        return {**accounts, "jetstream": False, "leafnodes": {"remotes": [{"urls": urls, "account": OWNER}]}}

    def start(self, name: str, *, is_empty: bool = False) -> None:
        if is_empty:
            self._servers[name].forget()
        self._launch_server(name)
        self._servers[name].await_greeting()

    def stop(self, name: str, *, kill: bool = False) -> None:
        if name in self._lame_ducks:
            self._lame_ducks.remove(name)
            self.group.stop_lame_duck(name)
        else:
            self._servers[name].stop(kill=kill)

    def enter_lame_duck(self, name: str) -> None:
        self._lame_ducks.add(name)
        self._servers[name].send_signal(signal.SIGUSR2)

    def pause(self, name: str) -> None:
        self.group.pause(name, threading.Event())

    def reload(self, name: str) -> None:
        self._servers[name].reload(self._build_server_settings(name))

    def page(self, name: str, path: str) -> tuple[int, Json]:
        try:
            with closing(
                http.client.HTTPConnection(self._wiring.get_address(name, "http"), timeout=_PAGE_SECONDS)
            ) as connection:
                connection.request("GET", path)
                response = connection.getresponse()
                return response.status, json.loads(response.read())
        except OSError, ValueError, RecursionError, http.client.HTTPException:
            return 0, None

    def open(self, conn: str, server: str) -> None:
        self._link.connect_to_address(conn, parse_url(self._servers[server].url))

    def send(self, conn: str, data: bytes) -> None:
        self._link.send(conn, data)

    def disconnect(self, conn: str) -> None:
        self._link.close(conn)

    def arrivals(self, until: Nanos) -> list[Arrival]:
        return self._link.arrivals(min(until, self.now() + SECOND))

    def now(self) -> Nanos:
        return self._link.now()

    def connect_credentials(self, account: str) -> Mapping[str, str]:
        return setups.connect_credentials(self.layout.setup, account)

    def account_id(self, account: str) -> str:
        return setups.account_name_or_public_key(self.layout.setup, account)

    def server_name_for_address(self, address: str) -> str:
        return next((name for name, each in self._servers.items() if each.url == f"nats://{address}"), address)
