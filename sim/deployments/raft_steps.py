"""A scripted Raft-only deployment, in which servers act only when a step of the plan instructs them to.

This deployment replays a counterexample from the model checker (``refjs models``) on servers with simulated disks.
After a counterexample is replayed, the simulator's checkers examine the resulting history. A Raft message is delivered
only when a step of the plan says so, and the same message can be delivered any number of times.
"""

import re
from collections.abc import Callable, Sequence
from dataclasses import fields, replace
from functools import partial
from typing import Final, final

from refjs.core.raft.config import RaftConfig, RaftRules
from refjs.core.raft.durable_state import DiskStore
from refjs.core.raft.messages import Message, Peers
from refjs.core.raft.node import Raft
from refjs.core.raft.state import Role
from refjs.core.types.rng import Rng
from refjs.core.types.units import MILLISECOND, Nanos, ServerId
from refjs.models.raft_server import describe_message
from sim.deployments.raft_observer import RaftObserver, Seen
from sim.histories.history import History
from sim.histories.records import Mark
from sim.plans.actions import Action, Step
from sim.plans.plan import BadPlanError
from sim.world.clock import Clock
from sim.world.disk import Fate, SimDisk
from sim.world.network import Network
from sim.world.replica import GROUP
from sim.world.server import Machine, Server
from sim.world.settings import Settings
from sim.world.setup import Setup
from sim.world.world import NEVER, World

StepAction = Callable[[Raft, Nanos], object]
"""An action to perform on a server's Raft node, given the time on that server's clock."""

_RULES: Final = tuple(rule.name for rule in fields(RaftRules))
_TERMS: Final = re.compile(
    r"all (?:break (?P<rule>\w+)|send (?P<batch>[1-9]\d{0,5}) at a time|(?P<asks>ask before they campaign)"
    r"|(?P<slow>have slow disks)|begin with (?P<voters>n\d+(?:, n\d+)*))"
)
_EVENT: Final = re.compile(
    r"(?P<server>n\d+) (?P<does>campaigns|proposes|has synced its disk|loses power|restarts|finds its log damaged"
    r"|receives (?P<message>.+)|wants the voters (?P<voters>n\d+(?:, n\d+)*))"
)


@final
class _Machine(Machine[StepAction]):
    """Runs a Raft node on a simulated server."""

    def __init__(self, group: RaftSteps, server: Server[StepAction], rng: Rng) -> None:
        self.raft: Raft | None = None
        self.late_sync: Callable[[], None] | None = None
        """A callback that starts the fsync which a slow disk has postponed."""
        self._group = group
        self._server = server
        self._rng = rng
        self._seen: Seen | None = None
        self._led = 0

    def boot(self, now: Nanos) -> None:
        store = DiskStore(self._server.disk, GROUP)
        config = replace(self._group.config, me=ServerId(self._server.name))
        self.raft = Raft.start(config, store, store.recover(), self._rng.split(), now)
        self._flush_raft_output()

    def step(self, event: StepAction, now: Nanos) -> None:
        assert self.raft is not None
        event(self.raft, now)
        self._flush_raft_output()

    def _flush_raft_output(self) -> None:
        """Send Raft's pending messages and start any requested fsync."""
        assert self.raft is not None
        ready = self.raft.ready()
        for message in ready.messages:
            self._group.send(message)
        if ready.sync:
            done = self._server.receiver(partial(_notify_sync_complete, ready.sync))
            if self._group.has_slow_disks and self.raft.state.open:
                self.late_sync = partial(self._start_sync, done)
            else:
                self._start_sync(done)

    def _start_sync(self, done: Callable[[], None]) -> None:
        self._report_to_observer()
        self._server.disk.sync(self._group.observer.wrap_sync_callback(self._server.name, done))

    def next_deadline(self) -> Nanos:
        return NEVER

    def deadline(self) -> StepAction:
        return _trigger_election

    def stopped(self, *, power: bool) -> None:
        del power
        self.raft, self.late_sync, self._led = None, None, 0

    def watch(self) -> None:
        raft = self._report_to_observer()
        led = raft.term if raft.role is Role.LEADER else 0
        if led != self._led:
            self._group.history.mark(Mark.LED if led else Mark.DEPOSED, self._server.name, group=GROUP, term=raft.term)
            self._led = led

    def _report_to_observer(self) -> Raft:
        assert self.raft is not None
        if self._seen is None:
            self._seen = self._group.observer.observe_new_member(self._server.name, GROUP)
        self._group.observer.record_changes(self._seen, self.raft)
        return self.raft


def _notify_sync_complete(ticket: int, raft: Raft, now: Nanos) -> None:
    raft.synced(ticket, now)


def _trigger_election(raft: Raft, now: Nanos) -> None:
    if raft.role is not Role.LEADER:
        raft.advance(now)


@final
class RaftSteps:
    """A deployment of scripted Raft servers, which stores every message that the servers send."""

    def __init__(
        self, world: World, network: Network, history: History, setup: Setup, actions: tuple[Action, ...]
    ) -> None:
        """Build the servers. Raise ``BadPlanError`` if any action in the plan is not a valid Raft step."""
        del network
        self.history = history
        self.observer = RaftObserver(history)
        peers = tuple(sorted(ServerId(name) for name in setup.server_names))
        self.config = RaftConfig(ServerId(""), peers, prevote=False, sticky=False, quorum_check=0, window=1)
        self.has_slow_disks = False
        self._world = world
        self._outbox: dict[tuple[str, str], Message] = {}
        """Every message sent so far, keyed by its target server and its text description."""
        self._steps = [
            (action, found) for action in actions if (found := self._parse_step_or_apply_setting(action)) is not None
        ]
        if not self._steps:
            raise BadPlanError("raft_steps needs a plan with steps: generate one with `refjs models --plans FOLDER`")
        self.servers: dict[str, Server[StepAction]] = {}
        self.machines: dict[str, _Machine] = {}
        for name in setup.server_names:
            rng = world.stream(f"server {name}")
            server: Server[StepAction] = Server(world, name, clock=Clock(0, 0), disk=SimDisk(world, rng.split()))
            self.servers[name], self.machines[name] = server, _Machine(self, server, rng)
            server.install(self.machines[name])

    def _parse_step_or_apply_setting(self, action: Action) -> re.Match[str] | None:
        """Parse a step. If the step is a setting for all servers, apply the setting and return ``None``."""
        event = action.event if isinstance(action, Step) else ""
        terms, found = _TERMS.fullmatch(event), _EVENT.fullmatch(event)
        if terms is None and found is None:
            raise BadPlanError(
                f"the action at {action.at_ms} ms is not a Raft step: generate a plan with `refjs models --plans`"
            )
        if terms is None:
            assert found is not None
            self._check_server_names(action, [found["server"], *(found["voters"] or found["server"]).split(", ")])
            return found
        if terms["rule"]:
            if terms["rule"] not in _RULES:
                raise BadPlanError(f"unknown Raft rule {terms['rule']!r}; the rules are {', '.join(_RULES)}")
            self.config = replace(self.config, rules=replace(self.config.rules, **{terms["rule"]: True}))
        elif terms["batch"]:
            self.config = replace(self.config, batch_entries=int(terms["batch"]))
        elif terms["asks"]:
            self.config = replace(self.config, prevote=True)
        elif terms["voters"]:
            self._check_server_names(action, terms["voters"].split(", "))
            self.config = replace(self.config, peers=_parse_peers(terms["voters"]))
        self.has_slow_disks = self.has_slow_disks or terms["slow"] is not None
        return None

    def _check_server_names(self, action: Action, names: list[str]) -> None:
        known = self.config.peers
        for name in names:
            if name not in known:
                there = ", ".join(known)
                raise BadPlanError(
                    f"the step at {action.at_ms} ms names an unknown server {name!r}; the servers are {there}"
                )

    # --- executing steps ---------------------------------------------------------------------------------------

    def send(self, message: Message) -> None:
        """Store a sent message so that a later step can deliver it."""
        self.observer.record_sent_vote_or_ack(GROUP, message)
        self._outbox[message.target, describe_message(message)] = message

    def _execute_step(self, step: Action, found: re.Match[str]) -> None:
        name, does = found["server"], found["does"]
        server, machine = self.servers[name], self.machines[name]
        if found["message"]:
            message = self._outbox.get((name, found["message"]))
            if message is None:
                raise BadPlanError(
                    f"the step at {step.at_ms} ms is not possible: no such message was sent to {name}."
                    " The servers did not reach the state that the plan expects"
                )
            server.receive(lambda raft, now: raft.step(message, now))
        elif found["voters"]:
            server.receive(lambda raft, _now: raft.change_peers(_parse_peers(found["voters"])))
        elif does == "campaigns":
            server.receive(_trigger_election)
        elif does == "proposes":
            server.receive(lambda raft, _now: raft.propose(b"x"))
        elif does == "has synced its disk":
            late, machine.late_sync = machine.late_sync, None
            if late is not None:
                late()
        else:
            self._crash_and_restart(server, does)

    def _crash_and_restart(self, server: Server[StepAction], does: str) -> None:
        """Stop a server with a kill, a power failure or log corruption, and then restart the server."""
        if does == "restarts":
            self.history.mark(Mark.KILLED, server.name)
            server.kill()
        else:
            lost = server.fail_power(Fate.LOST)
            self.history.mark(Mark.POWER_FAILED, server.name, detail=f"{lost} writes lost")
        if does == "finds its log damaged":
            log = f"{GROUP}/log"
            server.disk.tamper(log, b"?" + server.disk.read(log)[1:])
            self.history.mark(Mark.STRUCK, server.name, detail="its log is damaged")
        self.history.mark(Mark.STARTED, server.name)
        server.start()

    # --- the deployment interface ------------------------------------------------------------------------------

    @property
    def hosts(self) -> Sequence[Server[StepAction]]:
        """The servers of the deployment."""
        return list(self.servers.values())

    @property
    def clients(self) -> Sequence[str]:
        """An empty tuple, because proposals come from the plan's steps rather than from clients."""
        return ()

    @property
    def consumers(self) -> tuple[str, ...]:
        """An empty tuple, because a Raft-only deployment has no consumers."""
        return ()

    def start(self) -> None:
        """Start the servers and schedule every step."""
        for server in self.servers.values():
            server.start()
        for step, found in self._steps:
            self._world.at(step.at_ms * MILLISECOND, partial(self._execute_step, step, found))

    def finish(self) -> None:
        """Do nothing, because this deployment has no clients to stop."""

    def undone(self) -> list[str]:
        """Return an empty list, because this deployment has no clients."""
        return []

    def observe(self) -> None:
        """Do nothing, because the Raft observer has already recorded all relevant state."""

    def unseed(self) -> int:
        """Return 0, because this deployment does not check for nondeterminism through random numbers."""
        return 0

    def leader(self) -> str | None:
        """Return the running leader with the highest term, or ``None`` if there is no leader."""
        rafts = [machine.raft for machine in self.machines.values() if machine.raft is not None]
        leading = [(raft.term, raft.me) for raft in rafts if raft.role is Role.LEADER]
        return max(leading)[1] if leading else None

    def step_down(self) -> None:
        """Do nothing, because only the plan's steps can change the leader."""

    def reshape(self, members: tuple[str, ...]) -> None:
        """Do nothing, because only the plan's steps can change the membership."""

    def retire(self, server: str) -> None:
        """Do nothing, because only the plan's steps can stop a server."""

    def configure(self, server: str, settings: Settings) -> None:
        """Do nothing, because a Raft-only deployment has no server settings."""

    def reinstall(self, server: str, release: str) -> None:
        """Do nothing, because the plan's steps define how the servers behave."""


def _parse_peers(names: str) -> Peers:
    return tuple(sorted(ServerId(name) for name in names.split(", ")))
