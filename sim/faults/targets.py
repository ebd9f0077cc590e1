"""Where faults strike: the servers, the network, and what the operators of a deployment can be asked for.

Faults may overlap.  A server stays down or paused until the last fault that keeps it so is over; of several that set
one thing, such as the pace of a clock, the latest counts that still lasts.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from enum import Enum, unique
from typing import Annotated, Final, Protocol, TypeAlias, final, runtime_checkable

import msgspec

from refjs.raft.messages import Members
from refjs.types.rng import Rng
from refjs.types.units import MILLISECOND, Nanos
from sim.histories.history import History
from sim.histories.records import Mark, Outcome
from sim.limits import Millis
from sim.world.clock import Clock
from sim.world.disk import Fate, SimDisk
from sim.world.network import Network, Pair, both_ways
from sim.world.releases import Release
from sim.world.server import ProcessState
from sim.world.settings import Settings
from sim.world.setup import Weather
from sim.world.world import Action, World

LEADER: Final = "leader"

Targets: TypeAlias = Annotated[tuple[str, ...], msgspec.Meta(min_length=1)]
Heal: TypeAlias = Callable[[], None]
"""Undoes a fault; it is called once."""


@unique
class Held(Enum):
    """In what a fault may keep a server."""

    DOWN = "down"
    PAUSED = "paused"
    FULL = "without room on its disk"


class Host(Protocol):
    """What can be done to a server."""

    step_ns: Nanos

    @property
    def name(self) -> str:
        """The server's name."""

    @property
    def life(self) -> ProcessState:
        """What the server is doing."""

    @property
    def disk(self) -> SimDisk:
        """Its disk."""

    @property
    def clock(self) -> Clock:
        """Its clock, to be read; ``set_clock`` and ``set_drift`` change it."""

    def start(self) -> None:
        """Start it where it is down."""

    def kill(self) -> None:
        """End its process."""

    def fail_power(self, fate: Fate, /) -> int:
        """Take its power away."""

    def cut_in_write(self, writes: int, cut: Action, /) -> None:
        """Call ``cut`` in the middle of a step, after so many more ``writes``, instead of going on."""

    def pause(self) -> None:
        """Stop its process."""

    def resume(self) -> None:
        """Let its process go on."""

    def set_clock(self, by_ns: Nanos, /) -> None:
        """Set its clock forward or back."""

    def set_drift(self, drift_ppm: int, /) -> None:
        """Let its clock run faster or slower."""


class Deployment(Protocol):
    """What faults strike: servers, clients, leaders, and what operators can ask for."""

    @property
    def hosts(self) -> Sequence[Host]:
        """The servers that there are now, in the order of their names."""

    @property
    def clients(self) -> Sequence[str]:
        """The endpoints of the clients."""

    def leader(self) -> str | None:
        """Return the server that leads the group under load, as far as a living server says so."""

    def step_down(self) -> None:
        """Ask the leader to hand over."""

    def reshape(self, members: tuple[str, ...]) -> None:
        """Ask for the group under load to be kept by exactly ``members``."""

    def retire(self, server: str) -> None:
        """Tell a server that it will be stopped soon."""

    def configure(self, server: str, settings: Settings) -> None:
        """Change the configuration of a server; one that is up reloads what can be reloaded."""

    def reinstall(self, server: str, release: Release) -> None:
        """Let a server that is down follow the rules of another release when it starts."""


@final
@dataclass(frozen=True, slots=True)
class Reply:
    """What has come of one request of an operator."""

    outcome: Outcome
    error: str = ""


@runtime_checkable
class Operated(Protocol):
    """A cluster of whole servers, as its operator has it: machines, the API, and what monitoring shows."""

    def add_server(self, instead_of: str) -> Host:
        """Set up a machine under the next free name; clients find it where they found ``instead_of``, if any."""

    def give_up(self, server: str) -> None:
        """Count a server that is down among the hosts no more."""

    def ask(self, request: str, body: dict[str, object], heard: Callable[[Reply], None]) -> None:
        """Ask once for what stands behind ``$JS.API.``, as a user of the account that may."""

    def members(self) -> Members:
        """Return the members that the leader of the metadata knows to be committed; none where no server leads."""

    def keeps(self, server: str) -> bool:
        """Tell whether the leader of the metadata has a stream on ``server``, or on its way from or to it."""

    def quorum_left(self) -> int:
        """Return how many are most of the voters that were not given up, where those are no quorum; else 0."""


@final
@dataclass(slots=True)
class FaultContext:
    """Everything that a fault may need to strike and to be mended."""

    world: World
    network: Network
    history: History
    deployment: Deployment
    rng: Rng
    heal_network: Weather
    step_ns: Nanos = 0
    """What an event costs a server that nothing has befallen."""
    is_over: bool = False
    """Whether everything has been mended for good."""
    holders: dict[tuple[Held, str], set[FaultBase]] = field(default_factory=dict)
    """The faults that keep a server in something."""
    changes: dict[str, list[Action]] = field(default_factory=dict)
    """By what is changed: how to set it right, and then each change that lasts."""
    owed: list[Action] = field(default_factory=list)
    """What is done when everything is mended, unless its time comes sooner."""

    @property
    def cluster(self) -> Operated:
        """The deployment, for an ``Operation``: no plan has one for another kind."""
        assert isinstance(self.deployment, Operated), "the nemesis refuses such a plan"
        return self.deployment

    def resolve(self, targets: Iterable[str]) -> list[Host]:
        """Return the servers that ``targets`` name, each once, in the order of their names."""
        names = {self.leader() if target == LEADER else target for target in targets}
        return [host for host in self.deployment.hosts if host.name in names]

    def leader(self) -> str | None:
        """Return the leader, or where there is none, the first server that is up."""
        up = (host.name for host in self.deployment.hosts if host.life is not ProcessState.DOWN)
        return self.deployment.leader() or next(up, None)

    def running(self, targets: Iterable[str]) -> list[Host]:
        """Return those of ``targets`` that are up, paused or not."""
        return [host for host in self.resolve(targets) if host.life is not ProcessState.DOWN]

    def others(self, hosts: Iterable[Host]) -> list[str]:
        """Return the names of all servers but ``hosts``."""
        names = {host.name for host in hosts}
        return [host.name for host in self.deployment.hosts if host.name not in names]

    def links_of(self, hosts: Sequence[Host]) -> list[Pair]:
        """Return the directed links between ``hosts`` and all other servers."""
        return both_ways([host.name for host in hosts], self.others(hosts))

    def hold(self, held: Held, host: Host, fault: FaultBase) -> None:
        """Note that a fault keeps a server in something."""
        self.holders.setdefault((held, host.name), set()).add(fault)

    def release(self, held: Held, hosts: Iterable[Host], fault: FaultBase) -> list[Host]:
        """End what a fault does to servers; return those that no other fault keeps in it."""
        free: list[Host] = []
        for host in hosts:
            holders = self.holders.get((held, host.name), set())
            holders.discard(fault)
            if not holders:
                free.append(host)
        return free

    def impose(self, what: str, change: Action, restore: Action) -> Heal:
        """Change something; the mend leaves it to the latest change that still lasts, or restores it."""
        changes = self.changes.setdefault(what, [restore])
        changes.append(change)
        change()

        def heal() -> None:
            was_latest = changes[-1] is change
            changes.remove(change)
            if was_latest:
                changes[-1]()

        return heal

    def kill(self, host: Host, fault: FaultBase) -> None:
        """End a server's process, where it has one, and keep it down until the fault brings it back."""
        self.hold(Held.DOWN, host, fault)
        if host.life is not ProcessState.DOWN:
            self.history.mark(Mark.KILLED, host.name)
            host.kill()

    def cut_power(self, host: Host, fate: Fate, fault: FaultBase) -> None:
        """Take a machine's power away, and what it had not synced, even where its process had ended before."""
        self.hold(Held.DOWN, host, fault)
        lost = host.fail_power(fate)
        self.history.mark(Mark.POWER_FAILED, host.name, detail=f"{lost} writes lost")

    def start(self, host: Host) -> None:
        """Start a server where it is down."""
        if host.life is ProcessState.DOWN:
            self.history.mark(Mark.STARTED, host.name)
            host.start()

    def bring_back(self, hosts: Iterable[Host], fault: FaultBase) -> None:
        """Start those of ``hosts`` that are down, and that no other fault keeps down."""
        for host in self.release(Held.DOWN, hosts, fault):
            self.start(host)

    def record_injected(self, hosts: Iterable[Host], detail: str) -> None:
        """Note in the history what has befallen servers."""
        for host in hosts:
            self.history.mark(Mark.STRUCK, host.name, detail=detail)

    def record_healed(self, hosts: Iterable[Host], detail: str) -> None:
        """Note that it is over."""
        for host in hosts:
            self.history.mark(Mark.MENDED, host.name, detail=detail)

    def after_ms(self, delay: Millis, action: Action) -> None:
        """Run ``action`` later, unless everything has been mended by then."""
        self.world.after(delay * MILLISECOND, lambda: None if self.is_over else action())

    def after_ms_or_heal(self, delay: Millis, action: Action) -> None:
        """Run ``action`` later, at the latest when everything is mended."""

        def pay() -> None:
            self.owed.remove(pay)
            action()

        self.owed.append(pay)
        self.after_ms(delay, pay)


class FaultBase(msgspec.Struct, frozen=True, tag_field="fault", forbid_unknown_fields=True):
    """What every fault has: when it begins, how long it lasts, what it strikes, and its description in words."""

    at_ms: Millis
    lasting_ms: Millis

    def servers(self) -> tuple[str, ...]:
        """Return the servers that the fault names, or ``leader``."""
        return ()

    def named_clients(self) -> tuple[str, ...]:
        """Return the clients that the fault names."""
        return ()

    def needs_accounts(self) -> bool:
        """Tell whether servers must be configured with accounts from the beginning."""
        return False

    def words(self) -> str:
        """Say what happens, without the time."""
        raise NotImplementedError

    def inject(self, context: FaultContext) -> Heal:
        """Let it happen; return what undoes it."""
        raise NotImplementedError


class Operation(FaultBase, frozen=True):
    """What an operator does to a cluster of whole servers, and cannot do to anything else."""

    def needs_accounts(self) -> bool:
        return True


def nothing() -> None:
    """Mend what needs no mending."""


def ignore(reply: Reply) -> None:
    """Take an answer that changes nothing in what the operator does next."""
