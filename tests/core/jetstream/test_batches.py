"""Timeouts, limits and errors of atomic batches, in virtual time."""

import json

import pytest

from refjs.core.types.units import MILLISECOND, SECOND
from refjs.core.wire import client as wire
from refjs.core.wire import headers
from refjs.testing.virtual import VirtualClient, VirtualServer
from tests.support.virtual_api import ask


def _client(server: VirtualServer) -> VirtualClient:
    client = server.connect()
    client.send(wire.connect(b'{"verbose":false,"pedantic":false,"headers":true}'))
    config = {"name": "B", "subjects": ["b"], "storage": "memory", "allow_atomic": True}
    client.send(wire.pub(b"$JS.API.STREAM.CREATE.B", json.dumps(config).encode()))
    client.send(wire.sub(b"$JS.EVENT.ADVISORY.STREAM.>", b"1") + wire.sub(b"answer", b"2"))
    client.receive()
    return client


def _publish(client: VirtualClient, batch: bytes, sequence: int, commit: bytes = b"") -> bytes:
    pairs = [(b"Nats-Batch-Id", batch), (b"Nats-Batch-Sequence", b"%d" % sequence)]
    block = headers.build(b"", [*pairs, (b"Nats-Batch-Commit", commit)] if commit else pairs)
    client.send(wire.hpub(b"b", block, b"x", b"answer"))
    return client.receive()


@pytest.mark.req("STR-BAT-011", "EVT-ADV-009")
def test_a_batch_that_is_idle_for_ten_seconds_is_abandoned() -> None:
    """Ten seconds after its last message, a batch is dropped with an advisory. A later message is rejected."""
    server = VirtualServer()
    client = _client(server)
    _publish(client, b"slow", 1)
    server.advance(9 * SECOND)
    _publish(client, b"slow", 2)
    server.advance(10 * SECOND - MILLISECOND)
    assert client.receive() == b""
    server.advance(MILLISECOND)
    advisory = json.loads(client.receive().split(b"\r\n")[1])
    assert (advisory["batch"], advisory["reason"]) == ("slow", "timeout")
    assert b'"err_code":10176' in _publish(client, b"slow", 3, b"1")


@pytest.mark.req("STR-BAT-003", "STR-SEQ-003")
def test_batch_messages_get_the_timestamp_of_the_commit() -> None:
    """All messages of a batch are stored at the commit, whenever they arrived, a nanosecond apart."""
    server = VirtualServer()
    client = _client(server)
    _publish(client, b"slow", 1)
    server.advance(SECOND)
    _publish(client, b"slow", 2, b"1")
    stored = [ask(client, "STREAM.MSG.GET.B", {"seq": seq})["message"] for seq in (1, 2)]
    assert [str(message).partition("T22:13:")[2].partition("Z")[0] for message in stored] == ["21", "21.000000001"]


@pytest.mark.req("STR-CFG-032")
def test_disabling_batches_drops_those_that_are_open() -> None:
    """An update that disables atomic batches discards the uncommitted ones."""
    server = VirtualServer()
    client = _client(server)
    _publish(client, b"open", 1)
    config: dict[str, object] = {"name": "B", "subjects": ["b"], "storage": "memory"}
    for allowed in (False, True):
        client.send(wire.pub(b"$JS.API.STREAM.UPDATE.B", json.dumps({**config, "allow_atomic": allowed}).encode()))
    client.receive()
    assert b'"err_code":10176' in _publish(client, b"open", 2, b"1")


_TOO_LARGE, _INCOMPLETE, _COMMIT_INVALID = b'"err_code":10199', b'"err_code":10176', b'"err_code":10200'


@pytest.mark.req("STR-BAT-016")
@pytest.mark.parametrize(
    ("taken", "sequence", "commit", "answer"),
    [
        (0, 0, b"", _INCOMPLETE),
        (0, 0, b"eob", _TOO_LARGE),
        (0, 1_001, b"", _TOO_LARGE),
        (0, 1_001, b"x", _TOO_LARGE),
        (0, 1_001, b"eob", _INCOMPLETE),
        (0, 1_002, b"eob", _TOO_LARGE),
        (1, 0, b"", _INCOMPLETE),
        (1, 0, b"eob", _INCOMPLETE),
        (1, 1_001, b"1", _INCOMPLETE),
        (1, 1_001, b"x", _COMMIT_INVALID),
        (1, 1_002, b"eob", _INCOMPLETE),
        (1_000, 1_001, b"", _TOO_LARGE),
        (1_000, 1_001, b"1", _TOO_LARGE),
        (1_000, 1_001, b"x", _COMMIT_INVALID),
        (1_000, 1_001, b"eob", b'"count":1000'),
    ],
)
def test_high_sequence_is_too_large_only_for_unknown_or_full_batch(
    taken: int, sequence: int, commit: bytes, answer: bytes
) -> None:
    """An open batch is too large only if it is full. Any sequence other than the next one is a gap."""
    client = _client(VirtualServer())
    for position in range(1, taken + 1):
        _publish(client, b"open", position)
    assert answer in _publish(client, b"open", sequence, commit)


@pytest.mark.req("STR-BAT-014", "STR-BAT-017")
def test_batch_that_exceeds_max_bytes_by_its_commit_header_is_rejected() -> None:
    """With discard new, a batch is rejected as a whole if only the header that ``eob`` adds makes it too large."""
    client = _client(VirtualServer())
    config = {"name": "B", "subjects": ["b"], "storage": "memory", "allow_atomic": True, "discard": "new"}
    client.send(wire.pub(b"$JS.API.STREAM.UPDATE.B", json.dumps({**config, "max_bytes": 150}).encode()))
    for sequence in (1, 2):
        _publish(client, b"W", sequence)
    assert b'"err_code":10077' in _publish(client, b"W", 3, b"eob")
    assert ask(client, "STREAM.INFO.B")["state"]["messages"] == 0  # type: ignore[index] # JSON


_WRONG = [
    (b"Nats-Expected-Last-Msg-Id", b"1", 10177),
    (b"Nats-Incr", b"x", 10171),
    (b"Nats-Expected-Stream", b"OTHER", 10060),
    (b"Nats-TTL", b"0", 10166),
    (b"Nats-Stream-Source", b"O 1 > > a", 10227),
    (b"Nats-Expected-Last-Sequence", b"7", 10071),
    (b"Nats-Expected-Last-Subject-Sequence-Subject", b"b", 10193),
    (b"Nats-Schedule", b"@every 1h", 10188),
    (b"Nats-Rollup", b"x", 10111),
]


@pytest.mark.req("STR-BAT-015", "STR-TTL-003")
def test_batch_header_errors_are_reported_in_a_fixed_order() -> None:
    """Removing the reported fault from a message reveals the error for the next fault."""
    client = _client(VirtualServer())
    for position, (_, _, code) in enumerate(_WRONG):
        batch = [(b"Nats-Batch-Id", b"%d" % position), (b"Nats-Batch-Sequence", b"1"), (b"Nats-Batch-Commit", b"1")]
        faults = [(name, value) for name, value, _ in reversed(_WRONG[position:])]
        client.send(wire.hpub(b"b", headers.build(b"", [*batch, *faults]), b"x", b"answer"))
        assert b'"err_code":%d,' % code in client.receive()
