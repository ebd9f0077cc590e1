"""An update changes only the start options of a source.

Random traces rarely do that before the source has copied a message, so these tests generate every pair of options.
"""

import pytest

from tests.search.reference import JUDGE
from tests.search.source_start_updates import generate_start_updates


@pytest.mark.req("STR-SRC-012", "CON-SRC-005")
@pytest.mark.parametrize("retention", ["limits", "interest", "workqueue"])
def test_updated_start_of_a_source_copies_the_same_messages_as_the_reference(retention: str) -> None:
    """``tests/differential`` plays the traces with interest retention on nats-server."""
    for name, trace in generate_start_updates(retention).items():
        verdict = JUDGE.decide(trace, 0)
        assert (name, verdict.failure, verdict.judged.steps) == (name, "", trace.steps)
