"""A replica finishes reclaiming disk space, however large its snapshots are."""

import pytest

from refjs.control.core_state import list_stream_hosts
from refjs.core.cluster.groups.group_bodies import GroupBodies
from refjs.core.types.internal_sizes import Sizes
from refjs.core.types.units import SECOND
from tests.support.cluster_net import cluster

pytestmark = pytest.mark.long  # The test patches the core, which a compiled core does not allow.


def test_reclaiming_terminates_if_every_snapshot_exceeds_the_limit(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Every snapshot exceeds this limit. The replica must still empty one sparse segment after each."""
    net = cluster(compact_entries=10)
    client = net.connect("n1")
    client.api("STREAM.CREATE.S", {"name": "S", "subjects": ["s.*"], "num_replicas": 3})
    for number in range(100):
        client.store("s.purged" if number % 10 else "s.kept", b"x" * 1_000)
    snapshots, give_back = list[GroupBodies](), GroupBodies.give_back

    def count(bodies: GroupBodies) -> None:
        snapshots.append(bodies)
        assert snapshots.count(bodies) < 30, "the replica writes snapshots without making progress"
        give_back(bodies)

    monkeypatch.setattr(GroupBodies, "give_back", count)
    for node in net.nodes.values():
        for host in list_stream_hosts(node.broker):
            monkeypatch.setattr(host.replica.stream.store.body_store, "sizes", Sizes(wasted_bytes=1))
    assert client.api("STREAM.PURGE.S", {"filter": "s.purged"})["purged"] == 90
    net.run(2 * SECOND)
    assert len(snapshots) > len(net.names)
    assert client.api("STREAM.INFO.S")["state"]["messages"] == 10
    net.check()
