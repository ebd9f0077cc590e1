"""How a mirror or source requests messages from its origin and handles the responses. A client acts as the origin."""

from __future__ import annotations

import json
import re
from typing import Any, Final

import pytest

from refjs.core.engine.events import DeadlineReached
from refjs.core.types.message import Message
from refjs.core.types.units import MILLISECOND, SECOND
from refjs.core.wire import headers
from refjs.core.wire.client import ClientParser, MsgReceived
from refjs.testing.virtual import VirtualClient, VirtualServer

CONNECT: Final = b'CONNECT {"headers":true,"verbose":false}\r\n'
ELSEWHERE: Final = {"api": "FAKE.API", "deliver": ""}
BODY: Final = re.compile(r"\$JS\.[MS]\.\w{8}")


class Origin:
    """A client that acts as the origin O, together with the server on which stream M copies it."""

    def __init__(self, **config: Any) -> None:  # noqa: ANN401 - fields of a configuration
        self.server = VirtualServer()
        self.owner = self.connect(b"SUB r 1")
        self.client = self.connect(b"SUB FAKE.API.> 1")
        self.asked: list[MsgReceived] = []
        self.deliver = b""
        self.created = 1_000
        """The time from which the origin's messages count."""
        self.configure("CREATE", **(config or {"mirror": {"name": "O", "external": ELSEWHERE}}))

    def connect(self, *lines: bytes) -> VirtualClient:
        client = self.server.connect()
        client.send(CONNECT + b"".join(line + b"\r\n" for line in lines))
        client.receive()
        return client

    def configure(self, action: str, **config: Any) -> dict[str, Any]:  # noqa: ANN401 - fields of a configuration
        return self.api(f"STREAM.{action}.M", {"name": "M", **config} if action != "DELETE" else {})

    def api(self, endpoint: str, body: dict[str, Any]) -> dict[str, Any]:
        """Send an API request and return the response."""
        text = json.dumps(body).encode()
        self.owner.send(b"PUB $JS.API.%b r %d\r\n%b\r\n" % (endpoint.encode(), len(text), text))
        received = ClientParser().feed(self.owner.receive())
        answer: dict[str, Any] = json.loads(next(m.payload for m in received if isinstance(m, MsgReceived)))
        return answer

    def wait(self, milliseconds: int = 0) -> list[MsgReceived]:
        """Advance the clock, and return the requests that the origin received."""
        self.server.advance(milliseconds * MILLISECOND)
        received = ClientParser().feed(self.client.receive())
        return [message for message in received if isinstance(message, MsgReceived)]

    def answer(self, request: MsgReceived, identity: bytes = b"id-1", **more: Any) -> None:  # noqa: ANN401
        """Respond to a consumer create request with success or an error."""
        found = re.search(rb'"deliver_subject":"([^"]+)"', request.payload)
        self.deliver = found[1] if found else self.deliver
        body = json.dumps({"name": "C-1", "num_pending": 3, "delivered": {"consumer_seq": 0}, **more}).encode()
        self.send(request.reply, b"", headers.build(b"", [(b"Nats-Stream-Identity", identity)]), body)

    def refuse(self, request: MsgReceived, code: int, text: str) -> None:
        """Answer a request with an error."""
        self.answer(request, error={"code": 400, "err_code": code, "description": text})

    def deliver_message(self, seq: int, consumer_seq: int, subject: bytes = b"o.a") -> None:
        """Send a message of the origin."""
        reply = b"$JS.ACK.O.C-1.1.%d.%d.%d.0" % (seq, consumer_seq, self.created + seq % 1_000)
        engine = self.server.broker.engine  # A client may not publish with this reply subject.
        message = Message(subject, reply, 0, b"x")
        message.target = self.deliver
        engine.router.queue_server_message(engine.accounts.default, message)
        self.server.turn(DeadlineReached())

    def send(self, subject: bytes, reply: bytes, block: bytes, body: bytes) -> None:
        sizes = b"%d %d" % (len(block), len(block) + len(body)) if block else b"%d" % len(body)
        verb = b"HPUB" if block else b"PUB"
        self.client.send(b"%b %b %b %b\r\n%b%b\r\n" % (verb, subject, reply, sizes, block, body))

    def read_directly(self, stream: bytes, seq: int) -> bytes:
        """Return the name of the stream that answered a direct get, or nothing if it lacks the message."""
        body = b'{"seq":%d}' % seq
        self.owner.send(b"PUB $JS.API.DIRECT.GET.%b r %d\r\n%b\r\n" % (stream, len(body), body))
        (answer,) = (each for each in ClientParser().feed(self.owner.receive()) if isinstance(each, MsgReceived))
        return headers.get(answer.headers, b"Nats-Stream") or b""

    def stored(self) -> list[int]:
        """Return the sequences that M has."""
        assert self.server.broker.jetstream is not None
        store = self.server.broker.jetstream.streams["$G"].hosts["M"].replica.stream.store
        return [message.seq for message in store.messages()]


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
