"""Runs one member of a simulated cluster, and shows its Raft groups and replicas to the online checkers."""

from collections import deque
from functools import partial
from hashlib import sha256
from typing import Final, Protocol, final

from refjs.configuration.core_options import build_cluster_options
from refjs.core.account.external_services import ExternalServices
from refjs.core.cluster.groups.group import Group
from refjs.core.cluster.groups.logs import META
from refjs.core.cluster.groups.replica_health import ReplicaHealth
from refjs.core.cluster.node import Node
from refjs.core.cluster.options import ClusterOptions
from refjs.core.cluster.routes.events import (
    NodeEffect,
    NodeEvent,
    SendPeer,
)
from refjs.core.cluster.routes.messages import GroupMessage
from refjs.core.cluster.weakening import Weakening
from refjs.core.engine.events import (
    CheckPassword,
    CloseConnection,
    DeadlineReached,
    DiskSynced,
    ReadingChanged,
    Send,
    Stopping,
    SyncDisk,
)
from refjs.core.jetstream.api.jetstream import JetStream
from refjs.core.raft.messages import Snapshot
from refjs.core.raft.state import Role
from refjs.core.replica.replica import Replica
from refjs.core.types.units import Nanos, ServerId
from sim.checkers.online.leaks import record_file_and_object_leaks
from sim.checkers.online.replica_audit import Auditor, Store
from sim.checkers.reference.judge import ReferenceJudge
from sim.clients.tenants import Tenants
from sim.deployments.configuration import Configuration
from sim.deployments.consumer_leaders import ConsumerLeaders
from sim.deployments.deployment import Port
from sim.deployments.faulty_logs import inject_recovery_bugs
from sim.deployments.faulty_replicas import restore_stale_metadata, snapshot_metadata, treat_pending_as_acked
from sim.deployments.long_work import list_long_work_cues
from sim.deployments.profiles import KnownBug, Profile, ServerProfiles
from sim.deployments.raft_observer import RaftObserver, Seen
from sim.deployments.read_batching import pop_merged_event
from sim.deployments.routes import MemberEvent, RoutePort, Routes, RouteWork
from sim.histories.history import History
from sim.histories.records import Mark
from sim.world import realm
from sim.world.capture import Capture
from sim.world.network import MILLION
from sim.world.server import Machine, ProcessState
from sim.world.world import NEVER, World

_LOOKS: Final = 40


class Surroundings(Protocol):
    """What a member needs from its cluster."""

    history: History
    observer: RaftObserver
    auditor: Auditor
    profiles: ServerProfiles
    consumer_leaders: ConsumerLeaders
    names: list[ServerId]
    tenants: Tenants | None
    routes_end: bool

    def list_routes(self) -> list[str]:
        """Return the servers to which a starting server is configured to have routes."""

    def adjust_raft_options(self, options: ClusterOptions) -> None:
        """Give a server the timeouts and the log sizes of the run."""

    def send_stream_status(self, source: str, known: Snapshot) -> None:
        """Send one server's snapshot of the stream metadata to all other servers."""


@final
class Member(Machine[MemberEvent]):
    """Runs a cluster node on a simulated server."""

    def __init__(
        self, world: World, cluster: Surroundings, route_port: RoutePort, configuration: Configuration
    ) -> None:
        self.server = server = route_port.server
        self.node: Node | None = None
        self.port = Port(server)
        self.configuration = configuration
        self.judge = ReferenceJudge(cluster.auditor, server.disk)
        self.chosen_weakening: Weakening | None = None
        """The switches that the user of an application has chosen. They replace those of the server's release."""
        self.weakening: Weakening | None = None
        self._route_port = route_port
        self._world = world
        self._cluster = cluster
        self._rng = world.stream(f"process {server.name}")
        self._only_copies: dict[str, tuple[str, ...]] = {}
        """The consumers of each memory stream whose messages only this process has, by the stream's group."""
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
        me, profile = self.server.name, self._cluster.profiles[self.server.name]
        configured = self.configuration.build_server_options(me, cluster="sim")
        options, cluster = self.configuration.build_broker_options(configured), build_cluster_options(configured, me)
        self._cluster.adjust_raft_options(cluster)
        profile.adjust_options(cluster)
        options.resumes_copying_slowly = profile.resumes_copying_slowly
        self._audit_in = _LOOKS if self.server.disk.list("") else 0
        if me in self._cluster.names:
            inject_recovery_bugs(self.server.disk, META, tuple(self._cluster.names), profile)
        self.port.open()
        self._route_port.is_silent = False
        disk, keys = self.server.disk, self.configuration.keys
        crypto, outside = None, None
        if self._cluster.tenants is not None:
            if self._resolver is None or not disk.list(""):  # A wiped disk also loses the account JWTs.
                self._resolver = realm.ResolverDirectory()
            options.security = realm.operator_security_config()
            crypto, outside = realm.HashSignatures(), ExternalServices(self._resolver)
        self._adopt_weakening(profile if options.jetstream else Profile(), cluster)
        seed = self._rng.next64()
        self.node = Node(options, cluster, disk=disk, now=now, seed=seed, keys=keys, crypto=crypto, outside=outside)
        if self._cluster.auditor.is_on:
            self.judge.watch(self.node.broker)
        self.node.broker.engine.audit.watcher = self._cluster.history.note_sent
        Routes(self._world, self._route_port, self.node, self._step_node, self._rng).open(self._cluster.list_routes())

    def _adopt_weakening(self, profile: Profile, options: ClusterOptions) -> None:
        weakening, leaders = self.chosen_weakening, self._cluster.consumer_leaders
        if weakening is None and profile.without:
            is_same_release = self.weakening is not None and self.weakening.without == profile.without
            weakening = self.weakening if is_same_release else Weakening(profile.without, set(), self._rng.split())
        self.weakening = weakening
        if weakening is not None:
            weakening.adjust_options(options)
            leaders.adopt_timeouts(options)
            find = partial(leaders.find, self.server.name)
            weakening.find_consumer_leader = find if profile.has_consumer_groups else None

    @property
    def life(self) -> ProcessState:
        """Whether the process is running, paused or down."""
        return self.server.life

    @property
    def generation(self) -> int:
        """A number that changes whenever the process ends."""
        return self.server.generation

    @property
    def has_vanished(self) -> bool:
        """Whether the process has ended without closing its routes."""
        return self._route_port.is_silent

    def recheck_consumers(self) -> None:
        """Make the server ask again for the leaders of its consumers."""
        if self.weakening is not None:
            self.weakening.schedule_rescan()
            self.server.receive(DeadlineReached())

    def step(self, event: MemberEvent, now: Nanos) -> None:
        if isinstance(event, RouteWork):
            event.action()
            return
        assert self.node is not None
        effects = self.node.step(event, now) if self.weakening is None else self.weakening.step(self.node, event, now)
        if effects:
            self._perform_effects(effects)
        if self.node.broker.engine.paused:
            for cue in list_long_work_cues(self.node.broker):
                self.server.emit_cue(cue)
        self.port.finish_turn()

    def _step_node(self, event: NodeEvent) -> None:
        self.step(event, self.server.now())
        self.watch()

    def prepare_shutdown(self, now: Nanos) -> None:
        self._step_node(Stopping())

    def take(self, waiting: deque[MemberEvent]) -> MemberEvent:
        return pop_merged_event(waiting)

    def next_deadline(self) -> Nanos:
        return NEVER if self.node is None else self.node.next_deadline()

    def deadline(self) -> MemberEvent:
        return DeadlineReached()

    def _perform_effects(self, effects: list[NodeEffect]) -> None:
        routes, observer = self._route_port.routes, self._cluster.observer
        assert routes is not None, "a running server has routes"
        for effect in effects:
            if isinstance(effect, SendPeer) and isinstance(effect.message, GroupMessage):
                observer.record_sent_vote_or_ack(effect.message.group, effect.message.message)
        for local in routes.send_to_peers(effects):
            if isinstance(local, Send):
                self.port.send(local.conn, local.data)
            elif isinstance(local, SyncDisk):
                self.watch()
                done = self.server.receiver(DiskSynced(local.ticket))
                self.server.disk.sync(observer.wrap_sync_callback(self.server.name, done))
            elif isinstance(local, CloseConnection):
                self.port.close_connection(local.conn)
            elif isinstance(local, ReadingChanged):
                self.port.change_reading(local)
            else:
                assert not isinstance(local, CheckPassword), "simulated servers must check passwords synchronously"

    def stopped(self, *, power: bool) -> None:
        self.port.drop_all_connections(power=power)
        # nats-server takes a minute to give up a silent route, so the routes of a killed process must close.
        closes_routes = self._cluster.routes_end or self._cluster.profiles[self.server.name].trusts_open_routes
        self._route_port.close(silently=power or not closes_routes)
        if self.node is not None:
            self._record_emptied_streams(self.node)
            for prefix in [] if self.weakening is None else self.weakening.record_stop(self.node.broker):
                self.server.disk.discard(prefix)
                self._forget_log(prefix.removesuffix("/"))
            self.node.end()
        if (capture := self._cluster.history.capture) is not None:
            capture.record_stop(self.server.name)
        self.node = None
        self._followed = 0
        self._leads, self._only_copies = {}, {}

    def _record_emptied_streams(self, node: Node) -> None:
        """Record each memory stream that will restart empty. A power cut can interrupt its move to or from the disk."""
        for group in node.groups():
            files = group.memory_files
            if files is not None and (files.is_in_memory or group.name in self._only_copies):
                self._cluster.history.mark(Mark.EMPTIED, self.server.name, group=group.name)
                self._forget_log(group.name)

    def _forget_log(self, group: str) -> None:
        """Tell the Raft checkers that this server keeps a group's log only in memory, so losing it breaks no rule."""
        self._cluster.auditor.forget_group(group)
        if (seen := self._seen.get(group)) is not None:
            self._cluster.observer.forget_log(seen)

    def check_state_and_leaks(self) -> None:
        """Compare a running node's state with that of the other replicas, and check the node for leaks."""
        self.compare_state()
        if self.node is not None:
            record_file_and_object_leaks(
                self._cluster.history, self.server.name, self.server.disk, self.node, self.configuration.keys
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
                    self.server.name, group.name, group.raft.state.applied, state
                )

    def _check_disk_recovery(self, node: Node) -> None:
        """Compare each group's in-memory state with the state that a restart would recover from disk."""
        store = Store(self.server.name, self.server.disk, self.configuration.keys)
        for group, state in _list_intact_state_machines(node) if self.server.disk.is_healthy else []:
            replica = state if isinstance(state, Replica) else None
            if group.memory_files is None or not group.memory_files.is_in_memory:
                self._cluster.auditor.check_group_recovery(store, group.name, group.raft, replica)
            elif replica is not None and not self.server.disk.full:
                self._cluster.auditor.check_restart_log(store, group.name, replica)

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
        if cluster.auditor.is_on:
            self.judge.start_models(node.broker)
        if cluster.profiles[self.server.name].opens_streams_at_start:
            _compact_meta_log(node)
        self._audit_in -= 1
        if self._audit_in == 0 and cluster.auditor.is_on and not self.server.disk.full:
            self._check_disk_recovery(node)
        if cluster.history.capture is not None:
            self._capture_log_positions_and_counts(node, cluster.history.capture)
        if has_left or self._turned != cluster.observer.turned:
            self._turned = cluster.observer.turned
            self._record_leaders_and_inject_bugs(node, groups)

    def _record_leaders_and_inject_bugs(self, node: Node, groups: list[Group]) -> None:
        leads = {group.name: group.raft.term for group in groups if group.raft.role is Role.LEADER}
        if leads.get(META, 0) > self._leads.get(META, 0) and self._has_push_state_bug():
            self._cluster.send_stream_status(self.server.name, snapshot_metadata(node))
        for name, term in self._leads.items():
            if leads.get(name) != term:
                self._cluster.history.mark(Mark.DEPOSED, self.server.name, group=name, term=term)
        for name, term in leads.items():
            if self._leads.get(name) != term:
                self._cluster.history.mark(Mark.LED, self.server.name, group=name, term=term)
                if KnownBug.FORGET_DELIVERIES in self._cluster.profiles[self.server.name].known_bugs:
                    treat_pending_as_acked(node, name)
        self._leads = leads

    def _has_push_state_bug(self) -> bool:
        return KnownBug.PUSH_STATE in self._cluster.profiles[self.server.name].known_bugs

    def take_late(self, snapshot: Snapshot) -> None:
        """Deliver a new leader's metadata snapshot to the node, if the node is running."""
        if self.node is not None:
            restore_stale_metadata(self.node, snapshot)

    def _report_left_groups(self, groups: list[Group]) -> None:
        """Notify the Raft observer of any Raft groups that the server has left."""
        for name in sorted(self._seen.keys() - {group.name for group in groups}):
            if not self.server.disk.list(f"{name}/"):  # a group that still has files reopens after a restart
                self._cluster.observer.record_member_left(self._seen.pop(name))
                del self._since[name]

    def _report_to_observers(self, node: Node, groups: list[Group]) -> None:
        """Pass the state of every Raft group to the Raft observer and to the replica consistency checker."""
        observer, auditor, jetstream = self._cluster.observer, self._cluster.auditor, node.broker.jetstream
        for group in groups:
            seen = self._seen.get(group.name)
            if seen is None or seen.raft is not group.raft:
                seen = self._observe_new_group(group.name, seen)
            observer.record_contradiction(seen, group.raft, group.contradicted_index)
            if group.is_paused:  # The replica may be in the middle of an entry, so only Raft can be judged.
                observer.record_changes(seen, group.raft)
                continue
            if auditor.is_on and seen.applied != group.raft.state.applied:
                self._check_stream_invariants(node, group)
            if group.memory_files is not None:
                self._follow_memory_stream(node, group.name, is_volatile=group.memory_files.is_in_memory)
            if (
                observer.record_changes(seen, group.raft)
                and auditor.is_on
                and jetstream is not None
                and group.health <= ReplicaHealth.FENCED
            ):
                state = _find_group_state_machine(jetstream, group.name)
                if state is not None:
                    observer.record_state_digest(seen, group.raft, sha256(_serialize_state(state)).hexdigest())
                    auditor.compare_replica_states(self.server.name, group.name, seen.applied, state)

    def _follow_memory_stream(self, node: Node, group: str, *, is_volatile: bool) -> None:
        """Check the disk as soon as the consumers of a stream without another replica have changed."""
        known = self._only_copies.pop(group, ())
        host = None if node.broker.jetstream is None else node.broker.jetstream.local_replica_for_group(group)
        if is_volatile and host is not None:
            self._only_copies[group] = tuple(host.replica.consumers)
            if self._only_copies[group] != known:
                self._audit_in = 1

    def _check_stream_invariants(self, node: Node, group: Group) -> None:
        """Check the invariants of a stream that has changed, unless its replica or disk is corrupt."""
        jetstream = node.broker.jetstream
        host = None if jetstream is None else jetstream.local_replica_for_group(group.name)
        if host is not None and group.health <= ReplicaHealth.FENCED and self.server.disk.is_healthy:
            self._cluster.auditor.check_invariants_if_due(self.server.name, group.name, host.replica)

    def _observe_new_group(self, name: str, seen: Seen | None) -> Seen:
        """Start observing a newly opened Raft group, and detect whether the server has left and rejoined it."""
        since = self.server.disk.read(f"{name}/since")
        if seen is not None and self._since[name] != since:
            self._cluster.observer.record_member_left(seen)
            seen = None
        if seen is None:
            seen = self._seen[name] = self._cluster.observer.observe_new_member(self.server.name, name)
        self._since[name] = since
        return seen

    def _capture_log_positions_and_counts(self, node: Node, capture: Capture) -> None:
        """Capture each group's log position and each stream's message count."""
        for group in node.groups():
            state = group.raft.state
            capture.record_log_position(
                self.server.name, group.name, state.memory_log.last_index, state.commit, state.applied
            )
        assert node.broker.jetstream is not None
        hosts = [each for streams in node.broker.jetstream.streams.values() for each in streams.hosts.items()]
        for name, host in hosts:
            store = host.replica.stream.store
            capture.hold(self.server.name, name, len(store), store.last_seq)
        capture.record_absences(self.server.name, {each.name for each in node.groups()}, dict(hosts))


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


def _serialize_state(state: JetStream | Replica) -> bytes:
    """Serialise a state machine so that it can be compared between replicas.

    The serialised state omits message bodies, which are compared only at the end of the simulation. Reading all message
    bodies for every comparison of replicas would take a tenth of the simulation's run time.
    """
    return state.snapshot() if isinstance(state, JetStream) else state.encode_state_without_bodies()
