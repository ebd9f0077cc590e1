"""The limits of a turn decide where long work stops and continues, and never what a client receives."""

import pytest

from refjs.conform.generator.generate import random_trace
from refjs.conform.traces.compare import Observations, compare_observations, normalize_recording
from refjs.conform.traces.play import play
from refjs.conform.traces.replication import remove_replicas
from refjs.conform.traces.run import PREFIX, LocalServer
from refjs.conform.traces.trace import Trace, has_restarts
from refjs.core.engine.turn import TurnLimits
from refjs.core.types.release_behaviour import DEFAULT


def _play_trace(trace: Trace, limits: TurnLimits) -> Observations:
    server = LocalServer(DEFAULT, has_disk=has_restarts(trace), turn=limits)
    (recording,) = play(server.link, [remove_replicas(trace)], [PREFIX], restart=server.restart)
    server.broker.check_invariants()
    return normalize_recording(recording)


@pytest.mark.parametrize("number", range(20))
def test_shortest_turns_give_the_same_answers_as_the_default(number: int) -> None:
    """With one unit of work per turn, every operation of a random trace takes the path of a large stream."""
    trace = random_trace(104, number)
    usual, short = (_play_trace(trace, limits) for limits in (TurnLimits(), TurnLimits(work=1, size=1)))

    assert compare_observations(usual, short, tolerance=0) is None
