"""Errors that need a special configuration, such as a missing tier or a limit on the number of fast batches."""

import json

import pytest

from refjs.core.account.config import AccountConfig, JetStreamLimits, SecurityConfig, UserConfig
from refjs.core.engine.options import BrokerOptions
from refjs.core.engine.server_quota import BatchLimits, JetStreamBounds
from refjs.core.types.release_behaviour import profile
from refjs.core.wire import client as wire
from refjs.core.wire.client import ClientParser, MsgReceived
from refjs.reference import SECOND, ApiError, PubAck, StreamConfig
from refjs.testing.virtual import VirtualClient, VirtualServer
from tests.compiled_core import needs_interpreted_core
from tests.support.real_backup import BACKUP
from tests.support.wire_jetstream import VirtualLink, WireJetStream


def _connect(options: BrokerOptions) -> VirtualClient:
    client = VirtualServer(options).connect()
    client.send(wire.connect(b'{"verbose":false,"pedantic":false,"user":"a","pass":"p"}') + wire.sub(b"inbox.>", b"1"))
    client.receive()
    return client


def _codes(client: VirtualClient) -> list[int]:
    """Return the error codes received since the last call."""
    events = ClientParser().feed(client.receive())
    answers = [json.loads(event.payload) for event in events if isinstance(event, MsgReceived)]
    return [answer["error"]["err_code"] for answer in answers if "error" in answer]


@pytest.mark.req("ERR-10120", "STR-API-021")
def test_stream_without_a_matching_tier_is_rejected() -> None:
    """An account with only an R3 tier cannot create an R1 stream, and its general limits are 0."""
    user = UserConfig(name="a", password="p")
    account = AccountConfig(
        "A", users=(user,), jetstream=JetStreamLimits(), jetstream_tiers=(("R3", JetStreamLimits()),)
    )
    client = _connect(BrokerOptions(security=SecurityConfig(accounts=(account,))))
    client.send(wire.pub(b"$JS.API.STREAM.CREATE.S", b'{"name":"S","subjects":["s"]}', b"inbox.a"))
    assert _codes(client) == [10120]
    client.send(wire.pub(b"$JS.API.INFO", b"", b"inbox.b"))
    (answer,) = [each for each in ClientParser().feed(client.receive()) if isinstance(each, MsgReceived)]
    info = json.loads(answer.payload)
    assert info["limits"]["max_streams"] == info["limits"]["max_memory"] == 0
    assert list(info["tiers"]) == ["R3"]


@pytest.mark.req("ERR-10211", "CFG-JS-009", "STR-FST-003")
def test_fast_batch_over_the_inflight_limit_is_rejected() -> None:
    """A fast batch beyond the limit is rejected, and is accepted after another batch has ended."""
    client = _connect(BrokerOptions(bounds=JetStreamBounds(batches=BatchLimits(per_stream=2))))
    stream = b'{"name":"S","subjects":["s"],"allow_batched":true,"storage":"memory"}'
    client.send(wire.pub(b"$JS.API.STREAM.CREATE.S", stream))
    for name in (b"a", b"b"):
        client.send(wire.pub(b"s", b"x", b"inbox.%b.10.fail.1.0.$FI" % name))
    assert _codes(client) == []
    client.send(wire.pub(b"s", b"x", b"inbox.c.10.fail.1.0.$FI"))
    assert _codes(client) == [10211]
    client.send(wire.pub(b"s", b"x", b"inbox.a.10.fail.2.2.$FI") + wire.pub(b"s", b"x", b"inbox.c.10.fail.1.0.$FI"))
    assert _codes(client) == []


def _answer(client: VirtualClient) -> dict[str, object]:
    """Return the last response received since the last call."""
    events = [event for event in ClientParser().feed(client.receive()) if isinstance(event, MsgReceived)]
    shown: dict[str, object] = json.loads(events[-1].payload)
    return shown


def _plain(server: VirtualServer) -> VirtualClient:
    client = server.connect()
    client.send(wire.connect(b'{"verbose":false,"pedantic":false,"headers":true}') + wire.sub(b"inbox.>", b"1"))
    client.receive()
    return client


@pytest.mark.req("ERR-10172", "STR-CTR-002")
def test_incrementing_a_non_counter_message_reports_a_broken_counter() -> None:
    """A restore can put ordinary messages into a counter stream, and they cannot be incremented."""
    client = _plain(VirtualServer())
    config = {"name": "S", "subjects": ["a.>"], "allow_msg_counter": True}
    client.send(wire.pub(b"$JS.API.STREAM.RESTORE.S", json.dumps({"config": config, "state": {}}).encode(), b"inbox.a"))
    target = str(_answer(client)["deliver_subject"]).encode()
    client.send(wire.pub(target, BACKUP, b"inbox.b") + wire.pub(target, b"", b"inbox.c"))
    assert "error" not in _answer(client)
    client.send(wire.hpub(b"a.1", b"NATS/1.0\r\nNats-Incr: 1\r\n\r\n", b"", b"inbox.d"))
    assert _answer(client)["error"] == {"code": 400, "err_code": 10172, "description": "message counter is broken"}


def _counter_with_marker() -> WireJetStream:
    """Return a counter stream whose subject ``a`` holds only a delete marker, at sequence 2."""
    settings = {"allow_msg_counter": True, "allow_atomic": True, "subject_delete_marker_ttl": 9 * SECOND}
    js = WireJetStream(VirtualLink(), StreamConfig(max_age=SECOND, **settings))
    js.publish("a", headers={"Nats-Incr": "1"})
    js.advance(SECOND + SECOND // 2)
    return js


def _increment_in_batch(js: WireJetStream, subjects: str) -> object:
    for sequence, subject in enumerate(subjects, start=1):
        headers = {"Nats-Incr": "1", "Nats-Batch-Id": "x", "Nats-Batch-Sequence": str(sequence)}
        reply = js.publish(subject, headers=headers | ({"Nats-Batch-Commit": "1"} if sequence == len(subjects) else {}))
    return reply


@pytest.mark.req("ERR-10172", "STR-CTR-002", "STR-BAT-006")
@pytest.mark.parametrize("subjects", ["a", "ba", "ab"])
def test_a_batch_that_increments_a_delete_marker_stores_nothing(subjects: str) -> None:
    """Such a batch used to crash the server if the increment came last, and was stored in part otherwise."""
    js = _counter_with_marker()
    assert (_increment_in_batch(js, subjects), js.stored()) == (ApiError(10172, "message counter is broken"), [2])


@needs_interpreted_core
@pytest.mark.parametrize(
    ("subjects", "reply"), [("a", ApiError(10172, "message counter is broken")), ("ba", PubAck(3, batch="x", count=1))]
)
def test_a_logged_batch_that_increments_a_delete_marker_is_applied(
    monkeypatch: pytest.MonkeyPatch, subjects: str, reply: object
) -> None:
    """An older log can contain such a batch, and a marker can be committed after the leader has checked one."""
    monkeypatch.setattr("refjs.core.jetstream.streams.batch_entries.check_counters", lambda _stream, _messages: None)
    assert _increment_in_batch(_counter_with_marker(), subjects) == reply


@pytest.mark.req("ERR-10064", "STR-SNAP-003")
def test_memory_stream_backup_fails_before_2_15() -> None:
    """Releases before 2.15 cannot back up a memory stream."""
    for release, refused in (("2.14.0", True), ("2.15.1", False)):
        client = _plain(VirtualServer(BrokerOptions(profile=profile(release))))
        client.send(wire.pub(b"$JS.API.STREAM.CREATE.S", b'{"name":"S","storage":"memory"}'))
        client.send(wire.pub(b"$JS.API.STREAM.SNAPSHOT.S", b'{"deliver_subject":"chunks"}', b"inbox.a"))
        error = {"code": 500, "err_code": 10064, "description": "snapshot failed: no impl"} if refused else None
        assert _answer(client).get("error") == error


@pytest.mark.req("ERR-GEN-007")
def test_api_request_without_a_reply_subject_is_executed() -> None:
    """A request without a reply subject takes effect, and only the audit advisory contains the response."""
    client = _plain(VirtualServer())
    client.send(wire.sub(b"$JS.EVENT.ADVISORY.API", b"2") + wire.pub(b"$JS.API.STREAM.CREATE.S", b'{"name":"S"}'))
    reported = _answer(client)
    assert reported["subject"] == "$JS.API.STREAM.CREATE.S"
    assert '"name":"S"' in str(reported["response"])
    client.send(wire.pub(b"$JS.API.STREAM.INFO.S", b"", b"inbox.a"))
    assert "error" not in _answer(client)
