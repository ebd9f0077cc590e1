"""Implements a search process of ``refjs conform hunt``, which plays one kind of trace on one server."""

import gc
import os
import signal
import time
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, suppress
from functools import cache, partial
from itertools import islice, takewhile
from multiprocessing.connection import Connection
from typing import Final, final

from refjs.conform.connections.link import TargetError
from refjs.conform.hunting.cases import Need, Part
from refjs.conform.hunting.causes import Cause, Causes
from refjs.conform.hunting.comparisons import RESTARTING, Target
from refjs.conform.hunting.crashes import CrashExaminer
from refjs.conform.hunting.degraded import DegradedSearch, play_on_processes
from refjs.conform.hunting.fatal import CulpritShrinker
from refjs.conform.hunting.messages import Caught, Done, Message, News, Progress, Search, Stopped, Untried
from refjs.conform.hunting.on_clusters import ClusterCrashError
from refjs.conform.hunting.pacing import Pacer
from refjs.conform.hunting.scheduler import Scheduler
from refjs.conform.hunting.supply import Supply
from refjs.conform.hunting.triage import Dropped, Triage
from refjs.conform.owned import OwnedServer, setups
from refjs.conform.running.shared_server import delete_own_streams
from refjs.conform.traces.builder import Case
from refjs.conform.traces.run import TraceDeviation
from refjs.conform.traces.setup import Setup
from refjs.conform.traces.stored import read_corpus
from refjs.conform.traces.trace import Trace
from refjs.core.types.release_behaviour import profile
from refjs.search.workers import POLL_SECONDS
from refjs.support.internal_error import InternalError
from refjs.support.processes import supervisor

_ERRORS: Final = 20
"""A search gives up after this number of internal errors."""
_FAILED_STARTS: Final = 3
"""A search gives up sooner if none of its clusters has ever formed."""
_RESERVE: Final = 0.2
"""The fraction of its time that a short search reserves for confirming and shrinking its last differences."""
_RESERVE_SECONDS: Final = 60.0
_SLOW_RESERVE_SECONDS: Final = 120.0
"""The number of seconds that a search of medium length reserves instead, with quick plays and with slow ones."""
_RESERVE_IF_LONG: Final = 0.06
"""The fraction that a long search reserves. Shrinking a trace with restarts can take minutes."""
_DEGRADED_AT_ONCE: Final = 4
"""The number of rounds on degraded clusters that run at once. They mostly wait for timeouts."""
_DEGRADED_RESERVE: Final = 0.4
"""The fraction of that search's time in which it only confirms differences. Each needs seven more rounds."""
_TIMED_AT_FIRST: Final = 64
"""The number of timed traces that start together. A random trace waits for much longer than a generated case."""
_GAVE_WAY: Final = "Simpler bugs left no time for some of the slower traces. Fix those bugs, or raise --budget."
_YOUNG_OBJECTS: Final = 50_000
"""The garbage collector's first threshold. A play creates thousands of objects, and most of them die with it."""


def search(task: Search, out: Connection) -> None:
    """Search for bugs, and send the results to the parent process through the pipe ``out``.

    The parent sends back the shrunk differences and the crashing traces of the other searches, and their progress.
    """

    def receive() -> Iterator[News]:
        with suppress(EOFError, OSError):
            while out.poll():
                yield out.recv()

    if supervisor.has_process_groups():
        os.setsid()  # Linux shares the CPU equally between sessions, and each server has its own.
    gc.set_threshold(_YOUNG_OBJECTS)
    try:
        Searcher(task, out.send, receive).run()
    finally:  # The end of a search cuts its last traces short.
        signal.signal(signal.SIGTERM, signal.SIG_IGN)
        delete_own_streams([] if task.command else [task.url])


def _choose_reserve(task: Search) -> float:
    """Return the number of seconds at the end of a search in which it starts no new trace."""
    seconds = _RESERVE_SECONDS if task.need is Need.NOTHING else _SLOW_RESERVE_SECONDS
    return min(_RESERVE * task.seconds, max(seconds, _RESERVE_IF_LONG * task.seconds))


@final
class Searcher:
    """The state of one search. Every result is passed to ``send``, and the last one is always ``Done``."""

    def __init__(
        self,
        task: Search,
        send: Callable[[Message], None],
        receive: Callable[[], Iterable[News]] = tuple,
    ) -> None:
        self._receive = receive
        self._task = task
        self._send = send
        self._parent = os.getppid()
        self._began = time.monotonic()
        self._causes = Causes()
        self._shrinker = CulpritShrinker(self._is_timed_out_or_orphaned)
        self._crashes = CrashExaminer(task, send, self._shrinker, self._is_timed_out_or_orphaned)
        self._unsupported: list[frozenset[str]] = []
        self._errors = 0
        self._done = Done(task.need, 0, (), 0, task.part)
        self._control: OwnedServer | None = None
        self._is_examining = False
        self._shared: set[str] = set()
        """The ignored fields and statuses that the other searches already know about."""
        self._avoided: set[str] = set()
        self._pacer = Pacer(task)

    def run(self) -> None:
        """Search until the time is up."""
        task = self._task
        try:
            with ExitStack() as stack:
                server = None
                if task.command and task.need is not Need.CLUSTER:
                    server = stack.enter_context(OwnedServer(task.command, task.url or None))
                    self._control = stack.enter_context(OwnedServer(task.control)) if task.control else None
                if task.part is Part.DEGRADED:
                    self._search_degraded_clusters()
                else:
                    self._run_search(server)
        except TargetError as error:
            self._send(Stopped(task.need, str(error)))
        except Exception as error:  # noqa: BLE001 (the parent reports it)
            self._send_error_to_parent(error)
        finally:  # This also runs if the parent terminates the search.
            causes = self._causes
            if self._pacer.gives_way() and not self._done.examined:
                self._send(Untried(_GAVE_WAY))
            done = self._done._replace(explains=tuple(cause.explains for cause in causes), unexamined=causes.unexamined)
            self._send(done._replace(passed=frozenset(causes.passed), cpu_seconds=time.process_time()))

    def _is_timed_out_or_orphaned(self) -> bool:
        end = self._began + self._task.seconds + self._task.overtime
        return time.monotonic() > end or os.getppid() != self._parent

    def _wants_new_traces(self, reserve: float) -> bool:
        return time.monotonic() <= self._began + self._task.seconds - reserve and not self._is_timed_out_or_orphaned()

    def _report_progress(self, *, is_examining: bool, differing: Iterable[str] = ()) -> None:
        progress = Progress(is_examining, frozenset(self._causes.passed - self._shared), frozenset(differing))
        if self._task.need is Need.NOTHING and progress != Progress(self._is_examining):
            self._is_examining = is_examining
            self._shared |= progress.passed
            self._send(progress)

    def _receive_bugs(self) -> Iterator[TraceDeviation | Trace]:
        """Take in the progress of the other searches, and yield the differences and crashes that they have found."""
        for each in self._receive():
            if isinstance(each, Progress):
                self._pacer.note_progress(is_examining=each.is_examining)
                self._causes.passed |= each.passed
                self._shared |= each.passed
                self._avoided |= each.differing
            else:
                yield each

    def _make_target(self, server: OwnedServer | None) -> Target:
        task, control = self._task, self._control.target if self._control else ""
        url = server.target if server else task.url
        target = Target(url, profile(task.release), strict=task.strict, control=control)
        if task.need is Need.CLUSTER:
            return target._replace(commands=[*filter(None, (task.command, task.control))])
        if server is None or task.need is not Need.RESTARTS:
            return target
        return target.with_owned_server(*filter(None, (server, self._control)))._replace(factors=RESTARTING)

    def _search_degraded_clusters(self) -> None:
        task = self._task
        candidate, control = (partial(play_on_processes, each) for each in (task.command, task.control))
        rounds = DegradedSearch(candidate, control, task.seed, self._send)
        wants_new = partial(self._wants_new_traces, _DEGRADED_RESERVE * task.seconds)

        def must_wait(running: int) -> bool:
            """Play one round at a time while the other searches need the machine."""
            deque(self._receive_bugs(), maxlen=0)
            is_sharing = task.cores is not None and self._wants_new_traces(0)
            return (is_sharing and running > 0) or (wants_new() and self._pacer.gives_way())

        try:
            rounds.run(
                _DEGRADED_AT_ONCE,
                wants_new,
                self._is_timed_out_or_orphaned,
                must_wait,
            )
        finally:
            for counts, log in rounds.unproven_crashes:
                self._crashes.report_unproven_crash(counts, log, is_control=False)
            done = self._done._replace(played=rounds.played, examined=rounds.examined, random=rounds.examined)
            self._done = done._replace(unconfirmed=rounds.unconfirmed, dropped={Dropped.CHANCE: rounds.dropped})

    def _run_search(self, server: OwnedServer | None) -> None:
        task, target = self._task, self._make_target(server)
        is_supported = cache(partial(self._check_and_report_setup, server))
        drawn = Supply(
            task.need,
            task.seed,
            target.profile,
            task.part,
            selection=task.selection,
            is_supported=is_supported,
            corpus=islice(read_corpus(), task.shard, None, task.shards),
            avoided=self._avoided,
        )
        target = target._replace(expect=drawn.expect, at_first=_TIMED_AT_FIRST, passed=self._causes.passed)
        scheduler = target.make_scheduler(task.need)
        triage = Triage(scheduler, self._causes, self._send_deviation_to_parent, task.need)
        reserve = _choose_reserve(task)
        cases = takewhile(lambda _: self._wants_new_traces(reserve), drawn)

        def listen() -> bool:
            """Take in what the other searches have found, and return whether the time is up."""
            for each in self._receive_bugs():
                if isinstance(each, Trace):
                    scheduler.skip_similar_to_crash(each)
                    self._shrinker.skip_similar_culprits(each)
                else:
                    triage.record_other_search_deviation(each)
            self._crashes.report_results()
            differing, triage.differing = triage.differing, []
            self._report_progress(is_examining=triage.has_backlog or self._crashes.has_backlog, differing=differing)
            return self._is_timed_out_or_orphaned()

        def must_wait() -> bool:
            return self._wants_new_traces(reserve) and self._pacer.must_wait(triage.examined)

        def play_cases() -> None:
            scheduler.run(map(triage.play_confirm_and_shrink, cases), listen, must_wait)
            while (again := triage.take_undecided_cases()) and not listen():
                scheduler.run(again, listen)
            while self._crashes.has_backlog and not listen():
                time.sleep(POLL_SECONDS)

        try:
            self._play_and_recover(play_cases, server, target, scheduler)
            scheduler.close()
        finally:
            counts = {"played": scheduler.played, "examined": triage.examined, "random": triage.random}
            counts |= {
                "abandoned": scheduler.abandoned,
                "unconfirmed": triage.unconfirmed_count + scheduler.awaiting_control,
            }
            self._done = self._done._replace(dropped=triage.dropped, **counts)  # type: ignore[arg-type]
            triage.report_unshrunk_deviations()
            self._crashes.close()
            if task.need is Need.CLUSTER:  # The comparison owns the servers.
                scheduler.close()

    def _play_and_recover(
        self, play_cases: Callable[[], None], server: OwnedServer | None, target: Target, scheduler: Scheduler
    ) -> None:
        """Call ``play_cases`` until it returns, and continue after a crash of a server or an internal error."""
        while not self._is_timed_out_or_orphaned() and self._errors < _ERRORS:
            fatal, repeats = list[Trace](), False
            try:
                play_cases()
                break
            except ClusterCrashError as crash:
                if not (repeats := self._crashes.note_rare_crash_of_control(crash)):
                    fatal = self._crashes.examine_cluster(target, scheduler, crash)
            except TargetError as error:
                self._report_progress(is_examining=True)
                if target.commands:
                    self._count_failed_start(scheduler, error)
                    repeats = True
                else:
                    fatal = self._crashes.examine_server(server, self._control, target, scheduler, error)
            except Exception as error:  # noqa: BLE001 (only the running traces are lost)
                self._send_error_to_parent(error)
            scheduler.recover(target.comparison(self._task.need), fatal, repeats=repeats)

    def _check_and_report_setup(self, server: OwnedServer | None, setup: Setup) -> bool:
        """Return whether the servers can have a set-up. If not, report that kind of set-up as not tried."""
        kinds = frozenset(setup.used_setting_kinds())
        # One failure rules out a kind of set-up, because a server that does not start may take long to fail.
        if any(each <= kinds for each in self._unsupported):
            return False
        if reason := self._find_setup_obstacle(server, setup):
            self._unsupported.append(kinds)
            self._send(Untried(f"The hunt played no trace with {' and '.join(setup.used_setting_kinds())}. {reason}"))
        return not reason

    def _find_setup_obstacle(self, server: OwnedServer | None, setup: Setup) -> str:
        """Return why the server or the control cannot have a set-up, or an empty string."""
        if server is None:
            return "They need --start."
        reasons = (setups.unsupported_setup_reason(each, setup) for each in filter(None, (server, self._control)))
        return next(filter(None, reasons), "")

    def _count_failed_start(self, scheduler: Scheduler, error: TargetError) -> None:
        """Note that a cluster has not formed or recovered, although no server has crashed. No trace is to blame."""
        self._errors += 1
        if self._errors >= (_ERRORS if scheduler.played else _FAILED_STARTS):
            raise error

    def _send_deviation_to_parent(self, cause: Cause, case: Case) -> None:
        self._send(Caught(self._task.need, cause.deviation, case, cause.minimal))

    def _send_error_to_parent(self, error: Exception) -> None:
        self._errors += 1
        self._send(InternalError.of(f"searching {self._task.need.description}", error))
