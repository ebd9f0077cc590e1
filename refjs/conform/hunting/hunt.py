"""Runs a hunt, which is a time-limited search for bugs in one server.

A hunt runs the test vectors first, and then runs generated and random tests in several parallel processes. Each
distinct bug is reported once, as soon as it is found.

A server restart can take as long as hundreds of test cases. Tests that restart the server therefore start only after
the test cases that just send requests have finished, or after 40 % of the time budget.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from dataclasses import field
from multiprocessing import get_context
from multiprocessing.connection import Connection, wait
from multiprocessing.process import BaseProcess
from typing import Final, final

import msgspec

from refjs.conform import corpus
from refjs.conform.access import at_any_port
from refjs.conform.check_server import survey_server
from refjs.conform.corpus import Entry
from refjs.conform.deviation import Deviation
from refjs.conform.hunting.causes import Cause, Causes
from refjs.conform.hunting.known import FailedVector
from refjs.conform.hunting.scripts import Need
from refjs.conform.hunting.search import Caught, Done, Fatal, Search, Through, search
from refjs.conform.hunting.symptoms import name_of
from refjs.conform.hunting.verdicts import FATAL, Operated, check_vectors, portions
from refjs.conform.levels import Level
from refjs.conform.link import TargetError
from refjs.conform.redaction import public_target
from refjs.conform.reports.attribution import keywords_of, ranked, rules_for
from refjs.conform.reports.from_verdicts import cause_of, deviations_of
from refjs.conform.run import Outcome, Report
from refjs.conform.selection import Selection
from refjs.lazy_dataclass import dataclass

_SPAWN: Final = get_context("spawn")
_RULES: Final = 3
"""The number of possibly violated rules to list for a difference that a random trace revealed."""
_LEAST: Final = 5.0
"""The minimum time in seconds to search for bugs, even if the test vectors have used up the time budget."""
_UNINTERRUPTED: Final = 0.4
"""The fraction of the time budget for which tests that restart the server wait for the faster tests to finish."""
_GRACE: Final = 20.0
"""A search process is terminated if it overruns its deadline by this number of seconds."""


@final
@dataclass(slots=True, kw_only=True)
class Hunt:
    """The settings and results of one time-limited search for bugs in a server.

    ``report`` is called with each deviation as soon as it is found. The hunt tests the server at ``url``, or the
    servers that ``command`` starts. ``release`` names the nats-server release whose behaviour is expected. If
    ``release`` is empty, the hunt uses the release that the server reports, or the newest release if the reported
    version is unknown.
    """

    url: str
    command: str
    release: str
    seed: int
    report: Callable[[Deviation], None]
    levels: Sequence[Level] = ()
    """The levels to test. By default, every level that the server has is tested."""
    deviations: list[Deviation] = field(default_factory=list)
    played: int = 0
    verdicts: Report | None = None
    """The verdicts of the test vectors."""
    _failed: list[FailedVector] = field(default_factory=list)
    _causes: Causes = field(default_factory=Causes)
    _reported: dict[int, int] = field(default_factory=dict)
    """Maps the ``id()`` of each reported ``Cause`` object to the index of its entry in ``deviations``."""
    _caught: dict[Need, list[Cause]] = field(default_factory=dict)
    """The bug behind each difference that a search process has reported, in the order in which the reports arrived."""
    _location: str = ""
    """The URL that the search processes connect to, or an empty string if each process starts its own server."""
    _selection: Selection = field(default_factory=Selection)
    _is_through: bool = False
    """Whether all generated test cases that need neither real time nor restarts have run."""
    _began: float = field(default_factory=time.monotonic)

    def run(self, seconds: float) -> None:
        """Search for bugs for the given number of seconds. Raise ``TargetError`` if the server is unreachable."""
        entries = self._survey()
        sample, others = portions(entries, owned=bool(self.command))
        self._check_vectors(sample, whole=False)
        self._check_vectors(others, whole=True)
        end = max(self._began + seconds, time.monotonic() + _LEAST)
        operated = Operated(self.url, self.command, self.release, entries if self.command else ())
        self._location = at_any_port(self.url) if self.command and operated.apart else self.url
        searches: dict[Connection, BaseProcess] = {}
        try:
            if operated.apart:
                self._search_at_once(searches, operated, self._began + _UNINTERRUPTED * seconds, end)
            else:
                self._search_in_turn(searches, operated, end)
        finally:
            for process in searches.values():
                process.terminate()
            for process in searches.values():
                process.join()
            self._note_outcomes(operated.close())

    def _survey(self) -> list[Entry]:
        """Detect the server's levels, and return the vectors that remain to be run."""
        survey = survey_server(self.url or None, self.command or None, self.release or None, self.levels)
        entries, decided = survey.split(corpus.read())
        self._selection = survey.selection
        self.verdicts = survey.completed(Report(public_target(self.url, self.command), survey.profile, []), ())
        self._note_outcomes(decided)
        return entries

    def _search_at_once(
        self, searches: dict[Connection, BaseProcess], operated: Operated, interrupted: float, end: float
    ) -> None:
        """Run all search processes in parallel, each on its own server if there is a start command.

        Tests that restart a server begin at the time ``interrupted``, or earlier if all generated cases that just send
        requests have finished.
        """
        self._begin(searches, Need.NOTHING, end)
        self._begin(searches, Need.TIME, end)
        if self.command:
            self._listen(searches, interrupted, lambda: self._is_through)
            self._begin(searches, Need.RESTARTS, end)
            while len(operated) and time.monotonic() < end:
                began = time.monotonic()
                self._check_operated(operated)
                now = time.monotonic()
                # Give the generated test cases as much time as the last batch of restart vectors took.
                self._listen(searches, now if self._is_through else now + (now - began))
        self._listen(searches, end + _GRACE)

    def _search_in_turn(self, searches: dict[Connection, BaseProcess], operated: Operated, end: float) -> None:
        """Run the searches one after another, because the start command can run only one server at a time."""
        while len(operated) and time.monotonic() < end:
            self._check_operated(operated)
        self._note_outcomes(operated.close())
        for left, need in zip((3, 2, 1), Need, strict=True):
            now = time.monotonic()
            share = now + max((end - now) / left, _LEAST)
            self._begin(searches, need, share)
            self._listen(searches, share + _GRACE)

    def _check_vectors(self, entries: Sequence[Entry], *, whole: bool) -> None:
        """Run test vectors that do not restart or reconfigure the server. ``whole`` is True for the last batch."""
        report = check_vectors(self.url or None, self.command or None, entries, self.release or None)
        self.release = report.profile.checked_as
        assert self.verdicts is not None
        self.verdicts.leftovers += report.leftovers
        if report.captured and not self.command:
            self._selection = Selection(frozenset(Level))
        self._note_outcomes(report.outcomes)
        known = {cause_of(each): each.seconds for each in self.deviations}
        self.deviations = []
        for deviation in deviations_of(self.verdicts, {}):
            if whole or not deviation.missing:  # A feature can be reported as missing only after all vectors have run.
                cause = cause_of(deviation)
                found = self._found(deviation, known.get(cause))
                self.deviations.append(found)
                if cause not in known:
                    self.report(found)

    def _check_operated(self, operated: Operated) -> None:
        """Run the next batch of the vectors that restart or reconfigure a server."""
        assert self.verdicts is not None
        try:
            outcomes = operated.check_some().outcomes
        except TargetError as error:
            self._note_end(Fatal(Need.RESTARTS, str(error), None))
            return
        self._note_outcomes(outcomes)
        checked = {outcome.entry.vector.id for outcome in outcomes}
        for deviation in deviations_of(self.verdicts, {}):
            if deviation.vector in checked:
                self._add(self._found(deviation))

    def _note_outcomes(self, outcomes: Sequence[Outcome]) -> None:
        if self.verdicts is not None:
            self.verdicts.outcomes += outcomes
        for outcome in outcomes:
            if outcome.failure is not None:
                self._failed.append(FailedVector(outcome.entry.vector, outcome.failure))

    def _found(self, deviation: Deviation, seconds: float | None = None) -> Deviation:
        """Return a copy of a deviation that records when it was found and whether the server crashed."""
        when = self._now() if seconds is None else seconds
        return msgspec.structs.replace(deviation, seconds=when, fatal=deviation.came == FATAL)

    def _now(self) -> float:
        """Return the number of seconds since the hunt started."""
        return round(time.monotonic() - self._began, 1)

    def _begin(self, searches: dict[Connection, BaseProcess], need: Need, end: float) -> None:
        """Start a search in a child process, which sends its findings through a pipe until the time ``end``."""
        if self._selection.is_empty:
            self._is_through = True
            return
        ours, theirs = _SPAWN.Pipe(duplex=False)
        seconds = end - time.monotonic()
        task = Search(need, self._location, self.command, self.release, self.seed, seconds, self._selection)
        process = _SPAWN.Process(target=search, args=(task, theirs))
        process.start()
        theirs.close()
        searches[ours] = process

    def _listen(
        self, searches: dict[Connection, BaseProcess], until: float, is_enough: Callable[[], bool] = lambda: False
    ) -> None:
        """Process the messages that the search processes send.

        This method returns when all search processes have exited, when ``is_enough`` returns True, or when no message
        arrives by the time ``until``.
        """
        while searches and not is_enough():
            described = wait(list(searches), max(until - time.monotonic(), 0))
            if not described:
                return
            for connection in described:
                assert isinstance(connection, Connection)
                try:
                    self._take(connection.recv())
                except EOFError:
                    searches.pop(connection).join()

    def _take(self, described: Caught | Fatal | Through | Done) -> None:
        match described:
            case Through():
                self._is_through |= described.need is Need.NOTHING
            case Caught():
                cause, is_new = self._causes.add(described.finding)
                self._caught.setdefault(described.need, []).append(cause)
                if is_new and not any(failed.explains(described.finding) for failed in self._failed):
                    self._reported[id(cause)] = len(self.deviations)
                    self._add(self._deviation(described))
            case Fatal():
                self._note_end(described)
            case Done():
                self.played += described.played
                for cause, explains in zip(self._caught.get(described.need, ()), described.explains, strict=False):
                    location = self._reported.get(id(cause))
                    if location is not None:
                        known = self.deviations[location]
                        self.deviations[location] = msgspec.structs.replace(
                            known, explains=known.explains + explains - 1
                        )

    def _note_end(self, fatal: Fatal) -> None:
        """Report a server crash, at most once for each kind of request that causes a crash."""
        steps = () if fatal.trace is None else fatal.trace.steps
        title = f"The server crashed or hung after {name_of(steps[-1]) if steps else 'an unidentified request'}"
        for index, known in enumerate(self.deviations):
            if known.title == title:
                self.deviations[index] = msgspec.structs.replace(known, explains=known.explains + 1)
                return
        rules = ranked(keywords_of(steps, "", "", None, None))[:_RULES] if steps else ()
        self._add(
            Deviation(
                rules=rules,
                title=title,
                trace=fatal.trace,
                came=fatal.reason,
                fatal=True,
                needs=fatal.need.value,
                seconds=self._now(),
            )
        )

    def _deviation(self, caught: Caught) -> Deviation:
        trace, mismatch = caught.finding.trace, caught.finding.mismatch
        return Deviation(
            rules=caught.case.rules or rules_for(trace, *mismatch)[:_RULES],
            title=caught.case.title,
            trace=trace,
            lane=mismatch.lane,
            place=mismatch.place,
            expected=mismatch.ours,
            came=mismatch.theirs,
            reference=caught.finding.ours.get(mismatch.lane, []),
            answer=caught.finding.theirs.get(mismatch.lane, []),
            needs=caught.need.value,
            seconds=self._now(),
        )

    def _add(self, deviation: Deviation) -> None:
        self.deviations.append(deviation)
        self.report(deviation)
