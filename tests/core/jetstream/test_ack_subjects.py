"""Which ack, flow control and direct get subjects the server accepts, and which have no responders."""

import pytest

from refjs.core.engine.options import BrokerOptions
from refjs.core.jetstream.consumers.reply_subjects import parse_ack_subject
from refjs.core.wire import client as wire
from refjs.testing.virtual import VirtualClient, VirtualServer
from tests.support.virtual_api import ask, received


def _with_delivery(domain: str, *, new: bool = False) -> tuple[VirtualClient, bytes]:
    """Return a client with one message to acknowledge, and the part of its ack subject after ``$JS.ACK.S.C.``."""
    client = VirtualServer(BrokerOptions(domain=domain, new_reply_subjects=new)).connect()
    client.send(wire.connect(b'{"verbose":false,"headers":true,"no_responders":true}') + wire.sub(b"answer", b"1"))
    client.receive()
    ask(client, "STREAM.CREATE.S", {"name": "S", "storage": "memory"})
    ask(client, "CONSUMER.CREATE.S.C", {"stream_name": "S", "config": {"name": "C", "ack_policy": "explicit"}})
    client.send(wire.pub(b"S", b"x") + wire.sub(b"in", b"2") + wire.pub(b"$JS.API.CONSUMER.MSG.NEXT.S.C", b"", b"in"))
    (message,) = received(client)
    return client, message.reply.removeprefix(b"$JS.ACK.S.C.")


@pytest.mark.req("CON-DLV-002")
@pytest.mark.parametrize(
    ("domain", "form", "taken"),
    [
        ("", b"$JS.ACK.S.C.%b", True),
        ("", b"$JS.ACK._.szMpdrwD.S.C.%b", True),
        ("", b"$JS.ACK._.szMpdrwD.S.C.%b.more.tokens", True),
        ("hub", b"$JS.ACK.hub.szMpdrwD.S.C.%b", True),
        ("hub", b"$JS.ACK.S.C.%b", True),
        ("", b"$JS.ACK.hub.szMpdrwD.S.C.%b", False),
        ("", b"$JS.ACK._.MdmAy6RQ.S.C.%b", False),
        ("", b"$JS.ACK.S.C.%b.more", False),
        ("", b"$JS.ACK.S.C.%b.more.and.more", False),
        ("", b"$JS.ACK.S.C.1.1", False),
        ("", b"$JS.ACK._.szMpdrwD.S.C.1.1", False),
    ],
)
def test_v1_and_v2_ack_subjects_are_accepted_unless_malformed(domain: str, form: bytes, *, taken: bool) -> None:
    """The v2 form has the domain, the account and optional extra tokens. A truncated subject has no responders."""
    client, numbers = _with_delivery(domain)
    client.send(wire.pub(form.replace(b"%b", numbers), b"", b"answer"))
    (answer,) = received(client)
    assert (b" 503" in answer.headers) == (not taken)
    assert ask(client, "CONSUMER.INFO.S.C")["num_ack_pending"] == (0 if taken else 1)


@pytest.mark.req("CON-DLV-002", "CON-PUL-009")
@pytest.mark.parametrize(("domain", "place"), [("", b"_"), ("hub", b"hub")])
def test_v2_ack_subjects_are_sent_when_enabled(domain: str, place: bytes) -> None:
    """Deliveries name the domain and the account, their acks work, and the subject counts towards ``max_bytes``."""
    client, subject = _with_delivery(domain, new=True)
    assert subject.startswith(b"$JS.ACK.%b.szMpdrwD.S.C.1.1.1." % place)
    client.send(wire.pub(subject, b"", b"answer"))
    (answer,) = received(client)
    assert answer.headers == b""
    assert ask(client, "CONSUMER.INFO.S.C")["num_ack_pending"] == 0
    client.send(wire.pub(b"S", b"x"))
    size = len(b"S$JS.ACK.%b.szMpdrwD.S.C.1.2.2." % place) + len(subject.rpartition(b".1.1.1.")[2]) + 1
    for room, fits in ((size - 1, False), (size, True)):
        client.send(wire.pub(b"$JS.API.CONSUMER.MSG.NEXT.S.C", b'{"no_wait":true,"max_bytes":%d}' % room, b"in"))
        assert received(client)[0].headers.startswith(b"NATS/1.0 409") != fits


@pytest.mark.req("STR-MIR-009", "STR-MIR-004")
@pytest.mark.parametrize(("ts", "read"), [(b"-1", True), (b"-" + b"9" * 40, False), (b"9" * 5_000, False)])
def test_ack_subject_timestamp_must_fit_in_64_bits(ts: bytes, *, read: bool) -> None:
    """The timestamp in an origin's delivery is accepted only if it can be stored."""
    assert (parse_ack_subject(b"$JS.ACK.O.C.1.1.1.%b.0" % ts) is not None) is read


@pytest.mark.req("CON-PUL-006")
@pytest.mark.parametrize("no_wait", [False, True])
def test_pull_with_negative_expires_times_out_without_messages(*, no_wait: bool) -> None:
    """A negative ``expires`` is in the past, so no stored message is delivered."""
    client, _ = _with_delivery("")
    client.send(wire.pub(b"S", b"y"))
    body = b'{"batch":2,"expires":-5,"no_wait":%b}' % (b"true" if no_wait else b"false")
    client.send(wire.pub(b"$JS.API.CONSUMER.MSG.NEXT.S.C", body, b"in"))
    (answer,) = received(client)
    assert answer.headers.startswith(b"NATS/1.0 408 Request Timeout\r\nNats-Pending-Messages: 2\r\n")


@pytest.mark.req("STR-DIR-001")
def test_direct_get_without_a_stream_name_has_no_responders() -> None:
    """A direct get that names no stream gets the status 503."""
    client, _ = _with_delivery("")
    client.send(wire.pub(b"$JS.API.DIRECT.GET", b"", b"answer"))
    assert [answer.headers.startswith(b"NATS/1.0 503") for answer in received(client)] == [True]


@pytest.mark.req("CON-PSH-004")
@pytest.mark.parametrize("subject", [b"$JS.FC.S.P.x", b"$JS.FC._.szMpdrwD.S.P.x"])
@pytest.mark.parametrize("controlled", [False, True])
def test_flow_control_subject_has_a_responder_only_if_enabled(subject: bytes, *, controlled: bool) -> None:
    """Only a consumer with flow control receives its subscriber's flow control responses."""
    client, _ = _with_delivery("")
    config: dict[str, object] = {"name": "P", "durable_name": "P", "deliver_subject": "d"}
    if controlled:
        config |= {"flow_control": True, "idle_heartbeat": 5_000_000_000}
    assert "error" not in ask(client, "CONSUMER.CREATE.S.P", {"stream_name": "S", "config": config})
    client.send(wire.pub(subject, b"", b"answer"))
    assert len(received(client)) == (0 if controlled else 1)
