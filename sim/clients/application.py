"""The context shared by all simulated clients: the scheduler, the history and the list of servers."""

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import Final, Protocol, final

from refjs.core.types.units import MILLISECOND, SECOND, Nanos
from refjs.core.wire.client import MsgReceived
from sim.clients.session import Dialer, Session
from sim.histories.history import History
from sim.histories.records import Mark, Marked, Reanswered
from sim.plans.locations import Locations
from sim.world.scheduler import Scheduler
from sim.world.settings import TraceSettings
from sim.world.world import EPOCH_NS

API_TIMEOUT_NS: Final[Nanos] = 5 * SECOND
RETRY_NS: Final[Nanos] = 250 * MILLISECOND
_TEXT_MAX: Final = 100


class Operator(Protocol):
    """Lets a client stop and start servers, for example to test the effect of a restart."""

    @property
    def is_standalone(self) -> bool:
        """Whether the deployment is a single standalone server."""

    @property
    def has_initial_members(self) -> bool:
        """Whether the cluster still consists of its original servers."""

    @property
    def has_exact_clocks(self) -> bool:
        """Whether the servers' clocks started at the time of the clients' clock."""

    @property
    def serves_only_traces(self) -> bool:
        """Whether all clients are trace players. Only then may a trace replace the server's accounts."""

    def set_up(self, settings: TraceSettings | None) -> None:
        """Give every server the settings of a trace at its next start. None restores the plan's settings."""

    def stream_leaders(self) -> list[str]:
        """Return the servers that lead a stream."""

    def compare_replicas(self) -> None:
        """Compare the replicas of each stream with each other and with their disks, and record any difference."""

    def operate(self, server: str, *, up: bool) -> None:
        """Kill a server's process, or start the process if ``up`` is true."""

    def unplug(self, server: str, *, wipe: bool) -> None:
        """Cut a server's power, and also erase its disk if ``wipe`` is true."""


@final
@dataclass(frozen=True, slots=True)
class Application:
    """The context that all clients of a run share."""

    world: Scheduler
    dialer: Dialer
    history: History
    servers: tuple[str, ...]
    operator: Operator | None = None
    """Controls the simulated servers. The value is ``None`` if the clients connect to real servers."""
    epoch_ns: Nanos = EPOCH_NS
    """The wall-clock time at the start of the run."""
    locations: Locations | None = None
    """Where the clients and the streams are. Without it, every client uses all ``servers``."""

    def create_session(self, name: str, ready: Callable[[], None], first: int = 0) -> Session:
        """Return a new session that first connects to the server at index ``first``."""
        start = first % len(self.servers)
        servers = self.servers[start:] + self.servers[:start]
        if self.locations is not None:
            servers = self.locations.list_servers(name, first)
        repeated = partial(self._record_duplicate_if_no_faults, name)
        session = Session(self.world, self.dialer, name, servers, ready, repeated)
        session.watcher, session.domains = self.history.note_received, self.domains
        return session

    @property
    def domains(self) -> dict[str, str]:
        """The JetStream domain of each stream, if there are leaf nodes."""
        return {} if self.locations is None else self.locations.domains

    def _record_duplicate_if_no_faults(self, client: str, subject: bytes, answer: MsgReceived) -> None:
        """Record a duplicate response to a request, unless a fault or a leader change has occurred.

        A new leader may legitimately repeat a response that the previous leader already sent.
        """
        if all(mark.mark is Mark.LED and mark.term <= 1 for mark in self.history.of(Marked)):
            text = (answer.headers + answer.payload).decode(errors="replace")
            self.history.add(Reanswered(self.history.now, client, text[:_TEXT_MAX], subject.decode(errors="replace")))
