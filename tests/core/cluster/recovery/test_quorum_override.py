"""After a majority is permanently lost, an operator can override the quorum so that the other servers continue."""

import json

import pytest

from refjs.core.account.config import AccountConfig, JetStreamLimits, SecurityConfig, UserConfig
from refjs.core.cluster.groups.logs import META
from refjs.core.types.units import MINUTE, SECOND
from tests.support.cluster_net import Client, ClusterNet, cluster

REFUSED = "10224 JetStream system rescue not applied: raft: "


def tenants(size: int) -> ClusterNet:
    """Return a cluster with an account ``A`` and its user ``a``, and the user ``s`` of the system account."""
    account = AccountConfig("A", users=(UserConfig("a", "a"),), jetstream=JetStreamLimits())
    system = AccountConfig("$SYS", users=(UserConfig("s", "s"),))
    return cluster(size=size, security=SecurityConfig(accounts=(account, system)))


def quorum_override(admin: Client, body: object = None) -> str:
    """Send a rescue request, and return the error or the change of the quorum."""
    answer = admin.api("META.RESCUE", body)
    assert (answer["server"], answer["server_id"]) == ("n1", "n1")
    if "error" in answer:
        return f"{answer['error']['err_code']} {answer['error']['description']}"
    return f"{answer['prev_quorum']} -> {answer['new_quorum']}"


@pytest.mark.req("CLU-MET-010", "ERR-10224", "EVT-ADV-016")
def test_meta_rescue_lets_one_server_of_three_continue() -> None:
    """With a lowered quorum, the survivor leads. After the others are removed, its streams continue intact."""
    net = tenants(3)
    admin, client = net.connect("n1", "s"), net.connect("n1", "a")
    client.api("STREAM.CREATE.S", {"name": "S", "num_replicas": 3})
    assert client.store("S", b"kept")["seq"] == 1
    assert quorum_override(admin) == "10003 bad request"
    assert quorum_override(admin, {"quorum": 1}) == '10025 invalid JSON: json: unknown field "quorum"'
    assert (
        quorum_override(admin, {"quorum_needed": 3}) == f"{REFUSED}rescue quorum must be between 1 and current quorum"
    )
    assert quorum_override(admin, {"quorum_needed": 1}) == f"{REFUSED}leader is known"
    net.kill("n2")
    net.kill("n3")
    net.run(25 * SECOND)

    admin.sub("$JS.EVENT.ADVISORY.SERVER.META_RESCUE")
    assert quorum_override(admin, {"quorum_needed": 1}) == "2 -> 1"
    (reported,) = [json.loads(payload) for payload in admin.take()]
    assert reported["type"] == "io.nats.jetstream.advisory.v1.meta_rescue"
    assert (reported["server"], reported["server_id"], reported["prev_quorum"], reported["new_quorum"]) == (
        "n1",
        "n1",
        2,
        1,
    )
    net.run(5 * SECOND)
    assert net.leader(META) == "n1"
    for gone in ("n2", "n3"):
        assert admin.api("SERVER.REMOVE", {"peer": gone})["success"]
        net.run(SECOND)

    net.run(20 * SECOND)
    assert client.store("S", b"new")["seq"] == 2
    assert client.api("STREAM.INFO.S")["state"]["messages"] == 2
    assert not net.find_raft_groups(META)["n1"].raft.state.members.lowered


@pytest.mark.req("CLU-MET-010")
def test_meta_rescue_expires_after_five_minutes() -> None:
    """Servers that are not removed within five minutes count towards the quorum again, so the leader steps down."""
    net = tenants(3)
    admin = net.connect("n1", "s")
    net.kill("n2")
    net.kill("n3")
    net.run(25 * SECOND)
    assert quorum_override(admin, {"quorum_needed": 1}) == "2 -> 1"
    net.run(4 * MINUTE)
    assert net.leader(META) == "n1"
    net.run(2 * MINUTE)
    assert net.find_raft_groups(META)["n1"].raft.leader == ""


@pytest.mark.req("CLU-MET-007")
def test_stream_recovers_after_its_dead_majority_is_removed() -> None:
    """If the cluster has a quorum but a stream does not, removing the stream's dead servers is enough."""
    net = tenants(5)
    admin, client = net.connect("n1", "s"), net.connect("n1", "a")
    placement = {"name": "S", "num_replicas": 3}
    client.api("STREAM.CREATE.S", placement)
    assert client.store("S", b"kept")["seq"] == 1
    group = client.api("STREAM.INFO.S")["cluster"]
    keepers = sorted([group["leader"], *(each["name"] for each in group["replicas"])])
    gone = [server for server in keepers if server != "n1"][-2:]
    for server in gone:
        net.kill(server)
    net.run(25 * SECOND)
    assert client.store("S", b"lost", timeout=SECOND) is None
    for server in gone:
        assert admin.api("SERVER.REMOVE", {"peer": server})["success"]
        net.run(2 * SECOND)
    net.run(30 * SECOND)
    assert client.store("S", b"new")["seq"] == 2
    assert len(net.digests("S")) == 3
