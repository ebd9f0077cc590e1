"""L6 requires a leader and responses from a connected majority, and nothing from any other set of servers."""

from typing import Final

import pytest

from sim.checkers.catalogue import check_history
from sim.checkers.verdict import Verdict
from sim.faults import Bridge, Fault, Partition
from sim.histories.history import History
from sim.histories.records import Began, Completed, Invoked, Logged, Mark, Marked, Outcome, Record
from sim.plans.plan import Plan
from tests.sim.histories import SECOND, quiet

SERVERS: Final = ("n1", "n2", "n3")
GROUP: Final = "$G/S-a"


def at(second: int, mark: Mark, server: str = "", detail: str = "") -> Marked:
    """Return a mark of the stream's group if it is about leadership, and of the server otherwise."""
    return Marked(second * SECOND, mark, server, GROUP if mark in (Mark.LED, Mark.DEPOSED) else "", 1, detail)


def checked(*records: Record, fault: Fault | None = None) -> Verdict:
    """Check a history in which n1 leads from the start, and in which the faults are healed after 100 s."""
    plan = Plan(100_000, 130_000, () if fault is None else (fault,))
    began = Began("by hand", 1, SERVERS, ("p1",), plan=plan.as_data())
    first = at(1, Mark.LED, "n1"), Logged(SECOND, "n1", GROUP, 1, 1, 1, committed=True, voters=SERVERS)
    history = History(records=[began, *first, *records, *quiet(100 * SECOND, 130 * SECOND)])
    return check_history(history, properties=["L6"]).verdicts[0]


@pytest.mark.parametrize(
    "failure",
    [
        at(10, Mark.KILLED, "n1"),
        at(10, Mark.PAUSED, "n1"),
        at(10, Mark.CUT, "n1"),
        at(10, Mark.STRUCK, "n1", "clogged"),
    ],
)
def test_a_majority_must_replace_its_leader_within_two_election_deadlines(failure: Marked) -> None:
    """The limit is 38 s, however the leader fails."""
    assert checked(failure, at(47, Mark.LED, "n2")).ok
    assert "n2 and n3 were healthy and connected" in checked(failure, at(49, Mark.LED, "n2")).findings[0]


@pytest.mark.parametrize(
    "other",
    [at(30, Mark.KILLED, "n2"), at(30, Mark.WIPED, "n2"), at(30, Mark.STRUCK, "n2", "slow disk"), at(30, Mark.WEATHER)],
)
def test_nothing_is_required_without_a_healthy_majority(other: Marked) -> None:
    """A second fault leaves only one healthy server."""
    assert checked(at(10, Mark.KILLED, "n1"), other).ok


def test_one_way_partition_gives_the_leader_extra_time_to_step_down() -> None:
    """A one-way partition adds two quorum checks to the limit."""
    deaf = Partition(10_000, 90_000, heard=True)

    assert checked(at(10, Mark.CUT, "n1"), at(68, Mark.LED, "n2"), fault=deaf).ok
    assert not checked(at(10, Mark.CUT, "n1"), at(70, Mark.LED, "n2"), fault=deaf).ok


def test_bridged_partition_still_requires_a_leader() -> None:
    """A leader on one side keeps its quorum, and must be replaced if it steps down."""
    cuts, bridge = (at(10, Mark.CUT, "n1"), at(10, Mark.CUT, "n2")), Bridge(10_000, 90_000, "n3")

    assert checked(*cuts, fault=bridge).ok
    assert not checked(*cuts, at(20, Mark.DEPOSED, "n1"), fault=bridge).ok


def test_a_leader_must_also_acknowledge_publishes() -> None:
    """If only healthy servers are up, a publish may wait 10 s longer than the election."""

    def waited(seconds: int) -> Verdict:
        ended = Completed((20 + seconds) * SECOND, "p1", 1, Outcome.OK, 1)
        return checked(at(10, Mark.KILLED, "n3"), Invoked(20 * SECOND, "p1", 1, "S", "v1"), ended)

    assert waited(47).ok
    assert "the client was still waiting" in waited(49).findings[0]
