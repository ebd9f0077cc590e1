"""``refjs explain`` follows effects to their cause, judges rates from two samples, and says what it does not know."""

import json

import pytest

from refjs.core.types.units import SECOND
from refjs.explain.live.check_formats import format_for_nagios, format_for_prometheus
from refjs.explain.live.live_facts import LiveFacts
from refjs.explain_rules.about_consumers import ConsumerState
from refjs.explain_rules.overview import Overview, Selection
from tests.explain.remote import Remote
from tests.explain.scene import Scene


def test_consumer_that_holds_a_full_queue_is_one_problem_without_a_command_for_the_limit(scene: Scene) -> None:
    """The JSON still lists every finding, and an effect refers to its cause."""
    scene.app.stream(2, retention="workqueue", max_msgs=2, discard="new")
    scene.app.consumer()
    scene.server.advance("1m")

    report = Remote(scene).ask()

    listed = json.loads(json.dumps(report.to_json()))["reasons"]
    assert [(each["cause"], each.get("effect_of"), each.get("command")) for each in listed] == [
        ("no_pull_request", None, None),
        ("stream_full", 0, None),
        ("held_by_consumer", 0, None),
    ]
    assert str(report).startswith("CRITICAL: 1 problem in")


@pytest.mark.parametrize("has_left", [False, True])
def test_long_ack_wait_at_the_limit_is_a_warning_only_if_the_client_has_left(scene: Scene, *, has_left: bool) -> None:
    """The command that lets other messages pass says that it gives up ordering."""
    scene.app.stream(5)
    scene.app.consumer(max_ack_pending=1, ack_wait=600 * SECOND)
    scene.app.client.close()
    worker = scene.connect("worker")
    worker.pull()
    scene.server.advance("1s")
    if has_left:
        worker.client.close()
    scene.server.advance("40s")

    reasons = Remote(scene).ask().answer.reasons

    assert [(each.cause, "gives up ordering" in each.caution) for each in reasons] == (
        [("max_ack_pending", True)] if has_left else []
    )


def test_redeliveries_before_a_fix_do_not_blame_the_new_ack_wait(scene: Scene) -> None:
    """The lifetime counters still show them."""
    scene.app.stream(1)
    scene.app.consumer(ack_wait=SECOND)
    for _ in range(20):
        (message,) = scene.app.pull()
        scene.server.advance("1100ms")
    scene.app.ack(message)
    scene.app.consumer(ack_wait=60 * SECOND)

    report = Remote(scene).ask(consumer="C", symptom="comes-again")

    assert [each.cause for each in report.answer.reasons][:2] == ["nothing_unusual", "redelivered_earlier"]


def test_nak_loop_between_two_samples_is_a_warning_without_a_question(scene: Scene) -> None:
    """The loop does not fill ``max_ack_pending``."""
    scene.app.stream(1)
    scene.app.consumer()

    def nak_often() -> None:
        for _ in range(20):
            scene.app.ack(scene.app.pull()[0], b"-NAK")

    report = Remote(scene).ask(nak_often)

    assert (report.exit_code, report.answer.reasons[0].cause) == (1, "nak")


def test_single_redelivery_between_two_samples_is_not_a_problem(scene: Scene) -> None:
    """It is the only delivery in that time, but the consumer has otherwise worked well."""
    scene.app.stream(20)
    scene.app.consumer(ack_wait=SECOND)
    for each in scene.app.pull(20)[:-1]:
        scene.app.ack(each)

    report = Remote(scene).ask(lambda: (scene.server.advance("1100ms"), scene.app.pull()))

    assert report.exit_code == 0


@pytest.mark.parametrize("symptom", ["publish-fails", "nothing-arrives", "missing"])
def test_symptom_that_no_rule_explains_has_the_status_unknown(scene: Scene, symptom: str) -> None:
    """A description of normal behaviour is not offered as the cause."""
    scene.app.stream()
    scene.app.send("s.a", Nats_Msg_Id="1")
    scene.app.consumer()
    scene.app.ack(scene.app.pull()[0])

    report = Remote(scene).ask(stream="S", symptom=symptom)

    assert report.exit_code == 3
    assert str(report).startswith(f"No rule explains `{symptom}`")


def test_ok_lists_what_was_not_examined_and_the_flags_for_it(scene: Scene) -> None:
    """A flag that was given is no longer suggested."""
    remote = Remote(scene)

    assert all(each in str(remote.ask()) for each in ("Not examined", "--monitor", "--watch", "--js-domain"))
    assert "--watch" not in str(remote.ask(lambda: None))


@pytest.mark.parametrize(("name", "retention"), [("KV_b", "limits"), ("OBJ_o", "limits"), ("Q", "workqueue")])
def test_full_bucket_store_or_queue_is_not_advised_to_discard_old_messages(
    scene: Scene, name: str, retention: str
) -> None:
    """That would drop keys, chunks or unprocessed work."""
    scene.app.api(f"STREAM.CREATE.{name}", name=name, subjects=["s"], retention=retention, max_msgs=1, discard="new")
    scene.app.send("s")

    (problem,) = Remote(scene).ask().answer.reasons

    assert "Keep `discard` at `new`" in (problem.effects or [problem])[0].change


def test_command_that_compacts_a_bucket_says_that_it_removes_messages(scene: Scene) -> None:
    """The caution follows the command in the text."""
    scene.app.api("STREAM.CREATE.KV_b", name="KV_b", subjects=["$KV.b.>"])
    scene.app.send("$KV.b.k", KV_Operation="DEL")

    text = str(Remote(scene).ask(stream="KV_b", symptom="not-removed"))

    assert "kv compact b\n  Caution: This removes messages" in text
    assert "workqueue" not in text


def test_subscriber_on_the_second_page_of_connections_is_found(scene: Scene) -> None:
    """A page holds 1,024 connections."""
    clients = [scene.connect(f"c{number}") for number in range(1100)]
    clients[-1].subscribe("t")

    assert "times out, because `c1099 " in Remote(scene).ask(subject="t").answer.reasons[0].text


def test_consumer_whose_state_cannot_be_read_is_not_said_to_be_behind(scene: Scene) -> None:
    """A consumer without a leader reports zeros."""
    scene.app.stream(1)
    scene.app.consumer()
    facts = LiveFacts(Remote(scene).sources)
    (stream,) = facts.list_streams(facts.account)
    stream.consumers["C"].has_reader = None

    found = ConsumerState(facts, stream, stream.consumers["C"]).explain_message(1, b"s.a")

    assert [each.cause for each in found] == ["consumer_offline"]


def test_json_payload_is_indented_without_changing_its_values(scene: Scene) -> None:
    """Parsing and printing it would round the number and drop a key."""
    scene.app.stream()
    scene.app.send("s.a", b'{"a":[1.10000000000000000001,{}],"a":"x, {y\\""}')

    shown = Overview(LiveFacts(Remote(scene).sources), shows_payloads=True).to_json(Selection("S", seq=1))

    lines = json.loads(json.dumps(shown))["selected"]["message"]["json"]
    assert lines == ["{", '  "a": [', "    1.10000000000000000001,", "    {}", "  ],", '  "a": "x, {y\\""', "}"]


def test_names_with_special_characters_keep_the_monitoring_formats_intact(scene: Scene) -> None:
    """A bar separates the performance data of Nagios, and a quote ends a label of Prometheus."""
    scene.app.api('STREAM.CREATE.a|"b', name='a|"b', subjects=["s"], max_msgs=1, discard="new")
    scene.app.send("s")
    report = Remote(scene).ask()

    (nagios, nagios_code), (metrics, metrics_code) = format_for_nagios(report, 1), format_for_prometheus(report, 1)

    summary, data = nagios.split("|")
    assert (nagios_code, metrics_code) == (2, 0)
    assert summary.startswith('JETSTREAM CRITICAL - Stream `a\\x7c"b` rejects new messages')
    assert data.startswith(" critical=1;;;0 warning=0;;;0 streams=1;;;0 consumers=0;;;0 time=1.000s;;;0\n")
    assert 'refjs_explain_problem{account="$G",cause="stream_full",severity="critical",stream="a|\\"b"} 1\n' in metrics
