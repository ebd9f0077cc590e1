"""A majority that has silently lost data can elect a leader that contradicts an entry that a follower has committed."""

import pytest

from refjs.core.cluster.groups.logs import META
from refjs.core.cluster.groups.replica_health import ReplicaHealth
from refjs.core.types.units import SECOND
from tests.core.cluster.recovery.filled_stream import STREAM, assert_whole, body, errors, stream
from tests.support.cluster_net import Client, ClusterNet

pytestmark = pytest.mark.req("CLU-REC-001")


def roll_back_majority(part: str, *, is_expected: bool = True) -> tuple[ClusterNet, Client]:
    """Let n2 and n3 forget the latest entries of a group, and elect a leader without n1. Connect a client to n1."""
    net, client = stream(allow_direct=True)
    net.expects_contradictions = is_expected
    client.api("STREAM.CREATE.OTHER", {"name": "OTHER", "num_replicas": 3})
    client.store("s", body(1))
    net.run(2 * SECOND)
    copies = {name: net.disks[name].fork() for name in ("n2", "n3")}
    for number in range(2):
        if part == META:
            client.api(f"STREAM.CREATE.LOST{number}", {"name": f"LOST{number}"})
        else:
            client.store("s", b"lost")
    net.run(2 * SECOND)
    net.isolate("n1")
    for name, disk in copies.items():
        net.kill(name)
        net.disks[name] = disk
    for name in copies:
        net.start(name)
    net.run(20 * SECOND)
    net.heal()
    net.run(10 * SECOND)
    return net, client


def test_contradicted_replica_stops_serving_and_other_streams_continue() -> None:
    """The server logs one error and reports that it is unhealthy."""
    net, client = roll_back_majority(STREAM)

    (line,) = errors(net)
    assert "contradicts the committed entry" in line
    assert net.find_raft_groups(STREAM)["n1"].health is ReplicaHealth.BROKEN
    assert net.health("n1")[0] == 503
    responses = [client.request("$JS.API.DIRECT.GET.S.s") for _ in range(10)]
    assert all(each is not None and each.payload.endswith(body(1)) for each in responses)
    net.crown("n1", "/OTHER-")
    assert client.store("OTHER")["seq"] == 1


def test_contradicted_replica_is_restored_after_the_leader_has_passed_its_commit_index() -> None:
    """The leader's messages replace those that the majority has lost."""
    net, client = roll_back_majority(STREAM)

    for seq in range(2, 6):
        assert client.store("s", body(seq))["seq"] == seq
    net.run(10 * SECOND)

    assert_whole(net, {1, 2, 3, 4, 5})
    assert len(set(net.digests("S"))) == 1
    assert net.health("n1")[0] == 200


def test_contradicted_metadata_disables_jetstream_but_not_core_nats() -> None:
    """The follower has compacted its log, so the contradiction shows when the leader reaches the snapshot's index."""
    net, client = roll_back_majority(META)
    assert errors(net) == []

    net.connect("n2").api("STREAM.CREATE.NEW", {"name": "NEW", "num_replicas": 2})
    net.run(2 * SECOND)

    (line,) = errors(net)
    assert "contradicts the committed entry" in line
    assert net.health("n1")[0] == 503
    client.sub("a")
    client.pub("a", b"m")
    net.run(SECOND)
    assert client.take() == [b"m"]


def test_contradiction_fails_a_test_that_does_not_expect_it() -> None:
    """Without silent damage, only a bug in Raft can cause it, and the repair would hide that bug."""
    with pytest.raises(AssertionError, match="never be truncated"):
        roll_back_majority(STREAM, is_expected=False)
