"""A result says how many properties were checked, and why the others were not."""

from refjs.support.wording import format_count
from sim.checkers.catalogue import PROPERTY_IDS, check_history
from sim.checkers.scope import WITHOUT_EVIDENCE, summarise_checks, unchecked_properties
from sim.checkers.verdict import CheckResult, Kind, verdict_from_findings
from sim.histories.records import Ended
from tests.sim.histories import acked, history, holds


def test_empty_history_gives_a_reason_for_each_unchecked_property() -> None:
    """No property is checked on an empty history, and each has a reason."""
    result = check_history(history(Ended(1, 1, 1)))

    assert WITHOUT_EVIDENCE.keys() == PROPERTY_IDS.keys()
    assert (unchecked_properties(result).keys(), summarise_checks(result)) == (
        PROPERTY_IDS.keys(),
        "no property was checked",
    )


def test_summary_counts_only_checked_properties_as_holding() -> None:
    """A property that had no evidence or was not requested counts as not checked."""
    result = check_history(
        history(acked(1, 1, 1, 2), holds("n1", (1, "v1")), Ended(5, 1, 1)), properties=["P3", "P4", "P10"]
    )

    assert summarise_checks(result) == f"all 2 checked properties hold; {len(PROPERTY_IDS) - 2} were not checked"
    assert unchecked_properties(result)["P10"] == "no atomic batch was published"
    assert unchecked_properties(result)["P1"] == "not guaranteed in this run"


def test_aborted_run_leaves_all_properties_unchecked() -> None:
    """An aborted run reports only the abort."""
    result = CheckResult(
        (verdict_from_findings("time", "time goes on", ["it stood still"], examined=1, kind=Kind.STUCK),)
    )

    assert summarise_checks(result) == f"1 of 1 checked property is violated; {len(PROPERTY_IDS)} were not checked"
    assert set(unchecked_properties(result).values()) == {"the run was aborted"}


def test_counts_use_singular_or_plural_nouns() -> None:
    """A count of one takes the singular, and all other counts take the plural."""
    assert [format_count(number, "publish") for number in (0, 1, 2)] == ["0 publishes", "1 publish", "2 publishes"]
    assert [format_count(2_000, noun) for noun in ("delivery", "day", "server")] == [
        "2,000 deliveries",
        "2,000 days",
        "2,000 servers",
    ]
