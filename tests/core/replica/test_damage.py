"""A standalone server with damaged logs reports the loss and keeps answering requests."""

import json
from contextlib import suppress

import pytest

from refjs.core.replica.stream_log import StreamLog
from refjs.core.storage.disk import Unreadable
from refjs.core.storage.memory import MemoryDisk
from refjs.core.types.log_line import Level
from refjs.core.types.units import SECOND
from refjs.core.wire import client as wire
from refjs.core.wire import headers
from refjs.core.wire.client import ClientParser, MsgReceived
from refjs.testing.virtual import VirtualServer
from tests.core.replica.api_requests import request
from tests.support.failing_disk import FailingDisk

META = "meta.d/log"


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
def test_corrupt_restore_marker_deletes_no_stream(note: bytes) -> None:
    """At startup, a server removes the remains of an interrupted restore, and nothing else."""
    server, disk = _with_stream()
    disk.replace("unborn/7N8aQ2xx", note)
    server.restart()
    server.restart()  # data that was deleted from the disk may still have been in memory

    assert request(server, b"$JS.API.STREAM.INFO.S")["state"]["messages"] == 3  # type: ignore[index] # JSON
    assert disk.list("unborn/") == []


@pytest.mark.req("STR-API-001")
@pytest.mark.parametrize("endpoint", [b"INFO", b"STREAM.NAMES", b"STREAM.INFO.S", b"CONSUMER.NAMES.S"])
def test_requests_are_served_after_the_metadata_was_damaged(endpoint: bytes) -> None:
    """A server with corrupt metadata serves every request, and logs which file was corrupt."""
    server, disk = _with_stream()
    _flip(disk, META)
    server.restart()

    assert "error" not in request(server, b"$JS.API." + endpoint)
    assert any(line.level is Level.WARN and META in line.text for line in server.log)


@pytest.mark.req("STR-SEQ-004")
@pytest.mark.parametrize("damaged", [b'"m"', b"\xa5"], ids=["in the message", "in the mark that ends it"])
def test_stream_with_a_corrupt_record_serves_its_other_messages(damaged: bytes) -> None:
    """A stream with a partly corrupt log serves the rest, and the server logs what was lost and in which file."""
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
    server.connect().send(b"PING\r\n")  # causes a turn, at the end of which log lines are written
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
def test_missing_or_truncated_segment_is_logged_once_at_startup(last: bytes, lost: str) -> None:
    """A missing or truncated segment is logged once, before any request, and the stream continues without it."""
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
    """Return a server with four messages in the oldest of three segments, and one message after them."""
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


def test_stream_without_files_starts_empty_and_is_logged() -> None:
    """A stream whose directory is missing starts empty and is logged. A deleted stream is not logged."""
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
def test_unreadable_sector_takes_a_stream_offline_or_fails_a_get() -> None:
    """A bad sector read at startup takes only that stream offline. One found later loses no message."""
    _, files = _with_segments()
    disk = FailingDisk(files)
    disk.broken = files.list("streams/")[-1]
    server = VirtualServer(disk=disk)
    (error,) = _errors(server)
    assert "'$G > S' cannot be read, and waits for the disk" in error
    assert "input/output error" in error
    refused = request(server, b"$JS.API.STREAM.INFO.S")["error"]
    assert refused == {"code": 500, "err_code": 10194, "description": "stream is offline: its files cannot be read"}
    assert _health(server) == (503, error)
    assert _health(server, account="$G", stream="S") == _health(server)
    assert _health(server, **{"js-server-only": "true"}) == (200, "")

    disk.broken = ""
    server = VirtualServer(disk=disk)
    disk.broken = files.list("streams/")[0]
    failed = request(server, b"$JS.API.STREAM.MSG.GET.S", {"seq": 2})["error"]
    assert failed == {"code": 503, "err_code": 10077, "description": "the disk cannot read the message"}
    assert "error" not in request(server, b"$JS.API.STREAM.MSG.GET.S", {"seq": 5})
    disk.broken = ""
    assert "error" not in request(server, b"$JS.API.STREAM.MSG.GET.S", {"seq": 2})


def _with_lost_message(**config: object) -> VirtualServer:
    """Return a server with four messages, of which the second was corrupted after a checkpoint."""
    disk = MemoryDisk()
    server = VirtualServer(disk=disk)
    request(server, b"$JS.API.STREAM.CREATE.S", {"name": "S", "subjects": ["s"], "allow_direct": True, **config})
    for number in range(4):
        request(server, b"s", f"BODY{number}")
    _write_state(server)
    _lose(server, disk, b"BODY1")
    return server


def _write_state(server: VirtualServer) -> None:
    """Start a new stream file, so that a restart does not read the existing messages."""
    assert server.broker.jetstream is not None
    log = server.broker.jetstream.streams["$G"].hosts["S"].log
    assert isinstance(log, StreamLog)
    log.checkpoint()
    log.write()


def _lose(server: VirtualServer, disk: MemoryDisk, text: bytes) -> None:
    """Corrupt the message that contains ``text``, and restart the server."""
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
def test_schedule_that_needs_a_lost_message_does_not_crash_the_server(lost: bytes, left: dict[str, int]) -> None:
    """The loss is logged, and the stream continues without that message."""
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
def test_replay_of_a_lost_schedule_keeps_later_sequences() -> None:
    """The messages that the schedule produced are lost with it, and later messages keep their sequences."""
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
    """This works even before the server has noticed the loss."""
    disk = MemoryDisk()
    server = VirtualServer(disk=disk)
    request(server, b"$JS.API.STREAM.CREATE.S", {"name": "S", "subjects": ["s.*"], "allow_msg_schedules": True})
    _publish(server, b"s.plan", b"SCHEDULE", Schedule="@every 1h", Schedule_Target="s.to")
    _write_state(server)
    _lose(server, disk, b"SCHEDULE")

    assert _publish(server, b"s.end", b"", Schedule_Next="purge", Scheduler="s.plan") == {"stream": "S", "seq": 2}
    assert _subjects(server) == {"s.end": 1}


@pytest.mark.req("STR-SEQ-004", "STR-CTR-001")
@pytest.mark.parametrize("later", [0, 1], ids=["last entry", "earlier entry"])
def test_replayed_increment_of_a_lost_total_is_lost_instead_of_changed(later: int) -> None:
    """The loss is logged only once, and the counter refuses increments until both lost totals are deleted."""
    server, disk = _with_counter()
    _publish(server, b"s.a", b"", Incr="4")
    for _ in range(later):
        _publish(server, b"s.b", b"", Incr="1")
    _lose(server, disk, b"SECOND")
    (line,) = _errors(server)
    server.restart()

    assert f"messages {'3 to 4' if later else '3'} are lost, because they depend on damaged data" in line
    assert _errors(server) == [line]
    for seq in (2, 3 + later):
        assert "error" in _publish(server, b"s.a", b"", Incr="8")
        request(server, b"$JS.API.STREAM.MSG.DELETE.S", {"seq": seq, "no_erase": True})
    assert _publish(server, b"s.a", b"", Incr="8") == {"stream": "S", "seq": 4 + later, "val": "9"}


@pytest.mark.req("STR-SEQ-004", "STR-CTR-002")
@pytest.mark.parametrize("is_last", [True, False], ids=["last entry", "earlier entry"])
def test_increment_refused_for_a_lost_total_stays_refused_after_a_restart(*, is_last: bool) -> None:
    """The server removes the unreadable total, and the refused increment uses no sequence."""
    server, disk = _with_counter()
    _lose(server, disk, b"SECOND")
    assert "error" in _publish(server, b"s.a", b"", Incr="4")
    if is_last:
        server.restart()
    _publish(server, b"s.b", b"", Incr="1")
    server.restart()

    assert _subjects(server) == {"s.a": 1, "s.b": 1}
    assert _extent(server) == (2, 3)


@pytest.mark.req("STR-CTR-006")
@pytest.mark.parametrize("loss", ["read by an increment", "read by a consumer", "its file", "after the checkpoint"])
@pytest.mark.parametrize(
    ("remedy", "body", "total"),
    [(b"MSG.DELETE", {"seq": 2}, "5"), (b"MSG.DELETE", {"seq": 2, "no_erase": True}, "5"), (b"PURGE", {}, "4")],
)
def test_counter_that_lost_its_total_refuses_increments_until_the_loss_is_accepted(
    loss: str, remedy: bytes, body: dict[str, object], total: str
) -> None:
    """No increment, batch, get, backup or restart lets the counter continue from an older total."""
    disk = MemoryDisk()
    server = VirtualServer(disk=disk)
    config = {"name": "S", "subjects": ["s.*"], "allow_msg_counter": True, "allow_atomic": True, "deny_delete": True}
    request(server, b"$JS.API.STREAM.CREATE.S", config | {"allow_direct": True})
    _publish(server, b"s.a", b"", Incr="1")
    _write_state(server)
    _publish(server, b"s.a", b"", Incr="2", Note="SECOND")
    if loss == "after the checkpoint":
        request(server, b"$JS.API.STREAM.PURGE.S", {"filter": "s.none"})  # The damage is not at the end of the log.
    else:
        _write_state(server)
        _write_state(server)
    if loss == "its file":
        for name in [name for name in disk.list("streams/") if b"SECOND" in disk.read(name)]:
            disk.replace(name, b"")
    _lose(server, disk, b"SECOND")
    if loss == "read by a consumer":
        request(server, b"$JS.API.CONSUMER.CREATE.S.C", {"stream_name": "S", "config": {"durable_name": "C"}})
        _answers(server, (b"$JS.API.CONSUMER.MSG.NEXT.S.C", {"batch": 2, "no_wait": True}))
    for batch in ({}, {}, {"Batch_Id": "b", "Batch_Sequence": "1", "Batch_Commit": "1"}):
        assert "delete message 2 to continue" in str(_publish(server, b"s.a", b"", Incr="4", **batch).get("error"))
        assert 2 in request(server, b"$JS.API.STREAM.INFO.S")["state"]["lost"]["msgs"]
        for subject in ("s.a", "s.*", ">"):
            assert "error" in request(server, b"$JS.API.STREAM.MSG.GET.S", {"last_by_subj": subject})
            for asked in ({"last_by_subj": subject}, {"multi_last": [subject]}):
                assert b"NATS/1.0 500 Message Lost" in _answers(server, (b"$JS.API.DIRECT.GET.S", asked))
        assert b'"val":"1"' in _answers(server, (b"$JS.API.DIRECT.GET.S", {"multi_last": ["s.*"], "up_to_seq": 1}))
        assert "delete message 2" in str(request(server, b"$JS.API.STREAM.SNAPSHOT.S", {"deliver_subject": "d"}))
        server.restart()

    assert request(server, b"$JS.API.STREAM.%b.S" % remedy, body)["success"]
    server.restart()
    assert _publish(server, b"s.a", b"", Incr="4")["val"] == total
    assert "message" in request(server, b"$JS.API.STREAM.MSG.GET.S", {"last_by_subj": "s.a"})
    assert "error" not in request(server, b"$JS.API.STREAM.SNAPSHOT.S", {"deliver_subject": "d"})


@pytest.mark.req("STR-CTR-006")
def test_multi_last_that_finds_a_counter_total_damaged_fails() -> None:
    """A result without the subject would show the counter as zero."""
    server, disk = _with_counter()
    _lose(server, disk, b"SECOND")

    assert b"NATS/1.0 500 Message Lost" in _answers(server, (b"$JS.API.DIRECT.GET.S", {"multi_last": ["s.*"]}))


@pytest.mark.req("STR-CTR-006")
def test_backup_that_finds_a_counter_total_damaged_fails() -> None:
    """A restored counter would continue from the older total."""
    server, disk = _with_counter()
    _lose(server, disk, b"SECOND")
    client = server.connect()
    client.send(b'CONNECT {"verbose":false,"headers":true}\r\nSUB d 1\r\n')
    client.send(wire.pub(b"$JS.API.STREAM.SNAPSHOT.S", b'{"deliver_subject":"d"}', b"i"))
    server.advance(SECOND)

    (end,) = [event for event in ClientParser().feed(client.receive()) if isinstance(event, MsgReceived)]
    assert end.headers.startswith(b"NATS/1.0 500 message counter is broken")


@pytest.mark.req("STR-CTR-006")
def test_lost_total_blocks_only_its_own_counter_until_its_subject_is_purged() -> None:
    """A purge that keeps a message, or that has another subject, does not start the counter again."""
    server, disk = _with_counter()
    _lose(server, disk, b"SECOND")
    for purge in ({"filter": "s.b"}, {"filter": "s.a", "keep": 1}, {"filter": "s.a", "seq": 2}, {"filter": "s.*"}):
        assert "error" in _publish(server, b"s.a", b"", Incr="4")
        assert "val" in _publish(server, b"s.b", b"", Incr="1")
        for subject in ("s.b", "s.*"):
            assert "message" in request(server, b"$JS.API.STREAM.MSG.GET.S", {"last_by_subj": subject})
        request(server, b"$JS.API.STREAM.PURGE.S", purge)

    assert _publish(server, b"s.a", b"", Incr="4")["val"] == "4"


def _with_counter() -> tuple[VirtualServer, MemoryDisk]:
    """Return a server with the totals 1 and 3 on ``s.a``, which precede its newest checkpoint."""
    disk = MemoryDisk()
    server = VirtualServer(disk=disk)
    config = {"name": "S", "subjects": ["s.*"], "allow_msg_counter": True, "allow_direct": True}
    request(server, b"$JS.API.STREAM.CREATE.S", config)
    _publish(server, b"s.a", b"", Incr="1")
    _publish(server, b"s.a", b"", Incr="2", Note="SECOND")
    _write_state(server)
    return server, disk


@pytest.mark.req("STR-SEQ-004", "CON-POS-009")
def test_consumer_invariants_hold_after_a_bit_flip_in_the_log() -> None:
    """Depending on where the damage is, a message or the record of its delivery may be lost."""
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
    """Return a copy of a disk with one bit flipped."""
    copy, data = disk.fork(), bytearray(disk.read(name))
    data[at] ^= 1
    copy.replace(name, bytes(data))
    return copy


@pytest.mark.req("STR-SEQ-004", "STR-CTR-004")
def test_lost_counter_blocks_sourcing_without_stopping_the_server() -> None:
    """The server keeps running, and the origin stream keeps accepting increments."""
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
def test_consumer_skips_a_lost_message(sealed: bool) -> None:  # noqa: FBT001 - a parameter of the test
    """A pull gets all readable messages in one batch with exact counts, and the loss is logged once."""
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
def test_reading_a_lost_message_returns_an_error() -> None:
    """A read of a lost message gets an error that says so, and a batched direct get returns the others."""
    answer = _answers(_with_lost_message(), (b"$JS.API.STREAM.MSG.GET.S", {"seq": 2}))
    assert b'{"code":503,"err_code":10077,"description":"message 2 is lost"}' in answer
    assert b"500 Message Lost" in _answers(_with_lost_message(), (b"$JS.API.DIRECT.GET.S", {"seq": 2}))
    batch = _answers(_with_lost_message(), (b"$JS.API.DIRECT.GET.S", {"seq": 1, "batch": 9}))
    assert [body in batch for body in (b"BODY0", b"BODY1", b"BODY2", b"BODY3")] == [True, False, True, True]
    assert b"204 EOB" in batch


@pytest.mark.req("STR-SEQ-004")
def test_backup_completes_without_a_lost_message() -> None:
    """A backup of a stream with a lost message succeeds, and the log names the omitted message."""
    server = _with_lost_message()
    client = server.connect()
    client.send(b'CONNECT {"verbose":false,"headers":true}\r\nSUB i 1\r\nSUB backup 2\r\n')
    client.send(wire.pub(b"$JS.API.STREAM.SNAPSHOT.S", b'{"deliver_subject":"backup"}', b"i"))
    server.advance(SECOND)
    texts = [line.text for line in server.log]
    assert any("Completed snapshot" in text for text in texts)
    assert len([text for text in texts if "message 2 is lost" in text]) == 1


def test_create_without_a_reply_subject_logs_no_missing_files() -> None:
    """Creating a stream without a reply subject logs no error."""
    server = VirtualServer(disk=MemoryDisk())
    server.connect().send(wire.pub(b"$JS.API.STREAM.CREATE.S", b'{"name":"S","subjects":["s"]}'))
    assert request(server, b"$JS.API.STREAM.NAMES")["streams"] == ["S"]
    assert _errors(server) == []


@pytest.mark.req("STR-SEQ-004")
def test_bad_last_sector_of_an_old_file_does_not_affect_startup() -> None:
    """Startup reads the last bytes of each file to check that it is complete, and continues if they are unreadable."""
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
    """Return the stream's message count and last sequence."""
    state = request(server, b"$JS.API.STREAM.INFO.S")["state"]
    assert isinstance(state, dict)
    return state["messages"], state["last_seq"]


@pytest.mark.req("STR-SEQ-004")
def test_messages_stored_after_an_empty_segment_survive_a_restart() -> None:
    """If a full disk left an empty segment, messages stored after the next start survive another restart."""
    server, disk = _with_stream()
    (name,) = disk.list("streams/")
    disk.append(name.replace("1.seg", "2.seg"), b"")
    for messages in (4, 5):
        server.restart()
        request(server, b"s", "m")
        assert _extent(server) == (messages, messages)


@pytest.mark.req("STR-SEQ-004")
def test_new_segment_after_an_unsynced_tail_loses_no_synced_message() -> None:
    """If a power failure keeps a new segment but not the end of the previous one, all synced messages remain."""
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
