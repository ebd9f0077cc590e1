"""Behaviour that nats-server 2.15.3 and 2.15.4 changed, under the profile of each release."""

import json

import pytest

from refjs.core.engine.options import BrokerOptions
from refjs.core.types.release_behaviour import profile
from refjs.core.types.units import SECOND
from refjs.core.wire import client as wire
from refjs.testing.virtual import VirtualClient, VirtualServer
from tests.support.cluster_net import cluster
from tests.support.virtual_api import ask, connect, received


def _serve(release: str, **stream: object) -> tuple[VirtualServer, VirtualClient]:
    server = VirtualServer(BrokerOptions(profile=profile(release)))
    client = connect(server)
    assert "error" not in ask(client, "STREAM.CREATE.S", {"name": "S", "subjects": ["s.>"], **stream})
    return server, client


def _put(client: VirtualClient, name: str, field: str, **config: object) -> object:
    """Create or update a consumer. Return ``field`` of its configuration, or the error code."""
    answer = ask(client, f"CONSUMER.CREATE.S.{name}", {"stream_name": "S", "config": {"name": name, **config}})
    return answer["error"]["err_code"] if "error" in answer else answer["config"].get(field)


@pytest.mark.req("CON-CFG-030")
@pytest.mark.parametrize(("release", "kept"), [("2.15.3", SECOND), ("2.15.4", 5 * SECOND)])
def test_flow_control_ack_policy_keeps_its_heartbeat_since_2_15_4(release: str, kept: int) -> None:
    """Only since 2.15.4 does a consumer with the ack policy flow_control keep the heartbeat that it requests."""
    _, client = _serve(release)
    config = {"ack_policy": "flow_control", "deliver_subject": "d", "idle_heartbeat": 5 * SECOND}
    assert _put(client, "C", "idle_heartbeat", **config) == kept


@pytest.mark.req("CON-PSH-007")
def test_flow_control_acks_do_not_wait_for_a_slow_heartbeat() -> None:
    """The request follows the last delivery after one second, and the heartbeat interval starts again."""
    server, client = _serve("2.15.4")
    _put(client, "C", "name", ack_policy="flow_control", deliver_subject="d", idle_heartbeat=5 * SECOND)
    subscriber = connect(server)
    subscriber.send(wire.sub(b"d", b"9"))
    client.send(wire.pub(b"s.a", b"x"))
    assert len(received(subscriber)) == 1
    for seconds, status in ((1, b"100 FlowControl Request"), (5, b"100 Idle Heartbeat")):
        server.advance(seconds * SECOND - 1)
        assert received(subscriber) == []
        server.advance(1)
        [message] = received(subscriber)
        assert status in message.headers


@pytest.mark.req("CON-CFG-022")
@pytest.mark.parametrize(("release", "after_update"), [("2.15.3", 5 * SECOND), ("2.15.4", None)])
def test_durable_update_drops_default_inactive_threshold_since_2_15_4(release: str, after_update: int | None) -> None:
    """A negative threshold gets the default, and since 2.15.4 an update with a durable name removes the default."""
    _, client = _serve(release)
    assert _put(client, "C", "inactive_threshold", inactive_threshold=-1) == 5 * SECOND
    assert _put(client, "C", "inactive_threshold", durable_name="C") == after_update


@pytest.mark.req("STR-RET-002")
@pytest.mark.parametrize(("release", "outcome"), [("2.15.3", None), ("2.15.4", 10099)])
def test_removing_a_work_queue_filter_is_rejected_since_2_15_4(release: str, outcome: int | None) -> None:
    """Since 2.15.4, an update cannot remove a filter while the work queue has another consumer."""
    _, client = _serve(release, retention="workqueue")
    for name in "AB":
        assert _put(client, name, "name", ack_policy="explicit", filter_subject=f"s.{name}") == name
    assert _put(client, "A", "filter_subject", ack_policy="explicit") == outcome


@pytest.mark.req("CON-ACK-013")
@pytest.mark.parametrize(("release", "pending"), [("2.15.3", 1), ("2.15.4", 0)])
def test_last_delivery_times_out_without_a_pull_since_2_15_4(release: str, pending: int) -> None:
    """Since 2.15.4, a message leaves the pending set when its last ack wait ends."""
    server, client = _serve(release)
    _put(client, "C", "name", durable_name="C", ack_policy="explicit", ack_wait=SECOND, max_deliver=2)
    client.send(wire.pub(b"s.a", b"") + wire.pub(b"$JS.API.CONSUMER.MSG.NEXT.S.C", b"2", b"answer"))
    server.advance(3 * SECOND)
    assert len(received(client)) == 2
    assert ask(client, "CONSUMER.INFO.S.C", {})["num_ack_pending"] == pending


@pytest.mark.req("CON-ACK-013")
def test_replicated_consumer_publishes_one_max_deliver_advisory() -> None:
    """The leader gives up on the message once, whether or not a pull request is still waiting."""
    net = cluster()
    client = net.connect("n1")
    client.api("STREAM.CREATE.S", {"name": "S", "subjects": ["s"], "num_replicas": 3})
    client.store("s")
    client.sub("$JS.EVENT.ADVISORY.CONSUMER.MAX_DELIVERIES.>")
    for name, batch in (("DONE", b"2"), ("WAITING", b"3")):
        config = {"durable_name": name, "ack_policy": "explicit", "ack_wait": SECOND, "max_deliver": 2}
        client.api(f"CONSUMER.CREATE.S.{name}", {"stream_name": "S", "config": config})
        client.ask(f"$JS.API.CONSUMER.MSG.NEXT.S.{name}", batch)
    net.run(5 * SECOND)
    assert [json.loads(each)["consumer"] for each in client.take() if each] == ["DONE", "WAITING"]
    assert len(set(net.digests("S"))) == 1


@pytest.mark.req("STR-RPB-004", "CON-CFG-020")
@pytest.mark.parametrize(
    ("destination", "copies"),
    [("$JS.FC.x", 0), ("$JS.ACK.x", 0), ("$JS.hub.API.x", 0), ("_R_.x", 0), ("$GR.x", 0), ("$JS.other", 1)],
)
def test_nothing_is_republished_to_reserved_subjects(destination: str, copies: int) -> None:
    """A message is stored, but it is not republished to a subject on which the server takes requests."""
    _, client = _serve("2.15.4", republish={"src": "s.a", "dest": destination})
    client.send(wire.sub(destination.encode(), b"9") + wire.pub(b"s.a", b"x"))
    assert len(received(client)) == copies
    assert ask(client, "STREAM.INFO.S", {})["state"]["messages"] == 1


@pytest.mark.req("STR-RPB-004")
def test_a_republished_message_is_not_an_api_request() -> None:
    """A user who may only configure one stream cannot use it to delete another stream."""
    _, client = _serve("2.15.4", republish={"src": "s.a", "dest": "$JS.API.STREAM.DELETE.T"})
    ask(client, "STREAM.CREATE.T", {"name": "T"})
    client.send(wire.pub(b"s.a", b""))
    assert "error" not in ask(client, "STREAM.INFO.T", {})


@pytest.mark.req("STR-RPB-004")
def test_nothing_is_republished_to_a_wildcard() -> None:
    """A publisher cannot use a mapping function to put a wildcard token into a message's subject."""
    _, client = _serve("2.15.4", republish={"src": "s.*", "dest": "r.{{split(1,-)}}"})
    client.send(wire.sub(b"r.>", b"9") + b"".join(wire.pub(each, b"x") for each in (b"s.a-*", b"s.a->", b"s.a-b")))
    assert [each.subject for each in received(client)] == [b"r.a.b"]


@pytest.mark.req("STR-CFG-024")
def test_republishing_everything_follows_the_subject_transform() -> None:
    """A republish from ``>`` to ``>`` is no cycle if the transform moves every message out of the stream's subjects."""
    rewrites = {"subject_transform": {"src": "s.>", "dest": "t.>"}, "republish": {"src": ">", "dest": ">"}}
    _, client = _serve("2.15.4", **rewrites)
    assert ask(client, "STREAM.INFO.S", {})["config"]["republish"] == {"src": "t.>", "dest": "t.>"}
    client.send(wire.sub(b"t.>", b"9") + wire.pub(b"s.a", b"x"))
    assert [each.subject for each in received(client)] == [b"t.a"]
    pedantic = ask(client, "STREAM.UPDATE.S", {"name": "S", "subjects": ["s.>"], "pedantic": True, **rewrites})
    assert pedantic["error"]["err_code"] == 10157


@pytest.mark.req("CON-RST-001")
def test_reset_of_last_per_subject_selects_the_latest_values_again() -> None:
    """After a reset, the superseded sequences 4 and 5 are skipped, and all later messages are delivered."""
    _, client = _serve("2.15.4")
    client.send(b"".join(wire.pub(b"s." + token, b"") for token in b"a a b b c c".split()))
    _put(client, "C", "name", ack_policy="explicit", deliver_policy="last_per_subject", filter_subject="s.>")
    client.send(wire.pub(b"$JS.API.CONSUMER.MSG.NEXT.S.C", b"3", b"answer"))
    client.send(wire.pub(received(client)[0].reply, b"+ACK") + wire.pub(b"s.b", b""))
    reset = ask(client, "CONSUMER.RESET.S.C", {})
    assert (reset["reset_seq"], reset["delivered"]["stream_seq"], reset["num_pending"]) == (4, 3, 2)
    client.send(wire.pub(b"s.a", b"") * 2 + wire.pub(b"$JS.API.CONSUMER.MSG.NEXT.S.C", b"9", b"answer"))
    assert [int(each.reply.split(b".")[5]) for each in received(client)] == [6, 7, 8, 9]
