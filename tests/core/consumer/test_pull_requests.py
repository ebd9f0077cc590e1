"""Pull requests: the statuses of rejected requests, and which requests may wait."""

import json

import pytest

from refjs import reference
from refjs.core.api_json.delivery_requests import PullDemand
from refjs.core.jetstream.consumers.pull_requests import refusal_of
from refjs.core.types.config import ConsumerConfig, PriorityPolicy
from refjs.core.types.units import MILLISECOND, SECOND
from refjs.core.wire import client as wire
from refjs.testing.virtual import VirtualClient, VirtualServer
from tests.support.virtual_api import ask, connect, received
from tests.support.wire_jetstream import VirtualLink, WireJetStream

LIMITED = ConsumerConfig(name="C", max_batch=1, max_expires=MILLISECOND, max_bytes=1)
NOT_OVERFLOW = "400 Bad Request - Not a Overflow Priority consumer"
NOT_PINNED = "400 Bad Request - Not a Pinned Client Priority consumer"


@pytest.mark.req("CON-PUL-003", "CON-PUL-015")
@pytest.mark.parametrize(
    ("demand", "refusal"),
    [
        (PullDemand(1, expires=MILLISECOND, max_bytes=1), ""),
        (PullDemand(2), "409 Exceeded MaxRequestBatch of 1"),
        (PullDemand(expires=MILLISECOND + 1), "409 Exceeded MaxRequestExpires of 1ms"),
        (PullDemand(max_bytes=2), "409 Exceeded MaxRequestMaxBytes of 1"),
        (PullDemand(2, error="why"), "400 Bad Request - why"),
    ],
)
def test_pull_above_a_consumer_limit_is_rejected_naming_the_limit(demand: PullDemand, refusal: str) -> None:
    """The status names the first limit that is exceeded. A consumer without limits accepts any valid request."""
    assert refusal_of(demand, LIMITED).decode() == refusal
    assert refusal_of(demand, ConsumerConfig(name="C")).decode() == (refusal if demand.error else "")


@pytest.mark.req("CON-PRI-001")
@pytest.mark.parametrize(
    ("policy", "demand", "refusal"),
    [
        (PriorityPolicy.NONE, PullDemand(is_json=True), ""),
        (PriorityPolicy.NONE, PullDemand(is_json=True, min_pending=1), NOT_OVERFLOW),
        (PriorityPolicy.NONE, PullDemand(is_json=True, id="x"), NOT_PINNED),
        (PriorityPolicy.OVERFLOW, PullDemand(is_json=True, group="g", min_pending=1, min_ack_pending=1), ""),
        (PriorityPolicy.OVERFLOW, PullDemand(is_json=True, group="g", id="x"), NOT_PINNED),
        (PriorityPolicy.PINNED_CLIENT, PullDemand(is_json=True, group="g", id="x"), ""),
        (PriorityPolicy.PINNED_CLIENT, PullDemand(is_json=True, group="g", min_ack_pending=1), NOT_OVERFLOW),
        (PriorityPolicy.PRIORITIZED, PullDemand(is_json=True, group="g", priority=0), ""),
        (PriorityPolicy.PRIORITIZED, PullDemand(is_json=True, group="g", priority=9), ""),
        (PriorityPolicy.PRIORITIZED, PullDemand(is_json=True, group="g", priority=10), "between 0 and 9"),
        (PriorityPolicy.PRIORITIZED, PullDemand(is_json=True, group="g", priority=-1), "between 0 and 9"),
        (PriorityPolicy.PRIORITIZED, PullDemand(is_json=True), "400 Bad Request - Priority Group missing"),
        (PriorityPolicy.PRIORITIZED, PullDemand(is_json=True, group="h"), "400 Bad Request - Invalid Priority Group"),
        (PriorityPolicy.PRIORITIZED, PullDemand(), ""),
    ],
)
def test_pull_options_are_validated_against_the_priority_policy(
    policy: PriorityPolicy, demand: PullDemand, refusal: str
) -> None:
    """Each priority policy allows its own options, and a request that is not JSON needs no group."""
    config = ConsumerConfig(name="C", priority_policy=policy, priority_groups=["g"])
    found = refusal_of(demand, config).decode()
    assert found.endswith(refusal)
    assert bool(found) == bool(refusal)


def pull(client: VirtualClient, inbox: bytes, **demand: object) -> list[str]:
    """Send a pull request to consumer C, and return the statuses and payloads that arrive at once on any inbox."""
    client.send(wire.pub(b"$JS.API.CONSUMER.MSG.NEXT.S.C", json.dumps(demand).encode(), inbox))
    return said(client)


def said(client: VirtualClient) -> list[str]:
    """Return the statuses and payloads that have arrived."""
    return [
        message.payload.decode() or message.headers.partition(b"\r\n")[0].decode().removeprefix("NATS/1.0 ")
        for message in received(client)
    ]


def consumer(server: VirtualServer, **config: object) -> VirtualClient:
    """Create the stream S and its consumer C, and return a client that subscribes to ``in.*``."""
    client = connect(server)
    ask(client, "STREAM.CREATE.S", {"name": "S", "subjects": ["s"], "storage": "memory"})
    whole = {"name": "C", "ack_policy": "explicit", **config}
    ask(client, "CONSUMER.CREATE.S.C", {"stream_name": "S", "config": whole})
    client.send(wire.sub(b"in.*", b"2"))
    return client


@pytest.mark.req("CON-PUL-011", "CON-PUL-013")
def test_abandoned_pull_counts_towards_max_waiting_for_a_second() -> None:
    """A full queue is scanned for abandoned requests only if none has joined it or been served for a second."""
    server = VirtualServer()
    client, gone = consumer(server, max_waiting=1), connect(server)
    full = ["409 Exceeded MaxWaiting"]

    def leave() -> None:
        gone.send(wire.sub(b"gone", b"9"))
        assert pull(gone, b"gone", batch=2) == []
        server.advance(SECOND // 2)
        client.send(wire.pub(b"s", b"m"))
        assert said(gone) == ["m"]
        gone.send(wire.unsub(b"9"))

    leave()
    server.advance(SECOND - 1)
    assert pull(client, b"in.a", batch=1) == full
    assert pull(client, b"in.a", batch=1, expires=SECOND, idle_heartbeat=SECOND // 2) == []
    server.advance(1)
    assert pull(client, b"in.a", batch=1) == []
    assert pull(client, b"in.b", batch=1) == full
    client.send(wire.pub(b"s", b"n"))
    assert said(client) == ["n"]


@pytest.mark.req("CON-PUL-007", "CON-PUL-013")
def test_no_wait_pull_ignores_waiting_pulls_of_disconnected_clients() -> None:
    """A ``no_wait`` request gets "Requests Pending" only while the other waiting requests still have interest."""
    server = VirtualServer()
    client, gone = consumer(server, max_ack_pending=1), connect(server)
    client.send(wire.pub(b"s", b"m") * 2)
    gone.send(wire.sub(b"gone", b"9"))
    assert pull(client, b"in.a", batch=1) == ["m"]
    assert pull(gone, b"gone", batch=3) == []
    assert pull(client, b"in.b", batch=1, no_wait=True) == ["408 Requests Pending"]
    gone.close()
    assert pull(client, b"in.c", batch=1, no_wait=True, expires=SECOND) == []
    server.advance(SECOND)
    assert said(client) == ["408 Request Timeout"]


@pytest.mark.req("CON-PRI-003", "CON-PRI-004", "CON-PRI-006")
def test_pin_and_unpin_are_reported_in_advisories_and_info() -> None:
    """One advisory reports the pin and another its end. Info shows the pin while the policy is ``pinned_client``.

    The pin ends when the client has not pulled for the configured timeout.
    """
    server = VirtualServer()
    policy = {"priority_policy": "pinned_client", "priority_groups": ["g"], "priority_timeout": 5 * SECOND}
    client = consumer(server, **policy)
    client.send(wire.sub(b"$JS.EVENT.ADVISORY.CONSUMER.*.>", b"3") + wire.pub(b"s", b"m"))

    def advisories() -> list[dict[str, object]]:
        return [json.loads(each.payload) for each in received(client) if each.subject.startswith(b"$JS.EVENT")]

    client.send(wire.pub(b"$JS.API.CONSUMER.MSG.NEXT.S.C", b'{"batch":1,"group":"g"}', b"in.a"))
    (pinned,) = advisories()
    assert (pinned["stream"], pinned["consumer"], pinned["group"]) == ("S", "C", "g")
    shown = json.dumps(ask(client, "CONSUMER.INFO.S.C")["priority_groups"])
    assert shown.startswith(f'[{{"group": "g", "pinned_client_id": "{pinned["pinned_id"]}"')
    assert pull(client, b"in.b", batch=1, group="g", id="x") == ["423 Nats-Pin-Id mismatch"]
    server.advance(3 * SECOND)
    assert pull(client, b"in.c", batch=1, group="g", id=pinned["pinned_id"]) == []  # this extends the pin
    config = {"name": "C", "ack_policy": "explicit"}
    assert "priority_groups" not in ask(client, "CONSUMER.CREATE.S.C", {"stream_name": "S", "config": config})
    server.advance(5 * SECOND - 1)
    assert advisories() == []
    server.advance(1)
    assert [(each["group"], each["reason"]) for each in advisories()] == [("g", "timeout")]


@pytest.mark.req("CON-PRI-003", "CON-PRI-004")
@pytest.mark.parametrize("policy", [{}, {"priority_policy": "overflow", "priority_groups": ["g"]}])
def test_pinned_clients_waiting_pull_is_served_after_a_policy_change(policy: dict[str, object]) -> None:
    """The waiting request gets the next message, which no longer has a pin header."""
    client = consumer(VirtualServer(), priority_policy="pinned_client", priority_groups=["g"], priority_timeout=SECOND)
    client.send(wire.pub(b"s", b"m"))
    assert pull(client, b"in.a", batch=2, group="g") == ["m"]
    config = {"name": "C", "ack_policy": "explicit", **policy}
    ask(client, "CONSUMER.CREATE.S.C", {"stream_name": "S", "config": config})
    client.send(wire.pub(b"s", b"n"))
    assert [(message.payload, message.headers) for message in received(client)] == [(b"n", b"")]


@pytest.mark.req("CON-PUL-007", "CON-PUL-008", "CON-DLV-008")
@pytest.mark.parametrize("expires", [{}, {"expires": 9 * SECOND}], ids=["no time", "nine seconds"])
def test_no_wait_pull_waits_for_a_message_delayed_by_original_replay(expires: dict[str, int]) -> None:
    """A ``no_wait`` request gets the delayed message when it is due, and a 404 after the last message."""
    server = VirtualServer()
    client = consumer(server)
    for _ in range(2):
        client.send(wire.pub(b"s", b"m"))
        server.advance(SECOND)
    ask(client, "CONSUMER.CREATE.S.D", {"stream_name": "S", "config": {"name": "D", "replay_policy": "original"}})
    demand = json.dumps({"batch": 3, "no_wait": True, **expires}).encode()
    client.send(wire.pub(b"$JS.API.CONSUMER.MSG.NEXT.S.D", demand, b"in.a"))
    assert said(client) == ["m"]
    server.advance(SECOND)
    assert said(client) == ["m", "404 No Messages"]


@pytest.mark.req("CON-PUL-010")
@pytest.mark.parametrize("waits", [False, True], ids=["wants none", "wants two"])
def test_heartbeat_reports_the_last_sequence_skipped_by_the_filter(*, waits: bool) -> None:
    """The heartbeat names the last skipped message, and not a matching one that the request cannot get yet."""
    server = VirtualServer()
    client = consumer(server)
    ask(client, "STREAM.UPDATE.S", {"name": "S", "subjects": ["s", "t"]})
    config = {"name": "D", "filter_subject": "t", "priority_policy": "overflow", "priority_groups": ["g"]}
    ask(client, "CONSUMER.CREATE.S.D", {"stream_name": "S", "config": config})
    client.send(wire.pub(b"s", b"m") * 3 + wire.pub(b"t", b"m") * waits)
    demand = {"batch": 1, "group": "g", "min_pending": 2, "expires": 9 * SECOND, "idle_heartbeat": SECOND}
    client.send(wire.pub(b"$JS.API.CONSUMER.MSG.NEXT.S.D", json.dumps(demand).encode(), b"in.a"))
    server.advance(SECOND)
    (beat,) = received(client)
    assert beat.headers.split(b"\r\n")[1:3] == [b"Nats-Last-Consumer: 0", b"Nats-Last-Stream: 3"]


@pytest.mark.req("CON-PRG-004", "CON-CFG-035")
def test_removing_a_pending_message_outside_the_filter_wakes_the_consumer() -> None:
    """The removal makes room under ``max_ack_pending``, so a waiting request is served. No advisory is published."""
    link = VirtualLink()
    js, listener = WireJetStream(link), connect(link.server)
    listener.send(wire.sub(b"$JS.EVENT.ADVISORY.CONSUMER.MSG_TERMINATED.>", b"9"))
    for subject in "ab":
        js.publish(subject)
        js.add_consumer("c", reference.ConsumerConfig(ack_policy="explicit", filter_subject=subject, max_ack_pending=1))
        request = js.pull("c")
    assert repr(request) == "<received [], waiting>"
    js.delete_message(1)
    assert repr(request) == "<received [2], complete>"
    assert b"MSG_TERMINATED" not in listener.receive()
    js.delete_message(2)
    assert b"MSG_TERMINATED" in listener.receive()
