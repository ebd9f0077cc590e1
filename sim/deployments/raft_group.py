"""A Raft-only deployment, in which clients called proposers append values to a replicated list.

A Raft-only simulation includes no NATS code, so thousands of runs take only minutes. A proposer sends each value to the
server that it believes is the leader. The leader replies with the value's log index, which the checkers treat as a
stream sequence number.
"""

from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from hashlib import sha256
from typing import Final, assert_never, final

from refjs.core.raft.config import RaftConfig, RaftRules
from refjs.core.raft.durable_state import DiskStore
from refjs.core.raft.messages import Message
from refjs.core.raft.node import Raft
from refjs.core.raft.state import Role
from refjs.core.types.rng import Rng
from refjs.core.types.units import MILLISECOND, SECOND, Nanos, ServerId
from sim.checkers.online.replica_audit import copy_to_memory_disk
from sim.deployments.faulty_logs import inject_recovery_bugs
from sim.deployments.faulty_replicas import BuggyReplica
from sim.deployments.profiles import SAFE, Profile, ServerProfiles
from sim.deployments.raft_observer import RaftObserver, Seen
from sim.histories.history import History
from sim.histories.records import Mark, Observed, Outcome, Unequal
from sim.plans.actions import Action, Ids, Publish
from sim.plans.plan import BadPlanError
from sim.world.clock import Clock
from sim.world.disk import SimDisk
from sim.world.message_size import estimate_wire_size
from sim.world.message_text import Frame, label_raft_message
from sim.world.network import MILLION, Deliver, Network, Pipe
from sim.world.replica import (
    GROUP,
    Asked,
    Due,
    Effect,
    Event,
    Forget,
    Heard,
    Ordered,
    Replica,
    Reply,
    SendMessage,
    Sync,
    Synced,
    encode_snapshot,
)
from sim.world.server import Arrival, Machine, Server
from sim.world.settings import Settings
from sim.world.setup import Setup
from sim.world.world import NEVER, World

STREAM: Final = "log"

_TIMEOUT_NS: Final = 2 * SECOND
_RETRY_NS: Final = 100 * MILLISECOND
_CLOSE_NS: Final = 30 * MILLISECOND
_CLOCK_ERROR_NS: Final = SECOND


@final
class _Machine(Machine[Event]):
    """Runs a Raft replica on a simulated server, performing its disk and network I/O and recording leader changes."""

    def __init__(self, group: RaftGroup, server: Server[Event], rng: Rng) -> None:
        self.replica: Replica | None = None
        self._group = group
        self._server = server
        self._rng = rng
        self._seen: Seen | None = None
        self._led = 0

    def boot(self, now: Nanos) -> None:
        group, disk = self._group, self._server.disk
        profile = group.profiles[self._server.name]
        careful = profile.cautious
        me = ServerId(self._server.name)
        config = RaftConfig(me, group.peers, rules=profile.rules, prevote=careful, sticky=careful)
        config = replace(config, retain_entries=group.setup.snapshot_entries // 2 or config.retain_entries)
        if group.tuning is not None:
            config = replace(group.tuning, me=me, peers=group.peers, rules=profile.rules)
        if profile.contested:
            config = replace(config, election_min=2 * SECOND, election_max=2 * SECOND + _CLOSE_NS)
        config = _apply_setup_to_raft_config(config, group.setup)
        profile = replace(profile, compact_every=group.setup.snapshot_entries or profile.compact_every)
        inject_recovery_bugs(disk, GROUP, group.peers, profile)
        self.check_log_recovery()
        rng = self._rng.split()
        if profile.known_bugs:
            self.replica = BuggyReplica(config, disk, rng, now, profile=profile)
        else:
            self.replica = Replica(config, disk, rng, now, compact_every=profile.compact_every)
        if group.observer.listener is not None:
            group.observer.listener.after_raft_step(GROUP, self.replica.raft)
        self.replica.wanted = self._group.wanted
        self._perform_effects(self.replica.apply_and_take_effects())

    def check_log_recovery(self) -> None:
        """Record a violation if log recovery would report corruption on a disk that has not been corrupted."""
        disk, history = self._server.disk, self._group.history
        if self._group.tuning is None or not disk.is_healthy or disk.is_lax:
            return
        found = DiskStore(copy_to_memory_disk(disk.files(f"{GROUP}/")), GROUP).recover()
        if damage := found.damage or ("the hard state is missing" if found.hard_state_lost else ""):
            history.add(Unequal(history.now, self._server.name, GROUP, 0, "damage", "none", damage, "its disk"))

    def step(self, event: Event, now: Nanos) -> None:
        assert self.replica is not None
        self._perform_effects(self.replica.step(event, now))

    def next_deadline(self) -> Nanos:
        deadline = None if self.replica is None else self.replica.next_deadline()
        return NEVER if deadline is None else deadline

    def deadline(self) -> Event:
        return Due()

    def _perform_effects(self, effects: Sequence[Effect]) -> None:
        for effect in effects:
            self._perform_effect(effect)

    def _perform_effect(self, effect: Effect) -> None:
        match effect:
            case SendMessage():
                self._group.send(effect.message)
            case Sync():
                self._report_to_observer()
                done = self._server.receiver(Synced(effect.ticket))
                self._server.disk.sync(self._group.observer.wrap_sync_callback(self._server.name, done))
            case Reply():
                effect.answer(effect.index, effect.leader)
            case Forget():
                self._server.kill()
                for name in self._server.disk.list(f"{GROUP}/"):
                    self._server.disk.remove(name)
                self._server.start()
            case _:
                assert_never(effect)

    def stopped(self, *, power: bool) -> None:
        del power  # Raft packets are connectionless, so there are no connections to close
        self.replica = None
        self._led = 0

    def draw_determinism_check_value(self) -> int:
        """Return the server's next random number, which is used to detect nondeterminism."""
        return self._rng.below(MILLION)

    def watch(self) -> None:
        """Record in the history whether the server gained or lost leadership in the last step."""
        raft = self._report_to_observer()
        if self._group.history.capture is not None:
            last = raft.state.memory_log.last_index
            self._group.history.capture.record_log_position(
                self._server.name, GROUP, last, raft.commit, raft.state.applied
            )
        led = 0 if self.replica is None else self.replica.leader_term
        if led != self._led:
            mark = Mark.LED if led else Mark.DEPOSED
            self._group.history.mark(mark, self._server.name, group=GROUP, term=raft.term)
            self._led = led

    def _report_to_observer(self) -> Raft:
        """Pass the replica's current state to the observer."""
        assert self.replica is not None
        raft, observer = self.replica.raft, self._group.observer
        if self._seen is None:
            self._seen = observer.observe_new_member(self._server.name, GROUP)
        if observer.record_changes(self._seen, raft):
            observer.record_state_digest(self._seen, raft, sha256(encode_snapshot(self.replica.values)).hexdigest())
        return raft


@final
class RaftGroup:
    """A deployment with one Raft replica on each server, plus the proposers."""

    def __init__(  # noqa: PLR0913 - the common deployment arguments plus Raft options
        self,
        world: World,
        network: Network,
        history: History,
        setup: Setup,
        actions: tuple[Action, ...],
        *,
        rules: RaftRules | None = None,
        profile: Profile = SAFE,
        tuning: RaftConfig | None = None,
    ) -> None:
        """Build the Raft replicas and the clients that propose values.

        ``profile`` selects the server release to emulate, and ``rules`` overrides that release's Raft rules. If
        ``setup`` names a release, that release takes precedence over both ``profile`` and ``rules``. ``tuning``
        overrides Raft's timeouts, window sizes and batch sizes. Raises ``BadPlanError`` if a client action in the plan
        does anything other than append values.
        """
        self.tuning = tuning
        self.history = history
        self.observer = RaftObserver(history, world.cues, asserts=tuning is not None)
        self.wanted: tuple[ServerId, ...] = ()
        profile = profile if rules is None else replace(profile, rules=rules)
        self.profiles = ServerProfiles(setup, profile)
        self.setup = setup
        self.peers = tuple(sorted(ServerId(name) for name in setup.server_names))
        self.servers: dict[str, Server[Event]] = {}
        self.machines: dict[str, _Machine] = {}
        self._network = network
        for name in setup.server_names:
            self._build_machine(world, name)
        self._world = world
        self._proposers = [
            Proposer(self, world, _require_plain_publish(action), setup.server_names) for action in actions
        ]

    @property
    def hosts(self) -> Sequence[Server[Event]]:
        """The servers of the deployment."""
        return list(self.servers.values())

    @property
    def clients(self) -> Sequence[str]:
        """The names of the proposers."""
        return [proposer.name for proposer in self._proposers]

    @property
    def consumers(self) -> tuple[str, ...]:
        """An empty tuple, because a Raft-only deployment has no consumers."""
        return ()

    def leader(self) -> str | None:
        """Return the running leader with the highest term, or ``None`` if there is no leader."""
        leading = [
            (machine.replica.raft.term, name)
            for name, machine in self.machines.items()
            if machine.replica is not None and machine.replica.raft.role is Role.LEADER
        ]
        return max(leading)[1] if leading else None

    def step_down(self) -> None:
        """Make the leader transfer leadership to the next server."""
        for server in self.servers.values():
            server.receive(Ordered())

    def reshape(self, members: tuple[str, ...]) -> None:
        """Set the group's target membership on every server, including servers that restart later."""
        self.wanted = tuple(ServerId(name) for name in sorted(set(members)))
        for server in self.servers.values():
            server.receive(Ordered(self.wanted))

    def retire(self, server: str) -> None:
        """Make a server transfer leadership before it shuts down."""
        self.servers[server].receive(Ordered(retiring=True))

    def configure(self, server: str, settings: Settings) -> None:
        """Apply the ``sync_interval``, which is the only server setting of a Raft-only deployment."""
        self.profiles.configure(self.servers[server].disk, settings)

    def reinstall(self, server: str, release: str) -> None:
        """Make a server emulate a different server release."""
        self.profiles.install(self.servers[server].disk, release)

    def start(self) -> None:
        """Start the servers and schedule the proposers, which retry until a leader is elected."""
        for server in self.servers.values():
            server.start()
        for proposer in self._proposers:
            self._world.at(proposer.begins_at, proposer.start)

    def finish(self) -> None:
        """Stop the proposers from sending new values."""
        for proposer in self._proposers:
            proposer.stop()

    def undone(self) -> list[str]:
        """Return an empty list, because clients in a Raft-only simulation send no create or update requests."""
        return []

    def observe(self) -> None:
        """Record the values held by every running replica."""
        for name, machine in self.machines.items():
            if machine.replica is not None:
                machine.check_log_recovery()
                values = tuple((index, value.decode()) for index, value in machine.replica.values)
                digest = sha256(encode_snapshot(machine.replica.values)).hexdigest()
                last = values[-1][0] if values else 0
                self.history.add(Observed(self.history.now, name, STREAM, last, digest, values))

    def unseed(self) -> int:
        """Combine every server's next random number into one value, which is used to detect nondeterminism."""
        return sum(machine.draw_determinism_check_value() for machine in self.machines.values()) % MILLION

    def pipe(self, source: str, target: str) -> Pipe:
        """Open one direction of a connection between a proposer and a server."""
        return self._network.pipe(source, target)

    def send(self, message: Message) -> None:
        """Send a Raft message from one replica to another as an unreliable packet."""
        self.observer.record_sent_vote_or_ack(GROUP, message)
        deliver: Deliver = Arrival(self.servers[message.target], Heard(message))
        if self.history.capture is not None:
            deliver = self.history.capture.follow(message.source, message.target, label_raft_message(message), deliver)
        self._network.send(
            message.source, message.target, deliver, estimate_wire_size(message) if self._network.counts_bytes else 0
        )

    def _build_machine(self, world: World, name: str) -> None:
        rng = world.stream(f"server {name}")
        offset = rng.between(-_CLOCK_ERROR_NS, _CLOCK_ERROR_NS)
        disk = SimDisk(world, rng.split(), disk_behaviour=self.profiles[name].disk_behaviour)
        server: Server[Event] = Server(world, name, clock=Clock(offset, rng.between(-200, 200)), disk=disk)
        machine = _Machine(self, server, rng)
        server.install(machine)
        self.servers[name] = server
        self.machines[name] = machine


@final
class Proposer:
    """A client that appends values one at a time and follows redirects to the leader."""

    def __init__(self, group: RaftGroup, world: World, action: Publish, servers: tuple[str, ...]) -> None:
        self.name = name = action.client
        self.begins_at: Nanos = action.at_ms * MILLISECOND
        self._group = group
        self._world = world
        self._every_ns = action.every_ms * MILLISECOND
        self._most = action.count
        self._servers = servers
        self._there = {server: group.pipe(name, server) for server in self._servers}
        self._back = {server: group.pipe(server, name) for server in self._servers}
        self._target = self._servers[0]
        self._attempt = 0
        self._count = 0
        self._operation = 0
        self._stopped = False

    def start(self) -> None:
        """Propose the next value."""
        if self._stopped or self._count == self._most:
            return
        self._count += 1
        self._operation = self._group.history.invoke(self.name, STREAM, f"{self.name}-{self._count}")
        self._attempt_proposal()

    def stop(self) -> None:
        """Stop proposing new values."""
        self._stopped = True

    def _attempt_proposal(self) -> None:
        self._attempt += 1
        attempt, server, back = self._attempt, self._target, self._back[self._target]

        def answer(index: int, leader: str) -> None:
            text = f"stored as {index}" if index else f"not the leader, try {leader or 'another server'}"
            deliver = partial(self._complete_or_redirect_proposal, attempt, index, leader)
            back.send(self._wrap_delivery_for_capture(server, self.name, Frame("answer", text), deliver))

        value = f"{self.name}-{self._count}"
        deliver = partial(self._group.servers[server].receive, Asked(value.encode(), answer))
        self._there[server].send(
            self._wrap_delivery_for_capture(self.name, server, Frame("publish", f"append {value}"), deliver)
        )
        self._world.after(_TIMEOUT_NS, partial(self._on_timeout, attempt))

    def _wrap_delivery_for_capture(self, source: str, target: str, frame: Frame, deliver: Deliver) -> Deliver:
        capture = self._group.history.capture
        return deliver if capture is None else capture.follow(source, target, frame, deliver)

    def _complete_or_redirect_proposal(self, attempt: int, index: int, leader: str) -> None:
        if attempt != self._attempt:
            return
        if index:
            self._complete_proposal(Outcome.OK, index)
            return
        self._attempt += 1
        self._target = leader or self._next_server()
        self._world.after(_RETRY_NS, self._attempt_proposal)

    def _on_timeout(self, attempt: int) -> None:
        if attempt == self._attempt:
            self._target = self._next_server()
            self._complete_proposal(Outcome.UNKNOWN, 0)

    def _complete_proposal(self, outcome: Outcome, index: int) -> None:
        self._attempt += 1
        self._group.history.complete(self.name, self._operation, outcome, seq=index)
        self._world.after(self._every_ns, self.start)

    def _next_server(self) -> str:
        return self._servers[(self._servers.index(self._target) + 1) % len(self._servers)]


def _apply_setup_to_raft_config(config: RaftConfig, setup: Setup) -> RaftConfig:
    """Return ``config`` with the timeouts and the snapshot chunk size that a plan's setup asks for."""
    quicker = setup.quicker or 1
    return replace(
        config,
        election_min=config.election_min // quicker,
        election_max=config.election_max // quicker,
        heartbeat=config.heartbeat // quicker,
        snapshot_part=setup.snapshot_part or config.snapshot_part,
    )


def _require_plain_publish(action: Action) -> Publish:
    """Return the action if it is a plain publish, and raise ``BadPlanError`` otherwise."""
    if not isinstance(action, Publish) or action.ids is not Ids.NONE or action.again_one_in or action.padding:
        raise BadPlanError(
            f"the action at {action.at_ms} ms is invalid: Raft-only scenarios accept only `publish` with `ids: none`"
        )
    return action
