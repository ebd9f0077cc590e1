"""Finds the trace that crashed a server, by bisecting the traces that were running, and shrinks it."""

from bisect import bisect_left
from collections import deque
from collections.abc import Callable, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing, suppress
from functools import partial
from typing import Final, NamedTuple, final

from msgspec.structs import replace

from refjs.conform.connections.link import TargetError
from refjs.conform.hunting.cases import Need, restart_or_timing_requirement
from refjs.conform.hunting.comparisons import UNSTRETCHED, Target, play_without_comparing, require_server_responsive
from refjs.conform.hunting.scheduler import Batch, Task
from refjs.conform.hunting.shrink import shrink_while_failing
from refjs.conform.hunting.stalls import IDLE_TIMEOUT, STALLED, StalledError, require_api_responsive
from refjs.conform.hunting.symptoms import features_of_steps
from refjs.conform.owned import OwnedServer
from refjs.conform.owned.crash_logs import extract_stack_trace
from refjs.conform.traces.trace import Restart, Trace, is_server_config_step
from refjs.search.confirmation import Counts, Side

_PACE: Final = 3
_SETTLE: Final = 40
"""The ms between the steps of a hurried trace, and after its last step."""
_CULPRITS_SHARE: Final = 0.25


_Play = Callable[[Target, Sequence[Trace]], object]


class Culprit(NamedTuple):
    """A trace that crashes or hangs a server on its own, if it is played with ``play``."""

    trace: Trace
    play: _Play
    original: Trace
    """The same trace with its pauses and restarts."""

    def shrink(self, server: OwnedServer, is_over: Callable[[], bool]) -> Trace:
        """Return the smallest form of the trace that is found before ``is_over``."""
        return shrink_while_failing(
            self.trace, lambda trace: not is_over() and _play_and_detect_crash(server, self.play, [trace])
        )

    def read_crash_log(self, server: OwnedServer) -> str | None:
        """Play the trace, and return the output of its own crash. Another trace may have caused the first one."""
        log = None
        with suppress(TargetError):
            try:
                self.play(_make_target(server), [self.trace])
            except StalledError:
                log = STALLED
        log = log or server.crash_log()
        server.reset()
        return log


def count_crashes(culprit: Culprit, candidate: OwnedServer, control: OwnedServer, side: Side) -> Counts:
    """Play a trace that has crashed one server on both in rounds. ``side`` is the server that did not crash."""
    is_fix, servers = side is Side.CANDIDATE, (candidate, control)
    return Counts(side, 0, 0, 0).play_until_decided(
        lambda: [_play_and_detect_crash(each, culprit.play, [culprit.trace]) != is_fix for each in servers]
    )


class Bisection(NamedTuple):
    """The search for a trace that crashes or hangs a server. The server is running after each method."""

    suspects: Sequence[Trace]
    need: Need | None = None
    """The kind of search during which the server crashed."""
    can_stall: bool = False
    """Whether the server has an API, so that a trace is also fatal if it stalls that API."""

    def find_quickly(self, server: OwnedServer, is_over: Callable[[], bool]) -> Culprit | None:
        """Try the traces without their pauses and restarts, because most crashes need neither."""
        hurried = [_drop_restarts_and_pauses(each) for each in self.suspects]
        return self._find(server, is_over, hurried, partial(play_without_comparing, timeouts=0))

    def find_slowly(self, server: OwnedServer, is_over: Callable[[], bool]) -> Culprit | None:
        """Try the traces as they are, which can take a minute."""
        return self._find(server, is_over, self.suspects, partial(play_ignoring_differences, need=self.need))

    def find(self, server: OwnedServer, is_over: Callable[[], bool]) -> Culprit | None:
        """Try both ways."""
        return self.find_quickly(server, is_over) or self.find_slowly(server, is_over)

    def _find(
        self, server: OwnedServer, is_over: Callable[[], bool], traces: Sequence[Trace], play: _Play
    ) -> Culprit | None:
        play = partial(_play_and_probe_api, play) if self.can_stall else play

        def crashes(some: Sequence[Trace]) -> bool:
            return not is_over() and _play_and_detect_crash(server, play, some)

        server.reset()
        found = bisect_to_fatal_trace(traces, crashes)
        return found and Culprit(cut_after_fatal_step(found, crashes), play, self.suspects[traces.index(found)])


@final
class KnownCrashes:
    """The fatal steps of the crashes that have been examined, by their stack traces.

    One bug can be reached in many ways. An examination takes seconds, in which the search stands still.
    """

    def __init__(self) -> None:
        self._fatal_steps: dict[str, list[frozenset[str]]] = {}

    def record(self, log: str | None, culprit: Culprit) -> None:
        """Remember that the last step of ``culprit`` causes the crash in ``log``."""
        if stack := extract_stack_trace(log or ""):
            self._fatal_steps.setdefault(stack, []).append(features_of_steps(culprit.trace.steps[-1:]))

    def __contains__(self, log: str | None) -> bool:
        return extract_stack_trace(log or "") in self._fatal_steps

    def find_culprits(self, log: str | None, suspects: Sequence[Trace]) -> list[Trace]:
        """Return the suspects with a step that has caused this crash before, unless such steps are common."""
        known = self._fatal_steps.get(extract_stack_trace(log or ""), ())
        culprits = [
            trace
            for trace in suspects
            if any(fatal <= features_of_steps([step]) for fatal in known for step in trace.steps)
        ]
        return culprits if len(culprits) <= max(_CULPRITS_SHARE * len(suspects), 1) else []


@final
class CulpritShrinker:
    """Shrinks culprits one at a time on a server of its own. That takes many restarts, and the search goes on."""

    def __init__(self, is_over: Callable[[], bool]) -> None:
        self._is_over = is_over
        self._is_closed = False
        self._pool = ThreadPoolExecutor(1)
        self._jobs: deque[tuple[Future[Trace | None], Callable[[Trace], None]]] = deque()
        self._known: list[frozenset[str]] = []

    @property
    def has_backlog(self) -> bool:
        """Whether a culprit has not been reported yet."""
        return bool(self._jobs)

    def start_shrinking(self, culprit: Culprit, command: str, url: str, report: Callable[[Trace], None]) -> None:
        """Shrink ``culprit`` on a server of ``command``. ``report_shrunk_traces`` passes the result to ``report``."""
        self._jobs.append((self._pool.submit(self._shrink_fatal_trace, culprit, command, url), report))

    def skip_similar_culprits(self, fatal: Trace) -> None:
        """Do not shrink or report the culprits that have all features of the shrunk trace ``fatal``."""
        self._known.append(features_of_steps(fatal.steps))

    def _shrink_fatal_trace(self, culprit: Culprit, command: str, url: str) -> Trace | None:
        if any(map(features_of_steps(culprit.trace.steps).issuperset, self._known)):
            return None
        with suppress(TargetError), OwnedServer(command, url or None) as server:
            small = culprit.shrink(server, lambda: self._is_closed or self._is_over())
            self.skip_similar_culprits(small)
            return small
        return culprit.trace

    def report_shrunk_traces(self) -> None:
        """Report the traces that have been shrunk since the last call."""
        while self._jobs and self._jobs[0][0].done():
            future, report = self._jobs.popleft()
            if (small := future.result()) is not None:
                report(small)

    def close(self) -> None:
        """Stop shrinking, and report the remaining culprits as they are."""
        self._is_closed = True
        self._pool.shutdown()
        self.report_shrunk_traces()


def _make_target(server: OwnedServer) -> Target:
    return Target(server.target, stall_timeout=IDLE_TIMEOUT).with_owned_server(server)


def _play_and_probe_api(play: _Play, target: Target, traces: Sequence[Trace]) -> None:
    play(target, traces)
    require_api_responsive(target.url, target.stall_timeout)


def _drop_restarts_and_pauses(trace: Trace) -> Trace:
    kept = [step for step in trace.steps if is_server_config_step(step) or not isinstance(step, Restart)]
    steps = [replace(step, at=_PACE * position) for position, step in enumerate(kept)]
    return Trace(steps=steps, end=_PACE * len(steps) + _SETTLE)


def bisect_to_fatal_trace(suspects: Sequence[Trace], crashes: Callable[[Sequence[Trace]], bool]) -> Trace | None:
    """Return a suspect that crashes the server on its own."""
    while len(suspects) > 1:
        half = len(suspects) // 2
        suspects = suspects[:half] if crashes(suspects[:half]) else suspects[half:]
    return suspects[0] if suspects and crashes(suspects) else None


def cut_after_fatal_step(trace: Trace, crashes: Callable[[Sequence[Trace]], bool]) -> Trace:
    """Return the shortest beginning of ``trace`` that crashes the server.

    A report blames the last step, also if there is no time to shrink the trace.
    """

    def cut(length: int) -> Trace:
        return Trace(steps=trace.steps[:length], end=trace.steps[length].at + _SETTLE)

    length = bisect_left(range(len(trace.steps)), x=True, lo=1, key=lambda each: crashes([cut(each)]))
    return cut(length) if length < len(trace.steps) else trace


def play_ignoring_differences(target: Target, traces: Sequence[Trace], need: Need | None = None) -> None:
    """Play ``traces`` concurrently and ignore any differences. Raise ``TargetError`` if the server fails meanwhile.

    With ``Need.NOTHING``, the traces run in lockstep as they did during the search, even if they contain pauses.
    """

    def play_once() -> Task[None]:
        yield Batch(traces)

    target = target._replace(factors=UNSTRETCHED, at_first=len(traces))
    if need is not Need.NOTHING:
        need = max(map(restart_or_timing_requirement, traces), key=list(Need).index)
    with closing(target.make_scheduler(need)) as scheduler:
        scheduler.run(iter([play_once()]))


def _play_and_detect_crash(server: OwnedServer, play: _Play, traces: Sequence[Trace]) -> bool:
    """Play ``traces`` and return whether the server crashed or hung. A failed server starts again empty."""
    try:
        play(_make_target(server), traces)
        require_server_responsive(server.target)
    except TargetError:
        server.reset()
        return True
    return False
