"""Servers that do not know that they were removed cause no data loss when they keep running or return."""

from typing import Final

import pytest

from refjs.core.account.config import AccountConfig, JetStreamLimits, SecurityConfig, UserConfig
from refjs.core.cluster.groups.logs import META
from refjs.core.cluster.node import Node
from refjs.core.cluster.options import ClusterOptions
from refjs.core.cluster.routes.events import ClusterBootstrapped
from refjs.core.engine.events import DeadlineReached
from refjs.core.engine.options import BrokerOptions
from refjs.core.types.units import MINUTE, SECOND, ServerId
from tests.support.cluster_net import ClusterNet, cluster

STREAM: Final = "/S-"
SECURITY: Final = SecurityConfig(
    accounts=(
        AccountConfig("A", users=(UserConfig("a", "a"),), jetstream=JetStreamLimits()),
        AccountConfig("$SYS", users=(UserConfig("s", "s"),)),
    )
)


def remove(net: ClusterNet, server: str) -> None:
    """Remove a server from the cluster."""
    assert net.connect(net.leader(), "s").api("SERVER.REMOVE", {"peer": server})["success"]
    net.run(2 * SECOND)


@pytest.mark.req("CLU-MET-007", "ERR-10041")
def test_last_cluster_member_cannot_be_removed() -> None:
    """A cluster without members could never elect a leader again."""
    net = cluster(size=2, security=SECURITY)
    last, first = net.leader(), net.followers()[0]
    remove(net, first)
    refused = net.connect(last, "s").api("SERVER.REMOVE", {"peer": last})["error"]
    assert (refused["err_code"], refused["description"]) == (10041, "raft: cannot remove the last peer")
    net.restart(last)
    assert net.elect(META) == last


@pytest.mark.req("CLU-MET-007")
@pytest.mark.parametrize("leader", ["n1", "n3"])
def test_removed_server_does_not_answer_requests(leader: str) -> None:
    """A removed server that keeps running leads nothing, and neither rejects requests nor answers reads."""
    net = cluster(security=SECURITY)
    net.crown("n1")
    client = net.connect("n1", "a")
    client.api("STREAM.CREATE.S", {"name": "S", "subjects": ["s"], "num_replicas": 3, "allow_direct": True})
    net.crown(leader, STREAM)
    client.store("s", b"old")
    remove(net, "n3")
    net.run(30 * SECOND)
    client.store("s", b"new")
    net.run(SECOND)
    for server in ("n1", "n2"):
        near = net.connect(server, "a")
        for _ in range(10):
            assert near.api("STREAM.INFO.S")["state"]["messages"] == 2
            read = near.request("$JS.API.DIRECT.GET.S", b'{"last_by_subj":"s"}')
            assert read is not None
            assert read.payload == b"new"


@pytest.mark.req("CLU-MET-007", "CLU-PUB-001")
@pytest.mark.parametrize("seed", range(1, 5))
@pytest.mark.long
def test_removed_majority_cannot_take_a_stream_back(seed: int) -> None:
    """Two of a stream's three servers are partitioned and removed. On their return, they must not outvote the third."""
    net = cluster(size=5, security=SECURITY, seed=seed)
    client = net.connect("n1", "a")
    client.api("STREAM.CREATE.S", {"name": "S", "subjects": ["s"], "num_replicas": 3})
    gone = [name for name in sorted(net.find_raft_groups(STREAM)) if name != "n1"][-2:]
    net.cut = {
        pair for one in gone for other in net.names if other not in gone for pair in ((one, other), (other, one))
    }
    net.run(25 * SECOND)
    net.elect()
    for server in gone:
        remove(net, server)
    net.run(30 * SECOND)
    acked = [client.store("s")["seq"] for _ in range(5)]
    net.heal()
    net.run(15 * MINUTE)
    net.elect(STREAM)
    assert client.api("STREAM.INFO.S")["state"]["messages"] == len(acked)
    assert len(set(net.digests("S"))) == 1


@pytest.mark.req("CLU-MET-003", "CLU-MET-009")
def test_separately_bootstrapped_clusters_do_not_merge() -> None:
    """Separately bootstrapped servers that have streams stay apart when they connect, and log the reason."""
    net = ClusterNet(size=2, security=SECURITY, joins=True)
    net.cut = {("n1", "n2"), ("n2", "n1")}
    net.run(10 * SECOND)
    for name in net.names:
        net.step(name, ClusterBootstrapped((ServerId(name),)))
    net.run(10 * SECOND)
    for name in net.names:
        net.connect(name, "a").api(f"STREAM.CREATE.of-{name}", {"name": f"of-{name}", "subjects": [name]})
    net.heal()
    net.run(MINUTE)
    for name in net.names:
        jetstream = net.nodes[name].broker.jetstream
        assert jetstream is not None
        assert [known.name for known in jetstream.assignments()] == [f"of-{name}"]
        (other,) = {*net.names} - {name}
        advice = "it can join only with an empty store"
        text = f"JetStream server {other} belongs to another cluster, led by {other}: {advice}"
        assert [line.text for who, line in net.lines if who == name and "belongs" in line.text] == [text]


@pytest.mark.req("CLU-MET-007", "CLU-PUB-001")
@pytest.mark.parametrize("seed", range(1, 4))
def test_removed_servers_cause_no_loss_during_member_restarts(seed: int) -> None:
    """A member that does not know its leader yet ignores removed servers, and those ignore each other."""
    net = cluster(size=5, security=SECURITY, seed=seed, compact_entries=3)
    client = net.connect("n1", "a")
    client.api("STREAM.CREATE.S", {"name": "S", "subjects": ["s"], "num_replicas": 3})
    for number in range(6):
        client.api(f"STREAM.CREATE.T{number}", {"name": f"T{number}", "subjects": [f"t{number}"]})
    gone = [name for name in sorted(net.find_raft_groups(STREAM)) if name != "n1"][-2:]
    for server in gone:
        net.kill(server)
    net.run(25 * SECOND)
    net.elect()
    for server in gone:
        remove(net, server)
    net.run(30 * SECOND)
    for server in gone:
        net.start(server)
    net.run(20 * SECOND)
    left = [name for name in net.names if name not in gone]
    acked = 0
    for server in left:
        net.restart(server)
        for _ in range(30):
            answer = net.connect(left[acked % 3], "a").store("s", timeout=SECOND)
            acked += answer is not None and "seq" in answer
            net.run(SECOND // 2)
    net.run(MINUTE)
    assert net.connect("n1", "a").api("STREAM.INFO.S")["state"]["messages"] >= acked > 30


@pytest.mark.req("CLU-MET-007", "CLU-CHG-007")
def test_evacuation_completes_after_the_server_is_removed() -> None:
    """A server may be removed right after its evacuation is requested, and its streams still move off it."""
    net = cluster(size=4, security=SECURITY)
    net.crown("n1")
    client, admin = net.connect("n1", "a"), net.connect("n1", "s")
    names = [f"X{number}" for number in range(8)]
    for name in names:
        client.api(f"STREAM.CREATE.{name}", {"name": name, "subjects": [name]})
        client.store(name)
    admin.api("SERVER.EVACUATE", {"peer": "n2"})
    net.run(SECOND // 10)
    remove(net, "n2")
    net.run(MINUTE)
    net.kill("n2")
    net.run(MINUTE)
    assert [client.api(f"STREAM.INFO.{name}")["state"]["messages"] for name in names] == [1] * 8


@pytest.mark.req("CLU-MET-009")
def test_removing_the_meta_leader_logs_no_foreign_cluster_warning() -> None:
    """Servers that have not yet learned of the removal still name the old leader, which is not another cluster."""
    net = cluster(size=5, security=SECURITY)
    net.crown("n1")
    remove(net, "n1")
    net.run(MINUTE)
    assert not [line.text for _, line in net.lines if "belongs" in line.text]


@pytest.mark.req("CLU-MET-001", "CFG-JS-001")
def test_stream_works_if_a_member_restarts_without_jetstream() -> None:
    """A server with JetStream disabled tolerates the Raft messages of groups that still list it as a member."""
    net = cluster(size=3)
    net.connect("n1").api("STREAM.CREATE.S", {"name": "S", "num_replicas": 3})
    net.kill("n3")
    options = BrokerOptions(server_name="n3", server_id="n3", cluster_name="test", jetstream=False)
    member = ClusterOptions(ServerId("n3"), [ServerId(name) for name in net.names])
    net.nodes["n3"] = Node(options, member, disk=net.disks["n3"], now=net.now, seed=7)
    net.step("n3", DeadlineReached())
    net.run(10 * SECOND)
    assert net.connect("n1").store("S")["seq"] == 1
