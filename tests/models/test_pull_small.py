"""The shipped plan for pull requests, every order of events in small scopes, and plans that must be found out."""

from __future__ import annotations

import pytest

from refjs.models.explorer import explore
from refjs.models.pull_small import LARGE_SCOPES, MUTANTS, SCOPES, PullsModel, Scope


@pytest.mark.req("CON-DLV-006", "CON-DLV-007", "CON-DLV-010", "CON-PUL-007", "CON-PUL-012", "CON-PAU-002")
@pytest.mark.req("CON-PRI-002", "CON-PRI-003", "CON-PRI-004", "CON-PRI-007")
@pytest.mark.parametrize("scope", SCOPES, ids=lambda scope: scope.name.partition(":")[0])
@pytest.mark.long
def test_each_request_gets_what_the_model_says(scope: Scope) -> None:
    """Whatever the order of requests, messages, answers and time, each request gets what the rules say."""
    seen = explore(PullsModel(scope), states_max=100_000)
    assert (seen.complete, seen.violation) == (True, None)
    assert seen.states > 100


@pytest.mark.slow
@pytest.mark.parametrize("scope", LARGE_SCOPES, ids=lambda scope: scope.name)
def test_each_request_gets_what_the_model_says_in_large_scopes(scope: Scope) -> None:
    """With more requests, and messages that clients want again, each one gets what the rules say, too."""
    seen = explore(PullsModel(scope), states_max=100_000)
    assert (seen.complete, seen.violation) == (True, None)


@pytest.mark.parametrize("mutant", MUTANTS, ids=lambda mutant: mutant.name)
def test_a_plan_by_another_policy_is_found_out(mutant: Scope) -> None:
    """A consumer that is served by another policy gives a message to the wrong request."""
    violation = explore(PullsModel(mutant), states_max=100_000).violation
    assert violation is not None
    assert violation.property_id == "C5"
