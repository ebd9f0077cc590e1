"""A known difference covers only its stored trace and its stored symptom."""

import json

import pytest

from refjs.conform import releases
from refjs.conform.hunting.known_differences import KnownDifference, find_known_difference, load_known_differences
from refjs.conform.traces import trace
from refjs.conform.traces.builder import TraceBuilder
from refjs.conform.traces.compare import Mismatch
from refjs.conform.traces.run import TraceDeviation
from refjs.conform.traces.stretch import scale_trace_times
from tests.search.bug_patterns import load_patterns


def _get_known(name: str) -> KnownDifference:
    return next(each for each in load_known_differences() if each.id == name)


def _edit_finding(known: KnownDifference, replacements: dict[str, str]) -> TraceDeviation:
    texts = trace.encode(known.trace), json.dumps(known.symptoms[0])
    for old, new in replacements.items():
        assert old in texts[0] + texts[1]
        texts = texts[0].replace(old, new), texts[1].replace(old, new)
    return TraceDeviation(trace.decode(texts[0]), Mismatch(*json.loads(texts[1])), {}, {})


def test_every_stored_trace_matches_its_own_entry() -> None:
    """No entry hides another one."""
    for known in load_known_differences():
        assert find_known_difference(_edit_finding(known, {})) is known


def test_trace_with_other_lanes_times_and_names_is_known() -> None:
    """A hunt shrinks to the same steps, but numbers and names them differently."""
    known = _get_known("partial-purge")
    finding = _edit_finding(known, {"info11": "info3", "%S.C": "%S.D", "%S": "%T", "%.c": "%.b"})
    assert find_known_difference(finding._replace(trace=scale_trace_times(finding.trace, 3))) is known


@pytest.mark.parametrize(
    "replacements",
    [{", 0, 1]": ", 0, 2]"}, {"num_pending": "num_waiting"}, {'"all"': '"sub"'}, {'"file"': '"memory"'}],
    ids=["value", "field", "header", "setting"],
)
def test_other_symptom_or_step_is_not_known(replacements: dict[str, str]) -> None:
    """Each of these could be a new bug."""
    assert find_known_difference(_edit_finding(_get_known("partial-purge"), replacements)) is None


def test_further_difference_in_a_later_lane_is_not_known() -> None:
    """The known symptom comes first, and must not cover the new one."""
    finding = _edit_finding(_get_known("partial-purge"), {})
    assert find_known_difference(finding._replace(later=[Mismatch("ask7", "[0].json.seq", 2, 1)])) is None


def test_retry_that_is_stored_after_a_restart_is_not_known_if_its_original_is_still_stored() -> None:
    """The stored trace has the same symptom, but there the stream no longer holds the first message."""
    builder = TraceBuilder()
    builder.create(storage="file")
    builder.publish("%.a", headers={"Nats-Msg-Id": "a"})
    builder.restart()
    lane = builder.publish("%.a", headers={"Nats-Msg-Id": "a"})
    symptom = _get_known("ids-after-start").symptoms[0]._replace(lane=lane)
    assert find_known_difference(TraceDeviation(builder.trace(), symptom, {}, {})) is None


def test_choice_of_refjs_is_not_described_as_a_bug() -> None:
    """A maintainer of nats-server has nothing to fix there."""
    assert _get_known("ids-after-start").describe().endswith("(ids-after-start, a choice of refjs)")
    assert _get_known("partial-purge").describe().endswith("(partial-purge, a bug of nats-server)")


def test_each_vector_failed_by_old_releases_maps_to_one_fixed_bug() -> None:
    """The share of the bugs that a hunt finds would be too high if the key lacked some."""
    listed = [vector for bug in load_patterns("bug_yield.toml") for vector in bug.vectors]
    assert sorted(listed) == sorted(
        {*releases.known_failure_baseline("2.12.0"), *releases.known_failure_baseline("2.14.0")}
    )
