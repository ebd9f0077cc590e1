"""A cluster gives operators' tools the monitoring data and the API responses that they get from nats-server."""

import json
from typing import Any, Final

import pytest

from refjs.core.account.config import AccountConfig, JetStreamLimits, SecurityConfig, UserConfig
from refjs.core.cluster.groups.logs import META
from refjs.core.cluster.routes.messages import GroupMessage
from refjs.core.engine.server_quota import JetStreamBounds
from refjs.core.types.units import MILLISECOND, MINUTE, SECOND
from tests.support.cluster_net import ClusterNet, cluster

STREAM: Final = "/S-"
_SECURITY: Final = SecurityConfig(
    accounts=(
        AccountConfig("A", users=(UserConfig("a", "a"),), jetstream=JetStreamLimits()),
        AccountConfig("$SYS", users=(UserConfig("s", "s"),)),
    )
)
_REPLICAS: Final = {"three": 3, "two": 2, "one": 1}


@pytest.fixture
def net() -> ClusterNet:
    """Return a cluster with the replicated stream S, whose consumers have each received one of three messages."""
    net = cluster(security=_SECURITY)
    client = net.connect("n1", "a")
    client.api("STREAM.CREATE.S", {"name": "S", "subjects": ["s"], "num_replicas": 3})
    for name, replicas in _REPLICAS.items():
        config = {"durable_name": name, "ack_policy": "explicit", "num_replicas": replicas, "ack_wait": 10 * MINUTE}
        client.api(f"CONSUMER.CREATE.S.{name}", {"stream_name": "S", "config": config})
        client.store("s")
        client.ask(f"$JS.API.CONSUMER.MSG.NEXT.S.{name}", b"1")
    net.run(2 * SECOND)
    return net


def _page(net: ClusterNet, server: str, name: str, **query: str) -> Any:  # noqa: ANN401 - JSON
    page = net.nodes[server].page(name, {key.replace("_", "-"): value for key, value in query.items()}, net.now)
    assert page is not None
    return json.loads(page.text)


def _stream(net: ClusterNet, server: str) -> Any:  # noqa: ANN401 - JSON
    return _page(net, server, "jsz", consumers="1", raft="1")["account_details"][0]["stream_detail"][0]


def _servers(group: Any) -> set[str]:  # noqa: ANN401 - JSON
    return {group["leader"], *(each["name"] for each in group.get("replicas", []))}


@pytest.mark.req("EVT-MON-016", "CLU-INF-004")
def test_every_replica_reports_the_stream_and_its_group(net: ClusterNet) -> None:
    """All replicas name the group and leader that the API reports, and each lists the other replicas."""
    group = net.connect("n1", "a").api("STREAM.INFO.S")["cluster"]
    for server in net.names:
        stream = _stream(net, server)
        assert stream["stream_raft_group"] == stream["cluster"]["raft_group"] == group["raft_group"]
        assert stream["cluster"]["leader"] == group["leader"]
        assert ("leader_since" in stream["cluster"]) == (server == group["leader"])
        others = {each["name"]: each for each in stream["cluster"]["replicas"]}
        assert set(others) == set(net.names) - {server}
        assert server == group["leader"] or others[group["leader"]]["current"]


@pytest.mark.req("EVT-MON-016", "CLU-INF-004")
def test_a_consumer_is_shown_on_the_servers_that_its_info_lists(net: ClusterNet) -> None:
    """Followers show a consumer's position under the consumer's own group name, and count it as an HA asset."""
    client = net.connect("n1", "a")
    groups = {name: client.api(f"CONSUMER.INFO.S.{name}")["cluster"] for name in _REPLICAS}
    assert [groups[name].get("raft_group", "")[:6] for name in _REPLICAS] == ["C-R3F-", "C-R2F-", ""]
    for server in net.names:
        stream, expected = _stream(net, server), [name for name in _REPLICAS if server in _servers(groups[name])]
        assert [each["name"] for each in stream["consumer_detail"]] == expected
        named = {each["name"]: each["raft_group"] for each in stream["consumer_raft_groups"]}
        assert len({group[-8:] for group in named.values()}) == len(expected)
        for consumer in stream["consumer_detail"]:
            name = consumer["name"]
            assert (consumer["delivered"]["stream_seq"], consumer["num_ack_pending"]) == (1, 1)
            assert consumer["num_pending"] == (2 if server == groups[name]["leader"] else 0)
            assert named[name] == groups[name].get("raft_group", f"C-R1F-{named[name][-8:]}")
        totals = _page(net, server, "jsz")
        assert totals["consumers"] == stream["state"]["consumer_count"] == len(expected)
        assert totals["ha_assets"] == 2 + len(set(expected) - {"one"})


@pytest.mark.req("EVT-MON-017")
def test_raftz_lists_the_groups_of_one_account(net: ClusterNet) -> None:
    """The system account has the meta group, and any other account has its replicated streams and consumers."""
    leader = net.leader(STREAM)
    stream = _stream(net, leader)
    names = [stream["stream_raft_group"], *(each["raft_group"] for each in stream["consumer_raft_groups"][:2])]
    groups = _page(net, leader, "raftz", acc="A")["A"]
    assert list(groups) == sorted(names)
    assert all(each["state"] == "LEADER" and "leader_since" in each for each in groups.values())
    assert list(_page(net, leader, "raftz", acc="A", group=names[0])["A"]) == names[:1]
    assert list(_page(net, leader, "raftz")["$SYS"]) == [META]
    assert _page(net, leader, "raftz", acc="unknown") == _page(net, leader, "raftz", group="unknown") == {}


@pytest.mark.req("EVT-MON-014")
def test_the_meta_leader_reports_its_replicas_and_their_lag(net: ClusterNet) -> None:
    """Only the meta leader's STATSZ lists the replicas, with the number of entries that each lacks."""
    leader, slow = net.leader(), net.followers()[0]
    net.loses = lambda _source, target, message: target == slow and isinstance(message, GroupMessage)
    net.connect(leader, "a").ask("$JS.API.STREAM.CREATE.T", b'{"name":"T"}')
    net.run(SECOND)
    operator, shown = net.connect(leader, "s"), {}
    for server in net.names:
        answer = operator.request(f"$SYS.REQ.SERVER.{server}.STATSZ")
        assert answer is not None
        shown[server] = json.loads(answer.payload)["statsz"]["jetstream"]["meta"]
    assert {server: meta["name"] for server, meta in shown.items() if "replicas" in meta} == {leader: "test"}
    assert {each["name"]: each["lag"] for each in shown[leader]["replicas"] if "lag" in each} == {slow: 1}


@pytest.mark.req("EVT-SYS-004", "EVT-SYS-005")
def test_periodic_events_reach_a_subscriber_on_another_server(net: ClusterNet) -> None:
    """Every server publishes its statistics, even if no system user is connected to it."""
    net.connect("n3", "a")
    operator = net.connect("n2", "s")
    operator.sub("$SYS.SERVER.*.STATSZ")
    operator.sub("$SYS.ACCOUNT.A.SERVER.CONNS")
    for _ in range(2):
        net.run(31 * SECOND)
        events = {(each.subject[-5:], json.loads(each.payload)["server"]["name"]) for each in operator.messages}
        assert events == {(b"TATSZ", "n1"), (b"TATSZ", "n2"), (b"TATSZ", "n3"), (b"CONNS", "n1"), (b"CONNS", "n3")}
        operator.take()


@pytest.mark.req("CLU-REC-004", "EVT-MON-007")
def test_healthz_for_one_account_or_stream_still_checks_raft_groups(net: ClusterNet) -> None:
    """A check of one account or stream fails without a quorum, and so does a check of the metadata alone."""
    server = net.followers(STREAM)[0]
    narrowed = [{"account": "A"}, {"account": "A", "stream": "S"}, {"account": "A", "stream": "S", "consumer": "three"}]
    net.connect("n1", "a").api("STREAM.CREATE.T", {"name": "T", "num_replicas": 3})
    net.loses = lambda _source, _target, message: isinstance(message, GroupMessage) and STREAM in message.group
    net.run(20 * SECOND)
    for query in narrowed:
        error = _page(net, server, "healthz", **query)["error"]
        assert error == "JetStream stream 'A > S' is not current: group node unhealthy"
    assert _page(net, server, "healthz", account="A", stream="T") == {"status": "ok"}
    assert _page(net, server, "healthz", js_meta_only="1") == {"status": "ok"}

    net.isolate(server)
    net.run(20 * SECOND)
    for query in [*narrowed, {"js_meta_only": "1"}, {"account": "unknown"}]:
        error = _page(net, server, "healthz", **query)["error"]
        assert error == "JetStream has not established contact with a meta leader"
    assert _page(net, server, "healthz", js_server_only="1") == {"status": "ok"}


@pytest.mark.req("EVT-MON-016", "EVT-MON-007")
def test_an_account_is_reported_for_the_whole_cluster(net: ClusterNet) -> None:
    """Every server reports the bytes of all replicas, and an account without streams is unknown to ``/healthz``."""
    client = net.connect("n1", "a")
    client.api("STREAM.CREATE.ONE", {"name": "ONE", "subjects": ["one"], "storage": "memory"})
    client.store("one")
    sizes = [client.api(f"STREAM.INFO.{name}")["state"]["bytes"] for name in ("S", "ONE")]
    net.run(12 * SECOND)
    for server in net.names:
        account = _page(net, server, "jsz", accounts="1")["account_details"][0]
        assert (account["storage"], account["memory"], account["api"]["total"]) == (3 * sizes[0], sizes[1], 7)
    for name in ("S", "ONE"):
        client.api(f"STREAM.DELETE.{name}")
    assert _page(net, net.leader(), "healthz", account="A")["error"] == 'JetStream account "A" not found'


@pytest.mark.req("CLU-CHG-010", "ERR-10040", "ERR-10075")
@pytest.mark.parametrize("action", ["REMOVE", "EVACUATE"])
def test_consumer_peer_removal_moves_it_and_keeps_its_position(net: ClusterNet, action: str) -> None:
    """A consumer with fewer replicas than its stream moves off any of its servers and keeps its position."""
    client = net.connect("n1", "a")

    def ask(consumer: str, body: object, stream: str = "S") -> Any:  # noqa: ANN401 - JSON
        answer = client.api(f"CONSUMER.PEER.{action}.{stream}.{consumer}", body)
        assert answer["type"].endswith(f".consumer_{action.lower()}_peer_response")
        return answer["error"]["err_code"] if "error" in answer else answer["success"]

    for name in ("one", "two"):
        for pick in (min, max):
            gone = pick(_servers(client.api(f"CONSUMER.INFO.S.{name}")["cluster"]))
            assert ask(name, {"peer": gone}) is True
            net.run(SECOND)
            info = client.api(f"CONSUMER.INFO.S.{name}")
            assert len(_servers(info["cluster"]) - {gone}) == _REPLICAS[name]
            assert info["delivered"]["stream_seq"] == 1
            assert ask(name, {"peer": gone}) == 10040
    peer = {"peer": "n1"}
    assert [ask("three", peer), ask("none", peer), ask("none", peer, "none")] == [10075, 10014, 10059]
    assert [ask("none", {}, "none"), ask("three", {"peer": 1}), ask("three", {"peer": "n9"})] == [10003, 10025, 10040]
    net.kill(net.followers(STREAM)[0])
    net.run(20 * SECOND)
    client = net.connect(net.leader(STREAM), "a")
    assert ask("two", {"peer": client.server}) == 10075


@pytest.mark.req("CLU-CHG-001", "CLU-CHG-002")
def test_scaling_is_visible_in_streams_and_consumers(net: ClusterNet) -> None:
    """A consumer never reports more replicas than its stream, and a scale-up lists the new servers at once."""
    client = net.connect("n1", "a")
    client.api("STREAM.UPDATE.S", {"name": "S", "subjects": ["s"], "num_replicas": 1})
    net.run(5 * SECOND)
    assert client.api("CONSUMER.INFO.S.three")["config"]["num_replicas"] == 1
    group = client.api("STREAM.UPDATE.S", {"name": "S", "subjects": ["s"], "num_replicas": 3})["cluster"]
    assert _servers(group) == set(net.names)
    assert [each["current"] for each in group["replicas"]] == [False, False]


@pytest.mark.req("CLU-CHG-008", "ERR-10047")
def test_an_update_cannot_reserve_more_than_a_server_has(net: ClusterNet) -> None:
    """Raising ``max_bytes`` fails if one of the stream's servers has too little unreserved storage."""
    jetstream = net.nodes[net.followers()[0]].broker.jetstream
    assert jetstream is not None
    jetstream.set_server_limits(JetStreamBounds(max_storage=10_000))
    client, codes = net.connect("n1", "a"), []
    for max_bytes in (10_001, 6_000, 10_000, 10_001, 5_000):
        net.run(3 * SECOND)
        config = {"name": "S", "subjects": ["s"], "num_replicas": 3, "max_bytes": max_bytes}
        codes.append(client.api("STREAM.UPDATE.S", config).get("error", {}).get("err_code"))
    assert codes == [10047, None, None, 10047, None]


@pytest.mark.req("EVT-ADV-016", "CLU-MET-007")
@pytest.mark.parametrize("is_running", [True, False])
def test_the_removal_of_a_running_server_is_announced(net: ClusterNet, *, is_running: bool) -> None:
    """Removing a server publishes one advisory, unless the server is offline."""
    gone, operator = net.followers()[0], net.connect(net.leader(), "s")
    operator.sub("$JS.EVENT.ADVISORY.SERVER.REMOVED")
    if not is_running:
        net.kill(gone)
        net.run(20 * SECOND)
    assert operator.api("SERVER.REMOVE", {"peer": gone})["success"]
    net.run(SECOND)
    assert [json.loads(each)["server"] for each in operator.take()] == ([gone] if is_running else [])


@pytest.mark.req("CLU-CHG-004", "CLU-CHG-005", "CLU-CHG-006", "CLU-MET-007")
@pytest.mark.parametrize(
    ("user", "endpoint", "body", "code"),
    [
        ("a", "STREAM.PEER.REMOVE.S", b"x", 10025),
        ("a", "STREAM.LEADER.STEPDOWN.unknown", b'{"z":1}', 10059),
        ("a", "CONSUMER.LEADER.STEPDOWN.S.unknown", b'{"z":1}', 10014),
        ("a", "STREAM.CANCEL_MOVE.S", b'{"z":1}', 10129),
        ("s", "SERVER.REMOVE", b"x", 10025),
        ("s", "ACCOUNT.STREAM.MOVE.A.S", b"x", 10025),
    ],
)
def test_a_malformed_request_gets_the_error_of_nats_server(
    net: ClusterNet, user: str, endpoint: str, body: bytes, code: int
) -> None:
    """A body that is not JSON is not taken for an empty body, and a step-down first looks for its asset."""
    answer = net.connect("n1", user).request(f"$JS.API.{endpoint}", body)
    assert answer is not None
    assert json.loads(answer.payload)["error"]["err_code"] == code


@pytest.mark.req("CLU-CON-004")
def test_consumers_are_created_concurrently_up_to_the_limit(net: ClusterNet) -> None:
    """Create requests far from the consumer limit share one commit, and the limit still holds."""
    client = net.connect(net.leader(STREAM), "a")
    client.api("STREAM.UPDATE.S", {"name": "S", "subjects": ["s"], "num_replicas": 3, "max_consumers": 23})
    asked = [client.ask("$JS.API.CONSUMER.CREATE.S", b'{"stream_name":"S","config":{}}') for _ in range(25)]
    net.run(10 * MILLISECOND)
    answers = [json.loads(answer.payload) for inbox in asked if (answer := client.answer(inbox))]
    assert [each.get("error", {}).get("err_code") for each in answers] == [None] * 20 + [10026] * 5


@pytest.mark.req("EVT-MON-016")
def test_followers_report_a_publish_and_an_ack_within_30_ms(net: ClusterNet) -> None:
    """A follower's figures do not wait for the next heartbeat."""
    client = net.connect("n1", "a")
    for count in range(4, 8):
        assert client.store("s")["seq"] == count
        net.run(30 * MILLISECOND)
        assert [_stream(net, server)["state"]["messages"] for server in net.names] == [count] * 3
    client.request("$JS.ACK.S.three.1.1.1.0.0")
    net.run(30 * MILLISECOND)
    assert [_stream(net, server)["consumer_detail"][0]["ack_floor"]["stream_seq"] for server in net.names] == [1] * 3
