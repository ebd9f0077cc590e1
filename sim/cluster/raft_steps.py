"""Raft alone, step by step: every server does what the plan says when it says so, and nothing by itself.

So whole servers, with their disks, take the steps of a counterexample that an exploration has found (``refjs models``),
and are judged as in any other run.  What a server was sent waits until a step lets it arrive, any number of times.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from dataclasses import fields, replace
from functools import partial
from typing import Final, TypeAlias, final

from refjs.models.raft_server import text_of
from refjs.raft.config import RaftConfig, RaftRules
from refjs.raft.durable_state import DiskStore
from refjs.raft.messages import Message, Peers
from refjs.raft.node import Raft
from refjs.raft.state import Role
from refjs.types.rng import Rng
from refjs.types.units import MILLISECOND, Nanos, ServerId
from sim.cluster.raft_observer import RaftObserver, Seen
from sim.histories.history import History
from sim.histories.records import Mark
from sim.plans.actions import Action, Step
from sim.plans.plan import BadPlanError
from sim.world.clock import Clock
from sim.world.disk import Fate, SimDisk
from sim.world.network import Network
from sim.world.releases import Release
from sim.world.replica import GROUP
from sim.world.server import Machine, Server
from sim.world.settings import Settings
from sim.world.setup import Setup
from sim.world.world import NEVER, World

StepAction: TypeAlias = Callable[[Raft, Nanos], object]
"""What happens to a server at a time of its clock."""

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
    """Runs Raft on a server."""

    def __init__(self, group: RaftSteps, server: Server[StepAction], rng: Rng) -> None:
        self.raft: Raft | None = None
        self.late_sync: Callable[[], None] | None = None
        """Begins the sync that a slow disk has yet to do."""
        self._group = group
        self._server = server
        self._rng = rng
        self._seen: Seen | None = None
        self._led = 0

    def boot(self, now: Nanos) -> None:
        store = DiskStore(self._server.disk, GROUP)
        config = replace(self._group.config, me=ServerId(self._server.name))
        self.raft = Raft.start(config, store, store.recover(), self._rng.split(), now)
        self._take()

    def step(self, event: StepAction, now: Nanos) -> None:
        assert self.raft is not None
        event(self.raft, now)
        self._take()

    def _take(self) -> None:
        """Do what Raft has ready."""
        assert self.raft is not None
        ready = self.raft.ready()
        for message in ready.messages:
            self._group.send(message)
        if ready.sync:
            done = self._server.receiver(partial(_end_sync, ready.sync))
            if self._group.has_slow_disks and self.raft.state.open:
                self.late_sync = partial(self._sync, done)
            else:
                self._sync(done)

    def _sync(self, done: Callable[[], None]) -> None:
        self._look()
        self._server.disk.sync(self._group.observer.syncing(self._server.name, done))

    def next_deadline(self) -> Nanos:
        return NEVER

    def deadline(self) -> StepAction:
        return _campaign

    def stopped(self, *, power: bool) -> None:
        del power
        self.raft, self.late_sync, self._led = None, None, 0

    def watch(self) -> None:
        raft = self._look()
        led = raft.term if raft.role is Role.LEADER else 0
        if led != self._led:
            self._group.history.mark(Mark.LED if led else Mark.DEPOSED, self._server.name, group=GROUP, term=raft.term)
            self._led = led

    def _look(self) -> Raft:
        assert self.raft is not None
        if self._seen is None:
            self._seen = self._group.observer.join(self._server.name, GROUP)
        self._group.observer.look(self._seen, self.raft)
        return self.raft


def _end_sync(ticket: int, raft: Raft, now: Nanos) -> None:
    raft.synced(ticket, now)


def _campaign(raft: Raft, now: Nanos) -> None:
    if raft.role is not Role.LEADER:
        raft.advance(now)


@final
class RaftSteps:
    """The deployment: the servers, and what they were sent."""

    def __init__(
        self, world: World, network: Network, history: History, setup: Setup, actions: tuple[Action, ...]
    ) -> None:
        """Build the servers; raise ``BadPlanError`` where the plan has anything but steps that there are."""
        del network
        self.history = history
        self.observer = RaftObserver(history)
        peers = tuple(sorted(ServerId(name) for name in setup.server_names))
        self.config = RaftConfig(ServerId(""), peers, prevote=False, sticky=False, quorum_check=0, window=1)
        self.has_slow_disks = False
        self._world = world
        self._outbox: dict[tuple[str, str], Message] = {}
        """What was ever sent, by the server that it is for, and in words."""
        self._steps = [(action, found) for action in actions if (found := self._understood(action)) is not None]
        if not self._steps:
            raise BadPlanError("raft_steps takes the steps of a plan: refjs models --plans FOLDER writes some")
        self.servers: dict[str, Server[StepAction]] = {}
        self.machines: dict[str, _Machine] = {}
        for name in setup.server_names:
            rng = world.stream(f"server {name}")
            server: Server[StepAction] = Server(world, name, clock=Clock(0, 0), disk=SimDisk(world, rng.split()))
            self.servers[name], self.machines[name] = server, _Machine(self, server, rng)
            server.install(self.machines[name])

    def _understood(self, action: Action) -> re.Match[str] | None:
        """Return a step, or None where it says something about all servers, which is seen to at once."""
        event = action.event if isinstance(action, Step) else ""
        terms, found = _TERMS.fullmatch(event), _EVENT.fullmatch(event)
        if terms is None and found is None:
            raise BadPlanError(
                f"the action at {action.at_ms} ms is no step of Raft: `refjs models --plans` writes some"
            )
        if terms is None:
            assert found is not None
            self._check(action, [found["server"], *(found["voters"] or found["server"]).split(", ")])
            return found
        if terms["rule"]:
            if terms["rule"] not in _RULES:
                raise BadPlanError(f"there is no rule {terms['rule']!r} to break; there are {', '.join(_RULES)}")
            self.config = replace(self.config, rules=replace(self.config.rules, **{terms["rule"]: True}))
        elif terms["batch"]:
            self.config = replace(self.config, batch_entries=int(terms["batch"]))
        elif terms["asks"]:
            self.config = replace(self.config, prevote=True)
        elif terms["voters"]:
            self._check(action, terms["voters"].split(", "))
            self.config = replace(self.config, peers=_peers(terms["voters"]))
        self.has_slow_disks = self.has_slow_disks or terms["slow"] is not None
        return None

    def _check(self, action: Action, names: list[str]) -> None:
        known = self.config.peers
        for name in names:
            if name not in known:
                there = ", ".join(known)
                raise BadPlanError(f"the step at {action.at_ms} ms names the server {name!r}; there are {there}")

    # --- one step ----------------------------------------------------------------------------------------------

    def send(self, message: Message) -> None:
        """Keep what a server sends until it is received."""
        self.observer.on_send(GROUP, message)
        self._outbox[message.target, text_of(message)] = message

    def _take_step(self, step: Action, found: re.Match[str]) -> None:
        name, does = found["server"], found["does"]
        server, machine = self.servers[name], self.machines[name]
        if found["message"]:
            message = self._outbox.get((name, found["message"]))
            if message is None:
                raise BadPlanError(
                    f"the step at {step.at_ms} ms is not possible: nothing of the kind was sent to {name}."
                    " These servers do not come to what the plan shows"
                )
            server.receive(lambda raft, now: raft.step(message, now))
        elif found["voters"]:
            server.receive(lambda raft, _now: raft.change_peers(_peers(found["voters"])))
        elif does == "campaigns":
            server.receive(_campaign)
        elif does == "proposes":
            server.receive(lambda raft, _now: raft.propose(b"x"))
        elif does == "has synced its disk":
            late, machine.late_sync = machine.late_sync, None
            if late is not None:
                late()
        else:
            self._end(server, does)

    def _end(self, server: Server[StepAction], does: str) -> None:
        """Let a server end in one way or another, and start again."""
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

    # --- a deployment ------------------------------------------------------------------------------------------

    @property
    def hosts(self) -> Sequence[Server[StepAction]]:
        """The servers."""
        return list(self.servers.values())

    @property
    def clients(self) -> Sequence[str]:
        """None: leaders propose when a step says so."""
        return ()

    @property
    def consumers(self) -> tuple[str, ...]:
        """None."""
        return ()

    def start(self) -> None:
        """Start the servers; each step comes at its time."""
        for server in self.servers.values():
            server.start()
        for step, found in self._steps:
            self._world.at(step.at_ms * MILLISECOND, partial(self._take_step, step, found))

    def finish(self) -> None:
        """Nothing is under way that does not end."""

    def undone(self) -> list[str]:
        """Return nothing: there are no clients."""
        return []

    def observe(self) -> None:
        """Nothing is recorded besides what the witness sees."""

    def unseed(self) -> int:
        """Return 0: nothing is drawn after the start."""
        return 0

    def leader(self) -> str | None:
        """Return a living leader of the highest term, where there is one."""
        rafts = [machine.raft for machine in self.machines.values() if machine.raft is not None]
        leading = [(raft.term, raft.me) for raft in rafts if raft.role is Role.LEADER]
        return max(leading)[1] if leading else None

    def step_down(self) -> None:
        """Nothing happens by itself."""

    def reshape(self, members: tuple[str, ...]) -> None:
        """Nothing happens by itself."""

    def retire(self, server: str) -> None:
        """Nothing happens by itself."""

    def configure(self, server: str, settings: Settings) -> None:
        """Nothing changes: a list of values has no limits."""

    def reinstall(self, server: str, release: Release) -> None:
        """Nothing changes: the plan says how the servers behave."""


def _peers(names: str) -> Peers:
    return tuple(sorted(ServerId(name) for name in names.split(", ")))
