"""An explanation states only what the facts support, and its advice fits the stream's and the consumer's settings."""

import pytest

from refjs.core.types.units import SECOND
from refjs.explain_rules import Decision, Question, explain
from refjs.explain_rules.facts import RECENT_MAX
from tests.explain.remote import Remote
from tests.explain.scene import Scene
from tests.support.virtual_api import received


def ask_api(scene: Scene, symptom: str = "") -> dict[str, Decision]:
    """Return the reasons that the API gives for consumer ``C``, by cause."""
    return {each.cause: each for each in Remote(scene).ask(consumer="C", symptom=symptom).answer.reasons}


def ask_both(scene: Scene, cause: str, symptom: str = "") -> list[Decision]:
    """Return one cause for consumer ``C``, from the record and from the API."""
    recorded = explain(scene.recorder, Question(consumer="C", symptom=symptom)).reasons
    return [next(each for each in recorded if each.cause == cause), ask_api(scene, symptom)[cause]]


def test_wrong_expected_subject_sequence_gets_the_stream_sequence_as_advice(scene: Scene) -> None:
    """The only writer sends the number of the subject's messages."""
    scene.app.stream(1)
    scene.app.send("s.b")
    scene.app.send("s.a", Nats_Expected_Last_Subject_Sequence="1")

    report = Remote(scene).ask(
        lambda: scene.app.send("s.a", Nats_Expected_Last_Subject_Sequence="2"), subject="s.a", symptom="publish-fails"
    )

    heard, state = report.answer.reasons
    recorded = scene.why(subject="s.a", symptom="publish-fails")
    for each in (heard, state, recorded):
        assert "stream sequence of the subject's last message" in each.change
        assert "came first" not in each.change
    assert "Expect sequence 3." in state.change
    assert "The stream required sequence 3." in recorded.change
    assert report.exit_code == 0


@pytest.mark.parametrize(("batch", "why"), [(2, "A delayed nak or in-progress acks"), (1, "needs a pull request")])
def test_message_held_after_its_ack_wait_is_not_said_to_await_the_ack_wait(scene: Scene, batch: int, why: str) -> None:
    """With a batch of 2, the pull request is still waiting."""
    scene.app.stream(1)
    scene.app.consumer()
    scene.app.ack(scene.app.pull(batch)[0], b"-NAK 1h")
    scene.server.advance("40s")

    text = ask_api(scene)["awaiting_ack"].text

    assert why in text
    assert "until the ack wait" not in text


def test_message_within_a_later_backoff_value_is_said_to_await_that_value(scene: Scene) -> None:
    """The first ``backoff`` value has passed since the second delivery."""
    scene.app.stream(1)
    scene.app.consumer(backoff=[SECOND, 60 * SECOND], max_deliver=5)
    scene.app.pull(5)
    scene.server.advance("10s")

    assert "until the ack wait (up to 1 min) ends" in ask_api(scene)["awaiting_ack"].text


def test_consumer_without_any_ack_counts_the_wait_from_a_delivery(scene: Scene) -> None:
    """No ack can arrive between the creation and the first delivery."""
    scene.app.stream(2)
    scene.app.consumer(max_ack_pending=1)
    scene.server.advance("1m")
    scene.app.pull()
    scene.server.advance("5s")

    assert ask_api(scene)["max_ack_pending"].text.endswith("No ack has arrived since the last delivery, 5 s ago.")


def test_consumer_without_deliveries_is_not_said_to_divide_messages(scene: Scene) -> None:
    """Waiting pull requests suggest several readers only after a delivery."""
    scene.app.stream()
    scene.app.consumer()
    scene.app.pull(5)
    scene.app.pull(5)
    assert "shared" not in ask_api(scene)

    scene.app.send("s.a")
    assert "shared" in ask_api(scene)


def test_queue_subscriber_of_a_consumer_without_a_group_is_advised_to_set_the_group(scene: Scene) -> None:
    """Outside the queue group, every worker would receive every message."""
    scene.app.stream(1)
    scene.app.consumer(deliver_subject="to")
    scene.app.subscribe("to", queue="q")

    assert scene.why(consumer="C").change.startswith("Create the consumer with the `deliver_group` `q`.")
    assert "`deliver_group`" in ask_api(scene)["no_subscriber"].change


@pytest.mark.parametrize("retention", ["limits", "workqueue"])
def test_advice_to_discard_new_warns_only_if_acks_free_no_room(scene: Scene, retention: str) -> None:
    """A full stream with ``limits`` retention stays full."""
    scene.app.stream(3, max_msgs=2, retention=retention)
    scene.app.consumer()

    for each in ask_both(scene, "removed_by_max_msgs", "missing"):
        assert ("acks free no room" in each.change) == (retention == "limits")


def test_id_stored_three_times_gets_a_window_that_covers_all_copies(scene: Scene) -> None:
    """Twice the current window would still admit the third copy. A later ID has a shorter span."""
    scene.app.stream(duplicate_window=2 * SECOND)
    scene.app.consumer()
    for msg_id in "xxxyy":
        scene.app.send("s.a", Nats_Msg_Id=msg_id)
        scene.server.advance("2400ms")

    for each in [scene.why(msg_id="x"), *ask_both(scene, "stored_twice", "arrives-twice")]:
        assert "stored 3 times, as messages 1, 2, 3. The first and the last were 4.8 s apart" in each.text
        assert each.command == "nats --no-context --server=nats://127.0.0.1:1 stream edit S --dupe-window=6s"


def test_copies_in_a_partly_read_stream_are_counted_as_a_minimum(scene: Scene) -> None:
    """The rule compares only the newest messages."""
    scene.app.stream(duplicate_window=SECOND)
    for _ in range(RECENT_MAX + 1):
        scene.app.send("s.a", Nats_Msg_Id="x")
        scene.server.advance("2s")

    assert f"stored at least {RECENT_MAX} times" in scene.why(stream="S", symptom="arrives-twice").text


def test_slow_push_consumer_is_advised_to_lower_max_ack_pending(scene: Scene) -> None:
    """The client of a push consumer does not fetch."""
    scene.app.stream(3)
    scene.app.consumer(deliver_subject="to")
    scene.app.subscribe("to")
    scene.server.advance("31s")
    scene.app.ack(received(scene.app.client)[0])

    late = [scene.why(consumer="C", symptom="comes-again"), ask_api(scene)["redelivered"]]

    assert all("client's buffer" in each.change for each in late)
    for each in late + ask_both(scene, "awaiting_ack"):
        assert "lower `max_ack_pending`" in each.change
        assert "fetch" not in each.change


def test_publish_that_only_a_subscriber_receives_is_advised_to_use_a_stream(scene: Scene) -> None:
    """A reply helps only a core NATS request."""
    scene.connect("other").subscribe("t")
    scene.app.send("t")

    assert scene.why(subject="t").change.startswith("To store the message, add the subject to a stream.")


@pytest.mark.parametrize("max_deliver", [-1, 9])
def test_nak_loop_is_advised_to_set_max_deliver_only_if_it_is_unset(scene: Scene, max_deliver: int) -> None:
    """The record and the API give the same advice."""
    scene.app.stream(1)
    scene.app.consumer(max_deliver=max_deliver)
    for _ in range(3):
        scene.app.ack(scene.app.pull()[0], b"-NAK")

    for each in ask_both(scene, "nak", "comes-again"):
        assert ("set `max_deliver`" in each.change) == (max_deliver < 0)


def test_consumer_with_a_deliver_group_is_said_to_divide_messages_by_design(scene: Scene) -> None:
    """Separate consumers would make the workers repeat each other's work."""
    scene.app.stream(20)
    for name in "ab":
        scene.connect(name).subscribe("to", queue="q")
    scene.app.consumer(deliver_subject="to", deliver_group="q")

    assert "divides messages by design. Only if" in scene.why(consumer="C", symptom="missing").change


def test_missing_stream_gets_a_hint_about_memory_storage(scene: Scene) -> None:
    """The API keeps no trace of a stream that a restart has lost."""
    scene.app.stream(storage="memory")
    scene.restart()

    assert "memory storage" in Remote(scene).ask(stream="S").answer.reasons[0].change
