"""Groups vector failures into deviations, so that a bug that fails many vectors is reported once."""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Collection, Hashable, Iterator, Mapping, Sequence
from typing import Final, NamedTuple

import msgspec

from refjs.conform.deviation import Deviation
from refjs.conform.differences import expected_summary
from refjs.conform.interpreter import NOTHING_RECEIVED, Failure
from refjs.conform.matching import Json
from refjs.conform.releases import known
from refjs.conform.reports.attribution import keywords_of, ranked
from refjs.conform.reports.contrast import Kind, contrast_of, endpoint, step_of
from refjs.conform.reports.features import feature_in, feature_of
from refjs.conform.reports.vector_steps import steps_of
from refjs.conform.run import Outcome, Report, Verdict
from refjs.conform.traces.builder import Case
from refjs.conform.traces.trace import MARK, Step
from refjs.conform.vector import Expect, Request, Silent

_INDEX: Final = re.compile(r"\[\d+\]")
_RULES: Final = 3
_FEW: Final = 5
_ENDED: Final = "the server "
_ANSWER: Final = "[0].json."
_DISTINCTIVE: Final = ".messages"
"""If several fields are wrong in the same responses, the report names the field with this suffix first."""


class _Found(NamedTuple):
    """A deviation found by one vector, and that vector's outcome."""

    deviation: Deviation
    outcome: Outcome


def deviations_of(report: Report, cases: Mapping[str, Case]) -> Sequence[Deviation]:
    """Group the failed vectors of a report into deviations. ``cases`` holds the generated cases by vector ID."""
    passed = [each.entry.vector for each in report.outcomes if each.verdict is Verdict.PASSED]
    served = {feature_in(step) for vector in passed for step in steps_of(vector)}
    alike: defaultdict[tuple[str, ...], list[_Found]] = defaultdict(list)
    for outcome in report.outcomes:
        if outcome.verdict is Verdict.FAILED:
            for deviation in _of_vector(outcome, cases.get(outcome.entry.vector.id), served):
                alike[cause_of(deviation)].append(_Found(deviation, outcome))
    tried = Counter(rule for each in report.outcomes if each.verdict is not Verdict.SKIPPED for rule in _rules(each))
    deviations: dict[tuple[str, ...], Deviation] = {}
    for cause, found in _folded(alike).items():
        for each in _parted(found):
            alone = each[0].outcome.entry.vector.id, each[0].deviation.lane  # Report each response only once.
            deviations.setdefault(alone if len(each) == 1 else cause, _merged(each, tried))
    return list(deviations.values())


def _folded(alike: Mapping[tuple[str, ...], Sequence[_Found]]) -> Mapping[tuple[str, ...], Sequence[_Found]]:
    """Merge the differences that occur in exactly the same set of responses.

    One bug often affects several fields of a response. For example, one lost message changes several counters.
    """
    together: defaultdict[Hashable, list[tuple[str, ...]]] = defaultdict(list)
    for cause, found in alike.items():
        answers = frozenset((each.outcome.entry.vector.id, each.deviation.lane) for each in found)
        together[answers if _is_state(found[0].deviation) else cause].append(cause)
    folded: dict[tuple[str, ...], Sequence[_Found]] = {}
    for causes in together.values():
        first = min(causes, key=lambda cause: not alike[cause][0].deviation.place.endswith(_DISTINCTIVE))
        also = [alike[cause][0].deviation.place.removeprefix(_ANSWER) for cause in causes if cause != first]
        folded[first] = [
            each._replace(deviation=msgspec.structs.replace(each.deviation, also=also)) for each in alike[first]
        ]
    return folded


def _is_state(deviation: Deviation) -> bool:
    """Return whether a deviation concerns the state of a stream or consumer rather than its configuration."""
    kinds = {Kind.VALUE, Kind.MISSING, Kind.FURTHER}
    return not deviation.missing and ".config" not in deviation.place and contrast_of(deviation).kind in kinds


def _parted(found: Sequence[_Found]) -> Sequence[Sequence[_Found]]:
    """Split a small group of failed built-in vectors into one group per vector.

    Each built-in vector checks a different rule, so a few similar failures are reported separately. Groups that contain
    generated vectors are not split.
    """
    written = {each.outcome.entry.vector.id for each in found if each.deviation.trace is None}
    if len(written) > _FEW or any(each.deviation.trace is not None or each.deviation.missing for each in found):
        return [found]
    return [[each for each in found if each.outcome.entry.vector.id == vector] for vector in sorted(written)]


def _rules(outcome: Outcome) -> Sequence[str]:
    return outcome.entry.vector.requirements[:1]


def _of_vector(outcome: Outcome, case: Case | None, served: Collection[str]) -> Iterator[Deviation]:
    vector = outcome.entry.vector
    earlier = steps_of(vector)
    steps = {getattr(step, "lane", ""): step for step in earlier}
    trace = None if case is None else case.trace
    deviation = Deviation(
        rules=vector.requirements,
        title=vector.title,
        vector=vector.id,
        trace=trace,
        earlier=earlier,
        releases=known(vector.id),
    )
    for failure in outcome.failures:
        step = steps.get(_lane(failure))
        feature = feature_of(step, failure)
        if feature and feature not in served:
            yield msgspec.structs.replace(deviation, title=feature, step=step, missing=True)
            return
        yield from _of_failure(deviation, failure, step, outcome)


def _lane(failure: Failure) -> str:
    name = getattr(failure.asked, "sub", "")
    return failure.location if not isinstance(name, str) or not name else name


def _of_failure(deviation: Deviation, failure: Failure, step: Step | None, outcome: Outcome) -> Iterator[Deviation]:
    token = str(outcome.names.get("u", ""))
    deviation = msgspec.structs.replace(deviation, step=step, lane=failure.location)
    if failure.received_message is None or failure.wanted is None:
        expected, actual = _absent(failure)
        answer = [actual] if actual else []
        deviation = msgspec.structs.replace(deviation, place=f"({failure.step})")
        yield msgspec.structs.replace(
            deviation, expected=_neutral(expected, token), came=_neutral(actual, token), answer=answer
        )
        return
    found = False
    for location, expected, actual, _ in failure.differences:
        yield msgspec.structs.replace(
            deviation,
            place=f"[0].{location}",
            expected=_neutral(expected, token),
            came=_neutral(actual, token),
            answer=[actual],
        )
        found = True
    if not found:
        yield msgspec.structs.replace(
            deviation, expected=_neutral(failure.expected, token), came=failure.actual, answer=["?"]
        )


def _absent(failure: Failure) -> tuple[Json, Json]:
    """Return the expected and actual results of a failure in which a message was missing or unexpected."""
    step = failure.asked
    if isinstance(step, Silent):
        return [], [failure.actual]
    if isinstance(step, Expect) and not failure.actual.startswith(_ENDED):
        return [expected_summary(each) for each in step.messages], [] if failure.actual == "none" else [failure.actual]
    if isinstance(step, Request) and failure.actual == NOTHING_RECEIVED:
        return [expected_summary(step.expect)], []
    return failure.expected, failure.actual


def _neutral(value: Json, token: str) -> Json:
    """Replace the test run's unique name prefix in ``value`` with the ``%`` placeholder that traces use."""
    if isinstance(value, str):
        return value.replace(token, MARK) if token else value
    if isinstance(value, list):
        return [_neutral(each, token) for each in value]
    if isinstance(value, dict):
        return {str(_neutral(name, token)): _neutral(each, token) for name, each in value.items()}
    return value


def cause_of(deviation: Deviation) -> tuple[str, ...]:
    """Return a grouping key that is equal for deviations that probably have the same cause."""
    if deviation.missing:
        return "missing", deviation.title
    contrast = contrast_of(deviation)
    location = _INDEX.sub("", deviation.place)
    if contrast.kind in {Kind.MISSING, Kind.FURTHER}:
        return contrast.kind, location, endpoint(step_of(deviation)).partition(".")[0]
    asked = "" if ".config" in location else endpoint(step_of(deviation))
    deviations = str(contrast.actual).partition(" ")[0] if contrast.kind in {Kind.REFUSED, Kind.OTHER_ERROR} else ""
    return contrast.kind, asked, location, deviations


def _merged(found: Sequence[_Found], tried: Mapping[str, int]) -> Deviation:
    """Merge a group of failures into one deviation, citing the shortest vector and the likeliest violated rules."""
    shortest = min(found, key=lambda each: len(each.outcome.entry.vector.steps))
    chosen = shortest.deviation
    vectors = {id(each.outcome): each.outcome for each in found}
    failed = Counter(rule for outcome in vectors.values() for rule in _rules(outcome))
    if chosen.missing:
        return msgspec.structs.replace(chosen, rules=chosen.rules[:_RULES], explains=len(vectors))
    steps = steps_of(shortest.outcome.entry.vector)
    lane = _lane_of(chosen)
    likely = ranked(keywords_of(steps, lane, chosen.place, chosen.expected, chosen.came))
    positions = {rule: index for index, rule in enumerate(likely)}
    # Rank each rule by the fraction of its vectors that failed and by how well its keywords match the failure.
    rules = sorted({*failed, *likely[:_RULES]}, key=lambda rule: _distance(rule, failed, tried, positions))
    return msgspec.structs.replace(
        chosen, rules=rules[:_RULES], explains=len(vectors), **_union(chosen, [each.deviation for each in found])
    )


def _lane_of(deviation: Deviation) -> str:
    return str(getattr(deviation.step, "lane", deviation.lane))


def _distance(rule: str, failed: Mapping[str, int], tried: Mapping[str, int], positions: Mapping[str, int]) -> float:
    share = failed.get(rule, 0) / max(tried.get(rule, 1), 1)
    return positions.get(rule, len(positions)) * (1.0 if share else 2.0) + 10 * (1 - share)


def _union(chosen: Deviation, others: Sequence[Deviation]) -> dict[str, Json]:
    """Return all fields that are missing from, or unexpected in, any of the responses in a group of failures."""
    if contrast_of(chosen).kind not in {Kind.MISSING, Kind.FURTHER}:
        return {}
    expected: dict[str, Json] = {}
    actual: dict[str, Json] = {}
    for each in others:
        expected |= each.expected if isinstance(each.expected, dict) else {}
        actual |= each.came if isinstance(each.came, dict) else {}
    return {"expected": expected, "came": actual}
