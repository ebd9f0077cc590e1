"""The interfaces through which faults act on servers, the network and the operator API.

Faults may overlap. A server stays down or paused until the last fault that affects it has ended. If several active
faults change the same setting, such as a clock's drift, the most recent fault takes effect.
"""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from enum import Enum, unique
from functools import partial
from typing import Annotated, Final, Protocol, final, runtime_checkable

import msgspec

from refjs.core.raft.messages import Members
from refjs.core.types.rng import Rng
from refjs.core.types.units import MILLISECOND, Nanos
from sim.histories.history import History
from sim.histories.records import Mark, Outcome
from sim.limits import Millis
from sim.world.clock import Clock
from sim.world.disk import Fate
from sim.world.disk_corruption import Files
from sim.world.network import Network, Pair, both_ways
from sim.world.server import ProcessState
from sim.world.settings import Settings
from sim.world.setup import Weather
from sim.world.sites import Site, replace_sites_with_servers, select_sites
from sim.world.world import Action, World

LEADER: Final = "leader"

Targets = Annotated[tuple[str, ...], msgspec.Meta(min_length=1)]
Heal = Callable[[], None]
"""A function that undoes a fault and is called exactly once."""


@unique
class Held(Enum):
    """A state in which a fault can hold a server."""

    DOWN = "down"
    PAUSED = "paused"
    FULL = "without room on its disk"


class FaultyDisk(Protocol):
    """The settings of a disk that faults change. ``SimDisk`` describes them."""

    sync_ns: Nanos
    full: bool
    left: int
    bytes_per_second: int
    busy_until: Nanos

    def misdirect_appends(self, count: int, /) -> None:
        """Send the next ``count`` appends to wrong locations."""


class Host(Protocol):
    """The operations that a fault can perform on one server."""

    step_ns: Nanos

    @property
    def name(self) -> str:
        """The server's name."""

    @property
    def life(self) -> ProcessState:
        """Whether the server's process is running, paused or down."""

    @property
    def disk(self) -> FaultyDisk:
        """The server's simulated disk."""

    @property
    def files(self) -> Files:
        """The server's stored files."""

    @property
    def clock(self) -> Clock:
        """The server's clock, which must be changed only through ``set_clock`` and ``set_drift``."""

    def start(self) -> None:
        """Start the server if it is down."""

    def kill(self) -> None:
        """Kill the server's process."""

    def prepare_shutdown(self) -> None:
        """Let a running server do its last work before a clean exit. The caller ends the process."""

    def fail_power(self, fate: Fate, /) -> int:
        """Cut the server's power, and return the number of writes that were lost."""

    def cut_in_write(self, writes: int, cut: Action, /) -> None:
        """Let ``writes`` more writes complete, then interrupt the next write by calling ``cut``."""

    def pause(self) -> None:
        """Suspend the server's process."""

    def resume(self) -> None:
        """Resume the server's suspended process."""

    def set_clock(self, by_ns: Nanos, /) -> None:
        """Move the server's clock forward or backward."""

    def set_drift(self, drift_ppm: int, /) -> None:
        """Make the server's clock run faster or slower."""


class Deployment(Protocol):
    """The system under test as faults see it, with its servers, clients, leader and operator commands."""

    @property
    def hosts(self) -> Sequence[Host]:
        """The current servers, in name order."""

    @property
    def clients(self) -> Sequence[str]:
        """The network endpoints of the clients."""

    def leader(self) -> str | None:
        """Return the running server that claims to lead the workload's Raft group, or None."""

    def step_down(self) -> None:
        """Ask the current leader to step down."""

    def reshape(self, members: tuple[str, ...]) -> None:
        """Request that the workload's Raft group consist of exactly ``members``."""

    def retire(self, server: str) -> None:
        """Put a server into lame duck mode before it is stopped."""

    def configure(self, server: str, settings: Settings) -> None:
        """Change a server's configuration. A running server applies the reloadable settings immediately."""

    def reinstall(self, server: str, release: str) -> None:
        """Make a stopped server imitate another release from its next start."""


@final
@dataclass(frozen=True, slots=True)
class Reply:
    """The outcome of one operator request."""

    outcome: Outcome
    error: str = ""


@runtime_checkable
class Operated(Protocol):
    """The operator's interface to a complete cluster, covering provisioning, API requests and monitoring."""

    def add_server(self, instead_of: str) -> Host:
        """Add a server with the next free name. If ``instead_of`` is given, the new server takes over its clients."""

    def give_up(self, server: str) -> None:
        """Permanently remove a stopped server from the list of hosts."""

    def ask(self, request: str, body: dict[str, object], heard: Callable[[Reply], None]) -> None:
        """Send one request to ``$JS.API.<request>`` as a user of the account that is allowed to send it."""

    def probe_readiness(self, server: str, heard: Callable[[bool], None]) -> None:
        """Ask a running server for ``/healthz``, and tell ``heard`` whether it succeeded."""

    def members(self) -> Members:
        """Return the meta group's committed membership, which is empty if the group has no leader."""

    def keeps(self, server: str) -> bool:
        """Return whether any stream is assigned to ``server``, or is moving to or from it."""

    def quorum_left(self) -> int:
        """Return the majority size of the surviving voters if they are too few for a quorum, and 0 otherwise."""


@final
@dataclass(slots=True)
class FaultContext:
    """The shared state and helper methods for injecting and healing faults."""

    world: World
    network: Network
    history: History
    deployment: Deployment
    rng: Rng
    heal_network: Weather
    step_ns: Nanos = 0
    """The time that a healthy server needs to process one event."""
    is_over: bool = False
    """Whether the fault phase has ended and all faults have been healed."""
    holders: dict[tuple[Held, str], set[FaultBase]] = field(default_factory=dict)
    """Maps a state and a server name to the faults that hold the server in that state."""
    changes: dict[str, list[Action]] = field(default_factory=dict)
    """Maps each changed setting to its restore function, followed by the changes that are still active."""
    owed: list[Action] = field(default_factory=list)
    """The scheduled actions that must run when all faults are healed, if they have not run by then."""
    leaves: Sequence[Deployment] = ()
    """The leaf nodes of which ``deployment`` is the hub."""
    sites: tuple[Site, ...] = ()
    start_up_ns: Nanos = 0
    """The time from the start of a server until its process runs."""
    disk_bytes_per_second: int = 0

    @property
    def hosts(self) -> list[Host]:
        """The servers of the deployment, followed by its leaf nodes."""
        return [host for part in (self.deployment, *self.leaves) for host in part.hosts]

    def find_owner(self, host: Host) -> Deployment:
        """Return the deployment through which a server is configured."""
        return next((leaf for leaf in self.leaves if host in leaf.hosts), self.deployment)

    @property
    def cluster(self) -> Operated:
        """The deployment as a complete cluster, which every ``Operation`` fault requires."""
        assert isinstance(self.deployment, Operated), (
            "the nemesis rejects plans with operator actions unless the deployment is a cluster"
        )
        return self.deployment

    def resolve(self, targets: Iterable[str]) -> list[Host]:
        """Return the distinct servers that ``targets`` refers to, in name order."""
        names = {self.leader() if each == LEADER else each for each in replace_sites_with_servers(self.sites, targets)}
        return [host for host in self.hosts if host.name in names]

    def list_clients_at(self, targets: Iterable[str]) -> list[str]:
        """Return the clients of the sites and regions among ``targets``."""
        return [client for site in select_sites(self.sites, targets) for client in site.clients]

    def disconnect_clients_at(self, targets: Iterable[str]) -> Heal:
        """Cut off the clients of the sites and regions among ``targets``, because their site is down."""
        pairs = both_ways(self.list_clients_at(targets), [host.name for host in self.hosts])
        self.network.cut(pairs)
        return lambda: self.network.heal(pairs)

    def leader(self) -> str | None:
        """Return the leader or, if the group has no leader, the first server that is up."""
        up = (host.name for host in self.deployment.hosts if host.life is not ProcessState.DOWN)
        return self.deployment.leader() or next(up, None)

    def running(self, targets: Iterable[str]) -> list[Host]:
        """Return the target servers that are running or paused."""
        return [host for host in self.resolve(targets) if host.life is not ProcessState.DOWN]

    def others(self, hosts: Iterable[Host]) -> list[str]:
        """Return the names of all servers except ``hosts``."""
        names = {host.name for host in hosts}
        return [host.name for host in self.hosts if host.name not in names]

    def links_of(self, hosts: Sequence[Host]) -> list[Pair]:
        """Return the directed links between ``hosts`` and all other servers."""
        return both_ways([host.name for host in hosts], self.others(hosts))

    def hold(self, held: Held, host: Host, fault: FaultBase) -> None:
        """Record that a fault holds a server in the given state."""
        self.holders.setdefault((held, host.name), set()).add(fault)

    def release(self, held: Held, hosts: Iterable[Host], fault: FaultBase) -> list[Host]:
        """Release a fault's hold on servers, and return the servers that no other fault holds in that state."""
        free: list[Host] = []
        for host in hosts:
            holders = self.holders.get((held, host.name), set())
            holders.discard(fault)
            if not holders:
                free.append(host)
        return free

    def impose(self, what: str, change: Action, restore: Action) -> Heal:
        """Apply a change to a setting, and return a function that undoes the change.

        Undoing the change reapplies the latest change that is still active, or restores the original setting.
        """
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
        """Kill a server if it is up, and keep it down until the fault releases it."""
        self.hold(Held.DOWN, host, fault)
        if host.life is not ProcessState.DOWN:
            self.history.mark(Mark.KILLED, host.name)
            host.kill()

    def cut_power(self, host: Host, fate: Fate, fault: FaultBase) -> None:
        """Cut a server's power, which affects unsynced writes even if the server's process is already down."""
        self.hold(Held.DOWN, host, fault)
        lost = host.fail_power(fate)
        self.history.mark(Mark.POWER_FAILED, host.name, detail=f"{lost} writes lost")

    def start(self, host: Host) -> None:
        """Start a server if it is down. It stays down if another fault strikes it during its start-up time."""
        if self.start_up_ns and not self.is_over:
            self.world.after(self.start_up_ns, partial(self._finish_start_up, host))
        else:
            self._run_process(host)

    def _finish_start_up(self, host: Host) -> None:
        if not self.holders.get((Held.DOWN, host.name)):
            self._run_process(host)

    def _run_process(self, host: Host) -> None:
        if host.life is ProcessState.DOWN:
            self.history.mark(Mark.STARTED, host.name)
            host.start()

    def limit_disk(self, host: Host) -> None:
        """Give a server's disk the speed of the run, if there is one. A process in real time has no such disk."""
        if self.disk_bytes_per_second:
            host.disk.bytes_per_second = self.disk_bytes_per_second

    def bring_back(self, hosts: Iterable[Host], fault: FaultBase) -> None:
        """Restart the given servers, except for servers that another fault is keeping down."""
        for host in self.release(Held.DOWN, hosts, fault):
            self.start(host)

    def record_injected(self, hosts: Iterable[Host], detail: str) -> None:
        """Record in the history that a fault was injected into the given servers."""
        for host in hosts:
            self.history.mark(Mark.STRUCK, host.name, detail=detail)

    def record_healed(self, hosts: Iterable[Host], detail: str) -> None:
        """Record in the history that a fault was healed on the given servers."""
        for host in hosts:
            self.history.mark(Mark.MENDED, host.name, detail=detail)

    def after_ms(self, delay: Millis, action: Action) -> None:
        """Run ``action`` after a delay, unless the fault phase has ended by then."""
        self.world.after(delay * MILLISECOND, lambda: None if self.is_over else action())

    def after_ms_or_heal(self, delay: Millis, action: Action) -> None:
        """Run ``action`` after a delay or at the end of the fault phase, whichever comes first."""

        def pay() -> None:
            self.owed.remove(pay)
            action()

        self.owed.append(pay)
        self.after_ms(delay, pay)


class FaultBase(msgspec.Struct, frozen=True, tag_field="fault", forbid_unknown_fields=True):
    """The base class of all faults, each of which has a start time, a duration, targets and a description."""

    at_ms: Millis
    lasting_ms: Millis

    def servers(self) -> tuple[str, ...]:
        """Return the names of the servers that the fault targets, which can include ``leader``."""
        return ()

    def named_clients(self) -> tuple[str, ...]:
        """Return the names of the clients that the fault targets."""
        return ()

    def needs_accounts(self) -> bool:
        """Return whether the fault requires the servers to start with accounts configured."""
        return False

    def words(self) -> str:
        """Describe the fault, without its start time and duration."""
        raise NotImplementedError

    def inject(self, context: FaultContext) -> Heal:
        """Inject the fault, and return a function that heals it."""
        raise NotImplementedError


class Operation(FaultBase, frozen=True):
    """The base class of operator actions that require a cluster of complete JetStream servers."""

    def needs_accounts(self) -> bool:
        return True


def do_nothing() -> None:
    """Do nothing, as the heal function of a fault that needs no healing."""


def discard_reply(reply: Reply) -> None:
    """Discard a reply that does not affect the operator's next step."""
