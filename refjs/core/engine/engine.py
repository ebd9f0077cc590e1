"""The state that a broker's services share: the current time, the router, the timers and the work queue."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable
from typing import TYPE_CHECKING, Final, final

from refjs.core.account.crypto import Crypto
from refjs.core.account.external_services import OnlyUtc, TimeZones
from refjs.core.account.verdict import Admitted, LoginRefused
from refjs.core.engine.accounts import Accounts
from refjs.core.engine.api_audit import ApiAudit
from refjs.core.engine.backlog import Backlog
from refjs.core.engine.closed_connections import ClosedConnections
from refjs.core.engine.cluster_view import ClusterView
from refjs.core.engine.connection import Connection
from refjs.core.engine.events import CheckPassword
from refjs.core.engine.flow_control import FlowControl
from refjs.core.engine.fsync_gate import FsyncGate
from refjs.core.engine.jobs import JobQueue
from refjs.core.engine.logs import Logs
from refjs.core.engine.options import BrokerOptions
from refjs.core.engine.outputs import Outputs
from refjs.core.engine.receipts import Receipts
from refjs.core.engine.router import Router
from refjs.core.engine.secrets import Secrets
from refjs.core.engine.timers import Timer, Timers
from refjs.core.engine.turn import Turn
from refjs.core.lazy_dataclass import dataclass
from refjs.core.storage.body_store import UnreadableMessage
from refjs.core.storage.disk import DiskError
from refjs.core.subject.grammar import has_wildcards, matches
from refjs.core.types.log_line import Level, LogLine
from refjs.core.types.message import MessageClock
from refjs.core.types.rng import Rng
from refjs.core.types.steps import Steps
from refjs.core.types.units import SECOND, ConnId, Nanos, Subject

if TYPE_CHECKING:
    from refjs.core.engine.observer import Change
    from refjs.core.storage.log import LogPause
    from refjs.core.storage.s2 import BlockCodec
    from refjs.core.stream.incremental_state import Discarded
    from refjs.core.stream.store import SubjectChain

_LOG_INTERVAL: Final[Nanos] = 10 * SECOND


class Worker(ABC):
    """A component that the broker runs after handling an event, if ``Engine.wake`` has scheduled the component.

    Each run of a worker does a bounded amount of work.
    """

    awake: bool = False

    @abstractmethod
    def work(self) -> None:
        """Do the pending work."""


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Hooks:
    """The callbacks through which components invoke the broker. ``broker.Broker`` provides the implementations."""

    write_logs: Callable[[], None]
    """Writes pending changes to the JetStream logs, which must happen before clients are notified of the changes."""
    lose_disk: Callable[[DiskError], None]
    """Shuts down JetStream after a failed write. After an ``UnreadableMessage``, it closes only that stream."""
    await_message: Callable[[UnreadableMessage], None]
    """Reports a failed read that has changed nothing. The stream's consumers and schedules are resumed later."""
    describe: Callable[[], str]
    """Returns the description of this server that system events include (EVT-SYS-007)."""
    connected: Callable[[Connection], None]
    """Called when a connection has joined its account."""
    disconnected: Callable[[Connection], None]
    """Called when a connection has closed. The connection's ``reason`` and ``stopped`` give the cause and time."""
    decide: Callable[[ConnId, Admitted | LoginRefused], None]
    """Receives the authentication result for a connection whose login was pending."""
    route_id: Callable[[str], int]
    """Returns the connection ID of the route to the named server, or 0 if it is unknown."""


@final
class Engine:
    """The components that all services of a broker share. ``now`` is the time of the event being handled."""

    __slots__ = (
        "_discarded",
        "_freeing",
        "_last_logged",
        "_listeners",
        "accounts",
        "audit",
        "awake",
        "backlog",
        "batch_bytes",
        "batches_open",
        "block_codec",
        "checks",
        "closed",
        "cluster_view",
        "consumer_stops",
        "crypto",
        "fast_batches_open",
        "flow",
        "hooks",
        "is_jetstream_ended",
        "lines",
        "logs",
        "message_clock",
        "now",
        "on_entry_applied",
        "options",
        "outputs",
        "paused",
        "postponed",
        "profile",
        "receipts",
        "rng",
        "router",
        "secrets",
        "shutdown_hooks",
        "timers",
        "turn",
        "zones",
    )  # fmt: skip

    def __init__(  # noqa: PLR0913, PLR0915, PLR0917 - one argument and one statement per shared component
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
        self.on_entry_applied: Callable[[Change], None] | None = None
        """Gets each log entry that a replica has applied. Only test servers and the simulator set it."""
        self.options = options
        self.turn = Turn(options.turn)
        self.outputs = Outputs(options)
        self.accounts = Accounts(options.security)
        self.crypto = crypto
        self.zones: TimeZones = OnlyUtc()
        """The time zone database for message schedules (STR-SCH-002)."""
        self.block_codec: BlockCodec | None = None
        self.profile = options.profile
        self.logs = logs
        self.cluster_view = cluster_view
        self.rng = rng
        self.secrets = Secrets(crypto, rng)
        self.now = now
        self.message_clock = MessageClock()
        self.timers = Timers()
        self.consumer_stops = JobQueue(self.timers, self.turn)
        """Stops the consumers of the streams that this server no longer leads."""
        self.paused: list[LogPause] = []
        """The pauses of the streams whose requests wait."""
        self.backlog = Backlog(
            self.timers, self._resume_backlog, self._log_loop_message_drop, 2 * options.flow.held_bytes
        )
        self.is_jetstream_ended = False
        """Whether JetStream has shut down although the options enable it."""
        self.flow = FlowControl(options, self.outputs, self.timers)
        fsyncs = FsyncGate(self.flow, options.sizes.backlog_bytes)
        self.router = Router(rng.split(), hooks.write_logs, hooks.lose_disk, self.backlog, fsyncs)
        self.receipts = Receipts(self.timers, fsyncs, self.time)
        self.closed = ClosedConnections(options.max_closed_clients)
        self.audit = ApiAudit(options, self.accounts, self.router, rng, self.time)
        self.router.describe_client = self.audit.client_json_for_peers
        self.lines: list[LogLine] = []
        """The server log lines to emit after the broker has handled the current event."""
        self.shutdown_hooks: list[Callable[[ConnId], None]] = []
        """Callbacks that run when a client disconnects."""
        self._last_logged: dict[str, Nanos] = {}
        """The time at which each rate-limited message was last logged."""
        self.checks: list[CheckPassword] = []
        """The pending password checks to emit as effects."""
        self.batches_open = 0
        """The number of open atomic batches across all streams (STR-BAT-004)."""
        self.batch_bytes = 0
        """The size of their messages."""
        self.fast_batches_open = 0
        """The number of open fast-ingest batches across all streams (STR-FST-003)."""
        self.awake: list[Worker] = []
        """The workers to run after the broker has handled the current event."""
        self.postponed: list[Worker] = []
        """The workers that wait for a later turn, because a loop of messages has used up a turn's budget."""
        self._listeners: dict[Subject, dict[Worker, None]] = {}
        self._discarded: list[Discarded[SubjectChain]] = []
        self._freeing = Timer(self._free_next_discarded_batch)

    def time(self) -> Nanos:
        """Return the time of the event that the broker is handling."""
        return self.now

    def log(self, level: Level, text: str) -> None:
        """Queue a line for the server log."""
        self.lines.append(LogLine(level, text))

    def take_log_lines(self) -> list[LogLine]:
        """Return and clear the queued log lines."""
        lines, self.lines = self.lines, []
        return lines

    def log_rate_limited(self, level: Level, text: str, about: str = "") -> None:
        """Log a message, unless a message with the same key was logged within the last ten seconds.

        The rate limiting key is ``about``, or the message text if ``about`` is empty.
        """
        last = self._last_logged.get(about or text)
        if last is None or self.now - last >= _LOG_INTERVAL:
            self._last_logged[about or text] = self.now
            self.log(level, text)

    def log_client_error(self, connection: Connection, text: str) -> None:
        """Log an error that a client caused, prefixed with the connection's label."""
        self.log(Level.ERROR, f"{connection.label} - {text}")

    def start_job(self, job: Steps[None]) -> None:
        """Run ``job`` now, and continue it in later turns if it is large. It waits for no other job."""
        JobQueue(self.timers, self.turn).run(job)

    def wake(self, worker: Worker) -> None:
        """Schedule ``worker`` to run after the broker has handled the current event."""
        if not worker.awake:
            worker.awake = True
            self.awake.append(worker)

    def _resume_backlog(self) -> None:
        self.awake += self.postponed
        self.postponed = []
        self.router.deliver_backlog()

    def _log_loop_message_drop(self) -> None:
        self.log_rate_limited(Level.WARN, "Dropping messages because too many are circulating between streams")

    def free_discarded_messages(self, discarded: Discarded[SubjectChain]) -> None:
        """Free the memory of messages that a stream has discarded, one batch per turn."""
        if not discarded.is_empty():
            self._discarded.append(discarded)
            self.timers.set_for_next_turn(self._freeing)

    def _free_next_discarded_batch(self, _now: Nanos) -> None:
        self._discarded[-1].free_batch(2 * self.turn.limits.work)
        if self._discarded[-1].is_empty():
            self._discarded.pop()
        if self._discarded:
            self.timers.set_for_next_turn(self._freeing)

    def watch_interest(self, subject: Subject, worker: Worker) -> None:
        """Schedule ``worker`` to run whenever ``subject`` gains or loses subscribers."""
        self._listeners.setdefault(subject, {})[worker] = None

    def unwatch_interest(self, subject: Subject, worker: Worker) -> None:
        """Stop scheduling ``worker`` when the subscribers of ``subject`` change."""
        workers = self._listeners[subject]
        del workers[worker]
        if not workers:
            del self._listeners[subject]

    def notify_interest_change(self, pattern: Subject) -> None:
        """Schedule the workers that are watching for subscriber changes on any subject that matches ``pattern``."""
        if pattern in self._listeners:
            for worker in self._listeners[pattern]:
                self.wake(worker)
        elif self._listeners and has_wildcards(pattern):
            for subject, workers in self._listeners.items():
                if matches(pattern, subject):
                    for worker in workers:
                        self.wake(worker)
