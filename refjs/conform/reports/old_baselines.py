"""Decides which failures an entry of an old baseline excuses.

Release 0.2.0 named a deviation ``RULE:REQUEST:KIND:DETAIL`` or ``RULE:missing``. It omitted empty parts, and chose the
rule with the text search in ``attribution``. Such an entry stood for all failures with that symptom. It excuses them
only while one of them could still have produced the entry's rule.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Hashable, Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from msgspec.structs import replace

from refjs.conform.deviation import Deviation
from refjs.conform.levels import level_of_deviation
from refjs.conform.reports.contrast import (
    Kind,
    classify_deviation,
    failing_step,
    leading_error_code,
    operation_name_of_step,
)
from refjs.conform.reports.identity import symptom_of
from refjs.conform.reports.old_rule_search import rank_rules, weighted_search_keywords
from refjs.conform.reports.vector_steps import as_trace_steps
from refjs.conform.run import NO_LEVEL, Report

_KINDS: Final = "|".join(kind.value for kind in Kind)
_ENTRY: Final = re.compile(rf"([A-Z0-9-]+):(?:missing|(?:([A-Za-z.]+):)?({_KINDS})(?::(.*))?)", re.DOTALL)
_LISTED: Final = 4
"""An old ID listed at most this many missing or unexpected fields."""
_CANDIDATES: Final = 3
_SAMPLE: Final = 20
"""The number of failures, those of the shortest tests, that are searched for the entry's rule."""
_SETS: Final = (Kind.MISSING, Kind.FURTHER)


class _Symptom(NamedTuple):
    """The parts of an old ID after the rule. ``kind`` is empty for a missing feature."""

    request: str
    kind: str
    detail: str


def is_old_deviation_id(name: str) -> bool:
    """Return whether ``name`` is a deviation ID in the format of release 0.2.0."""
    return _ENTRY.fullmatch(name) is not None


def excused_by_old_entries(baseline: Mapping[str, str], failures: Sequence[Deviation]) -> dict[int, str]:
    """Return the reason for each failure that an old entry excuses, keyed by the failure's index in ``failures``."""
    entries = [(found, reason) for name, reason in baseline.items() if (found := _ENTRY.fullmatch(name))]
    if not entries:
        return {}
    alike: defaultdict[_Symptom, list[int]] = defaultdict(list)
    for index, failure in enumerate(failures):
        alike[_legacy_symptom_of(failure)].append(index)
    reasons: dict[int, str] = {}
    for found, reason in entries:
        entry = _Symptom(found[2] or "", found[3] or "", found[4] or "")
        indexes = [index for symptom, each in alike.items() if _entry_covers_symptom(entry, symptom) for index in each]
        reasons |= dict.fromkeys(
            _find_excused_failures(found[1], entry, {index: failures[index] for index in indexes}), reason
        )
    return _excuse_co_occurring_symptoms(reasons, alike, failures)


def excused_by_missing_levels(
    baseline: Mapping[str, str], failures: Sequence[Deviation], report: Report | None
) -> dict[int, str]:
    """Return the reasons for the failed basic vectors of levels that the server lacks, keyed by index.

    Release 0.2.0 had no basic vectors. It ran every vector of such a level, so its baselines name other vectors of
    that level, or their rules.
    """
    named = {found[1] if (found := _ENTRY.fullmatch(name)) else name: reason for name, reason in baseline.items()}
    reasons: dict[str, str] = {}
    for outcome in report.outcomes if report and named else ():
        vector = outcome.entry.vector
        if outcome.reason.startswith(NO_LEVEL):
            for name in named.keys() & {vector.id, *vector.requirements}:
                reasons.setdefault(outcome.reason.removeprefix(NO_LEVEL), named[name])
    levels = {index: level_of_deviation(each) for index, each in enumerate(failures) if reasons and each.vector}
    return {index: reasons[level] for index, level in levels.items() if level in reasons}


def _to_legacy_failure(failure: Deviation) -> Deviation:
    """Return a failure as release 0.2.0 recorded it, which for a trace is only the first difference."""
    if failure.mismatch is None:
        return failure
    return replace(failure, place=failure.mismatch.place, expected=failure.mismatch.ours, came=failure.mismatch.theirs)


def _legacy_symptom_of(failure: Deviation) -> _Symptom:
    if failure.missing:
        return _Symptom(failure.title, "", "")
    contrast = classify_deviation(_to_legacy_failure(failure))
    detail = ",".join(contrast.members[:_LISTED])
    if contrast.kind in {Kind.REFUSED, Kind.OTHER_ERROR}:
        detail = leading_error_code(str(contrast.actual))
    kind = Kind.VALUE if contrast.kind is Kind.TIMING else contrast.kind
    if failure.test is not None and failure.place == "[0]." and str(failure.expected).startswith("NATS/1.0"):
        kind, detail = Kind.VALUE, "status"
    # Release 0.2.0 did not find the request of a step in the second or a later repetition.
    is_repeated = re.search(r" #(?!1\[)", failure.lane) is not None
    return _Symptom(f"{operation_name_of_step(failing_step(failure))}{'?' if is_repeated else ''}", kind, detail)


def _entry_covers_symptom(entry: _Symptom, symptom: _Symptom) -> bool:
    """Return whether release 0.2.0 would have counted a failure with ``symptom`` under ``entry``."""
    if not entry.kind or not symptom.kind:
        return entry.kind == symptom.kind
    request = symptom.request.removesuffix("?")
    same_request = entry.request == request or (not entry.request and symptom.request != request)
    if entry.kind in _SETS:
        fields, parent = entry.detail.split(","), entry.detail.partition(",")[0].rpartition(".")[0]
        listed = set(symptom.detail.split(",")) <= set(fields)
        unlisted = len(fields) == _LISTED and symptom.detail.rpartition(".")[0] == parent
        same_api = same_request or entry.request.partition(".")[0] == request.partition(".")[0]
        return entry.kind == symptom.kind and same_api and (listed or unlisted)
    if entry.kind == Kind.VALUE and entry.detail:
        # Lists, and fields that had to be absent, were compared as a whole.
        within = f"{symptom.detail}.".startswith(f"{entry.detail}.") and symptom.kind in {Kind.VALUE, *_SETS}
        return within and (same_request or "config." in entry.detail)
    return same_request and entry[1:] == symptom[1:]


def _find_excused_failures(rule: str, entry: _Symptom, covered: Mapping[int, Deviation]) -> Iterator[int]:
    """Yield the indexes of those ``covered`` failures that an entry with ``rule`` stands for."""
    named = [each for each in covered.values() if rule in each.rules or (rule == "NO-RULE" and not each.rules)]
    if not named and entry.kind:
        shortest = sorted(covered.values(), key=lambda each: len(each.test.steps if each.test else each.earlier))
        named = [each for each in shortest[:_SAMPLE] if rule in _top_ranked_rules(each)]
    # Without a request or a detail, an entry also covered unrelated failures, such as a missing +OK and a wrong -ERR.
    is_vague = not entry.request and not entry.detail
    symptoms = {(symptom_of(each), each.imitation) for each in named}
    for index, failure in covered.items():
        if failure.test is None and entry.kind:  # A hunt gave each trace a deviation and a rule of its own.
            if any(failure is each for each in named) or rule in _top_ranked_rules(failure):
                yield index
        elif named and (not is_vague or (symptom_of(failure), failure.imitation) in symptoms):
            yield index


def _top_ranked_rules(failure: Deviation) -> Sequence[str]:
    """Return the rules that the text search of release 0.2.0 ranks highest for a failure."""
    old = _to_legacy_failure(failure)
    steps = old.earlier if old.test is None else as_trace_steps(old.test)
    if old.fatal:
        return rank_rules(weighted_search_keywords(steps, "", "", None, None))[:_CANDIDATES]
    lane = str(getattr(old.step, "lane", old.lane))
    return rank_rules(weighted_search_keywords(steps, lane, old.place, old.expected, old.came))[:_CANDIDATES]


def _excuse_co_occurring_symptoms(
    reasons: Mapping[int, str], alike: Mapping[_Symptom, Sequence[int]], failures: Sequence[Deviation]
) -> dict[int, str]:
    """Also excuse each symptom that occurs in exactly the same responses as an excused one, as release 0.2.0 did."""
    together: defaultdict[Hashable, list[int]] = defaultdict(list)
    for indexes in alike.values():
        if all(failures[index].vector and failures[index].step is not None for index in indexes):
            together[frozenset((failures[index].vector, failures[index].lane) for index in indexes)] += indexes
    extended = dict(reasons)
    for indexes in together.values():
        reason = next((reasons[index] for index in indexes if index in reasons), None)
        if reason is not None:
            extended |= {index: reasons.get(index, reason) for index in indexes}
    return extended
