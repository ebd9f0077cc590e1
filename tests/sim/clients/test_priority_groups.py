"""Clients share a consumer through a priority group. The first is served, and the others stand by."""

import pytest

from sim import SCENARIOS, Plan, Setup, run
from sim.histories.records import Delivered
from sim.plans.actions import Action, AddConsumer, AddStream, Publish, Pull


@pytest.mark.parametrize("policy", ["overflow", "pinned_client", "prioritized"])
def test_only_one_client_is_served_while_it_keeps_pulling(policy: str) -> None:
    """As long as the first client pulls in time, it gets every message."""
    group: dict[str, object] = {"priority_policy": policy, "priority_groups": ["g"]}
    clients: tuple[Action, ...] = (
        AddStream(0, "S", 1),
        AddConsumer(0, "S", "c", group),
        Publish(1_000, "p1", 20, 50, stream="S"),
        *(Pull(0, name, batch=5, stream="S", consumer="c") for name in ("c1", "c2")),
    )
    done = run(SCENARIOS["fuzz"], 1, Plan(5_000, 12_000, (), clients, Setup(servers=1)))
    given = {delivered.client for delivered in done.history.of(Delivered)}

    assert [verdict.findings for verdict in done.result.verdicts if not verdict.ok] == []
    assert len(given) == 1
