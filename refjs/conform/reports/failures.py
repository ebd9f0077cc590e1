"""Splits failed vectors, differing traces and crashes into failures, each of which is one difference in one test."""

import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Final

from msgspec.structs import replace

from refjs.conform.clusters.actions import ClusterTrace
from refjs.conform.clusters.views import Probe
from refjs.conform.deviation import Deviation
from refjs.conform.language.differences import (
    FieldDifference,
    diff_message_parts,
    exact_pattern,
    example_of_expected_message,
)
from refjs.conform.language.endpoint import PUBLISH
from refjs.conform.language.imitation import Imitation, is_api_response
from refjs.conform.language.matching import Json
from refjs.conform.language.vector import NO_RULE, Expect, Need, Request, Silent
from refjs.conform.releases import known
from refjs.conform.reports import rules
from refjs.conform.reports.contrast import MOMENT, Kind, classify_deviation, operation_name_of_step
from refjs.conform.reports.features import feature_display_name, feature_used_by, is_unanswered
from refjs.conform.reports.identity import id_of_failure
from refjs.conform.reports.severity import severity_of
from refjs.conform.reports.vector_steps import as_trace_steps, trace_steps_up_to_index
from refjs.conform.running.interpreter import CLOSED, NOTHING_RECEIVED, Failure, step_index_from_location
from refjs.conform.running.run import Outcome, Report
from refjs.conform.traces.builder import Case
from refjs.conform.traces.run import TraceDeviation
from refjs.conform.traces.trace import MARK, Step, Trace, has_restarts
from refjs.support.frames import encode_utf8_lossless, parse_headers, parse_status

_REPETITION: Final = re.compile(r" #\d+")
_MESSAGE: Final = re.compile(r"\[(\d+)\]")
_NEEDS: Final = {None: "", Need.RESTART: "restart", Need.CONFIGURATION: "restart", Need.CLUSTER: "cluster"}


def _add_id_and_severity(failure: Deviation) -> Deviation:
    return replace(failure, id=id_of_failure(failure), severity=severity_of(failure))


def _assign_ids_and_deduplicate(failures: Iterable[Deviation]) -> list[Deviation]:
    """Complete the failures of one test, and keep only the first failure with each ID in each kind of request."""
    found: dict[tuple[str, str], Deviation] = {}
    for failure in map(_add_id_and_severity, failures):
        found.setdefault((failure.id, operation_name_of_step(failure.step)), failure)
    return list(found.values())


# ------------------------------------------------------------------------------------------------------- vectors


def of_vectors(report: Report, cases: Mapping[str, Case]) -> list[Deviation]:
    """Return the failures of all vectors that check a MUST rule. ``cases`` holds the generated cases by vector ID."""
    failed = [each for each in report.outcomes if each.failures and each.entry.vector.level == "MUST"]
    unanswered = any(is_unanswered(failure) for each in failed for failure in each.failures)
    served = {feature for each in report.outcomes for feature in _features_with_response(each)} if unanswered else set()
    return [
        failure
        for outcome in failed
        for failure in failures_from_vector_outcome(
            outcome, cases.get(outcome.entry.vector.id), is_served=served.__contains__
        )
    ]


def failures_from_vector_outcome(
    outcome: Outcome, case: Case | None = None, *, is_served: Callable[[str], bool]
) -> list[Deviation]:
    """Return the failures of one vector. ``is_served`` returns whether the server ever responded to a feature."""
    return _assign_ids_and_deduplicate(_failures_of_vector(outcome, case, is_served))


def _features_with_response(outcome: Outcome) -> Iterator[str]:
    """Yield the features for which a vector got a response."""
    if not outcome.failures and outcome.reason:  # The vector was skipped.
        return
    steps = as_trace_steps(outcome.entry.vector)
    if not outcome.failures or outcome.failures[-1].lets_go_on:
        yield from map(feature_used_by, steps)
        return
    before = trace_steps_up_to_index(steps, (step_index_from_location(outcome.failures[-1].location) or 0) - 1)
    yield from (
        feature_used_by(step) for step in before if operation_name_of_step(step) != PUBLISH
    )  # A publish may not ask for a reply.


def _failures_of_vector(outcome: Outcome, case: Case | None, is_served: Callable[[str], bool]) -> Iterator[Deviation]:
    vector = outcome.entry.vector
    steps, token = as_trace_steps(vector), str(outcome.names.get("u", ""))
    for failure in outcome.failures:
        step = _find_originating_step(failure, steps)
        common = Deviation(
            rules=[each for each in vector.requirements if each != NO_RULE],
            title=vector.title,
            vector=vector.id,
            test=vector,
            trace=None if case is None else case.trace,
            step=step,
            earlier=trace_steps_up_to_index(steps, step_index_from_location(failure.location) or 0),
            lane=failure.location,
            releases=known(vector.id),
            needs=_NEEDS[vector.required_server_control],
        )
        feature = feature_used_by(step) if is_unanswered(failure) else ""
        if feature and not is_served(feature):
            yield replace(common, title=feature_display_name(feature), missing=True)
            return
        for difference in failure.differences:
            location, expected, actual = (_replace_run_prefix_with_placeholder(each, token) for each in difference[:3])
            yield _build_failure_from_difference(
                common, FieldDifference(str(location), expected, actual, difference.imitation)
            )
        if not failure.differences:
            expected, actual = (
                _replace_run_prefix_with_placeholder(each, token) for each in _expected_and_actual_of_step(failure)
            )
            answer = [actual] if actual else []
            yield replace(common, place=f"({failure.step})", expected=expected, came=actual, answer=answer)


def _build_failure_from_difference(common: Deviation, difference: FieldDifference, index: int = 0) -> Deviation:
    location, expected, actual, imitation = difference
    place, answer = f"[{index}].{location}", common.answer or [actual]
    return replace(common, place=place, expected=expected, came=actual, imitation=imitation, answer=answer)


def _find_originating_step(failure: Failure, steps: Sequence[Step]) -> Step | None:
    """Return the request or subscription whose messages a failed vector step checks."""
    names = getattr(failure.asked, "sub", None)
    name = names[0] if isinstance(names, list) and len(names) == 1 else names
    lane = name if isinstance(name, str) and name else _REPETITION.sub(" #1", failure.location)
    until = trace_steps_up_to_index(steps, step_index_from_location(failure.location) or 0)
    return next((step for step in reversed(until) if getattr(step, "lane", None) == lane), None)


def _expected_and_actual_of_step(failure: Failure) -> tuple[Json, Json]:
    """Return the expected and actual results of a step that did not fail on the content of a message."""
    step = failure.asked
    if failure.actual == CLOSED:
        return failure.expected, failure.actual
    if isinstance(step, Silent):
        return [], [failure.actual]
    if isinstance(step, Expect):
        return [example_of_expected_message(each) for each in step.messages], [] if failure.actual == "none" else [
            failure.actual
        ]
    if isinstance(step, Request) and failure.actual == NOTHING_RECEIVED:
        return [example_of_expected_message(step.expect)], []
    return failure.expected, failure.actual


def _replace_run_prefix_with_placeholder(value: Json, token: str) -> Json:
    """Replace the run's unique name prefix in ``value`` with the ``%`` placeholder that traces use."""
    if isinstance(value, str):
        return value.replace(token, MARK) if token else value
    if isinstance(value, list):
        return [_replace_run_prefix_with_placeholder(each, token) for each in value]
    if isinstance(value, dict):
        return {
            str(_replace_run_prefix_with_placeholder(name, token)): _replace_run_prefix_with_placeholder(each, token)
            for name, each in value.items()
        }
    return value


# -------------------------------------------------------------------------------------------------------- traces


def failures_from_trace_deviation(
    deviation: TraceDeviation, case: Case, *, needs: str = "", minimal: bool = True
) -> list[Deviation]:
    """Return the differences in the first message of a trace that differs from the reference."""
    if deviation.counts is not None and deviation.counts.is_fix:  # The failure is the control's.
        swapped = deviation.mismatch._replace(ours=deviation.mismatch.theirs, theirs=deviation.mismatch.ours)
        deviation = deviation._replace(mismatch=swapped, ours=deviation.theirs, theirs=deviation.ours)
    trace, mismatch = deviation.trace, deviation.mismatch
    common = Deviation(
        rules=case.rules,
        title=case.title,
        trace=trace,
        mismatch=mismatch,
        minimal=minimal,
        earlier=trace.steps,
        lane=mismatch.lane,
        place=mismatch.place,
        expected=mismatch.ours,
        came=mismatch.theirs,
        reference=deviation.ours.get(mismatch.lane, []),
        answer=deviation.theirs.get(mismatch.lane, []),
        counts=deviation.counts,
        needs=needs,
    )
    found = list(_split_failure_by_message_field(common))
    if not found:
        is_layout = classify_deviation(common).kind is Kind.ORDER and is_api_response(
            _extract_comparable_message_parts(_expected_and_actual_message(common)[0]).get("json")
        )
        found = [replace(common, imitation=Imitation.JSON_LAYOUT if is_layout else None)]
    return [rules.with_cited_rules(each) for each in _assign_ids_and_deduplicate(found)]


def _expected_and_actual_message(failure: Deviation) -> tuple[Json, Json, int]:
    """Return the expected message, the actual message and their index. A message that does not exist is None."""
    found = _MESSAGE.match(failure.place)
    index = int(found[1]) if found else 0
    expected, actual = (each[index] if index < len(each) else None for each in (failure.reference, failure.answer))
    return expected, actual, index


def _split_failure_by_message_field(common: Deviation) -> Iterator[Deviation]:
    expected, actual, index = _expected_and_actual_message(common)
    if not isinstance(expected, dict) or not isinstance(actual, dict) or classify_deviation(common).kind is Kind.TIMING:
        return
    wanted, parts = _extract_comparable_message_parts(expected), _extract_comparable_message_parts(actual)
    if ("json" in wanted) != ("json" in parts):
        parts.setdefault("json", parts.get("text"))
    found = diff_message_parts({name: exact_pattern(value) for name, value in wanted.items()}, parts, {})
    harmful = [each for each in found if each.imitation is None]
    if common.trace is not None and has_restarts(common.trace):
        # After a restart the comparison accepts a slow mirror or source, so only the rejected value is certain.
        path = common.place.partition("].")[2]
        harmful = [each for each in harmful if each.location.startswith(path) or path.startswith(each.location)]
    yield from (_build_failure_from_difference(common, each, index) for each in harmful or found)


def _extract_comparable_message_parts(message: Json) -> dict[str, Json]:
    """Convert a recorded message to the parts that ``diff_message_parts`` compares, with all times removed."""
    timeless = _mask_timestamps(message)
    recorded = timeless if isinstance(timeless, dict) else {}
    block = encode_utf8_lossless(str(recorded.get("headers", "")))
    code, description = parse_status(block) or (None, "")
    headers = {name: ", ".join(values) for name, values in parse_headers(block).items()} if block else {}
    parts = {"status": code, "description": description, "headers": headers}
    parts |= {name: recorded.get(name, "") for name in ("subject", "reply")}
    return parts | {name: recorded[name] for name in ("text", "json") if name in recorded}


def _mask_timestamps(value: Json) -> Json:
    if isinstance(value, dict):
        return {name: _mask_timestamps(each) for name, each in value.items()}
    if isinstance(value, list):
        return [_mask_timestamps(each) for each in value]
    return MOMENT.sub("any time" if MOMENT.fullmatch(value) else "TIME", value) if isinstance(value, str) else value


def failure_from_crash(
    trace: Trace | None, reason: str, log: str, *, needs: str = "", suspects: Sequence[Trace] = ()
) -> Deviation:
    """Return the failure for a crash or hang.

    If the trace that caused it is unknown, ``trace`` is None and ``suspects`` holds the traces that were running.
    """
    steps = () if trace is None else trace.steps
    crash = Deviation(rules=(), title="", trace=trace, earlier=steps, came=reason, fatal=True, log=log, needs=needs)
    return _add_id_and_severity(replace(crash, minimal=trace is not None, suspects=suspects))


# ------------------------------------------------------------------------------------------------------ clusters


def failure_from_cluster_diff(
    trace: ClusterTrace, probe: Probe | None, field: FieldDifference, expected: Json, actual: Json
) -> Deviation:
    """Return the failure for a view that differs after ``trace``. Without ``probe``, the view is the last reply."""
    common = Deviation(
        rules=(),
        title="" if probe is None else probe.target_name,
        operations=trace,
        lane="" if probe is None else probe.name,
        reference=[expected],
        answer=[actual],
        needs=_NEEDS[Need.CLUSTER],
    )
    return _add_id_and_severity(_build_failure_from_difference(common, field))


def failure_from_cluster_crash(trace: ClusterTrace, log: str) -> Deviation:
    """Return the failure for a server of a cluster that has crashed or hangs."""
    return _add_id_and_severity(
        Deviation(rules=(), title="", operations=trace, fatal=True, log=log, needs=_NEEDS[Need.CLUSTER])
    )
