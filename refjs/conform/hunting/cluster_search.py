"""Implements the search of a hunt that operates whole clusters, and the reproduction of its findings.

A cluster mostly waits for elections, so one process plays several traces at once, each on its own servers.
"""

from __future__ import annotations

import os
import signal
import sys
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from functools import partial
from importlib.util import find_spec
from itertools import count
from multiprocessing.connection import Connection
from typing import Final, NamedTuple, TypeAlias, final

from msgspec.structs import replace

from refjs.conform.clusters.actions import Action, ClusterTrace, Layout
from refjs.conform.clusters.comparison import Comparison, Difference
from refjs.conform.clusters.servers import Processes
from refjs.conform.deviation import Deviation
from refjs.conform.generator.operators import ActionGenerator
from refjs.conform.hunting import known_bugs
from refjs.conform.internal_error import InternalError
from refjs.conform.link import TargetError
from refjs.conform.reports import failures
from refjs.conform.reports.identity import symptom_of
from refjs.core.types.profile import Profile, profile

_SHRINK_TRIES: Final = 6
"""The number of shorter traces to try for one finding. Each takes about a minute."""
_FAILED_STARTS_MAX: Final = 5
_POLL_SECONDS: Final = 0.2

_Plays: TypeAlias = Callable[[Comparison], Iterable[list[Difference]]]
"""A function that plays a trace, and yields a list of differences after every action."""


class ClusterSearch(NamedTuple):
    """The parameters of the search. ``clusters`` is the number of clusters that run at the same time."""

    command: str
    release: str
    seed: int
    seconds: float
    clusters: int
    strict: bool = False


class ClusterCaught(NamedTuple):
    """A message that reports a difference. If it is a known bug, ``failure.known`` describes that bug."""

    failure: Deviation


class ClustersDone(NamedTuple):
    """The final message of the search. ``abandoned`` counts the traces that could not go on, by reason."""

    traces: int
    actions: int
    abandoned: Counter[str]
    cpu_seconds: float = 0.0


ClusterMessage: TypeAlias = ClusterCaught | ClustersDone | InternalError


@final
class ClusterPlayer:
    """Plays traces on new clusters that ``command`` starts. Setting ``is_over`` ends them with a ``TargetError``."""

    def __init__(self, command: str, expected: Profile, *, strict: bool = False) -> None:
        self._command = command
        self._profile = expected
        self._strict = strict
        self.is_over = threading.Event()
        self.note_known: Callable[[Deviation], None] = lambda _: None

    def replay(self, trace: ClusterTrace) -> Deviation | None:
        """Play a recorded trace. Return its first difference that is not a known bug, or None."""
        return self.play_until_difference(
            trace.layout, lambda comparison: map(comparison.perform_and_compare, trace.actions)
        )

    def play_until_difference(self, layout: Layout, plays: _Plays) -> Deviation | None:
        """Play actions until one shows a difference. Return it, unless it is a known bug of nats-server."""
        with closing(Processes(layout, self._command, self.is_over)) as servers:
            servers.start_all_servers()
            comparison = Comparison(servers, self._profile, strict=self._strict)
            comparison.is_ignored = lambda each: (
                comparison.is_nats_server and self._record_if_known_bug(each, harmless=True)
            )
            try:
                found = comparison.compare_initial_state() or next(filter(None, plays(comparison)), [])
            except TargetError:
                if self.is_over.is_set() or (log := servers.crash_log()) is None:
                    raise
                return failures.failure_from_cluster_crash(comparison.trace, log)
            if found and (log := servers.crash_log()) is not None:
                return failures.failure_from_cluster_crash(comparison.trace, log)
        is_known = comparison.is_nats_server and any(
            self._record_if_known_bug(each, harmless=False) for each in found[:1]
        )
        return failures.failure_from_cluster_diff(found[0]) if found and not is_known else None

    def _record_if_known_bug(self, difference: Difference, *, harmless: bool) -> bool:
        bug = known_bugs.find_known_cluster_bug(difference)
        if bug is None or (harmless and not bug.harmless):
            return False
        self.note_known(
            replace(failures.failure_from_cluster_diff(difference), id=f"known-{bug.id}", known=bug.describe())
        )
        return True


def run_cluster_search_process(task: ClusterSearch, out: Connection) -> None:
    """Search for bugs, and send the results to the parent process through the pipe ``out``."""
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # The parent process handles Ctrl-C and stops the searches.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    with suppress(ConnectionError):  # The parent has stopped listening.
        ClusterSearcher(task, out.send).run()


@final
class ClusterSearcher:
    """The state of the search. Every result is passed to ``send``, and the last one is always ``ClustersDone``."""

    def __init__(self, task: ClusterSearch, send: Callable[[ClusterMessage], None]) -> None:
        self._task = task
        self._send_unlocked = send
        self._lock = threading.Lock()
        self._player = ClusterPlayer(task.command, profile(task.release), strict=task.strict)
        self._player.note_known = self._report_known_bug_if_shorter
        self._numbers = count()
        self._traces = self._actions = 0
        self._abandoned = Counter[str]()
        self._shortest: dict[str, int] = {}
        """The number of actions with which each failure has been reported, by its ID."""

    def run(self) -> None:
        """Search until the time is up, and stop all servers."""
        end, parent, is_over = time.monotonic() + self._task.seconds, os.getppid(), self._player.is_over
        try:
            with ThreadPoolExecutor(self._task.clusters) as pool:
                try:
                    for _ in range(self._task.clusters):
                        pool.submit(self._run_search_loop)
                    while time.monotonic() < end and os.getppid() == parent and not is_over.wait(_POLL_SECONDS):
                        pass
                finally:  # This also runs if the parent terminates the search.
                    is_over.set()
        finally:
            self._send(ClustersDone(self._traces, self._actions, self._abandoned, time.process_time()))

    def _send(self, message: ClusterMessage) -> None:
        with self._lock:
            self._send_unlocked(message)

    def _report_known_bug_if_shorter(self, failure: Deviation) -> None:
        length = 0 if failure.operations is None else len(failure.operations.actions)
        if length < self._shortest.get(failure.id, length + 1):
            self._shortest[failure.id] = length
            self._send(ClusterCaught(failure))

    def _run_search_loop(self) -> None:
        is_over = self._player.is_over
        while not is_over.is_set():
            try:
                self._play_random_trace(
                    ActionGenerator(self._task.seed, next(self._numbers), has_tiers=bool(find_spec("nacl")))
                )
            except TargetError as error:
                self._abandoned[str(error)] += not is_over.is_set()
            except Exception as error:  # noqa: BLE001 (only this trace is lost)
                self._abandoned["refjs had an internal error."] += 1
                self._send(InternalError.of("searching with clusters", error))
            if self._abandoned.total() >= _FAILED_STARTS_MAX and not self._actions:
                is_over.set()

    def _play_random_trace(self, generator: ActionGenerator) -> None:
        def plays(comparison: Comparison) -> Iterator[list[Difference]]:
            self._traces += 1
            has_api_levels = profile(self._task.release).checks_required_api_level
            for _ in range(generator.length):
                self._actions += 1
                yield comparison.perform_and_compare(generator.draw_action(comparison.overview))
                if requests := generator.draw_faulty_requests(comparison.overview, has_api_levels=has_api_levels):
                    yield comparison.send_burst_and_compare(requests)

        failure = self._player.play_until_difference(generator.layout, plays)
        if failure is None:
            return
        is_new, self._shortest[failure.id] = failure.id not in self._shortest, 0
        try:
            for shorter in self._shrink_failure(failure) if is_new else ():
                failure = shorter
        finally:
            self._send(ClusterCaught(failure))

    def _shrink_failure(self, failure: Deviation) -> Iterator[Deviation]:
        """Yield failures with the same symptom and ever shorter traces."""
        assert failure.operations is not None, "the failure must come from a cluster"
        trace, symptom, tries = failure.operations, symptom_of(failure), _SHRINK_TRIES
        for omit in _action_removal_predicates(trace.actions):
            kept = [each for each in trace.actions[:-1] if not omit(each)] + [*trace.actions[-1:]]
            if tries and len(kept) < len(trace.actions):
                tries -= 1
                found = self._player.replay(replace(trace, actions=kept))
                if found is not None and found.operations is not None and symptom_of(found) == symptom:
                    trace = found.operations
                    yield found


def _action_removal_predicates(actions: Sequence[Action]) -> Iterator[Callable[[Action], bool]]:
    """Yield tests for the actions to leave out: all but the essential kinds, and then one kind at a time."""
    essential = {"STREAM.CREATE", "CONSUMER.CREATE", "publish", *(each.name for each in actions[-1:])}
    yield lambda action: action.name not in essential
    yield lambda action: action.name not in essential and bool(action.subject)
    for name, _ in Counter(each.name for each in actions if each.name != "STREAM.CREATE").most_common():
        yield partial(_action_has_name, name)


def _action_has_name(name: str, action: Action) -> bool:
    return action.name == name
