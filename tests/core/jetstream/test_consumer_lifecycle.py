"""The lifecycle of consumers: restarts, inactivity and pauses, in virtual time."""

import json
import re
from typing import Final

import pytest

from refjs.core.engine.events import DeadlineReached, Stopping
from refjs.core.engine.options import BrokerOptions
from refjs.core.types.release_behaviour import profile
from refjs.core.types.units import MILLISECOND, SECOND, Nanos
from refjs.core.wire import client as wire
from refjs.testing.virtual import VirtualClient, VirtualServer
from tests.support.virtual_api import ask, connect, received

_INBOX: Final = b"in"


class User:
    """A client that sends API requests and reads the responses."""

    def __init__(self, server: VirtualServer) -> None:
        self.client: VirtualClient = server.connect()
        self.client.send(wire.connect(b'{"verbose":false,"pedantic":false,"headers":true,"no_responders":true}'))
        self.client.send(wire.sub(_INBOX, b"1") + wire.sub(b"$JS.EVENT.ADVISORY.CONSUMER.DELETED.>", b"2"))
        self.client.receive()

    def ask(self, endpoint: str, body: object = None) -> bytes:
        """Send a request and return the immediate response."""
        text = b"" if body is None else json.dumps(body).encode()
        self.client.send(wire.pub(f"$JS.API.{endpoint}".encode(), text, _INBOX))
        return self.client.receive()

    def create(self, storage: str = "file", **consumer: object) -> bytes:
        """Create the stream S and a consumer, which is named C by default."""
        self.ask("STREAM.CREATE.S", {"name": "S", "subjects": ["s"], "storage": storage})
        config = {"name": "C", "ack_policy": "explicit", **consumer}
        return self.ask(f"CONSUMER.CREATE.S.{config['name']}", {"stream_name": "S", "config": config})

    def publish(self, count: int, size: int = 1) -> None:
        """Store messages in S."""
        for _ in range(count):
            self.client.send(wire.pub(b"s", b"x" * size))


@pytest.mark.req("CON-POS-012")
def test_pending_acks_survive_a_restart() -> None:
    """An unacknowledged message is redelivered after a restart, when its ack wait expires."""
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
def test_inactive_consumer_is_deleted_after_a_restart(durable: dict[str, str]) -> None:
    """A consumer survives a restart, and is deleted with an advisory when its inactive threshold has passed."""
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
def test_ack_resets_the_inactivity_timer() -> None:
    """Inactivity is measured from the last ack."""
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
    ("config", "request_body", "survives"),
    [
        ({}, {"batch": 1, "no_wait": True}, True),
        ({}, {"batch": "x"}, False),
        ({"max_batch": 2}, {"batch": 3}, False),
        ({}, {"batch": 1, "expires": 10, "idle_heartbeat": 1000}, False),
        ({}, {"batch": 1, "id": "pin"}, False),
        ({"deliver_subject": "nobody"}, {"batch": 1, "no_wait": True}, False),
    ],
)
def test_only_valid_pull_request_delays_deletion_for_inactivity(
    config: dict[str, object], request_body: dict[str, object], *, survives: bool
) -> None:
    """A request that is rejected as invalid is not activity, but a valid request that finds no message is."""
    server = VirtualServer()
    user = User(server)
    user.create("memory", inactive_threshold=3 * SECOND, **config)
    server.advance(2 * SECOND)
    user.client.send(wire.pub(b"$JS.API.CONSUMER.MSG.NEXT.S.C", json.dumps(request_body).encode(), b"unread"))
    server.advance(2 * SECOND)
    assert (b"consumer not found" not in user.ask("CONSUMER.INFO.S.C")) == survives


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
def test_pending_acks_delay_deletion_for_inactivity(config: dict[str, object], ack: bytes, gone: int) -> None:
    """Inactivity is measured from the end of the last ack wait, plus one more ack wait if a redelivery is due.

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


@pytest.mark.req("CON-INA-001", "CON-ACK-013")
@pytest.mark.parametrize(("max_deliver", "gone"), [(2, 15), (3, 21)])
def test_timeout_of_the_last_delivery_does_not_delay_deletion_for_inactivity(max_deliver: int, gone: int) -> None:
    """A redelivery times out at 14 s while another message is queued. Only a further redelivery adds an ack wait."""
    server = VirtualServer()
    user = User(server)
    user.create("memory", inactive_threshold=SECOND, ack_wait=6 * SECOND, max_deliver=max_deliver)
    user.publish(2)
    user.ask("CONSUMER.MSG.NEXT.S.C", {"batch": 2})
    server.advance(8 * SECOND)
    user.ask("CONSUMER.MSG.NEXT.S.C", {"batch": 1})
    server.advance((gone - 8) * SECOND - 100 * MILLISECOND)
    assert user.client.receive() == b""
    server.advance(200 * MILLISECOND)
    assert b'"action":"delete"' in user.client.receive()


@pytest.mark.req("CON-PSH-005")
@pytest.mark.parametrize("listens", [1900, 2100, 3900])
def test_push_consumer_inactivity_starts_at_the_unsubscribe(listens: int) -> None:
    """A push consumer is deleted one threshold after its subscriber leaves. ``listens`` is in milliseconds."""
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
def test_pull_without_interest_does_not_trigger_max_deliver_advisory() -> None:
    """After another request has expired, a request whose inbox has no subscriber does not trigger the advisory."""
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
def test_pull_without_expires_is_served_despite_max_expires() -> None:
    """A pull request without ``expires`` is served, whatever `max_expires` is."""
    user = User(VirtualServer())
    user.create(max_expires=SECOND)
    assert user.ask("CONSUMER.MSG.NEXT.S.C", {"batch": 1}) == b""
    user.publish(1)
    assert b"$JS.ACK.S.C.1.1.1." in user.client.receive()


@pytest.mark.req("CON-PAU-004")
def test_resume_serves_a_waiting_pull_immediately() -> None:
    """An explicit resume immediately delivers the message to the waiting request."""
    user = User(VirtualServer())
    user.create(pause_until="2090-01-01T00:00:00Z")
    user.publish(1)
    assert user.ask("CONSUMER.MSG.NEXT.S.C", {"batch": 1, "expires": 30 * SECOND}) == b""
    assert b"$JS.ACK.S.C.1.1.1." in user.ask("CONSUMER.PAUSE.S.C", {})


@pytest.mark.req("CON-PSH-004")
@pytest.mark.parametrize(("new", "place"), [(False, b""), (True, b"_.szMpdrwD.")])
def test_flow_control_stalls_delivery_until_the_client_responds(place: bytes, *, new: bool) -> None:
    """Deliveries stop when the window is full, until the client responds on the exact subject of the request."""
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
    """The initial burst is as large as the maximum message size. After it, 1,000 bytes are sent per second."""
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
    """If the maximum message size is large, many small messages are sent in one burst."""
    user = User(VirtualServer())
    user.client.send(wire.sub(b"out", b"3"))
    user.create(storage="memory", deliver_subject="out", rate_limit_bps=8_000)
    user.publish(10, 500)
    assert user.client.receive().count(b"$JS.ACK.S.C.") == 10


@pytest.mark.req("CON-PSH-008")
def test_new_deliver_subject_gets_unacked_messages_again() -> None:
    """Unacknowledged messages are redelivered to the new subject immediately and in order."""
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
def test_large_push_backlog_does_not_block_other_clients(count: int, size: int, first: int) -> None:
    """A subscriber gets part of a large backlog in one turn, and the rest in order after others are served."""
    server = VirtualServer()
    publisher = User(server)
    publisher.create("memory", deliver_subject="push", ack_policy="none")
    publisher.publish(count, size)
    reader = server.connect()
    server.finishes_work = False
    reader.send(wire.connect(b"{}") + wire.sub(b"push", b"7"))
    assert 0 < reader.receive().count(b"MSG s 7 ") <= 2 * first < count
    assert b'"num_pending":' in publisher.ask("CONSUMER.INFO.S.C")
    server.advance(1)
    assert reader.receive().endswith(b"x" * size + b"\r\n")
    assert b'"num_pending":0' in publisher.ask("CONSUMER.INFO.S.C")


@pytest.mark.req("CON-CFG-024")
def test_durable_with_mem_storage_is_lost_on_restart() -> None:
    """A durable consumer with its state in memory is gone after a restart, and cannot be moved to disk by an update."""
    server = VirtualServer()
    user = User(server)
    user.create(durable_name="C", mem_storage=True)
    assert b"storage type can not be updated" in user.create(durable_name="C")
    server.restart()
    assert b'"err_code":10014' in User(server).ask("CONSUMER.INFO.S.C")


@pytest.mark.req("CON-RST-004")
def test_reset_beyond_the_last_sequence_skips_earlier_messages() -> None:
    """Messages below the reset sequence are not pending, and an interest stream does not keep them."""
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
    """Return how many timer wakeups the server has in ``duration``. The count is capped to stop an endless loop."""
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
def test_pull_heartbeats_are_limited_to_one_per_millisecond(interval: int, most: int) -> None:
    """A negative interval disables heartbeats, and a tiny interval gives 1,000 per second."""
    server = VirtualServer()
    user = User(server)
    user.create()
    body = {"batch": 1, "expires": 60 * SECOND, "idle_heartbeat": interval}
    assert user.ask("CONSUMER.MSG.NEXT.S.C", body) == b""
    assert _turns_of(server, 10 * MILLISECOND) <= most
    assert user.client.receive().count(b"100 Idle Heartbeat") == most


@pytest.mark.req("CON-ACK-011", "CON-INA-001")
@pytest.mark.parametrize("wait", [{"ack_wait": 1}, {"backoff": [1, 1]}, {"inactive_threshold": 1}])
def test_nanosecond_timeouts_do_not_cause_a_busy_loop(wait: dict[str, object]) -> None:
    """A timeout of one nanosecond wakes the server about 1,000 times per second."""
    server = VirtualServer()
    user = User(server)
    user.client.send(wire.sub(b"out", b"3"))
    user.create("memory", deliver_subject="out", **wait)
    user.publish(1)
    assert _turns_of(server, 10 * MILLISECOND) <= 10


@pytest.mark.req("CON-PUL-021", "CON-PUL-004")
def test_waiting_pulls_get_409_on_server_shutdown() -> None:
    """Each waiting inbox gets ``409 Server Shutdown`` with the remaining counts of its last request."""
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
def test_no_wait_pull_continues_when_acks_free_max_ack_pending(expires: dict[str, int]) -> None:
    """A ``no_wait`` request gets the rest of its messages as acks make room."""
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
def test_update_does_not_add_a_default_inactive_threshold() -> None:
    """Up to 2.15.3, a durable consumer that is updated without its durable name gets no threshold."""
    user = User(VirtualServer(BrokerOptions(profile=profile("2.15.3"))))
    assert b"inactive_threshold" not in user.create(durable_name="C")
    for durable in ({}, {}, {"durable_name": "C"}):
        assert b"inactive_threshold" not in user.create(**durable)
    assert b'"inactive_threshold":5000000000' in user.create(name="D")
    assert b'"inactive_threshold":5000000000' in user.create(name="D", durable_name="D")
    assert b"inactive_threshold" not in user.create(name="D")


@pytest.mark.req("CON-PSH-002")
def test_deliver_subject_update_response_omits_push_bound() -> None:
    """A consumer that is moved to a subject with a subscriber shows ``push_bound`` only in later responses."""
    user = User(VirtualServer())
    user.create(durable_name="C", deliver_subject="old")
    user.client.send(wire.sub(b"new", b"3"))
    assert b"push_bound" not in user.create(durable_name="C", deliver_subject="new")
    assert b'"push_bound":true' in user.ask("CONSUMER.INFO.S.C")


@pytest.mark.req("CON-PUL-004")
def test_negative_max_bytes_is_unlimited_and_echoed_on_timeout() -> None:
    """A request with a negative ``max_bytes`` gets messages of any size, and its timeout status repeats the value."""
    server = VirtualServer()
    user = User(server)
    user.create(durable_name="C")
    user.publish(1, size=100)
    answer = user.ask("CONSUMER.MSG.NEXT.S.C", {"batch": 2, "expires": SECOND, "max_bytes": -5})
    assert b"x" * 100 in answer
    server.advance(2 * SECOND)
    assert b"Nats-Pending-Bytes: -5" in user.client.receive()


@pytest.mark.req("PRO-SUB-002", "CON-PUL-013")
def test_rejected_subscription_does_not_count_as_interest() -> None:
    """A rejected subscription does not keep the pull request of an unsubscribed inbox alive.

    See docs/lists/differences.md.
    """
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
