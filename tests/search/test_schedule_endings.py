"""The message that ends a schedule removes it, even if that message is a copy or has no interest.

Random traces rarely combine the settings that this needs, so these tests generate the combinations directly.
"""

import pytest

from refjs.conform.traces.trace import Trace
from sim.plans.actions import Ending
from tests.search import simulator
from tests.search.reference import JUDGE
from tests.search.schedule_endings import generate_endings


@pytest.mark.req("STR-SCH-010")
@pytest.mark.parametrize("trace", [pytest.param(trace, id=name) for name, trace in generate_endings()])
def test_ended_schedule_is_removed_as_in_the_reference(trace: Trace) -> None:
    """``tests/differential`` plays the same traces on nats-server."""
    verdict = JUDGE.decide(trace, 0)
    assert (verdict.failure, verdict.judged.steps) == ("", trace.steps)


@pytest.mark.req("STR-SCH-010")
@pytest.mark.parametrize(
    "name", ["firing, interest", "atomic batch, interest", "publish, mirror, rollups", "publish, sources, rollups"]
)
def test_ended_schedule_stays_removed_after_all_replicas_are_killed(name: str) -> None:
    """Each of these traces uses another kind of log entry, which the replicas must decode."""
    trace = dict(generate_endings())[name]
    assert simulator.judge_plan(trace, simulator.plan_for(trace, 0, (3, 3), Ending.KILL, 3), 0).failure == ""
