"""When servers are replaced by servers with new names, streams regain their replicas in any order of events."""

import pytest

from refjs.core.cluster.groups.logs import META
from refjs.core.cluster.routes.events import PeerLost
from refjs.core.cluster.routes.messages import GroupMessage
from refjs.core.raft.config import RaftRules
from refjs.core.types.units import SECOND, ServerId
from tests.core.cluster.administered_stream import SECURITY, STREAM, create
from tests.support.cluster_net import ClusterNet, cluster

pytestmark = pytest.mark.req("CLU-MET-007")


def with_stream(size: int = 3) -> ClusterNet:
    """Return a cluster in which every server has a replica of the stream, and n1 leads all groups."""
    net = cluster(size=size, security=SECURITY, haste=4)
    net.crown("n1")
    create(net.connect("n1", "a"), num_replicas=size)
    net.crown("n1", STREAM)
    return net


def remove(net: ClusterNet, server: str) -> None:
    """Remove a server from the cluster."""
    assert net.connect(net.elect(), "s").api("SERVER.REMOVE", {"peer": server})["success"]


def keepers(net: ClusterNet) -> list[str]:
    """Let the cluster settle, and return the stream's voters."""
    net.run(20 * SECOND)
    return sorted(net.find_raft_groups(STREAM)[net.elect(STREAM)].raft.peers)


def test_replacement_that_is_down_at_the_removal_gets_the_replica() -> None:
    """The leader has not heard from the new server since its own restart, and assigns the replica when it does."""
    net = with_stream()
    new = net.join()
    net.run(10 * SECOND)
    net.kill(new)
    for name in ("n1", "n2", "n3"):
        net.restart(name)
    net.elect()
    net.crown("n1")
    remove(net, "n3")
    net.kill("n3")
    net.run(10 * SECOND)
    net.start(new)
    assert keepers(net) == ["n1", "n2", new]


def test_two_removed_servers_are_replaced_as_new_servers_join() -> None:
    """If one new server is available for two removed ones, it gets a replica, and so does the next server to join."""
    net = with_stream(5)
    first = net.join()
    net.run(10 * SECOND)
    for name in ("n4", "n5"):
        net.kill(name)
        remove(net, name)
    assert keepers(net) == ["n1", "n2", "n3", first]
    second = net.join()
    assert keepers(net) == ["n1", "n2", "n3", first, second]


def test_pending_replacement_survives_a_meta_leader_change() -> None:
    """The stream cannot drop the old server for a while, during which a server joins and the meta leader changes."""
    net = with_stream()
    net.loses = lambda _source, _target, message: isinstance(message, GroupMessage) and message.group != META
    net.kill("n3")
    remove(net, "n3")
    net.run(5 * SECOND)
    new = net.join()
    net.run(10 * SECOND)
    net.crown("n2")
    net.loses = lambda _source, _target, _message: False
    assert keepers(net) == ["n1", "n2", new]


def test_learner_that_goes_down_is_promoted_when_it_returns() -> None:
    """It was not removed by an operator, so it need not wait five minutes. It is not a voter while it is down."""
    net = cluster(security=SECURITY, haste=4)
    raft = net.find_raft_groups(META)[net.leader()].raft
    new = net.join()
    assert net.run_until(lambda: new in raft.members.learners)
    net.run(SECOND // 2)
    net.kill(new)
    net.step(net.leader(), PeerLost(ServerId(new)))
    net.run(10 * SECOND)
    assert new not in raft.peers
    net.start(new)
    net.run(10 * SECOND)
    assert new in raft.peers


def test_server_removed_right_after_joining_stays_removed() -> None:
    """The server keeps sending messages, and the leader's periodic check has never seen it as a member."""
    net = cluster(security=SECURITY, haste=4)
    raft, admin = net.find_raft_groups(META)[net.leader()].raft, net.connect(net.leader(), "s")
    new = net.join()
    assert net.run_until(lambda: new in raft.members.learners)
    net.run(SECOND // 10)
    assert admin.api("SERVER.REMOVE", {"peer": new})["success"]
    net.run(10 * SECOND)
    assert new not in raft.members.everybody()


def test_a_stream_that_never_had_a_leader_gets_one_when_its_dead_server_is_removed() -> None:
    """Servers with empty logs need every member's vote, but do not wait for a permanently removed member."""
    net = cluster(security=SECURITY, haste=4, rules=RaftRules(guard_empty_votes=True))
    net.crown("n1")
    net.loses = lambda _source, _target, message: isinstance(message, GroupMessage) and message.group != META
    net.connect("n1", "a").ask("$JS.API.STREAM.CREATE.S", b'{"name":"S","subjects":["s"],"num_replicas":3}')
    net.run(SECOND)
    net.kill("n3")
    net.kill("n2")
    for file in net.disks["n2"].list(
        f"{net.find_raft_groups(STREAM)['n1'].name}/"
    ):  # as if it had crashed before creating them
        net.disks["n2"].remove(file)
    net.start("n2")
    net.loses = lambda _source, _target, _message: False
    net.run(20 * SECOND)
    assert not any(group.raft.leader for group in net.find_raft_groups(STREAM).values())
    remove(net, "n3")
    assert keepers(net) == ["n1", "n2"]


@pytest.mark.req("CLU-CHG-003", "CLU-PLC-001")
@pytest.mark.parametrize("tagged", [("n1", "n2"), ("n1", "n2", "n4")])
def test_placement_update_does_not_assume_tags_of_an_unseen_server(tagged: tuple[str, ...]) -> None:
    """The stream moves to a server that is known to have the new tag, or the update is rejected."""
    net = cluster(size=4, security=SECURITY, haste=4, tags={name: ["ssd"] for name in tagged})
    create(net.connect("n1", "a"), num_replicas=3)
    assert sorted(net.find_raft_groups(STREAM)) == ["n1", "n2", "n3"]
    net.kill("n3")
    for name in ("n1", "n2", "n4"):
        net.restart(name)
    net.run(10 * SECOND)
    config = {"name": "S", "subjects": ["s"], "num_replicas": 3, "placement": {"tags": ["ssd"]}}
    answer = net.connect("n1", "a").api("STREAM.UPDATE.S", config)
    if "n4" in tagged:
        assert keepers(net) == [*tagged]
    else:
        assert answer["error"]["err_code"] == 10005


@pytest.mark.req("CLU-CHG-004")
def test_update_that_removes_the_placement_needs_no_further_server() -> None:
    """The stream has three replicas, and only two servers are left in the cluster."""
    net = cluster(security=SECURITY, haste=4, tags={name: ["ssd"] for name in ("n1", "n2", "n3")})
    client = net.connect("n1", "a")
    create(client, num_replicas=3, placement={"tags": ["ssd"]})
    assert net.connect("n1", "s").api("SERVER.REMOVE", {"peer": "n3"})["success"]
    net.run(20 * SECOND)
    answer = client.api("STREAM.UPDATE.S", {"name": "S", "subjects": ["s"], "num_replicas": 3})
    assert "placement" not in answer["config"]
    assert keepers(net) == ["n1", "n2"]
    assert "seq" in client.store("s")


@pytest.mark.req("CLU-PUB-001", "CLU-PUB-004")
def test_wiped_server_is_not_elected_by_another_empty_replica() -> None:
    """Its own vote also comes from an empty log, so both wait for the third, which has the acknowledged message."""
    net = cluster(security=SECURITY, haste=4, rules=RaftRules(guard_empty_votes=True))
    net.crown("n1")
    net.loses = lambda *way: "n1" in way and isinstance(way[2], GroupMessage) and way[2].group != META
    client = net.connect("n2", "a")
    client.ask("$JS.API.STREAM.CREATE.S", b'{"name":"S","subjects":["s"],"num_replicas":3}')
    net.run(6 * SECOND)
    assert client.store("s")["seq"] == 1
    net.kill("n3")
    net.kill("n2")
    net.wipe_disk("n2")
    net.start("n2")
    net.loses = lambda _source, _target, _message: False
    net.run(20 * SECOND)
    net.start("n3")
    net.run(10 * SECOND)
    assert net.connect("n1", "a").api("STREAM.INFO.S")["state"]["messages"] == 1


@pytest.mark.req("CLU-MET-010", "CLU-PUB-001")
def test_normal_quorum_applies_again_once_lost_servers_are_replaced() -> None:
    """The last of the stream's original servers acknowledges nothing that only it has stored."""
    net = cluster(size=5, security=SECURITY, haste=4)
    net.crown("n1")
    client = net.connect("n1", "a")
    create(client, num_replicas=3)
    for name in ("n2", "n3"):
        net.kill(name)
        remove(net, name)
    net.run(10 * SECOND)
    assert keepers(net) == ["n1", "n4", "n5"]
    assert client.store("s.x")["seq"] == 1
    net.isolate("n1")
    assert client.store("s.x", timeout=SECOND) is None
