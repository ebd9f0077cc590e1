"""Each stored message is later than the one before it, so a time identifies a position in a stream."""

import json
from itertools import pairwise

import pytest

from refjs.core.engine.options import BrokerOptions
from refjs.core.storage.codec import Writer
from refjs.core.storage.memory import MemoryDisk
from refjs.core.stream.entries import Publish, PublishEncoder, write_stream_entry
from refjs.core.types.time_text import format_time
from refjs.core.types.units import SECOND
from refjs.core.wire import client as wire
from refjs.core.wire import headers
from refjs.testing.virtual import EPOCH, VirtualServer
from tests.support.cluster_net import cluster
from tests.support.virtual_api import ask, connect

pytestmark = pytest.mark.req("STR-SEQ-005")


def _list_timestamps(server: VirtualServer, stream: str = "S") -> list[int]:
    assert server.broker.jetstream is not None
    return [each.ts for each in server.broker.jetstream.streams["$G"].hosts[stream].replica.stream.store.messages()]


def _is_rising(timestamps: list[int]) -> bool:
    return all(earlier < later for earlier, later in pairwise(timestamps))


def _encode_batch(count: int) -> bytes:
    fields = [[(b"Nats-Batch-Id", b"b"), (b"Nats-Batch-Sequence", b"%d" % (each + 1))] for each in range(count)]
    fields[-1].append((b"Nats-Batch-Commit", b"1"))
    return b"".join([wire.hpub(b"s.batch", headers.build(b"", each), b"", b"ack") for each in fields])


@pytest.mark.req("STR-SEQ-006")
def test_consumer_starts_right_after_the_time_of_a_message_in_a_burst() -> None:
    """All 500 messages arrive in one turn."""
    server = VirtualServer()
    client = connect(server)
    ask(client, "STREAM.CREATE.S", {"name": "S"})
    client.send(wire.pub(b"S", b"") * 500)
    start = {"deliver_policy": "by_start_time", "opt_start_time": format_time(_list_timestamps(server)[9] + 1)}
    assert ask(client, "CONSUMER.CREATE.S.C", {"stream_name": "S", "config": start})["num_pending"] == 490


def test_batches_markers_and_copies_rise_although_the_clock_goes_back() -> None:
    """The server restarts an hour earlier, and replays the same timestamps."""
    disk = MemoryDisk()
    server = VirtualServer(BrokerOptions(), disk=disk)
    client = connect(server)
    config = {"subjects": ["s.*"], "allow_atomic": True, "allow_msg_ttl": True, "subject_delete_marker_ttl": SECOND}
    ask(client, "STREAM.CREATE.S", {"name": "S", **config})
    ask(client, "STREAM.CREATE.COPY", {"name": "COPY", "sources": [{"name": "S"}]})
    client.send(b"".join([wire.hpub(b"s.%d" % n, headers.build(b"", [(b"Nats-TTL", b"1")]), b"") for n in range(3)]))
    client.send(_encode_batch(3))
    server.advance(SECOND)
    before = _list_timestamps(server)

    server = VirtualServer(BrokerOptions(), disk=disk, now=EPOCH - 3600 * SECOND)
    connect(server).send(wire.pub(b"s.late", b"") * 3 + _encode_batch(3))
    server.advance(SECOND)

    assert _list_timestamps(server)[:6] == before
    assert (len(_list_timestamps(server)), len(_list_timestamps(server, "COPY"))) == (12, 15)
    assert _is_rising(_list_timestamps(server))
    assert _is_rising(_list_timestamps(server, "COPY"))


def test_messages_in_flight_rise_across_a_change_of_leader() -> None:
    """No entry of a burst has been applied when the next one gets its timestamps."""
    net = cluster()
    client = net.connect("n1")
    client.api("STREAM.CREATE.S", {"name": "S", "subjects": ["s.*"], "num_replicas": 3, "allow_atomic": True})
    for name in net.names:
        net.crown(name, "/S-")
        net.connect(name).send(wire.pub(b"s.a", b"") * 4 + _encode_batch(2) + wire.pub(b"s.a", b"") * 4)
        net.run(SECOND)
    for name in net.names:
        store = net.stored(name, "S")
        assert store is not None
        assert len(store) == 30
        assert _is_rising([each.ts for each in store.messages()])


@pytest.mark.req("STR-LIM-010", "CON-ACK-007")
def test_clock_that_is_advanced_by_exactly_a_duration_reaches_the_whole_burst() -> None:
    """A test's clock stands still during the burst. The nanoseconds between its messages delay no deadline."""
    server = VirtualServer()
    client = connect(server)
    ask(client, "STREAM.CREATE.S", {"name": "S", "max_age": 60 * SECOND})
    ask(client, "CONSUMER.CREATE.S.C", {"stream_name": "S", "config": {"ack_policy": "explicit", "ack_wait": SECOND}})
    client.send(wire.pub(b"S", b"") * 50)
    client.send(
        wire.sub(b"pulled", b"9")
        + wire.pub(b"$JS.API.CONSUMER.MSG.NEXT.S.C", json.dumps({"batch": 100}).encode(), b"pulled")
    )
    client.receive()
    server.advance(SECOND)
    assert client.receive().count(b"$JS.ACK.S.C.2.") == 50
    server.advance(58 * SECOND)
    assert len(_list_timestamps(server)) == 50
    server.advance(SECOND)
    assert _list_timestamps(server) == []


@pytest.mark.parametrize("first", [-70, 60, EPOCH - 70, (1 << 62) - 70])
def test_fast_encoder_agrees_with_the_plain_one_for_consecutive_timestamps(first: int) -> None:
    """It reuses all bytes of a timestamp but the first."""
    encoder = PublishEncoder(b"")
    for timestamp in [*range(first, first + 140), 5, first]:
        entry, writer = Publish(b"s", 0, b"x", timestamp), Writer()
        write_stream_entry(writer, entry)
        assert encoder.encode(entry) == writer.to_bytes()
