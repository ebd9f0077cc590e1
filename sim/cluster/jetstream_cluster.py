"""The deployment of whole servers: the shipped node on each, clients that speak the protocol, a replicated stream.

Between servers, Raft's messages travel as packets, which may be lost, doubled and overtaken; what brokers tell one
another travels in pipes, as over a TCP route.  What one turn tells a server goes together.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial
from hashlib import sha256
from typing import Final, assert_never, final

from refjs.broker.broker import Broker
from refjs.cluster import codec
from refjs.cluster.events import (
    NodeEffect,
    NodeEvent,
    PeerFound,
    PeerLost,
    PeerReceived,
    PeersReceived,
    Retiring,
    SendPeer,
)
from refjs.cluster.group import Group
from refjs.cluster.logs import META
from refjs.cluster.messages import GroupMessage, PeerMessage
from refjs.cluster.node import Node
from refjs.cluster.options import ClusterOptions
from refjs.cluster.replica_health import ReplicaHealth
from refjs.engine.announcement import Announcement
from refjs.engine.events import (
    Announced,
    CheckPassword,
    CloseConnection,
    DeadlineReached,
    DiskSynced,
    Reload,
    Send,
    SyncDisk,
)
from refjs.engine.router import RouteTo
from refjs.jetstream.api.jetstream import JetStream
from refjs.raft.config import RaftRules
from refjs.raft.messages import Members, Snapshot
from refjs.raft.node import Raft
from refjs.raft.state import Role
from refjs.replica.replica import Replica
from refjs.types.log_line import LogLine
from refjs.types.rng import Rng
from refjs.types.units import MILLISECOND, SECOND, Nanos, ServerId
from sim.checkers.online.leaks import check_leaks
from sim.checkers.online.replica_audit import Auditor, Store
from sim.cluster import final_state
from sim.cluster.configuration import Configuration
from sim.cluster.console import Console
from sim.cluster.deployment import Port, Served
from sim.cluster.faulty_logs import prepare
from sim.cluster.faulty_replicas import forget_deliveries, known_streams, take_late
from sim.cluster.profiles import PROFILES, SAFE, KnownBug, Profile
from sim.cluster.raft_observer import RaftObserver, Seen
from sim.cluster.read_batching import gathered
from sim.faults.targets import Reply
from sim.histories.history import History
from sim.histories.records import Mark, Marked
from sim.plans.actions import Action
from sim.world.capture import Capture
from sim.world.clock import Clock
from sim.world.disk import SimDisk
from sim.world.message_size import weight
from sim.world.message_text import of_peer
from sim.world.network import MILLION, Deliver, Link, Network, Pipe
from sim.world.releases import Release
from sim.world.server import Arrival, Machine, Server
from sim.world.settings import AccountSettings, Settings
from sim.world.setup import Setup, server_name
from sim.world.world import NEVER, World

_REPLICAS_MAX: Final = 5
_CLOCK_ERROR_NS: Final = 100 * MILLISECOND
_LOOKS: Final = 40


@final
class _PeerLink:
    """A way from one server to another: packets for what Raft says, a ``pipe`` for everything else."""

    def __init__(self, source: str, server: Server[NodeEvent], link: Link, pipe: Pipe | None = None) -> None:
        self.source = source
        self.server = server
        self.link = link
        self.pipe = pipe
        self.messages: list[PeerMessage] = []
        """What is told in one turn, and goes together."""
        self.generation = 0
        """Which process of the server the pipe led to when it was last open."""


@final
class _Machine(Machine[NodeEvent]):
    """Runs a cluster node on a server."""

    def __init__(self, cluster: JetStreamCluster, server: Server[NodeEvent], rng: Rng) -> None:
        self.node: Node | None = None
        self.port = Port(server)
        self.configuration = Configuration()
        self.joins = False
        """Whether it knows no other server when it starts, and waits to be found and taken in, as a served one does."""
        self.packets: dict[ServerId, _PeerLink] = {}
        self.pipes: dict[ServerId, _PeerLink] = {}
        self._cluster = cluster
        self._server = server
        self._rng = rng
        self._leads: dict[str, int] = {}
        self._turned = 0
        """What the witness had counted when we looked last for what the node leads."""
        self._seen: dict[str, Seen] = {}
        """Every group that the server belongs to."""
        self._since: dict[str, bytes] = {}
        """In which revision of its stream the server came to keep each group."""
        self._followed = 0
        """How often the node had seen to its groups when we looked last."""
        self._audit_in = 0
        """After so many more looks the disk is read: what a start has left wrong there, a snapshot may soon hide."""

    def boot(self, now: Nanos) -> None:
        me = ServerId(self._server.name)
        profile = self._cluster.profiles[me]
        options = self.configuration.options(me)
        options.cluster_name = "sim"
        options.incremental = self._cluster.as_served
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
        )
        cluster.retain_entries = self._cluster.retained or cluster.retain_entries
        cluster.snapshot_part = self._cluster.snapshot_part or cluster.snapshot_part
        self._audit_in = _LOOKS if self._cluster.as_served and self._server.disk.list("") else 0
        if not self.joins:
            prepare(self._server.disk, META, tuple(self._cluster.names), profile)
        self.port.without_power = False
        self._cluster.greet(self._server.name)
        disk, keys = self._server.disk, self.configuration.keys
        self.node = Node(options, cluster, disk=disk, now=now, seed=self._rng.next64(), keys=keys)

    def step(self, event: NodeEvent, now: Nanos) -> None:
        assert self.node is not None
        effects = self.node.step(event, now)
        if len(effects) == 1:  # as of most turns
            self._perform(effects[0])
        elif effects:
            self._perform_all(effects)

    def take(self, waiting: deque[NodeEvent]) -> NodeEvent:
        return gathered(waiting) if self._cluster.as_served else waiting.popleft()

    def next_deadline(self) -> Nanos:
        return NEVER if self.node is None else self.node.next_deadline()

    def deadline(self) -> NodeEvent:
        return DeadlineReached()

    def _perform_all(self, effects: list[NodeEffect]) -> None:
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
            self._perform(effect)

    def _peer_link(self, on_send: SendPeer) -> _PeerLink:
        return (self.packets if isinstance(on_send.message, GroupMessage) else self.pipes)[on_send.peer]

    def _perform(self, effect: NodeEffect) -> None:
        if isinstance(effect, SendPeer):  # compiled, a match would ask more slowly
            self._cluster.send(self._peer_link(effect), [effect.message])
        elif isinstance(effect, SyncDisk):
            self.watch()
            done = self._server.receiver(DiskSynced(effect.ticket))
            self._server.disk.sync(self._cluster.observer.syncing(self._server.name, done))
        elif isinstance(effect, Send):
            self.port.send(effect.conn, effect.data)
        else:
            self._perform_rare(effect)

    def _perform_rare(self, effect: Reload | CheckPassword | CloseConnection | LogLine) -> None:
        match effect:
            case Reload():
                pass  # there is no configuration to read again
            case CheckPassword():
                raise AssertionError("passwords are checked within the turn")
            case CloseConnection():
                self.port.close(effect.conn)
            case LogLine():
                pass
            case _:
                assert_never(effect)

    def stopped(self, *, power: bool) -> None:
        self.port.drop_all(power=power)
        if not power:
            self._cluster.hang_up(self._server.name)
        if self.node is not None:
            self.node.end()
        self.node = None
        self._followed = 0
        self._leads = {}

    def audit(self) -> None:
        """Hold the node, where it runs, to its own invariants, and its states to those of the others."""
        if self.node is None:
            return
        self.node.check_invariants()
        for group in self.node.groups():
            _finish_counts(self.node, group)
        self._read_disk(self.node)
        for group, state in _states(self.node):
            if state is not None:
                self._cluster.auditor.look(self._server.name, group.name, group.raft.state.applied, state)
        if self._cluster.as_served:
            check_leaks(self._cluster.history, self._server.name, self._server.disk, self.node)

    def _read_disk(self, node: Node) -> None:
        """Compare each group with what a start would make of the disk."""
        store = Store(self._server.name, self._server.disk, self.configuration.keys)
        for group, state in _states(node) if self._server.disk.is_healthy else []:
            self._cluster.auditor.read_disk(
                store, group.name, group.raft, state if isinstance(state, Replica) else None
            )

    def unseed(self) -> int:
        """Draw once more."""
        return self._rng.below(MILLION)

    def watch(self) -> None:
        """Note what is new in the groups, and in the history that leadership of one was won or lost."""
        node, cluster = self.node, self._cluster
        assert node is not None
        if node.followed == self._followed:
            return
        self._followed = node.followed
        groups = node.groups()
        has_left = len(groups) < len(self._seen)
        if has_left:
            self._leave(groups)
        self._look(node, groups)
        self._audit_in -= 1
        if self._audit_in == 0 and not self._server.disk.full:
            self._read_disk(node)
        if cluster.capture is not None:
            self._capture_progress(node, cluster.capture)
        if has_left or self._turned != cluster.observer.turned:
            self._turned = cluster.observer.turned
            self._note_leaders(node, groups)

    def _note_leaders(self, node: Node, groups: list[Group]) -> None:
        leads = {group.name: group.raft.term for group in groups if group.raft.role is Role.LEADER}
        if leads.get(META, 0) > self._leads.get(META, 0) and self._pushes_state():
            self._cluster.send_stream_status(self._server.name, known_streams(node))
        for name, term in self._leads.items():
            if leads.get(name) != term:
                self._cluster.history.mark(Mark.DEPOSED, self._server.name, group=name, term=term)
        for name, term in leads.items():
            if self._leads.get(name) != term:
                self._cluster.history.mark(Mark.LED, self._server.name, group=name, term=term)
                if KnownBug.FORGET_DELIVERIES in self._cluster.profiles[self._server.name].known_bugs:
                    forget_deliveries(node, name)
        self._leads = leads

    def _pushes_state(self) -> bool:
        return KnownBug.PUSH_STATE in self._cluster.profiles[self._server.name].known_bugs

    def take_late(self, on_send: Snapshot) -> None:
        """Hand the node, where it runs, what a new leader has told of the streams."""
        if self.node is not None:
            take_late(self.node, on_send)

    def _leave(self, groups: list[Group]) -> None:
        """Let the witness know which groups the server belongs to no more."""
        for name in sorted(self._seen.keys() - {group.name for group in groups}):
            if not self._server.disk.list(f"{name}/"):  # else it was restarted, and will open the group again
                self._cluster.observer.left(self._seen.pop(name))
                del self._since[name]

    def _look(self, node: Node, groups: list[Group]) -> None:
        """Let the witness see what is new in every group."""
        observer, auditor, jetstream = self._cluster.observer, self._cluster.auditor, node.broker.jetstream
        for group in groups:
            seen = self._seen.get(group.name)
            if seen is None or seen.raft is not group.raft:
                seen = self._opened(group.name, seen)
            if self._cluster.as_served and seen.applied != group.raft.state.applied:
                self._check(node, group)
            if observer.look(seen, group.raft) and jetstream is not None and group.health <= ReplicaHealth.FENCED:
                state = _state_of(jetstream, group.name)
                if state is not None:
                    observer.sum_up(seen, group.raft, sha256(_written(state)).hexdigest())
                    _finish_counts(node, group)
                    auditor.look(self._server.name, group.name, seen.applied, state)
            elif seen.applied >= auditor.due.get(group.name, 0) and jetstream is not None:
                host = jetstream.host_of(group.name)
                if host is not None and group.health <= ReplicaHealth.FENCED:
                    auditor.follow(self._server.name, group.name, seen.applied, host.replica)

    def _check(self, node: Node, group: Group) -> None:
        """Hold a stream that has changed to its invariants, where nothing of it is damaged."""
        jetstream = node.broker.jetstream
        host = None if jetstream is None else jetstream.host_of(group.name)
        if host is not None and group.health <= ReplicaHealth.FENCED and self._server.disk.is_healthy:
            self._cluster.auditor.step(self._server.name, group.name, host.replica)

    def _opened(self, name: str, seen: Seen | None) -> Seen:
        """Note that a group was opened; it may have been left, and joined again, without a step between the two."""
        since = self._server.disk.read(f"{name}/since")
        if seen is not None and self._since[name] != since:
            self._cluster.observer.left(seen)
            seen = None
        if seen is None:
            seen = self._seen[name] = self._cluster.observer.join(self._server.name, name)
        self._since[name] = since
        return seen

    def _capture_progress(self, node: Node, capture: Capture) -> None:
        """Note how far the logs have come, and what the streams hold."""
        for group in node.groups():
            state = group.raft.state
            capture.reach(self._server.name, group.name, state.memory_log.last_index, state.commit, state.applied)
        assert node.broker.jetstream is not None
        for streams in node.broker.jetstream.streams.values():
            for name, host in streams.hosts.items():
                capture.hold(self._server.name, name, len(host.replica.stream.store))


def _written_and_read(messages: list[PeerMessage]) -> list[PeerMessage]:
    """Return what the other end of a route makes of the bytes of ``messages``."""
    writing, reading = codec.LastTarget(), codec.LastTarget()
    return [codec.decode(b"".join(codec.pieces_of(message, writing)), reading) for message in messages]


def _arrive_late(server: Server[NodeEvent], generation: int, messages: list[PeerMessage]) -> None:
    """Hand over what a route has held up; messages of clients are lost with the process that they were meant for."""
    left = [each for each in messages if server.generation == generation or not isinstance(each, RouteTo)]
    if left:
        server.receive(PeersReceived(left))


def _send(link: _PeerLink, event: NodeEvent) -> None:
    """Let a server notice something of a route, in order with what comes over it."""
    assert link.pipe is not None
    link.pipe.send(Arrival(link.server, event))


def _state_of(jetstream: JetStream, group: str) -> JetStream | Replica | None:
    """Return what applies the log of a group; None where there is none."""
    if group == META:
        return jetstream
    host = jetstream.host_of(group)
    return None if host is None else host.replica


def _states(node: Node) -> list[tuple[Group, JetStream | Replica | None]]:
    """Return the groups of a node that are not damaged, each with what applies its log."""
    jetstream = node.broker.jetstream
    assert jetstream is not None
    return [(each, _state_of(jetstream, each.name)) for each in node.groups() if each.health <= ReplicaHealth.FENCED]


def _finish_counts(node: Node, group: Group) -> None:
    """Finish a follower's incremental counts, because the auditor compares ``num_pending`` between servers."""
    jetstream = node.broker.jetstream
    host = None if jetstream is None else jetstream.host_of(group.name)
    if host is not None:
        host.replica.finish_counts()


def _how_far(raft: Raft) -> tuple[int, int]:
    """Return what puts logs into the order in which elections prefer them."""
    return raft.state.memory_log.last_term, raft.last_index


def _written(state: JetStream | Replica) -> bytes:
    """Return what tells a state from others.

    Of messages it has no bodies, which the end of the run compares: to read them all each time would take a tenth of
    the run.
    """
    return state.snapshot() if isinstance(state, JetStream) else state.outline()


@final
class JetStreamCluster(Served):
    """The deployment: a node on each server."""

    def __init__(  # noqa: PLR0913 - a scenario's own, and what makes clusters differ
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
    ) -> None:
        """Build the cluster, whose logs become snapshots after ``compact_every`` entries.

        It behaves as ``profile`` says, or safely but for ``rules``, or as the plan says; lapses are those of the
        metadata alone.  Elections and heartbeats come so many times ``quicker`` than usually.
        """
        super().__init__(world, network, history, setup, actions)
        self.quicker = setup.quicker or quicker
        self.as_served = as_served
        """Whether large work is done in parts, what has waited is read at once, and servers tell one another bytes."""
        self.capture = history.capture
        self.observer = RaftObserver(history, world.cues, asserts=as_served)
        self.auditor = Auditor(history)
        self.observer.on_commit.append(self.auditor.commit)
        self._routes_end = setup.routes_end
        profile = profile if rules is None else replace(profile, rules=rules)
        self._profile = PROFILES[setup.profile] if setup.profile else profile
        self.profiles: dict[str, Profile] = {}
        self.tags = setup.tags
        self.compact_every = setup.snapshot_entries or compact_every
        self.retained = setup.snapshot_entries // 2
        """How many entries before a snapshot are kept for followers that lag a little; 0 for as many as always."""
        self.snapshot_part = setup.snapshot_part
        self.names = [ServerId(name) for name in setup.server_names]
        """The servers that found the cluster."""
        self.has_grown = False
        """Whether a server has joined the cluster since it has a leader: the founders are not its members any more."""
        self._gone: list[str] = []
        self._account = AccountSettings()
        """What the latest configuration says of the account."""
        self._console = Console(self._app, self.connect)
        self._servers: dict[str, Server[NodeEvent]] = {}
        self._machines: dict[str, _Machine] = {}
        for name in setup.server_names:
            self._build(world, name)

    @property
    def hosts(self) -> Sequence[Server[NodeEvent]]:
        """The servers that have come, and are not gone for good."""
        return [server for name, server in self._servers.items() if name not in self._gone]

    def leader(self) -> str | None:
        """Return the living leader of the first stream's group, of the highest term, where there is one."""
        leading = [
            (group.raft.term, name)
            for name, machine in self._machines.items()
            if machine.node is not None
            for group in machine.node.groups()
            if self._workload.stream in group.name and group.raft.role is Role.LEADER
        ]
        return max(leading)[1] if leading else None

    def step_down(self) -> None:
        """Ask, through the API, for another leader of the stream."""
        self._workload.ask_for_another_leader()

    def reshape(self, members: tuple[str, ...]) -> None:
        """Ask, through the API, for as many replicas as there are ``members``; which servers keep them is not ours."""
        self._workload.scale(self._workload.stream, min(len(members), _REPLICAS_MAX))

    def retire(self, server: str) -> None:
        """Tell a server to be a lame duck, as its operator's signal does; a served one lets others lead first."""
        if self.as_served:
            self._servers[server].receive(Retiring())
        self._servers[server].receive(Announced(Announcement(lame_duck=True)))

    def operate(self, server: str, *, up: bool) -> None:
        """Conversations count on what served ones do: the others notice at once that a process has ended."""
        self._routes_end = True
        super().operate(server, up=up)

    def configure(self, server: str, settings: Settings) -> None:
        """Change the configuration of a server."""
        if isinstance(settings, AccountSettings):
            self._account = settings
        reloaded = self._machines[server].configuration.change(settings)
        if reloaded is not None:
            self._servers[server].receive(reloaded)

    def add_server(self, instead_of: str) -> Server[NodeEvent]:
        """Set up a machine with the accounts of the others; it shares an address, or has that of one that is gone."""
        name = server_name(len(self._servers) + 1)
        self._build(self._world, name)
        self._machines[name].joins = True
        self._machines[name].configuration.change(self._account)
        self.has_grown = any(mark.mark is Mark.LED for mark in self.history.of(Marked))
        shared = [backends for backends in self._backends.values() if instead_of in backends]
        backends = shared[0] if shared else min(self._backends.values(), key=len)
        if instead_of in self._gone:  # connections to it are reset, now that its address answers
            self._port(instead_of).without_power = False
        backends[:] = [name, *[each for each in backends if each not in self._gone]]
        return self._servers[name]

    def give_up(self, server: str) -> None:
        """Count on a server no more; clients try it in vain as long as no other has its address."""
        self._gone.append(server)
        for backends in self._backends.values():
            if server in backends and len(backends) > 1:
                backends.remove(server)

    def ask(self, request: str, body: dict[str, object], heard: Callable[[Reply], None]) -> None:
        """Ask the API as the operator."""
        self._console.ask(request, body, heard)

    def members(self) -> Members:
        """Return the members of the cluster, as far as the leader of the metadata knows them to be committed."""
        node = self._metadata_leader()
        if node is None:
            return Members(())
        raft = node.group(META).raft
        return raft.state.members.at(raft.commit)

    def keeps(self, server: str) -> bool:
        """Tell whether the leader of the metadata has a stream on a server; without one that may well be."""
        node = self._metadata_leader()
        if node is None or node.broker.jetstream is None:
            return True
        return any(server in known.holders() for known in node.broker.jetstream.assignments())

    def quorum_left(self) -> int:
        """Return most of the voters that are left, where no server leads the metadata and these are too few to."""
        rafts = [machine.node.group(META).raft for machine in self._machines.values() if machine.node is not None]
        if not rafts or self._metadata_leader() is not None:
            return 0
        voters = max(rafts, key=_how_far).peers
        left = len([voter for voter in voters if voter not in self._gone])
        return left // 2 + 1 if 0 < 2 * left <= len(voters) else 0

    def _metadata_leader(self) -> Node | None:
        """Return the living server that leads the metadata in the latest term that any knows."""
        nodes = [machine.node for machine in self._machines.values() if machine.node is not None]
        term = max([node.group(META).raft.term for node in nodes], default=0)
        leading = [node for node in nodes if node.group(META).raft.term == term and node.group(META).raft.leads()]
        return leading[0] if leading else None

    def reinstall(self, server: str, release: Release) -> None:
        """Let a server begin anew as one of another release."""
        self.profiles[server] = PROFILES[release]
        self._servers[server].disk.adopt(PROFILES[release].disk_behaviour)

    def observe(self) -> None:
        """Record what every living server holds and knows at the end."""
        self._note_copies()
        final_state.observe(self.history, self._living(), self._applied)
        for machine in self._machines.values():
            machine.audit()
        self.auditor.confirm()

    def _port(self, server: str) -> Port:
        return self._machines[server].port

    def _living(self) -> dict[str, Broker]:
        return {name: machine.node.broker for name, machine in self._machines.items() if machine.node is not None}

    def _applied(self, server: str, group: str) -> int:
        node = self._machines[server].node
        assert node is not None, "only the living are asked"
        return node.group(group).raft.state.applied

    def unseed(self) -> int:
        """Draw once more from every server's randomness."""
        return sum(machine.unseed() for machine in self._machines.values()) % MILLION

    def send(self, link: _PeerLink, messages: list[PeerMessage]) -> None:
        """Send what one turn of a server tells another."""
        if self.as_served:
            messages = _written_and_read(messages)
        event = PeerReceived(messages[0]) if len(messages) == 1 else PeersReceived(messages)
        deliver: Deliver = Arrival(link.server, event)
        if self.as_served and link.pipe is not None:
            if link.link.cuts or link.link.clogs:
                deliver = partial(_arrive_late, link.server, link.generation, messages)
            else:
                link.generation = link.server.generation
        if self.capture is not None:
            for message in messages:
                deliver = self.capture.follow(link.source, link.server.name, of_peer(message), deliver)
        if link.pipe is not None:
            link.pipe.send(deliver)
            return
        size = 0
        for message in messages:
            assert isinstance(message, GroupMessage)
            self.observer.on_send(message.group, message.message)
            size += weight(message.message) if self._network.counts_bytes else 0
        self._network.carry(link.link, deliver, size)

    def send_stream_status(self, source: str, known: Snapshot) -> None:
        """Send all other servers what one knows of the streams."""
        for name, machine in self._machines.items():
            if name != source:
                self._network.send(source, name, partial(machine.take_late, known))

    def hang_up(self, name: str) -> None:
        """Let every other server notice that the routes to ``name`` have ended."""
        self._notify(name, PeerLost(ServerId(name)))

    def greet(self, name: str) -> None:
        """Let every other server notice that ``name`` has opened its routes.

        Where one of two servers has joined, they know of each other by nothing else, and both notice it.
        """
        self._notify(name, PeerFound(ServerId(name)))
        machine = self._machines[name]
        for peer, link in machine.pipes.items():
            other = self._machines[peer]
            if other.node is not None and (machine.joins or other.joins):
                if not self._routes_end:
                    _send(link, PeerFound(ServerId(name)))
                _send(other.pipes[ServerId(name)], PeerFound(peer))

    def _notify(self, name: str, event: NodeEvent) -> None:
        for link in self._machines[name].pipes.values() if self._routes_end else ():
            _send(link, event)

    def _build(self, world: World, name: str) -> None:
        self.profiles[name] = self._profile
        rng = world.stream(f"server {name}")
        clock = Clock(rng.between(-_CLOCK_ERROR_NS, _CLOCK_ERROR_NS), rng.between(-200, 200))
        disk = SimDisk(world, rng.split(), disk_behaviour=self.profiles[name].disk_behaviour)
        server: Server[NodeEvent] = Server(world, name, clock=clock, disk=disk)
        machine = _Machine(self, server, rng)
        server.install(machine)
        self._servers[name] = server
        self._machines[name] = machine
        for other in self._servers:
            if other != name:
                self._link(name, other)
                self._link(other, name)

    def _link(self, source: str, target: str) -> None:
        machine, server, link = self._machines[source], self._servers[target], self._network.link(source, target)
        machine.packets[ServerId(target)] = _PeerLink(source, server, link)
        machine.pipes[ServerId(target)] = _PeerLink(source, server, link, self._network.pipe(source, target))
