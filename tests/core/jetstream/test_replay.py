"""Replay at the original speed, in virtual time."""

import json
from dataclasses import replace

import pytest

from refjs.core.types.units import MILLISECOND, SECOND, Nanos
from refjs.core.wire import client as wire
from refjs.reference import ConsumerConfig, PullRequest
from refjs.testing.virtual import VirtualClient, VirtualServer
from tests.support.wire_jetstream import VirtualLink, WireJetStream

GAPS: tuple[Nanos, ...] = (0, 500 * MILLISECOND, 3 * SECOND, MILLISECOND // 2)


def _recorded(server: VirtualServer) -> VirtualClient:
    """Return a client of a server on which one message was stored after each of ``GAPS``."""
    client = server.connect()
    client.send(wire.connect(b'{"verbose":false,"pedantic":false,"headers":true}'))
    _publish(client, b"$JS.API.STREAM.CREATE.S", {"name": "S", "subjects": ["s"], "storage": "memory"})
    for gap in GAPS:
        server.advance(gap)
        client.send(wire.pub(b"s", b"m"))
    return client


def _publish(client: VirtualClient, subject: bytes, request: dict[str, object]) -> None:
    client.send(wire.pub(subject, json.dumps(request).encode()))


@pytest.mark.req("CON-DLV-008", "CON-CFG-012")
def test_original_replay_reproduces_the_recorded_gaps_to_the_nanosecond() -> None:
    """A push consumer with original replay gets its messages with exactly the gaps at which they were stored."""
    server = VirtualServer()
    client = _recorded(server)
    client.send(wire.sub(b"deliver", b"1"))
    client.receive()
    config = {"name": "c", "deliver_subject": "deliver", "replay_policy": "original"}
    began = server.now
    _publish(client, b"$JS.API.CONSUMER.CREATE.S.c", {"stream_name": "S", "config": config})
    arrivals: list[Nanos] = []
    for _ in range(8):
        arrived = client.receive().count(b"MSG s 1 ")
        arrivals += [server.now - began] * arrived
        due = server.broker.next_deadline()
        assert due is not None
        server.advance_to(due)

    assert arrivals == [0, 500 * MILLISECOND, 3_500 * MILLISECOND, 3_500 * MILLISECOND]


@pytest.mark.req("CON-DLV-008")
def test_day_of_messages_replays_with_few_wakeups() -> None:
    """A consumer gets 24 hours of messages at their original speed, and wakes the server only for them."""
    server = VirtualServer()
    client = server.connect()
    client.send(wire.connect(b'{"verbose":false,"pedantic":false,"headers":true}'))
    _publish(client, b"$JS.API.STREAM.CREATE.S", {"name": "S", "subjects": ["s"], "storage": "memory"})
    for _ in range(24 * 60 + 1):
        client.send(wire.pub(b"s", b"m") + wire.PONG)
        server.advance(60 * SECOND)
    client.send(wire.sub(b"deliver", b"1"))
    client.receive()
    config = {"name": "c", "deliver_subject": "deliver", "replay_policy": "original"}
    began = last = server.now
    got = turns = 0
    _publish(client, b"$JS.API.CONSUMER.CREATE.S.c", {"stream_name": "S", "config": config})
    while got < 24 * 60 + 1 and turns < 24 * 60 * 20:
        got += client.receive().count(b"MSG s 1 ")
        client.send(wire.PONG)
        last = server.now
        due = server.broker.next_deadline()
        assert due is not None
        server.advance_to(due)
        turns += 1

    assert last - began == 24 * 3600 * SECOND
    assert got == 24 * 60 + 1


@pytest.mark.req("CON-DLV-008")
def test_purge_during_a_replay_gap_does_not_cause_a_busy_loop() -> None:
    """The server has no overdue timer after the time at which the purged message was due."""
    server = VirtualServer()
    client = _recorded(server)
    client.send(wire.sub(b"deliver", b"1"))
    config = {"name": "c", "deliver_subject": "deliver", "replay_policy": "original"}
    _publish(client, b"$JS.API.CONSUMER.CREATE.S.c", {"stream_name": "S", "config": config})
    client.send(wire.unsub(b"1"))
    client.send(wire.pub(b"$JS.API.STREAM.PURGE.S", b""))
    server.advance(10 * SECOND)

    due = server.broker.next_deadline()
    assert due is None or due > server.now


@pytest.mark.req("CON-DLV-008")
def test_message_stored_during_original_replay_is_not_delayed() -> None:
    """Messages stored after the consumer began do not wait for gaps."""
    server = VirtualServer()
    client = _recorded(server)
    client.send(wire.sub(b"deliver", b"1"))
    config = {"name": "c", "deliver_subject": "deliver", "replay_policy": "original"}
    _publish(client, b"$JS.API.CONSUMER.CREATE.S.c", {"stream_name": "S", "config": config})
    server.advance(10 * SECOND)
    client.receive()
    client.send(wire.pub(b"s", b"new"))

    assert client.receive().count(b"MSG s 1 ") == 1


def _one_second_apart(subjects: str, config: ConsumerConfig) -> WireJetStream:
    """Return a server with one message per second on ``subjects``, and a consumer ``c`` with original replay."""
    js = WireJetStream(VirtualLink())
    for subject in subjects:
        js.publish(subject)
        js.advance(SECOND)
    assert js.add_consumer("c", replace(config, ack_policy="explicit", replay_policy="original")) is None
    return js


def _assert_changes_after(js: WireJetStream, request: PullRequest, delay: Nanos, before: str, after: str) -> None:
    js.advance(delay - 1)
    assert repr(request) == before
    js.advance(1)
    assert repr(request) == after


@pytest.mark.req("CON-DLV-008", "CON-POS-006")
def test_the_initial_messages_of_last_per_subject_are_paced() -> None:
    """Original replay also reproduces the gaps between the last messages of the subjects."""
    js = _one_second_apart("aba", ConsumerConfig(deliver_policy="last_per_subject", filter_subject=">"))
    _assert_changes_after(js, js.pull("c", 2), SECOND, "<received [2], waiting>", "<received [2, 3], complete>")


@pytest.mark.req("CON-DLV-008")
def test_time_without_a_request_does_not_count_towards_a_gap() -> None:
    """A gap starts when a request waits for the message, and not at the previous delivery."""
    js = _one_second_apart("aa", ConsumerConfig())
    js.pull("c")
    js.advance(5 * SECOND)
    _assert_changes_after(js, js.pull("c"), SECOND, "<received [], waiting>", "<received [2], complete>")


@pytest.mark.req("CON-DLV-008")
def test_time_at_max_ack_pending_does_not_count_towards_a_gap() -> None:
    """If ``max_ack_pending`` blocks the message, the gap starts at the ack that makes room."""
    js = _one_second_apart("aa", ConsumerConfig(max_ack_pending=1))
    request = js.pull("c", 2)
    js.advance(5 * SECOND)
    js.ack(request.messages[0])
    _assert_changes_after(js, request, SECOND, "<received [1], waiting>", "<received [1, 2], complete>")


@pytest.mark.req("CON-DLV-008")
def test_a_gap_continues_after_its_request_expires() -> None:
    """A client whose requests are shorter than the gap still receives the message."""
    js = _one_second_apart("aa", ConsumerConfig())
    js.pull("c", 2, expires=SECOND // 4)
    js.advance(SECOND // 2)
    _assert_changes_after(js, js.pull("c"), SECOND // 2, "<received [], waiting>", "<received [2], complete>")


@pytest.mark.req("CON-DLV-008", "CON-PUL-007")
def test_a_no_wait_request_ends_with_the_gap_of_a_removed_message() -> None:
    """The 404 comes when the gap ends, even if an ack wakes the consumer earlier."""
    js = _one_second_apart("aa", ConsumerConfig())
    request = js.pull("c", 3, no_wait=True)
    js.delete_message(2)
    js.ack(request.messages[0])
    _assert_changes_after(js, request, SECOND, "<received [1], waiting>", "<received [1], 404 No Messages>")
