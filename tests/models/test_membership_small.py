"""Successive memberships of a group share a server in any two of their quorums."""

from __future__ import annotations

import pytest

from refjs.models.explorer import explore
from refjs.models.membership_small import MUTANTS, SCOPES, MembershipModel


@pytest.mark.req("CLU-CHG-001", "CLU-CHG-002")
def test_quorums_of_successive_memberships_meet() -> None:
    """Whatever step a group may take, no majority before it misses one after it; all that has a voter is reached."""
    seen = explore(MembershipModel(SCOPES[0]), states_max=1_000)
    assert (seen.complete, seen.violation, seen.states) == (True, None, 3**5 - 2**5)


def test_two_voters_at_once_are_found_out() -> None:
    """A rule that lets two voters come or go at once is caught, with the step that splits the group."""
    violation = explore(MembershipModel(MUTANTS[0]), states_max=1_000).violation
    assert violation is not None
    assert (violation.property_id, violation.steps) == ("R9", ("the voters change from a, b, c, d, e to a, b, c",))
