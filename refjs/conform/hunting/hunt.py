"""A hunt on one server: vectors first, then searches side by side, and each cause told once, as soon as it is known.

What needs nothing but requests comes first.  Restarts come when the generated cases are through that need none, or when
a good part of the time is over: a server may take as long to start as for hundreds of cases.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from dataclasses import field, replace
from multiprocessing import get_context
from multiprocessing.connection import Connection, wait
from multiprocessing.process import BaseProcess
from typing import Final, final

import msgspec

from refjs.conform import corpus
from refjs.conform.corpus import Entry
from refjs.conform.deviation import Deviation
from refjs.conform.hunting.causes import Cause, Causes
from refjs.conform.hunting.known import FailedVector
from refjs.conform.hunting.scripts import Need
from refjs.conform.hunting.search import Caught, Done, Fatal, Search, Through, search
from refjs.conform.hunting.symptoms import name_of
from refjs.conform.hunting.verdicts import FATAL, Operated, check_vectors, portions
from refjs.conform.link import TargetError
from refjs.conform.reports.attribution import keywords_of, ranked, rules_for
from refjs.conform.reports.from_verdicts import cause_of, deviations_of
from refjs.conform.run import Outcome, Report
from refjs.lazy_dataclass import dataclass

_SPAWN: Final = get_context("spawn")
_RULES: Final = 3
"""So many rules are told that a random trace may break."""
_LEAST: Final = 5.0
"""A hunt searches at least so many seconds, however long the vectors took."""
_UNINTERRUPTED: Final = 0.4
"""For so much of the time no server is restarted while there are cases that need none."""
_GRACE: Final = 20.0
"""So many seconds behind its time a search is ended."""


@final
@dataclass(slots=True, kw_only=True)
class Hunt:
    """What is hunted, and what was found; ``report`` is given each deviation as soon as it is known.

    The server is the one at ``url``, or those that ``command`` runs.  ``release`` names the profile that it is held to;
    empty: that of the release which it says it is, or the newest one.
    """

    url: str
    command: str
    release: str
    seed: int
    report: Callable[[Deviation], None]
    deviations: list[Deviation] = field(default_factory=list)
    played: int = 0
    verdicts: Report | None = None
    """Those of the vectors."""
    _failed: list[FailedVector] = field(default_factory=list)
    _causes: Causes = field(default_factory=Causes)
    _reported: dict[int, int] = field(default_factory=dict)
    """The place in ``deviations`` of each cause, by its identity."""
    _caught: dict[Need, list[Cause]] = field(default_factory=dict)
    """The cause behind each one that a search has told, in its order."""
    _location: str = ""
    """Where searches find the server; empty where each has its own."""
    _is_through: bool = False
    """Whether all generated cases were tried that need nothing but requests."""
    _began: float = field(default_factory=time.monotonic)

    def run(self, seconds: float) -> None:
        """Hunt for so long; raise ``TargetError`` where no server answers."""
        entries = corpus.read()
        sample, others = portions(entries, owned=bool(self.command))
        self._check_vectors(sample, whole=False)
        self._check_vectors(others, whole=True)
        end = max(self._began + seconds, time.monotonic() + _LEAST)
        operated = Operated(self.url, self.command, self.release, entries if self.command else ())
        self._location = "" if self.command and operated.apart else self.url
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

    def _search_at_once(
        self, searches: dict[Connection, BaseProcess], operated: Operated, interrupted: float, end: float
    ) -> None:
        """Let all searches run side by side, each on a server of its own where there is a command.

        Servers are restarted from ``interrupted`` on, or once the cases without restarts are through.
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
                self._listen(searches, now if self._is_through else now + (now - began))  # the cases have their share
        self._listen(searches, end + _GRACE)

    def _search_in_turn(self, searches: dict[Connection, BaseProcess], operated: Operated, end: float) -> None:
        """Let one search follow another: the command runs one server at a time."""
        while len(operated) and time.monotonic() < end:
            self._check_operated(operated)
        self._note_outcomes(operated.close())
        for left, need in zip((3, 2, 1), Need, strict=True):
            now = time.monotonic()
            share = now + max((end - now) / left, _LEAST)
            self._begin(searches, need, share)
            self._listen(searches, share + _GRACE)

    def _check_vectors(self, entries: Sequence[Entry], *, whole: bool) -> None:
        """Run vectors that need nothing but requests; with the last of them the ``whole`` of what they say is known."""
        report = check_vectors(self.url or None, self.command or None, entries, self.release or None)
        self.release = report.profile.checked_as
        if self.verdicts is None:
            self.verdicts = replace(report, outcomes=[])
        self._note_outcomes(report.outcomes)
        known = {cause_of(each): each.seconds for each in self.deviations}
        self.deviations = []
        for deviation in deviations_of(self.verdicts, {}):
            if whole or not deviation.missing:  # a feature is missing where no vector has met it
                cause = cause_of(deviation)
                found = self._found(deviation, known.get(cause))
                self.deviations.append(found)
                if cause not in known:
                    self.report(found)

    def _check_operated(self, operated: Operated) -> None:
        """Run some of the vectors for which servers are restarted."""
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
        """Return what a vector has found, now or earlier."""
        when = self._now() if seconds is None else seconds
        return msgspec.structs.replace(deviation, seconds=when, fatal=deviation.came == FATAL)

    def _now(self) -> float:
        """Return how many seconds the hunt has taken."""
        return round(time.monotonic() - self._began, 1)

    def _begin(self, searches: dict[Connection, BaseProcess], need: Need, end: float) -> None:
        """Start the process of a search, which tells what it finds until ``end``."""
        ours, theirs = _SPAWN.Pipe(duplex=False)
        seconds = end - time.monotonic()
        task = Search(need, self._location, self.command, self.release, self.seed, seconds)
        process = _SPAWN.Process(target=search, args=(task, theirs))
        process.start()
        theirs.close()
        searches[ours] = process

    def _listen(
        self, searches: dict[Connection, BaseProcess], until: float, is_enough: Callable[[], bool] = lambda: False
    ) -> None:
        """Take what searches tell, until they have ended, it ``is_enough``, or none tells anything any more."""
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
        """Tell what ended the server, once for each request behind which it does."""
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
