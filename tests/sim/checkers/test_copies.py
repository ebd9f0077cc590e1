"""P12, W1, W2 and W3 know which messages a mirror or source copies, and that it acknowledges them."""

from typing import Literal

import pytest

from sim.checkers.catalogue import check_history
from sim.histories.history import History
from sim.histories.records import Began, Mark, Marked, Observed, Record, StreamTerms
from sim.plans.actions import AddStream
from sim.plans.plan import Plan
from tests.sim.histories import SECOND, created, published, quiet

Retention = Literal["limits", "interest", "workqueue"]


def violated(
    retention: Retention,
    left: list[int],
    copied: list[int],
    *,
    source: dict[str, object] | None = None,
    ended: int = 60,
) -> list[str]:
    """Return the violated properties if S stored 1 to 4 and still has ``left``, and its copy has ``copied``."""
    copy = AddStream(0, "C", config={"sources": [{"name": "S", **(source or {})}]})
    records: list[Record] = [Began("by hand", 1, ("n1",), ("p1",), plan=Plan(1, 2, (), (copy,)).as_data())]
    records += created("S", terms=StreamTerms(retention=retention))
    records += [each for seq in (1, 2, 3, 4) for each in published(seq, seq, seq * 10, subject=f"s.{seq % 2}")]
    records += [Marked(SECOND, Mark.STARTED, "n1"), *quiet(2 * SECOND, ended * SECOND)]
    records.append(Observed(ended * SECOND, "n1", "S", 4, "", tuple((seq, f"v{seq}") for seq in left)))
    messages = tuple((number, f"v{seq}") for number, seq in enumerate(copied, start=1))
    records.append(Observed(ended * SECOND, "n1", "C", len(copied), "", messages))
    result = check_history(History(records=records), properties=["P4", "P12", "W1", "W2", "W3"])
    return [verdict.property_id for verdict in result.verdicts if not verdict.ok]


def test_work_queue_may_remove_only_messages_its_copy_has_stored() -> None:
    """A message that is in neither stream was acknowledged too early, and one that is in both was never removed."""
    assert violated("workqueue", [], [1, 2, 3, 4]) == []
    assert violated("workqueue", [], [1, 2, 4]) == ["P12", "W1"]
    assert violated("workqueue", [4], [1, 2, 3, 4]) == ["W3"]


def test_copy_of_an_interest_stream_may_miss_only_earlier_messages() -> None:
    """Messages from before the copy's consumer existed are lost to it."""
    assert violated("interest", [], [3, 4]) == []
    assert violated("interest", [], [2, 4]) == ["P12"]
    assert violated("interest", [4], [3], ended=10) == []


@pytest.mark.parametrize(
    ("source", "copied"),
    [
        ({"filter_subject": "s.0"}, [2, 4]),
        ({"subject_transforms": [{"src": "s.1", "dest": "x"}]}, [1, 3]),
        ({"opt_start_seq": 3}, [3, 4]),
    ],
)
def test_a_copy_holds_exactly_the_selected_messages(source: dict[str, object], copied: list[int]) -> None:
    """Both a missing and an additional message are violations."""
    every = [1, 2, 3, 4]

    assert violated("limits", every, copied, source=source) == []
    assert violated("limits", every, copied[1:], source=source) == ["P12"]
    assert violated("limits", every, every, source=source) == ["P12"]


def test_a_copy_may_lag_only_while_copying_may_be_stalled() -> None:
    """A gap, a duplicate and a wrong order are violations at any time."""
    every = [1, 2, 3, 4]

    assert violated("limits", every, [1, 2], ended=10) == []
    assert violated("limits", every, [1, 2]) == ["P12"]
    for wrong in ([1, 3], [1, 2, 2], [2, 1]):
        assert violated("limits", every, wrong, ended=10) == ["P12"]
