"""Helpers shared by the tests of the conformance suite."""

from collections.abc import Callable, Sequence
from copy import deepcopy
from functools import cache
from typing import Any

from refjs.conform import corpus
from refjs.conform.connections.inprocess import in_process
from refjs.conform.corpus import OTHER_RELEASE
from refjs.conform.deviation import Deviation
from refjs.conform.reports.failures import failures_from_trace_deviation
from refjs.conform.running.run import Report, Verdict, run
from refjs.conform.traces.builder import Case
from refjs.conform.traces.compare import compare_observations
from refjs.conform.traces.run import TraceDeviation, normalized_refjs_replies
from refjs.conform.traces.trace import Trace
from tests.conform.foreign import Change, Disguised

_built_in = cache(corpus.load_vectors)


def disguised(globs: Sequence[str], *changes: Change) -> Report:
    """Run the matching built-in vectors in virtual time, against refjs with ``changes`` applied to its traffic."""
    connect = in_process()
    return run("it", lambda: Disguised(connect(), *changes), corpus.choose(_built_in(), list(globs), []), salt="")


def failure_of(trace: Trace, edit: Callable[[list[Any]], object], case: Case | None = None) -> Deviation:
    """Return the first failure of a server that changes the messages of the trace's last lane with ``edit``."""
    ours = normalized_refjs_replies(trace)
    theirs = deepcopy(ours)
    edit(theirs[[*theirs][-1]])
    mismatch = compare_observations(ours, theirs, 0)
    assert mismatch is not None
    return failures_from_trace_deviation(
        TraceDeviation(trace, mismatch, ours, theirs), case or Case("", "", (), trace)
    )[0]


def complaints(report: Report) -> list[str]:
    """Describe each vector failure that is not excused, so that a failed assertion is readable."""
    return [
        f"{each.entry.path} {each.failure.location} ({each.failure.step}): wanted {each.failure.expected}, "
        f"got {each.failure.actual}"
        for each in report.outcomes
        if each.failure is not None and each.verdict is not Verdict.EXPECTED
    ]


def skipped(report: Report) -> set[str]:
    """Return why vectors were skipped: ``since`` or ``until`` for their release marks, else the reason's first word."""
    reasons = {each.reason for each in report.outcomes if each.verdict is Verdict.SKIPPED}
    return {
        ("since" if reason.endswith("later") else "until") if reason.startswith(OTHER_RELEASE) else reason.split()[0]
        for reason in reasons
    }
