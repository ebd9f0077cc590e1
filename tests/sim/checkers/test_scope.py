"""A judgement says how much was judged, and why the rest was not."""

from __future__ import annotations

from sim.checkers.catalogue import PROPERTY_IDS, check_history
from sim.checkers.scope import WITHOUT_EVIDENCE, not_checked, summary
from sim.checkers.verdict import CheckResult, Kind, conclude
from sim.histories.records import Ended
from sim.wording import counted
from tests.sim.histories import acked, history, holds


def test_each_property_says_what_it_lacked() -> None:
    """Of an empty history no property is judged, and each has a reason."""
    result = check_history(history(Ended(1, 1, 1)))

    assert WITHOUT_EVIDENCE.keys() == PROPERTY_IDS.keys()
    assert (not_checked(result).keys(), summary(result)) == (PROPERTY_IDS.keys(), "no property was checked")


def test_only_what_was_judged_is_said_to_hold() -> None:
    """What was not examined, or not asked, counts as not judged."""
    result = check_history(
        history(acked(1, 1, 1, 2), holds("n1", (1, "v1")), Ended(5, 1, 1)), properties=["P3", "P4", "P10"]
    )

    assert summary(result) == f"all 2 checked properties hold; {len(PROPERTY_IDS) - 2} were not checked"
    assert not_checked(result)["P10"] == "no atomic batch was published"
    assert not_checked(result)["P1"] == "not guaranteed in this run"


def test_a_run_that_broke_off_judges_nothing_else() -> None:
    """Of a run that broke off only that is judged."""
    result = CheckResult((conclude("time", "time goes on", ["it stood still"], examined=1, kind=Kind.STUCK),))

    assert summary(result) == f"1 of 1 checked property is violated; {len(PROPERTY_IDS)} were not checked"
    assert set(not_checked(result).values()) == {"the run was aborted"}


def test_numbers_agree_with_their_nouns() -> None:
    """One of something is singular, and all other numbers are plural."""
    assert [counted(number, "publish") for number in (0, 1, 2)] == ["0 publishes", "1 publish", "2 publishes"]
    assert [counted(2_000, noun) for noun in ("delivery", "day", "server")] == [
        "2,000 deliveries",
        "2,000 days",
        "2,000 servers",
    ]
