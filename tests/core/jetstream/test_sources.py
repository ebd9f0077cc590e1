"""How a mirror or source requests messages from its origin and handles the responses. A client acts as the origin."""

import json
import re
from typing import Final

import pytest

from refjs.core.engine.events import DeadlineReached
from refjs.core.types.units import SECOND
from refjs.core.wire import headers
from refjs.core.wire.client import ClientParser, MsgReceived
from tests.core.jetstream.scripted_origin import ELSEWHERE, Origin

BODY: Final = re.compile(r"\$JS\.[MS]\.\w{8}")


def start_of(request: MsgReceived) -> tuple[str, int]:
    """Return the deliver policy and the start sequence of a consumer create request."""
    config = json.loads(request.payload)["config"]
    return config["deliver_policy"], config.get("opt_start_seq", 0)


@pytest.mark.req("STR-MIR-010")
def test_origin_errors_are_retried_with_exponential_backoff() -> None:
    """The delay doubles up to one minute, and the stream info shows the error until the origin is available."""
    origin = Origin()
    waits, now = [], origin.server.now
    (request,) = origin.wait()
    for _ in range(8):
        origin.refuse(request, 10059, "stream not found")
        requests: list[MsgReceived] = []
        while not requests:
            requests = origin.wait(500)
        (request,) = requests
        waits.append((origin.server.now - now) // SECOND)
        now = origin.server.now
    assert waits == [1, 2, 4, 8, 16, 32, 60, 60]
    shown = origin.api("STREAM.INFO.M", {})["mirror"]
    assert shown["error"] == {"code": 400, "err_code": 10059, "description": "stream not found"}
    origin.answer(request)
    shown = origin.api("STREAM.INFO.M", {})["mirror"]
    assert (shown.get("error"), shown["lag"], shown["active"]) == (None, 3, 0)


@pytest.mark.req("STR-MIR-010")
def test_silence_or_a_gap_recreates_the_consumer_after_last_copy() -> None:
    """Ten seconds of silence, a missing delivery and a heartbeat that reveals one all have the same effect."""
    origin = Origin()
    (request,) = origin.wait()
    assert start_of(request) == ("all", 0)
    origin.answer(request)
    origin.deliver_message(1, 1)
    origin.deliver_message(4, 2)
    assert origin.stored() == [1, 4]
    assert origin.wait(9_900) == []
    (request,) = origin.wait(200)
    assert start_of(request) == ("by_start_sequence", 5)
    origin.answer(request)
    origin.deliver_message(6, 2)
    (request,) = origin.wait()
    assert start_of(request) == ("by_start_sequence", 5)
    origin.answer(request)
    beat = [(b"Nats-Last-Consumer", b"1"), (b"Nats-Last-Stream", b"5")]
    origin.send(origin.deliver, b"", headers.build(b"100 Idle Heartbeat", beat), b"")
    (request,) = origin.wait()
    assert start_of(request) == ("by_start_sequence", 5)
    assert origin.stored() == [1, 4]


@pytest.mark.req("STR-SRC-008", "ERR-10225")
def test_recreated_origin_is_copied_from_its_beginning() -> None:
    """The stream identity distinguishes the old origin from the new one."""
    origin = Origin(sources=[{"name": "O", "external": ELSEWHERE}])
    (request,) = origin.wait()
    origin.answer(request)
    origin.deliver_message(7, 1)
    (request,) = origin.wait(10_000)
    assert headers.get(request.headers, b"Nats-Stream-Identity") == b"id-1"
    assert start_of(request) == ("by_start_sequence", 8)
    origin.refuse(request, 10225, "consumer's stream identity does not match: id-2")
    (request,) = origin.wait()
    assert headers.get(request.headers, b"Nats-Stream-Identity") == b""
    assert start_of(request) == ("all", 0)
    origin.answer(request, b"id-2")
    origin.created += 1_000
    origin.deliver_message(1, 1)
    origin.deliver_message(7, 2)
    assert origin.stored() == [1, 2, 3]
    (request,) = origin.wait(10_000)
    assert headers.get(request.headers, b"Nats-Stream-Identity") == b"id-2"
    assert start_of(request) == ("by_start_sequence", 8)


@pytest.mark.req("STR-API-011")
def test_consumer_request_falls_back_for_an_older_origin() -> None:
    """If the origin rejects the API level, the request first omits the identity, then all newer fields."""
    origin = Origin(sources=[{"name": "O", "external": ELSEWHERE}])
    (request,) = origin.wait()
    levels = []
    for _ in range(2):
        levels.append(headers.get(request.headers, b"Nats-Required-Api-Level"))
        origin.refuse(request, 10185, "JetStream minimum api level required")
        (request,) = origin.wait()
    assert levels == [b"5", b"4"]
    assert request.headers == b""
    assert "sourcing" not in json.loads(request.payload)["config"]


def test_older_origin_gets_a_new_consumer_name_each_time() -> None:
    """The previous consumer may still exist, and an older server does not allow its start position to change."""
    origin = Origin(sources=[{"name": "O", "external": ELSEWHERE}])
    (request,) = origin.wait()
    names = set()
    for _ in range(2):
        while request.headers:
            origin.refuse(request, 10185, "JetStream minimum api level required")
            (request,) = origin.wait()
        names.add(json.loads(request.payload)["config"]["name"])
        origin.answer(request)
        request = next(each for each in origin.wait(30_000) if b'"deliver_subject"' in each.payload)
    names.add(json.loads(request.payload)["config"]["name"])
    assert len(names) == 3


@pytest.mark.req("CON-PSH-007", "STR-MIR-009")
def test_flow_control_response_has_the_last_stored_sequences() -> None:
    """The response has the consumer sequence and the stream sequence of the last copied message."""
    origin = Origin()
    (request,) = origin.wait()
    origin.answer(request)
    origin.deliver_message(3, 1)
    flow = origin.connect(b"SUB $JS.FC.> 1")
    block = headers.build(b"100 FlowControl Request", [])
    engine = origin.server.broker.engine  # A client may not publish with this reply subject.
    engine.router.post(engine.accounts.default, origin.deliver, b"$JS.FC.O.C-1.abcd", len(block), block)
    origin.server.turn(DeadlineReached())
    (answer,) = (each for each in ClientParser().feed(flow.receive()) if isinstance(each, MsgReceived))
    assert answer.subject == b"$JS.FC.O.C-1.abcd"
    assert answer.headers == b"NATS/1.0\r\nNats-Last-Consumer: 1\r\nNats-Last-Stream: 3\r\n\r\n"


@pytest.mark.req("STR-SRC-010")
@pytest.mark.parametrize("kind", ["mirror", "sources"])
def test_full_stream_pauses_copying_until_it_has_room(kind: str) -> None:
    """A message that does not fit is requested again when there is room, and no later message overtakes it."""
    source = {"name": "O", "external": ELSEWHERE}
    origin = Origin(**{kind: source if kind == "mirror" else [source]}, discard="new", max_msgs=1)
    (request,) = origin.wait()
    origin.answer(request)
    origin.deliver_message(1, 1)
    origin.deliver_message(2, 2)
    origin.deliver_message(3, 3)
    assert origin.stored() == [1]
    assert origin.wait(5_000) == []
    origin.api("STREAM.PURGE.M", {})
    (request,) = origin.wait(1_000)
    assert start_of(request) == ("by_start_sequence", 2)
    origin.answer(request)
    origin.deliver_message(2, 1)
    assert origin.stored() == [2]


@pytest.mark.req("STR-SRC-010", "STR-MIR-008")
def test_copying_skips_a_blocked_message_that_the_origin_removed() -> None:
    """A message that cannot be stored is requested every ten seconds. If the origin removes it, the next follows."""
    limits = {"discard": "new", "max_msgs_per_subject": 1, "discard_new_per_subject": True}
    origin = Origin(sources=[{"name": "O", "external": ELSEWHERE}], **limits)
    (request,) = origin.wait()
    origin.answer(request)
    origin.deliver_message(1, 1)
    origin.deliver_message(2, 2)
    assert origin.wait(9_000) == []
    (request,) = origin.wait(2_000)
    assert start_of(request) == ("by_start_sequence", 2)
    origin.answer(request)
    origin.deliver_message(3, 1, b"o.b")
    assert origin.stored() == [1, 2]


@pytest.mark.req("STR-SRC-014")
def test_source_with_a_named_consumer_resets_that_consumer() -> None:
    """The source only sends a reset request to the origin."""
    consumer = {"name": "C-1", "deliver_subject": "dd"}
    origin = Origin(sources=[{"name": "O", "external": ELSEWHERE, "consumer": consumer}])
    (request,) = origin.wait()
    assert (request.subject, request.payload) == (b"FAKE.API.CONSUMER.RESET.O.C-1", b"")
    origin.deliver = b"dd"
    delivered = {"consumer_seq": 4, "stream_seq": 4, "last_active": "2026-01-01T00:00:00Z"}
    origin.answer(request, config={"ack_policy": "flow_control", "flow_control": True}, delivered=delivered)
    origin.deliver_message(1, 5)
    assert origin.stored() == [1]


@pytest.mark.req("STR-MIR-009")
def test_deleting_a_mirror_deletes_its_consumer_on_the_origin() -> None:
    """The delete request uses the consumer name that the origin returned."""
    origin = Origin()
    (request,) = origin.wait()
    origin.answer(request)
    origin.configure("DELETE")
    (request,) = origin.wait()
    assert request.subject == b"FAKE.API.CONSUMER.DELETE.O.C-1"


@pytest.mark.req("STR-MIR-012")
def test_mirror_answers_direct_gets_for_its_origin() -> None:
    """A mirror answers if it is nearly caught up and has no filter. The response names the stream that answered."""
    origin = Origin(subjects=["m"])
    origin.api("STREAM.CREATE.O", {"name": "O", "subjects": ["o.*"], "allow_direct": True, "max_msgs": 3})
    origin.api("STREAM.CREATE.W", {"name": "W", "mirror": {"name": "O"}})
    origin.api("STREAM.CREATE.F", {"name": "F", "mirror": {"name": "O", "filter_subject": "o.b"}})
    for _ in range(4):
        origin.owner.send(b"PUB o.a 1\r\nx\r\n")
    origin.wait(1)
    answers = {origin.read_directly(b"O", 2) for _ in range(20)}
    assert answers == {b"O", b"W"}
    assert {origin.read_directly(b"O", 1) for _ in range(20)} <= {b"W", b""}
    origin.api("STREAM.DELETE.O", {})
    assert {origin.read_directly(b"O", 2) for _ in range(20)} == {b"W"}
