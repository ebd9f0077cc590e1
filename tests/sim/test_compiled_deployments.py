"""The simulator tells its deployments apart on the compiled core too. ``make compiled`` repeats this test."""

import pytest

from sim import Experiment


@pytest.mark.smoke
def test_standalone_server_is_not_taken_for_a_cluster_after_another_run() -> None:
    """The first run asks whether its deployment serves JetStream, and the second whether it is a cluster."""

    async def count_servers(servers: list[str]) -> int:
        return len(servers)

    Experiment(1, release="refjs").stream().run()
    assert Experiment(1, release="refjs").stream().coroutine(count_servers).run().returned == {"count_servers": 1}
