"""Server processes in real time, with the proxy between them."""

import re
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass
from pathlib import Path
from threading import Event
from typing import Final, final

from refjs.core.types.units import MILLISECOND, SECOND, Nanos
from refjs.support.bad_input import BadInputError
from refjs.testing.route_proxy import Carry, Deliver, RouteRelay
from refjs.testing.sockets import LOOPBACK, Connection, Poller
from sim.clients.real_time import Live, LiveLine
from sim.clients.session import Caller
from sim.deployments.real.fleet import END_OF_RUN, Fleet
from sim.deployments.real.monitoring import fetch_jsz_pages
from sim.faults import Ambush
from sim.plans.locations import Locations
from sim.plans.plan import Plan
from sim.plans.server_config import Config
from sim.real.processes import RealHost, Supervisor
from sim.world.cues import Cue
from sim.world.network import Network
from sim.world.server import ProcessState
from sim.world.setup import Setup
from sim.world.world import World

START_NS: Final[Nanos] = 60 * SECOND
"""The time that a server gets to accept clients after it was started, and that a new cluster gets to form."""
_PROBE_NS: Final[Nanos] = 50 * MILLISECOND
_SUPERVISE_NS: Final[Nanos] = 100 * MILLISECOND
_VERSION: Final = re.compile(rb'"version":\s*"([\w.+-]+)"')


@final
@dataclass(frozen=True, slots=True)
class Installation:
    """How to run the servers: the commands before and after an upgrade, and a folder for the files."""

    start: Sequence[str]
    upgrade_to: Sequence[str]
    folder: Path


@final
class ProcessFleet(Fleet[RealHost]):
    """The servers of a plan. Their routes pass through a proxy, and from there through ``network``."""

    sample_ns = 500 * MILLISECOND

    def __init__(self, supervisor: Supervisor, installation: Installation, plan: Plan, interrupted: Event) -> None:
        self.installation = installation
        self.relay = RouteRelay(Poller(), self._create_route_link)
        self.is_nats_server = False
        """Whether a server has announced that it is written in Go."""
        self.versions: dict[str, str] = {}
        """The version that each server last announced to a client."""
        self._supervisor = supervisor
        self._interrupted = interrupted
        self._greeted: dict[tuple[str, int], bool] = {}
        """Whether each probed process, by server name and generation, has greeted a client."""
        self._hub_ports: dict[tuple[str, str], int] = {}
        """The port of the proxy through which each leaf node reaches each server of the hub."""
        self._is_formed = False
        self._start_clock(World(0))  # The plan's clock starts when the cluster has formed.
        setup = plan.setup or Setup()
        topology = Locations(setup, plan.clients or ()).build_topology(plan.server_names)
        super().__init__(plan, Network(World(plan.seed or 0), topology, setup.weather))
        if any(isinstance(fault, Ambush) for fault in plan.faults):
            self.relay.create_tap = self.cues.create_route_reader

    def _start_clock(self, world: World) -> None:
        self.loop = self.live = Live(world, self.relay.poller, self._interrupted)
        self.epoch_ns = self.live.epoch_ns

    def create_host(self, name: str) -> RealHost:
        host = RealHost(self._supervisor, name, self.installation.folder, self.installation.start, self._render_config)
        if name not in self.setup.leaf_node_names:
            self.relay.start_forwarding_to(name, host.ports.route)
        return host

    def reinstall(self, server: str, release: str) -> None:
        """Switch to the command for upgrades, or back to the first command if the plan started with ``release``."""
        is_rollback = release == self.setup.release
        self.all[server].command = self.installation.start if is_rollback else self.installation.upgrade_to

    def supervise(self, on_exit: Callable[[RealHost, str], None]) -> None:
        for host in self.remaining_hosts:
            self.probe_until_greeting(host)
            if report := host.describe_process_exit():
                on_exit(host, report)
        self.live.after(_SUPERVISE_NS, lambda: self.supervise(on_exit))

    def end_run(self) -> list[str]:
        """Mark the logs. No server counts as hung, because another implementation may have no monitoring port."""
        for host in self.all.values():
            with host.log.open("ab") as log:
                log.write(END_OF_RUN)
        return []

    def collect_files(self) -> dict[str, bytes]:
        paths = (path for kind in ("*.log", "*.conf") for path in sorted(self.installation.folder.glob(kind)))
        return {path.name: path.read_bytes() for path in paths}

    def connect(self, caller: Caller, endpoint: str, server: str) -> LiveLine:
        pipes = self.network.pipe(endpoint, server), self.network.pipe(server, endpoint)
        line = LiveLine(self.live, caller, server, (LOOPBACK, self.all[server].ports.client), pipes)
        if self.is_starting(self.all[server]):
            # The checkers expect a server to be down or serving, but a real one may listen early.
            line.close_as_refused()
        return line

    def connect_directly(self, caller: Caller, server: str, *, to_monitoring: bool = False) -> LiveLine:
        ports = self.all[server].ports
        return LiveLine(self.live, caller, server, (LOOPBACK, ports.monitor if to_monitoring else ports.client))

    def block_all_routes(self) -> AbstractContextManager[None]:
        return self.relay.block_all_routes()

    def start_servers(self) -> None:
        """Start the servers, wait until they have a metadata leader, and start the plan's clock.

        Raises ``BadInputError`` if they form no cluster.
        """
        for host in self.remaining_hosts:
            host.start()
        for host in self.await_listening():
            problem = host.describe_process_exit() or f"{host.name} accepted no client within {START_NS // SECOND} s"
            raise BadInputError(f"the servers did not start: {problem}")
        deadline = self.live.now + START_NS
        while self.is_cluster and any(
            page and not page.meta_cluster.leader and name not in self.setup.leaf_node_names
            for name, page in fetch_jsz_pages(self).items()
        ):
            problem = next(filter(None, [host.describe_process_exit() for host in self.remaining_hosts]), "")
            if problem or self.live.now > deadline:
                problem = problem or f"no metadata leader was elected within {START_NS // SECOND} s"
                raise BadInputError(f"the servers did not form a cluster: {problem}")
            self.live.run_until(self.live.now + self.sample_ns)
        self._is_formed = True
        self._start_clock(self.network.world)

    def await_listening(self) -> list[RealHost]:
        """Wait until every running server greets a client or exits, and return the servers that did not greet one."""
        hosts = [host for host in self.remaining_hosts if host.life is ProcessState.RUNNING]
        for host in hosts:
            self.probe_until_greeting(host)
        self.live.run_until(
            self.live.now + START_NS,
            unless=lambda: all(not self.is_starting(host) or host.describe_process_exit() for host in hosts),
        )
        return [host for host in hosts if self.is_starting(host)]

    def is_starting(self, host: RealHost) -> bool:
        """Return whether a server's current process has not yet greeted a probe."""
        return host.life is not ProcessState.DOWN and not self._greeted.get((host.name, host.generation))

    def probe_until_greeting(self, host: RealHost) -> None:
        """Connect to a starting server until it sends its greeting, unless a probe is already doing that."""
        process = host.name, host.generation

        def connect() -> None:
            def received(data: bytes) -> None:
                connection.close()
                if data.startswith(b"INFO"):
                    found = _VERSION.search(data)
                    self.versions[host.name] = found[1].decode() if found else "unknown"
                    self.is_nats_server |= b'"go":"go1.' in data
                    self._greeted[process] = True
                    self.cues.emit(Cue.STARTS, host.name)
                elif process == (host.name, host.generation):
                    self.live.after(_PROBE_NS, connect)

            connection = Connection(self.live.poller, (LOOPBACK, host.ports.client), received)

        if self.is_starting(host) and process not in self._greeted:
            self._greeted[process] = False
            connect()

    def _create_route_link(self, source: str, target: str) -> Carry:
        """Return one direction of a route, which bypasses the simulated network until the plan's clock starts."""
        pipe = self.network.pipe(source, target)

        def carry(deliver: Deliver, size: int) -> None:
            if self._is_formed:
                pipe.send(deliver, size)
            else:
                deliver()

        return carry

    def _render_config(self, host: RealHost) -> str:
        blocks: Config = {"listen": f"{LOOPBACK}:{host.ports.client}", "http": f"{LOOPBACK}:{host.ports.monitor}"}
        blocks["jetstream"] = {"store_dir": str(host.files.directory)}
        if host.name in self.setup.leaf_node_names:
            addresses = [f"{LOOPBACK}:{self._find_hub_port(host.name, each)}" for each in self.hub_hosts]
            return self.configuration.render(host.name, blocks | self.configuration.build_remote(addresses))
        if self.is_cluster:
            host.wiring.proxy_ports.update(self.relay.ports)
            blocks["cluster"] = host.wiring.build_cluster_block(host.name, [each.name for each in self.hub_hosts])
        if self.setup.leaf_nodes:  # An advertised address would bypass the proxy.
            blocks["leafnodes"] = {"listen": f"{LOOPBACK}:{host.ports.leaf}", "no_advertise": True}
        return self.configuration.render(host.name, blocks)

    def _find_hub_port(self, leaf: str, hub: RealHost) -> int:
        if (leaf, hub.name) not in self._hub_ports:
            self._hub_ports[leaf, hub.name] = self.relay.start_forwarding_between(leaf, hub.name, hub.ports.leaf)
        return self._hub_ports[leaf, hub.name]
