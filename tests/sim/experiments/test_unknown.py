"""An outcome that a run has not revealed is never a number."""

import pickle

import pytest

from sim.checkers.evidence import collect
from sim.histories.history import History
from sim.histories.records import Action, Completed, Invoked, Outcome, Reading, Requested
from sim.histories.unknown import UNKNOWN


def test_operation_without_an_outcome_has_no_completion_time() -> None:
    """A publish, a read and a request complete at an unknown time if the client gave up or is still waiting."""
    evidence = collect(
        History(
            records=[
                Invoked(1, "p", 1, "S", "answered"),
                Completed(5, "p", 1, Outcome.OK, 1),
                Invoked(6, "p", 2, "S", "abandoned"),
                Completed(9, "p", 2, Outcome.UNKNOWN),
                Invoked(10, "p", 3, "S", "waiting"),
                Reading(11, "r", 4, "S"),
                Requested(12, "a", 5, Action.PURGE, "S"),
            ]
        )
    )
    publishes = evidence.publishes["S"]
    assert [(each.completed, each.ended) for each in publishes] == [(5, 5), (UNKNOWN, 9), (UNKNOWN, UNKNOWN)]
    assert [evidence.reads["S"][0].completed, evidence.requests[0].completed] == [UNKNOWN, UNKNOWN]
    assert f"{max(each.completed - each.invoked for each in publishes) / 1e9:.1f}" == "unknown"


def test_unknown_passes_no_test_against_a_limit() -> None:
    """It is not small, zero or false, cannot be converted to a number, and stays itself in another process."""
    assert [UNKNOWN < 10, UNKNOWN <= 10, UNKNOWN == 0, not UNKNOWN, UNKNOWN > 10] == [False, False, False, False, True]
    assert sorted([UNKNOWN, 3, 1.5]) == [1.5, 3, UNKNOWN]
    assert round(1 - UNKNOWN * 2, 1) is pickle.loads(pickle.dumps(UNKNOWN)) is UNKNOWN
    with pytest.raises(TypeError):
        float(UNKNOWN)
