"""Model checking of the production stream in small scopes, and of mutants that it must detect."""

from __future__ import annotations

import pytest

from refjs.models.explorer import explore
from refjs.models.stream_small import MUTANTS, SCOPES, Scope, SmallStream


@pytest.mark.req("STR-SEQ-001", "STR-LIM-001", "STR-LIM-004", "STR-LIM-010", "STR-DUP-001", "STR-DUP-002")
@pytest.mark.parametrize("scope", SCOPES, ids=lambda scope: scope.name.partition(":")[0])
@pytest.mark.long
def test_stream_matches_the_list_model_in_every_state(scope: Scope) -> None:
    """In any order of publishes, removals and clock ticks, the stream's responses and contents match the model."""
    seen = explore(SmallStream(scope), states_max=100_000)
    assert (seen.complete, seen.violation) == (True, None)
    assert seen.states > 100


@pytest.mark.parametrize(("mutant", "property_id"), MUTANTS, ids=lambda each: getattr(each, "name", ""))
def test_mutant_that_ignores_a_limit_or_window_is_detected(mutant: Scope, property_id: str) -> None:
    """A stream that does not enforce a limit or a window violates the corresponding property."""
    violation = explore(SmallStream(mutant), states_max=100_000).violation
    assert violation is not None
    assert violation.property_id == property_id
