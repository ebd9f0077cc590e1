"""Model checking of a replicated stream and its consumer in small scopes, and of faulty leaders that it must detect."""

import pytest

from refjs.models.explorer import explore
from refjs.models.replicas_small import LARGE_SCOPES, MUTANTS, SCOPES, ReplicasModel, Scope


@pytest.mark.req("CLU-PUB-001", "CLU-PUB-004", "CLU-PUB-006", "CLU-CON-003", "STR-DUP-001", "CON-DLV-003")
@pytest.mark.parametrize("scope", SCOPES, ids=lambda scope: scope.name.partition(":")[0])
def test_acknowledged_state_survives_a_leader_change(scope: Scope) -> None:
    """Whatever is in flight when the leader changes, stored messages, deliveries and acks stay as clients saw them."""
    seen = explore(ReplicasModel(scope), states_max=200_000)
    assert (seen.complete, seen.violation) == (True, None)
    assert seen.states > 100


@pytest.mark.slow
@pytest.mark.parametrize("scope", LARGE_SCOPES, ids=lambda scope: scope.name)
def test_acknowledged_state_survives_a_leader_change_in_large_scopes(scope: Scope) -> None:
    """The same holds with two entries in flight at a time and with more deliveries."""
    seen = explore(ReplicasModel(scope), states_max=1_000_000)
    assert (seen.complete, seen.violation) == (True, None)


@pytest.mark.parametrize(("mutant", "property_id"), MUTANTS, ids=lambda each: getattr(each, "name", ""))
def test_leader_that_responds_too_early_is_detected(mutant: Scope, property_id: str) -> None:
    """A leader that serves or responds too early contradicts what a client has already seen."""
    violation = explore(ReplicasModel(mutant), states_max=200_000).violation
    assert violation is not None
    assert violation.property_id == property_id
