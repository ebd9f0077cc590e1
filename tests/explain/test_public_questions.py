"""Twenty questions that users asked in public. In each case, the first reason that ``explain`` gives is the cause.

Each docstring names the report. A name without an owner is a repository of nats-io on GitHub.
"""

from refjs.core.types.units import MILLISECOND, SECOND
from refjs.explain_rules import Question, Recorder, explain
from tests.explain.scene import Scene
from tests.support.cluster_net import cluster
from tests.support.virtual_api import received


def test_delayed_messages_fill_max_ack_pending(scene: Scene) -> None:
    """nats-server 6093: after two naks with a delay, nothing else arrives."""
    scene.app.stream(5)
    scene.app.consumer(max_ack_pending=2)
    for message in scene.app.pull(5):
        scene.app.ack(message, b"-NAK 1m")
    scene.server.advance("12s")

    reason = scene.why(consumer="C")

    assert reason.text == (
        "Not delivered: `max_ack_pending` (2) of consumer `C` is reached. The oldest unacknowledged message is 1, "
        "delivered 12 s ago to `app`. Messages that a nak has delayed still count as unacknowledged (1, 2)."
    )
    assert scene.why(seq=3).text == reason.text


def test_redeliveries_are_explained_by_a_very_short_ack_wait(scene: Scene) -> None:
    """nats.net 244: a slow handler acknowledges, and copies keep arriving."""
    scene.app.stream(1)
    scene.app.consumer(ack_wait=20 * MILLISECOND)
    (message,) = scene.app.pull(10)
    scene.server.advance("30ms")
    scene.app.ack(message)

    assert "`ack_wait` of consumer `C` is only 20 ms" in scene.why(consumer="C").text
    assert scene.why(seq=1).text == (
        "The ack of message 1 arrived 30 ms after its delivery, after the server had already sent the message again. "
        "The ack wait is 20 ms."
    )


def test_message_held_for_a_closed_client_is_explained(scene: Scene) -> None:
    """nats-server 4716: a worker leaves with a message, and the next worker gets nothing."""
    scene.app.stream(1, retention="workqueue")
    scene.app.consumer(ack_wait=300 * SECOND)
    first = scene.connect("worker-1")
    first.pull()
    first.client.close()
    scene.server.advance("1m")
    assert scene.connect("worker-2").pull() == []

    reason = scene.why(consumer="C")

    assert (reason.cause, scene.why(seq=1).cause) == ("held_for_closed_client", "held_for_closed_client")
    assert "to `worker-1`" in reason.text
    assert "delivers it again in 4 min" in reason.text


def test_publish_timeout_is_explained_by_a_plain_subscriber(scene: Scene) -> None:
    """nats-server 8038: a publish times out instead of failing with "no responders"."""
    scene.connect("logger").subscribe("orders.>")
    assert scene.app.send("orders.new") == []

    reason = scene.why(subject="orders.new")

    assert reason.cause == "subscriber_counts_as_responder"
    assert "`logger`" in reason.text


def test_stuck_work_queue_message_is_explained_by_max_deliver(scene: Scene) -> None:
    """nats-server 5564: a message stays in a work queue, and nobody receives it."""
    scene.app.stream(1, retention="workqueue")
    scene.app.consumer(max_deliver=3, ack_wait=SECOND)
    scene.app.pull(10)
    scene.server.advance("10s")

    assert (scene.why(seq=1).cause, scene.why(consumer="C").cause) == ("max_deliver", "max_deliver")


def test_reused_id_of_an_acked_message_is_explained_as_duplicate(scene: Scene) -> None:
    """nats-server 2921: a finished job is published again with its ID, and never arrives."""
    scene.app.stream(retention="workqueue")
    scene.app.consumer()
    scene.app.send("s.job", Nats_Msg_Id="job-7")
    scene.app.ack(scene.app.pull()[0])
    scene.app.send("s.job", Nats_Msg_Id="job-7")

    reason = scene.why(msg_id="job-7")

    assert (reason.cause, reason.rule, scene.why(subject="s.job").cause) == ("duplicate", "STR-DUP-001", "duplicate")
    assert "for 2 min, even after the message is acknowledged" in reason.text


def test_missing_named_consumer_is_explained_by_inactivity(scene: Scene) -> None:
    """nats.go 1318: a consumer is first read after six seconds, and stays silent."""
    scene.app.stream(1)
    scene.app.api("CONSUMER.CREATE.S.C", stream_name="S", config={"name": "C", "ack_policy": "explicit"})
    created = scene.server.now
    scene.server.advance("7s")
    assert scene.app.pull() == []

    reason = scene.why(consumer="C")

    assert (reason.cause, reason.at) == ("deleted_for_inactivity", created + 5 * SECOND)
    assert "after 5 s without a pull request or an ack" in reason.text


def test_immediate_redelivery_is_explained_by_nak_ignoring_backoff(scene: Scene) -> None:
    """nats-server 4726: a message returns immediately despite a backoff of 30 seconds."""
    scene.app.stream(1)
    scene.app.consumer(backoff=[30 * SECOND], max_deliver=5)
    scene.app.ack(scene.app.pull(2)[0], b"-NAK")
    assert len(received(scene.app.client)) == 1

    assert (scene.why(seq=1).cause, scene.why(consumer="C").cause) == ("nak_ignores_backoff", "nak_ignores_backoff")


def test_pub_ack_in_place_of_a_service_reply_is_explained(scene: Scene) -> None:
    """nats.c 776: a request is answered with a stream's name and a sequence."""
    scene.app.stream()
    scene.connect("service").subscribe("s.ask")
    scene.app.send("s.ask")

    assert scene.why(subject="s.ask").cause == "stream_answers_first"


def test_failed_publish_to_r2_stream_is_explained_by_lost_quorum() -> None:
    """nats-server 3779: one of three servers is down, and publishes fail."""
    net = cluster()
    recorder = Recorder(lambda: net.now)
    for node in net.nodes.values():
        recorder.attach_broker(node.broker)
    client = net.connect("n1")
    info = client.api("STREAM.CREATE.S", {"name": "S", "subjects": ["s.>"], "num_replicas": 2})
    assert client.store("s.a")["seq"] == 1
    lost = info["cluster"]["replicas"][0]["name"]
    net.kill(lost)
    recorder.detach_broker(lost)
    assert net.connect(info["cluster"]["leader"]).store("s.a") is None

    answer = explain(recorder, Question(subject="s.a"))

    assert answer.reasons[0].text == (
        f"Stream `S` has no quorum. With 2 replicas it needs 2 servers, and it cannot reach `{lost}`."
    )
    assert [each.cause for each in answer.history] == ["stored"], "two replicas report one publish"


def test_empty_pull_is_explained_by_a_filter_without_matches(scene: Scene) -> None:
    """nats-server 6099: a consumer filters on a subject that nobody publishes on."""
    scene.app.stream(3)
    scene.app.consumer(filter_subject="s.test")
    assert scene.app.pull() == []

    assert scene.why(consumer="C").text == (
        "Not delivered: the filter of consumer `C` (`s.test`) matches none of the stream's 3 messages. "
        "Their subjects are `s.a`."
    )


def test_empty_pull_is_explained_by_max_batch(scene: Scene) -> None:
    """nats.java 1194: a fetch only times out."""
    scene.app.stream(3)
    scene.app.consumer(max_batch=1)
    assert scene.app.pull(2) == []

    assert scene.why(consumer="C").text.endswith("rejected: 409 Exceeded MaxRequestBatch of 1.")


def test_empty_pull_is_explained_by_the_requests_max_bytes(scene: Scene) -> None:
    """nats-server 3165: a consumer never advances."""
    scene.app.stream()
    scene.app.send("s.a", b"x" * 2000)
    scene.app.consumer()
    assert scene.app.pull(10, max_bytes=1000) == []

    assert scene.why(consumer="C").rule == scene.why(seq=1).rule == "CON-PUL-009"


def test_second_work_queue_consumer_is_advised_to_share_the_first(scene: Scene) -> None:
    """nats.c 549: the second worker cannot create its consumer."""
    scene.app.stream(retention="workqueue")
    scene.app.consumer("first")
    scene.app.consumer("second")

    reason = scene.why(consumer="second")

    assert "(10099)" in reason.text
    assert "share the existing consumer" in reason.change


def test_rejected_work_queue_consumer_is_advised_to_deliver_all(scene: Scene) -> None:
    """dotnetcore/CAP 1748: a subscription to a work queue fails."""
    scene.app.stream(retention="workqueue")
    scene.app.consumer(deliver_policy="new")

    assert "deliver policy `all`" in scene.why(connection="app").change


def test_pull_from_missing_consumer_is_explained_as_never_created(scene: Scene) -> None:
    """nats.java 388: a pull returns an empty message that is not a JetStream message."""
    scene.app.stream(1)
    scene.app.pull()

    assert scene.why(consumer="C").cause == "never_created"


def test_retained_acked_message_is_explained_by_limits_retention(scene: Scene) -> None:
    """ai-dynamo/dynamo 1053: a stream grows although every message is acknowledged."""
    scene.app.stream(1)
    scene.app.consumer()
    scene.app.ack(scene.app.pull()[0])

    for reason in (scene.why(stream="S"), scene.why(seq=1)):
        assert reason.text.endswith("With `limits` retention, an ack removes nothing. The stream has no limit.")


def test_removal_after_ack_is_explained_by_interest_retention(scene: Scene) -> None:
    """jetstream 427: messages disappear after the ack, although the consumer still exists."""
    scene.app.stream(retention="interest")
    scene.app.consumer()
    scene.app.send("s.a")
    scene.app.ack(scene.app.pull()[0])

    assert (scene.why(seq=1).cause, scene.why(seq=1).rule) == ("removed_by_consumed", "STR-RET-005")


def test_message_stuck_after_naks_is_explained_by_max_deliver(scene: Scene) -> None:
    """nats-server 6538: a message stays in an interest stream after its last nak."""
    scene.app.stream(retention="interest")
    scene.app.consumer(max_deliver=2)
    scene.app.send("s.a")
    for _ in range(2):
        scene.app.ack(scene.app.pull()[0], b"-NAK")

    assert scene.why(seq=1).cause == "max_deliver"


def test_removal_before_max_age_is_explained_by_max_bytes(scene: Scene) -> None:
    """nats-server 6196: a stream with two limits stops growing long before its maximum age."""
    scene.app.stream(20, max_bytes=400, max_age=86_400 * SECOND)

    assert scene.why(stream="S").cause == scene.why(seq=1).cause == "removed_by_max_bytes"
