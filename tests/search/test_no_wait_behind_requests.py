"""A ``no_wait`` request arrives while earlier pull requests wait and messages are available.

Random traces rarely combine several waiting requests with unusual batch sizes, so these tests generate every pair.
"""

import pytest

from tests.search.no_wait_behind_requests import BATCH_PAIRS, pull_behind_requests
from tests.search.reference import JUDGE


@pytest.mark.req("CON-PUL-007")
@pytest.mark.parametrize("batches", BATCH_PAIRS, ids=str)
def test_no_wait_request_behind_others_gets_the_same_status_as_in_the_reference(batches: tuple[int, ...]) -> None:
    """``tests/differential`` plays the traces on nats-server, unless the total is negative, which is a known bug."""
    trace = pull_behind_requests(batches)
    verdict = JUDGE.decide(trace, 0)
    assert (verdict.failure, verdict.judged.steps) == ("", trace.steps)
