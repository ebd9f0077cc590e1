"""A simulated cluster of complete refjs servers, with replicated streams and clients that use the NATS protocol."""

from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial
from typing import Final, final

from refjs.core.broker.broker import Broker
from refjs.core.cluster.groups.logs import META
from refjs.core.cluster.node import Node
from refjs.core.cluster.options import ClusterOptions
from refjs.core.cluster.weakening import Weakening
from refjs.core.engine.announcement import Announcement
from refjs.core.engine.events import (
    Announced,
)
from refjs.core.raft.config import RaftRules
from refjs.core.raft.messages import Members, Snapshot
from refjs.core.raft.node import Raft
from refjs.core.raft.state import Role
from refjs.core.types.units import MILLISECOND, Nanos, ServerId
from sim.checkers.online.replica_audit import Auditor
from sim.clients.tenants import Tenants
from sim.deployments import final_state
from sim.deployments.cluster_member import Member
from sim.deployments.configuration import Configuration
from sim.deployments.console import Console
from sim.deployments.consumer_leaders import ConsumerLeaders
from sim.deployments.deployment import Port, Served
from sim.deployments.monitor import read_health_error
from sim.deployments.profiles import SAFE, Profile, ServerProfiles
from sim.deployments.raft_observer import RaftObserver
from sim.deployments.routes import MemberEvent, RoutePort
from sim.faults.targets import Reply
from sim.histories.history import History
from sim.plans.actions import Action
from sim.world.clock import Clock
from sim.world.disk import SimDisk
from sim.world.network import MILLION, RETRANSMIT_NS, Network
from sim.world.server import ProcessState, Server
from sim.world.settings import AccountSettings, Settings, TraceSettings
from sim.world.setup import Setup, server_name
from sim.world.world import World

_REPLICAS_MAX: Final = 5
_CLOCK_ERROR_NS: Final = 100 * MILLISECOND


def _log_recency_sort_key(raft: Raft) -> tuple[int, int]:
    """Return a sort key that orders Raft logs by how up to date they are."""
    return raft.state.memory_log.last_term, raft.last_index


@final
class JetStreamCluster(Served):
    """A deployment that runs a complete cluster node on each simulated server."""

    def __init__(  # noqa: PLR0913 - the common deployment arguments plus cluster options
        self,
        world: World,
        network: Network,
        history: History,
        setup: Setup,
        actions: tuple[Action, ...],
        *,
        rules: RaftRules | None = None,
        profile: Profile = SAFE,
        compact_every: int = 500,
        quicker: int = 1,
        changes_accounts_until: Nanos = 0,
    ) -> None:
        """Build the cluster. Each Raft log is compacted into a snapshot after ``compact_every`` entries.

        ``profile`` selects the server release to emulate, and ``rules`` overrides that release's Raft rules. If
        ``setup`` names a release, that release takes precedence over both ``profile`` and ``rules``. The log recovery
        bugs of an emulated release affect only the metadata Raft group. Election timeouts and heartbeat intervals are
        divided by the factor ``quicker``. If ``changes_accounts_until`` is set, the servers run in operator mode, and
        an operator changes accounts until that time.
        """
        super().__init__(world, network, history, setup, actions)
        self._setup = setup
        self._quicker = setup.quicker or quicker
        self.observer = RaftObserver(history, world.cues, asserts=True)
        self.auditor = Auditor(history)
        self.observer.on_commit.append(self.auditor.record_committed_entries)
        self.routes_end = setup.routes_end
        profile = profile if rules is None else replace(profile, rules=rules)
        self.profiles = ServerProfiles(setup, profile)
        self.consumer_leaders = ConsumerLeaders(world, network)
        self._compact_every = setup.snapshot_entries or compact_every
        self.names = [ServerId(name) for name in setup.server_names]
        """The names of the cluster's initial members."""
        self._gone: list[str] = []
        self._account = AccountSettings()
        """The most recently configured account settings."""
        self._console = Console(self._app, self.connect)
        self.tenants: Tenants | None = None
        if changes_accounts_until:
            self.tenants = Tenants(self._app, world.stream("tenants"), self.connect, changes_accounts_until)
        self._route_ports: dict[str, RoutePort] = {}
        self._machines = {name: self._build_member(name) for name in setup.server_names}
        """The servers with JetStream. Only they are the targets of faults."""
        self._others = {name: self._build_member(name) for name in setup.names_without_jetstream}
        for number, name in enumerate(self._others):
            self._backends[setup.server_names[number % setup.servers]].insert(0, name)

    @property
    def hosts(self) -> Sequence[Server[MemberEvent]]:
        """All servers with JetStream that have been added and not permanently removed."""
        return [machine.server for name, machine in self._machines.items() if name not in self._gone]

    def start(self) -> None:
        for machine in self._others.values():
            machine.server.start()
        super().start()
        if self.tenants is not None:
            self.tenants.start()

    def list_routes(self) -> list[str]:
        """Return the servers to which a starting server is configured to have routes."""
        return [*(host.name for host in self.hosts), *self._others]

    def adjust_raft_options(self, options: ClusterOptions) -> None:
        """Give a server the timeouts and the log sizes of the run."""
        options.election_min //= self._quicker
        options.election_max //= self._quicker
        options.heartbeat //= self._quicker
        options.compact_entries = self._compact_every
        options.retain_entries = self._setup.snapshot_entries // 2 or options.retain_entries
        options.snapshot_part = self._setup.snapshot_part or options.snapshot_part

    def leader(self) -> str | None:
        """Return the running leader of the first stream with the highest term, or ``None`` if there is no leader."""
        leading = [
            (group.raft.term, name)
            for name, machine in self._machines.items()
            if machine.node is not None
            for group in machine.node.groups()
            if group.name.rpartition("-")[0].endswith(f"/{self._workload.stream}") and group.raft.role is Role.LEADER
        ]
        return max(leading)[1] if leading else None

    def weaken(self, server: str, weakening: Weakening) -> None:
        """Prepare a server for an application: it loses guarantees, and has only the API of its release."""
        self._machines[server].chosen_weakening = weakening
        self._machines[server].configuration.has_api_of_release = True

    def step_down(self) -> None:
        """Send an API request that asks the stream's leader to step down."""
        self._workload.request_leader_step_down()

    def reshape(self, members: tuple[str, ...]) -> None:
        """Scale the stream to ``len(members)`` replicas through the API. The cluster chooses the servers."""
        self._workload.request_replica_count(self._workload.stream, min(len(members), _REPLICAS_MAX))

    def retire(self, server: str) -> None:
        """Put a server into lame duck mode, in which it transfers its leaderships."""
        self.consumer_leaders.retire(server)
        self._machines[server].server.receive(Announced(Announcement(lame_duck=True)))

    def operate(self, server: str, *, up: bool) -> None:
        """Kill or start a server. Peers detect a killed server immediately, as the conformance tests expect."""
        self.routes_end = True
        super().operate(server, up=up)

    def configure(self, server: str, settings: Settings) -> None:
        """Change the configuration of a server."""
        machines = [self._machines[server]]
        if isinstance(settings, AccountSettings):
            self._account = settings
            machines += self._others.values() if settings.has_jetstream else ()
        self.profiles.configure(self._machines[server].server.disk, settings)
        for machine in machines:
            reloaded = machine.configuration.apply_settings(settings)
            if reloaded is not None:
                machine.server.receive(reloaded)

    def set_up(self, settings: TraceSettings | None) -> None:
        for machine in self._machines.values():
            machine.configuration.trace_settings = settings

    def compare_replicas(self) -> None:
        for machine in self._machines.values():
            machine.compare_state()

    def add_server(self, instead_of: str) -> Server[MemberEvent]:
        """Add a server with the cluster's account settings.

        Clients reach the new server through an address that they already know. If ``instead_of`` names a server, the
        new server uses the address of that server.
        """
        name = server_name(len(self._machines) + 1)
        self._machines[name] = self._build_member(name)
        self._machines[name].configuration.apply_settings(self._account)
        shared = [backends for backends in self._backends.values() if instead_of in backends]
        backends = shared[0] if shared else min([self._backends[each] for each in self.names], key=len)
        if instead_of in self._gone:  # reusing the address resets the old server's connections
            self._client_port(instead_of).without_power = False
        backends[:] = [name, *[each for each in backends if each not in self._gone]]
        return self._machines[name].server

    def give_up(self, server: str) -> None:
        """Remove a server permanently. Clients keep trying its address until another server takes it over."""
        self._gone.append(server)
        for backends in self._backends.values():
            if server in backends and len(backends) > 1:
                backends.remove(server)

    def ask(self, request: str, body: dict[str, object], heard: Callable[[Reply], None]) -> None:
        """Send an API request as the operator."""
        self._console.request_once(request, body, heard)

    def probe_readiness(self, server: str, heard: Callable[[bool], None]) -> None:
        """Tell ``heard`` whether a running server's ``/healthz`` succeeds."""
        machine = self._machines[server]
        heard(machine.node is not None and not read_health_error(machine.node.broker, machine.server.now()))

    def members(self) -> Members:
        """Return the committed cluster membership, according to the metadata leader."""
        node = self._metadata_leader()
        if node is None:
            return Members(())
        raft = node.group(META).raft
        return raft.state.members.members_at_index(raft.commit)

    def keeps(self, server: str) -> bool:
        """Return whether any stream is assigned to the server, or True if no metadata leader is available to ask."""
        node = self._metadata_leader()
        if node is None or node.broker.jetstream is None:
            return True
        return any(server in known.replica_servers() for known in node.broker.jetstream.assignments())

    def quorum_left(self) -> int:
        """Return the reduced quorum size that the metadata group needs after permanently losing most of its voters.

        The reduced quorum is a majority of the surviving voters. Return 0 if the metadata group has a leader or can
        still elect one.
        """
        rafts = [machine.node.group(META).raft for machine in self._machines.values() if machine.node is not None]
        if not rafts or self._metadata_leader() is not None:
            return 0
        voters = max(rafts, key=_log_recency_sort_key).peers
        left = len([voter for voter in voters if voter not in self._gone])
        return left // 2 + 1 if 0 < 2 * left <= len(voters) else 0

    def _metadata_leader(self) -> Node | None:
        """Return the running node that leads the metadata group in the highest known term, if any."""
        nodes = [machine.node for machine in self._machines.values() if machine.node is not None]
        term = max([node.group(META).raft.term for node in nodes], default=0)
        leading = [node for node in nodes if node.group(META).raft.term == term and node.group(META).raft.leads()]
        return leading[0] if leading else None

    def reinstall(self, server: str, release: str) -> None:
        """Make a server emulate a different server release."""
        self.profiles.install(self._machines[server].server.disk, release)
        self._machines[server].configuration.release = release

    def observe(self) -> None:
        """Record and audit the final state of every running server."""
        self._record_mirrors_and_sources()
        final_state.record_final_state(self.history, self._running_brokers(), self._applied_index)
        if not self.auditor.is_on:
            return
        for machine in self._machines.values():
            machine.check_state_and_leaks()
            if machine.server.life is ProcessState.RUNNING:
                machine.judge.record_overdue_timers(machine.server.now())
            machine.judge.record_totals()
        self.auditor.check_confirmed_acks_in_log()

    def _client_port(self, server: str) -> Port:
        return (self._machines.get(server) or self._others[server]).port

    def _running_brokers(self) -> dict[str, Broker]:
        return {name: machine.node.broker for name, machine in self._machines.items() if machine.node is not None}

    def _applied_index(self, server: str, group: str) -> int:
        node = self._machines[server].node
        assert node is not None, "the applied index is available only for a running server"
        return node.group(group).raft.state.applied

    def unseed(self) -> int:
        """Combine every server's next random number into one value, which is used to detect nondeterminism."""
        return sum(machine.draw_determinism_check_value() for machine in self._machines.values()) % MILLION

    def send_stream_status(self, source: str, known: Snapshot) -> None:
        """Send one server's snapshot of the stream metadata to all other servers. Raft overtakes a stalled one."""
        for name, machine in self._machines.items():
            if name != source:
                late = RETRANSMIT_NS if self._network.link(source, name).clogs else 0
                self._network.send(source, name, partial(self._world.after, late, partial(machine.take_late, known)))

    def _build_member(self, name: str) -> Member:
        world, rng = self._world, self._world.stream(f"server {name}")
        clock = Clock(rng.between(-_CLOCK_ERROR_NS, _CLOCK_ERROR_NS), rng.between(-200, 200))
        clock = Clock() if self.has_exact_clocks else clock
        disk = SimDisk(world, rng.split(), disk_behaviour=self.profiles[name].disk_behaviour)
        server: Server[MemberEvent] = Server(world, name, clock=clock, disk=disk)
        port = self._route_ports[name] = RoutePort(server, self._network, self._route_ports)
        port.capture = self.history.capture
        member = Member(world, self, port, Configuration(self._setup))
        member.configuration.plays_traces = self.plays_traces
        server.install(member)
        if name not in self._setup.names_without_jetstream:
            self.consumer_leaders.servers[name] = member
        return member
