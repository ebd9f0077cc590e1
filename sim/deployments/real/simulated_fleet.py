"""Real nats-server processes in simulated time. Each has an address of its own on the simulated network."""

import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final, final

from refjs.core.types.units import MILLISECOND, SECOND
from refjs.testing.route_proxy import Tap
from sim.clients.session import Caller
from sim.deployments.real.fleet import END_OF_RUN, Fleet
from sim.deployments.real.monitoring import fetch_jsz_pages
from sim.deployments.real.nats_routes import label_route_data
from sim.faults import Ambush, Upgrade
from sim.nats_server.builder import build_server
from sim.nats_server.host import STORE, ServerHost
from sim.nats_server.sockets import ReadingClient
from sim.plans.plan import Plan
from sim.plans.server_config import Config
from sim.world import tcp
from sim.world.capture import Capture
from sim.world.network import Network, full_mesh
from sim.world.scheduler import Line
from sim.world.server import ProcessState
from sim.world.setup import Setup, Weather
from sim.world.tcp import TcpConnection
from sim.world.world import EPOCH_NS

_CLIENTS, _ROUTES, _GATEWAYS, _LEAVES, _MONITORING = 4222, 6222, 7222, 7422, 8222
_CLIENT_ADDRESS: Final = "10.1.0.1"
_LOCAL: Final = "the same machine"
_CLUSTER: Final = "test"
_ELECTION: Final = re.compile(rb"[Ll]eader|quorum")
_PASSWORD: Final = re.compile(rb'("pass":\s*")(?:[^"\\]|\\.)*')


def build_programs(plan: Plan) -> dict[str, Path]:
    """Return the program of each release in a plan, and build those that are not cached. Raises ``BuildError``."""
    setup = plan.setup or Setup()
    upgrades = {fault.release: build_server(fault.release) for fault in plan.faults if isinstance(fault, Upgrade)}
    return upgrades | {setup.release: build_server(setup.release, setup.checkout)}


@final
class SimulatedFleet(Fleet[ServerHost]):
    """The servers of a plan with ``real``. After ``close``, no process and no file is left."""

    sample_ns = 2 * SECOND
    epoch_ns = EPOCH_NS
    forming_ns = 750 * MILLISECOND

    def __init__(self, plan: Plan, network: Network, capture: Capture | None) -> None:
        self.loop = self._world = network.world
        self._programs = build_programs(plan)
        self._capture = capture
        self._folder = TemporaryDirectory(prefix="refjs-servers-")
        self._addresses: dict[str, ServerHost] = {}
        self._taps: dict[tuple[TcpConnection, str], Tap] | None = None
        if any(isinstance(fault, Ambush) for fault in plan.faults):
            self._taps = {}
        self._are_routes_blocked = False
        self._on_exit: Callable[[ServerHost, str], None] = lambda _host, _report: None
        super().__init__(plan, network)
        names = plan.server_names + self.setup.leaf_node_names
        self._loopback = Network(self._world, full_mesh(names, [_LOCAL], 0), Weather(jitter_ns=0))

    def close(self) -> None:
        """Kill the servers, and delete their files."""
        for host in self.all.values():
            host.kill()
        self._folder.cleanup()

    def collect_files(self) -> dict[str, bytes]:
        logs = {f"{name}.log": bytes(host.log) for name, host in self.all.items()}
        return logs | {f"{name}.conf": host.config.encode() for name, host in self.all.items()}

    def end_run(self) -> list[str]:
        if None in (pages := fetch_jsz_pages(self)).values():  # A server that has just started is not listening yet.
            self._world.run_until(self._world.now + SECOND)
            pages = fetch_jsz_pages(self)
        hung = [self.all[name] for name, page in pages.items() if page is None]
        hung = [host for host in hung if host.life is ProcessState.RUNNING]  # Some may have exited meanwhile.
        for host in hung:
            host.log_stacks()
        for host in self.all.values():
            host.log += END_OF_RUN
        return [f"{host.name} hangs, and serves no /jsz page; its log has the stacks" for host in hung]

    def create_host(self, name: str) -> ServerHost:
        number = len(self._addresses) + 1
        address, program = f"10.0.{number >> 8}.{number & 255}", self._programs[self.setup.release]
        render = partial(self._render_config, name)
        host = ServerHost(self._world, name, address, Path(self._folder.name, name), program, render)
        host.on_log, host.on_exit = self._notice_election, lambda report: self._on_exit(host, report)
        host.sockets.dial, host.sockets.on_read = partial(self._dial_server, host), partial(self._report_read, host)
        host.sockets.on_sent = None if self._taps is None else partial(self._tap_route, name)
        self._addresses[address] = host
        if (written_back := self.setup.written_back_ms * MILLISECOND) > self._world.now:
            self._world.at(written_back, host.disk.write_back)
        return host

    def reinstall(self, server: str, release: str) -> None:
        self.all[server].program = self._programs[release]

    def reuse_address(self, server: str) -> None:
        self.all[server].sockets.has_power = True

    def supervise(self, on_exit: Callable[[ServerHost, str], None]) -> None:
        self._on_exit = on_exit

    def _notice_election(self, line: bytes) -> None:
        if _ELECTION.search(line):
            self.on_election()

    # -- connections

    def connect(self, caller: Caller, endpoint: str, server: str) -> Line:
        if not self.configuration.has_users:
            return self._connect_client(self.network, caller, endpoint, server, _CLIENTS)
        return _WithoutPassword(caller, lambda own: self._connect_client(self.network, own, endpoint, server, _CLIENTS))

    def connect_directly(self, caller: Caller, server: str, *, to_monitoring: bool = False) -> Line:
        return self._connect_client(self._loopback, caller, _LOCAL, server, _MONITORING if to_monitoring else _CLIENTS)

    def _connect_client(self, network: Network, caller: Caller, endpoint: str, server: str, port: int) -> TcpConnection:
        sockets = self.all[server].sockets
        reader, listener = ReadingClient(caller, sockets), sockets.listen_at(port, _CLIENT_ADDRESS)
        connection = TcpConnection(network, reader, listener, endpoint, server)
        connection.capture = self._capture if network is self.network else None
        return connection

    def _dial_server(self, source: ServerHost, caller: tcp.Caller, address: str) -> TcpConnection | None:
        machine, _, port = address.rpartition(":")
        if (target := self._addresses.get(machine)) is None or self._are_routes_blocked:
            return None
        listener = target.sockets.listen_at(int(port), source.sockets.address)
        if target is source:  # A server learns in this way which of its routes leads to itself.
            return TcpConnection(self._loopback, caller, listener, _LOCAL, target.name)
        connection = TcpConnection(self.network, caller, listener, source.name, target.name)
        connection.capture, connection.label = self._capture, label_route_data
        return connection

    def _report_read(self, reader: ServerHost, connection: TcpConnection, size: int) -> None:
        writer = self.all.get(connection.client if connection.server == reader.name else connection.server)
        if writer is not None:
            writer.sockets.report_read(connection, size)

    def _tap_route(self, sender: str, connection: TcpConnection, data: bytes) -> None:
        if self._taps is not None and connection.client in self.all:
            if (connection, sender) not in self._taps:
                self._taps[connection, sender] = self.cues.create_route_reader()
            self._taps[connection, sender](sender, data)

    @contextmanager
    def block_all_routes(self) -> Iterator[None]:
        self._are_routes_blocked = True
        for host in self.all.values():
            host.sockets.close_dialed_connections()
        try:
            yield
        finally:
            self._are_routes_blocked = False

    # -- configuration

    def _render_config(self, name: str) -> str:
        address = self.all[name].sockets.address
        blocks: Config = {"listen": f"{address}:{_CLIENTS}", "http": f"{address}:{_MONITORING}"}
        blocks |= {"client_advertise": f"{name}:{_CLIENTS}", "jetstream": {"store_dir": STORE}}
        if name in self.setup.leaf_node_names:
            blocks |= self.configuration.build_remote(f"{hub.sockets.address}:{_LEAVES}" for hub in self.hub_hosts)
        elif self.setup.leaf_nodes:
            blocks["leafnodes"] = {"listen": f"{address}:{_LEAVES}"}
        if self.is_cluster and name not in self.setup.leaf_node_names:
            blocks |= self._build_cluster_blocks(name, address)
        return self.configuration.render(name, blocks)

    def _build_cluster_blocks(self, name: str, address: str) -> Config:
        members: dict[str, list[str]] = {}
        for host in self.hub_hosts:
            members.setdefault(self._find_cluster(host.name), []).append(host.sockets.address)

        def list_urls(cluster: str, port: int) -> list[str]:
            return [f"nats://{each}:{port}" for each in members[cluster]]

        own = self._find_cluster(name)
        blocks: Config = {"cluster": {"name": own, "listen": f"{address}:{_ROUTES}", "routes": list_urls(own, _ROUTES)}}
        if self.setup.supercluster:
            gateways = [{"name": each, "urls": list_urls(each, _GATEWAYS)} for each in members]
            blocks["gateway"] = {"name": own, "listen": f"{address}:{_GATEWAYS}", "gateways": gateways}
        return blocks

    def _find_cluster(self, server: str) -> str:
        """Return the region of a server in a supercluster. A server that joins later is in the first region."""
        sites = [site for site in self.setup.sites if self.setup.supercluster and site.servers]
        site = next((each for each in sites if server in each.servers), sites[0] if sites else None)
        return _CLUSTER if site is None else site.region or site.name


@final
class _WithoutPassword:
    """A client's connection that empties the password of its CONNECT, because a plan's users have none."""

    def __init__(self, caller: Caller, connect: Callable[[Caller], Line]) -> None:
        self.name = caller.name
        self._caller = caller
        self._line = connect(self)
        self.server = self._line.server

    def send(self, data: bytes) -> None:
        if data.startswith(b"CONNECT "):
            data = _PASSWORD.sub(rb"\1", data, count=1)
        self._line.send(data)

    def close_without_callback(self) -> None:
        self._line.close_without_callback()

    def on_connected(self, _connection: Line) -> None:
        self._caller.on_connected(self)

    def on_data_received(self, _connection: Line, data: bytes) -> None:
        self._caller.on_data_received(self, data)

    def on_disconnected(self, _connection: Line) -> None:
        self._caller.on_disconnected(self)
