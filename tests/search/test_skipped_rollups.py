"""A rollup removes earlier messages from an interest stream, even if no consumer is interested in the rollup itself.

An interest stream rarely holds messages on a subject without interest, so these tests generate such streams directly.
"""

import pytest

from sim.plans.actions import Ending
from tests.search import replay, simulator
from tests.search.reference import JUDGE
from tests.search.skipped_rollups import TRACES


@pytest.mark.req("STR-ROL-005")
@pytest.mark.parametrize("name", [name for name in TRACES if "*" not in name])
def test_rollup_without_interest_removes_the_same_messages_as_the_reference(name: str) -> None:
    """``tests/differential`` plays the traces on nats-server, including the wildcards that the reference lacks."""
    trace = TRACES[name]
    verdict = JUDGE.decide(trace, 0)
    assert (verdict.failure, verdict.judged.steps) == ("", trace.steps)


@pytest.mark.req("STR-ROL-005")
@pytest.mark.parametrize("name", ["publish, %.a, sub, file", "atomic batch, %.*, sub, file", "sources, %.a, sub"])
def test_rollup_without_interest_survives_kills_and_a_damaged_log(name: str) -> None:
    """The removal has its own log entry, which the leader proposes after the rollup."""
    trace = TRACES[name]
    assert simulator.judge_plan(trace, simulator.plan_for(trace, 0, (3, 1), Ending.KILL, 3), 0).failure == ""
    assert replay.decide(trace, 0).failure == ""
