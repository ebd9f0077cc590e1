"""Overlaps in a configuration with very many subjects are found without comparing every pair."""

import pytest

from refjs.core.consumer import config_rules
from refjs.core.stream import origin_rules
from refjs.core.types.config import ConsumerConfig, StreamConfig, StreamSource, SubjectTransform
from tests.compiled_core import needs_interpreted_core
from tests.support.call_counts import count_calls


def _check(kind: str, number: int) -> int:
    """Return how many calls it takes to check ``number`` subjects."""
    subjects = [f"a.*.{index}" for index in range(number)]
    if kind == "filters":
        consumer = ConsumerConfig(filter_subjects=subjects)
        return count_calls(lambda: config_rules.check_filters(consumer))
    source = StreamSource(name="O", subject_transforms=[SubjectTransform(subject, "") for subject in subjects])
    stream = StreamConfig(name="S", sources=[source])
    return count_calls(lambda: origin_rules.check_sources(stream, {}))


@needs_interpreted_core
@pytest.mark.req("CON-CFG-011", "STR-SRC-002")
@pytest.mark.parametrize("kind", ["filters", "transforms"])
def test_subject_overlap_check_takes_linear_time(kind: str) -> None:
    """Ten times as many subjects take about ten times as many calls."""
    assert _check(kind, 500) < 12 * _check(kind, 50)
