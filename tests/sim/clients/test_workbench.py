"""The workbench responds to each call at once, and its clock advances only on request."""

from __future__ import annotations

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
