"""Consumers through restarts, silence and pauses, in virtual time."""

from __future__ import annotations

import json
import re
from typing import Final

import pytest

from refjs.engine.events import DeadlineReached, Stopping
from refjs.engine.options import BrokerOptions
from refjs.testing.virtual import VirtualClient, VirtualServer
from refjs.types.profile import profile
from refjs.types.units import MILLISECOND, SECOND, Nanos
from refjs.wire import client as wire
from tests.support.virtual_api import ask, connect, received

_INBOX: Final = b"in"


class User:
    """Somebody who asks the API and looks at what comes."""

    def __init__(self, server: VirtualServer) -> None:
        self.client: VirtualClient = server.connect()
        self.client.send(wire.connect(b'{"verbose":false,"pedantic":false,"headers":true,"no_responders":true}'))
        self.client.send(wire.sub(_INBOX, b"1") + wire.sub(b"$JS.EVENT.ADVISORY.CONSUMER.DELETED.>", b"2"))
        self.client.receive()

    def ask(self, endpoint: str, body: object = None) -> bytes:
        """Return what comes at once after a request."""
        text = b"" if body is None else json.dumps(body).encode()
        self.client.send(wire.pub(f"$JS.API.{endpoint}".encode(), text, _INBOX))
        return self.client.receive()

    def create(self, storage: str = "file", **consumer: object) -> bytes:
        """Make the stream S and a consumer of it, called C unless it has another name."""
        self.ask("STREAM.CREATE.S", {"name": "S", "subjects": ["s"], "storage": storage})
        config = {"name": "C", "ack_policy": "explicit", **consumer}
        return self.ask(f"CONSUMER.CREATE.S.{config['name']}", {"stream_name": "S", "config": config})

    def publish(self, count: int, size: int = 1) -> None:
        """Store messages in S."""
        for _ in range(count):
            self.client.send(wire.pub(b"s", b"x" * size))


@pytest.mark.req("CON-POS-012")
def test_a_restart_keeps_what_is_pending() -> None:
    """What was delivered and not acknowledged comes again after a restart, once its ack wait is over."""
    server = VirtualServer()
    user = User(server)
    user.create(durable_name="C", ack_wait=10 * SECOND)
    user.publish(3)
    assert user.ask("CONSUMER.MSG.NEXT.S.C", {"batch": 2}).count(b"$JS.ACK.S.C.1.") == 2
    user.client.send(wire.pub(b"$JS.ACK.S.C.1.1.1.0.2", b"+ACK"))
    server.restart()
    user = User(server)
    info = user.ask("CONSUMER.INFO.S.C")
    assert b'"delivered":{"consumer_seq":2,"stream_seq":2' in info
    assert b'"ack_floor":{"consumer_seq":1,"stream_seq":1' in info
    assert b'"num_ack_pending":1' in info
    assert b"$JS.ACK.S.C.1.3.3." in user.ask("CONSUMER.MSG.NEXT.S.C", {"batch": 1})
    server.advance(11 * SECOND)
    assert b"$JS.ACK.S.C.2.2.4." in user.ask("CONSUMER.MSG.NEXT.S.C", {"batch": 1})


@pytest.mark.req("CON-POS-013", "CON-INA-002", "CON-INA-003")
@pytest.mark.parametrize("durable", [{}, {"durable_name": "C"}])
def test_who_is_silent_for_too_long_is_removed(durable: dict[str, str]) -> None:
    """A consumer survives a restart and goes, with an advisory, when nobody used it for its threshold."""
    server = VirtualServer()
    User(server).create(inactive_threshold=5 * SECOND, **durable)
    server.restart()
    user = User(server)
    assert b'"name":"C"' in user.ask("CONSUMER.INFO.S.C")
    server.advance(4 * SECOND)
    assert user.client.receive() == b""
    server.advance(4 * SECOND)
    assert b'"action":"delete"' in user.client.receive()
    assert b'"err_code":10014' in user.ask("CONSUMER.INFO.S.C")


@pytest.mark.req("CON-ACK-015")
def test_an_acknowledgement_is_a_sign_of_life() -> None:
    """The time without use counts from the last acknowledgement."""
    server = VirtualServer()
    user = User(server)
    user.create(inactive_threshold=5 * SECOND)
    user.publish(1)
    user.ask("CONSUMER.MSG.NEXT.S.C", {"batch": 1})
    server.advance(4 * SECOND)
    user.client.send(wire.pub(b"$JS.ACK.S.C.1.1.1.0.0", b"+ACK"))
    server.advance(4 * SECOND)
    assert user.client.receive() == b""
    server.advance(4 * SECOND)
    assert b'"action":"delete"' in user.client.receive()


@pytest.mark.req("CON-INA-001")
@pytest.mark.parametrize(
    ("config", "ack", "gone"),
    [
        ({"ack_wait": 3}, b"", 7),
        ({"ack_wait": 3, "max_deliver": 1}, b"", 4),
        ({"ack_wait": 3}, b"+ACK", 1),
        ({"ack_wait": 3}, b"-NAK", 4),
        ({"ack_wait": 3}, b'-NAK {"delay":4000000000}', 8),
        ({"ack_wait": 1, "inactive_threshold": 4}, b"", 6),
        ({"ack_wait": 3, "inactive_threshold": 4, "max_deliver": 1}, b"", 4),
        ({"ack_wait": 3, "deliver_subject": "nobody"}, b"", 1),
    ],
)
def test_what_is_pending_keeps_its_consumer(config: dict[str, object], ack: bytes, gone: int) -> None:
    """Silence counts from the end of the last ack wait, and for what is due again from that of one more.

    All times are in seconds.
    """
    server = VirtualServer()
    user = User(server)
    times = {"inactive_threshold": 1, "ack_wait": 0, **config}
    seconds = {key: value * SECOND for key, value in times.items() if isinstance(value, int) and key != "max_deliver"}
    user.create("memory", **{**config, **seconds})
    user.publish(1)
    user.ask("CONSUMER.MSG.NEXT.S.C", {"batch": 1})
    if ack:
        user.client.send(wire.pub(b"$JS.ACK.S.C.1.1.1.0.0", ack))
    server.advance(gone * SECOND - 100 * MILLISECOND)
    assert user.client.receive() == b""
    server.advance(200 * MILLISECOND)
    assert b'"action":"delete"' in user.client.receive()


@pytest.mark.req("CON-PSH-005")
@pytest.mark.parametrize("listens", [1900, 2100, 3900])
def test_a_subscriber_may_come_back_within_the_threshold(listens: int) -> None:
    """A push consumer goes when nobody has listened for its threshold, however long somebody did before, in ms."""
    server = VirtualServer()
    user = User(server)
    user.client.send(wire.sub(b"out", b"3"))
    user.create("memory", deliver_subject="out", inactive_threshold=2 * SECOND)
    server.advance(listens * MILLISECOND)
    user.client.send(wire.unsub(b"3"))
    server.advance(1900 * MILLISECOND)
    assert user.client.receive() == b""
    server.advance(200 * MILLISECOND)
    assert b'"action":"delete"' in user.client.receive()


@pytest.mark.req("CON-ACK-013", "CON-PUL-013")
def test_nothing_is_given_up_for_who_left() -> None:
    """Once another request has ended, one whose inbox is gone does not let the last delivery be the last word."""
    server = VirtualServer(BrokerOptions(profile=profile("2.15.3")))
    user = User(server)
    user.client.send(wire.sub(b"$JS.EVENT.ADVISORY.CONSUMER.MAX_DELIVERIES.>", b"3") + wire.sub(b"gone", b"4"))
    user.create("memory", max_deliver=2, ack_wait=4 * SECOND)
    user.publish(1)
    user.ask("CONSUMER.MSG.NEXT.S.C", {"batch": 5, "expires": 6 * SECOND})
    user.client.send(wire.pub(b"$JS.API.CONSUMER.MSG.NEXT.S.C", b"1", b"gone"))
    server.advance(5 * SECOND)
    user.client.send(wire.unsub(b"4"))
    server.advance(5 * SECOND)
    assert b"MAX_DELIVERIES" not in user.client.receive()
    assert b"MAX_DELIVERIES" in user.ask("CONSUMER.MSG.NEXT.S.C", {"batch": 1})


@pytest.mark.req("CON-PUL-015")
def test_a_limit_on_waiting_forces_nobody_to_say_how_long() -> None:
    """A request that does not say when it expires is served, whatever `max_expires` is."""
    user = User(VirtualServer())
    user.create(max_expires=SECOND)
    assert user.ask("CONSUMER.MSG.NEXT.S.C", {"batch": 1}) == b""
    user.publish(1)
    assert b"$JS.ACK.S.C.1.1.1." in user.client.receive()


@pytest.mark.req("CON-PAU-004")
def test_who_waits_is_served_when_a_pause_is_called_off() -> None:
    """An explicit resume delivers at once what somebody waits for."""
    user = User(VirtualServer())
    user.create(pause_until="2090-01-01T00:00:00Z")
    user.publish(1)
    assert user.ask("CONSUMER.MSG.NEXT.S.C", {"batch": 1, "expires": 30 * SECOND}) == b""
    assert b"$JS.ACK.S.C.1.1.1." in user.ask("CONSUMER.PAUSE.S.C", {})


@pytest.mark.req("CON-PSH-004")
@pytest.mark.parametrize(("new", "place"), [(False, b""), (True, b"_.szMpdrwD.")])
def test_flow_control_waits_for_its_answer(place: bytes, *, new: bool) -> None:
    """Deliveries stop where the window is full, until the client answers the request, in the form that it has."""
    user = User(VirtualServer(BrokerOptions(new_reply_subjects=new)))
    user.client.send(wire.sub(b"out", b"3"))
    user.publish(40, 100_000)
    user.create(storage="memory", deliver_subject="out", flow_control=True, idle_heartbeat=SECOND)
    user.publish(80, 100_000)
    actual = user.client.receive()
    acks, flow, other = b"$JS.ACK.%bS.C." % place, b"$JS.FC.%bS.C." % place, b"" if place else b"_.szMpdrwD."
    assert 0 < actual.count(acks) < 80
    token = actual.partition(flow)[2].partition(b" ")[0]
    assert b"NATS/1.0 100 FlowControl Request" in actual
    user.client.send(wire.pub(b"$JS.FC.%bS.C.%b" % (other, token), b""))
    assert user.client.receive().count(acks) == 0
    user.client.send(wire.pub(flow + token, b""))
    assert user.client.receive().count(acks) > 0


@pytest.mark.req("CON-PSH-006")
def test_a_rate_limit_spreads_deliveries() -> None:
    """As many bytes as the largest message may have go out at once, and then 1,000 a second, however many wait."""
    server = VirtualServer()
    user = User(server)
    user.client.send(wire.sub(b"out", b"3"))
    user.ask("STREAM.CREATE.S", {"name": "S", "subjects": ["s"], "storage": "memory", "max_msg_size": 1_200})
    user.create(storage="memory", deliver_subject="out", rate_limit_bps=8_000)
    user.publish(10, 500)
    assert user.client.receive().count(b"$JS.ACK.S.C.") == 2
    server.advance(2 * SECOND + 100 * MILLISECOND)
    assert user.client.receive().count(b"$JS.ACK.S.C.") == 4


@pytest.mark.req("CON-PSH-006")
def test_a_rate_limit_lets_small_backlogs_pass() -> None:
    """Where messages may be large, many small ones go out at once."""
    user = User(VirtualServer())
    user.client.send(wire.sub(b"out", b"3"))
    user.create(storage="memory", deliver_subject="out", rate_limit_bps=8_000)
    user.publish(10, 500)
    assert user.client.receive().count(b"$JS.ACK.S.C.") == 10


@pytest.mark.req("CON-PSH-008")
def test_a_new_deliver_subject_gets_what_is_pending() -> None:
    """What was delivered to the old subject and not acknowledged comes to the new one at once, in order."""
    user = User(VirtualServer())
    user.client.send(wire.sub(b"out", b"3"))
    user.create(storage="memory", durable_name="C", deliver_subject="out")
    user.publish(3)
    user.client.receive()
    user.client.send(wire.pub(b"$JS.ACK.S.C.1.2.2.0.1", b"+ACK") + wire.unsub(b"3") + wire.sub(b"new", b"4"))
    config = {"name": "C", "durable_name": "C", "ack_policy": "explicit", "deliver_subject": "new"}
    actual = user.ask("CONSUMER.CREATE.S.C", {"stream_name": "S", "config": config})
    assert re.findall(rb"\$JS\.ACK\.S\.C\.(\d\.\d)\.", actual) == [b"2.1", b"2.3"]


@pytest.mark.req("CON-PSH-001")
@pytest.mark.parametrize(("count", "size", "first"), [(3000, 1, 1024), (12, 1 << 20, 5)])
def test_a_backlog_leaves_turns_to_others(count: int, size: int, first: int) -> None:
    """Who subscribes to a large backlog gets a part of it in a turn, and the rest when others had theirs, in order."""
    server = VirtualServer()
    publisher = User(server)
    publisher.create("memory", deliver_subject="push", ack_policy="none")
    publisher.publish(count, size)
    reader = server.connect()
    reader.send(wire.connect(b"{}") + wire.sub(b"push", b"7"))
    assert 0 < reader.receive().count(b"MSG s 7 ") <= 2 * first < count
    assert b'"num_pending":' in publisher.ask("CONSUMER.INFO.S.C")
    server.advance(1)
    assert reader.receive().endswith(b"x" * size + b"\r\n")
    assert b'"num_pending":0' in publisher.ask("CONSUMER.INFO.S.C")


@pytest.mark.req("CON-CFG-024")
def test_what_is_kept_in_memory_ends_with_the_server() -> None:
    """A durable consumer with its state in memory is gone after a restart, and cannot be moved to disk by an update."""
    server = VirtualServer()
    user = User(server)
    user.create(durable_name="C", mem_storage=True)
    assert b"storage type can not be updated" in user.create(durable_name="C")
    server.restart()
    assert b'"err_code":10014' in User(server).ask("CONSUMER.INFO.S.C")


@pytest.mark.req("CON-RST-004")
def test_what_lies_before_a_reset_is_not_waited_for() -> None:
    """A consumer that is reset beyond the end counts nothing below; an interest stream keeps nothing for it."""
    server = VirtualServer()
    user = User(server)
    user.ask("STREAM.CREATE.S", {"name": "S", "subjects": ["s"], "storage": "memory", "retention": "interest"})
    user.ask("CONSUMER.CREATE.S.C", {"stream_name": "S", "config": {"durable_name": "C", "ack_policy": "explicit"}})
    user.publish(2)
    assert b'"reset_seq":5' in user.ask("CONSUMER.RESET.S.C", {"seq": 5})
    assert b'"messages":0' in user.ask("STREAM.INFO.S")
    user.publish(2)
    assert b'"num_pending":0' in user.ask("CONSUMER.INFO.S.C")
    user.publish(1)
    assert b"$JS.ACK.S.C.1.5.1." in user.ask("CONSUMER.MSG.NEXT.S.C", {"batch": 1})


def _turns_of(server: VirtualServer, duration: Nanos) -> int:
    """Return how often the server wakes up by itself in ``duration``, and stop where it does so without end."""
    end, turns = server.now + duration, 0
    due = server.broker.next_deadline()
    while due is not None and due <= end and turns < 1000:
        server.now = max(due, server.now)
        server.turn(DeadlineReached())
        turns += 1
        due = server.broker.next_deadline()
    return turns


@pytest.mark.req("CON-PUL-010")
@pytest.mark.parametrize(("interval", "most"), [(-1, 0), (-(1 << 62), 0), (1, 10), (2 * MILLISECOND, 5)])
def test_a_request_cannot_ask_for_heartbeats_without_end(interval: int, most: int) -> None:
    """A negative interval asks for none, and one that is next to nothing for a thousand in a second."""
    server = VirtualServer()
    user = User(server)
    user.create()
    body = {"batch": 1, "expires": 60 * SECOND, "idle_heartbeat": interval}
    assert user.ask("CONSUMER.MSG.NEXT.S.C", body) == b""
    assert _turns_of(server, 10 * MILLISECOND) <= most
    assert user.client.receive().count(b"100 Idle Heartbeat") == most


@pytest.mark.req("CON-ACK-011", "CON-INA-001")
@pytest.mark.parametrize("wait", [{"ack_wait": 1}, {"backoff": [1, 1]}, {"inactive_threshold": 1}])
def test_a_consumer_cannot_keep_the_server_awake(wait: dict[str, object]) -> None:
    """Times of a nanosecond wake the server about a thousand times in a second."""
    server = VirtualServer()
    user = User(server)
    user.client.send(wire.sub(b"out", b"3"))
    user.create("memory", deliver_subject="out", **wait)
    user.publish(1)
    assert _turns_of(server, 10 * MILLISECOND) <= 10


@pytest.mark.req("CON-PUL-021", "CON-PUL-004")
def test_who_waits_for_messages_is_told() -> None:
    """Each inbox that waits hears ``409 Server Shutdown`` with what its last request still asks for."""
    server = VirtualServer()
    client = connect(server)
    ask(client, "STREAM.CREATE.S", {"name": "S", "subjects": ["s"]})
    ask(client, "CONSUMER.CREATE.S.C", {"stream_name": "S", "config": {"name": "C", "ack_policy": "explicit"}})
    client.send(wire.sub(b"in.*", b"2") + wire.pub(b"s", b"m"))
    minute = 60 * 10**9
    for inbox, demand in (
        (b"in.1", {"batch": 3, "expires": minute}),
        (b"in.2", {"batch": 5}),
        (b"in.2", {"batch": 7, "max_bytes": 900, "expires": minute, "no_wait": True}),
    ):
        client.send(wire.pub(b"$JS.API.CONSUMER.MSG.NEXT.S.C", json.dumps(demand).encode(), inbox))
    assert [message.payload for message in received(client)] == [b"m"]
    server.turn(Stopping())
    left = {message.subject: message.headers.split(b"\r\n")[:3] for message in received(client)}
    reported = b"NATS/1.0 409 Server Shutdown"
    assert left == {
        b"in.1": [reported, b"Nats-Pending-Messages: 2", b"Nats-Pending-Bytes: 0"],
        b"in.2": [reported, b"Nats-Pending-Messages: 7", b"Nats-Pending-Bytes: 900"],
    }


@pytest.mark.req("CON-PUL-007", "CON-PUL-008")
@pytest.mark.parametrize("expires", [{}, {"expires": 60 * SECOND}], ids=["no time", "a minute"])
def test_a_request_waits_for_acks_though_not_for_messages(expires: dict[str, int]) -> None:
    """A request that would not wait gets the rest of its messages as acknowledgements make room."""
    client = connect(VirtualServer())
    ask(client, "STREAM.CREATE.S", {"name": "S", "subjects": ["s"]})
    config = {"name": "C", "ack_policy": "explicit", "max_ack_pending": 2}
    ask(client, "CONSUMER.CREATE.S.C", {"stream_name": "S", "config": config})
    client.send(wire.sub(b"in", b"2") + wire.pub(b"s", b"m") * 4)
    demand = json.dumps({"batch": 3, "no_wait": True, **expires}).encode()
    client.send(wire.pub(b"$JS.API.CONSUMER.MSG.NEXT.S.C", demand, b"in"))
    delivered = received(client)
    assert [message.payload for message in delivered] == [b"m", b"m"]
    client.send(wire.pub(delivered[0].reply, b"+ACK"))
    assert [message.payload for message in received(client)] == [b"m"]


@pytest.mark.req("CON-CFG-022")
def test_an_update_makes_no_consumer_ephemeral() -> None:
    """Up to 2.15.3, a durable consumer that is updated without its durable name gets no threshold."""
    user = User(VirtualServer(BrokerOptions(profile=profile("2.15.3"))))
    assert b"inactive_threshold" not in user.create(durable_name="C")
    for durable in ({}, {}, {"durable_name": "C"}):
        assert b"inactive_threshold" not in user.create(**durable)
    assert b'"inactive_threshold":5000000000' in user.create(name="D")
    assert b'"inactive_threshold":5000000000' in user.create(name="D", durable_name="D")
    assert b"inactive_threshold" not in user.create(name="D")


@pytest.mark.req("CON-PSH-002")
def test_an_answer_to_a_move_does_not_say_that_somebody_listens() -> None:
    """A consumer that is moved to a subject with a subscriber delivers there, and shows it from the next answer on."""
    user = User(VirtualServer())
    user.create(durable_name="C", deliver_subject="old")
    user.client.send(wire.sub(b"new", b"3"))
    assert b"push_bound" not in user.create(durable_name="C", deliver_subject="new")
    assert b'"push_bound":true' in user.ask("CONSUMER.INFO.S.C")


@pytest.mark.req("CON-PUL-004")
def test_a_negative_limit_of_bytes_is_shown_as_it_was_given() -> None:
    """A request whose limit is below zero gets messages of any size, and is told that limit when it ends."""
    server = VirtualServer()
    user = User(server)
    user.create(durable_name="C")
    user.publish(1, size=100)
    answer = user.ask("CONSUMER.MSG.NEXT.S.C", {"batch": 2, "expires": SECOND, "max_bytes": -5})
    assert b"x" * 100 in answer
    server.advance(2 * SECOND)
    assert b"Nats-Pending-Bytes: -5" in user.client.receive()


@pytest.mark.req("PRO-SUB-002", "CON-PUL-013")
def test_a_refused_subscription_is_no_interest() -> None:
    """A client that has left is not served, whatever another one tried to subscribe to (docs/divergences.md)."""
    server = VirtualServer()
    user = User(server)
    user.create(durable_name="C")
    user.client.send(wire.sub(b">.a", b"3"))
    assert user.client.receive() == b"-ERR 'Invalid Subject'\r\n"
    user.client.send(wire.sub(b"gone", b"4"))
    user.client.send(wire.pub(b"$JS.API.CONSUMER.MSG.NEXT.S.C", b'{"batch":1,"expires":60000000000}', b"gone"))
    assert b'"num_waiting":1' in user.ask("CONSUMER.INFO.S.C")
    user.client.send(b"UNSUB 4\r\n")
    assert b'"num_waiting":0' in user.ask("CONSUMER.INFO.S.C")
