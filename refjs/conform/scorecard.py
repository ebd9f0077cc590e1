"""Summarises a run by feature level, for the terminal, as Markdown and as an SVG badge."""

import re
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Sequence
from enum import StrEnum, unique
from typing import Final, NamedTuple
from xml.etree import ElementTree as ET

from rich import box
from rich.table import Table

from refjs.conform.deviation import Deviation
from refjs.conform.language.matching import Json
from refjs.conform.levels import BASICS, Level, level_of_deviation, level_of_vector
from refjs.conform.running.run import AS_CONTROL, BLOCKED, BY_CHANCE, NO_LEVEL, Outcome, Report, Verdict
from refjs.support.terminal import escape_control_chars


@unique
class Result(StrEnum):
    """The result of one level."""

    PASS = "pass"  # noqa: S105 (not a password)
    FAIL = "fail"
    EXCUSED = "excused"  # The baseline lists every failure.
    GAVE_UP = "gave up"  # A client library stopped after temporary faults, but reported an error each time.
    AS_CONTROL = "same as control"  # Vectors fail, but none of them sets the server apart from the control.
    PARTIAL = "partly tested"  # Nothing failed, but too little ran for a pass.
    BLOCKED = "blocked"  # Nothing failed, but some vectors rely on an operation that is broken in another level.
    MISSING = "missing"  # The server lacks the level, and the user has not accepted that.
    UNSUPPORTED = "not supported"
    UNTESTED = "not tested"


_COLUMNS: Final = ("level", "result", "passed", "failed", "not run", "findings")
_STYLES: Final = {
    Result.PASS: "green",
    Result.FAIL: "bold red",
    Result.MISSING: "bold red",
    Result.EXCUSED: "yellow",
    Result.GAVE_UP: "yellow",
    Result.BLOCKED: "yellow",
    Result.AS_CONTROL: "yellow",
}
_MARKUP: Final = re.compile(r"[\\`*_\[\]<>&|~$@#!:]")
_LABEL: Final = "NATS conformance"
_CHARACTER: Final = 6.8
_WIDTHS: Final = dict.fromkeys(" ,flr", 3.6) | {"%": 10.5, "m": 10.5}
"""The widths of the badge's characters in pixels, if they differ much from ``_CHARACTER``."""
_PADDING: Final = 6
_NEARLY: Final = 90
"""The lowest score, in percent, for a yellow badge instead of a red one."""


class Row(NamedTuple):
    """The numbers of one level. ``blocked`` counts those of the ``not_run`` tests that count against the score."""

    level: Level
    result: Result
    passed: int
    failed: int
    not_run: int
    blocked: int
    findings: int

    @property
    def cells(self) -> list[str]:
        """The texts of the row's columns."""
        counts = (self.passed, self.failed, self.not_run, self.findings)
        is_absent = self.result in {Result.UNSUPPORTED, Result.MISSING}
        return [self.level, self.result, *(f"{count:,}" if count and not is_absent else "-" for count in counts)]


class Scorecard(NamedTuple):
    """The result of each level that the run had vectors for."""

    server: str
    rows: Sequence[Row]
    notes: Sequence[str] = ()
    """What was tried for a level that the server may lack only because of its configuration."""
    subject: str = "Server"
    tests: str = "vectors"
    verdict: str = "passed"
    summary: Sequence[str] = ()
    """The sentences that say what was examined, and end with the verdict."""
    examined: int = 0
    """The number of vectors, traces or scenarios that ran."""
    is_partial: bool = False

    def with_verdict(self, verdict: str, summary: Sequence[str], examined: int, *, is_partial: bool) -> Scorecard:
        """Return a copy with the verdict of the whole run. If that run ``is_partial``, no level passes."""
        rows = [
            row._replace(result=Result.PARTIAL) if is_partial and row.result is Result.PASS else row
            for row in self.rows
        ]
        return self._replace(rows=rows, verdict=verdict, summary=summary, examined=examined, is_partial=is_partial)

    @property
    def applicable(self) -> int:
        """The number of tests that ran or should have run."""
        return sum(row.passed + row.failed + row.blocked for row in self.rows)

    @property
    def percent_passed(self) -> int:
        """The share of the applicable vectors that passed, rounded down. Only a complete run that passed has 100."""
        percent = 100 * sum(row.passed for row in self.rows) // (self.applicable or 1)
        return percent if self._has_score else min(percent, 99)

    @property
    def _has_score(self) -> bool:
        """Whether the vectors tell the whole story. They do not if few ran, or if only traces or levels failed."""
        has_failed = self.verdict != "passed" or any(row.result in {Result.FAIL, Result.MISSING} for row in self.rows)
        return not self.is_partial and (not has_failed or any(row.failed for row in self.rows))

    @property
    def missing_levels(self) -> list[Level]:
        """The levels that the server lacks and that fail the run."""
        return [row.level for row in self.rows if row.result is Result.MISSING]

    @property
    def score_sentence(self) -> str:
        """The score in one sentence."""
        passed = sum(row.passed for row in self.rows)
        tests = f"{passed:,} of {self.applicable:,} applicable {self.tests}"
        untested = sum(row.result is Result.UNTESTED for row in self.rows)
        note = f" ({untested} not tested)" if untested else ""
        if self.is_partial:
            return f"Passed {tests} so far. No level was tested in full."
        score = f" ({self.percent_passed} %)" if self._has_score else ""
        return f"Passed {self._format_passed_level_count}{note} and {tests}{score}."

    @property
    def _format_passed_level_count(self) -> str:
        return f"{sum(row.result is Result.PASS for row in self.rows)} of {len(self.rows)} levels"

    def as_table(self) -> Table:
        """Return the scorecard for the terminal."""
        table = Table(box=box.SQUARE)
        for name in _COLUMNS:
            table.add_column(name, justify="left" if name in _COLUMNS[:2] else "right", no_wrap=True)
        for row in self.rows:
            table.add_row(*row.cells, style=_STYLES.get(row.result, "dim"))
        return table

    def as_markdown(self) -> str:
        """Return the scorecard as a Markdown section."""
        server = escape_markdown(self.server)
        lines = [
            [name.capitalize() for name in _COLUMNS],
            ["---"] * 2 + ["---:"] * 4,
            *(row.cells for row in self.rows),
        ]
        table = "".join(f"| {' | '.join(cells)} |\n" for cells in lines)
        notes = "".join(f"\n{escape_markdown(note)}\n" for note in (*self.notes, *self.summary))
        return f"## {_LABEL}\n\n{self.subject}: {server}\n\n{table}\n{self.score_sentence}\n{notes}"

    def as_json(self) -> dict[str, Json]:
        """Return the scorecard for the JSON report."""
        return {
            "verdict": self.verdict,
            "percent": self.percent_passed,
            "levels": [row._asdict() for row in self.rows],
            "notes": list(self.notes),
        }

    def as_badge(self) -> str:
        """Return a self-contained SVG badge with the verdict, the score and the number of tests."""
        facts = [] if self.is_partial else [self._format_passed_level_count]
        facts += [f"{self.percent_passed}%"] if self._has_score else []
        texts = (_LABEL, f"{self.verdict}: {', '.join([*facts, f'{self.examined:,} tests'])}")
        widths = [round(sum(_WIDTHS.get(each, _CHARACTER) for each in text)) + 2 * _PADDING for text in texts]
        size = {"width": str(sum(widths)), "height": "20", "role": "img", "aria-label": ": ".join(texts)}
        svg = ET.Element("svg", {"xmlns": "http://www.w3.org/2000/svg", **size})
        ET.SubElement(svg, "title").text = escape_control_chars(" ".join([self.score_sentence, *self.summary]))
        font = {"fill": "#fff", "font-family": "Verdana,DejaVu Sans,sans-serif", "font-size": "11", "y": "14"}
        for text, left, width, colour in zip(texts, (0, widths[0]), widths, ("#555", self._badge_colour), strict=True):
            ET.SubElement(svg, "rect", x=str(left), width=str(width), height="20", fill=colour)
            ET.SubElement(svg, "text", font, x=str(left + _PADDING), textLength=str(width - 2 * _PADDING)).text = text
        return ET.tostring(svg, encoding="unicode") + "\n"

    @property
    def _badge_colour(self) -> str:
        results = {row.result for row in self.rows} - {Result.UNSUPPORTED, Result.UNTESTED}
        if self.verdict == "inconclusive":
            return "#6e7781"
        if self.verdict == "passed" and results <= {Result.PASS, Result.PARTIAL, Result.AS_CONTROL}:
            return "#2e7d32"
        return "#9a6700" if self._has_score and self.percent_passed >= _NEARLY else "#c62828"


def scorecard_of(
    report: Report,
    findings: Iterable[Deviation],
    wanted: Collection[Level] = (),
    control_features: frozenset[str] = frozenset(),
) -> Scorecard:
    """Return the scorecard of a run. ``findings`` are the deviations that fail the run.

    A level is missing if its vectors need one of ``control_features`` that this server lacks.
    """
    lost = control_features - report.profile.features
    found = Counter(map(level_of_deviation, findings))
    outcomes: dict[Level, list[Outcome]] = {level: [] for level in Level}
    for outcome in report.outcomes:
        outcomes[level_of_vector(outcome.entry.vector)].append(outcome)
    rows = [
        _build_row(level, each, found[level], is_wanted=level in wanted, lost=lost)
        for level, each in outcomes.items()
        if each or found[level]
    ]
    version, checked_as = report.profile.version, report.profile.checked_as
    checked = "" if version == checked_as else f", checked as nats-server {checked_as}"
    notes, reasons = list(_describe_unformed_cluster(report)), Counter(each.reason for each in report.outcomes)
    notes += [
        f"In {reasons[each]:,} of the failed vectors, {each}." for each in (AS_CONTROL, BY_CHANCE) if reasons[each]
    ]
    return Scorecard(f"{report.target}, version {version}{checked}", rows, notes)


def _describe_unformed_cluster(report: Report) -> Iterator[str]:
    """Describe the cluster that the suite configured, if that cluster did not form."""
    for outcome in report.outcomes:
        vector, failure = outcome.entry.vector, outcome.failure
        if failure and outcome.entry.area == BASICS and vector.servers and not report.profile.clustered:
            yield (
                f"To test clustering, the suite started {len(vector.servers)} servers. Each had a cluster block with"
                f" the settings name, host, port and routes. The vector {vector.id} expected {failure.expected}, but"
                f" got {failure.actual.rstrip('.')}. If the server needs other settings, such as listen, use an"
                " adapter."
            )


def escape_markdown(text: str) -> str:
    """Return ``text`` in a form that Markdown shows literally, on one line."""
    return _MARKUP.sub(r"\\\g<0>", escape_control_chars(text))


def _build_row(
    level: Level, outcomes: Sequence[Outcome], findings: int, *, is_wanted: bool, lost: frozenset[str]
) -> Row:
    counts = Counter(each.verdict for each in outcomes)
    passed = counts[Verdict.PASSED] + counts[Verdict.DEVIATES]
    failed = counts[Verdict.FAILED] + counts[Verdict.EXPECTED]
    unfinished = sum(each.is_applicable for each in outcomes) - passed - failed
    others = [each for each in outcomes if each.entry.area != BASICS]
    if others and all(each.reason.startswith(NO_LEVEL) for each in others) and failed:
        result = Result.MISSING if counts[Verdict.FAILED] else Result.UNSUPPORTED
        return Row(level, result, 0, 0, len(others), 0, findings)
    if findings or counts[Verdict.FAILED]:
        result = Result.FAIL
    elif any(not lost.isdisjoint(each.entry.vector.features) for each in outcomes):
        result = Result.MISSING
    elif counts[Verdict.EXPECTED]:
        reasons = {each.reason for each in outcomes if each.verdict is Verdict.EXPECTED}
        result = Result.AS_CONTROL if reasons <= {AS_CONTROL, BY_CHANCE} else Result.EXCUSED
    elif any(each.reason.startswith(BLOCKED) for each in outcomes):
        result = Result.BLOCKED
    elif passed:
        result = Result.PASS
    elif all(each.reason.startswith(NO_LEVEL) for each in outcomes):
        result = Result.MISSING if is_wanted else Result.UNSUPPORTED
    else:
        result = Result.UNTESTED
    return Row(level, result, passed, failed, unfinished, unfinished, findings)
