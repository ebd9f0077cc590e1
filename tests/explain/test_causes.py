"""``explain`` reports each known cause in the situation that produces it."""

import re
from collections.abc import Callable
from pathlib import Path

import pytest

import refjs.explain
from refjs.core.types.time_text import format_time
from refjs.core.types.units import MILLISECOND, SECOND
from refjs.core.wire import client as wire
from refjs.explain_rules import Question, QuestionError, Recorder, explain, overview, record, suspicious
from tests.explain.scene import Scene
from tests.support.virtual_api import received

Action = Callable[[Scene], object]


@pytest.mark.parametrize(
    ("config", "action", "cause"),
    [
        ({"max_msgs": 2}, lambda s: s.app.send("s.b"), "max_msgs"),
        ({"max_msgs": 9, "max_msgs_per_subject": 2}, lambda s: s.app.send("s.a"), "max_msgs_per_subject"),
        ({"max_age": SECOND}, lambda s: s.server.advance("2s"), "max_age"),
        ({"allow_rollup_hdrs": True}, lambda s: s.app.send("s.a", Nats_Rollup="sub"), "rollup"),
        ({}, lambda s: s.app.api("STREAM.PURGE.S"), "purge"),
        ({}, lambda s: s.app.api("STREAM.PURGE.S", keep=1), "purge"),
        ({}, lambda s: s.app.api("STREAM.MSG.DELETE.S", seq=1), "request"),
        ({}, lambda s: s.app.api("STREAM.UPDATE.S", name="S", subjects=["s.>"], max_msgs=1), "update"),
        ({"retention": "interest"}, lambda s: s.app.api("CONSUMER.DELETE.S.C"), "lost_interest"),
        ({"retention": "workqueue"}, lambda s: s.app.ack(s.app.pull()[0]), "consumed"),
    ],
)
def test_removed_message_is_explained_by_its_limit_or_request(
    scene: Scene, config: dict[str, object], action: Action, cause: str
) -> None:
    """The explanation of a removed message names the limit or request that removed it."""
    scene.app.stream(0, **config)
    scene.app.consumer()
    for _ in range(2):
        scene.app.send("s.a")
    action(scene)

    assert scene.why(seq=1).cause == f"removed_by_{cause}"


@pytest.mark.parametrize("scope", ["sub", "all"])
@pytest.mark.parametrize(
    "batch", [{}, {"Nats_Batch_Id": "b", "Nats_Batch_Sequence": "1", "Nats_Batch_Commit": "1"}], ids=["alone", "batch"]
)
def test_rollup_without_interest_is_not_mistaken_for_a_purge(scene: Scene, scope: str, batch: dict[str, str]) -> None:
    """The stream does not store the rollup. A later purge request is still explained as a purge."""
    config = {"name": "S", "subjects": ["s.>"], "allow_rollup_hdrs": True, "allow_atomic": True}
    scene.app.api("STREAM.CREATE.S", **config)
    scene.app.consumer(filter_subject="s.b")
    scene.app.send("s.b")
    scene.app.send("s.a")
    scene.app.api("STREAM.UPDATE.S", **config, retention="interest")
    scene.app.send("s.a", Nats_Rollup=scope, **batch)
    scene.app.send("s.b")
    scene.app.api("STREAM.PURGE.S", filter="s.b")

    assert [scene.why(seq=seq).cause for seq in (2, 4)] == ["removed_by_rollup", "removed_by_purge"]


@pytest.mark.parametrize("question", [{"seq": 1}, {"consumer": "C"}], ids=str)
def test_max_deliver_reason_has_the_time_when_the_limit_was_reached(scene: Scene, question: dict[str, object]) -> None:
    """The time does not change with the time of the question."""
    scene.app.stream(1)
    scene.app.consumer(max_deliver=1, ack_wait=SECOND)
    scene.app.pull()
    delivered_at = scene.server.broker.engine.now
    scene.server.advance("1h")

    [reason] = [each for each in explain(scene.recorder, Question(**question)).reasons if each.cause == "max_deliver"]
    assert round((reason.at - delivered_at) / SECOND) == 1


def test_a_ttl_is_not_mistaken_for_max_age(scene: Scene) -> None:
    """A message that expires before the stream's maximum age was removed by its TTL."""
    scene.app.stream(allow_msg_ttl=True, max_age=3600 * SECOND)
    scene.app.send("s.a", Nats_TTL="2s")
    scene.server.advance("3s")

    assert scene.why(seq=1).cause == "removed_by_ttl"


@pytest.mark.parametrize(
    ("config", "action", "cause"),
    [
        ({}, lambda _: None, "no_pull_request"),
        ({}, lambda s: s.app.pull(2), "awaiting_ack"),
        ({}, lambda s: s.app.ack(s.app.pull(2)[0], b"-NAK 1h"), "delayed"),
        ({}, lambda s: s.app.ack(s.app.pull(2)[0], b"+TERM"), "terminated"),
        ({}, lambda s: (s.app.pull(9), s.server.advance("31s")), "redelivered"),
        ({"ack_policy": "all"}, lambda s: s.app.ack(s.app.pull(2)[1]), "acked_by_later_ack"),
        ({"deliver_policy": "new"}, lambda s: s.app.pull(), "started_later"),
        ({"deliver_policy": "last_per_subject", "filter_subject": "s.>"}, lambda s: s.app.pull(), "started_later"),
        ({"pause_until": format_time(4_000_000_000 * SECOND)}, lambda s: s.app.pull(), "paused"),
        ({"deliver_subject": "to.c"}, lambda s: s.app.subscribe("to.*"), "no_subscriber"),
        ({"deliver_subject": "to", "deliver_group": "g"}, lambda s: s.app.subscribe("to"), "no_subscriber"),
        (
            {"priority_policy": "overflow", "priority_groups": ["g"]},
            lambda s: s.app.pull(group="g", min_pending=9),
            "overflow",
        ),
    ],
)
def test_consumer_and_its_first_message_get_the_same_cause(
    scene: Scene, config: dict[str, object], action: Action, cause: str
) -> None:
    """The question about a consumer and the question about its first message lead to the same cause."""
    scene.app.stream(2)
    assert "error" not in scene.app.consumer(**config)
    action(scene)

    assert (scene.why(consumer="C").cause, scene.why(seq=1).cause) == (cause, cause)


def test_unanswered_flow_control_is_reported_as_the_cause(scene: Scene) -> None:
    """A push consumer stops if its client does not answer flow control requests."""
    scene.app.stream()
    for _ in range(12):
        scene.app.send("s.a", b"x" * 500_000)
    scene.connect("reader").subscribe("to")
    scene.app.consumer(deliver_subject="to", flow_control=True, idle_heartbeat=SECOND)

    assert scene.why(consumer="C").cause == "flow_control"


def test_explanation_names_both_clients_of_a_shared_durable(scene: Scene) -> None:
    """If two clients read one consumer, the explanation names both."""
    scene.app.stream(2)
    scene.app.consumer()
    for app in (scene.connect("billing"), scene.connect("audit")):
        app.ack(app.pull()[0])

    assert "(`billing`, `audit`)" in scene.why(consumer="C").text


def test_rejected_and_dropped_publishes_are_explained(scene: Scene) -> None:
    """A rejected or dropped publish is explained by its subject and by its ID, even without a reply subject."""
    scene.app.stream(retention="interest")
    scene.app.send("s.unwanted", Nats_Msg_Id="1")
    scene.app.send("s.key", Nats_Msg_Id="2", Nats_Expected_Last_Sequence="7")
    scene.app.api("STREAM.CREATE.T", name="T", subjects=["t"], max_msgs=1, discard="new")
    scene.app.client.send(wire.pub(b"t", b"") * 2)

    assert scene.why(msg_id="1").cause == scene.why(stream="S", seq=1).cause == "no_interest"
    assert scene.why(msg_id="2").text.endswith("wrong last sequence: 1 (10071).")
    assert len(explain(scene.recorder, Question(subject="s.key")).history) == 1
    assert "maximum messages exceeded" in scene.why(subject="t").text


def test_retry_stored_twice_is_explained_by_the_duplicate_window(scene: Scene) -> None:
    """The explanation of an ID that was stored twice compares the gap with the duplicate window."""
    scene.app.stream()
    scene.app.send("s.a", Nats_Msg_Id="x")
    scene.server.advance("3m")
    scene.app.send("s.a", Nats_Msg_Id="x")

    assert scene.why(msg_id="x").text.endswith("3 min apart, and the `duplicate_window` is only 2 min.")


@pytest.mark.parametrize(
    ("pattern", "subject", "why"),
    [("a.*", "a.b.c", "exactly one token"), ("a.>", "a", "at least one more"), ("A.b", "a.b", "case-sensitive")],
)
def test_unrouted_publish_shows_the_almost_matching_subscription(
    scene: Scene, pattern: str, subject: str, why: str
) -> None:
    """A publish that reached nobody is explained with the subscription that almost matched."""
    scene.connect("reader").subscribe(pattern)
    scene.app.send(subject)

    dropped, miss = explain(scene.recorder, Question(subject=subject)).reasons

    assert dropped.cause == "no_receiver"
    assert why in miss.text


def test_missed_own_message_is_explained_by_no_echo(scene: Scene) -> None:
    """The publisher's own subscription is not described as missing if the publisher turned echo off."""
    quiet = scene.connect("quiet", echo=False)
    quiet.subscribe("news")
    quiet.send("news")

    assert scene.why(subject="news").cause == "no_echo"


def test_subscription_made_after_the_publish_is_mentioned(scene: Scene) -> None:
    """A subscription that follows the publish is mentioned."""
    scene.app.send("news")
    scene.app.subscribe("news")

    assert "One matches now" in scene.why(subject="news").text


def test_missing_stream_is_explained_by_deletion_or_restart(scene: Scene) -> None:
    """A missing stream was deleted by a named client, or was lost in a restart because it had memory storage."""
    scene.app.stream(1, storage="memory")
    scene.app.consumer()
    scene.app.api("STREAM.CREATE.T", name="T")
    scene.app.api("STREAM.DELETE.T")
    scene.restart()

    assert scene.why(consumer="C").cause == scene.why(stream="S", seq=1).cause == "lost_in_restart"
    assert scene.why(stream="T").text.endswith("at the request of `app`.")


def test_a_closed_connection_is_explained(scene: Scene) -> None:
    """A client that never answers a PING can still be explained after its connection has closed."""
    scene.server.advance("10m")

    assert scene.why(connection="app").rule == "PRO-LIV-001"


@pytest.mark.parametrize(
    ("action", "cause"),
    [
        (lambda s: s.app.subscribe("x", sid=0), "reused_sid"),
        (lambda s: s.connect("other", passwd="hunter2"), "unknown_connect_option"),
        (lambda s: s.app.ack(s.app.pull()[0], b"ACK"), "malformed_ack"),
        (lambda s: s.app.ack(s.app.pull()[0], b"-NAK 5"), "malformed_ack"),
        (lambda s: s.app.client.send(wire.pub(b"$JS.ACK.S.C.1", b"")), "malformed_ack"),
        (lambda s: s.app.ack([s.app.pull()[0], s.server.advance("31s")][0]), "late_ack"),
        (lambda s: s.app.ack([s.app.pull()[0], s.app.api("CONSUMER.DELETE.S.C")][0]), "ack_without_consumer"),
        (lambda s: (s.app.consumer("N", ack_policy="none"), s.app.ack(s.app.pull(name="N")[0])), "needless_ack"),
        (lambda s: s.app.send("s.a", nats_msg_id="1"), "header_case"),
        (lambda s: s.app.send("s.*"), "wildcard_publish"),
        (lambda s: s.app.client.send(wire.pub(b"$JS.API.STREAM.INFO.S", b"")), "no_reply_subject"),
        (lambda s: s.app.consumer("F", filter_subject="other"), "filter_outside_stream"),
        (lambda s: s.app.api("STREAM.CREATE.T", name="T", max_age=600 * MILLISECOND), "short_duration"),
        (lambda s: s.app.subscribe("a..b"), "protocol_error"),
    ],
)
def test_a_mistake_gets_one_warning(scene: Scene, action: Action, cause: str) -> None:
    """Each mistake produces exactly one warning, which contains no secret."""
    scene.app.stream(1)
    scene.app.consumer()
    action(scene)

    assert scene.warnings() == [cause]
    assert "hunter2" not in repr(scene.recorder.record.rare)


def test_a_correct_client_gets_no_warning(scene: Scene) -> None:
    """Probing for a stream, an expired pull, a nak and an extended ack wait are not mistakes."""
    scene.app.api("STREAM.INFO.S")
    scene.app.stream(2)
    scene.app.consumer()
    first, second = scene.app.pull(3, expires=SECOND)
    scene.server.advance("20s")
    scene.app.ack(first, b"-NAK")
    scene.app.ack(second, b"+WPI")
    scene.server.advance("20s")
    for message in (second, *scene.app.pull()):
        scene.app.ack(message)

    assert scene.warnings() == []


def test_failure_summary_lists_blocked_consumer_and_unrouted_publish(scene: Scene) -> None:
    """The summary for a failed test names a blocked consumer and a publish that reached nobody."""
    scene.app.stream(2)
    scene.app.consumer(max_ack_pending=1)
    scene.app.pull(2)
    scene.app.send("typo.a")

    assert {"max_ack_pending", "no_receiver"} <= {each.cause for each in suspicious(scene.recorder)}


@pytest.mark.parametrize(
    ("question", "sentence"),
    [
        (Question(), "Name one thing to explain"),
        (Question(subject="a", consumer="C"), "Name one thing to explain"),
        (Question(seq=-1), "must be 1 or higher"),
        (Question(stream="s"), "No stream is named `s`; use one of these streams: `S`, `T`."),
        (Question(consumer="\x1b[2J"), r"No consumer is named `\x1b[2J`; use one of these consumers: `C`."),
        (Question(connection="nobody"), "No client is named `nobody`; use one of these clients: `app`."),
        (Question(seq=1), "Several streams fit"),
    ],
)
def test_invalid_question_raises_an_error_with_advice(scene: Scene, question: Question, sentence: str) -> None:
    """An incomplete question or an unknown name is answered with what to do."""
    scene.app.stream()
    scene.app.consumer()
    scene.app.api("STREAM.CREATE.T", name="T")

    with pytest.raises(QuestionError, match=re.escape(sentence)):
        explain(scene.recorder, question)


def test_full_record_drops_routine_decisions_and_keeps_rare_ones(monkeypatch: pytest.MonkeyPatch) -> None:
    """A full record drops routine decisions, reports that it is incomplete, and still keeps a deletion."""
    monkeypatch.setattr(record, "ROUTINE_MAX", 10)
    scene = Scene()
    scene.app.stream(max_msgs=1)
    scene.app.consumer()
    scene.app.api("CONSUMER.DELETE.S.C")
    for _ in range(30):
        scene.app.send("s.a")

    answer = explain(scene.recorder, Question(seq=1))

    assert (answer.reasons[0].cause, answer.is_complete, len(scene.recorder.record.routine)) == ("forgotten", False, 10)
    assert scene.why(consumer="C").cause == "consumer_deleted"


def test_recording_and_explaining_do_not_change_server_output() -> None:
    """A server sends the same bytes without a recorder as with a recorder that is queried at every step."""

    def transcript(*, is_observed: bool) -> list[object]:
        scene, seen = Scene(), list[object]()
        if not is_observed:
            scene.server.broker.engine.router.observer = scene.server.broker.engine.on_entry_applied = None
        scene.app.stream(6, max_msgs=5)
        scene.app.consumer(max_deliver=2, max_ack_pending=3)
        for kind in (b"-NAK", b"+ACK", b"+WPI", b"-NAK 9s", b"+TERM", b"+ACK"):
            messages = scene.app.pull(2, expires=40 * SECOND)
            for message in messages[:1]:
                scene.app.ack(message, kind)
            if is_observed:
                assert overview(scene.recorder, "S")["messages"]
                suspicious(scene.recorder)
            scene.server.advance("17s")
            seen += [(each.subject, each.reply, each.payload) for each in [*messages, *received(scene.app.client)]]
        return seen

    assert transcript(is_observed=True) == transcript(is_observed=False) != []


def test_every_cited_rule_exists() -> None:
    """Each rule ID in an explanation is a rule of the catalogue."""
    root = Path(refjs.explain.__file__).parents[1]
    catalogue = "".join(page.read_text("utf-8") for page in (Path(__file__).parents[2] / "docs/spec").glob("*.md"))
    cited = {
        rule
        for package in ("explain_rules", "explain")
        for path in (root / package).rglob("*.py")
        for rule in re.findall(r"\b[A-Z]{3}-[A-Z]+-\d{3}", path.read_text("utf-8"))
    }

    assert len(cited) > 50
    assert sorted(rule for rule in cited if f"**{rule}**" not in catalogue) == []


def test_a_recorder_without_servers_still_answers() -> None:
    """After every server has stopped, a question gets an answer instead of an internal error."""
    assert explain(Recorder(lambda: 0), Question(subject="a")).reasons[0].cause == "not_published"
