"""A paused consumer resumes automatically, in virtual time."""

import json

import pytest

from refjs.core.types.time_text import format_time
from refjs.core.types.units import MILLISECOND, SECOND
from refjs.core.wire import client as wire
from refjs.testing.virtual import EPOCH, VirtualServer


@pytest.mark.req("CON-PAU-002", "CON-PAU-003", "EVT-ADV-004")
def test_pause_ends_at_its_deadline_with_an_advisory() -> None:
    """A waiting request gets its message when the pause ends. Advisories announce the start and the end."""
    server = VirtualServer()
    client = server.connect()
    client.send(wire.connect(b'{"verbose":false,"pedantic":false,"headers":true}'))
    client.send(wire.sub(b"$JS.EVENT.ADVISORY.CONSUMER.PAUSE.>", b"1") + wire.sub(b"in", b"2"))
    until = format_time(server.now + 3 * SECOND)
    config = {"durable_name": "c", "ack_policy": "explicit", "pause_until": until}
    for subject, body in (
        ("STREAM.CREATE.S", {"name": "S", "subjects": ["s"], "storage": "memory"}),
        ("CONSUMER.CREATE.S.c", {"stream_name": "S", "config": config}),
    ):
        client.send(wire.pub(b"$JS.API." + subject.encode(), json.dumps(body).encode()))
    client.send(wire.pub(b"s", b"m"))
    client.send(wire.pub(b"$JS.API.CONSUMER.MSG.NEXT.S.c", b'{"batch":1,"expires":60000000000}', b"in"))
    began = client.receive()
    assert b'"paused":true' in began
    assert until.encode() in began
    server.advance_to(EPOCH + 3 * SECOND - MILLISECOND)
    assert client.receive() == b""
    server.advance(2 * MILLISECOND)
    ended = client.receive()
    assert b'"paused":false' in ended
    assert b"MSG s 2 $JS.ACK.S.c.1.1.1" in ended


@pytest.mark.req("CON-PAU-003", "EVT-ADV-004")
def test_advisory_is_published_only_when_pause_until_changes() -> None:
    """A changed deadline causes an advisory even if it is in the past. An unchanged deadline causes none."""
    server = VirtualServer()
    client = server.connect()
    client.send(wire.connect(b'{"verbose":false,"pedantic":false,"headers":true}'))
    client.send(wire.sub(b"$JS.EVENT.ADVISORY.CONSUMER.PAUSE.>", b"1"))
    client.send(wire.pub(b"$JS.API.STREAM.CREATE.S", b'{"name":"S","subjects":["s"],"storage":"memory"}'))
    config = b'{"stream_name":"S","config":{"durable_name":"c","ack_policy":"explicit"}}'
    client.send(wire.pub(b"$JS.API.CONSUMER.CREATE.S.c", config))
    past = [json.dumps({"pause_until": format_time(EPOCH - seconds * SECOND)}).encode() for seconds in (1, 1, 2)]
    said = []
    for body in (b"", *past, b"", b""):
        client.receive()
        client.send(wire.pub(b"$JS.API.CONSUMER.PAUSE.S.c", body))
        said.append(client.receive().count(b'"paused":false'))
    assert said == [0, 1, 0, 1, 1, 0]


@pytest.mark.req("CON-CFG-026", "CON-CFG-027")
def test_zero_pause_until_is_kept_and_does_not_pause() -> None:
    """A consumer created with the zero time shows it until a pause request, and requires no API level for it."""
    server = VirtualServer()
    client = server.connect()
    client.send(wire.connect(b'{"verbose":false,"pedantic":false,"headers":true}') + wire.sub(b"in", b"1"))
    client.send(wire.pub(b"$JS.API.STREAM.CREATE.S", b'{"name":"S","subjects":["s"],"storage":"memory"}'))
    config = b'{"durable_name":"c","ack_policy":"explicit","pause_until":"0001-01-01T00:00:00Z"}'
    client.send(wire.pub(b"$JS.API.CONSUMER.CREATE.S.c", b'{"stream_name":"S","config":%s}' % config, b"in"))
    created = client.receive()
    assert b'"pause_until":"0001-01-01T00:00:00Z"' in created
    assert b'"_nats.req.level":"0"' in created
    assert b'"paused"' not in created
    client.send(
        wire.pub(b"$JS.API.CONSUMER.PAUSE.S.c", b"", b"in") + wire.pub(b"$JS.API.CONSUMER.INFO.S.c", b"", b"in")
    )
    assert client.receive().count(b"pause_until") == 1
