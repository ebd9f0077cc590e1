"""Turns the results of a run into findings, and decides which findings fail the run."""

from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import NamedTuple

from msgspec import structs

from refjs.conform.connections.redaction import Secrets, redact_command, redacted_target_name
from refjs.conform.deviation import Deviation, Severity
from refjs.conform.levels import Level
from refjs.conform.owned.server import HUNG
from refjs.conform.reports import baseline, report
from refjs.conform.reports.changed_lines import ChangeCoverage
from refjs.conform.reports.contrast import ENDINGS
from refjs.conform.reports.coverage import Coverage, measure_coverage
from refjs.conform.reports.grouping import group_into_findings, merge_crashes_by_stack_trace, sorted_by_urgency
from refjs.conform.reports.results import Results
from refjs.conform.running.run import IMITATION, Outcome, Report, Verdict
from refjs.conform.scorecard import Scorecard, scorecard_of
from refjs.support.exit_codes import Exit
from refjs.support.internal_error import InternalError, catch_and_record_errors

Confirm = Callable[[Sequence[Deviation], Results], Sequence[Deviation]]
"""A function that runs the reproductions of findings, and returns the findings with ``reproduced`` set."""


class Judgement(NamedTuple):
    """The findings of a run, sorted into five lists that do not overlap, and the final verdicts of the vectors."""

    target: str
    new: Sequence[Deviation]
    """The findings that fail the run, with the one to fix first at the front."""
    unconfirmed: Sequence[Deviation]
    """The findings whose reproduction did not show the difference again."""
    tolerated: Sequence[Deviation]
    """The findings that only imitate nats-server. The list is empty in strict mode."""
    excused: Sequence[Deviation]
    known: Sequence[Deviation]
    """The known differences between nats-server and refjs that traces showed."""
    verdicts: Report | None
    card: Scorecard | None
    untried: Sequence[str]
    """One sentence for each kind of test that did not run."""
    errors: Sequence[Mapping[str, str]]
    """The internal errors, without secrets."""
    random_traces: Sequence[Mapping[str, str | int]]
    coverage: Coverage
    control: str = ""
    """The command that starts the control, without secrets."""
    control_version: str = ""
    fixes: Sequence[Deviation] = ()
    """The probable fixes, which do not fail the run."""
    is_random_only: bool = False
    unmatched: Sequence[str] = ()
    """The entries of the baseline that match no failure."""
    change: ChangeCoverage | None = None

    def with_errors(self, errors: Sequence[Mapping[str, str]]) -> Judgement:
        """Return a copy with these internal errors, whose scorecard has the verdict that follows."""
        judged = self._replace(errors=errors)
        tests = self.coverage.vectors + sum(each.examined for each in self.coverage.searches)
        is_partial = self.is_random_only or bool(self.coverage.doubts or errors)
        card = self.card and self.card.with_verdict(
            judged.verdict, judged.describe_verdict(), tests, is_partial=is_partial
        )
        return judged._replace(card=card)

    @property
    def exit_code(self) -> Exit:
        """The exit code of the command. A failed vector fails the run even if the failure could not be reproduced."""
        if self.errors:
            return Exit.INTERNAL_ERROR
        lacks_level = self.card is not None and bool(self.card.missing_levels)
        if self.new or lacks_level or any(each.vectors for each in self.unconfirmed):
            return Exit.FAILED
        return Exit.INCONCLUSIVE if self.coverage.doubts else Exit.PASSED

    @property
    def verdict(self) -> str:
        """One of ``passed``, ``failed`` and ``inconclusive``."""
        return {Exit.PASSED: "passed", Exit.FAILED: "failed"}.get(self.exit_code, "inconclusive")

    @property
    def lines_not_run(self) -> list[str]:
        """The changed lines that never ran, with one text for each file."""
        return [] if self.change is None else self.change.list_gaps()

    def describe_verdict(self) -> list[str]:
        """Return the sentences that end every report: what was examined, and the verdict with its reasons."""
        sentences = [self.coverage.describe(), *([self.change.describe()] if self.change else [])]
        if self.control:
            version = f", version {self.control_version}" if self.control_version else ""
            sentences.append(f"The control was {self.control}{version}.")
        elif self.coverage.searches:
            sentences.append("This hunt lists differences from refjs. To gate a change, pass --control.")
        standard = "the control" if self.control else "refjs"
        summaries = {"passed": f"no new difference from {standard}", "failed": f"the server differs from {standard}"}
        summary = summaries.get(
            self.verdict, "refjs had an internal error" if self.errors else "the run examined too little to pass"
        )
        return [*sentences, *self.coverage.doubts, f"{self.verdict.capitalize()}: {summary}."]


def evaluate_results(
    results: Results, accepted: Mapping[str, str], wanted: Collection[Level], confirm: Confirm, *, strict: bool
) -> Judgement:
    """Group the failures, apply the baseline ``accepted``, and run the reproduction of each new finding.

    ``wanted`` holds the levels that the server must have.
    """
    secrets = results.secrets
    failures = [redact_failure(each, secrets) for each in results.failures]
    findings = [structs.replace(each, failures=[each]) for each in failures]
    with catch_and_record_errors(results.errors, "grouping the failures"):
        findings = baseline.group_and_apply_baseline(accepted, failures, results.verdicts)
    excused = [each for each in findings if each.excused is not None]
    new = [each for each in findings if each.excused is None]
    if results.can_run_reproductions:
        # Ctrl-C skips the reproductions, but the reports are still written.
        with suppress(KeyboardInterrupt), catch_and_record_errors(results.errors, "running the reproductions"):
            new = list(confirm(new, results))
    with catch_and_record_errors(results.errors, "grouping the crashes"):
        new = sorted_by_urgency(merge_crashes_by_stack_trace(new))
    tolerated = [] if strict else [each for each in new if each.severity is Severity.IMITATION]
    failing = [each for each in new if strict or each.severity is not Severity.IMITATION]
    verdicts = results.verdicts and _apply_baseline_to_verdicts(results.verdicts, findings, strict=strict)
    new = [each for each in failing if not _is_unconfirmed(each)]
    doubts = [*map(secrets.redact, results.doubts), *(["The run was interrupted."] if results.interrupted else [])]
    if results.change is not None and results.change.is_mostly_not_run:
        doubts.append("Most of the changed lines never ran.")
    fixes = [redact_failure(each, secrets) for each in results.fixes if strict or each.imitation is None]
    with catch_and_record_errors(results.errors, "grouping the probable fixes"):
        fixes = group_into_findings(fixes, None)
    card = None if verdicts is None else scorecard_of(verdicts, new, wanted, results.control_features)
    return Judgement(
        target=redacted_target_name(results.url, results.start),
        new=new,
        unconfirmed=[each for each in failing if _is_unconfirmed(each)],
        tolerated=tolerated,
        excused=excused,
        known=[redact_failure(each, secrets) for each in results.known],
        verdicts=verdicts,
        card=card,
        untried=[secrets.redact(each) for each in results.untried],
        errors=(),
        random_traces=results.random_traces,
        coverage=measure_coverage(verdicts, results.searches, doubts, card.rows if card else ()),
        control=redact_command(results.control or ""),
        control_version=secrets.redact(results.control_version),
        fixes=fixes,
        is_random_only=results.is_random_only,
        change=results.change,
        unmatched=baseline.find_unmatched_entries(accepted, [*findings, *results.known, *fixes]),
    ).with_errors(unique_internal_errors_json(results))


def _is_unconfirmed(finding: Deviation) -> bool:
    """Return whether a finding did not repeat. A server process that has exited needs no confirmation."""
    has_exited = bool(finding.log) and not finding.log.startswith(HUNG)
    return finding.reproduced is False and not has_exited


def unique_internal_errors_json(results: Results) -> list[dict[str, str]]:
    """Return the internal errors so far as JSON objects. An error that occurred several times is listed once."""
    secrets = results.secrets
    errors = [*(results.verdicts.errors if results.verdicts else ()), *results.errors]
    alike: dict[str, list[InternalError]] = {}
    for error in errors:
        alike.setdefault(error.stack, []).append(
            error._replace(error=report.truncate_rule_text(secrets.redact(error.error)))
        )
    return [
        {"sentence": f"{first}{f' It occurred {len(more) + 1:,} times.' if more else ''}", "stack": stack}
        for stack, (first, *more) in alike.items()
    ]


def redact_failure(failure: Deviation, secrets: Secrets) -> Deviation:
    """Return ``failure`` without any secrets that the server echoed in its responses."""
    if failure.came in ENDINGS:  # This text comes from refjs, and the kind of failure is derived from it.
        return failure
    answer = [secrets.redact_json(each) for each in failure.answer]
    if failure.counts is not None and failure.test is None:  # The other value comes from a server too.
        reference = [secrets.redact_json(each) for each in failure.reference]
        failure = structs.replace(failure, expected=secrets.redact_json(failure.expected), reference=reference)
    return structs.replace(failure, came=secrets.redact_json(failure.came), answer=answer)


def _apply_baseline_to_verdicts(verdicts: Report, findings: Sequence[Deviation], *, strict: bool) -> Report:
    """Give each failed vector the verdict that follows from the baseline and from strict mode."""
    failures: dict[str, list[Deviation]] = {}
    for finding in findings:
        for failure in finding.failures:
            failures.setdefault(failure.vector, []).append(failure)

    def final(outcome: Outcome) -> Outcome:
        found = failures.get(outcome.entry.vector.id)
        if found is None:
            return outcome
        counted = [each for each in found if strict or each.imitation is None]
        if any(each.excused is None for each in counted):
            return replace(outcome, verdict=Verdict.FAILED, reason="")
        if counted:
            return replace(outcome, verdict=Verdict.EXPECTED, reason=str(counted[0].excused))
        return replace(outcome, verdict=Verdict.DEVIATES, reason=IMITATION)

    return replace(verdicts, outcomes=[final(each) for each in verdicts.outcomes])
