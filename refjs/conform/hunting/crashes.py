"""Examines the crashes of the servers of one search, and reports them."""

import time
from collections import deque
from collections.abc import Callable, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack, suppress
from functools import partial
from typing import Final, NamedTuple, final

from refjs.conform.connections.link import TargetError
from refjs.conform.hunting.cases import Need
from refjs.conform.hunting.cluster_crashes import examine_crash
from refjs.conform.hunting.comparisons import Target, is_accepting_connections
from refjs.conform.hunting.fatal import Bisection, Culprit, CulpritShrinker, KnownCrashes, count_crashes
from refjs.conform.hunting.messages import Fatal, Message, Search, Untried
from refjs.conform.hunting.on_clusters import ClusterCrashError
from refjs.conform.hunting.scheduler import Scheduler
from refjs.conform.hunting.stalls import STALLED, StalledError, has_api
from refjs.conform.owned import OwnedServer
from refjs.conform.owned.crash_logs import drop_varying_parts
from refjs.conform.traces.trace import Trace
from refjs.search.confirmation import Counts, Side

_CONTROL_CRASHES: Final = 2
_SHARE: Final = 0.15
_SECONDS_MIN: Final = 90.0
"""Finding the cause of one crash may take this fraction of the search's time, or this many seconds if that is more."""
_CLUSTER_SECONDS_MIN: Final = 150.0


def _find_failed_url(target: Target, error: TargetError) -> str:
    """Return the URL of the server that has crashed or hangs, or an empty string if both were only busy."""
    if isinstance(error, StalledError):
        return error.url
    return next((url for url in (target.url, target.control) if url and not is_accepting_connections(url)), "")


class _Crash(NamedTuple):
    """A crash of a standalone server."""

    reason: str
    log: str | None
    is_control: bool
    bisection: Bisection
    skip: Callable[[Trace], None]
    """Makes the search skip the traces that resemble a fatal one."""


class _Evidence(NamedTuple):
    """A trace that repeats a crash, its own log, and its plays on both servers if there is a control."""

    culprit: Culprit
    log: str | None
    counts: Counts | None


def _is_same_crash(one: _Crash, other: _Crash) -> bool:
    return drop_varying_parts(one.log or "") == drop_varying_parts(other.log or "")


def _collect_evidence(
    servers: Sequence[OwnedServer], crash: _Crash, find: Callable[[OwnedServer], Culprit | None]
) -> _Evidence | None:
    crashed = servers[crash.is_control]
    culprit = find(crashed)
    if culprit is None:
        return None
    side = Side.CANDIDATE if crash.is_control else Side.CONTROL
    counts = count_crashes(culprit, servers[0], servers[1], side) if servers[1:] else None
    return _Evidence(culprit, culprit.read_crash_log(crashed), counts)


@final
class CrashExaminer:
    """Finds the traces that crash a server. Each examination returns those that the search must not play again.

    If a crash needs the pauses of its trace, the examination goes on in the background, on servers of its own.
    """

    def __init__(
        self, task: Search, send: Callable[[Message], None], shrinker: CulpritShrinker, is_over: Callable[[], bool]
    ) -> None:
        self._task, self._send, self._shrinker, self._is_over = task, send, shrinker, is_over
        self._known = KnownCrashes()
        self._control_crashes = 0
        self._can_stall: bool | None = None
        self._is_closed = False
        self._pool = ThreadPoolExecutor(1)
        self._jobs: deque[tuple[_Crash, Future[_Evidence | None]]] = deque()

    @property
    def has_backlog(self) -> bool:
        """Whether a crash is being examined or shrunk in the background."""
        return bool(self._jobs) or self._shrinker.has_backlog

    def report_results(self) -> None:
        """Report what has been finished in the background since the last call."""
        while self._jobs and self._jobs[0][1].done():
            crash, future = self._jobs.popleft()
            self._conclude(crash, future.result())
        self._shrinker.report_shrunk_traces()

    def close(self) -> None:
        """Stop the work in the background, and report the remaining crashes as they are."""
        self._is_closed = True
        self._pool.shutdown()
        self.report_results()
        self._shrinker.close()

    def note_rare_crash_of_control(self, crash: ClusterCrashError) -> bool:
        """Note a crash in the control's cluster. Finding its cause takes minutes, so that waits until it recurs."""
        if not crash.is_control:
            return False
        self._control_crashes += 1
        self.report_unproven_crash(None, crash.log, is_control=True)
        return self._control_crashes <= _CONTROL_CRASHES

    def examine_cluster(self, target: Target, scheduler: Scheduler, crash: ClusterCrashError) -> list[Trace]:
        """Report the crash of a cluster's server."""
        scheduler.close()
        culprit, counts = examine_crash(target.commands, crash, self._limit_examination(_CLUSTER_SECONDS_MIN))
        if not self._task.control or (counts is not None and counts.is_proven):
            self._send(Fatal(Need.CLUSTER, str(crash), culprit, crash.log, () if culprit else crash.suspects, counts))
        else:
            self.report_unproven_crash(counts, crash.log, is_control=crash.is_control)
        if culprit is None:
            return []
        scheduler.skip_similar_to_crash(culprit)
        return [culprit]

    def examine_server(
        self,
        server: OwnedServer | None,
        control: OwnedServer | None,
        target: Target,
        scheduler: Scheduler,
        error: TargetError,
    ) -> list[Trace]:
        """Report a crash of the standalone server or the control, and start them again."""
        failed = _find_failed_url(target, error)
        if not failed:
            return []
        if server is None:
            self._send(Fatal(self._task.need, str(error), None, suspects=scheduler.running()))
            raise error
        servers, is_control = [*filter(None, (server, control))], failed != target.url
        log = STALLED if isinstance(error, StalledError) else servers[is_control].crash_log()
        crash = _Crash(str(error), log, is_control, Bisection(scheduler.running()), scheduler.skip_similar_to_crash)
        # Some of these are innocent, so the traces that resemble them are not skipped.
        culprits = self._known.find_culprits(log, scheduler.running())
        if culprits or any(_is_same_crash(crash, other) for other, _ in self._jobs):
            for each in servers:
                each.reset()
            return culprits
        return self._examine_new_crash(servers, crash)

    def _examine_new_crash(self, servers: Sequence[OwnedServer], crash: _Crash) -> list[Trace]:
        evidence, is_deferred = None, False
        try:
            for each in servers:
                each.reset()
            if self._can_stall is None:
                self._can_stall = has_api(servers[crash.is_control].target)
            bisection = crash.bisection._replace(need=self._task.need, can_stall=self._can_stall)
            crash, can_defer = crash._replace(bisection=bisection), servers[0].takes_address
            find = bisection.find_quickly if can_defer else bisection.find
            evidence = _collect_evidence(servers, crash, partial(find, is_over=self._limit_examination()))
            is_deferred = evidence is None and can_defer and crash.log not in self._known
        finally:  # The end of the search must not keep a crash from being reported.
            if is_deferred:
                self._jobs.append((crash, self._pool.submit(self._examine_slowly, crash)))
            else:
                self._conclude(crash, evidence, None if servers[0].takes_address else servers[0])
        return [] if evidence is None else [evidence.culprit.original]

    def _examine_slowly(self, crash: _Crash) -> _Evidence | None:
        task = self._task
        with suppress(TargetError), ExitStack() as stack:
            servers = [stack.enter_context(OwnedServer(task.command, task.url or None))]
            servers += [stack.enter_context(OwnedServer(task.control))] if task.control else []
            return _collect_evidence(servers, crash, partial(crash.bisection.find_slowly, is_over=self._has_ended))
        return None

    def _conclude(self, crash: _Crash, evidence: _Evidence | None, only_server: OwnedServer | None = None) -> None:
        """Report a crash once its trace is shrunk. ``only_server`` is given if no second server can run."""
        task = self._task
        if evidence is None:
            if task.control:
                self.report_unproven_crash(None, crash.log, is_control=crash.is_control)
            elif crash.log is not None and crash.log not in self._known:  # Without a log, it only failed to start.
                self._send(Fatal(task.need, crash.reason, None, crash.log, crash.bisection.suspects))
            return
        culprit, log, counts = evidence
        is_finding = counts is None or counts.is_proven
        if not is_finding:
            self.report_unproven_crash(counts, crash.log, is_control=crash.is_control)
        self._known.record(log, culprit)
        crash.skip(culprit.original)

        def report(fatal: Trace) -> None:
            crash.skip(fatal)
            found = Fatal(task.need, crash.reason, fatal, log or crash.log or "", counts=counts)
            self._send(found if is_finding else fatal)

        if only_server is not None:
            report(culprit.shrink(only_server, self._limit_examination()))
        # A crash of both servers is no finding, but only its shrunk trace tells which other traces to skip.
        elif is_finding or (log and counts and counts.candidate == counts.control):
            command, url = (task.control, "") if crash.is_control else (task.command, task.url)
            self._shrinker.start_shrinking(culprit, command, url, report)

    def report_unproven_crash(self, counts: Counts | None, log: str | None, *, is_control: bool) -> None:
        """Report a crash that was not shown to occur on only one of the two servers."""
        if counts is not None and counts.candidate == counts.control:
            self._send(Untried("The hunt skipped some traces that crash or hang both servers."))
        elif log is not None and log not in self._known:
            text = f"The {'control' if is_control else 'candidate'} crashed or hung once, and no trace repeated that."
            self._send(Untried(f"{text} {' '.join(log.splitlines()[:2])}", is_doubt=not is_control))

    def _has_ended(self) -> bool:
        return self._is_closed or self._is_over()

    def _limit_examination(self, least: float = _SECONDS_MIN) -> Callable[[], bool]:
        """Return a function that tells whether an examination is out of time. The search is paused meanwhile."""
        until = time.monotonic() + max(_SHARE * self._task.seconds, least)
        return lambda: self._has_ended() or time.monotonic() > until
