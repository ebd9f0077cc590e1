"""Whatever clients do with consumers, refjs does it, ends, and keeps its invariants (C1 to C9)."""

from __future__ import annotations

from itertools import chain

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from refjs.conform.generator.generate import CONSUMERS, WITH_RESTARTS, random_trace
from refjs.conform.traces import trace
from refjs.conform.traces.consumer_traces import consumer_trace
from refjs.conform.traces.run import play_here
from refjs.conform.traces.trace import Request, Restart


@settings(max_examples=60)
@given(seed=st.integers(0, 1 << 32), number=st.integers(0, 1000))
@pytest.mark.long
def test_random_traces_of_consumers(seed: int, number: int) -> None:
    """A trace is the same for the same numbers, survives being written down, and does the same each time."""
    written = consumer_trace(seed, number)
    assert written == consumer_trace(seed, number)
    assert play_here(written) == play_here(trace.decode(trace.encode(written)))


@settings(max_examples=40)
@given(seed=st.integers(0, 1 << 32), number=st.integers(0, 1000))
def test_random_traces_with_restarts(seed: int, number: int) -> None:
    """A trace restarts the server once or twice, and gets the same replies after it is saved and read back."""
    written = random_trace(seed, number, {**CONSUMERS, **WITH_RESTARTS})
    assert written == random_trace(seed, number, {**CONSUMERS, **WITH_RESTARTS})
    assert sum(isinstance(step, Restart) for step in written.steps) in {1, 2}
    assert play_here(written) == play_here(trace.decode(trace.encode(written)))


def test_no_trace_begins_where_nats_server_loses_messages() -> None:
    """No consumer has a start time and several filters, nor the last of each subject and priorities."""
    for step in chain.from_iterable(consumer_trace(1, number).steps for number in range(2000, 2600)):
        config = step.json.get("config") if isinstance(step, Request) and isinstance(step.json, dict) else None
        if isinstance(config, dict):
            assert config.get("deliver_policy") != "by_start_time" or "filter_subjects" not in config
            assert config.get("deliver_policy") != "last_per_subject" or "priority_policy" not in config
