"""The results of the client suite, in the formats of the server suite."""

import json
import shlex
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from typing import Final, final

from rich.console import Console

from refjs.conform.client.findings import Finding, group_by_cause, is_fault_line, split_at_fault
from refjs.conform.client.record import Harm, Recovery
from refjs.conform.client.scenarios import list_all_scenarios
from refjs.conform.client.suite import Outcome
from refjs.conform.levels import Level
from refjs.conform.reports.junit import Case, render_junit
from refjs.conform.reports.page import render_page
from refjs.conform.running.run import Verdict
from refjs.conform.scorecard import Result, Row, Scorecard
from refjs.support.terminal import escape_control_chars
from refjs.support.wording import escape_non_printable, format_count

_FINDINGS_IN_FULL: Final = 3
_LINES_SHOWN: Final = 10
_LINE_MAX: Final = 170
_NAMES_SHOWN: Final = 6
_CHECKS: Final = {
    "end": "that no subscription or watcher ends silently",
    "not_found": "that a fault is not reported as a missing key, bucket or object",
    "conflict": "that every conflict is recognisable",
    "ready": "that a watcher announces the end of its initial values correctly",
}
"""The checks that can fail only if the driver prints a certain event or kind of error."""


@final
class ClientReport:
    """The outcomes of one run. ``command`` repeats a scenario if its name is appended.

    ``reported`` is what the driver has declared or printed. Giving up fails the run only if it ``is_strict``.
    """

    def __init__(  # noqa: PLR0913 - independent facts about the run
        self,
        client: str,
        outcomes: Sequence[Outcome],
        baseline: Mapping[str, str],
        command: Sequence[str],
        *,
        reported: Collection[str] = (),
        is_strict: bool = False,
        is_interrupted: bool = False,
    ) -> None:
        self._baseline = baseline
        self._command = command
        self.outcomes = [
            each._replace(verdict=Verdict.EXPECTED) if self._is_baseline_failure(each) else each for each in outcomes
        ]
        new = [each for each in self.outcomes if each.verdict is Verdict.FAILED]
        self.failed = [each for each in new if is_strict or each.harm is not Harm.GAVE_UP]
        self.findings = group_by_cause(new)
        self._untested_checks = [name for name in _CHECKS if name not in reported]
        self._unplayed = len({*list_all_scenarios()} - {each.scenario for each in outcomes})
        rows = [row for level in Level if (row := self._build_scorecard_row(level)) is not None]
        played = sum(each.verdict is not Verdict.SKIPPED for each in outcomes)
        verdict = "failed" if self.failed else "passed" if played and not is_interrupted else "inconclusive"
        counts = Counter(each.label for each in new)
        apart = {Harm.SLOW: "recovered slowly", Harm.GAVE_UP: "gave up"}
        summary = [
            f"Examined {played:,} of {format_count(len(outcomes), 'scenario')}.",
            *(f"The library {did} in {counts[harm]:,}." for harm, did in apart.items() if counts[harm]),
            *(["The run was interrupted."] if is_interrupted else []),
            f"{verdict.capitalize()}.",
        ]
        self.card = Scorecard(client, rows, self._list_gaps(), "Client", "scenarios", verdict, summary, played)

    def _is_baseline_failure(self, outcome: Outcome) -> bool:
        return outcome.harm is not None and outcome.scenario.name in self._baseline

    def _build_scorecard_row(self, level: Level) -> Row | None:
        outcomes = [each for each in self.outcomes if each.scenario.workload.level is level]
        counts = Counter(each.verdict for each in outcomes)
        results = {Verdict.FAILED: Result.GAVE_UP, Verdict.EXPECTED: Result.EXCUSED, Verdict.PASSED: Result.PASS}
        result = next((result for verdict, result in results.items() if counts[verdict]), Result.UNTESTED)
        if any(each.scenario.workload.level is level for each in self.failed):
            result = Result.FAIL
        elif all("does not support" in each.reason and each.verdict is Verdict.SKIPPED for each in outcomes):
            result = Result.UNSUPPORTED
        found = sum(any(each.scenario.workload.level is level for each in one.outcomes) for one in self.findings)
        failed = counts[Verdict.FAILED] + counts[Verdict.EXPECTED]
        return Row(level, result, counts[Verdict.PASSED], failed, counts[Verdict.SKIPPED], 0, found) if counts else None

    def _list_gaps(self) -> list[str]:
        """Return the sentences that say what the run did not examine."""
        skipped = Counter(each.reason for each in self.outcomes if each.verdict is Verdict.SKIPPED)
        prefix = "the driver does not support "
        lacking = {reason: skipped.pop(reason) for reason in list(skipped) if reason.startswith(prefix)}
        if lacking:
            skipped[prefix + ", ".join(reason.removeprefix(prefix) for reason in lacking)] = sum(lacking.values())
        gaps = [f"Not tested: {format_count(n, 'scenario')}, because {why}." for why, n in skipped.items()]
        gaps += [
            f"Not tested: {_CHECKS[name]}, because the driver neither declared nor printed `{name}`."
            for name in self._untested_checks
        ]
        if self._unplayed:
            others = format_count(self._unplayed, "other scenario")
            gaps.append(f"Not played: {others}, which `--scenario '*'` selects too.")
        return gaps

    def _list_slowest_recoveries(self) -> list[Outcome]:
        """Return the longest recovery of each workload, and the longest of them first."""
        timed = [(each.recovery.seconds, each) for each in self.outcomes if each.recovery and each.scenario.effects]
        slowest: dict[str, Outcome] = {}
        for _, each in sorted(timed, key=lambda pair: -pair[0]):
            slowest.setdefault(each.scenario.workload_name, each)
        return list(slowest.values())

    def _format_rerun_command(self, outcome: Outcome) -> str:
        return escape_non_printable(shlex.join([*self._command, outcome.scenario.name]))

    def print_findings(self, console: Console, *, verbose: bool) -> None:
        """Print the scorecard, the first findings in full and the others briefly, and what was not tested."""

        def write(line: str, style: str = "") -> None:
            console.print(escape_control_chars(line), style=style, soft_wrap=True, markup=False)

        write(self.card.server, "bold")
        console.print(self.card.as_table())
        write(self.card.score_sentence, "bold")
        for index, finding in enumerate(self.findings):
            count = format_count(len(finding.outcomes), "scenario")
            write(f"{finding.title} ({count})", "yellow" if finding.harm is Harm.GAVE_UP else "bold red")
            shown = finding.outcomes if verbose else finding.outcomes[:1]
            for each in shown:
                write(f"  {each.scenario.name}: {each.harm}. {each.reason}")
                if verbose or index < _FINDINGS_IN_FULL:
                    write(f"  {_scenario_title_with_advice(each)}")
                    for line in each.transcript if verbose else _excerpt_around_first_fault(each.transcript):
                        write(f"  {line}", "dim")
                    write(f"  To repeat it: {self._format_rerun_command(each)}")
            if names := [each.scenario.name for each in finding.outcomes[len(shown) :]]:
                write(f"  Also in {', '.join(names[:_NAMES_SHOWN])}{', ...' if names[_NAMES_SHOWN:] else ''}")
        for each in self.outcomes if verbose else ():
            remark = each.reason or (f"took {each.recovery.describe()}" if each.recovery else "")
            if each.verdict is not Verdict.FAILED:
                write(f"{each.scenario.name}: {each.verdict}; {remark}", "dim")
        in_time = [each for each in self._list_slowest_recoveries() if each.harm is None]
        for each in () if verbose else in_time[:_FINDINGS_IN_FULL]:
            assert each.recovery is not None
            write(f"{each.scenario.name} recovered after {each.recovery.describe()}.", "dim")
        for note in self.card.notes:
            write(note, "yellow")
        write(" ".join(self.card.summary), "bold")

    def format_baseline(self, earlier: Mapping[str, str]) -> str:
        """Return a baseline that excuses every failure. The reasons in ``earlier`` and in the run's baseline stay."""
        reasons = {each.scenario.name: f"{each.harm}: {each.reason}" for each in self.outcomes if each.harm}
        kept = {**self._baseline, **earlier}
        return json.dumps({name: kept.get(name, reason) for name, reason in reasons.items()}, indent=2) + "\n"

    def format_json(self) -> str:
        """Return the full results."""
        scenarios = [
            {
                "id": each.scenario.name,
                "title": each.scenario.title,
                "level": each.scenario.workload.level,
                "advice": each.scenario.workload.advice,
                "verdict": each.label,
                "harm": each.harm,
                "reason": each.reason,
                "elapsed_ns": round(each.seconds * 1e9),
                "recovery": each.recovery and _format_recovery(each.recovery),
            }
            | ({"transcript": each.transcript, "command": self._format_rerun_command(each)} if each.harm else {})
            for each in self.outcomes
        ]
        labels = (*Verdict, Harm.SLOW, Harm.GAVE_UP)
        counts = {str(label): sum(each.label == label for each in self.outcomes) for label in labels}
        summary = {
            "target": self.card.server,
            "verdict": self.card.verdict,
            "counts": counts,
            "scorecard": self.card.as_json(),
            "findings": [
                {"harm": one.harm, "title": one.title, "scenarios": [each.scenario.name for each in one.outcomes]}
                for one in self.findings
            ],
            "not_played": self._unplayed,
            "not_reported": self._untested_checks,
        }
        return json.dumps(summary | {"scenarios": scenarios}, indent=2) + "\n"

    def format_junit(self) -> str:
        """Return JUnit XML with one test case for each scenario."""
        cases, failed = [], {each.scenario for each in self.failed}
        for each in self.outcomes:
            case = Case(f"client/{each.scenario.workload_name}", each.scenario.name, "", each.reason, (), each.seconds)
            if each.scenario in failed:
                lines = [_scenario_title_with_advice(each), self._format_rerun_command(each), *each.transcript]
                case = case._replace(result="failure", details=lines, kind=str(each.harm))
            elif each.verdict is not Verdict.PASSED:
                case = case._replace(result="skipped")
            cases.append(case)
        return render_junit(self.card.server, cases, self.card.verdict, self.card.summary)

    def format_html(self) -> str:
        """Return a self-contained page."""
        excused = group_by_cause([each for each in self.outcomes if each.verdict is Verdict.EXPECTED])
        sections: dict[str, list[Finding]] = {"Findings": self.findings, "Excused by the baseline": excused}
        return render_page(
            "client.html",
            title=self.card.server,
            card=self.card,
            verdict=self.card.verdict,
            summary=self.card.summary,
            sections=sections,
            recoveries=self._list_slowest_recoveries(),
            skipped=[each for each in self.outcomes if each.verdict is Verdict.SKIPPED],
            split=split_at_fault,
            is_fault=is_fault_line,
            count=format_count,
            describe=_scenario_title_with_advice,
            repeat=self._format_rerun_command,
        )


def _format_recovery(recovery: Recovery) -> dict[str, int]:
    names = ("elapsed_ns", "healthy_ns", "heartbeat_ns", "allowed_ns")
    return {name: round(seconds * 1e9) for name, seconds in zip(names, recovery, strict=True)}


def _scenario_title_with_advice(outcome: Outcome) -> str:
    title, advice = outcome.scenario.title, outcome.scenario.workload.advice
    return f"{title} {advice} has advice on this feature." if advice else title


def _excerpt_around_first_fault(lines: list[str]) -> list[str]:
    """Return the lines around the first fault, and the last lines."""
    _, lines = split_at_fault(lines)
    rest = lines[_LINES_SHOWN:]
    if rest[3:]:
        rest = ["...", *rest[-3:]]
    return [line[:_LINE_MAX] for line in (*lines[:_LINES_SHOWN], *rest)]
