"""The storage limits of an account or a server also apply to messages in batches."""

import json
import re
from typing import Final

import pytest

from refjs.core.account.config import AccountConfig, JetStreamLimits, SecurityConfig, UserConfig
from refjs.core.engine.options import BrokerOptions
from refjs.core.types.release_behaviour import DEFAULT, profile
from refjs.core.wire import client as wire
from refjs.core.wire import headers
from refjs.testing.virtual import VirtualClient, VirtualServer

_LIMIT: Final = 300


def _client(release: str = DEFAULT.release) -> VirtualClient:
    """Return a client whose account may store 300 bytes and has a stream that allows batches."""
    limits = JetStreamLimits(max_memory=_LIMIT)
    account = AccountConfig("A", users=(UserConfig(name="a", password="p"),), jetstream=limits)
    client = VirtualServer(
        BrokerOptions(security=SecurityConfig(accounts=(account,)), profile=profile(release))
    ).connect()
    client.send(wire.connect(b'{"verbose":false,"headers":true,"user":"a","pass":"p"}') + wire.sub(b"R.>", b"1"))
    config = {"name": "B", "subjects": ["b"], "storage": "memory", "allow_atomic": True, "allow_batched": True}
    client.send(wire.pub(b"$JS.API.STREAM.CREATE.B", json.dumps(config).encode()))
    client.receive()
    return client


def _atomic(client: VirtualClient, sequence: int, size: int, commit: bytes = b"") -> bytes:
    """Publish a message of an atomic batch and return the answer."""
    pairs = [(b"Nats-Batch-Id", b"a"), (b"Nats-Batch-Sequence", b"%d" % sequence)]
    block = headers.build(b"", [*pairs, (b"Nats-Batch-Commit", commit)] if commit else pairs)
    client.send(wire.hpub(b"b", block, b"x" * size, b"R.a"))
    return client.receive()


def _stored(client: VirtualClient) -> int:
    """Return how many messages the stream has."""
    client.send(wire.pub(b"$JS.API.STREAM.INFO.B", b"", b"R.i"))
    found = re.search(rb'"messages":(\d+)', client.receive())
    assert found is not None
    return int(found[1])


@pytest.mark.req("STR-BAT-017", "STR-LIM-012", "ERR-10002")
def test_message_over_the_account_limit_leaves_its_batch_open() -> None:
    """A message that exceeds the account's limit is rejected before other checks, and the batch continues."""
    client = _client()
    assert b'"err_code"' not in _atomic(client, 1, 1)
    assert b'"err_code":10002' in _atomic(client, 2, _LIMIT)
    assert b'"err_code":10002' in _atomic(client, 7, _LIMIT)
    assert b'"count":2' in _atomic(client, 2, 1, b"1")


@pytest.mark.req("STR-BAT-017", "ERR-10002")
@pytest.mark.parametrize("end", [b"1", b"eob"])
def test_batch_over_the_account_limit_stores_nothing(end: bytes) -> None:
    """If each message fits but their total does not, the whole batch is rejected."""
    client = _client()
    for sequence in (1, 2, 3):
        assert b'"err_code"' not in _atomic(client, sequence, 60)
    assert b'"err_code":10002' in _atomic(client, 4, 1, end)
    assert _stored(client) == 0


@pytest.mark.req("STR-BAT-017", "STR-LIM-007")
def test_batch_over_the_per_subject_limit_stores_nothing() -> None:
    """The subject has room for the batch, and for the message before it, but not for both."""
    client = _client()
    limit = {"discard": "new", "discard_new_per_subject": True, "max_msgs_per_subject": 2}
    config = {"name": "B", "subjects": ["b"], "storage": "memory", "allow_atomic": True} | limit
    client.send(wire.pub(b"$JS.API.STREAM.UPDATE.B", json.dumps(config).encode()) + wire.pub(b"b", b"x"))
    assert b'"err_code"' not in _atomic(client, 1, 1)
    assert b"maximum messages per subject exceeded" in _atomic(client, 2, 1, b"1")
    assert _stored(client) == 1


@pytest.mark.req("STR-FST-011", "ERR-10002")
def test_fast_batch_message_over_the_account_limit_leaves_the_batch_open_in_2_15_1() -> None:
    """The message is rejected like any other publish, and its batch sequence can be used again."""
    client = _client("2.15.1")
    client.send(wire.pub(b"b", b"x", b"R.f.9.fail.1.0.$FI"))
    client.receive()
    client.send(wire.pub(b"b", b"x" * _LIMIT, b"R.f.9.fail.2.1.$FI"))
    assert b'"err_code":10002' in client.receive()
    client.send(wire.pub(b"b", b"x", b"R.f.9.fail.2.2.$FI"))
    assert b'"count":2' in client.receive()


@pytest.mark.req("STR-PUB-007", "ERR-10109")
def test_sealed_error_takes_precedence_over_the_account_limit() -> None:
    """An oversized publish to a sealed stream gets the error for a sealed stream."""
    client = _client()
    client.send(wire.pub(b"$JS.API.STREAM.UPDATE.B", b'{"name":"B","subjects":["b"],"storage":"memory","sealed":true}'))
    client.receive()
    client.send(wire.pub(b"b", b"x" * _LIMIT, b"R.p"))
    assert b'"err_code":10109' in client.receive()
