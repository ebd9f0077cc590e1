"""A lone server whose logs lost something says so and answers; it does not fall silent."""

from __future__ import annotations

import json
from contextlib import suppress

import pytest

from refjs.replica.stream_log import StreamLog
from refjs.storage.disk import Unreadable
from refjs.storage.memory import MemoryDisk
from refjs.testing.virtual import VirtualServer
from refjs.types.log_line import Level
from refjs.types.units import SECOND
from refjs.wire import client as wire
from refjs.wire import headers
from refjs.wire.client import ClientParser, MsgReceived
from tests.support.failing_disk import FailingDisk

META = "meta.d/log"


def request(server: VirtualServer, subject: bytes, body: object = None) -> dict[str, object]:
    """Return the one JSON answer to a request."""
    client = server.connect()
    payload = b"" if body is None else json.dumps(body).encode()
    client.send(wire.connect(b'{"verbose":false,"pedantic":false}') + wire.sub(b"inbox", b"1"))
    client.send(wire.pub(subject, payload, b"inbox"))
    events = ClientParser().feed(client.receive())
    (answer,) = [event for event in events if isinstance(event, MsgReceived)]
    found: dict[str, object] = json.loads(answer.payload)
    client.close()
    return found


def _with_stream() -> tuple[VirtualServer, MemoryDisk]:
    disk = MemoryDisk()
    server = VirtualServer(disk=disk)
    request(server, b"$JS.API.STREAM.CREATE.S", {"name": "S", "subjects": ["s"]})
    for _ in range(3):
        request(server, b"s", "m")
    return server, disk


def _flip(disk: MemoryDisk, name: str) -> None:
    """Flip one bit in the middle of a file."""
    data = bytearray(disk.read(name))
    data[len(data) // 2] ^= 1
    disk.replace(name, bytes(data))


@pytest.mark.req("STR-RST-003")
@pytest.mark.parametrize("note", [b"", b"$G/", b"\xce"])
def test_a_damaged_note_of_a_restore_removes_no_stream(note: bytes) -> None:
    """A server that ended while it restored a stream removes what came of that, and nothing else, when it starts."""
    server, disk = _with_stream()
    disk.replace("unborn/7N8aQ2xx", note)
    server.restart()
    server.restart()  # what is gone from the disk may have been in memory

    assert request(server, b"$JS.API.STREAM.INFO.S")["state"]["messages"] == 3  # type: ignore[index] # JSON
    assert disk.list("unborn/") == []


@pytest.mark.req("STR-API-001")
@pytest.mark.parametrize("endpoint", [b"INFO", b"STREAM.NAMES", b"STREAM.INFO.S", b"CONSUMER.NAMES.S"])
def test_requests_are_served_after_the_metadata_was_damaged(endpoint: bytes) -> None:
    """Every request on a server whose metadata was damaged is served, and its log says which file was damaged."""
    server, disk = _with_stream()
    _flip(disk, META)
    server.restart()

    assert "error" not in request(server, b"$JS.API." + endpoint)
    assert any(line.level is Level.WARN and META in line.text for line in server.log)


@pytest.mark.req("STR-SEQ-004")
@pytest.mark.parametrize("damaged", [b'"m"', b"\xa5"], ids=["in the message", "in the mark that ends it"])
def test_what_a_damaged_stream_still_has_is_served(damaged: bytes) -> None:
    """A stream of whose log a part is damaged serves the rest, and the server's log says what is lost, and where."""
    server, disk = _with_stream()
    (name,) = [name for name in disk.list("streams/") if "/S-" in name]
    data = bytearray(disk.read(name))
    data[data.index(damaged, data.index(b'"m"'))] ^= 1  # in the first of three messages
    disk.replace(name, bytes(data))
    server.restart()

    state = request(server, b"$JS.API.STREAM.INFO.S")["state"]
    assert isinstance(state, dict)
    assert (state["messages"], state["first_seq"], state["last_seq"]) == (2, 2, 3)
    assert request(server, b"s", "m") == {"stream": "S", "seq": 4}
    (line,) = [line for line in server.log if line.level is Level.ERROR]
    assert "'$G > S'" in line.text
    assert "messages 1 to 1 are lost" in line.text
    assert name in line.text


def _errors(server: VirtualServer) -> list[str]:
    server.connect().send(b"PING\r\n")  # a turn, at whose end the log is written
    return [line.text for line in server.log if line.level is Level.ERROR]


def _health(server: VirtualServer, **query: str) -> tuple[int, str]:
    health = server.broker.page("healthz", query, server.now)
    assert health is not None
    return health.status, json.loads(health.text).get("error", "")


@pytest.mark.req("EVT-MON-007")
def test_a_server_is_healthy_after_its_metadata_was_repaired() -> None:
    """The repair is complete before the server answers its first health check."""
    server, disk = _with_stream()
    _flip(disk, META)
    server.restart()

    assert [_health(server), _health(server, **{"js-enabled-only": "true"})] == [(200, ""), (200, "")]


@pytest.mark.req("STR-SEQ-004", "EVT-MON-007")
@pytest.mark.parametrize(("last", "lost"), [(b"", "4 messages from 1 to 4 are lost"), (b"333", "message 4 is lost")])
def test_messages_that_are_missing_are_told_of_at_the_start(last: bytes, lost: str) -> None:
    """A segment that is gone or was cut short is told of once, before anybody asks; the stream goes on without."""
    server, disk = _with_segments()
    (name, *_) = disk.list("streams/")
    data = disk.read(name)
    cut = data.index(last)
    disk.replace(name, data[:cut])
    server.restart()

    what = f"has {cut} of its {len(data)} bytes" if cut else "is missing or empty"
    assert _errors(server) == [f"JetStream stream '$G > S': {name} {what}; {lost}"]
    state = request(server, b"$JS.API.STREAM.INFO.S")["state"]
    assert isinstance(state, dict)
    assert (state["messages"], state["last_seq"]) == (4 if cut else 1, 5)
    assert request(server, b"$JS.API.CONSUMER.INFO.S.C")["num_pending"] == state["messages"]
    assert _health(server) == (200, "")
    server.restart()
    assert len(_errors(server)) == 1


def _with_segments() -> tuple[VirtualServer, MemoryDisk]:
    """Return a server with four messages in the oldest of three segments, and one behind them."""
    disk = MemoryDisk()
    server = VirtualServer(disk=disk)
    request(server, b"$JS.API.STREAM.CREATE.S", {"name": "S", "subjects": ["s"]})
    consumer = {"name": "C", "durable_name": "C", "ack_policy": "explicit"}
    request(server, b"$JS.API.CONSUMER.CREATE.S.C", {"stream_name": "S", "config": consumer})
    for number in range(5):
        request(server, b"s", f"{number}" * 5000)
        if number >= 3:
            _log_of(server).checkpoint()
    return server, disk


def _log_of(server: VirtualServer) -> StreamLog:
    assert server.broker.jetstream is not None
    log = server.broker.jetstream.streams["$G"].hosts["S"].log
    assert isinstance(log, StreamLog)
    return log


def test_a_stream_without_files_is_told_of() -> None:
    """A stream whose directory is gone begins anew, and the operator knows; one that was deleted is none."""
    server, disk = _with_stream()
    for name in disk.list("streams/"):
        disk.remove(name)
    request(server, b"$JS.API.STREAM.CREATE.T", {"name": "T", "subjects": ["t"]})
    request(server, b"$JS.API.STREAM.DELETE.T")
    server.restart()
    assert _errors(server) == ["JetStream stream '$G > S' has no files, so its messages are lost and it starts empty"]
    server.restart()
    assert len(_errors(server)) == 1


def test_missing_metadata_is_rebuilt_and_logged() -> None:
    """The streams keep their files and their messages."""
    server, disk = _with_stream()
    disk.remove(META)
    before = disk.list("streams/")
    server.restart()
    assert request(server, b"s", "m") == {"stream": "S", "seq": 4}
    assert any("metadata log was missing" in line.text for line in server.log)
    assert disk.list("streams/") == before


@pytest.mark.req("STR-SEQ-004", "ERR-10194", "EVT-MON-007")
def test_a_stream_that_cannot_be_read_is_offline_alone() -> None:
    """A bad sector where a stream begins costs that stream, not the start; one found later costs the messages there."""
    _, files = _with_segments()
    disk = FailingDisk(files)
    disk.broken = files.list("streams/")[-1]
    server = VirtualServer(disk=disk)
    (error,) = _errors(server)
    assert "'S' is offline" in error
    assert "input/output error" in error
    refused = request(server, b"$JS.API.STREAM.INFO.S")["error"]
    assert refused == {"code": 500, "err_code": 10194, "description": "stream is offline: its files cannot be read"}
    assert _health(server) == (503, "JetStream stream '$G > S' could not be recovered")
    assert _health(server, account="$G", stream="S") == _health(server)
    assert _health(server, **{"js-server-only": "true"}) == (200, "")

    disk.broken = ""
    server = VirtualServer(disk=disk)
    disk.broken = files.list("streams/")[0]
    lost = request(server, b"$JS.API.STREAM.MSG.GET.S", {"seq": 2})["error"]
    assert lost == {"code": 503, "err_code": 10077, "description": "message 2 is lost"}
    assert "error" not in request(server, b"$JS.API.STREAM.MSG.GET.S", {"seq": 5})


def _with_lost_message(**config: object) -> VirtualServer:
    """Return a server with four messages, of which the disk has lost the second after its state was written."""
    disk = MemoryDisk()
    server = VirtualServer(disk=disk)
    request(server, b"$JS.API.STREAM.CREATE.S", {"name": "S", "subjects": ["s"], "allow_direct": True, **config})
    for number in range(4):
        request(server, b"s", f"BODY{number}")
    _write_state(server)
    _lose(server, disk, b"BODY1")
    return server


def _write_state(server: VirtualServer) -> None:
    """Let the stream begin a new file, so that no start reads its messages so far."""
    assert server.broker.jetstream is not None
    log = server.broker.jetstream.streams["$G"].hosts["S"].log
    assert isinstance(log, StreamLog)
    log.checkpoint()
    log.write()


def _lose(server: VirtualServer, disk: MemoryDisk, text: bytes) -> None:
    """Damage the message with that text, and start again."""
    for name in disk.list("streams/$G/S-"):
        disk.replace(name, disk.read(name).replace(text, bytes([text[0] ^ 1]) + text[1:]))
    server.restart()


def _publish(server: VirtualServer, subject: bytes, text: bytes, **asked: str) -> dict[str, object]:
    """Publish with the headers ``Nats-...``, and return the answer."""
    client = server.connect()
    block = headers.build(b"", [(f"Nats-{name.replace('_', '-')}".encode(), asked[name].encode()) for name in asked])
    client.send(b'CONNECT {"verbose":false,"headers":true}\r\nSUB i 1\r\n' + wire.hpub(subject, block, text, b"i"))
    (answer,) = [event for event in ClientParser().feed(client.receive()) if isinstance(event, MsgReceived)]
    found: dict[str, object] = json.loads(answer.payload)
    return found


def _subjects(server: VirtualServer) -> object:
    state = request(server, b"$JS.API.STREAM.INFO.S", {"subjects_filter": ">"})["state"]
    assert isinstance(state, dict)
    return state.get("subjects")


@pytest.mark.req("STR-SEQ-004", "STR-SCH-005")
@pytest.mark.parametrize(
    ("lost", "left"), [(b"SCHEDULE", {"s.from": 1}), (b"SOURCE", {"s.plan": 1, "s.to": 1})], ids=["schedule", "source"]
)
def test_a_schedule_that_needs_a_lost_message_ends_no_server(lost: bytes, left: dict[str, int]) -> None:
    """The operator is told, and the stream goes on without that message."""
    disk = MemoryDisk()
    server = VirtualServer(disk=disk)
    request(server, b"$JS.API.STREAM.CREATE.S", {"name": "S", "subjects": ["s.*"], "allow_msg_schedules": True})
    _publish(server, b"s.from", b"SOURCE")
    _publish(server, b"s.plan", b"SCHEDULE", Schedule="@every 2s", Schedule_Target="s.to", Schedule_Source="s.from")
    _write_state(server)
    _lose(server, disk, lost)

    server.advance(3 * SECOND)

    assert _subjects(server) == left
    assert len([text for text in _errors(server) if "is lost" in text]) == 1


@pytest.mark.req("STR-SEQ-004")
def test_a_server_starts_whose_log_fires_a_schedule_that_is_lost() -> None:
    """What the schedule had made is lost with it, and later messages keep their sequences."""
    disk = MemoryDisk()
    server = VirtualServer(disk=disk)
    request(server, b"$JS.API.STREAM.CREATE.S", {"name": "S", "subjects": ["s.*"], "allow_msg_schedules": True})
    _publish(server, b"s.plan", b"SCHEDULE", Schedule="@every 2s", Schedule_Target="s.to")
    _write_state(server)
    server.advance(3 * SECOND)
    _lose(server, disk, b"SCHEDULE")

    assert _publish(server, b"s.next", b"") == {"stream": "S", "seq": 3}


@pytest.mark.req("STR-SEQ-004", "STR-SCH-008")
def test_a_lost_schedule_can_be_cancelled() -> None:
    """Before the server has noticed the loss, too."""
    disk = MemoryDisk()
    server = VirtualServer(disk=disk)
    request(server, b"$JS.API.STREAM.CREATE.S", {"name": "S", "subjects": ["s.*"], "allow_msg_schedules": True})
    _publish(server, b"s.plan", b"SCHEDULE", Schedule="@every 1h", Schedule_Target="s.to")
    _write_state(server)
    _lose(server, disk, b"SCHEDULE")

    assert _publish(server, b"s.end", b"", Schedule_Next="purge", Scheduler="s.plan") == {"stream": "S", "seq": 2}
    assert _subjects(server) == {"s.end": 1}


@pytest.mark.req("STR-SEQ-004", "STR-CTR-001")
def test_messages_keep_their_sequences_behind_an_increment_of_a_lost_sum() -> None:
    """When the log is read again the increment is refused, and its sequence is not given to the next message."""
    disk = MemoryDisk()
    server = VirtualServer(disk=disk)
    request(server, b"$JS.API.STREAM.CREATE.S", {"name": "S", "subjects": ["s.*"], "allow_msg_counter": True})
    _publish(server, b"s.a", b"", Incr="1", Note="FIRST")
    _write_state(server)
    _publish(server, b"s.a", b"", Incr="1")
    _publish(server, b"s.b", b"", Incr="1")
    _lose(server, disk, b"FIRST")

    last = request(server, b"$JS.API.STREAM.MSG.GET.S", {"last_by_subj": "s.b"})["message"]

    assert isinstance(last, dict)
    assert last["seq"] == 3
    assert any("messages 2 to 2 are lost" in text for text in _errors(server))


@pytest.mark.req("STR-SEQ-004", "CON-POS-009")
def test_a_consumer_counts_right_behind_a_hole_in_the_log() -> None:
    """Wherever that is: a message may be lost, or that it was delivered."""
    disk = MemoryDisk()
    server = VirtualServer(disk=disk)
    request(server, b"$JS.API.STREAM.CREATE.S", {"name": "S", "subjects": ["s"]})
    request(server, b"$JS.API.CONSUMER.CREATE.S.C", {"stream_name": "S", "config": {"durable_name": "C"}})
    for number in range(4):
        request(server, b"s", f"BODY{number}")
    _answers(server, *[(b"$JS.API.CONSUMER.MSG.NEXT.S.C", {"batch": 1})] * 3)
    (name,) = disk.list("streams/")

    for at in range(0, len(disk.read(name)), 7):
        VirtualServer(disk=_flipped(disk, name, at)).broker.check_invariants()


def _flipped(disk: MemoryDisk, name: str, at: int) -> MemoryDisk:
    """Return a copy of a disk on which one bit is another."""
    copy, data = disk.fork(), bytearray(disk.read(name))
    data[at] ^= 1
    copy.replace(name, bytes(data))
    return copy


@pytest.mark.req("STR-SEQ-004", "STR-CTR-004")
def test_a_lost_sum_holds_up_what_is_copied_into_it() -> None:
    """The server goes on, and so does the origin."""
    disk = MemoryDisk()
    server = VirtualServer(disk=disk)
    counter = {"allow_msg_counter": True}
    request(server, b"$JS.API.STREAM.CREATE.O", {"name": "O", "subjects": ["o"], **counter})
    request(server, b"$JS.API.STREAM.CREATE.S", {"name": "S", "sources": [{"name": "O"}], **counter})
    _publish(server, b"o", b"", Incr="1", Note="FIRST")
    server.advance(SECOND)
    _write_state(server)
    _lose(server, disk, b"FIRST")

    for _ in range(2):
        assert "error" not in _publish(server, b"o", b"", Incr="1")
        server.advance(SECOND)

    assert _subjects(server) == {"o": 1}


def _answers(server: VirtualServer, *requests: tuple[bytes, object]) -> bytes:
    client = server.connect()
    client.send(b'CONNECT {"verbose":false,"headers":true}\r\nSUB i 1\r\n')
    client.receive()
    for subject, body in requests:
        client.send(wire.pub(subject, json.dumps(body).encode(), b"i"))
    return client.receive()


@pytest.mark.req("STR-SEQ-004")
@pytest.mark.parametrize("sealed", [False, True])
def test_a_consumer_goes_on_behind_a_lost_message(sealed: bool) -> None:  # noqa: FBT001 - a parameter of the test
    """A pull gets all that can be read, in one batch with exact counts; the operator is told of the rest, once."""
    server = _with_lost_message()
    if sealed:
        _answers(server, (b"$JS.API.STREAM.UPDATE.S", {"name": "S", "subjects": ["s"], "sealed": True}))
    config = {"name": "C", "durable_name": "C", "ack_policy": "explicit"}
    create = (b"$JS.API.CONSUMER.CREATE.S.C", {"stream_name": "S", "config": config})
    answer = _answers(server, create, (b"$JS.API.CONSUMER.MSG.NEXT.S.C", {"batch": 4, "no_wait": True}))

    assert [body in answer for body in (b"BODY0", b"BODY1", b"BODY2", b"BODY3")] == [True, False, True, True]
    assert b'.0 7\r\n"BODY3"' in answer
    assert server.broker.jetstream is not None
    server.broker.jetstream.check_invariants()
    assert len([line for line in server.log if "message 2 is lost" in line.text]) == 1


@pytest.mark.req("STR-MGET-004", "STR-DIR-006")
def test_who_asks_for_a_lost_message_is_told() -> None:
    """Reads of a lost message get an error that says so; a batch of direct reads has the others."""
    answer = _answers(_with_lost_message(), (b"$JS.API.STREAM.MSG.GET.S", {"seq": 2}))
    assert b'{"code":503,"err_code":10077,"description":"message 2 is lost"}' in answer
    assert b"500 Message Lost" in _answers(_with_lost_message(), (b"$JS.API.DIRECT.GET.S", {"seq": 2}))
    batch = _answers(_with_lost_message(), (b"$JS.API.DIRECT.GET.S", {"seq": 1, "batch": 9}))
    assert [body in batch for body in (b"BODY0", b"BODY1", b"BODY2", b"BODY3")] == [True, False, True, True]
    assert b"204 EOB" in batch


@pytest.mark.req("STR-SEQ-004")
def test_a_backup_has_what_can_be_read() -> None:
    """A backup of a stream that has lost a message ends well; the operator is told which one it is without."""
    server = _with_lost_message()
    client = server.connect()
    client.send(b'CONNECT {"verbose":false,"headers":true}\r\nSUB i 1\r\nSUB backup 2\r\n')
    client.send(wire.pub(b"$JS.API.STREAM.SNAPSHOT.S", b'{"deliver_subject":"backup"}', b"i"))
    server.advance(SECOND)
    texts = [line.text for line in server.log]
    assert any("Completed snapshot" in text for text in texts)
    assert len([text for text in texts if "message 2 is lost" in text]) == 1


def test_a_stream_that_nobody_waits_for_is_no_lost_one() -> None:
    """Creating a stream without a reply subject raises no alarm."""
    server = VirtualServer(disk=MemoryDisk())
    server.connect().send(wire.pub(b"$JS.API.STREAM.CREATE.S", b'{"name":"S","subjects":["s"]}'))
    assert request(server, b"$JS.API.STREAM.NAMES")["streams"] == ["S"]
    assert _errors(server) == []


@pytest.mark.req("STR-SEQ-004")
def test_a_bad_sector_at_the_end_of_an_older_file_costs_only_what_is_there() -> None:
    """Whether all files are whole is asked of their last bytes; one that cannot be read is no reason to end there."""
    _, files = _with_segments()
    disk = _BadEnd(files)
    disk.victim, *_ = files.list("streams/")
    server = VirtualServer(disk=disk)
    assert _errors(server) == []
    assert "error" not in request(server, b"$JS.API.STREAM.MSG.GET.S", {"seq": 5})


class _BadEnd(FailingDisk):
    """The last sector of the file ``victim`` is bad."""

    victim = ""

    def read_part(self, name: str, at: int, size: int) -> bytes:
        if name == self.victim and at + size >= len(self.read(name)):
            raise Unreadable(f"read {name}: input/output error")
        return super().read_part(name, at, size)


def _extent(server: VirtualServer) -> tuple[object, object]:
    """Return how many messages the stream has, and which is its last."""
    state = request(server, b"$JS.API.STREAM.INFO.S")["state"]
    assert isinstance(state, dict)
    return state["messages"], state["last_seq"]


@pytest.mark.req("STR-SEQ-004")
def test_behind_an_empty_segment_nothing_is_lost() -> None:
    """Where a full disk left an empty segment, what is stored after the next start is there after another one."""
    server, disk = _with_stream()
    (name,) = disk.list("streams/")
    disk.append(name.replace("1.seg", "2.seg"), b"")
    for messages in (4, 5):
        server.restart()
        request(server, b"s", "m")
        assert _extent(server) == (messages, messages)


@pytest.mark.req("STR-SEQ-004")
def test_a_segment_that_is_newer_than_what_was_synced_costs_nothing() -> None:
    """Where a power failure spares a new segment and not the end of the one before it, all that was synced stays."""
    server, disk = _with_stream()
    (name,) = disk.list("streams/")
    synced = disk.read(name)
    request(server, b"s", "m")
    _log_of(server).checkpoint()
    disk.replace(name, synced)
    server.restart()
    assert _extent(server) == (3, 3)
    assert _errors(server) == []


@pytest.mark.req("STR-MDEL-001")
def test_an_erasure_keeps_the_segments_that_the_newest_checkpoint_needs() -> None:
    """After any write of the erasure, a restart finds the index pages that the checkpoint refers to."""
    for writes in range(8):
        disk = FailingDisk(MemoryDisk(), InterruptedError())
        server = VirtualServer(disk=disk)
        request(server, b"$JS.API.STREAM.CREATE.S", {"name": "S", "subjects": ["s"]})
        request(server, b"s", "m" * 5000)
        for _ in range(2):
            _log_of(server).checkpoint()
        disk.left = writes
        with suppress(InterruptedError):
            request(server, b"$JS.API.STREAM.MSG.DELETE.S", {"seq": 1})
        disk.left = -1
        assert not [text for text in _errors(VirtualServer(disk=disk)) if "index is damaged" in text]
