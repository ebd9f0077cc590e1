"""A siege: many connections and subscriptions, and vandals (the command: ``python -m benchmarks.soak``)."""

from __future__ import annotations

import asyncio

import pytest

from benchmarks.soak import CONFIG, Plan, Report, soak
from refjs.testing.peer import RefjsServer

KIB = 1024

pytestmark = pytest.mark.req("PRO-LIV-002", "PRO-OPS-002", "PRO-CON-005")


def besiege(plan: Plan) -> Report:
    """Run the siege; the server must still be there, and end cleanly."""
    with RefjsServer(config=CONFIG) as server:
        report = asyncio.run(soak(server, plan))
        assert server.stop() == 0
        assert "[FTL]" not in server.log
    print("\n".join(report.lines()))
    assert report.vandals
    assert report.sent
    assert (report.lost, report.errors) == (0, ())
    return report


@pytest.mark.slow
def test_a_short_siege() -> None:
    """Whatever vandals send, and however they go, a healthy client gets every message, and no memory is lost."""
    report = besiege(Plan(connections=50, subscriptions=100, seconds=3.0, seed=2))
    first, second = report.rounds
    assert second.memory_after <= first.memory_after + 16 * KIB


@pytest.mark.long
def test_a_crowd_leaves_its_memory_behind() -> None:
    """Of the memory that clients with many subscriptions took, the system has most again when they are gone."""
    report = besiege(Plan(connections=100, subscriptions=1000, seconds=0.1, rounds=1))
    taken = report.rounds[0].memory_full - report.memory_before
    assert taken > 30 * KIB
    assert report.rounds[0].memory_after <= report.memory_before + taken // 2


@pytest.mark.slow
def test_a_siege() -> None:
    """A thousand connections with a thousand subscriptions each come and go twice; the second time costs nothing."""
    report = besiege(Plan(rounds=2))
    first, second = report.rounds
    assert first.deliveries == second.deliveries == 1000 * 10
    assert second.memory_full <= first.memory_full * 1.25  # what is remembered of those who are gone is in there
    assert first.memory_after <= report.memory_before + (first.memory_full - report.memory_before) // 5
    assert second.memory_after <= first.memory_after * 1.25
    assert report.memory_end <= first.memory_after * 1.25
