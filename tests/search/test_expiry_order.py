"""If several messages expire in one check, the core and the reference store the same delete markers.

Random traces rarely expire such a group, so these tests generate the groups directly.
"""

from itertools import product

import pytest

from tests.search.expiry_order import HEADERS, expire_together
from tests.search.reference import JUDGE

pytestmark = pytest.mark.req("STR-SDM-003", "STR-SDM-006", "STR-EXP-006")


@pytest.mark.parametrize("by_update", [False, True])
@pytest.mark.parametrize("subject", ["%.a", "%.b"])
def test_two_messages_that_expire_together_leave_the_markers_of_the_reference(subject: str, *, by_update: bool) -> None:
    """Both the timer and an update that sets ``max_age`` check for expired messages."""
    for first, second in product(HEADERS, repeat=2):
        trace = expire_together(first, second, subject, by_update=by_update)
        verdict = JUDGE.decide(trace, 0)
        assert (verdict.failure, verdict.judged.steps) == ("", trace.steps), (first, second)
