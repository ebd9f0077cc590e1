"""The comparison of ``whatif`` with a real nats-server in docs/evidence/README.md is current."""

from __future__ import annotations

import pytest

from benchmarks.generated import put
from benchmarks.whatif import COMPARED, PAGE, load, predict, table
from sim.whatif.failures import FAILURES
from sim.whatif.report import COMPARED_RELEASE
from sim.whatif.trials import figure_or_infinity, summarise_impacts
from tests.support.manual import sections


def test_the_table_shows_the_stored_measurements() -> None:
    """``python -m benchmarks.whatif`` would change nothing, and the page lists every failure."""
    page = PAGE.read_text(encoding="utf-8")

    assert put(page, "whatif", table(load())) == page
    listed = sections("study-failures/what-if.md", "Simulated failures")
    assert [name for name in FAILURES if f"\n| `{name}` |" not in listed] == []


def test_failures_marked_as_compared_have_real_measurements() -> None:
    """Each failure that a report marks as compared has real runs of the version that the report names."""
    measured = load()

    assert [(row.configuration, row.failure) for row in measured.rows] == list(COMPARED)
    assert measured.version == COMPARED_RELEASE
    assert sum(len(row.real) for row in measured.rows) >= 30


@pytest.mark.slow
@pytest.mark.parametrize("number", range(len(COMPARED)))
def test_stored_predictions_still_match_the_model(number: int) -> None:
    """Any change to the core shifts the random delays, so the medians only have to be close."""
    row = load().rows[number]

    stored, fresh = summarise_impacts(row.simulated), summarise_impacts(predict(row, len(row.simulated)).simulated)

    assert figure_or_infinity(fresh.stall_seconds.median) == pytest.approx(
        figure_or_infinity(stored.stall_seconds.median), abs=2.1
    )
    assert figure_or_infinity(fresh.duplicates.median) == pytest.approx(
        figure_or_infinity(stored.duplicates.median), abs=2
    )
    assert fresh.lost.worst == stored.lost.worst
