"""What a cluster still answers when most or all of a stream's servers are down."""

import json
from typing import Any, Final

import pytest

from refjs.core.cluster.node import Node
from refjs.core.types.log_line import Level
from refjs.core.types.units import SECOND
from tests.support.cluster_net import Client, cluster

STREAM: Final = "/S-"
UNAVAILABLE: Final = (503, 10008)


def _create(client: Client, name: str = "S", **config: object) -> None:
    body = {"name": name, "subjects": [f"{name}.>"], "allow_direct": True, **config}
    assert "error" not in client.api(f"STREAM.CREATE.{name}", body)
    consumer = {"stream_name": name, "config": {"name": "c", "durable_name": "c", "ack_policy": "explicit"}}
    assert "error" not in client.api(f"CONSUMER.CREATE.{name}.c", consumer)
    assert client.store(f"{name}.a", b"kept")["seq"] == 1


def _code(answer: Any) -> tuple[int, int]:  # noqa: ANN401 - JSON
    return answer["error"]["code"], answer["error"]["err_code"]


def _health(node: Node, now: int) -> tuple[int, Any]:
    answer = node.page("healthz", {}, now)
    assert answer is not None
    return answer.status, json.loads(answer.text)


@pytest.mark.req("CLU-INF-001", "CLU-PLC-005")
def test_stream_info_shows_the_leader_and_replicas() -> None:
    """Stream info shows the leader, since when it leads and the other replicas, or only the server of an R1 stream."""
    net = cluster()
    client = net.connect("n1")
    _create(client, num_replicas=3)
    _create(client, "O", num_replicas=1)
    net.run(2 * SECOND)
    shown, leader = client.api("STREAM.INFO.S")["cluster"], net.leader(STREAM)
    assert list(shown) == [
        "name",
        "raft_group",
        "leader",
        "leader_since",
        "system_account",
        "traffic_account",
        "replicas",
    ]
    assert (shown["name"], shown["leader"], shown["traffic_account"]) == ("test", leader, "$SYS")
    assert [each["name"] for each in shown["replicas"]] == [name for name in net.names if name != leader]
    assert all(list(each) == ["name", "current", "active", "peer"] and each["current"] for each in shown["replicas"])
    (home,) = net.find_raft_groups("/O-")
    assert client.api("STREAM.INFO.O")["cluster"] == {"name": "test", "leader": home}
    assert client.api("CONSUMER.INFO.S.c")["config"]["num_replicas"] == 0


@pytest.mark.req("CLU-INF-002", "CLU-RD-002", "CLU-RD-003", "CLU-REC-004")
@pytest.mark.parametrize("with_leader", [True, False], ids=["leader", "follower"])
def test_survivor_of_three_replicas_answers_no_get(with_leader: bool) -> None:  # noqa: FBT001 - a parameter of pytest
    """It cannot know that the others are down. It reports no leader, and answers other requests as unavailable."""
    net = cluster()
    _create(net.connect("n1"), num_replicas=3)
    net.run(SECOND)
    client = net.connect(net.strand(STREAM, with_leader=with_leader))
    if with_leader:
        assert client.api("STREAM.MSG.GET.S", {"seq": 1}, timeout=SECOND) is None
        assert client.api("STREAM.INFO.S")["cluster"]["leader"] == client.server
    else:
        assert client.api("STREAM.INFO.S", timeout=SECOND) is None
    net.run(21 * SECOND)

    info = client.api("STREAM.INFO.S")
    assert info["state"]["messages"] == 1
    assert "leader" not in info["cluster"]
    assert [each["name"] for each in info["cluster"]["replicas"]] == net.names
    assert {each["name"] for each in info["cluster"]["replicas"] if not each.get("offline")} == {client.server}
    direct = client.request("$JS.API.DIRECT.GET.S", b'{"seq":1}')
    assert direct is None or direct.payload == b""
    for refused in ("STREAM.MSG.GET.S", "CONSUMER.INFO.S.c", "STREAM.PURGE.S", "STREAM.INFO.NONE", "STREAM.NAMES"):
        assert _code(client.api(refused)) == UNAVAILABLE
    status, body = _health(net.nodes[client.server], net.now)
    assert (status, body["status"]) == (503, "unavailable")
    assert body["error"] == "JetStream has not established contact with a meta leader"


@pytest.mark.req("CLU-REC-003")
def test_lost_quorum_is_logged_once() -> None:
    """A new stream leader logs its election, and a server that is left without a quorum logs one warning."""
    net = cluster()
    _create(net.connect("n1"), num_replicas=3)
    _create(net.connect("n1"), "O", num_replicas=1)
    net.run(SECOND)
    leads = (net.leader(STREAM), "JetStream cluster new stream leader for '$G > S'")
    assert [(name, line.text) for name, line in net.lines if "stream leader" in line.text] == [leads]
    left = net.strand(STREAM, with_leader=True)
    net.run(60 * SECOND)
    reported = [(name, line.level, line.text) for name, line in net.lines if "quorum" in line.text.lower()]
    assert reported == [(left, Level.WARN, "JetStream cluster stream '$G > S' has NO quorum, stalled")]


@pytest.mark.req("CLU-REC-002", "CLU-RD-003", "CLU-REC-004")
def test_stream_elects_a_leader_when_its_quorum_returns() -> None:
    """One returning server gives a leader within two elections, and each request then gets exactly one response."""
    net = cluster()
    _create(net.connect("n1"), num_replicas=3)
    client = net.connect(net.strand(STREAM, with_leader=False))
    net.run(15 * SECOND)
    net.start(next(name for name in net.names if name != client.server))
    net.elect(STREAM, 18 * SECOND)
    net.run(SECOND // 10)
    assert client.store("S.a", b"new")["seq"] == 2
    net.elect()
    net.run(5 * SECOND)
    client.sub("answer")
    for endpoint, body in (("STREAM.INFO.S", b""), ("DIRECT.GET.S", b'{"last_by_subj":"S.a"}'), ("STREAM.NAMES", b"")):
        client.pub(f"$JS.API.{endpoint}", body, "answer")
    net.run(SECOND)
    answers = client.take()
    assert len(answers) == 3
    assert b"new" in answers
    assert _health(net.nodes[client.server], net.now) == (200, {"status": "ok"})


@pytest.mark.req("CLU-RD-004", "CLU-PLC-004", "ERR-10118", "ERR-10119", "ERR-10023")
def test_a_stream_whose_servers_are_gone_is_offline() -> None:
    """If a stream's only server is down, the stream and its consumers are offline, and no consumer can be created."""
    net = cluster()
    _create(net.connect("n1"), num_replicas=1)
    (home,) = net.find_raft_groups(STREAM)
    net.kill(home)
    net.elect()
    net.run(6 * SECOND)
    client = net.connect(next(iter(net.nodes)))
    assert _code(client.api("STREAM.INFO.S")) == (500, 10118)
    assert _code(client.api("STREAM.MSG.GET.S", {"seq": 1})) == (500, 10118)
    assert _code(client.api("CONSUMER.INFO.S.c")) == (500, 10119)
    consumer = {"stream_name": "S", "config": {"name": "d", "durable_name": "d", "ack_policy": "explicit"}}
    assert _code(client.api("CONSUMER.CREATE.S.d", consumer)) == (503, 10023)
    assert client.api("STREAM.NAMES")["streams"] == ["S"]
    net.start(home)
    net.elect(STREAM)
    net.run(2 * SECOND)
    assert client.api("STREAM.INFO.S")["state"]["messages"] == 1
