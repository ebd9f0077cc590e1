"""A cluster responds to a random trace as a standalone server does, even if leaders or servers fail between requests.

``REFJS_GROUP_TRACES`` is the number of traces of each kind (default 64), and ``REFJS_TRACE_SEED`` chooses them.
"""

import os
from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Final

import pytest

from refjs.conform.generator.draft import Option
from refjs.conform.generator.generate import CONSUMERS, STREAMS, generate_trace
from refjs.conform.traces.trace import encode
from sim.plans.actions import Ending
from tests.search.simulator import FEATURES, JUDGE, judge_plan, plan_for

COUNT: Final = int(os.environ.get("REFJS_GROUP_TRACES", "64"))
SEED: Final = int(os.environ.get("REFJS_TRACE_SEED", "1"))
PARTS: Final = 4
FIRST_OF_MANY: Final = (0, *(pytest.param(part, marks=pytest.mark.slow) for part in range(1, PARTS)))
OF_LEADERS: Final = (Ending.KILL_LEADER, Ending.STEP_DOWN)


def play_part(seed: int, part: int, fixed: Mapping[str, bool], endings: Sequence[Ending] = ()) -> int:
    """Assert that three replicas pass one part of the traces, and return how many traces lost a leader."""
    steps, features = Counter[str](), Counter[str]()
    for turn, number in enumerate(range(part, COUNT, PARTS)):
        # Mirrors and sources are rare by chance, so every third trace has them.
        trace = generate_trace(seed, number, {**fixed, **({Option.COPIES: True} if turn % 3 == 2 else {})}).trace
        ending, faults = (endings[turn % len(endings)], 4) if endings else (Ending.KILL, 0)
        verdict = judge_plan(trace, plan_for(trace, number, (3, 3), ending, faults), number)
        assert not verdict.failure, f"{number}: {verdict.failure}\n{encode(trace)}"
        steps.update(drawn=len(trace.steps), compared=len(verdict.judged.steps))
        features.update(verdict.features)
    assert steps["compared"] >= 0.7 * steps["drawn"]
    return features["leader killed"] + features["leader steps down"]


@pytest.mark.req("CLU-PUB-006", "CLU-CON-001", "CLU-MET-002")
@pytest.mark.parametrize("part", range(PARTS))
@pytest.mark.long
def test_cluster_responds_like_a_standalone_server(part: int) -> None:
    """Without faults, a replicated stream responds, delivers and expires as one on a standalone server does."""
    play_part(SEED, part, CONSUMERS)


@pytest.mark.req("CLU-PUB-004", "CLU-PUB-006", "CLU-CON-001", "CLU-CON-002")
@pytest.mark.parametrize("part", FIRST_OF_MANY)
@pytest.mark.long
def test_leader_loss_is_invisible_to_consumers_without_waiting_pulls(part: int) -> None:
    """If leaders crash or step down while no pull request waits, clients get the responses of a standalone server."""
    assert play_part(SEED + 1, part, CONSUMERS, OF_LEADERS) >= COUNT // PARTS // 2


@pytest.mark.req("CLU-PUB-006", "STR-PUB-007", "STR-SCH-005", "STR-MIR-004", "STR-SRC-007")
@pytest.mark.parametrize("part", range(PARTS))
@pytest.mark.long
def test_replicated_stream_behaves_like_a_standalone_one(part: int) -> None:
    """Three replicas respond, copy and fire schedules as a standalone server does, and end with the same state."""
    play_part(SEED + 2, part, STREAMS)


@pytest.mark.req("CLU-PUB-004", "CLU-PUB-006", "STR-SCH-007", "STR-SRC-007")
@pytest.mark.parametrize("part", FIRST_OF_MANY)
@pytest.mark.long
def test_leader_loss_preserves_stream_state(part: int) -> None:
    """A new leader has the message IDs, schedules and copy positions of the previous leader."""
    assert play_part(SEED + 3, part, STREAMS, OF_LEADERS) >= COUNT // PARTS // 2


@pytest.mark.parametrize("count", [pytest.param(12, marks=pytest.mark.long), pytest.param(300, marks=pytest.mark.slow)])
def test_random_traces_pass_on_random_cluster_layouts(count: int) -> None:
    """The check that ``make search`` uses finds nothing in traces with any options."""
    for number in range(count):
        trace = generate_trace(SEED, number, JUDGE.fixed).trace
        verdict = JUDGE.decide(trace, SEED * count + number)
        assert not verdict.failure, f"{number}: {verdict.failure}\n{encode(trace)}"
        assert verdict.features <= FEATURES
