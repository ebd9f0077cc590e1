"""The servers of one real run, with their configuration and the proxy between them."""

import re
from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Final, final

from refjs.core.types.units import MILLISECOND, SECOND, Nanos
from refjs.support.bad_input import BadInputError
from refjs.testing.route_proxy import Carry, Deliver, RouteRelay
from refjs.testing.sockets import LOOPBACK, Connection, Poller
from sim.clients.real_time import Live
from sim.faults import Ambush
from sim.plans.locations import Locations
from sim.plans.plan import Plan
from sim.real.configuration import LeafWiring, Tuning, render_server_config
from sim.real.monitoring import JSZ, SAMPLE_NS, Jsz, fetch_monitoring_page
from sim.real.processes import RealHost, Supervisor
from sim.real.route_cues import RouteCues
from sim.world.cues import Cue
from sim.world.network import Network
from sim.world.server import ProcessState
from sim.world.settings import ServerSettings
from sim.world.setup import Setup, server_name
from sim.world.world import NEVER, World

START_NS: Final[Nanos] = 60 * SECOND
"""The time that a server gets to accept clients after it was started, and that a new cluster gets to form."""
_PROBE_NS: Final[Nanos] = 50 * MILLISECOND
_VERSION: Final = re.compile(rb'"version":\s*"([\w.+-]+)"')


class NoLeaderError(BadInputError):
    """The servers run, but have not elected their first metadata leader."""


@final
@dataclass(frozen=True, slots=True)
class Installation:
    """How to run the servers: the commands before and after an upgrade, the settings, and a folder for the files."""

    start: Sequence[str]
    upgrade_to: Sequence[str]
    tuning: Tuning
    folder: Path


@final
class Fleet:
    """The servers of a plan. Their routes pass through a proxy, and from there through ``network``."""

    def __init__(self, supervisor: Supervisor, installation: Installation, plan: Plan) -> None:
        self.installation = installation
        self.setup = plan.setup or Setup()
        self.is_cluster = len(plan.server_names) > 1
        self.relay = RouteRelay(Poller(), self._create_route_link)
        self.is_nats_server = False
        """Whether a server has announced that it is written in Go."""
        self.prepare_network(plan)
        self._greeted: dict[tuple[str, int], bool] = {}
        """Whether each probed process, by server name and generation, has greeted a client."""
        self.all: dict[str, RealHost] = {}
        """The servers and the leaf nodes."""
        self.domains = Locations(self.setup, plan.clients or ()).domains
        """The JetStream domain of each stream, if there are leaf nodes."""
        self._hub_ports: dict[tuple[str, str], int] = {}
        """The port of the proxy through which each leaf node reaches each server of the hub."""
        self.gone: set[str] = set()
        """The servers that are permanently down."""
        self.settings: dict[str, ServerSettings] = {}
        """The settings that a fault has changed."""
        self.versions: dict[str, str] = {}
        """The version that each server last announced to a client."""
        self._supervisor = supervisor
        self._tuning = installation.tuning.with_sync_interval(self.setup.sync_interval)
        self._has_accounts = any(fault.needs_accounts() for fault in plan.faults)
        for _ in range(self.setup.servers):
            self.add_stopped_server()
        for name in self.setup.leaf_node_names:
            self.all[name] = RealHost(supervisor, name, installation.folder, installation.start, self._render_config)

    def prepare_network(self, plan: Plan) -> None:
        """Create the event queue and the network for a plan. Existing routes are closed, and reconnect through it."""
        setup = self.setup
        topology = Locations(setup, plan.clients or ()).build_topology(plan.server_names)
        with self.relay.block_all_routes():
            self.world = World(plan.seed or 0)
            self.network = Network(self.world, topology, setup.weather)
            self.cues = RouteCues(self.world.cues)
            has_ambush = any(isinstance(fault, Ambush) for fault in plan.faults)
            self.relay.create_tap = self.cues.create_route_reader if has_ambush else None
            self._is_formed = False

    @property
    def remaining_hosts(self) -> list[RealHost]:
        """The servers and leaf nodes that are not permanently down."""
        return [host for name, host in self.all.items() if name not in self.gone]

    @property
    def hub_hosts(self) -> list[RealHost]:
        """The remaining servers that are not leaf nodes."""
        return [host for host in self.remaining_hosts if host.name not in self.setup.leaf_node_names]

    def add_stopped_server(self) -> RealHost:
        """Add a stopped server with the next free name."""
        name, installation = server_name(len(self.relay.ports) + 1), self.installation
        host = self.all[name] = RealHost(
            self._supervisor, name, installation.folder, installation.start, self._render_config
        )
        self.relay.start_forwarding_to(name, host.ports.route)
        return host

    def start_servers(self, live: Live) -> None:
        """Start the servers and wait until they have a metadata leader, or raise ``BadInputError``."""
        for host in self.remaining_hosts:
            host.start()
        for host in self.await_listening(live):
            problem = host.describe_process_exit() or f"{host.name} accepted no client within {START_NS // SECOND} s"
            raise BadInputError(f"the servers did not start: {problem}")
        deadline = live.now + START_NS
        while self.is_cluster and any(
            page and not page.meta_cluster.leader and name not in self.setup.leaf_node_names
            for name, page in self.fetch_jsz_pages(live).items()
        ):
            problem = next(filter(None, [host.describe_process_exit() for host in self.remaining_hosts]), "")
            if problem or live.now > deadline:
                error = BadInputError if problem else NoLeaderError
                problem = problem or f"no metadata leader was elected within {START_NS // SECOND} s"
                raise error(f"the servers did not form a cluster: {problem}")
            live.run_until(live.now + SAMPLE_NS)
        self._is_formed = True

    def fetch_jsz_pages(self, live: Live) -> dict[str, Jsz | None]:
        """Return the ``/jsz`` page of each running server, or None for a server that does not serve one."""
        hosts = [host for host in self.remaining_hosts if host.life is ProcessState.RUNNING]
        pages: dict[str, Jsz | None] = {}
        for host in hosts:
            fetch_monitoring_page(live, host, JSZ, Jsz, partial(pages.__setitem__, host.name))
        live.run_until(NEVER, unless=lambda: len(pages) == len(hosts))
        return {host.name: pages[host.name] for host in hosts}

    def await_listening(self, live: Live) -> list[RealHost]:
        """Wait until every running server greets a client or exits, and return the servers that did not greet one."""
        hosts = [host for host in self.remaining_hosts if host.life is ProcessState.RUNNING]
        for host in hosts:
            self.probe_until_greeting(live, host)
        live.run_until(
            live.now + START_NS,
            unless=lambda: all(not self.is_starting(host) or host.describe_process_exit() for host in hosts),
        )
        return [host for host in hosts if self.is_starting(host)]

    def is_starting(self, host: RealHost) -> bool:
        """Return whether a server's current process has not yet greeted a probe."""
        return host.life is not ProcessState.DOWN and not self._greeted.get((host.name, host.generation))

    def probe_until_greeting(self, live: Live, host: RealHost) -> None:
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
                    live.after(_PROBE_NS, connect)

            connection = Connection(live.poller, (LOOPBACK, host.ports.client), received)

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
        settings = self.settings.get(host.name, ServerSettings())
        settings = replace(settings, tags=(*self.setup.tags.get(host.name, ()), *settings.tags))
        domain = self.setup.find_domain(host.name)
        if host.name in self.setup.leaf_node_names:
            leaf = LeafWiring(domain, hub_ports=[self._find_hub_port(host.name, each) for each in self.hub_hosts])
            return render_server_config(host, self._tuning, settings, {}, accounts=False, leaf=leaf)
        ports = {each.name: self.relay.ports[each.name] for each in self.hub_hosts if self.is_cluster}
        hub = LeafWiring(domain, host.ports.leaf) if domain else None
        return render_server_config(host, self._tuning, settings, ports, accounts=self._has_accounts, leaf=hub)

    def _find_hub_port(self, leaf: str, hub: RealHost) -> int:
        if (leaf, hub.name) not in self._hub_ports:
            self._hub_ports[leaf, hub.name] = self.relay.start_forwarding_between(leaf, hub.name, hub.ports.leaf)
        return self._hub_ports[leaf, hub.name]
