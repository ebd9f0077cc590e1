"""An excuse covers only its stored trace and its exact symptom."""

from pathlib import Path

import pytest

from refjs.conform.traces.trace import Trace, decode, encode
from tests.search import in_process
from tests.search.judge import Judge, Verdict
from tests.search.reference_excuses import find_excuse, load_excuses


def find_edited_excuse(replacements: dict[str, str]) -> str:
    """Edit the trace and the symptom of ``partial-purge``, and return the excuse that covers the result."""
    excuse = next(each for each in load_excuses() if each.id == "partial-purge")
    text = f"{encode(excuse.trace)}\0{excuse.symptom} (after the step at 7 ms)"
    for old, new in replacements.items():
        assert old in text
        text = text.replace(old, new)
    trace, _, failure = text.partition("\0")
    return find_excuse(decode(trace), failure)


def test_every_stored_trace_matches_its_own_excuse() -> None:
    """No excuse hides another one."""
    assert [find_excuse(each.trace, each.symptom) for each in load_excuses()] == [each.id for each in load_excuses()]


def test_trace_with_other_lanes_and_names_is_excused() -> None:
    """A search shrinks to the same steps, but numbers and names them differently."""
    renamed = {"purge10": "purge3", "S.C": "T.D", '"C"': '"D"', "of C:": "of D:", "%S": "%T"}
    assert find_edited_excuse(renamed) == "partial-purge"


@pytest.mark.parametrize(
    "replacements",
    [{"server has 2": "server has 3"}, {"ack_floor": "delivered"}, {'"all"': '"explicit"'}, {"PURGE": "MSG.DELETE"}],
    ids=["value", "field", "setting", "request"],
)
def test_other_symptom_or_step_is_not_excused(replacements: dict[str, str]) -> None:
    """Each of these could be a wrong rule of the reference."""
    assert find_edited_excuse(replacements) == ""


@pytest.mark.parametrize("bug", ["", "known"])
def test_search_reports_a_failure_unless_its_shrunk_trace_is_excused(bug: str, tmp_path: Path) -> None:
    """The excuse is asked about the shrunk trace, which here is any single step."""

    def find_bug(trace: Trace, _failure: str) -> str:
        return bug if len(trace.steps) == 1 else ""

    judge = Judge("failing", {}, lambda trace, _seed: Verdict(trace, "a failure", "kind"), find_bug)
    outcome = in_process.search(judge, 0, 0.2, tmp_path)
    assert outcome.traces
    assert len(outcome.failures) == (0 if bug else 1)
