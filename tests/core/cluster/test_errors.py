"""Errors that only a cluster returns, each checked against the catalogue's status, code and text."""

from typing import Any

import pytest

from refjs.core.account.config import AccountConfig, JetStreamLimits, SecurityConfig, UserConfig
from refjs.core.cluster.groups.logs import META
from refjs.core.cluster.routes.messages import GroupMessage
from refjs.core.types.units import SECOND
from tests.support.cluster_net import Client, ClusterNet, cluster

TAGS = {"n1": ["all", "a", "one"], "n2": ["all", "a"], "n3": ["all", "b"]}
SECURITY = SecurityConfig(
    accounts=(
        AccountConfig("A", users=(UserConfig("a", "a"),), jetstream=JetStreamLimits()),
        AccountConfig("$SYS", users=(UserConfig("s", "s"),)),
    )
)


@pytest.fixture
def net() -> ClusterNet:
    return cluster(tags=TAGS, security=SECURITY)


@pytest.fixture
def client(net: ClusterNet) -> Client:
    return net.connect("n1", "a")


def stream(client: Client, verb: str = "CREATE", **config: object) -> Any:  # noqa: ANN401 - JSON
    return client.api(f"STREAM.{verb}.S", {"name": "S", "subjects": ["s"], **config})


def consumer(client: Client, replicas: int) -> Any:  # noqa: ANN401 - JSON
    config = {"durable_name": "c", "name": "c", "ack_policy": "explicit", "num_replicas": replicas}
    return client.api("CONSUMER.CREATE.S.c", {"stream_name": "S", "config": config})


def error(answer: Any) -> tuple[int, int, str]:  # noqa: ANN401 - JSON
    """Return the status, code and description of an error response."""
    found = answer["error"]
    return found["code"], found["err_code"], found["description"]


@pytest.mark.req("ERR-10005", "ERR-10123", "ERR-10129", "CLU-CHG-008", "ERR-GEN-004")
def test_invalid_move_or_scale_requests_get_specific_errors(client: Client) -> None:
    """Too few servers, a combined move and scale, and cancelling a nonexistent move each have their own code."""
    assert "error" not in stream(client, placement={"tags": ["a"]})
    both = stream(client, "UPDATE", num_replicas=2, placement={"tags": ["b"]})
    assert error(both) == (400, 10123, "can not move and scale a stream in a single update")
    nowhere = stream(client, "UPDATE", placement={"tags": ["zz"]})
    assert error(nowhere) == (400, 10005, "no suitable peers for placement, tags not matched ['zz']")
    assert error(stream(client, "UPDATE", num_replicas=3, placement={"tags": ["a"]}))[:2] == (400, 10005)
    idle = client.api("STREAM.CANCEL_MOVE.S")
    assert error(idle) == (400, 10129, "stream reconfiguration not in progress")


def hang(net: ClusterNet) -> None:
    """Keep n2 and n3 running, but drop all messages of stream groups to them."""
    net.loses = lambda _source, target, message: (
        target != "n1" and isinstance(message, GroupMessage) and message.group != META
    )


@pytest.mark.req("ERR-10124", "CLU-CHG-004")
def test_moving_stream_rejects_another_move_or_scale(net: ClusterNet, client: Client) -> None:
    """A moving stream can be neither moved again nor scaled. An update without a placement is not a move."""
    stream(client, placement={"tags": ["one"]})
    hang(net)
    there = {"placement": {"tags": ["b"]}}
    assert "error" not in stream(client, "UPDATE", **there)
    refusal = (400, 10124, "stream move already in progress")
    assert error(stream(client, "UPDATE", placement={"tags": ["one"]})) == refusal
    assert error(stream(client, "UPDATE", num_replicas=2, **there)) == refusal
    assert "error" not in stream(client, "UPDATE", description="d", **there)
    assert "error" not in stream(client, "UPDATE")


@pytest.mark.req("ERR-10226", "CLU-CHG-004")
def test_stream_cannot_move_while_it_scales_up(net: ClusterNet, client: Client) -> None:
    """While a stream scales up it cannot move, but its replica count may change again."""
    stream(client, placement={"tags": ["one"]})
    stream(client, "UPDATE")
    hang(net)
    assert "error" not in stream(client, "UPDATE", num_replicas=3)
    refused = stream(client, "UPDATE", num_replicas=3, placement={"tags": ["all"]})
    assert error(refused) == (400, 10226, "stream reconfiguration already in progress")
    assert "error" not in stream(client, "UPDATE", num_replicas=2)


@pytest.mark.req("ERR-10008", "CLU-MET-005")
def test_isolated_server_answers_temporarily_unavailable(net: ClusterNet, client: Client) -> None:
    """An isolated server does not answer metadata requests at first, and rejects them after ten seconds."""
    net.isolate("n1")
    assert client.api("STREAM.NAMES", timeout=SECOND) is None
    net.run(15 * SECOND)
    refusal = (503, 10008, "JetStream system temporarily unavailable")
    assert error(client.api("STREAM.NAMES")) == refusal
    assert error(stream(client)) == refusal


@pytest.mark.req("ERR-10040", "ERR-10075")
def test_peer_remove_fails_for_a_non_member_or_without_a_spare(client: Client) -> None:
    """A server without a replica cannot be removed from a stream, and one with a replica needs a replacement."""
    stream(client, num_replicas=3)
    unknown = client.api("STREAM.PEER.REMOVE.S", {"peer": "zz"})
    assert error(unknown) == (400, 10040, "peer not a member")
    assert error(client.api("STREAM.PEER.REMOVE.S", {"peer": "n2"})) == (503, 10075, "peer remap failed")


@pytest.mark.req("ERR-10126", "ERR-10134")
def test_consumer_replicas_must_fit_the_streams_replicas(client: Client) -> None:
    """A consumer has at most as many replicas as its stream, and exactly as many with interest retention."""
    stream(client, num_replicas=2, retention="interest")
    assert error(consumer(client, 3)) == (400, 10126, "consumer config replica count exceeds parent stream")
    text = "consumer config replicas must match interest retention stream's replicas"
    assert error(consumer(client, 1)) == (400, 10134, text)
    assert "error" not in consumer(client, 2)


@pytest.mark.req("ERR-10044", "ERR-10202")
def test_server_remove_fails_if_unknown_or_another_is_in_progress(net: ClusterNet) -> None:
    """An unknown server cannot be removed, and no server can be while another removal is in progress."""
    leader = net.leader()
    admin = net.connect(leader, "s")
    unknown = admin.api("SERVER.REMOVE", {"peer": "zz"})
    assert error(unknown) == (400, 10044, "server is not a member of the cluster")
    first, second = (name for name in net.names if name != leader)
    net.isolate(leader)
    admin.ask("$JS.API.SERVER.REMOVE", b'{"peer":"%b"}' % first.encode())
    for server in (second, first, "zz"):
        refused = admin.api("SERVER.REMOVE", {"peer": server}, timeout=SECOND)
        assert error(refused) == (400, 10202, "cluster member change is in progress")
