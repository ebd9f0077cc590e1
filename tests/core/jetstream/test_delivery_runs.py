"""A consumer that takes its messages in runs sends the same bytes as one that takes them one by one."""

import json
from random import Random
from typing import Final
from unittest.mock import patch

import pytest

from refjs.core.engine.options import BrokerOptions
from refjs.core.jetstream.consumers import delivery_order
from refjs.core.storage.memory import MemoryDisk
from refjs.core.types.internal_sizes import DEFAULT_SIZES, Sizes
from refjs.core.wire import client as wire
from refjs.core.wire.client import ClientParser, MsgReceived
from refjs.support.core_build import COMPILED
from refjs.testing.virtual import VirtualClient, VirtualServer
from tests.support.virtual_api import ask, connect, received

_ON_DISK: Final = DEFAULT_SIZES.cached_messages + 1500
"""Enough messages to move several index pages to disk."""
_PULL: Final = b"$JS.API.CONSUMER.MSG.NEXT.S.C"


def _payload(seq: int, size: int = 20) -> bytes:
    return (b"<%d>" % seq * size)[:size]


def _publish(subject: bytes, payload: bytes, *, has_header: bool) -> bytes:
    block = b"NATS/1.0\r\nA: b\r\n\r\n"
    if not has_header:
        return wire.pub(subject, payload)
    return b"HPUB %b %d %d\r\n%b%b\r\n" % (subject, len(block), len(block) + len(payload), block, payload)


def _fill_at_random(server: VirtualServer, client: VirtualClient, rng: Random) -> None:
    ask(client, "STREAM.CREATE.S", {"name": "S", "subjects": ["s.*"], "storage": rng.choice(["file"] * 3 + ["memory"])})
    count, sizes = rng.choice([100, _ON_DISK]), rng.choice([[20], [0, 127, 128, 700]])
    subjects = rng.choice([[b"s.a"], [b"s.a", b"s.a", b"s.b"], [b"s.a", *[b"s.c"] * 9]])
    publishes = [
        _publish(rng.choice(subjects), _payload(seq, rng.choice(sizes)), has_header=rng.random() < 0.1)
        for seq in range(1, count + 1)
    ]
    client.send(b"".join(publishes))
    server.advance(1000)
    for seq in rng.sample(range(1, count), rng.choice([0, 20])):
        ask(client, "STREAM.MSG.DELETE.S", {"seq": seq, "no_erase": True})


def _draw_consumer(rng: Random) -> dict[str, object]:
    config: dict[str, object] = {"durable_name": "C", "headers_only": rng.random() < 0.1}
    config |= rng.choice([{}, {}, {"filter_subject": "s.a"}, {"filter_subjects": ["s.a", "s.b"]}])
    config |= rng.choice([{"ack_policy": "none"}, {"ack_policy": "explicit", "max_ack_pending": rng.choice([30, 900])}])
    push = {"deliver_subject": "in.1", "flow_control": True, "idle_heartbeat": 10**9}
    return config | rng.choice([{}, {}, push])


def _play(seed: int, sizes: Sizes = DEFAULT_SIZES) -> bytes:
    """Return everything that a client receives while it pulls, acks and naks at random."""
    rng, server = Random(seed), VirtualServer(BrokerOptions(sizes=sizes))
    client, reader = connect(server), connect(server)
    _fill_at_random(server, client, rng)
    reader.send(wire.sub(b"in.1", b"2") + wire.sub(b"in.2", b"3"))
    reader.send(b"UNSUB 3 50\r\n" if rng.random() < 0.2 else b"")
    assert "error" not in ask(client, "CONSUMER.CREATE.S.C", {"stream_name": "S", "config": _draw_consumer(rng)})
    heard = b""
    for _ in range(8):
        server.advance(rng.choice([1000, 10**9]))
        arrived = reader.receive()
        heard += arrived
        replies = [each.reply for each in ClientParser().feed(arrived) if isinstance(each, MsgReceived) and each.reply]
        answers = [wire.pub(reply, b"-NAK" if rng.random() < 0.02 else b"") for reply in replies]
        for _ in range(rng.randrange(4)):
            request = {"batch": rng.choice([1, 9, 40, 700]), "max_bytes": rng.choice([0, 0, 0, 0, 9000])}
            answers.append(
                wire.pub(_PULL, json.dumps(request).encode(), rng.choice([b"in.1", b"in.1", b"in.2", b"no"]))
            )
        reader.send(b"".join(answers))
    return heard + reader.receive() + json.dumps(ask(client, "CONSUMER.INFO.S.C")).encode()


@pytest.mark.skipif(COMPILED, reason="a compiled function cannot be replaced")
@pytest.mark.req("CON-DLV-007", "CON-PUL-012", "CON-PSH-004")
def test_runs_do_not_change_what_a_client_receives() -> None:
    """Random streams, consumers and requests give the same bytes with and without runs, and most use runs."""
    with_runs = 0
    for seed in range(24):
        with patch.object(delivery_order, "list_run", wraps=delivery_order.list_run) as list_run:
            heard = _play(seed)
        with_runs += list_run.called
        assert heard == _play(seed, Sizes(delivery_run=1 << 30)), seed
    assert with_runs > 16


def test_damaged_record_inside_a_run_is_not_delivered_and_the_others_are() -> None:
    """Every record of a run is verified, so one flipped bit costs exactly one message."""
    disk, damaged = MemoryDisk(), 300
    server = VirtualServer(disk=disk)
    client = connect(server)
    ask(client, "STREAM.CREATE.S", {"name": "S", "subjects": ["s"]})
    client.send(b"".join([wire.pub(b"s", _payload(seq)) for seq in range(1, _ON_DISK + 1)]))
    server.advance(1000)
    (name,) = [name for name in disk.list("") if _payload(damaged) in disk.read(name)]
    disk.replace(name, disk.read(name).replace(_payload(damaged), b"=" + _payload(damaged)[1:]))
    ask(client, "CONSUMER.CREATE.S.C", {"stream_name": "S", "config": {"durable_name": "C", "ack_policy": "none"}})

    client.send(wire.sub(b"in", b"2") + wire.pub(_PULL, b'{"batch":1000}', b"in"))

    assert [each.payload for each in received(client)] == [_payload(seq) for seq in range(1, 1002) if seq != damaged]
