"""A verdict is stated in plain words."""

import pytest

from sim.checkers.catalogue import PROPERTY_IDS
from sim.checkers.headline import HARMS, describe_result
from sim.checkers.verdict import CheckResult, Kind, Verdict
from sim.scenarios.run_checks import _APPLICATION, _RUNS


def test_every_property_has_its_own_harm() -> None:
    """Each property, and each way in which a run or an application fails, has a phrase that no other has."""
    assert HARMS.keys() == {*PROPERTY_IDS, *_RUNS, *_APPLICATION}
    assert len(set(HARMS.values())) == len(HARMS)


@pytest.mark.parametrize(
    ("kinds", "examined", "headline"),
    [
        ({"P3": Kind.OK, "C1": Kind.OK}, 1, "passed: 2 properties held (streams and consumers)"),
        ({"P3": Kind.OK}, 0, "inconclusive: the history has no evidence for any property"),
        ({"P2": Kind.SAFETY, "P3": Kind.SAFETY}, 1, "failed: an acknowledged message was lost"),
        ({"P3": Kind.ALLOWED_LOSS, "P8": Kind.SAFETY}, 1, "failed: a stream exceeded its limits"),
        ({"mine": Kind.SAFETY}, 1, "failed: the check mine found a violation"),
        ({"clients": Kind.STUCK}, 1, "inconclusive: the clients' setup requests never succeeded"),
        (
            {"P3": Kind.ALLOWED_LOSS},
            1,
            "allowed loss: an acknowledged message was lost, after faults that no cluster of this size can survive",
        ),
    ],
)
def test_headline_names_the_worst_harm_or_what_was_checked(
    kinds: dict[str, Kind], examined: int, headline: str
) -> None:
    """The headline follows the most severe verdicts, and a pass needs evidence."""
    verdicts = tuple(Verdict(name, "", kind, examined) for name, kind in kinds.items())
    assert describe_result(CheckResult(verdicts)) == headline
