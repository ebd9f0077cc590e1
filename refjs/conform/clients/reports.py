"""The results of the client suite, in the formats of the server suite."""

from __future__ import annotations

import json
import shlex
from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Final, final

from rich.console import Console

from refjs.conform.clients.suite import Outcome
from refjs.conform.levels import Level
from refjs.conform.report import escape_non_printable, format_count_with_noun
from refjs.conform.reports.junit import Case, render_junit
from refjs.conform.reports.page import render_page
from refjs.conform.run import Verdict
from refjs.conform.scorecard import Result, Row, Scorecard
from refjs.support.terminal import escape_control_chars

_FINDINGS_IN_FULL: Final = 3
_LINES_SHOWN: Final = 10
_LINE_MAX: Final = 170


@final
class ClientReport:
    """The outcomes of one run. ``command`` repeats a scenario if its name is appended."""

    def __init__(
        self, client: str, outcomes: Sequence[Outcome], baseline: Mapping[str, str], command: Sequence[str]
    ) -> None:
        self._baseline = baseline
        self._command = command
        self.outcomes = [
            each._replace(verdict=Verdict.EXPECTED) if self._is_baseline_failure(each) else each for each in outcomes
        ]
        self.failed = [each for each in self.outcomes if each.verdict is Verdict.FAILED]
        rows = [row for level in Level if (row := self._build_scorecard_row(level)) is not None]
        played = sum(each.verdict is not Verdict.SKIPPED for each in outcomes)
        verdict = "failed" if self.failed else "passed" if played else "inconclusive"
        summary = [
            f"Examined {played:,} of {format_count_with_noun(len(outcomes), 'scenario')}.",
            f"{verdict.capitalize()}.",
        ]
        self.card = Scorecard(client, rows, (), "Client", "scenarios", verdict, summary, played)

    def _is_baseline_failure(self, outcome: Outcome) -> bool:
        return outcome.harm is not None and outcome.scenario.name in self._baseline

    def _build_scorecard_row(self, level: Level) -> Row | None:
        counts = Counter(each.verdict for each in self.outcomes if each.scenario.workload.level is level)
        results = {Verdict.FAILED: Result.FAIL, Verdict.EXPECTED: Result.EXCUSED, Verdict.PASSED: Result.PASS}
        result = next((result for verdict, result in results.items() if counts[verdict]), Result.UNSUPPORTED)
        new, failed = counts[Verdict.FAILED], counts[Verdict.FAILED] + counts[Verdict.EXPECTED]
        return Row(level, result, counts[Verdict.PASSED], failed, counts[Verdict.SKIPPED], 0, new) if counts else None

    def _format_rerun_command(self, outcome: Outcome) -> str:
        return escape_non_printable(shlex.join([*self._command, outcome.scenario.name]))

    def print_findings(self, console: Console, *, verbose: bool) -> None:
        """Print the scorecard, the first findings in full, and the others in one line each."""

        def write(line: str, style: str = "") -> None:
            console.print(escape_control_chars(line), style=style, soft_wrap=True, markup=False)

        write(self.card.server, "bold")
        console.print(self.card.as_table())
        write(self.card.score_sentence, "bold")
        for index, each in enumerate(self.failed):
            write(f"{each.scenario.name}: {each.harm}. {each.reason}", "red")
            if verbose or index < _FINDINGS_IN_FULL:
                write(f"  {_scenario_title_with_advice(each)}")
                for line in each.transcript if verbose else _excerpt_around_first_fault(each.transcript):
                    write(f"  {line}", "dim")
                write(f"  To repeat it: {self._format_rerun_command(each)}")
        others = [each for each in self.outcomes if each.reason and each.verdict is not Verdict.FAILED]
        for each in others if verbose else ():
            write(f"{each.scenario.name}: {each.verdict}; {each.reason}", "dim")
        for reason, count in Counter(each.reason for each in others if each.verdict is Verdict.SKIPPED).items():
            write(f"Skipped {format_count_with_noun(count, 'scenario')}: {reason}.", "yellow")
        write(" ".join(self.card.summary), "bold")

    def format_baseline(self) -> str:
        """Return a baseline that excuses every failure of this run. Existing reasons are kept."""
        reasons = {each.scenario.name: f"{each.harm}: {each.reason}" for each in self.outcomes if each.harm}
        return json.dumps({name: self._baseline.get(name, reason) for name, reason in reasons.items()}, indent=2) + "\n"

    def format_json(self) -> str:
        """Return the full results."""
        scenarios = [
            {
                "id": each.scenario.name,
                "title": each.scenario.title,
                "level": each.scenario.workload.level,
                "advice": each.scenario.workload.advice,
                "verdict": each.verdict.value,
                "harm": each.harm,
                "reason": each.reason,
                "elapsed_ns": round(each.seconds * 1e9),
            }
            | ({"transcript": each.transcript, "command": self._format_rerun_command(each)} if each.harm else {})
            for each in self.outcomes
        ]
        counts = {verdict.value: sum(each.verdict is verdict for each in self.outcomes) for verdict in Verdict}
        summary = {
            "target": self.card.server,
            "verdict": self.card.verdict,
            "counts": counts,
            "scorecard": self.card.as_json(),
        }
        return json.dumps(summary | {"scenarios": scenarios}, indent=2) + "\n"

    def format_junit(self) -> str:
        """Return JUnit XML with one test case for each scenario."""
        cases = []
        for each in self.outcomes:
            case = Case(f"client/{each.scenario.workload_name}", each.scenario.name, "", each.reason, (), each.seconds)
            if each.verdict is Verdict.FAILED:
                lines = [_scenario_title_with_advice(each), self._format_rerun_command(each), *each.transcript]
                case = case._replace(result="failure", details=lines, kind=str(each.harm))
            cases.append(
                case._replace(result="skipped") if each.verdict in (Verdict.SKIPPED, Verdict.EXPECTED) else case
            )
        return render_junit(self.card.server, cases, self.card.verdict, self.card.summary)

    def format_html(self) -> str:
        """Return a self-contained page."""
        headings = {Verdict.FAILED: "Findings", Verdict.EXPECTED: "Excused by the baseline", Verdict.SKIPPED: "Skipped"}
        return render_page(
            "client.html",
            title=self.card.server,
            card=self.card,
            verdict=self.card.verdict,
            summary=self.card.summary,
            sections={name: [each for each in self.outcomes if each.verdict is key] for key, name in headings.items()},
            describe=_scenario_title_with_advice,
            repeat=self._format_rerun_command,
        )


def _scenario_title_with_advice(outcome: Outcome) -> str:
    title, advice = outcome.scenario.title, outcome.scenario.workload.advice
    return f"{title} {advice} has advice on this feature." if advice else title


def _excerpt_around_first_fault(lines: list[str]) -> list[str]:
    """Return the lines around the first fault, and the last lines."""
    start = max(
        0, next((index - 1 for index, line in enumerate(lines) if " s FAULT " in line[:16]), len(lines) - _LINES_SHOWN)
    )
    rest = lines[start + _LINES_SHOWN :]
    if rest[3:]:
        rest = ["...", *rest[-3:]]
    return [line[:_LINE_MAX] for line in (*lines[start : start + _LINES_SHOWN], *rest)]
