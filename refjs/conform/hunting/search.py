"""Implements a search process of ``refjs conform hunt``, which plays one kind of trace on one server."""

from __future__ import annotations

import os
import signal
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, suppress
from functools import cache, partial
from itertools import takewhile
from multiprocessing.connection import Connection
from typing import Final, NamedTuple, final

from refjs.conform.connections.link import TargetError
from refjs.conform.deviation import Deviation
from refjs.conform.hunting.cases import Need, Part
from refjs.conform.hunting.causes import Cause, Causes
from refjs.conform.hunting.cluster_crashes import examine_crash
from refjs.conform.hunting.comparisons import RESTARTING, Target, is_accepting_connections
from refjs.conform.hunting.degraded import DegradedSearch, play_on_processes
from refjs.conform.hunting.fatal import CulpritShrinker, count_crashes, find_fatal_trace
from refjs.conform.hunting.on_clusters import ClusterCrashError
from refjs.conform.hunting.scheduler import Scheduler
from refjs.conform.hunting.supply import Supply
from refjs.conform.hunting.triage import Dropped, Triage
from refjs.conform.owned import OwnedServer, setups
from refjs.conform.running.selection import Selection
from refjs.conform.running.shared_server import delete_own_streams
from refjs.conform.traces.builder import Case
from refjs.conform.traces.run import TraceDeviation
from refjs.conform.traces.setup import Setup
from refjs.conform.traces.trace import Trace
from refjs.core.types.profile import profile
from refjs.search.confirmation import Counts, Side
from refjs.support.internal_error import InternalError

_ERRORS: Final = 20
"""A search gives up after this number of internal errors."""
_CONTROL_CRASHES: Final = 2
_FAILED_STARTS: Final = 3
"""A search gives up sooner if none of its clusters has ever formed."""
_RESERVE: Final = 0.2
"""The fraction of its time that a short search reserves for confirming and shrinking its last differences."""
_RESERVE_SECONDS: Final = 60.0
_SLOW_RESERVE_SECONDS: Final = 120.0
"""The number of seconds that a search of medium length reserves instead, with quick plays and with slow ones."""
_RESERVE_IF_LONG: Final = 0.06
"""The fraction that a long search reserves. Shrinking a trace with restarts can take minutes."""
_CRASH_SHARE: Final = 0.15
_CRASH_SECONDS_MIN: Final = 90.0
"""Finding the cause of one crash may take this fraction of the search's time, or this many seconds if that is more."""
_CLUSTER_CRASH_SECONDS_MIN: Final = 150.0
_DEGRADED_AT_ONCE: Final = 4
"""The number of rounds on degraded clusters that run at once. They mostly wait for timeouts."""
_DEGRADED_RESERVE: Final = 0.4
"""The fraction of that search's time in which it only confirms differences. Each needs seven more rounds."""
_TIMED_AT_FIRST: Final = 64
"""The number of timed traces that start together. A random trace waits for much longer than a generated case."""
_HEAD_START: Final = 10.0
"""The CPU seconds that do not count towards a search's share. It needs several to start its first batch."""


class Search(NamedTuple):
    """The parameters of a search process, including the expected nats-server release and the time limit.

    If ``command`` is set, the search process starts its own server with that command. If ``command`` is empty, the
    search process connects to ``url``.
    """

    need: Need
    url: str
    command: str
    release: str
    seed: int
    seconds: float
    selection: Selection = Selection()
    strict: bool = False
    part: Part = Part.ALL
    cores: float = 1.0
    """The share of a core above which the search starts no new traces."""
    control: str = ""
    """The command that starts the control, or an empty string if the server is compared with refjs."""
    overtime: float = 0.0
    """The seconds after ``seconds`` in which the search still decides its differences, unless the parent stops it."""


class Caught(NamedTuple):
    """A message that reports a new difference and the case that showed it. ``minimal`` is set if it was shrunk."""

    need: Need
    deviation: TraceDeviation
    case: Case
    minimal: bool


class Fatal(NamedTuple):
    """A message that reports a crash or hang. ``trace`` is None if the trace that caused it is unknown."""

    need: Need
    reason: str
    trace: Trace | None
    log: str = ""
    suspects: Sequence[Trace] = ()
    """The traces that were running, if ``trace`` is None."""
    counts: Counts | None = None
    """The plays on both servers. In a probable fix, it is the control that has crashed."""


class Stopped(NamedTuple):
    """A message that reports that a search cannot continue, for example because its server does not start."""

    need: Need
    reason: str


class Untried(NamedTuple):
    """A message that says what was not examined, and why."""

    text: str
    is_doubt: bool = False
    """Whether the hunt cannot pass because of this."""


class Done(NamedTuple):
    """The final message of a search."""

    need: Need
    played: int
    explains: tuple[int, ...]
    """For each ``Caught`` message in order, the number of traces that showed the same difference."""
    unexamined: int
    """The number of differences that were neither reported nor attributed to a reported one."""
    part: Part = Part.ALL
    unconfirmed: int = 0
    """The number of differences that there was no time to confirm."""
    dropped: Mapping[Dropped, int] = {}
    """The number of other differences that were not reported, by reason."""
    random: int = 0
    """The number of random traces that were examined."""
    examined: int = 0
    abandoned: int = 0
    passed: frozenset[str] = frozenset()
    """The response fields whose differences the search looked past."""
    cpu_seconds: float = 0.0
    """The CPU time that the search process has used. The servers under test are not included."""


Message = Caught | Deviation | Fatal | Stopped | Untried | Done | InternalError


def search(task: Search, out: Connection) -> None:
    """Search for bugs, and send the results to the parent process through the pipe ``out``.

    The parent sends back the shrunk differences and the crashing traces of the other searches.
    """

    def receive() -> Iterator[TraceDeviation | Trace]:
        with suppress(EOFError, OSError):
            while out.poll():
                yield out.recv()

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
        receive: Callable[[], Iterable[TraceDeviation | Trace]] = tuple,
    ) -> None:
        self._receive = receive
        self._task = task
        self._send = send
        self._parent = os.getppid()
        self._began = time.monotonic()
        self._causes = Causes()
        self._shrinker = CulpritShrinker(self._is_timed_out_or_orphaned)
        self._unsupported: list[frozenset[str]] = []
        self._errors = self._control_crashes = 0
        self._done = Done(task.need, 0, (), 0, task.part)
        self._control: OwnedServer | None = None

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
            done = self._done._replace(explains=tuple(cause.explains for cause in causes), unexamined=causes.unexamined)
            self._send(done._replace(passed=frozenset(causes.passed), cpu_seconds=time.process_time()))

    def _is_timed_out_or_orphaned(self) -> bool:
        end = self._began + self._task.seconds + self._task.overtime
        return time.monotonic() > end or os.getppid() != self._parent

    def _wants_new_traces(self, reserve: float) -> bool:
        return time.monotonic() <= self._began + self._task.seconds - reserve and not self._is_timed_out_or_orphaned()

    def _has_used_cpu_share(self) -> bool:
        allowed = self._task.cores * (time.monotonic() - self._began) + _HEAD_START
        return self._task.cores < 1 and time.process_time() > allowed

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
        try:
            rounds.run(
                _DEGRADED_AT_ONCE if task.cores >= 1 else 1,
                partial(self._wants_new_traces, _DEGRADED_RESERVE * task.seconds),
                self._is_timed_out_or_orphaned,
            )
        finally:
            for counts, log in rounds.unproven_crashes:
                self._report_unproven_crash(counts, log, is_control=False)
            done = self._done._replace(played=rounds.played, examined=rounds.examined, random=rounds.examined)
            self._done = done._replace(unconfirmed=rounds.unconfirmed, dropped={Dropped.CHANCE: rounds.dropped})

    def _run_search(self, server: OwnedServer | None) -> None:
        task, target = self._task, self._make_target(server)
        is_supported = cache(partial(self._check_and_report_setup, server))
        drawn = Supply(
            task.need, task.seed, target.profile, task.part, selection=task.selection, is_supported=is_supported
        )
        target = target._replace(expect=drawn.expect, at_first=_TIMED_AT_FIRST, passed=self._causes.passed)
        scheduler = target.make_scheduler(task.need)
        triage = Triage(scheduler, self._causes, self._send_deviation_to_parent)
        reserve = _choose_reserve(task)
        cases = takewhile(lambda _: self._wants_new_traces(reserve), drawn)

        def listen() -> bool:
            """Take in what the other searches have found, and return whether the time is up."""
            for each in self._receive():
                if isinstance(each, Trace):
                    scheduler.skip_similar_to_crash(each)
                    self._shrinker.skip_similar_culprits(each)
                else:
                    triage.record_other_search_deviation(each)
            self._shrinker.report_shrunk_traces()
            return self._is_timed_out_or_orphaned()

        def play_cases() -> None:
            scheduler.run(map(triage.play_confirm_and_shrink, cases), listen, self._has_used_cpu_share)
            while (again := triage.take_undecided_cases()) and not listen():
                scheduler.run(again, listen)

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
            self._shrinker.close()
            if task.need is Need.CLUSTER:  # The comparison owns the servers.
                scheduler.close()

    def _play_and_recover(
        self, play_cases: Callable[[], None], server: OwnedServer | None, target: Target, scheduler: Scheduler
    ) -> None:
        """Call ``play_cases`` until it returns, and continue after a crash of a server or an internal error."""
        while not self._is_timed_out_or_orphaned() and self._errors < _ERRORS:
            fatal, repeats = None, False
            try:
                play_cases()
                break
            except TargetError as error:
                repeats = self._is_rare_crash_of_control(error)
                fatal = None if repeats else self._examine_failed_server(server, target, scheduler, error)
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

    def _is_rare_crash_of_control(self, error: TargetError) -> bool:
        """Note a crash in the control's cluster. Finding its cause takes minutes, so that waits until it recurs."""
        if not isinstance(error, ClusterCrashError) or not error.is_control:
            return False
        self._control_crashes += 1
        self._report_unproven_crash(None, error.log, is_control=True)
        return self._control_crashes <= _CONTROL_CRASHES

    def _examine_failed_server(
        self, server: OwnedServer | None, target: Target, scheduler: Scheduler, error: TargetError
    ) -> Trace | None:
        """Report a crash of the server or the control, and return the trace that causes it, if one is found."""
        if isinstance(error, ClusterCrashError):
            scheduler.close()
            return self._examine_crashed_cluster(target, error)
        if target.commands:  # No server has crashed, but a cluster has not formed or recovered. New ones take over.
            self._errors += 1
            if self._errors >= (_ERRORS if scheduler.played else _FAILED_STARTS):
                raise error
            return None
        is_alive = is_accepting_connections(target.url)
        if server is None or self._control is None:
            if self._control is not None and not self._control.answers():
                self._control.reset()
            return None if is_alive else self._report_crash_and_find_trace(server, scheduler, error)
        if is_alive and is_accepting_connections(target.control):
            return None
        crashed, side = (self._control, Side.CANDIDATE) if is_alive else (server, Side.CONTROL)
        log, is_over = crashed.crash_log(), self._limit_crash_search()
        culprit = find_fatal_trace(crashed, scheduler.running(), is_over)
        for each in (server, self._control):
            each.reset()
        counts = None if culprit is None else count_crashes(culprit, server, self._control, side)
        if culprit is not None and counts is not None and counts.is_proven:
            task, log = self._task, culprit.read_crash_log(crashed) or log or ""

            def report(fatal: Trace) -> None:
                scheduler.skip_similar_to_crash(fatal)
                self._send(Fatal(task.need, str(error), fatal, log or "", counts=counts))

            command, url = (task.control, "") if counts.is_fix else (task.command, task.url)
            self._shrinker.start_shrinking(culprit, command, url, report)
        else:
            self._report_unproven_crash(counts, log, is_control=is_alive)
        return culprit and culprit.original

    def _examine_crashed_cluster(self, target: Target, crash: ClusterCrashError) -> Trace | None:
        """Report the crash of a cluster's server, and return the trace that causes it, if one is found."""
        culprit, counts = examine_crash(target.commands, crash, self._limit_crash_search(_CLUSTER_CRASH_SECONDS_MIN))
        if not self._task.control or (counts is not None and counts.is_proven):
            self._send(Fatal(Need.CLUSTER, str(crash), culprit, crash.log, () if culprit else crash.suspects, counts))
        else:
            self._report_unproven_crash(counts, crash.log, is_control=crash.is_control)
        return culprit

    def _report_unproven_crash(self, counts: Counts | None, log: str | None, *, is_control: bool) -> None:
        if counts is not None and counts.candidate == counts.control:
            self._send(Untried("The hunt skipped some traces that crash or hang both servers."))
        elif log is not None:
            text = f"The {'control' if is_control else 'candidate'} crashed or hung once, and no trace repeated that."
            self._send(Untried(f"{text} {' '.join(log.splitlines()[:2])}", is_doubt=not is_control))

    def _limit_crash_search(self, least: float = _CRASH_SECONDS_MIN) -> Callable[[], bool]:
        """Return a function that tells when the search for the cause of a crash must end."""
        until = time.monotonic() + max(_CRASH_SHARE * self._task.seconds, least)
        return lambda: self._is_timed_out_or_orphaned() or time.monotonic() > until

    def _report_crash_and_find_trace(
        self, server: OwnedServer | None, scheduler: Scheduler, error: TargetError
    ) -> Trace | None:
        """Report that the server is down, and return the trace that crashes it, if one is found."""
        need, running = self._task.need, scheduler.running()
        if server is None:
            self._send(Fatal(need, str(error), None, suspects=running))
            raise error
        log, culprit, is_over = server.crash_log(), None, self._limit_crash_search()

        def report(fatal: Trace) -> None:
            scheduler.skip_similar_to_crash(fatal)
            self._send(Fatal(need, str(error), fatal, log or ""))

        try:
            culprit = find_fatal_trace(server, running, is_over)
        finally:
            # A server that merely failed to start once, for example because its port was taken, has not crashed.
            if culprit is None and log is not None:
                self._send(Fatal(need, str(error), None, log, running))
        if culprit is None:
            return None
        log = culprit.read_crash_log(server) or log
        if server.takes_address:
            self._shrinker.start_shrinking(culprit, self._task.command, self._task.url, report)
        else:  # The start command can run only one server at a time.
            report(culprit.shrink(server, is_over))
        return culprit.original

    def _send_deviation_to_parent(self, cause: Cause, case: Case) -> None:
        self._send(Caught(self._task.need, cause.deviation, case, cause.minimal))

    def _send_error_to_parent(self, error: Exception) -> None:
        self._errors += 1
        self._send(InternalError.of(f"searching {self._task.need.description}", error))
