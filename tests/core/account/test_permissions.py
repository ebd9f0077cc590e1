"""Compiled permissions: the cost of tracking allowed reply subjects, and wildcards in subscribe permissions."""

import pytest

from refjs.core.account.config import Permissions, ResponseRule, SubjectRule
from refjs.core.account.permissions import CompiledPermissions


@pytest.mark.req("PRO-PRM-006")
def test_tracking_reply_subjects_takes_linear_time() -> None:
    """Each unexpired reply subject is checked only a few times, as measured by the number of clock reads."""
    asked = 0

    def clock() -> int:
        nonlocal asked
        asked += 1
        return 0

    rights = CompiledPermissions(Permissions(responses=ResponseRule(max_msgs=1)), clock)
    for number in range(5_000):
        rights.grant_reply_permission(b"in.%d" % number)

    assert asked < 5_000 * 3
    assert rights.may_publish(b"in.1")


@pytest.mark.req("PRO-PRM-003", "PRO-PRM-005")
def test_a_star_does_not_permit_a_wider_wildcard() -> None:
    """A ``*`` in an entry covers a ``*`` in the subject or queue of a subscription, but not a ``>``."""
    rights = CompiledPermissions(Permissions(subscribe=SubjectRule(("w.*", "v q.*"))), lambda: 0)
    asked = [(b"w.*", b""), (b"w.>", b""), (b"v", b"q.*"), (b"v", b"q.>")]
    assert [rights.may_subscribe(subject, queue) for subject, queue in asked] == [True, False, True, False]
