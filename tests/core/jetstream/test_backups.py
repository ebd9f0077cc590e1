"""Backups and restores through the API, in virtual time: flow control windows, timeouts and advisories."""

import json
from typing import Final

import pytest

from refjs.core.replica.entries import Adopt, GroupCodec, RestorePart
from refjs.core.replica.replica import Replica
from refjs.core.storage import archive, s2
from refjs.core.storage.memory import MemoryDisk
from refjs.core.types.config import StreamConfig
from refjs.core.types.message import StoredMessage
from refjs.core.types.plain import encode_config
from refjs.core.types.release_behaviour import DEFAULT
from refjs.core.types.units import MILLISECOND, SECOND
from refjs.core.wire import client as wire
from refjs.core.wire import headers
from refjs.testing.virtual import EPOCH, VirtualClient, VirtualServer
from tests.support.real_backup import BACKUP
from tests.support.virtual_api import ask, connect, received

KIB: Final = 1 << 10


def _fill(client: VirtualClient, size: int) -> None:
    """Create a stream whose backup has a little more than ``size`` bytes."""
    ask(client, "STREAM.CREATE.S", {"name": "S", "subjects": ["s"], "storage": "memory"})
    for _ in range(size // (16 * KIB)):
        client.send(wire.pub(b"s", bytes(16 * KIB)))


@pytest.mark.req("STR-SNAP-002", "EVT-ADV-010")
def test_backup_waits_for_chunk_acks_and_times_out_without_them() -> None:
    """The server sends one window of chunks, then one chunk per ack. Five seconds without an ack end the backup."""
    server = VirtualServer()
    client = connect(server)
    _fill(client, 640 * KIB)
    client.send(wire.sub(b"to", b"2") + wire.sub(b"$JS.EVENT.ADVISORY.STREAM.SNAPSHOT_COMPLETE.S", b"3"))
    request = {"deliver_subject": "to", "chunk_size": 64 * KIB, "window_size": 200 * KIB}
    client.send(wire.pub(b"$JS.API.STREAM.SNAPSHOT.S", json.dumps(request).encode()))
    chunks = received(client)
    assert [len(chunk.payload) for chunk in chunks] == [64 * KIB] * 3
    client.send(wire.pub(chunks[0].reply, b""))
    (chunk,) = received(client)
    assert chunk.reply.endswith(b".%d.4" % (64 * KIB))
    server.advance(5 * SECOND - MILLISECOND)
    assert received(client) == []
    server.advance(MILLISECOND)
    end, advisory = received(client)
    assert end.headers == b"NATS/1.0 408 No Flow Response\r\n\r\n"
    assert json.loads(advisory.payload)["error"] == "no flow response"
    client.send(wire.pub(chunks[1].reply, b""))
    assert received(client) == []


@pytest.mark.req("STR-SNAP-002", "EVT-ADV-010")
def test_backup_ends_when_the_deliver_subject_has_no_interest() -> None:
    """An unsubscribe ends the backup immediately. Without any subscriber it ends after two plus five seconds."""
    server = VirtualServer()
    client = connect(server)
    _fill(client, 640 * KIB)
    watcher = connect(server)
    watcher.send(wire.sub(b"$JS.EVENT.ADVISORY.STREAM.SNAPSHOT_COMPLETE.S", b"3"))
    client.send(wire.sub(b"to", b"2"))
    request = json.dumps({"deliver_subject": "to", "window_size": 1}).encode()
    client.send(wire.pub(b"$JS.API.STREAM.SNAPSHOT.S", request))
    client.send(wire.unsub(b"2"))
    (advisory,) = received(watcher)
    assert json.loads(advisory.payload)["error"] == "no interest"

    client.send(wire.pub(b"$JS.API.STREAM.SNAPSHOT.S", request))
    server.advance(7 * SECOND - MILLISECOND)
    assert received(watcher) == []
    server.advance(MILLISECOND)
    (advisory,) = received(watcher)
    assert json.loads(advisory.payload)["error"] == "no flow response"


@pytest.mark.req("STR-SNAP-002")
def test_large_backup_sends_at_most_one_chunk_per_turn() -> None:
    """One turn sends at most one chunk, whatever the window size. The rest follows without further input."""
    server = VirtualServer()
    client = connect(server)
    _fill(client, 4096 * KIB)
    client.send(wire.sub(b"to", b"2"))
    server.finishes_work = False
    client.send(wire.pub(b"$JS.API.STREAM.SNAPSHOT.S", b'{"deliver_subject":"to"}'))
    while not (first := received(client)):
        assert server.run_next_turn()
    assert sum(len(chunk.payload) for chunk in first) == 128 * KIB
    server.advance(MILLISECOND)
    rest = received(client)
    assert sum(len(chunk.payload) for chunk in rest) > 3 << 20
    assert rest[-1].headers == b"NATS/1.0 204\r\n\r\n"


def _start_restore(client: VirtualClient, name: str = "S") -> bytes:
    answer = ask(client, f"STREAM.RESTORE.{name}", {"config": {"name": name, "subjects": ["a.>"]}, "state": {}})
    return str(answer["deliver_subject"]).encode()


@pytest.mark.req("STR-RST-002", "EVT-ADV-011")
def test_a_restore_waits_five_seconds_for_each_chunk() -> None:
    """A restore ends with an advisory if its next chunk is late or has no reply subject."""
    server = VirtualServer()
    client = connect(server)
    target = _start_restore(client)
    for _ in range(2):
        server.advance(5 * SECOND - MILLISECOND)
        client.send(wire.pub(target, BACKUP[:100], b"answer"))
        assert len(received(client)) == 1
    client.send(wire.sub(b"$JS.EVENT.ADVISORY.STREAM.RESTORE_COMPLETE.S", b"3"))
    server.advance(5 * SECOND)
    (advisory,) = received(client)
    assert json.loads(advisory.payload)["bytes"] == 200
    client.send(wire.pub(target, BACKUP[100:], b"answer"))
    assert received(client) == []

    client.send(wire.pub(_start_restore(client), BACKUP))
    (advisory,) = received(client)
    assert json.loads(advisory.payload)["bytes"] == 0


@pytest.mark.req("STR-RST-002", "STR-RST-003", "STR-DUP-004")
def test_nats_server_backup_is_restored_and_survives_a_restart() -> None:
    """A backup from nats-server becomes a file stream, with its consumers and message IDs."""
    server = VirtualServer(disk=MemoryDisk(), now=1_797_520_300_000_000_000)
    client = connect(server)
    target = _start_restore(client)
    client.send(wire.pub(target, BACKUP, b"answer") + wire.pub(target, b"", b"answer"))
    created = json.loads(received(client)[-1].payload)
    assert created["state"]["messages"] == 5
    for _ in range(2):
        client.send(wire.hpub(b"a.1", b"NATS/1.0\r\nNats-Msg-Id: id3\r\n\r\n", b"", b"answer"))
        assert received(client)[0].payload == b'{"stream":"S","seq":4,"duplicate": true}'
        consumer = ask(client, "CONSUMER.INFO.S.C", {})
        assert (consumer["num_ack_pending"], consumer["num_pending"]) == (1, 2)
        server.restart()
        client = connect(server)


@pytest.mark.req("STR-RST-003")
def test_partly_restored_replica_is_emptied_when_it_is_adopted() -> None:
    """If the server stopped between two parts of a restore, no message remains, even in a fork of the state."""
    config = StreamConfig(name="S", subjects=["s"])
    replica = Replica(config, 0, DEFAULT)
    codec = GroupCodec()
    part = RestorePart([StoredMessage(3, 1, b"s", 0, b"x")], 3, [], 5, more=True)
    replica.apply(codec.decode(codec.encode(part)))
    replica = replica.fork()
    assert len(replica.stream.store) == 1
    replica.apply(Adopt(encode_config(config), 1, 5))
    assert len(replica.stream.store) == 0


@pytest.mark.req("STR-SNAP-002")
def test_deleting_the_stream_aborts_its_backup_with_an_error() -> None:
    """If the stream is deleted during a backup, the client gets an error, so it does not keep a partial backup."""
    server = VirtualServer()
    client = connect(server)
    _fill(client, 640 * KIB)
    client.send(wire.sub(b"to", b"2"))
    client.send(wire.pub(b"$JS.API.STREAM.SNAPSHOT.S", b'{"deliver_subject":"to","window_size":1}'))
    (chunk,) = received(client)
    ask(client, "STREAM.DELETE.S", {})
    client.send(wire.pub(chunk.reply, b""))
    (end,) = received(client)
    assert end.headers == b"NATS/1.0 500 stream deleted\r\n\r\n"


@pytest.mark.req("STR-RST-002", "STR-RST-003")
@pytest.mark.parametrize("end", ["nothing more comes", "the server ends", "the name is taken"])
def test_aborted_large_restore_leaves_no_files(end: str) -> None:
    """Chunks are written to disk as they arrive, and are removed if the restore does not create a stream."""
    disk = MemoryDisk()
    server = VirtualServer(disk=disk)
    client = connect(server)
    _fill(client, 4096 * KIB)
    client.send(wire.sub(b"to", b"2") + wire.pub(b"$JS.API.STREAM.SNAPSHOT.S", b'{"deliver_subject":"to"}'))
    server.advance(MILLISECOND)
    chunks = [chunk.payload for chunk in received(client) if chunk.subject == b"to" and not chunk.headers]
    before = disk.list("")
    target = _start_restore(client, "T")
    for chunk in chunks[:-1]:
        client.send(wire.pub(target, chunk, b"answer"))
    client.receive()
    assert sum(len(disk.read(name)) for name in disk.list("streams/")) > 3 << 20
    if end == "nothing more comes":
        server.advance(5 * SECOND)
    elif end == "the server ends":
        server.restart()
        client = connect(server)
    else:
        ask(client, "STREAM.CREATE.T", {"name": "T", "subjects": ["t"], "storage": "memory"})
        client.send(wire.pub(target, b"", b"answer"))
    assert [name for name in disk.list("") if not name.startswith("meta")] == [
        name for name in before if not name.startswith("meta")
    ]


@pytest.mark.req("STR-RST-003")
def test_restore_with_a_lower_per_subject_limit_keeps_newest_messages() -> None:
    """The response already shows the result, and a restart does not bring the other messages back."""
    server = VirtualServer(disk=MemoryDisk())
    client = connect(server)
    config = {"name": "S", "subjects": ["s.*"]}
    ask(client, "STREAM.CREATE.S", config)
    client.send(b"".join(wire.pub(each, b"x") for each in (b"s.b", b"s.a", b"s.b", b"s.b")) + wire.sub(b"to", b"2"))
    client.send(wire.pub(b"$JS.API.STREAM.SNAPSHOT.S", b'{"deliver_subject":"to"}'))
    chunks = [message.payload for message in received(client) if message.payload]
    ask(client, "STREAM.DELETE.S", {})
    restored = {"config": {**config, "max_msgs_per_subject": 1}, "state": {}}
    target = str(ask(client, "STREAM.RESTORE.S", restored)["deliver_subject"]).encode()
    client.send(b"".join(wire.pub(target, chunk, b"answer") for chunk in [*chunks, b""]))
    assert json.loads(received(client)[-1].payload)["state"]["messages"] == 2
    server.restart()
    state = ask(connect(server), "STREAM.INFO.S", {"deleted_details": True})["state"]
    assert (state["first_seq"], state["deleted"], state["last_seq"]) == (2, [3], 4)


@pytest.mark.req("STR-TTL-003", "STR-RST-003")
@pytest.mark.parametrize("honoured", [True, False])
def test_restore_applies_message_ttls_only_if_the_stream_allows_them(honoured: bool) -> None:  # noqa: FBT001 - a parameter of the test
    """A message whose TTL has passed is removed after a restore if the stream allows TTLs, and stays otherwise."""
    server = VirtualServer()
    client = connect(server)
    config = {"name": "S", "subjects": ["s"], "storage": "memory", "allow_msg_ttl": True}
    ask(client, "STREAM.CREATE.S", config)
    client.send(wire.hpub(b"s", headers.build(b"", [(b"Nats-TTL", b"1s")]), b"x") + wire.sub(b"to", b"2"))
    client.send(wire.pub(b"$JS.API.STREAM.SNAPSHOT.S", b'{"deliver_subject":"to"}'))
    chunks = [message.payload for message in received(client) if message.payload]
    ask(client, "STREAM.DELETE.S", {})
    server.advance(2 * SECOND)
    restored = {"config": {**config, "allow_msg_ttl": honoured}, "state": {}}
    target = str(ask(client, "STREAM.RESTORE.S", restored)["deliver_subject"]).encode()
    for chunk in [*chunks, b""]:
        client.send(wire.pub(target, chunk, b"answer"))
    server.advance(SECOND)
    client.receive()
    state = ask(client, "STREAM.INFO.S", {})["state"]
    assert isinstance(state, dict)
    assert state["messages"] == (0 if honoured else 1)


@pytest.mark.req("STR-RST-003", "STR-TRF-006")
def test_subject_with_an_empty_token_survives_backup_and_restore() -> None:
    """A subject with an empty token, which a transform can produce, is restored from a backup."""
    client = connect(VirtualServer())
    transform = {"src": "s.*", "dest": "t.{{split(1,-)}}"}
    config = {"name": "S", "subjects": ["s.*"], "storage": "memory", "subject_transform": transform}
    ask(client, "STREAM.CREATE.S", config)
    client.send(wire.pub(b"s.--", b"x") + wire.sub(b"to", b"2"))
    client.send(wire.pub(b"$JS.API.STREAM.SNAPSHOT.S", b'{"deliver_subject":"to"}'))
    chunks = [message.payload for message in received(client) if message.payload]
    ask(client, "STREAM.DELETE.S", {})
    target = str(ask(client, "STREAM.RESTORE.S", {"config": config, "state": {}})["deliver_subject"]).encode()
    client.send(b"".join([wire.pub(target, chunk, b"answer") for chunk in [*chunks, b""]]))
    client.receive()
    assert '"t."' in json.dumps(ask(client, "STREAM.MSG.GET.S", {"seq": 1}))


def _consumer(name: bytes, **state: object) -> bytes:
    """Return the backup record of a consumer."""
    zero = {"consumer_seq": 0, "stream_seq": 0}
    body = {"config": {"ack_policy": "explicit"}, "state": {"delivered": zero, "ack_floor": zero, **state}}
    return archive.encode_record(b"consumers/" + name, EPOCH, 0, 0, json.dumps(body).encode())


@pytest.mark.req("STR-RST-003")
def test_consumer_that_a_backup_repeats_is_restored_once() -> None:
    """The stream counts the consumer once."""
    client = connect(VirtualServer())
    target = _start_restore(client)
    backup = archive.MAGIC + archive.encode_record(b"state.json", EPOCH, 0, 0, b"{}") + 2 * _consumer(b"C")
    frame = s2.MARK + s2.encode_uncompressed_frame(backup + archive.END)
    client.send(wire.pub(target, frame, b"answer") + wire.pub(target, b"", b"answer"))
    assert json.loads(received(client)[-1].payload)["state"]["consumer_count"] == 1


_TOO_FAR: Final = {"consumer_seq": 1, "stream_seq": (1 << 64) - 1}


@pytest.mark.req("STR-RST-002")
@pytest.mark.parametrize(
    ("record", "fault"),
    [
        (_consumer(b"C", delivered=_TOO_FAR), "a sequence above"),
        (_consumer(b"C", ack_floor=_TOO_FAR), "a sequence above"),
        (_consumer(b"C", redelivered={"1": (1 << 64) - 1}), "a sequence above"),
        (_consumer(b"C\r\nPING"), "invalid consumer name"),
        (_consumer(b""), "invalid consumer name"),
        (
            archive.encode_record(b"a 1 0\r\n\r\nPING\r\n", EPOCH, 1, 0, b"x"),
            "message sequence 1 has an invalid subject",
        ),
    ],
    ids=["delivered", "floor", "redelivered", "name", "no name", "subject"],
)
def test_backup_with_invalid_sequences_or_names_is_rejected(record: bytes, fault: str) -> None:
    """A restore reports an error for sequences that are too high to continue from, and for names with line breaks."""
    client = connect(VirtualServer())
    target = _start_restore(client)
    backup = archive.MAGIC + archive.encode_record(b"state.json", EPOCH, 0, 0, b"{}") + record + archive.END
    client.send(
        wire.pub(target, s2.MARK + s2.encode_uncompressed_frame(backup), b"answer") + wire.pub(target, b"", b"answer")
    )
    assert f"restore failed: {fault}" in json.loads(received(client)[-1].payload)["error"]["description"]


@pytest.mark.req("STR-RST-003")
def test_restored_consumer_still_waits_for_its_start_sequence() -> None:
    """The consumer skips the new messages below its start sequence, although the backup has the stream's end."""
    client = connect(VirtualServer())
    target = _start_restore(client)
    config = {"deliver_policy": "by_start_sequence", "opt_start_seq": 3, "ack_policy": "explicit"}
    consumer = archive.encode_record(b"consumers/C", EPOCH, 0, 0, json.dumps({"config": config}).encode())
    backup = archive.MAGIC + archive.encode_record(b"state.json", EPOCH, 0, 0, b"{}") + consumer + archive.END
    client.send(wire.pub(target, s2.MARK + s2.encode_uncompressed_frame(backup), b"answer"))
    client.send(wire.pub(target, b"", b"answer") + wire.pub(b"a.b", b"") * 4)
    client.receive()
    assert ask(client, "CONSUMER.INFO.S.C")["num_pending"] == 2
