"""``refjs explain`` finds causes through the API, agrees with the test server's record, and changes nothing."""

import json
import random
import re
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

import pytest

import refjs.explain_rules
from refjs.control import operations
from refjs.core.account.config import Permissions, SecurityConfig, SubjectRule, UserConfig
from refjs.core.engine.options import BrokerOptions
from refjs.core.types.units import SECOND
from refjs.core.wire import client as wire
from refjs.explain_rules import Question, QuestionError, explain
from refjs.explain_rules.causes import RANKS, SEVERITIES, Symptom
from refjs.explain_rules.fixes import format_command
from tests.explain.remote import Remote
from tests.explain.scene import Scene
from tests.support.virtual_api import received

Action = Callable[[Scene], object]
Config = dict[str, object]
READS = re.compile(
    rb"\$JS\.API\.(INFO|STREAM\.LIST|(STREAM\.INFO|STREAM\.MSG\.GET|CONSUMER\.LIST)\.\w+)|\$SYS\.REQ\.(USER\.INFO|ACCOUNT\.PING\.CONNZ)"
)


def consume(scene: Scene, name: str = "C", kind: bytes = b"+ACK") -> None:
    for each in scene.app.pull(2, name, no_wait=True):
        scene.app.ack(each, kind)


def ack_late(scene: Scene) -> None:
    first = scene.app.pull()
    scene.server.advance("31s")
    for each in first + scene.app.pull():
        scene.app.ack(each)


def ignore_twice(scene: Scene) -> None:
    scene.app.pull(9)
    scene.server.advance("61s")


def replace_consumer(scene: Scene) -> None:
    consume(scene)
    scene.app.api("CONSUMER.DELETE.S.C")
    scene.app.consumer()


@pytest.mark.parametrize(
    ("stream", "consumer", "action", "expected"),
    [
        ({}, {"max_ack_pending": 1}, lambda s: s.app.pull(2), "nothing-arrives max_ack_pending"),
        ({}, {"filter_subject": "s.b"}, consume, "nothing-arrives filtered"),
        ({}, {"deliver_subject": "to"}, lambda s: s.app.subscribe("to", queue="q"), "nothing-arrives no_subscriber"),
        ({}, {"max_batch": 1}, consume, "nothing-arrives pull_rejected listening"),
        (
            {},
            {"inactive_threshold": SECOND},
            lambda s: s.server.advance("3s"),
            "nothing-arrives deleted_for_inactivity listening",
        ),
        ({}, {}, lambda s: (s.app.consumer("D"), consume(s), consume(s, "D")), "arrives-twice overlapping_consumers"),
        ({}, {}, lambda s: s.app.send("s.a", b"x"), "arrives-twice same_payload"),
        ({}, {}, ignore_twice, "comes-again never_acked"),
        ({}, {}, lambda s: [consume(s, kind=b"-NAK") for _ in range(3)], "comes-again nak"),
        ({}, {}, ack_late, "comes-again late_ack listening"),
        ({}, {}, replace_consumer, "everything-again consumer_replaced listening"),
        ({"max_msgs": 2}, {}, lambda s: s.app.send("s.a"), "missing removed_by_max_msgs"),
        ({}, {}, lambda s: [s.app.send("s.a", Nats_Msg_Id="1") for _ in range(2)], "missing duplicate listening"),
        ({}, {}, consume, "not-removed kept_by_limits"),
        ({"retention": "workqueue"}, {"max_deliver": 2}, ignore_twice, "not-removed max_deliver"),
        ({"retention": "workqueue"}, {"filter_subject": "s.b"}, consume, "not-removed unclaimed"),
        ({"retention": "interest"}, {}, lambda s: (s.app.consumer("D"), consume(s)), "not-removed held_by_consumer"),
        ({"max_msgs": 2, "discard": "new"}, {}, lambda s: s.app.send("s.a"), "publish-fails stream_full"),
        ({}, {}, lambda s: s.app.send("s.a", Nats_TTL="5s"), "publish-fails rejected listening"),
        ({}, {}, consume, "publish-fails nothing_unusual"),
    ],
)
def test_record_and_api_give_the_same_cause_for_a_symptom(
    scene: Scene, stream: Config, consumer: Config, action: Action, expected: str
) -> None:
    """Some causes leave no trace in the API, so they need listening."""
    symptom, cause, *needs_listening = expected.split()
    question, remote = {"stream": "S", "consumer": "C", "symptom": symptom}, Remote(scene)
    scene.app.stream(0, **stream)
    scene.app.consumer(**consumer)
    for payload in (b"x", b"y"):
        scene.app.send("s.a", payload)

    assert remote.ask(lambda: action(scene), **question).answer.reasons[0].cause == cause
    assert scene.why(**question).cause == cause
    assert needs_listening or remote.ask(**question).answer.reasons[0].cause == cause


class RandomApp:
    """An application with random settings that does random things. ``seen`` is everything that it has received."""

    def __init__(self, seed: int) -> None:
        self.scene, self.rng, self.seen = Scene(), random.Random(seed), list[wire.MsgReceived]()
        retention = self.rng.choice(["limits", "interest", "workqueue"])
        self.scene.app.stream(
            2,
            retention=retention,
            **self._choose(max_msgs=4, max_age=9 * SECOND, discard="new", max_msgs_per_subject=2),
        )
        self._create_consumer("C")

    def _choose(self, **settings: object) -> Config:
        return {name: value for name, value in settings.items() if self.rng.random() < 0.25}

    def _create_consumer(self, name: str) -> None:
        settings = self._choose(
            max_ack_pending=2,
            max_deliver=2,
            filter_subject="s.b",
            deliver_subject="to",
            inactive_threshold=4 * SECOND,
            deliver_policy="new",
            ack_policy="none",
        )
        self.scene.app.consumer(name, ack_wait=2 * SECOND, **settings)

    def run(self, after_step: Callable[[], object]) -> None:
        rng, app = self.rng, self.scene.app
        for _ in range(40):
            kind, name = (
                rng.choice(["publish", "pull", "ack"] * 4 + ["wait", "wait", "create", "delete"]),
                rng.choice("CCD"),
            )
            if kind == "publish":
                self.seen += app.send(rng.choice(["s.a", "s.b", "t"]), b"hunter2", Nats_Msg_Id=str(rng.randrange(30)))
            elif kind == "pull":
                self.seen += app.send(f"$JS.API.CONSUMER.MSG.NEXT.S.{name}", b'{"batch":2,"expires":3000000000}')
            elif kind == "ack" and (replies := [each.reply for each in self.seen if each.reply]):
                self.seen += app.send(rng.choice(replies).decode(), rng.choice([b"+ACK", b"+ACK", b"-NAK", b"+TERM"]))
            elif kind == "create":
                self._create_consumer(name)
            elif kind == "delete":
                app.api(f"CONSUMER.DELETE.S.{name}")
            else:
                self.scene.server.advance("2500ms")
            self.seen += received(app.client)
            after_step()


@pytest.mark.parametrize("seed", range(15))
def test_examining_a_random_application_only_reads_and_states_true_facts(seed: int) -> None:
    """The judges are an unobserved run of the same application, and the test server's record."""
    alone, watched = RandomApp(seed), RandomApp(seed)
    remote = Remote(watched.scene)
    alone.run(lambda: None)

    reports = [remote.ask(lambda: watched.run(remote.sources.own.flush), stream="S"), remote.ask()]
    for question in ({"seq": 3}, {"subject": "s.b"}, {"stream": "S", "consumer": "C"}):
        reports += [remote.ask(**question, symptom=each) for each in ("", watched.rng.choice(list(Symptom)))]

    assert [(each.reply, each.body) for each in watched.seen] == [(each.reply, each.body) for each in alone.seen]
    requests = re.findall(rb"^H?PUB (\S+)", remote.sent, re.MULTILINE)
    assert requests
    assert [each for each in requests if not READS.fullmatch(each)] == []
    assert "hunter2" not in json.dumps([each.to_json() for each in reports])
    recorder = watched.scene.recorder
    for finding in [each for report in reports for each in report.answer.reasons]:
        if finding.consumer and finding.severity and not finding.is_inferred:
            truth = explain(recorder, Question(consumer=finding.consumer)).reasons + recorder.record.select_decisions(
                bool
            )
            assert finding.cause in {each.cause for each in truth}, finding.text


@pytest.mark.parametrize("seed", range(15))
def test_responses_with_random_fields_raise_no_internal_error(seed: int) -> None:
    """Another implementation may send any JSON."""
    app = RandomApp(seed)
    remote, parser, rng = Remote(app.scene), wire.ClientParser(), random.Random(seed)

    def mutate(value: object) -> object:
        if rng.random() < 0.03:
            return rng.choice([None, -1, 0, 2**62, 1e99, "", "\x1b[2J\r\nPUB x 0\r\n\ud800", [], [1], {}, True])
        if isinstance(value, dict):
            return {key: mutate(each) for key, each in value.items()}
        return list(map(mutate, value)) if isinstance(value, list) else value

    def encode(event: wire.ServerEvent) -> bytes:
        if not isinstance(event, wire.MsgReceived):
            return wire.PONG if isinstance(event, wire.PongReceived) else wire.PING
        body = json.dumps(mutate(json.loads(event.payload))).encode() if event.payload[:1] == b"{" else event.payload
        return b"MSG %b %b %d\r\n%b\r\n" % (event.subject, event.sid, len(body), body)

    remote.distort = lambda data: b"".join(map(encode, parser.feed(data)))
    reports = [remote.ask(lambda: app.run(remote.sources.own.flush), stream="S")]
    for question in ({}, {"seq": 3}, {"subject": "s.b"}, {"consumer": "C"}, {"symptom": "missing"}):
        with suppress(QuestionError):
            reports.append(remote.ask(**question))

    assert "\x1b" not in "".join(map(str, reports))
    assert b"\r\nPUB x" not in remote.sent


def test_stuck_consumer_on_the_second_page_is_found_at_the_given_rate(scene: Scene) -> None:
    """A page holds 256 consumers."""
    scene.app.stream(2)
    for number in range(256):
        scene.app.consumer(f"A{number}", deliver_policy="new")
    scene.app.consumer(max_ack_pending=1)
    ignore_twice(scene)
    remote, start = Remote(scene, rate=1), scene.server.now

    report = remote.ask()

    assert (report.exit_code, report.scope) == (2, "1 stream and 257 consumers")
    (problem,) = report.answer.reasons
    assert (problem.consumer, problem.cause) == ("C", "never_acked")
    assert [(each.cause, each.command) for each in problem.effects][:1] == [("max_ack_pending", "")]
    assert scene.server.now - start >= (remote.sent.count(b"PUB ") - 1) * SECOND


def test_consumer_that_acks_at_its_limit_is_not_a_problem(scene: Scene) -> None:
    """Reaching ``max_ack_pending`` is normal while acks arrive."""
    scene.app.stream(9)
    scene.app.consumer(max_ack_pending=2)
    scene.server.advance("1m")
    consume(scene)
    scene.app.pull(2)

    assert str(Remote(scene).ask()).startswith("OK: nothing is unusual in 1 stream and 1 consumer.\n")


def test_consumer_that_a_nak_loop_blocks_is_critical(scene: Scene) -> None:
    """The ack wait never expires in such a loop."""
    scene.app.stream(2)
    scene.app.consumer(max_ack_pending=1)
    for _ in range(12):
        consume(scene, kind=b"-NAK")

    assert Remote(scene).ask().exit_code == 2


@pytest.mark.parametrize(
    "action",
    [
        lambda s: (s.app.consumer(durable_name="", name="E"), s.server.advance("10s")),
        lambda s: s.app.api("STREAM.CREATE.S", name="S", subjects=["other"]),
        lambda s: s.app.api("STREAM.CREATE.T", name="T", sources=[{"name": "S", "filter_subject": "s.rare"}]),
        lambda s: (s.app.consumer(deliver_subject="to"), s.app.subscribe("to"), s.app.subscribe("*", 2)),
    ],
    ids=["ephemeral-expires", "stream-exists", "rare-subject", "wildcard-observer"],
)
def test_routine_behaviour_is_not_a_problem(scene: Scene, action: Action) -> None:
    """Each action could explain a symptom, but healthy applications do it too."""
    scene.app.stream(1)
    remote = Remote(scene)

    assert (remote.ask(lambda: action(scene), stream="S").exit_code, remote.ask().exit_code) == (0, 0)


def test_login_without_optional_permissions_causes_no_warning_and_no_interest() -> None:
    """It cannot see how long a message has waited, nor when a consumer is deleted."""
    rule = SubjectRule(deny=("$JS.EVENT.>", "$JS.API.STREAM.MSG.GET.*"))
    users = (UserConfig("a", "x"), UserConfig("b", "x", permissions=Permissions(publish=rule, subscribe=rule)))
    scene = Scene(BrokerOptions(security=SecurityConfig(users=users, no_auth_user="a")))
    scene.app.stream()
    scene.app.consumer()
    scene.server.advance("1m")
    scene.app.send("s.a")
    remote = Remote(scene, user="b", **{"pass": "x"})

    assert remote.ask(lambda: None).exit_code == 0
    assert b"MSG.NEXT" not in remote.sent


def test_healthy_consumer_gets_no_advice(scene: Scene) -> None:
    """The answer says that nothing is unusual."""
    scene.app.stream(1)
    scene.app.consumer()
    consume(scene)

    for answer in (explain(scene.recorder, Question(consumer="C")), Remote(scene).ask(consumer="C")):
        assert str(answer).startswith("Nothing is unusual.")
        assert "To change it" not in str(answer)


def test_matching_subscription_is_not_called_a_near_miss(scene: Scene) -> None:
    """The subscriber is the reason for a timeout instead."""
    scene.app.subscribe("t.>")

    assert [each.cause for each in Remote(scene).ask(subject="t.a").answer.reasons] == ["no_stream"]


@pytest.mark.parametrize("denied", ["$JS.API.STREAM.LIST", "$JS.API.CONSUMER.LIST.*"])
def test_missing_permission_is_named_and_the_status_is_unknown(denied: str) -> None:
    """A named consumer can still be explained."""
    users = (UserConfig("a", "x"), UserConfig("b", "x", permissions=Permissions(publish=SubjectRule(deny=(denied,)))))
    scene = Scene(BrokerOptions(security=SecurityConfig(users=users, no_auth_user="a")))
    scene.app.stream(1)
    scene.app.consumer()
    remote = Remote(scene, user="b", **{"pass": "x"})

    assert remote.ask().exit_code == 3
    assert f"the login may not publish to `{denied}`" in str(remote.ask())
    assert remote.ask(stream="S", consumer="C").answer.reasons[0].cause == "no_pull_request"


def test_names_in_a_command_are_quoted_for_the_shell() -> None:
    """A name can start with a hyphen or contain shell syntax."""
    assert format_command("consumer edit", ["$(x)", "-f"], "--wait=1s") == "nats consumer edit --wait=1s -- '$(x)' -f"


def test_ranked_causes_and_offered_symptoms_exist() -> None:
    """A misspelt cause would never be reported."""
    root, packages = Path(refjs.explain_rules.__file__).parents[1], ("explain_rules", "explain", "control")
    files = [path for name in packages for path in (root / name).rglob("*.py") if path.stem != "causes"]
    code = "".join(path.read_text("utf-8") for path in files)
    causes = {*SEVERITIES, *(cause for ranks in RANKS.values() for cause in ranks)}

    assert [each for each in causes if f'"{each.removeprefix("removed_by_")}"' not in code] == []
    assert operations.OPERATIONS["explain"].fields[-1].kind.schema["enum"] == list(Symptom)
