"""refjs completes any trace of consumer operations and keeps its invariants (C1 to C9)."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from refjs.conform.generator.generate import CONSUMERS, WITH_RESTARTS, random_trace
from refjs.conform.traces import trace
from refjs.conform.traces.run import normalized_refjs_replies
from refjs.conform.traces.trace import Restart


@settings(max_examples=60)
@given(seed=st.integers(0, 1 << 32), number=st.integers(0, 1000))
@pytest.mark.long
def test_consumer_traces_are_deterministic_and_replayable(seed: int, number: int) -> None:
    """The same seeds give the same trace, and the trace gets the same replies after it is saved and read back."""
    written = random_trace(seed, number, CONSUMERS)
    assert written == random_trace(seed, number, CONSUMERS)
    assert normalized_refjs_replies(written) == normalized_refjs_replies(trace.decode(trace.encode(written)))


@settings(max_examples=40)
@given(seed=st.integers(0, 1 << 32), number=st.integers(0, 1000))
def test_traces_with_restarts_are_deterministic_and_replayable(seed: int, number: int) -> None:
    """A trace restarts the server once or twice, and gets the same replies after it is saved and read back."""
    written = random_trace(seed, number, {**CONSUMERS, **WITH_RESTARTS})
    assert written == random_trace(seed, number, {**CONSUMERS, **WITH_RESTARTS})
    assert sum(isinstance(step, Restart) for step in written.steps) in {1, 2}
    assert normalized_refjs_replies(written) == normalized_refjs_replies(trace.decode(trace.encode(written)))
