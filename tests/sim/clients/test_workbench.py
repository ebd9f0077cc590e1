"""The workbench responds to each call at once, and its clock advances only on request."""

import pytest

from sim.workbench import RefusedError, Workbench, seconds


def test_message_is_stored_pulled_redelivered_and_removed_on_ack() -> None:
    """A published message is stored and pulled, is redelivered without an ack, and is removed after one."""
    bench = Workbench()
    bench.stream("JOBS", "jobs.*", retention="workqueue")
    bench.consumer("JOBS", "worker", ack_wait=seconds(5))

    assert bench.publish("jobs.a", "1").seq == 1
    assert bench.publish("jobs.b", "2").seq == 2
    assert [(m.subject, m.text, m.seq, m.delivery) for m in bench.pull("JOBS", "worker")] == [
        ("jobs.a", "1", 1, 1),
        ("jobs.b", "2", 2, 1),
    ]
    assert bench.pull("JOBS", "worker") == []
    bench.advance(6)
    first, second = bench.pull("JOBS", "worker")
    first.ack()
    second.nak(30)
    assert (first.delivery, bench.state("JOBS").subjects) == (2, {"jobs.b": 1})
    bench.advance(29)
    assert bench.pull("JOBS", "worker") == []
    bench.advance(2)
    assert [message.delivery for message in bench.pull("JOBS", "worker")] == [3]
    assert bench.seconds == 37
    bench.advance(24 * 3600)
    assert bench.state("JOBS").messages == 1


def test_msg_id_header_deduplicates_within_the_window() -> None:
    """A message ID is remembered for the window."""
    bench = Workbench()
    bench.stream("S", "s", duplicate_window=seconds(10))
    reported = [bench.publish("s", "x", {"Nats-Msg-Id": "1"}).duplicate for _ in range(2)]
    bench.advance(11)

    assert [*reported, bench.publish("s", "x", {"Nats-Msg-Id": "1"}).duplicate] == [False, True, False]


def test_a_subscription_takes_each_message_once() -> None:
    """An inbox returns the messages that have arrived since the last call."""
    bench = Workbench()
    inbox = bench.listen("news.>")
    bench.send(b"PUB news.a 2\r\nhi\r\n")

    assert [(message.subject, message.text, message.seq) for message in inbox.take()] == [("news.a", "hi", 0)]
    assert inbox.take() == []


def test_api_error_and_no_responders_raise_exceptions() -> None:
    """A server error and a missing responder each raise an exception that gives the reason."""
    bench = Workbench()
    with pytest.raises(RefusedError, match="no responders on nowhere"):
        bench.publish("nowhere")
    with pytest.raises(RefusedError, match="stream not found"):
        bench.state("S")


def test_in_progress_ack_postpones_the_redelivery() -> None:
    """The ack wait starts again at an in-progress ack."""
    bench = Workbench()
    bench.stream("JOBS", "jobs")
    bench.consumer("JOBS", "worker", ack_wait="5s")
    bench.publish("jobs")
    (message,) = bench.pull("JOBS", "worker")
    bench.advance(4)
    message.in_progress()
    bench.advance(4)
    assert bench.pull("JOBS", "worker") == []
    bench.advance(2)
    assert [each.delivery for each in bench.pull("JOBS", "worker")] == [2]


def test_last_returns_the_newest_message_of_a_subject() -> None:
    """Other subjects do not count, and a subject without messages is refused."""
    bench = Workbench()
    bench.stream("S", "s.*")
    for subject, text in (("s.a", "old"), ("s.a", "new"), ("s.b", "")):
        bench.publish(subject, text)
    assert (bench.last("S", "s.a"), bench.last("S", "s.b")) == ((2, "new"), (3, ""))
    with pytest.raises(RefusedError, match="no message found"):
        bench.last("S", "s.c")


@pytest.mark.parametrize(("silently", "outage", "is_kept"), [(False, 5, False), (True, 5, True), (True, 900, False)])
def test_mirror_catches_up_after_its_leaf_link_is_restored(*, silently: bool, outage: int, is_kept: bool) -> None:
    """Nothing crosses a cut link. A silent cut keeps the connection until it is stale, and the leaf then reconnects."""
    hub, leaf = Workbench("hub"), Workbench("leaf")
    hub.advance(3)
    link = leaf.connect_to(hub)
    leaf.stream("S", "s")
    hub.stream("M", mirror={"name": "S", "external": {"api": "$JS.leaf.API"}})
    hub.publish("s", "across the link")
    hub.advance(2)
    assert (hub.state("M").messages, leaf.seconds, link.is_connected) == (1, 5, True)

    link.cut(silently=silently)
    leaf.publish("s", "meanwhile")
    leaf.advance(outage)
    assert (hub.state("M").messages, link.is_connected) == (1, False)
    link.restore()
    assert link.is_connected is is_kept
    leaf.advance(2)
    assert (hub.last("M", "s"), link.is_connected) == ((2, "meanwhile"), True)


def test_publish_across_a_cut_link_is_refused() -> None:
    """A silent cut gives no response, and a closed connection gives no responders."""
    hub, leaf = Workbench("hub"), Workbench("leaf")
    link = leaf.connect_to(hub)
    hub.stream("S", "s")
    link.cut(silently=True)
    with pytest.raises(RefusedError, match="no response on s"):
        leaf.publish("s")
    link.cut()
    with pytest.raises(RefusedError, match="no responders on s"):
        leaf.publish("s")


def test_link_needs_two_domains_and_unlinked_workbenches() -> None:
    """Equal or missing domains and a second link are rejected."""
    for leaf, hub in (("", "hub"), ("leaf", ""), ("same", "same")):
        with pytest.raises(ValueError, match="different domains"):
            Workbench(leaf).connect_to(Workbench(hub))
    taken = Workbench("hub")
    Workbench("one").connect_to(taken)
    with pytest.raises(ValueError, match="only one"):
        Workbench("two").connect_to(taken)
