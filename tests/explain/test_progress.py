"""An examination says "OK" only if each consumer, mirror and source with waiting messages has advanced."""

import random
from typing import Any

import pytest

from refjs.core.account.config import Permissions, SecurityConfig, SubjectRule, UserConfig
from refjs.core.engine.options import BrokerOptions
from refjs.core.types.units import SECOND
from refjs.explain.live.check_formats import format_for_nagios, format_for_prometheus
from refjs.explain.live.examination import Report
from tests.explain.remote import Remote
from tests.explain.scene import Scene
from tests.support.virtual_api import received


def list_causes(report: Report) -> list[str]:
    return [each.cause for each in report.answer.reasons]


def deny(subject: str) -> tuple[Scene, Remote]:
    """Return a server, and a login that may not publish to ``subject``."""
    users = (UserConfig("a", "x"), UserConfig("b", "x", permissions=Permissions(publish=SubjectRule(deny=(subject,)))))
    scene = Scene(BrokerOptions(security=SecurityConfig(users=users, no_auth_user="a")))
    return scene, Remote(scene, user="b", **{"pass": "x"})


@pytest.mark.parametrize("seed", range(40))
def test_consumer_is_exactly_one_problem_if_its_client_stops_finishing_messages(scene: Scene, seed: int) -> None:
    """The client first works well. It then goes on, or it stops in one of several ways."""
    rng = random.Random(seed)
    options: dict[str, Any] = {"max_ack_pending": 2, "backoff": [SECOND, 3 * SECOND], "filter_subject": "s.a"}
    config = {name: value for name, value in options.items() if rng.random() < 0.4}
    request: dict[str, Any] = {"expires": 4 * SECOND}
    if (policy := rng.choice(["", "", "overflow", "pinned_client"])) and seed % 5:
        config |= {"priority_policy": policy, "priority_groups": ["g"], "priority_timeout": 3600 * SECOND}
        request["group"] = "g"
    scene.app.stream(200, retention=rng.choice(["limits", "workqueue", "interest"]))
    scene.app.consumer(ack_wait=2 * SECOND, **config)
    for _ in range(200 if policy != "pinned_client" else 0):
        for each in scene.app.pull(**request):
            scene.app.ack(each)
    scene.server.advance("5s")
    for _ in range(20):
        scene.app.send("s.a")
    behaviour = rng.choice(["leaves", "never acks", "naks", "asks only above a threshold"]) if seed % 5 else "works"
    if behaviour == "asks only above a threshold" and "group" in request and policy == "overflow":
        request["min_pending"] = 1000
    for _ in range(16):
        for each in [] if behaviour == "leaves" else scene.app.pull(**request):
            if behaviour in ("works", "naks"):
                scene.app.ack(each, b"+ACK" if behaviour == "works" else b"-NAK")
        scene.server.advance("3s")
        received(scene.app.client)

    assert len(Remote(scene).ask().answer.reasons) == (behaviour != "works"), (behaviour, config)


def test_consumer_at_its_limit_whose_client_has_left_is_one_problem(scene: Scene) -> None:
    """The missing pull request and the reached limit belong together."""
    scene.app.stream(5)
    scene.app.consumer(max_ack_pending=1)
    scene.app.pull()
    scene.server.advance("2m")

    (problem,) = Remote(scene).ask().answer.reasons

    assert (problem.cause, [each.cause for each in problem.effects]) == ("max_ack_pending", ["no_pull_request"])


@pytest.mark.parametrize("kind", ["mirror", "sources"])
@pytest.mark.parametrize(
    ("limit", "cause"), [("max_msg_size", "origin_stalled"), ("max_msgs", "stream_full"), ("", "")]
)
def test_copy_that_cannot_store_the_next_message_is_a_problem(scene: Scene, kind: str, limit: str, cause: str) -> None:
    """It reports neither an error nor a silent origin."""
    scene.app.stream(1)
    origin = {"mirror": {"name": "S"}} if kind == "mirror" else {"sources": [{"name": "S"}]}
    limits = {"max_msg_size": {"max_msg_size": 500}, "max_msgs": {"max_msgs": 1, "discard": "new"}}.get(limit, {})
    scene.app.api("STREAM.CREATE.T", name="T", **origin, **limits)
    scene.server.advance("1s")
    scene.app.send("s.a", bytes(900))

    report = Remote(scene).ask()

    assert list_causes(report) == cause.split()
    assert ("origin_stalled" in str(report.to_json())) == bool(cause)


def test_stuck_source_is_found_while_its_stream_stores_other_messages(scene: Scene) -> None:
    """Only one message waits, so the lag does not show it."""
    scene.app.stream(1)
    scene.app.api("STREAM.CREATE.T", name="T", subjects=["t"], sources=[{"name": "S"}], max_msg_size=500)
    scene.server.advance("1s")
    scene.app.send("s.a", bytes(900), Nats_Msg_Id="1")
    remote = Remote(scene)
    remote.distort = lambda data: (scene.app.send("t"), data)[1]

    assert list_causes(remote.ask()) == ["origin_stalled"]


def test_mirror_that_is_deleted_right_after_its_origin_is_no_problem(scene: Scene) -> None:
    """The examination lists the streams between the two deletions."""
    scene.app.stream(1)
    scene.app.api("STREAM.CREATE.T", name="T", mirror={"name": "S"})
    scene.app.api("STREAM.DELETE.S")
    remote = Remote(scene)

    def delete_after_the_list(data: bytes) -> bytes:
        if b"stream_list_response" in data:
            scene.app.api("STREAM.DELETE.T")
        return data

    assert list_causes(remote.ask()) == ["origin_unavailable"]
    remote.distort = delete_after_the_list
    assert str(remote.ask()).startswith("OK: nothing is unusual in 0 streams")


@pytest.mark.parametrize("denied", ["INFO", "STREAM.LIST", "CONSUMER.LIST.*", "STREAM.MSG.GET.*"])
def test_missing_permission_fires_the_alert_of_every_format(denied: str) -> None:
    """Only the next message could tell whether the idle consumer's messages are new."""
    scene, remote = deny(f"$JS.API.{denied}")
    scene.app.stream(1)
    scene.app.consumer(deliver_policy="new")
    scene.server.advance("1m")
    scene.app.send("s.a")

    report = remote.ask()

    assert (report.to_json()["status"], format_for_nagios(report, 1)[1]) == ("unknown", 3)
    assert 'refjs_explain_problems{account="$G",severity="unknown"} 1\n' in format_for_prometheus(report, 1)[0]


def test_deadline_ends_an_examination_with_the_status_unknown(scene: Scene) -> None:
    """At one request per second, the consumers of twenty streams take too long."""
    for number in range(20):
        scene.app.api(f"STREAM.CREATE.S{number}", name=f"S{number}")
        scene.app.api(f"CONSUMER.CREATE.S{number}.C", stream_name=f"S{number}", config={"durable_name": "C"})
    remote, deadline = Remote(scene, rate=1), scene.server.now + 9 * SECOND
    remote.sources.own.settings = remote.sources.own.settings._replace(deadline=deadline)

    report = remote.ask()

    assert (report.exit_code, scene.server.now) == (3, deadline)
    assert "--time-limit" in report.unseen[0]


def test_late_acks_under_a_backoff_are_advised_to_raise_its_first_value(scene: Scene) -> None:
    """The server ignores ``ack_wait`` then."""
    scene.app.stream(1)
    scene.app.consumer(ack_wait=60 * SECOND, backoff=[SECOND], max_deliver=9)
    first = scene.app.pull()
    scene.server.advance("2s")
    scene.app.pull()
    scene.app.ack(first[0])

    assert scene.recorder.warnings()[0].change.startswith("Raise the first `backoff` value")
    assert "--backoff-min=30s" in scene.why(consumer="C", symptom="comes-again").command
