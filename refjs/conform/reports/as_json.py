"""Converts a finding to JSON for machine-readable reports."""

import json

from refjs.conform.clusters import actions
from refjs.conform.deviation import Deviation
from refjs.conform.language.matching import Json
from refjs.conform.levels import level_of_deviation
from refjs.conform.reports import rules
from refjs.conform.reports.harm import describe_harm
from refjs.conform.reports.scripts import Scripts
from refjs.conform.reports.steps import describe_shared_settings, describe_steps_to_failure
from refjs.conform.reports.summary import describe_failure
from refjs.conform.traces import trace


def finding_json(finding: Deviation, scripts: Scripts | None) -> dict[str, Json]:
    """Return a finding as a JSON object."""
    return {
        "id": finding.id,
        "headline": describe_harm(finding),
        "sentence": describe_failure(finding),
        "title": finding.title,
        "level": level_of_deviation(finding).value,
        "severity": finding.severity.value,
        "rules": [{"id": rule, "text": rules.rule_text(rule)} for rule in finding.rules],
        "vector": finding.vector,
        "steps": describe_steps_to_failure(finding),
        "settings": describe_shared_settings(finding),
        "lane": finding.lane,
        "place": finding.place,
        "also": finding.other_differing_paths,
        "expected": finding.expected,
        "came": finding.came,
        "reference": list(finding.reference),
        "answer": list(finding.answer),
        "explains": finding.explains,
        "failures": [_failure_json(each) for each in finding.failures],
        "releases": list(finding.releases),
        "missing": finding.missing,
        "fatal": finding.fatal,
        "log": finding.log,
        "needs": finding.needs,
        "seconds": finding.seconds,
        "excused": finding.excused,
        "known": finding.known,
        "counts": None if finding.counts is None else finding.counts._asdict(),
        "reproduced": finding.reproduced,
        "scripts": None if scripts is None else scripts._asdict(),
        "trace": None if finding.trace is None else json.loads(trace.encode(finding.trace)),
        "cluster_trace": None if finding.operations is None else actions.cluster_trace_to_json(finding.operations),
    }


def _failure_json(failure: Deviation) -> dict[str, Json]:
    return {
        "id": failure.id,
        "vector": failure.vector,
        "sentence": describe_failure(failure),
        "evidence": failure.evidence,
        "excused": failure.excused,
    }
