"""Model checking of the production planner for pull requests in small scopes, and of mutants that it must detect."""

import pytest

from refjs.models.all_scopes import run_exploration
from refjs.models.explorer import explore
from refjs.models.pull_small import LARGE_SCOPES, MUTANTS, SCOPES, PullsModel, Scope


@pytest.mark.req("CON-DLV-006", "CON-DLV-007", "CON-DLV-010", "CON-PUL-007", "CON-PUL-012", "CON-PAU-002")
@pytest.mark.req("CON-PRI-002", "CON-PRI-003", "CON-PRI-004", "CON-PRI-007")
@pytest.mark.parametrize("scope", SCOPES, ids=lambda scope: scope.name.partition(":")[0])
@pytest.mark.long
def test_pull_requests_match_the_model_in_every_state(scope: Scope) -> None:
    """In any order of requests, messages, acks and clock ticks, each request gets what the rules prescribe."""
    seen = explore(PullsModel(scope), states_max=100_000)
    assert (seen.complete, seen.violation) == (True, None)
    assert seen.states > 100


@pytest.mark.slow
@pytest.mark.parametrize("scope", LARGE_SCOPES, ids=lambda scope: scope.name)
def test_pull_requests_match_the_model_in_large_scopes(scope: Scope) -> None:
    """Each request also gets what the rules prescribe when there are more requests and redeliveries."""
    seen = explore(PullsModel(scope), states_max=100_000)
    assert (seen.complete, seen.violation) == (True, None)


@pytest.mark.parametrize("mutant", MUTANTS, ids=lambda mutant: mutant.name)
def test_mutant_with_the_wrong_priority_policy_is_detected(mutant: Scope) -> None:
    """A consumer that follows the wrong policy delivers a message to the wrong request."""
    violation = run_exploration(mutant, states_max=100_000).violation
    assert violation is not None
    assert violation.property_id == "C5"
