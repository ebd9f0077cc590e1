"""A server that has missed many messages gets a snapshot, despite faults during the transfer."""

import re
from typing import Final

import pytest

from refjs.core.types.units import MILLISECOND
from sim.faults import Fault, Kill, Partition, SlowLinks
from sim.plans.actions import AddStream, Publish
from sim.plans.plan import Plan
from sim.scenarios.registry import SCENARIOS
from sim.scenarios.scenario import run
from tests.sim.raft_runs import failed

BACK_MS: Final = 40_000
TROUBLE_MS: Final = BACK_MS + 3_300
PARTS: Final = 6
"""The number of parts with messages in the snapshot, which has a megabyte and a half."""
WINDOW: Final = 3
"""The parts that the leader sends in the third round trip, for requests that were under way at the fault."""


@pytest.mark.req("CLU-REC-001")
@pytest.mark.parametrize(
    "trouble",
    [Kill(TROUBLE_MS, 8_000), Partition(TROUBLE_MS, 6_000, ("n3",)), Kill(TROUBLE_MS, 2_000, "n3")],
    ids=["the leader ends", "the link is cut", "the follower ends"],
)
def test_snapshot_transfer_survives_leader_follower_or_link_failure(trouble: Fault) -> None:
    """A server catches up over a slow link though the leader, follower or link fails. Few parts are sent twice."""
    away = Partition(15_000, BACK_MS - 15_000, ("n3",)), SlowLinks(BACK_MS - 1_000, 35_000, ("n3",), 300)
    publishing = Publish(15_500, "p1", 1_400, 5, padding=3_000), Publish(BACK_MS, "p2", 100)
    clients = AddStream(0, config={"max_msgs": 500}), *publishing  # Log longer than the state.
    outcome = run(SCENARIOS["leader_crash"], 4, Plan(75_000, 110_000, (*away, trouble), clients), capture=True)

    assert failed(outcome) == []
    assert outcome.history.capture is not None
    parts = [each for each in outcome.history.capture.messages if each.frame.kind == "snapshot" and each.arrivals]
    parts = [each for each in parts if re.search(r"part of a snapshot, \d{6} bytes", each.frame.text)]
    before = [part for part in parts if part.sent < TROUBLE_MS * MILLISECOND]
    assert 0 < len(before) < PARTS <= len(parts) <= PARTS + len(before) + WINDOW
    assert {part.target for part in parts} == {"n3"}
