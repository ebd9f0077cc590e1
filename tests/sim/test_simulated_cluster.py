"""The simulated cluster with which ``benchmarks.failover`` predicts the time of a failover."""

from benchmarks.simulated_cluster import LargeCluster


def test_benchmark_cluster_acks_publishes_and_fails_over_quickly() -> None:
    """A publish is acknowledged. If the others notice a leader's death, a new one is elected within 0.1 s."""
    crowd = LargeCluster(3)
    crowd.create_stream(0)
    crowd.machines["n1"].send_request("s.0", b"x")
    crowd.run(0.1)
    assert crowd.answers == 2

    leaders = crowd.leaders_by_group()
    crowd.kill_server(leaders["_meta_"])
    assert crowd.run_until_leaders_elected(set(leaders)) < 0.1
