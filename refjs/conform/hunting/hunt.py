"""Runs a hunt, which is a time-limited search for bugs in one server.

A hunt starts search processes, which play the corpus and then new traces: up to four without timers, one with timers
and three with restarts. Up to three more play traces on clusters. Meanwhile, the hunt's own process runs the vectors.
"""

import os
import time
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from dataclasses import field
from functools import partial
from itertools import product
from multiprocessing.connection import Connection
from typing import Final, final

from msgspec.structs import replace

from refjs.conform import corpus
from refjs.conform.check_server import IN_PROCESS, detect_server_levels
from refjs.conform.connections.access import url_with_port_placeholder
from refjs.conform.connections.link import TargetError
from refjs.conform.connections.redaction import redacted_target_name
from refjs.conform.corpus import Entry
from refjs.conform.deviation import Deviation
from refjs.conform.hunting.cases import STANDALONE, Need, Part
from refjs.conform.hunting.known_differences import find_known_difference
from refjs.conform.hunting.messages import Caught, Done, Fatal, Message, News, Progress, Search, Stopped, Untried
from refjs.conform.hunting.search import search
from refjs.conform.hunting.symptoms import drop_replies
from refjs.conform.hunting.triage import Dropped
from refjs.conform.hunting.vector_control import VectorControl
from refjs.conform.hunting.verdicts import Operated, run_vectors_for_verdicts, split_into_sample_and_rest
from refjs.conform.levels import Level, needs_global_subjects
from refjs.conform.owned import OwnedServer
from refjs.conform.reports import failures
from refjs.conform.reports.coverage import Searched
from refjs.conform.reports.grouping import group_into_findings
from refjs.conform.reports.passes import Passes
from refjs.conform.reports.results import Results
from refjs.conform.running.run import Outcome, Report, Verdict
from refjs.conform.running.selection import Selection
from refjs.conform.traces.run import TraceDeviation
from refjs.conform.traces.trace import Trace
from refjs.core.lazy_dataclass import dataclass
from refjs.search.processes import GRACE_SECONDS, Exited, Processes
from refjs.support.internal_error import InternalError, catch_and_record_errors
from refjs.support.wording import format_count

_LEAST: Final = 5.0
"""The minimum time in seconds to search for bugs, even if the test vectors have used up the time budget."""
_TIMED_SHARE: Final = 0.1
_RESTART_SHARE: Final = 0.08
_CLUSTER_SHARE: Final = 0.1
"""The share of the machine's CPU time for the search with timers, and for each search with restarts or on clusters.

A share includes the search's servers. The search without timers gets the rest, because its traces are the cheapest.
"""
_CLUSTER_SECONDS: Final = 120.0
"""The least time in which a hunt of all levels operates clusters. One trace takes about a minute."""
_DEGRADED_SECONDS: Final = 540.0
"""The least time for the search on degraded clusters, in which a difference takes eight rounds of up to a minute."""
_CLUSTER_PAIRS_MAX: Final = 4
"""If no other search runs, every two cores get such a pair of searches, up to this number."""
_SHARDS_MAX: Final = 4
_SHARDED_SECONDS: Final = 120.0
"""A hunt of this length divides the traces without timers among searches, because each uses only one core."""
_SEED_DISTANCE: Final = 1_000_003
_REPRODUCING_SHARE: Final = 0.08
_REPRODUCING_MAX: Final = 45.0
"""The share of the budget that is kept for the reproductions, and its maximum in seconds."""
_VECTORS_AT_ONCE: Final = 200
_POLL_SECONDS: Final = 1.0


@final
@dataclass(slots=True, kw_only=True)
class Hunt:
    """The settings and results of one time-limited search for bugs in a server.

    The hunt tests the server at ``url``, or the servers that ``command`` starts. ``release`` is the nats-server release
    whose behaviour is expected, or an empty string for the release that the server reports. ``report`` is called with
    each new finding as soon as it appears. A later failure can still join two findings, so only ``results`` is final.
    """

    url: str
    command: str
    release: str
    seed: int
    report: Callable[[Deviation], None]
    control: str = ""
    """The command that starts a server that is known to be good. Only differences from that server are findings."""
    levels: Sequence[Level] = ()
    """The levels to test. By default, every level that the server has is tested."""
    strict: bool = False
    """Whether to search for differences that no official client acts on."""
    random_only: bool = False
    """Whether to leave out the vectors, apart from the few that detect the server's levels."""
    results: Results = field(default_factory=Results)
    deviations: list[Deviation] = field(default_factory=list)
    """The findings so far."""
    passed: set[str] = field(default_factory=set)
    """The fields and statuses that the searches ignored because they differed so often."""
    differences: list[TraceDeviation] = field(default_factory=list)
    """Every confirmed difference in a trace, before known bugs are recognised and the others are grouped."""
    played: int = 0
    random: int = 0
    """The number of random traces that were examined. ``played`` counts every play, also to confirm and shrink."""
    cpu_seconds: float = 0.0
    """The CPU time that the search processes have used. The servers under test are not included."""
    _dropped: Counter[Dropped] = field(default_factory=Counter)
    _of_vectors: list[Deviation] = field(default_factory=list)
    _of_traces: list[Deviation] = field(default_factory=list)
    _passes: Passes | None = None
    _vector_control: VectorControl | None = None
    _caught: dict[Connection, list[Trace]] = field(default_factory=dict)
    """The trace of each difference that a search has sent, in order of arrival."""
    _running: dict[Connection, str] = field(default_factory=dict)
    """The description of each search that has not sent its final message."""
    _first_seen: dict[str, float] = field(default_factory=dict)
    """The number of seconds after which each failure ID first appeared."""
    _examining: set[Connection] = field(default_factory=set)
    """The searches without timers that are examining a bug."""
    _location: str = ""
    """The URL that the search processes connect to, or an empty string if each process starts its own server."""
    _selection: Selection = field(default_factory=Selection)
    _processes: Processes = field(default_factory=Processes)
    _is_stopping: bool = False
    _overtime: float = 0.0
    """How long a gate without findings may exceed its budget. One undecided difference would deny it a pass."""
    _began: float = field(default_factory=time.monotonic)

    def __post_init__(self) -> None:
        self.results.url, self.results.start = self.url or None, self.command or None
        self.results.control = self.control or None
        if self.control:
            self._vector_control = VectorControl(
                lambda entries: run_vectors_for_verdicts(self.url or None, self.command or None, entries, self.release),
                lambda entries: run_vectors_for_verdicts(None, self.control, entries, self.release),
                self.results.fixes,
            )

    def run(self, seconds: float) -> None:
        """Search for bugs for the given number of seconds. Raise ``TargetError`` if the server is unreachable."""
        self.results.deadline = self._began + seconds
        self._overtime = seconds if self.control else 0
        entries, decided = self._detect_levels_and_select_vectors()
        entries = [] if self.random_only else entries
        operated = Operated(self.url, self.command, self.release, entries if self.command else ())
        if self.control and not (operated.apart and OwnedServer(self.control).takes_address):
            raise TargetError("With a control, each start command needs {config}, or both {port} and {store}.")
        self._location = url_with_port_placeholder(self.url) if self.command and operated.apart else self.url
        # Without a control, the reproductions run afterwards.
        end = self._began + seconds - (0 if self.control else min(_REPRODUCING_SHARE * seconds, _REPRODUCING_MAX))
        try:
            if operated.apart:
                self._start_searches(max(end, time.monotonic() + _LEAST))
            self._record_outcomes(decided, whole=False)
            # A vector with global subjects would capture the messages of the searches on the same server.
            last = [each for each in entries if not self.command and needs_global_subjects(each.vector)]
            self._run_plain_vectors([each for each in entries if not any(each is one for one in last)])
            if operated.apart:
                self._finish_searches(operated, max(end, self._began + _LEAST))
            else:
                self._search_sequentially(operated, max(end, time.monotonic() + _LEAST))
            self._stop_searches()
            self._run_non_restart_vectors(last, whole=True)
        finally:
            self._stop_searches()
            self._record_outcomes(operated.close_and_skip_remaining())
            # Such a search has not said how many of its differences are undecided.
            self.results.doubts += [
                f"The search {kind} was stopped before it finished." for kind in self._running.values()
            ]
            self.results.untried += [
                f"The hunt dropped {format_count(count, 'difference')} that {reason.value}."
                for reason, count in self._dropped.items()
                if count
            ]
            if not self.command and self._selection.includes_jetstream:
                self.results.untried.append("No trace restarted or configured the server, because that needs --start.")

    def _stop_searches(self) -> None:
        """Terminate the searches that are still running, and collect the results that they send as they exit."""
        self._is_stopping = True
        self._handle_messages(self._processes.stop())

    def _detect_levels_and_select_vectors(self) -> tuple[list[Entry], list[Outcome]]:
        """Detect the server's levels. Return the vectors that remain to be run, and the outcomes of the others."""
        survey = detect_server_levels(self.url or None, self.command or None, self.release or None, self.levels)
        entries, decided = survey.split_pending_and_decided(corpus.load_vectors())
        self._selection, self.release = survey.tests_worth_running, survey.profile.checked_as
        self.results.verdicts = survey.merge_outcomes(
            Report(redacted_target_name(self.url, self.command), survey.profile, []), ()
        )
        return entries, decided

    def _start_searches(self, end: float) -> None:
        """Start all search processes, each on its own server if there is a start command."""
        cores, is_long = os.cpu_count() or 1, end - time.monotonic() >= _SHARDED_SECONDS
        shards = min(max(cores // 2, 2), cores, _SHARDS_MAX) if self.command and is_long else 1
        for shard in range(shards):
            task = self._plan_search(Need.NOTHING, end, None)
            self._start_standalone_search(
                task._replace(seed=self.seed + shard * _SEED_DISTANCE, shard=shard, shards=shards)
            )
        self._start_standalone_search(self._plan_search(Need.TIME, end, _TIMED_SHARE))
        self._start_cluster_searches(end)
        if self.command:
            for part in (Part.STOPS, Part.KILLS, Part.SETUPS):
                self._start_standalone_search(self._plan_search(Need.RESTARTS, end, _RESTART_SHARE)._replace(part=part))

    def _run_plain_vectors(self, entries: Sequence[Entry]) -> None:
        """Run the vectors that do not restart the server, and read the searches' results between the batches."""
        sample, others = split_into_sample_and_rest(entries, owned=bool(self.command))
        batches = [sample, *(others[at : at + _VECTORS_AT_ONCE] for at in range(0, len(others), _VECTORS_AT_ONCE))]
        for batch in batches:
            self._run_non_restart_vectors(batch, whole=batch is batches[-1])
            self._receive_search_messages(0)

    def _finish_searches(self, operated: Operated, end: float) -> None:
        """Run the vectors that restart a server, and wait for the searches."""
        while len(operated) and time.monotonic() < end:
            self._run_restart_vector_batch(operated)
            self._receive_search_messages(0)
        if not self._overtime:
            self._receive_search_messages(end + GRACE_SECONDS)
            return
        while self._running and time.monotonic() < end + (0 if self.deviations else self._overtime + GRACE_SECONDS):
            self._receive_search_messages(time.monotonic() + _POLL_SECONDS)

    def _search_sequentially(self, operated: Operated, end: float) -> None:
        """Run the searches one after another, because the start command can run only one server at a time."""
        while len(operated) and time.monotonic() < end:
            self._run_restart_vector_batch(operated)
        self._record_outcomes(operated.close_and_skip_remaining())
        for left, need in zip((3, 2, 1), STANDALONE, strict=True):
            now = time.monotonic()
            share = now + max((end - now) / left, _LEAST)
            self._start_standalone_search(self._plan_search(need, share, None))
            self._receive_search_messages(share + GRACE_SECONDS)

    def _run_non_restart_vectors(self, entries: Sequence[Entry], *, whole: bool) -> None:
        """Run test vectors that do not restart or reconfigure the server. ``whole`` is True for the last batch."""
        if not entries:
            return
        run = partial(run_vectors_for_verdicts, self.url or None, self.command or None, release=self.release or None)
        report = run(entries)
        failed = [each.entry for each in report.outcomes if each.verdict is Verdict.FAILED]
        if failed and self._running and not self.control and not report.lost:  # The searches can delay a reply.
            again = {id(each.entry): each for each in run(failed).outcomes if each.verdict is Verdict.PASSED}
            report.outcomes = [again.get(id(each.entry), each) for each in report.outcomes]
        self.release = report.profile.checked_as
        verdicts = self.results.verdicts
        assert verdicts is not None
        verdicts.leftovers += report.leftovers
        verdicts.errors += report.errors
        verdicts.lost = report.lost
        verdicts.captured |= report.captured
        if report.captured and not self.command:
            self._selection = Selection(frozenset(Level))
        self._record_outcomes(report.outcomes, whole=whole)

    def _run_restart_vector_batch(self, operated: Operated) -> None:
        """Run the next batch of the vectors that restart or reconfigure a server."""
        try:
            report = operated.run_next_batch_with_retry()
        except TargetError as error:
            self.results.untried.append(f"Some vectors that restart the server did not run. {error}")
            self._record_outcomes(operated.close_and_skip_remaining())
        else:
            self.results.errors += report.errors
            self._record_outcomes(report.outcomes)

    def _record_outcomes(self, outcomes: Sequence[Outcome], *, whole: bool = True) -> None:
        """Record verdicts. Unless ``whole`` is set, too few vectors have run to show that a feature is missing."""
        verdicts = self.results.verdicts
        if verdicts is not None and outcomes:
            control = self._vector_control
            verdicts.outcomes += outcomes if control is None else control.judge_outcomes(outcomes, finds_fixes=False)
            self._passes = Passes(verdicts)
            found = failures.of_vectors(verdicts, {}) if control is None else control.list_regressions(verdicts, {})
            self._of_vectors = [each for each in found if whole or not each.missing]
            self._regroup_and_report_findings()

    def _regroup_and_report_findings(self) -> None:
        """Update the results after a change to the failures, and report the findings that are new."""
        known, now = set(self._first_seen), self._elapsed_seconds()
        self.results.failures = [
            replace(each, seconds=self._first_seen.setdefault(each.id, now))
            for each in (*self._of_vectors, *self._of_traces)
        ]
        relevant = [each for each in self.results.failures if self.strict or each.imitation is None]
        findings: list[Deviation] = []
        with catch_and_record_errors(self.results.errors, "grouping the failures"):
            self.deviations = findings = group_into_findings(relevant, self._passes)
        for finding in findings:
            if known.isdisjoint(each.id for each in finding.failures):
                self.report(finding)

    def _elapsed_seconds(self) -> float:
        """Return the number of seconds since the hunt started."""
        return round(time.monotonic() - self._began, 1)

    def _start_standalone_search(self, task: Search) -> None:
        """Start a search in a child process, which sends its findings through a pipe."""
        if self._selection.is_empty or (task.need is not Need.NOTHING and not self._selection.includes_jetstream):
            return
        if self._location == IN_PROCESS:  # Traces get their expected replies from that same server.
            return
        self._spawn_search(task)

    def _plan_search(self, need: Need, end: float, share: float | None) -> Search:
        seconds, cores = end - time.monotonic(), share and share * (os.cpu_count() or 1)
        task = Search(
            need, self._location, self.command, self.release, self.seed, seconds, self._selection, self.strict
        )
        return task._replace(cores=cores, control=self.control, overtime=self._overtime)

    def _start_cluster_searches(self, end: float) -> None:
        """Start the searches on clusters, or say why they do not run."""
        seconds, is_alone = end - time.monotonic(), self._selection.wanted == {Level.CLUSTERING}
        if not self.command or not self._selection.includes_clustering:
            return
        if not OwnedServer(self.command, self.url or None).configurable:
            self.results.untried.append(
                "No trace operated a cluster, because that needs {config} in the start command."
            )
        elif seconds < _CLUSTER_SECONDS and not is_alone:
            self.results.untried.append("No trace operated a cluster. That needs more time, or --level clustering.")
        else:
            # Every level of JetStream has a part in a trace for a cluster.
            task = self._plan_search(Need.CLUSTER, end, None if is_alone else _CLUSTER_SHARE)
            task = task._replace(selection=self._selection._replace(wanted=frozenset()))
            pairs = min(max((os.cpu_count() or 1) // 2, 1), _CLUSTER_PAIRS_MAX) if is_alone else 1
            for number, part in product(range(pairs), (Part.ALL, Part.FAULTS)):
                self._spawn_search(task._replace(part=part, seed=self.seed + number * _SEED_DISTANCE))
            if self.control and seconds >= _DEGRADED_SECONDS:
                self._spawn_search(task._replace(part=Part.DEGRADED))
            elif self.control:
                self.results.untried.append("No trace ran on a degraded cluster. That needs a budget of ten minutes.")

    def _spawn_search(self, task: Search) -> None:
        task = task._replace(
            gives_way=task.need is not Need.NOTHING and Need.NOTHING.description in self._running.values()
        )
        self._running[self._processes.start(partial(search, task))] = task.need.description
        self.results.searches.append(Searched(task.need.description, task.need.traces_for_a_pass))

    def _receive_search_messages(self, until: float) -> None:
        """Process the searches' messages, until all searches have exited or no message arrives by ``until``."""
        self._handle_messages(self._processes.receive(until))

    def _handle_messages(self, messages: Iterable[tuple[Connection, Message | Exited]]) -> None:
        for sender, message in messages:
            if not isinstance(message, Exited):
                self._handle_search_message(sender, message)
                if (news := self._extract_news(sender, message)) is not None:
                    self._processes.offer_to_others(news, sender)
            elif sender in self._running and not self._is_stopping:
                kind = self._running.pop(sender)
                error = f"its process exited with code {message.code}"
                self.results.errors.append(InternalError(f"searching {kind}", error, kind))

    def _extract_news(self, sender: Connection, message: Message) -> News | None:
        """Return what the other searches must know of a message, such as a bug that they need not examine again."""
        match message:
            case Caught(minimal=True):
                return drop_replies(message.deviation)
            case Fatal():
                return message.trace
            case Trace():
                return message
            case Progress() | Done(need=Need.NOTHING):
                progress = message if isinstance(message, Progress) else Progress()
                (self._examining.add if progress.is_examining else self._examining.discard)(sender)
                return progress._replace(is_examining=bool(self._examining))
            case _:
                return None

    def _handle_search_message(self, connection: Connection, message: Message) -> None:
        match message:
            case InternalError():
                self.results.errors.append(message)
            case Stopped():
                self.results.untried.append(f"The search {message.need.description} ended early. {message.reason}")
            case Untried():
                notes = self.results.doubts if message.is_doubt else self.results.untried
                notes += [] if message.text in notes else [message.text]
            case Caught(need, deviation, case, minimal):
                self.differences.append(deviation)
                self._caught.setdefault(connection, []).append(deviation.trace)
                with catch_and_record_errors(self.results.errors, "describing a difference"):
                    self._record_difference(
                        deviation,
                        failures.failures_from_trace_deviation(deviation, case, needs=need.value, minimal=minimal),
                    )
            case Deviation():
                self._record_failures([message])
            case Fatal(need, reason, trace, log, suspects, counts):
                crash = failures.failure_from_crash(trace, reason, log, needs=need.value, suspects=suspects)
                self._record_failures([replace(crash, counts=counts)])
            case Progress() | Trace():  # These are only for the other searches.
                pass
            case Done():
                del self._running[connection]
                self._record_search_totals(message, self._caught.pop(connection, []))

    def _record_failures(self, found: Sequence[Deviation]) -> None:
        """Record the failures of one trace."""
        if found[0].counts is not None and found[0].counts.is_fix:
            self.results.fixes += found
        else:
            self._of_traces += found
            self._regroup_and_report_findings()

    def _record_difference(self, deviation: TraceDeviation, found: Sequence[Deviation]) -> None:
        bug = find_known_difference(deviation) if found[0].minimal and not self.control else None
        if bug is None:
            self._record_failures(found)
            return
        new = replace(found[0], id=f"known-{bug.id}", known=bug.describe(), seconds=self._elapsed_seconds())
        candidates = sorted([*self.results.known, new], key=lambda each: -len(each.earlier))
        self.results.known = [*{each.known: each for each in candidates}.values()]

    def _record_search_totals(self, done: Done, caught: Sequence[Trace]) -> None:
        self.played, self.random = self.played + done.played, self.random + done.random
        self.cpu_seconds += done.cpu_seconds
        self._dropped.update(done.dropped)
        self.passed |= done.passed
        undecided = done.unconfirmed + done.abandoned + done.dropped.get(Dropped.BUSY, 0)
        searched = Searched(done.need.description, done.need.traces_for_a_pass, done.examined, done.random, done.played)
        self.results.searches.append(searched._replace(undecided=undecided))
        self.results.random_traces.append({"need": done.need.name, "part": done.part.name, "count": done.examined})
        explains = dict(zip(map(id, caught), done.explains, strict=False))
        self._of_traces = [
            replace(each, explains=explains.get(id(each.trace), each.explains)) for each in self._of_traces
        ]
        self._regroup_and_report_findings()
        kind = done.need.description + done.part.value
        if not done.played:
            self.results.untried.append(f"The hunt ended before it had finished any trace {kind}.")
        if done.unconfirmed:
            differences = format_count(done.unconfirmed, "difference")
            self.results.untried.append(f"The hunt had no time to confirm {differences} in traces {kind}.")
        if done.unexamined:
            traces = f"{format_count(done.unexamined, 'more trace')} {kind}"
            self.results.untried.append(f"The hunt did not look for the cause of {traces} that had a reported symptom.")
