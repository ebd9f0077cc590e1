"""Model checking of the production consumer in small scopes, and of mutants that it must detect."""

from __future__ import annotations

from typing import Final

import pytest

from refjs.models.consumer_small import LARGE_SCOPES, MUTANTS, PROPERTY_IDS, SCOPES, ConsumerModel, Scope
from refjs.models.explorer import Exploration, explore

# States, transitions and depth. A change means that the transition functions changed, so review it before updating.
EXPECTED: Final = {
    "explicit": (1_382, 5_150, 10),
    "room": (1_317, 4_830, 9),
    "give up": (1_312, 7_579, 10),
    "once": (1_110, 3_459, 10),
    "in progress": (589, 2_066, 10),
    "ack all": (1_942, 6_577, 10),
    "deletions": (3_509, 10_614, 10),
    "work queue": (1_312, 7_579, 10),
    "interest": (289, 1_258, 8),
}


def seen(scope: Scope) -> Exploration:
    return explore(ConsumerModel(scope), states_max=100_000)


@pytest.mark.req("CON-ACK-010", "CON-ACK-012", "CON-DLV-003", "CON-DLV-007", "CON-POS-011")
@pytest.mark.req("STR-RET-001", "STR-RET-005")
@pytest.mark.parametrize("scope", SCOPES, ids=lambda scope: scope.name.partition(":")[0])
@pytest.mark.long
def test_no_reachable_state_loses_a_message(scope: Scope) -> None:
    """Every consumer property holds in every reachable state of a scope, and the number of states is as expected."""
    expected = EXPECTED[scope.name.partition(":")[0]]
    assert seen(scope) == Exploration(*expected, complete=True, violation=None)


@pytest.mark.slow
@pytest.mark.parametrize("scope", LARGE_SCOPES, ids=lambda scope: scope.name)
def test_no_state_of_a_large_scope_loses_a_message(scope: Scope) -> None:
    """In every reachable state of a large scope every property of consumers holds."""
    found = seen(scope)
    assert (found.complete, found.violation) == (True, None)


@pytest.mark.parametrize("mutant", MUTANTS, ids=lambda mutant: mutant.name)
def test_mutant_that_drops_an_unacked_message_is_detected(mutant: Scope) -> None:
    """A broker that acks or abandons a message only because its ack wait expired violates C4 in three steps."""
    violation = seen(mutant).violation
    assert violation is not None
    assert violation.property_id == "C4"
    assert violation.steps == (
        "consumer c delivers messages [1]",
        "the clock advances to tick 1",
        "the clock advances to tick 2",
    )


def test_model_checks_only_consumer_and_retention_properties() -> None:
    """Every property that this model checks is a consumer or retention property."""
    assert {name[0] for name in PROPERTY_IDS} == {"C", "W"}
