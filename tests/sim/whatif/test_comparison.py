"""The comparison of ``whatif`` with a real nats-server in docs/evidence/README.md is current."""

from pathlib import Path

import pytest

from benchmarks.generated import put
from benchmarks.whatif import PAGE, SUITES, Row, find_servers, format_table, load, predict
from benchmarks.whatif_cases import CALIBRATION, Combination
from sim.plans.plan import check
from sim.whatif.failures import FAILURES
from sim.whatif.impact import Impact
from sim.whatif.trials import figure_or_infinity, summarise_impacts
from tests.support.manual import sections


@pytest.mark.parametrize("suite", SUITES)
def test_the_table_shows_the_stored_measurements(suite: str) -> None:
    """``python -m benchmarks.whatif`` would change nothing, and each combination has a valid plan and real runs."""
    page, measured = PAGE.read_text(encoding="utf-8"), load(suite)

    assert put(page, suite, format_table(measured)) == page
    for row in measured.rows:
        check(row.combination.build_plan(1, 10_000))
        assert len(row.real) >= 3


def test_the_manual_lists_every_failure() -> None:
    """Each failure has a row in the table of simulated failures."""
    listed = sections("study-failures/what-if.md", "Simulated failures")

    assert [name for name in FAILURES if f"\n| `{name}` |" not in listed] == []


def test_failures_marked_as_compared_have_real_measurements() -> None:
    """Each failure that a report marks as compared has real runs of the version that the report names."""
    measured = {row.combination for row in load("calibration").rows if row.real}

    assert {Combination("R3", name) for name, failure in FAILURES.items() if failure.is_compared} <= measured


@pytest.mark.parametrize(
    ("real", "agrees"),
    [
        (Impact(0, 0, 3.0, 9, 0, 9.0), True),
        (Impact(0, 0, 2.9, 0, 0, 5.0), False),
        (Impact(0, 0, 5.0, 0, 0, 9.1), False),
        (Impact(0, 0, None, 0, 0, 5.0), False),
        (Impact(1, 0, 5.0, 0, 0, 5.0), False),
    ],
)
def test_a_row_agrees_only_if_every_real_run_is_near_the_models_range(real: Impact, *, agrees: bool) -> None:
    """A stall may be a second shorter or longer, and a loss must be within the range."""
    model = [Impact(0, 0, 4.0, 0, 0, 4.0), Impact(0, 0, 8.0, 0, 0, 8.0)]

    assert Row(CALIBRATION[0], [model[0], real], model).agrees() == agrees


def test_a_missing_server_is_named(tmp_path: Path) -> None:
    """The message says which option supplies it."""
    with pytest.raises(SystemExit, match=r"nats-server 2\.0\.0 was not found; pass its path with --server"):
        find_servers([], {"2.0.0"})
    with pytest.raises(SystemExit, match="cannot run"):
        find_servers([tmp_path / "missing"], set())


@pytest.mark.slow
@pytest.mark.parametrize("number", range(len(CALIBRATION)))
def test_stored_predictions_still_match_the_model(number: int) -> None:
    """Any change to the core shifts the random delays, so the medians only have to be close."""
    row = load("calibration").rows[number]

    stored, fresh = summarise_impacts(row.simulated), summarise_impacts(predict(row, len(row.simulated)).simulated)

    assert figure_or_infinity(fresh.stall_seconds.median) == pytest.approx(
        figure_or_infinity(stored.stall_seconds.median), abs=2.1
    )
    assert figure_or_infinity(fresh.duplicates.median) == pytest.approx(
        figure_or_infinity(stored.duplicates.median), abs=2
    )
    assert fresh.lost.worst == stored.lost.worst
