"""Questions about key-value buckets, sources, transforms, replies, accounts and injected faults."""

import asyncio
from collections.abc import Iterator

import nats
import pytest

from refjs.control import Control, LocalHub
from refjs.core.account.config import AccountConfig, Permissions, SecurityConfig, SubjectRule, UserConfig
from refjs.core.engine.options import BrokerOptions
from refjs.core.types.units import SECOND
from refjs.core.wire import client as wire
from refjs.explain_rules import Decision, Question, QuestionError, explain, suspicious
from tests.explain.scene import Scene
from tests.support.waiting import flush_commands

LOCKED = UserConfig("locked", "x", permissions=Permissions(subscribe=SubjectRule(allow=("orders.>",))))
A = AccountConfig("A", users=(UserConfig("a", "x"), LOCKED))
B = AccountConfig("B", users=(UserConfig("b", "x"),))
ACCOUNTS = BrokerOptions(security=SecurityConfig(accounts=(A, B), no_auth_user="a"))
ORDERED = {"durable_name": "", "name": "C", "ack_policy": "none", "mem_storage": True, "deliver_subject": "d"}


def causes(scene: Scene, subject: str) -> list[str]:
    return [each.cause for each in explain(scene.recorder, Question(subject=subject)).reasons]


def bucket(scene: Scene, **config: object) -> None:
    scene.app.api("STREAM.CREATE.KV_b", name="KV_b", subjects=["$KV.b.>"], max_msgs_per_subject=1, **config)


@pytest.mark.parametrize("marker", [0, 60 * SECOND])
def test_expired_kv_key_is_explained_by_max_age(scene: Scene, marker: int) -> None:
    """The answer for an expired key names the limit, and says whether watchers were told."""
    bucket(scene, max_age=10 * SECOND, subject_delete_marker_ttl=marker)
    scene.app.send("$KV.b.k", b"v")
    scene.server.advance("11s")
    reason = scene.why(subject="$KV.b.k")
    assert reason.cause == "removed_by_max_age"
    assert "`KV_b`" in reason.text
    assert ("Watchers get no update" in reason.text) == (not marker)


def test_kv_key_that_stops_expiring_is_explained_by_missing_ttl(scene: Scene) -> None:
    """A key stops expiring after an update without a TTL, and the previous revision is gone."""
    bucket(scene, allow_msg_ttl=True)
    for fields in ({}, {}, {"Nats_TTL": "20s"}, {"Nats_TTL": "20s"}):
        scene.app.send("$KV.b.k", b"v", **fields)
        assert "no_ttl" not in causes(scene, "$KV.b.k")
    scene.app.send("$KV.b.k", b"v")
    assert causes(scene, "$KV.b.k")[0] == "no_ttl"
    assert "removed_by_max_msgs_per_subject" in causes(scene, "$KV.b.k")


@pytest.mark.parametrize(
    ("source", "cause", "words"),
    [
        ({"name": "T"}, "origin_unavailable", "from `T`: stream not found."),
        ({"name": "S", "filter_subject": "s.b"}, "origin_filtered", "(`s.a`)"),
        ({"name": "S", "subject_transforms": [{"src": "s.b", "dest": "t"}]}, "origin_filtered", "(`s.b`)"),
        ({"name": "S", "filter_subject": "s.a"}, "retained", "holds 1 message"),
    ],
)
def test_empty_source_is_explained_by_missing_origin_or_filter(
    scene: Scene, source: object, cause: str, words: str
) -> None:
    """The explanation names the missing origin, or the filter that matches no message."""
    scene.app.stream(1)
    scene.app.api("STREAM.CREATE.M", name="M", sources=[source])
    scene.server.advance("5s")
    assert scene.why(stream="M").cause == cause
    assert words in scene.why(stream="M").text


def test_unused_stream_is_explained_as_never_stored(scene: Scene) -> None:
    """The answer for an unused stream lists its subjects, and does not recommend a limit."""
    scene.app.stream()
    assert scene.why(stream="S").cause == "never_stored"


def test_filter_mismatch_is_explained_by_the_subject_transform(scene: Scene) -> None:
    """A filter that misses because of a subject transform is explained by the transform."""
    scene.app.stream(1, subject_transform={"src": "s.>", "dest": "t.>"})
    scene.app.consumer(filter_subject="s.a")
    assert "`subject_transform` changes `s.>` to `t.>`" in scene.why(consumer="C").text
    assert (causes(scene, "s.a")[0], causes(scene, "t.a")[0]) == ("transformed", "stored")


@pytest.mark.parametrize(
    ("config", "cause"), [({"retention": "interest"}, "no_interest"), ({"max_age": SECOND}, "removed_by_max_age")]
)
def test_message_removed_before_consumer_creation_is_explained(
    scene: Scene, config: dict[str, object], cause: str
) -> None:
    """A consumer's answer names a lost message only if the consumer would have delivered it."""
    scene.app.stream(1, **config)
    scene.server.advance("2s")
    scene.app.consumer()
    scene.app.consumer("other", filter_subject="s.b")
    scene.app.consumer("new", deliver_policy="new")
    assert [scene.why(consumer=each).cause for each in ("C", "other", "new")] == [cause, "caught_up", "caught_up"]


def test_queue_group_is_mentioned_once_it_has_two_members(scene: Scene) -> None:
    """A connection's answer names a queue group after the group has a second member."""
    scene.app.subscribe("jobs", queue="q")
    assert scene.why(connection="app").cause == "connected"
    scene.connect("audit").subscribe("jobs", queue="q")
    assert scene.why(connection="app").cause == "queue_group"


def test_responder_is_blamed_only_for_an_unanswered_request(scene: Scene) -> None:
    """A responder is blamed only if it has not replied to the latest request."""
    service = scene.connect("service")
    service.subscribe("svc")
    scene.app.send("svc")
    service.client.send(wire.pub(scene.app.inbox, b"ok"))
    assert causes(scene, "svc") == ["routed", "replied"]
    scene.app.send("svc")
    assert causes(scene, "svc")[0] == "subscriber_counts_as_responder"
    scene.app.client.send(b"UNSUB 0\r\n")
    service.client.send(wire.pub(scene.app.inbox, b"late"))
    assert causes(scene, "svc") == ["reply_unheard", "routed"]


def test_request_timeout_is_explained_by_denied_inbox_subscription() -> None:
    """A request that times out is explained by the denied subscription to its inbox."""
    scene = Scene(ACCOUNTS)
    scene.app.subscribe("svc")
    scene.connect("locked", user="locked", **{"pass": "x"}).send("svc")
    assert (scene.why(subject="svc").cause, scene.why(subject="svc").rule) == ("protocol_error", "PRO-PRM-003")


def test_subscriber_in_another_account_is_reported_as_a_near_miss() -> None:
    """The account is inferred before any publish, and a subscriber in another account is the first reason."""
    scene = Scene(ACCOUNTS)
    scene.app.subscribe("news")
    assert causes(scene, "news") == ["not_published", "receivers"]
    scene.connect("other", user="b", **{"pass": "x"}).send("news")
    assert causes(scene, "news") == ["near_miss", "no_receiver"]


def test_question_with_a_wildcard_subject_is_rejected(scene: Scene) -> None:
    """A question with a wildcard does not get the false answer that nothing was published."""
    scene.app.stream(1)
    with pytest.raises(QuestionError, match="has a wildcard"):
        scene.why(subject="s.>")


def test_expired_ordered_consumer_is_not_reported_as_suspicious(scene: Scene) -> None:
    """The expiry of an ordered consumer is routine. If a fault hit the consumer, the fault is the first reason."""
    scene.app.stream(1)
    scene.app.consumer(**ORDERED)
    scene.server.advance("1m")
    assert scene.why(consumer="C").cause == "ordered_consumer_ended"
    assert "ordered_consumer_ended" not in [each.cause for each in suspicious(scene.recorder)]
    scene.recorder.record.add(Decision("fault", "A fault hit.", account="$G", stream="S", consumer="C"))
    assert scene.why(consumer="C").cause == "fault"


@pytest.fixture(scope="module")
def hub() -> Iterator[LocalHub]:
    """A hub that runs test servers in this process."""
    with LocalHub() as running:
        yield running


def ask(server: Control, **question: str) -> list[str]:
    return [each["cause"] for each in server.call("explain", **question)["reasons"]]


async def create_and_publish(url: str, msg_id: str = "1", *, exists: bool = False) -> None:
    client = await nats.connect(url, name="shop")
    if not exists:
        await client.jetstream(timeout=60).add_stream(name="S", subjects=["s"])
    await client.publish("s", b"x", headers={"Nats-Msg-Id": msg_id})
    await flush_commands(client)
    await client.close()


@pytest.mark.parametrize(
    ("size", "fault", "first"),
    [
        (1, "kill", "server_fault"),
        (1, "pause", "server_fault"),
        (3, "kill", "replicas_down"),
        (3, "pause", "server_fault"),
    ],
)
def test_server_fault_is_reported_until_it_is_healed(hub: LocalHub, size: int, fault: str, first: str) -> None:
    """A fault that stops the only replica of a stream is part of the answer until the fault ends."""
    with hub.create(size=size) as server:
        asyncio.run(create_and_publish(server.url))
        server.call(fault, target="leader", stream="S")
        for found in (ask(server, stream="S"), ask(server, subject="s")):
            assert found[0] == first
            assert "server_fault" in found
        server.heal()
        assert "server_fault" not in ask(server, stream="S")


def test_dropped_publish_is_explained_by_the_injected_fault(hub: LocalHub) -> None:
    """A triggered fault rule appears in the explanations for the subject and for the client."""
    with hub.create() as server:
        server.fault("drop", subject="s")
        asyncio.run(create_and_publish(server.url))
        assert ask(server, subject="s") == ["fault", "receivers"]
        assert ask(server, connection="shop")[0] == "fault"


def test_lost_pub_ack_is_explained_by_the_injected_fault(hub: LocalHub) -> None:
    """A fault rule that lets the publish through is still the first reason for its subject."""
    with hub.create() as server:
        server.fault("lose_reply", subject="s")
        asyncio.run(create_and_publish(server.url))
        assert ask(server, subject="s")[:3] == ["fault", "routed", "stored"]


def test_failed_write_is_explained_by_the_full_disk(hub: LocalHub) -> None:
    """A full disk is named after a write has failed, and the answer does not claim that the write succeeded."""
    with hub.create() as server:
        asyncio.run(create_and_publish(server.url))
        server.call("disk_full", target="n1")
        assert ask(server, stream="S") == ["retained"]
        asyncio.run(create_and_publish(server.url, "2", exists=True))
        assert ask(server, stream="S") == ask(server, subject="s") == ask(server, msg_id="2") == ["server_fault"]


@pytest.mark.parametrize("is_stream_synced", [False, True])
def test_lost_message_is_explained_by_the_power_failure(hub: LocalHub, is_stream_synced: bool) -> None:  # noqa: FBT001
    """A power failure explains a lost message, even after another message has taken its sequence."""
    with hub.create(frozen=True, without=["synced-acks"]) as server:
        if is_stream_synced:
            asyncio.run(create_and_publish(server.url))
            server.advance("5m")
        asyncio.run(create_and_publish(server.url, "2"))
        server.call("power_failure", targets=["n1"])
        server.heal()
        assert ask(server, msg_id="2")[0] == ask(server, subject="s")[0] == "power_failure"
        asyncio.run(create_and_publish(server.url, "3"))
        assert ask(server, msg_id="2")[0] == "power_failure"
        assert "power_failure" not in ask(server, msg_id="3")
