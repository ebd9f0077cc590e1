"""The large simulated cluster with which ``benchmarks.crowd`` and ``benchmarks.failover`` measure costs."""

from __future__ import annotations

from benchmarks.crowd import Row, page
from sim.cluster.many_servers import LargeCluster, StepCost


def test_benchmark_cluster_acks_publishes_and_fails_over_quickly() -> None:
    """Every publish is acknowledged. If the others notice a leader's death, a new one is elected within 0.1 s."""
    crowd = LargeCluster(3)
    crowd.create_stream(0)
    crowd.publish_at_constant_rate(1)
    crowd.run(0.1)
    crowd.loaded = False
    crowd.run(0.1)
    assert crowd.answers == 1 + crowd.published > 10

    leaders = crowd.leaders_by_group()
    crowd.kill_server(leaders["_meta_"])
    assert crowd.run_until_leaders_elected(set(leaders)) < 0.1


def test_benchmark_table_shows_load_and_per_message_costs() -> None:
    """The cost of a publish is the difference between the loaded and the idle cluster, per message."""
    idle, load = StepCost(0.5, 10, 100, 10), StepCost(1.5, 2010, 700, 60)
    text = page([Row(100, 1000, 800, 0.25, idle, load, 0.009)])
    assert "| 100 | 1,000 | load | 1.500 | 2,010 | 700 | 60 |" in text
    assert "| 100 | 1,000 | 800 | 250.0 | 6.0 | 0.50 | 9 |" in text
