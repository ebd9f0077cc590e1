"""A filtered consumer that has delivered nothing looks for a message while a pull request is waiting.

Random traces rarely end that search with a byte limit, so these tests generate every event that starts the search.
"""

import pytest

from tests.search.first_search import TRACES
from tests.search.reference import JUDGE


@pytest.mark.req("CON-POS-014")
@pytest.mark.parametrize("name", TRACES)
def test_first_search_skips_the_same_messages_as_the_reference(name: str) -> None:
    """The judge compares the consumer's position after each step."""
    verdict = JUDGE.decide(TRACES[name], 0)
    assert (verdict.failure, verdict.judged.steps) == ("", TRACES[name].steps)
