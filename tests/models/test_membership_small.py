"""Any two quorums of successive memberships of a group share a server."""

import pytest

from refjs.models.explorer import explore
from refjs.models.membership_small import MUTANTS, SCOPES, MembershipModel


@pytest.mark.req("CLU-CHG-001", "CLU-CHG-002")
def test_quorums_of_successive_memberships_intersect() -> None:
    """Every majority before a change intersects every majority after it. All memberships with a voter are reached."""
    seen = explore(MembershipModel(SCOPES[0]), states_max=1_000)
    assert (seen.complete, seen.violation, seen.states) == (True, None, 3**5 - 2**5)


def test_changing_two_voters_at_once_is_detected_as_unsafe() -> None:
    """A rule that adds or removes two voters at once is detected, together with the step that splits the group."""
    violation = explore(MembershipModel(MUTANTS[0]), states_max=1_000).violation
    assert violation is not None
    assert (violation.property_id, violation.steps) == ("R9", ("the voters change from a, b, c, d, e to a, b, c",))
