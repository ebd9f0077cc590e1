"""If a message has two faults, the core and the reference report the same one.

A random message rarely has two faults, so these tests generate every pair.
"""

import pytest

from tests.search.header_pairs import WAYS, generate_header_pairs
from tests.search.reference import JUDGE


@pytest.mark.req("STR-SCH-002")
@pytest.mark.parametrize("way", WAYS)
def test_message_with_two_faults_gets_the_error_of_the_reference(way: str) -> None:
    """The three ways to publish check a message in different orders."""
    for name, trace in generate_header_pairs(way):
        verdict = JUDGE.decide(trace, 0)
        assert (verdict.failure, len(verdict.judged.steps)) == ("", len(trace.steps)), name
