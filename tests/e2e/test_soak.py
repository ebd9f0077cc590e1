"""Soak tests with many connections and subscriptions, and misbehaving clients (``python -m benchmarks.soak``)."""

import asyncio

import pytest

from benchmarks.soak import CONFIG, Plan, Report, soak
from refjs.testing.peer import RefjsServer
from tests.support.leaf_sites import stable_ports

KIB = 1024

pytestmark = pytest.mark.req("PRO-LIV-002", "PRO-OPS-002", "PRO-CON-005")


def besiege(plan: Plan, config: str = "") -> Report:
    """Run the soak. The server must survive it and exit cleanly."""
    with RefjsServer(config=CONFIG + config, jetstream=not config) as server:
        report = asyncio.run(soak(server, plan))
        assert server.stop() == 0
        assert "[FTL]" not in server.log
    print("\n".join(report.lines()))
    assert report.vandals
    assert report.sent
    assert (report.lost, report.errors) == (0, ())
    return report


@pytest.mark.slow
def test_short_soak_loses_no_messages_and_leaks_no_memory() -> None:
    """Whatever misbehaving clients send and however they leave, a healthy client gets every message. Nothing leaks."""
    report = besiege(Plan(connections=50, subscriptions=100, seconds=3.0, seed=2))
    first, second = report.rounds
    assert second.memory_after <= first.memory_after + 16 * KIB


@pytest.mark.long
def test_memory_is_released_after_many_subscribers_disconnect() -> None:
    """Most of the memory that clients with many subscriptions used is returned to the system after they leave."""
    report = besiege(Plan(connections=100, subscriptions=1000, seconds=0.1, rounds=1))
    taken = report.rounds[0].memory_full - report.memory_before
    assert taken > 30 * KIB
    assert report.rounds[0].memory_after <= report.memory_before + taken // 2


@pytest.mark.long
def test_server_whose_first_connection_was_a_route_releases_memory_too() -> None:
    """Routes and clients share one series of connection IDs, so the first client need not have the first ID."""
    (port,) = stable_ports(1)
    with RefjsServer(config=f'cluster {{ name: c, listen: "127.0.0.1:{port}" }}', jetstream=False):
        member = f'cluster {{ name: c, listen: "127.0.0.1:-1", routes: ["nats://127.0.0.1:{port}"] }}'
        report = besiege(Plan(connections=100, subscriptions=1000, seconds=0.1, rounds=1), member)
    taken = report.rounds[0].memory_full - report.memory_before
    assert report.rounds[0].memory_after <= report.memory_before + taken // 2


@pytest.mark.slow
def test_memory_stays_stable_over_two_rounds_of_1000_connections() -> None:
    """1,000 connections with 1,000 subscriptions each connect and leave twice. The second round adds little memory."""
    report = besiege(Plan(rounds=2))
    first, second = report.rounds
    assert first.deliveries == second.deliveries == 1000 * 10
    assert second.memory_full <= first.memory_full * 1.25  # This includes the records of closed connections.
    assert first.memory_after <= report.memory_before + (first.memory_full - report.memory_before) // 5
    assert second.memory_after <= first.memory_after * 1.25
    assert report.memory_end <= first.memory_after * 1.25
