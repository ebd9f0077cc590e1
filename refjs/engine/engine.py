"""What the services of one broker share during a turn: the time, the router, the timers, who has work to do."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable
from typing import TYPE_CHECKING, Final, final

from refjs.account.crypto import Crypto
from refjs.account.external_services import OnlyUtc, TimeZones
from refjs.account.verdict import Admitted, LoginRefused
from refjs.engine.accounts import Accounts
from refjs.engine.api_audit import ApiAudit
from refjs.engine.closed_connections import ClosedConnections
from refjs.engine.cluster_view import ClusterView
from refjs.engine.connection import Connection
from refjs.engine.events import CheckPassword
from refjs.engine.logs import Logs
from refjs.engine.options import BrokerOptions
from refjs.engine.router import Router
from refjs.engine.secrets import Secrets
from refjs.engine.timers import Timer, Timers
from refjs.lazy_dataclass import dataclass
from refjs.storage.disk import DiskError
from refjs.subject.grammar import has_wildcards, matches
from refjs.types.log_line import Level, LogLine
from refjs.types.rng import Rng
from refjs.types.units import SECOND, ConnId, Nanos, Subject

if TYPE_CHECKING:
    from refjs.stream.incremental_state import Discarded
    from refjs.stream.store import SubjectChain

_LOG_INTERVAL: Final[Nanos] = 10 * SECOND
_FREED_PER_TURN: Final = 2048
"""How many messages of a purged stream are freed before others have their turns."""


class Worker(ABC):
    """Something that does a bounded piece of work at the end of a turn in which it was woken."""

    awake: bool = False

    @abstractmethod
    def work(self) -> None:
        """Do the work that is there."""


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Hooks:
    """What the parts of a server ask of the whole; ``broker.Broker`` says what runs."""

    write_logs: Callable[[], None]
    """Writes what the turn has changed, before anything is told of it."""
    lose_disk: Callable[[DiskError], None]
    """Ends JetStream where the disk refuses a write."""
    describe: Callable[[], str]
    """Tells who this server is, as events show it (EVT-SYS-007)."""
    connected: Callable[[Connection], None]
    """Takes notice that a connection became one of its account."""
    disconnected: Callable[[Connection], None]
    """Takes notice that a connection ended, of which ``reason`` and ``stopped`` tell why and when."""
    decide: Callable[[ConnId, Admitted | LoginRefused], None]
    """Takes the verdict on a connection that was undecided."""


@final
class Engine:
    """The shared parts; ``now`` is the time of the turn."""

    def __init__(  # noqa: PLR0913, PLR0917 - what everything else is made of
        self,
        hooks: Hooks,
        options: BrokerOptions,
        logs: Logs,
        cluster_view: ClusterView,
        crypto: Crypto,
        rng: Rng,
        now: Nanos,
    ) -> None:
        self.hooks = hooks
        self.options = options
        self.incremental = options.incremental or options.in_parts
        self.accounts = Accounts(options.security)
        self.crypto = crypto
        self.zones: TimeZones = OnlyUtc()
        """What the clocks of the world show (STR-SCH-002)."""
        self.profile = options.profile
        self.logs = logs
        self.cluster_view = cluster_view
        self.rng = rng
        self.secrets = Secrets(crypto, rng)
        self.now = now
        self.router = Router(rng.split(), hooks.write_logs)
        self.closed = ClosedConnections(options.max_closed_clients)
        self.audit = ApiAudit(options, self.router, rng, self.time)
        self.timers = Timers()
        self.lines: list[LogLine] = []
        """What the operator is told at the end of the turn."""
        self.shutdown_hooks: list[Callable[[ConnId], None]] = []
        """Called when a client is gone."""
        self._last_logged: dict[str, Nanos] = {}
        """When what is told seldom was last told."""
        self.checks: list[CheckPassword] = []
        """The passwords that are to be checked."""
        self.batches_open = 0
        """How many atomic batches are gathered, of all streams (STR-BAT-004)."""
        self.fast_batches_open = 0
        """How many batches of fast ingest are under way, of all streams (STR-FST-003)."""
        self.awake: list[Worker] = []
        """What is to work at the end of the turn."""
        self._listeners: dict[Subject, dict[Worker, None]] = {}
        self._discarded: list[Discarded[SubjectChain]] = []
        self._freeing = Timer(self._free)

    def time(self) -> Nanos:
        """Return the time of the turn."""
        return self.now

    def log(self, level: Level, text: str) -> None:
        """Tell the operator something."""
        self.lines.append(LogLine(level, text))

    def take_lines(self) -> list[LogLine]:
        """Return, once, what the operator is told."""
        lines, self.lines = self.lines, []
        return lines

    def log_rate_limited(self, level: Level, text: str, about: str = "") -> None:
        """Tell the operator what may be so again and again, but of one matter only every ten seconds."""
        last = self._last_logged.get(about or text)
        if last is None or self.now - last >= _LOG_INTERVAL:
            self._last_logged[about or text] = self.now
            self.log(level, text)

    def log_client_error(self, connection: Connection, text: str) -> None:
        """Tell the operator what a client did wrong."""
        self.log(Level.ERROR, f"{connection.label} - {text}")

    def wake(self, worker: Worker) -> None:
        """Let ``worker`` work at the end of this turn."""
        if not worker.awake:
            worker.awake = True
            self.awake.append(worker)

    def free(self, discarded: Discarded[SubjectChain]) -> None:
        """Free what a stream has discarded, and let others have their turns in between."""
        if not self.incremental:
            discarded.clear()
        elif not discarded.is_empty():
            self._discarded.append(discarded)
            self.timers.set(self._freeing, self.now + 1)

    def _free(self, now: Nanos) -> None:
        self._discarded[-1].free(_FREED_PER_TURN)
        if self._discarded[-1].is_empty():
            self._discarded.pop()
        if self._discarded:
            self.timers.set(self._freeing, now + 1)

    def listen_for_interest(self, subject: Subject, worker: Worker) -> None:
        """Wake ``worker`` whenever interest in ``subject`` begins or ends."""
        self._listeners.setdefault(subject, {})[worker] = None

    def stop_listening(self, subject: Subject, worker: Worker) -> None:
        """Undo ``listen_for_interest``."""
        workers = self._listeners[subject]
        del workers[worker]
        if not workers:
            del self._listeners[subject]

    def interest_changed(self, pattern: Subject) -> None:
        """Wake those who listen for interest in what ``pattern`` matches."""
        if pattern in self._listeners:
            for worker in self._listeners[pattern]:
                self.wake(worker)
        elif self._listeners and has_wildcards(pattern):
            for subject, workers in self._listeners.items():
                if matches(pattern, subject):
                    for worker in workers:
                        self.wake(worker)
