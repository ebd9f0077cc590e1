"""The shipped stream, every state of it in small scopes, and streams that the same exploration must find out."""

from __future__ import annotations

import pytest

from refjs.models.explorer import explore
from refjs.models.stream_small import MUTANTS, SCOPES, Scope, SmallStream


@pytest.mark.req("STR-SEQ-001", "STR-LIM-001", "STR-LIM-004", "STR-LIM-010", "STR-DUP-001", "STR-DUP-002")
@pytest.mark.parametrize("scope", SCOPES, ids=lambda scope: scope.name.partition(":")[0])
@pytest.mark.long
def test_a_stream_is_the_list_of_its_model_in_every_state(scope: Scope) -> None:
    """Whatever the order of publishes, removals and ticks, the stream answers and holds what the model does."""
    seen = explore(SmallStream(scope), states_max=100_000)
    assert (seen.complete, seen.violation) == (True, None)
    assert seen.states > 100


@pytest.mark.parametrize(("mutant", "property_id"), MUTANTS, ids=lambda each: getattr(each, "name", ""))
def test_a_stream_that_obeys_other_rules_is_found_out(mutant: Scope, property_id: str) -> None:
    """A limit or window that is not kept breaks the property that says so."""
    violation = explore(SmallStream(mutant), states_max=100_000).violation
    assert violation is not None
    assert violation.property_id == property_id
