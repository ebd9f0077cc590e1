"""The simulated crowd by which ``benchmarks.crowd`` and ``benchmarks.failover`` tell what clusters cost."""

from __future__ import annotations

from benchmarks.crowd import Row, page
from sim.cluster.many_servers import LargeCluster, StepCost


def test_a_crowd_stores_and_fails_over() -> None:
    """Every publish is answered; where the others notice the end of a leader, another leads within moments."""
    crowd = LargeCluster(3)
    crowd.create_stream(0)
    crowd.publish(1)
    crowd.run(0.1)
    crowd.loaded = False
    crowd.run(0.1)
    assert crowd.answers == 1 + crowd.published > 10

    leaders = crowd.leaders()
    crowd.lose(leaders["_meta_"])
    assert crowd.until(set(leaders)) < 0.1


def test_the_page_has_a_line_for_each_size() -> None:
    """What a publish costs is the difference between load and rest, by the message."""
    idle, load = StepCost(0.5, 10, 100, 10), StepCost(1.5, 2010, 700, 60)
    text = page([Row(100, 1000, 800, 0.25, idle, load, 0.009)])
    assert "| 100 | 1,000 | load | 1.500 | 2,010 | 700 | 60 |" in text
    assert "| 100 | 1,000 | 800 | 250.0 | 6.0 | 0.50 | 9 |" in text
