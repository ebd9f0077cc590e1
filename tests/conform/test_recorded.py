"""The recorded responses to the generated cases, which ``python -m tools.recorded_answers`` updates."""

import pytest

from refjs.conform.traces.stored import read_named_cases
from sim.traces.adaptation import list_recorded_traces
from sim.traces.recorded_digests import load_recorded_digests, trace_digest_key
from sim.traces.recorded_responses import load_trace_responses
from tools.recorded_answers import answers_to


@pytest.mark.long
def test_recordings_match_the_set_of_cases_exactly() -> None:
    """Every generated case and each of the first random traces has recorded responses, and nothing else has."""
    assert {trace_digest_key(named.trace) for named in list_recorded_traces()} == load_recorded_digests().keys()


@pytest.mark.long
def test_each_recorded_digest_has_archived_responses() -> None:
    """The archive holds the responses behind the digests, so that a violation can show the expected one."""
    assert [named.name for named in list_recorded_traces()[::20] if load_trace_responses(named) is None] == []


@pytest.mark.parametrize("every", [20, pytest.param(1, marks=pytest.mark.slow)])
@pytest.mark.long
def test_refjs_responses_match_the_recordings(every: int) -> None:
    """No response to a generated case changes unnoticed."""
    changed = [
        case.name
        for case in [*read_named_cases()][::every]
        if answers_to(case.trace) != load_recorded_digests()[trace_digest_key(case.trace)]
    ]

    assert changed == []
