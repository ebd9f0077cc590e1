"""A simulated cluster of complete refjs servers, with replicated streams and clients that use the NATS protocol.

Raft messages between servers travel as packets, which may be lost, duplicated or reordered. Server-to-server messages
that are not part of Raft travel over reliable connections that model TCP routes. If a server sends several messages to
the same peer while processing one event, the messages are delivered together.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial
from hashlib import sha256
from typing import Final, assert_never, final

from refjs.core.account.external_services import ExternalServices
from refjs.core.broker.broker import Broker
from refjs.core.cluster.groups.group import Group
from refjs.core.cluster.groups.logs import META
from refjs.core.cluster.groups.replica_health import ReplicaHealth
from refjs.core.cluster.node import Node
from refjs.core.cluster.options import ClusterOptions
from refjs.core.cluster.routes import codec
from refjs.core.cluster.routes.events import (
    NodeEffect,
    NodeEvent,
    PeerFound,
    PeerLost,
    PeerReceived,
    PeersReceived,
    Retiring,
    SendPeer,
)
from refjs.core.cluster.routes.messages import GroupMessage, PeerMessage
from refjs.core.cluster.weakening import Weakening
from refjs.core.engine.announcement import Announcement
from refjs.core.engine.events import (
    Announced,
    CheckPassword,
    CloseConnection,
    DeadlineReached,
    DiskSynced,
    Reload,
    Send,
    Stopping,
    SyncDisk,
)
from refjs.core.engine.router import RouteTo
from refjs.core.jetstream.api.jetstream import JetStream
from refjs.core.raft.config import RaftRules
from refjs.core.raft.messages import Members, Snapshot
from refjs.core.raft.node import Raft
from refjs.core.raft.state import Role
from refjs.core.replica.replica import Replica
from refjs.core.types.config import StorageKind
from refjs.core.types.log_line import LogLine
from refjs.core.types.rng import Rng
from refjs.core.types.units import MILLISECOND, SECOND, Nanos, ServerId
from sim.checkers.online.leaks import record_file_and_object_leaks
from sim.checkers.online.replica_audit import Auditor, Store
from sim.checkers.reference.judge import ReferenceJudge
from sim.clients.tenants import Tenants
from sim.deployments import final_state
from sim.deployments.configuration import Configuration
from sim.deployments.console import Console
from sim.deployments.deployment import Port, Served
from sim.deployments.faulty_logs import inject_recovery_bugs
from sim.deployments.faulty_replicas import restore_stale_metadata, snapshot_metadata, treat_pending_as_acked
from sim.deployments.long_work import list_long_work_cues
from sim.deployments.profiles import SAFE, KnownBug, Profile, ServerProfiles
from sim.deployments.raft_observer import RaftObserver, Seen
from sim.deployments.read_batching import pop_merged_event
from sim.deployments.small_sizes import build_sizes, build_turn_limits
from sim.faults.targets import Reply
from sim.histories.history import History
from sim.histories.records import Mark, Marked
from sim.plans.actions import Action
from sim.world import realm
from sim.world.capture import Capture
from sim.world.clock import Clock
from sim.world.disk import SimDisk
from sim.world.message_size import estimate_wire_size
from sim.world.message_text import label_peer_message
from sim.world.network import MILLION, Deliver, Link, Network, Pipe
from sim.world.releases import Release
from sim.world.server import Arrival, Machine, Server
from sim.world.settings import AccountSettings, Settings, TraceSettings
from sim.world.setup import Setup, server_name
from sim.world.world import NEVER, World

_REPLICAS_MAX: Final = 5
_CLOCK_ERROR_NS: Final = 100 * MILLISECOND
_LOOKS: Final = 40


@final
class _PeerLink:
    """A one-way link to another server, which carries Raft messages as packets and other messages over TCP."""

    def __init__(self, source: str, server: Server[NodeEvent], link: Link, pipe: Pipe | None = None) -> None:
        self.source = source
        self.server = server
        self.link = link
        self.pipe = pipe
        self.messages: list[PeerMessage] = []
        """The messages for the peer that the current event has produced, which are sent as one batch."""
        self.generation = 0
        """The target server's restart count when the route last carried a message without being blocked."""


@final
class _Machine(Machine[NodeEvent]):
    """Runs a cluster node on a simulated server."""

    def __init__(self, cluster: JetStreamCluster, server: Server[NodeEvent], rng: Rng) -> None:
        self.node: Node | None = None
        self.port = Port(server)
        self.configuration = Configuration()
        self.judge = ReferenceJudge(cluster.auditor, server.disk)
        self.weakening: Weakening | None = None
        self.joins = False
        """Whether the server starts with no known peers and waits to be added to the cluster, as a real server does."""
        self.packets: dict[ServerId, _PeerLink] = {}
        self.pipes: dict[ServerId, _PeerLink] = {}
        self._cluster = cluster
        self._server = server
        self._rng = rng
        self._resolver: realm.ResolverDirectory | None = None
        self._leads: dict[str, int] = {}
        self._turned = 0
        """The Raft observer's count of leadership changes when this node's leadership was last checked."""
        self._seen: dict[str, Seen] = {}
        """The most recently observed Raft state of each group that the server belongs to."""
        self._since: dict[str, bytes] = {}
        """For each Raft group, the revision of the stream assignment that made this server a member."""
        self._followed = 0
        """The value of ``node.followed`` when the simulator last inspected the node.

        The node changes ``node.followed`` whenever it processes its Raft groups.
        """
        self._audit_in = 0
        """The number of node inspections left before the simulator compares the disk with the state in memory.

        The disk is checked soon after startup, because a later snapshot could overwrite the evidence of a recovery bug.
        """

    def boot(self, now: Nanos) -> None:
        me = ServerId(self._server.name)
        profile = self._cluster.profiles[me]
        options = self.configuration.broker_options(me)
        options.cluster_name = "sim"
        options.turn, options.sizes = self._cluster.turn, self._cluster.sizes
        self.joins = self.joins or (self._cluster.has_grown and not self._server.disk.list(""))
        quicker = self._cluster.quicker
        cluster = ClusterOptions(
            me,
            [me] if self.joins else list(self._cluster.names),
            joins=self.joins,
            tags=[*self._cluster.tags.get(me, ()), *self.configuration.server.tags],
            election_min=4 * SECOND // quicker,
            election_max=9 * SECOND // quicker,
            heartbeat=SECOND // quicker,
            rules=profile.rules,
            cautious=profile.cautious,
            compact_entries=self._cluster.compact_every,
            stores_all_memory_streams=True,
        )
        cluster.retain_entries = self._cluster.retained or cluster.retain_entries
        cluster.snapshot_part = self._cluster.snapshot_part or cluster.snapshot_part
        self._audit_in = _LOOKS if self._cluster.as_served and self._server.disk.list("") else 0
        if not self.joins:
            inject_recovery_bugs(self._server.disk, META, tuple(self._cluster.names), profile)
        self.port.without_power = False
        self._cluster.greet(self._server.name)
        disk, keys = self._server.disk, self.configuration.keys
        crypto, outside = None, None
        if self._cluster.tenants is not None:
            if self._resolver is None or not disk.list(""):  # A wiped disk also loses the account JWTs.
                self._resolver = realm.ResolverDirectory()
            options.security = realm.operator_security_config()
            crypto, outside = realm.HashSignatures(), ExternalServices(self._resolver)
        if self.weakening is not None:
            self.weakening.adjust_options(cluster)
        seed = self._rng.next64()
        self.node = Node(options, cluster, disk=disk, now=now, seed=seed, keys=keys, crypto=crypto, outside=outside)
        self.judge.watch(self.node.broker)
        self.node.broker.engine.audit.watcher = self._cluster.history.note_sent

    def step(self, event: NodeEvent, now: Nanos) -> None:
        assert self.node is not None
        effects = self.node.step(event, now) if self.weakening is None else self.weakening.step(self.node, event, now)
        if len(effects) == 1:  # the most common case
            self._perform_effect(effects[0])
        elif effects:
            self._perform_effects(effects)
        if self.node.broker.engine.gates.closed:
            for cue in list_long_work_cues(self.node.broker):
                self._server.emit_cue(cue)

    def prepare_shutdown(self, now: Nanos) -> None:
        self.step(Stopping(), now)
        self.watch()

    def take(self, waiting: deque[NodeEvent]) -> NodeEvent:
        return pop_merged_event(waiting) if self._cluster.as_served else waiting.popleft()

    def next_deadline(self) -> Nanos:
        return NEVER if self.node is None else self.node.next_deadline()

    def deadline(self) -> NodeEvent:
        return DeadlineReached()

    def _perform_effects(self, effects: list[NodeEffect]) -> None:
        ways: list[_PeerLink] = []
        others: list[NodeEffect] = []
        for effect in effects:
            if not isinstance(effect, SendPeer):
                others.append(effect)
                continue
            link = self._peer_link(effect)
            if not link.messages:
                ways.append(link)
            link.messages.append(effect.message)
        for link in ways:
            messages, link.messages = link.messages, []
            self._cluster.send(link, messages)
        for effect in others:
            self._perform_effect(effect)

    def _peer_link(self, effect: SendPeer) -> _PeerLink:
        return (self.packets if isinstance(effect.message, GroupMessage) else self.pipes)[effect.peer]

    def _perform_effect(self, effect: NodeEffect) -> None:
        if isinstance(effect, SendPeer):  # faster than a match statement in compiled code
            self._cluster.send(self._peer_link(effect), [effect.message])
        elif isinstance(effect, SyncDisk):
            self.watch()
            done = self._server.receiver(DiskSynced(effect.ticket))
            self._server.disk.sync(self._cluster.observer.wrap_sync_callback(self._server.name, done))
        elif isinstance(effect, Send):
            self.port.send(effect.conn, effect.data)
        else:
            self._perform_close_or_ignore_effect(effect)

    def _perform_close_or_ignore_effect(self, effect: Reload | CheckPassword | CloseConnection | LogLine) -> None:
        match effect:
            case Reload():
                pass  # simulated servers have no configuration file to reload
            case CheckPassword():
                raise AssertionError("simulated servers must check passwords synchronously")
            case CloseConnection():
                self.port.close_connection(effect.conn)
            case LogLine():
                pass
            case _:
                assert_never(effect)

    def stopped(self, *, power: bool) -> None:
        self.port.drop_all_connections(power=power)
        if not power:
            self._cluster.hang_up(self._server.name)
        if self.node is not None:
            for group, state in (
                _list_intact_state_machines(self.node) if self._cluster.restarts_like_nats_server else []
            ):
                if isinstance(state, Replica) and state.stream.config.storage is StorageKind.MEMORY:
                    self._server.disk.discard(f"{group.name}/")
            for prefix in [] if self.weakening is None else self.weakening.record_stop(self.node.broker):
                self._server.disk.discard(prefix)
            self.node.end()
        self.node = None
        self._followed = 0
        self._leads = {}

    def check_state_and_leaks(self) -> None:
        """Compare a running node's state with that of the other replicas, and check the node for leaks."""
        self.compare_state()
        if self.node is not None and self._cluster.as_served:
            record_file_and_object_leaks(
                self._cluster.history, self._server.name, self._server.disk, self.node, self.configuration.keys
            )

    def compare_state(self) -> None:
        """Check a running node's invariants, and compare its state with that of the other replicas."""
        if self.node is None:
            return
        self.node.check_invariants()
        self._check_disk_recovery(self.node)
        for group, state in _list_intact_state_machines(self.node):
            if state is not None:
                self._cluster.auditor.compare_replica_states(
                    self._server.name, group.name, group.raft.state.applied, state
                )

    def _check_disk_recovery(self, node: Node) -> None:
        """Compare each group's in-memory state with the state that a restart would recover from disk."""
        store = Store(self._server.name, self._server.disk, self.configuration.keys)
        for group, state in _list_intact_state_machines(node) if self._server.disk.is_healthy else []:
            self._cluster.auditor.check_group_recovery(
                store, group.name, group.raft, state if isinstance(state, Replica) else None
            )

    def draw_determinism_check_value(self) -> int:
        """Return the server's next random number, which is used to detect nondeterminism."""
        return self._rng.below(MILLION)

    def watch(self) -> None:
        """Inspect the node's Raft groups after an event, and record any leadership changes in the history."""
        node, cluster = self.node, self._cluster
        assert node is not None
        if node.followed == self._followed:
            return
        self._followed = node.followed
        groups = node.groups()
        has_left = len(groups) < len(self._seen)
        if has_left:
            self._report_left_groups(groups)
        self._report_to_observers(node, groups)
        self.judge.start_models(node.broker)
        if cluster.restarts_like_nats_server:
            _compact_meta_log(node)
        self._audit_in -= 1
        if self._audit_in == 0 and not self._server.disk.full:
            self._check_disk_recovery(node)
        if cluster.capture is not None:
            self._capture_log_positions_and_counts(node, cluster.capture)
        if has_left or self._turned != cluster.observer.turned:
            self._turned = cluster.observer.turned
            self._record_leaders_and_inject_bugs(node, groups)

    def _record_leaders_and_inject_bugs(self, node: Node, groups: list[Group]) -> None:
        leads = {group.name: group.raft.term for group in groups if group.raft.role is Role.LEADER}
        if leads.get(META, 0) > self._leads.get(META, 0) and self._has_push_state_bug():
            self._cluster.send_stream_status(self._server.name, snapshot_metadata(node))
        for name, term in self._leads.items():
            if leads.get(name) != term:
                self._cluster.history.mark(Mark.DEPOSED, self._server.name, group=name, term=term)
        for name, term in leads.items():
            if self._leads.get(name) != term:
                self._cluster.history.mark(Mark.LED, self._server.name, group=name, term=term)
                if KnownBug.FORGET_DELIVERIES in self._cluster.profiles[self._server.name].known_bugs:
                    treat_pending_as_acked(node, name)
        self._leads = leads

    def _has_push_state_bug(self) -> bool:
        return KnownBug.PUSH_STATE in self._cluster.profiles[self._server.name].known_bugs

    def take_late(self, snapshot: Snapshot) -> None:
        """Deliver a new leader's metadata snapshot to the node, if the node is running."""
        if self.node is not None:
            restore_stale_metadata(self.node, snapshot)

    def _report_left_groups(self, groups: list[Group]) -> None:
        """Notify the Raft observer of any Raft groups that the server has left."""
        for name in sorted(self._seen.keys() - {group.name for group in groups}):
            if not self._server.disk.list(f"{name}/"):  # a group that still has files reopens after a restart
                self._cluster.observer.record_member_left(self._seen.pop(name))
                del self._since[name]

    def _report_to_observers(self, node: Node, groups: list[Group]) -> None:
        """Pass the state of every Raft group to the Raft observer and to the replica consistency checker."""
        observer, auditor, jetstream = self._cluster.observer, self._cluster.auditor, node.broker.jetstream
        for group in groups:
            seen = self._seen.get(group.name)
            if seen is None or seen.raft is not group.raft:
                seen = self._observe_new_group(group.name, seen)
            if group.is_paused:  # The replica may be in the middle of an entry, so only Raft can be judged.
                observer.record_changes(seen, group.raft)
                continue
            if self._cluster.as_served and seen.applied != group.raft.state.applied:
                self._check_stream_invariants(node, group)
            if (
                observer.record_changes(seen, group.raft)
                and jetstream is not None
                and group.health <= ReplicaHealth.FENCED
            ):
                state = _find_group_state_machine(jetstream, group.name)
                if state is not None:
                    observer.record_state_digest(seen, group.raft, sha256(_serialize_state(state)).hexdigest())
                    auditor.compare_replica_states(self._server.name, group.name, seen.applied, state)

    def _check_stream_invariants(self, node: Node, group: Group) -> None:
        """Check the invariants of a stream that has changed, unless its replica or disk is corrupt."""
        jetstream = node.broker.jetstream
        host = None if jetstream is None else jetstream.local_replica_for_group(group.name)
        if host is not None and group.health <= ReplicaHealth.FENCED and self._server.disk.is_healthy:
            self._cluster.auditor.check_invariants_if_due(self._server.name, group.name, host.replica)

    def _observe_new_group(self, name: str, seen: Seen | None) -> Seen:
        """Start observing a newly opened Raft group, and detect whether the server has left and rejoined it."""
        since = self._server.disk.read(f"{name}/since")
        if seen is not None and self._since[name] != since:
            self._cluster.observer.record_member_left(seen)
            seen = None
        if seen is None:
            seen = self._seen[name] = self._cluster.observer.observe_new_member(self._server.name, name)
        self._since[name] = since
        return seen

    def _capture_log_positions_and_counts(self, node: Node, capture: Capture) -> None:
        """Capture each group's log position and each stream's message count."""
        for group in node.groups():
            state = group.raft.state
            capture.record_log_position(
                self._server.name, group.name, state.memory_log.last_index, state.commit, state.applied
            )
        assert node.broker.jetstream is not None
        for streams in node.broker.jetstream.streams.values():
            for name, host in streams.hosts.items():
                store = host.replica.stream.store
                capture.hold(self._server.name, name, len(store), store.last_seq)


def _encode_and_decode(messages: list[PeerMessage]) -> list[PeerMessage]:
    """Encode and decode ``messages``, as sending them over a real route would."""
    writing, reading = codec.LastTarget(), codec.LastTarget()
    return [codec.decode(b"".join(codec.encode_as_buffers(message, writing)), reading) for message in messages]


def _deliver_delayed_messages(server: Server[NodeEvent], generation: int, messages: list[PeerMessage]) -> None:
    """Deliver the messages that a blocked route delayed.

    If the receiving server has restarted in the meantime, routed client messages are dropped.
    """
    left = [each for each in messages if server.generation == generation or not isinstance(each, RouteTo)]
    if left:
        server.receive(PeersReceived(left))


def _send_route_event(link: _PeerLink, event: NodeEvent) -> None:
    """Deliver a route event to a server, in order with the messages on that route."""
    assert link.pipe is not None
    link.pipe.send(Arrival(link.server, event))


def _find_group_state_machine(jetstream: JetStream, group: str) -> JetStream | Replica | None:
    """Return the state machine of a group, or ``None`` if the server has no state machine for the group."""
    if group == META:
        return jetstream
    host = jetstream.local_replica_for_group(group)
    return None if host is None else host.replica


def _list_intact_state_machines(node: Node) -> list[tuple[Group, JetStream | Replica | None]]:
    """Return each Raft group on the node whose data is not corrupt, together with the group's state machine."""
    jetstream = node.broker.jetstream
    assert jetstream is not None
    return [
        (each, _find_group_state_machine(jetstream, each.name))
        for each in node.groups()
        if each.health <= ReplicaHealth.FENCED and not each.is_paused
    ]


def _compact_meta_log(node: Node) -> None:
    """Compact the meta log, so that the server knows its streams as soon as it restarts."""
    raft = node.group(META).raft
    if node.broker.jetstream is not None and raft.state.applied > raft.state.memory_log.base_index:
        raft.compact(raft.state.applied, node.broker.jetstream.snapshot())


def _log_recency_sort_key(raft: Raft) -> tuple[int, int]:
    """Return a sort key that orders Raft logs by how up to date they are."""
    return raft.state.memory_log.last_term, raft.last_index


def _serialize_state(state: JetStream | Replica) -> bytes:
    """Serialise a state machine so that it can be compared between replicas.

    The serialised state omits message bodies, which are compared only at the end of the simulation. Reading all message
    bodies for every comparison of replicas would take a tenth of the simulation's run time.
    """
    return state.snapshot() if isinstance(state, JetStream) else state.encode_state_without_bodies()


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
        as_served: bool = False,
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
        self.quicker = setup.quicker or quicker
        self.as_served = as_served
        """Whether simulated nodes behave exactly as they do in ``refjs serve``.

        If true, nodes split long operations into steps, read sockets in batches, and serialise route messages.
        """
        self.capture = history.capture
        self.observer = RaftObserver(history, world.cues, asserts=as_served)
        self.auditor = Auditor(history)
        self.observer.on_commit.append(self.auditor.record_committed_entries)
        self._routes_end = setup.routes_end
        profile = profile if rules is None else replace(profile, rules=rules)
        self.profiles = ServerProfiles(setup, profile)
        self.restarts_like_nats_server = False
        """Whether a restarted server has lost its memory streams, and opens its streams before it finds a meta leader.

        This is not part of a release profile, because the Raft checkers would report the lost logs as violations.
        """
        self.tags = setup.tags
        self.compact_every = setup.snapshot_entries or compact_every
        self.retained = setup.snapshot_entries // 2
        """The number of log entries that compaction keeps for slightly lagging followers, or 0 for the default."""
        self.snapshot_part = setup.snapshot_part
        self.turn, self.sizes = build_turn_limits(setup.small_sizes), build_sizes(setup.small_sizes)
        self.names = [ServerId(name) for name in setup.server_names]
        """The names of the cluster's initial members."""
        self.has_grown = False
        """Whether a server was added after the first election, so that the initial member list is out of date."""
        self._gone: list[str] = []
        self._account = AccountSettings()
        """The most recently configured account settings."""
        self._console = Console(self._app, self.connect)
        self.tenants: Tenants | None = None
        if changes_accounts_until:
            self.tenants = Tenants(self._app, world.stream("tenants"), self.connect, changes_accounts_until)
        self._servers: dict[str, Server[NodeEvent]] = {}
        self._machines: dict[str, _Machine] = {}
        for name in setup.server_names:
            self._build_machine(world, name)

    @property
    def hosts(self) -> Sequence[Server[NodeEvent]]:
        """All servers that have been added and not permanently removed."""
        return [server for name, server in self._servers.items() if name not in self._gone]

    def start(self) -> None:
        super().start()
        if self.tenants is not None:
            self.tenants.start()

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
        """Switch guarantees of a server off, before it starts."""
        self._machines[server].weakening = weakening

    def list_running_brokers(self) -> list[Broker]:
        """Return the broker of each server that is not down."""
        return list(self._running_brokers().values())

    def target_stream(self, stream: str) -> None:
        """Make "the leader" in later faults refer to the leader of ``stream``."""
        self._workload.stream = stream

    def step_down(self) -> None:
        """Send an API request that asks the stream's leader to step down."""
        self._workload.request_leader_step_down()

    def reshape(self, members: tuple[str, ...]) -> None:
        """Scale the stream to ``len(members)`` replicas through the API. The cluster chooses the servers."""
        self._workload.request_replica_count(self._workload.stream, min(len(members), _REPLICAS_MAX))

    def retire(self, server: str) -> None:
        """Put a server into lame duck mode. If ``as_served`` is set, the server first transfers leadership."""
        if self.as_served:
            self._servers[server].receive(Retiring())
        self._servers[server].receive(Announced(Announcement(lame_duck=True)))

    def operate(self, server: str, *, up: bool) -> None:
        """Kill or start a server. Peers detect a killed server immediately, as the conformance tests expect."""
        self._routes_end = True
        super().operate(server, up=up)

    def configure(self, server: str, settings: Settings) -> None:
        """Change the configuration of a server."""
        if isinstance(settings, AccountSettings):
            self._account = settings
        self.profiles.configure(self._servers[server].disk, settings)
        reloaded = self._machines[server].configuration.apply_settings(settings)
        if reloaded is not None:
            self._servers[server].receive(reloaded)

    def set_up(self, settings: TraceSettings | None) -> None:
        for machine in self._machines.values():
            machine.configuration.trace_settings = settings

    def compare_replicas(self) -> None:
        for machine in self._machines.values():
            machine.compare_state()

    def add_server(self, instead_of: str) -> Server[NodeEvent]:
        """Add a server with the cluster's account settings.

        Clients reach the new server through an address that they already know. If ``instead_of`` names a server, the
        new server uses the address of that server.
        """
        name = server_name(len(self._servers) + 1)
        self._build_machine(self._world, name)
        self._machines[name].joins = True
        self._machines[name].configuration.apply_settings(self._account)
        self.has_grown = any(mark.mark is Mark.LED for mark in self.history.of(Marked))
        shared = [backends for backends in self._backends.values() if instead_of in backends]
        backends = shared[0] if shared else min(self._backends.values(), key=len)
        if instead_of in self._gone:  # reusing the address resets the old server's connections
            self._client_port(instead_of).without_power = False
        backends[:] = [name, *[each for each in backends if each not in self._gone]]
        return self._servers[name]

    def give_up(self, server: str) -> None:
        """Remove a server permanently. Clients keep trying its address until another server takes it over."""
        self._gone.append(server)
        for backends in self._backends.values():
            if server in backends and len(backends) > 1:
                backends.remove(server)

    def ask(self, request: str, body: dict[str, object], heard: Callable[[Reply], None]) -> None:
        """Send an API request as the operator."""
        self._console.request_once(request, body, heard)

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

    def reinstall(self, server: str, release: Release) -> None:
        """Make a server emulate a different server release."""
        self.profiles.install(self._servers[server].disk, release)

    def observe(self) -> None:
        """Record and audit the final state of every running server."""
        self._record_mirrors_and_sources()
        final_state.record_final_state(self.history, self._running_brokers(), self._applied_index)
        for machine in self._machines.values():
            machine.check_state_and_leaks()
            machine.judge.record_totals()
        self.auditor.check_confirmed_acks_in_log()

    def _client_port(self, server: str) -> Port:
        return self._machines[server].port

    def _running_brokers(self) -> dict[str, Broker]:
        return {name: machine.node.broker for name, machine in self._machines.items() if machine.node is not None}

    def _applied_index(self, server: str, group: str) -> int:
        node = self._machines[server].node
        assert node is not None, "the applied index is available only for a running server"
        return node.group(group).raft.state.applied

    def unseed(self) -> int:
        """Combine every server's next random number into one value, which is used to detect nondeterminism."""
        return sum(machine.draw_determinism_check_value() for machine in self._machines.values()) % MILLION

    def send(self, link: _PeerLink, messages: list[PeerMessage]) -> None:
        """Send the messages that a server produced for one peer while processing one event."""
        if self.as_served:
            messages = [codec.restore_sender(each, link.source) for each in _encode_and_decode(messages)]
        event = PeerReceived(messages[0]) if len(messages) == 1 else PeersReceived(messages)
        deliver: Deliver = Arrival(link.server, event)
        if self.as_served and link.pipe is not None:
            if link.link.cuts or link.link.clogs:
                deliver = partial(_deliver_delayed_messages, link.server, link.generation, messages)
            else:
                link.generation = link.server.generation
        if self.capture is not None:
            for message in messages:
                deliver = self.capture.follow(link.source, link.server.name, label_peer_message(message), deliver)
        if link.pipe is not None:
            link.pipe.send(deliver)
            return
        size = 0
        for message in messages:
            assert isinstance(message, GroupMessage)
            self.observer.record_sent_vote_or_ack(message.group, message.message)
            size += estimate_wire_size(message.message) if self._network.counts_bytes else 0
        self._network.carry(link.link, deliver, size)

    def send_stream_status(self, source: str, known: Snapshot) -> None:
        """Send one server's snapshot of the stream metadata to all other servers."""
        for name, machine in self._machines.items():
            if name != source:
                self._network.send(source, name, partial(machine.take_late, known))

    def hang_up(self, name: str) -> None:
        """Notify every other server that its route to ``name`` has closed."""
        self._send_route_event_to_peers(name, PeerLost(ServerId(name)))

    def greet(self, name: str) -> None:
        """Notify every other server that ``name`` has opened its routes.

        If a server was added to the running cluster, both ends of each of its routes are notified. An added server and
        its peers have no other way to discover each other.
        """
        self._send_route_event_to_peers(name, PeerFound(ServerId(name)))
        machine = self._machines[name]
        for peer, link in machine.pipes.items():
            other = self._machines[peer]
            if other.node is not None and (machine.joins or other.joins):
                if not self._routes_end:
                    _send_route_event(link, PeerFound(ServerId(name)))
                _send_route_event(other.pipes[ServerId(name)], PeerFound(peer))

    def _send_route_event_to_peers(self, name: str, event: NodeEvent) -> None:
        for link in self._machines[name].pipes.values() if self._routes_end else ():
            _send_route_event(link, event)

    def _build_machine(self, world: World, name: str) -> None:
        rng = world.stream(f"server {name}")
        clock = Clock(rng.between(-_CLOCK_ERROR_NS, _CLOCK_ERROR_NS), rng.between(-200, 200))
        clock = Clock() if self.has_exact_clocks else clock
        disk = SimDisk(world, rng.split(), disk_behaviour=self.profiles[name].disk_behaviour)
        server: Server[NodeEvent] = Server(world, name, clock=clock, disk=disk)
        machine = _Machine(self, server, rng)
        server.install(machine)
        self._servers[name] = server
        self._machines[name] = machine
        for other in self._servers:
            if other != name:
                self._link_servers(name, other)
                self._link_servers(other, name)

    def _link_servers(self, source: str, target: str) -> None:
        machine, server, link = self._machines[source], self._servers[target], self._network.link(source, target)
        machine.packets[ServerId(target)] = _PeerLink(source, server, link)
        machine.pipes[ServerId(target)] = _PeerLink(source, server, link, self._network.pipe(source, target))
