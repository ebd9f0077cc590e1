"""A stream changes its servers safely in every state of small scopes, and each broken rule is detected."""

import pytest

from refjs.models.explorer import explore
from refjs.models.metadata_small import LARGE_SCOPES, MUTANTS, SCOPES, MetadataModel, Scope


@pytest.mark.req("CLU-CHG-001", "CLU-CHG-002", "CLU-CHG-003", "CLU-CHG-004", "CLU-CHG-011")
@pytest.mark.parametrize(
    "scope",
    [*SCOPES, *(pytest.param(each, marks=pytest.mark.slow) for each in LARGE_SCOPES)],
    ids=lambda each: each.name,
)
def test_moving_a_stream_between_servers_is_safe_and_terminates(scope: Scope) -> None:
    """The search is complete, and no state violates a property."""
    seen = explore(MetadataModel(scope), states_max=5_000_000)
    assert (seen.complete, seen.violation) == (True, None)
    assert seen.states > 100


@pytest.mark.parametrize(("mutant", "property_id"), MUTANTS, ids=lambda each: getattr(each, "name", ""))
def test_a_broken_rule_violates_its_property(mutant: Scope, property_id: str) -> None:
    """Each rule that the model takes from the production code is needed."""
    violation = explore(MetadataModel(mutant), states_max=200_000).violation
    assert violation is not None
    assert violation.property_id == property_id
