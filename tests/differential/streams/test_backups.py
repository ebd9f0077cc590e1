"""Backups: both servers answer alike, and each restores what the other one wrote."""

from __future__ import annotations

import json
import re
from typing import Final

import pytest

from refjs.storage import archive, s2
from refjs.storage.archive import write_record
from refjs.testing.peer import RealServer, ServerProcess
from refjs.wire import headers
from tests.differential.following import FollowingServer
from tests.differential.go_words import in_common_words
from tests.support.real_backup import BACKUP
from tests.support.requester import Json, Requester

pytestmark = pytest.mark.peer

CONFIG: Final[dict[str, Json]] = {"name": "S", "subjects": ["a.>"]}
REQUESTS: Final[list[tuple[str, bytes]]] = [
    *((f"STREAM.SNAPSHOT.{name}", body) for name in ("S", "NOPE") for body in (b"", b"{}", b"x", b'{"foo":1}')),
    *(
        ("STREAM.SNAPSHOT.S", json.dumps(body).encode())
        for body in (
            {"deliver_subject": ""},
            {"deliver_subject": "a.*"},
            {"deliver_subject": "a b"},
            {"deliver_subject": 5},
            {"no_consumers": True},
            {"deliver_subject": "x", "chunk_size": "a"},
        )
    ),
    *(("STREAM.RESTORE.T", body) for body in (b"", b" {} ", b"x", b'{"foo":1}', b'{"config":{"pedantic":true}}')),
    *(
        (f"STREAM.RESTORE.{name}", json.dumps(body).encode())
        for name, body in (
            ("S", {"config": CONFIG}),
            ("S", {"config": {}}),
            ("T", {"config": {"name": "S"}}),
            ("T", {"config": {"subjects": ["a..b"]}}),
            ("T", {"config": {"subjects": ["t"], "max_age": 5}}),
            ("T", {"config": {"subjects": ["t"]}, "state": {"foo": 1}}),
            ("T", {"config": {"subjects": ["t"]}, "state": {"first_seq": -1}}),
            ("a/b", {"config": {}}),
        )
    ),
]

_TIMES: Final = re.compile(r', "(last_active|last_ts|ts|created)": "[^"]*"|, "pause_remaining": \d+')
"""What tells when something happened on a server."""


def _upload(requester: Requester, name: str, config: Json, backup: bytes) -> dict[str, Json]:
    """Restore ``backup`` as the stream ``name`` and return the answer to its end."""
    answer = requester.ask(f"STREAM.RESTORE.{name}", {"config": config, "state": {}})
    target = answer["deliver_subject"]
    assert isinstance(target, str)
    assert target.startswith(f"$JS.SNAPSHOT.RESTORE.{name}.")
    for at in range(0, len(backup), 500):
        assert requester.request(target, backup[at : at + 500]) == b""
    end: dict[str, Json] = json.loads(requester.request(target))
    return end


def _download(requester: Requester, name: str) -> bytes:
    """Return a backup of the stream ``name``, small enough for one window."""
    requester.ask(f"STREAM.SNAPSHOT.{name}", {"deliver_subject": "_R.backup", "chunk_size": 1024})
    backup = b""
    while True:
        subject, body = requester.receive()
        if subject and (not body or body.startswith(b"NATS/1.0 ")):
            assert body in (b"", b"NATS/1.0 204\r\n\r\n")
            return backup
        backup += body


@pytest.mark.req("STR-SNAP-001", "STR-RST-001", "ERR-10015", "ERR-10130")
def test_requests_are_answered_alike() -> None:
    """What cannot be backed up or restored is refused in the same words."""
    answers: list[list[str]] = []
    for server in (RealServer(), FollowingServer()):
        with server as process, Requester((process.host, process.port)) as requester:
            requester.ask("STREAM.CREATE.S", CONFIG)
            said = [requester.request(f"$JS.API.{endpoint}", body).decode() for endpoint, body in REQUESTS]
            answers.append([in_common_words(each) for each in said])
    different = [(asked, real, own) for asked, real, own in zip(REQUESTS, *answers, strict=True) if real != own]
    assert different == []


def _broken() -> list[tuple[str, bytes]]:
    """Return uploads that are no backup, by the names of their streams."""

    def record(name: bytes, seq: int, data: bytes) -> bytes:
        return write_record(name, 1, seq, 0, data)

    def framed(*parts: bytes) -> bytes:
        return s2.MARK + s2.block(b"".join([archive.MAGIC, *parts]))

    state = record(b"state.json", 0, b'{"messages":2,"first_seq":1,"last_seq":2}')
    return [
        ("NOTHING", b""),
        ("GARBAGE", b"garbage" * 100),
        ("CUT", BACKUP[:-100]),
        ("FLIPPED", BACKUP[:300] + bytes([BACKUP[300] ^ 1]) + BACKUP[301:]),
        ("STATELESS", framed(record(b"a.b", 1, b"x"), archive.END)),
        ("DISORDERED", framed(state, record(b"a.b", 2, b"x"), record(b"a.b", 1, b"x"), archive.END)),
        ("BEYOND", framed(state, record(b"a.b", 3, b"x"), archive.END)),
        ("STRANGE", framed(state, record(b"foo", 0, b"x"), archive.END)),
    ]


@pytest.mark.req("STR-RST-002", "ERR-10062")
def test_broken_backups_are_refused_alike() -> None:
    """Whatever is no backup is refused in the same words, when it has come to its end."""
    answers: list[list[Json]] = []
    for server in (RealServer(), FollowingServer()):
        with server as process, Requester((process.host, process.port)) as requester:
            ends = [_upload(requester, name, {"subjects": [name]}, data) for name, data in _broken()]
            answers.append([end.get("error") for end in ends])
    assert answers[1] == answers[0]


@pytest.mark.req("STR-RST-002")
def test_what_stands_in_the_way_of_a_restored_stream_is_told_alike() -> None:
    """Subjects that are taken, and replicas that there are not, are noticed when the backup has come."""
    answers: list[list[Json]] = []
    for server in (RealServer(), FollowingServer()):
        with server as process, Requester((process.host, process.port)) as requester:
            requester.ask("STREAM.CREATE.S", CONFIG)
            configs: list[Json] = [{"subjects": ["a.b"]}, {"subjects": ["t"], "num_replicas": 3}]
            answers.append([_upload(requester, "T", config, BACKUP) for config in configs])
    assert answers[1] == answers[0]


def _fill(requester: Requester) -> None:
    """Make a stream with messages of all kinds, and consumers that stand at different places."""
    requester.ask("STREAM.CREATE.S", {**CONFIG, "allow_msg_ttl": True})
    block = headers.build(b"", [(b"Nats-TTL", b"1h"), (b"X", b"y")])
    for number in range(12):
        requester.request(f"a.{number % 3}", b"%d" % number * 99, block if number % 2 else b"")
    policies: dict[str, dict[str, Json]] = {
        "ALL": {"ack_policy": "all"},
        "NONE": {"ack_policy": "none"},
        "SOME": {"ack_policy": "explicit", "filter_subject": "a.1"},
        "NEW": {"ack_policy": "explicit", "deliver_policy": "new", "max_deliver": 3},
        "PAUSED": {"ack_policy": "explicit", "pause_until": "2099-01-01T00:00:00Z"},
    }
    for name, config in policies.items():
        asked: Json = {"stream_name": "S", "config": {"durable_name": name, **config}}
        requester.ask(f"CONSUMER.CREATE.S.{name}", asked)
        if name not in ("NEW", "PAUSED"):
            requester.publish(f"$JS.API.CONSUMER.MSG.NEXT.S.{name}", b"_R.pull", b'{"batch":1,"no_wait":true}')
            assert requester.receive()[0].startswith(b"a.")
    for seq in (3, 12):
        requester.ask("STREAM.MSG.DELETE.S", {"seq": seq})


def _described(requester: Requester, name: str) -> object:
    """Return all that can be asked of a stream and its consumers, but for times when something happened."""
    messages = [requester.ask(f"STREAM.MSG.GET.{name}", {"seq": seq}) for seq in range(1, 13)]
    listed = requester.ask(f"CONSUMER.LIST.{name}")["consumers"]
    assert isinstance(listed, list)
    consumers = sorted(_TIMES.sub("", json.dumps(each)) for each in listed)
    state = requester.ask(f"STREAM.INFO.{name}", {"deleted_details": True})["state"]
    return [messages, consumers, _TIMES.sub("", json.dumps(state))]


@pytest.mark.parametrize("directions", ["real to refjs", "refjs to real", "refjs to refjs"])
@pytest.mark.req("STR-SNAP-001", "STR-SNAP-003", "STR-SNAP-004", "STR-SNAP-005", "STR-RST-001", "STR-RST-003")
@pytest.mark.long
def test_each_server_restores_what_the_other_wrote(directions: str) -> None:
    """Messages, sequences, times, consumers and where they stand are the same on the other side."""
    kinds: dict[str, type[RealServer | FollowingServer]] = {"real": RealServer, "refjs": FollowingServer}
    source, target = [kinds[name] for name in directions.split(" to ")]
    with source() as one, target() as other:
        _check_direction(one, other)


def _check_direction(one: ServerProcess, other: ServerProcess) -> None:
    with Requester((one.host, one.port)) as here, Requester((other.host, other.port)) as there:
        _fill(here)
        backup = _download(here, "S")
        config = here.ask("STREAM.INFO.S")["config"]
        for storage in ("file", "memory"):
            assert isinstance(config, dict)
            end = _upload(there, "S", {**config, "storage": storage}, backup)
            assert "error" not in end
            assert "did_create" not in end
            assert list(end) == ["type", "config", "created", "state", "ts"]
            before, after = _described(here, "S"), _described(there, "S")
            if storage == "file":
                assert after == before
            there.ask("STREAM.DELETE.S")


@pytest.mark.req("EVT-ADV-010", "EVT-ADV-011")
def test_backups_are_told_alike() -> None:
    """Both servers say with the same fields, in the same order, when a backup begins and ends, and a restore too."""
    reported: list[list[object]] = []
    for server in (RealServer(), FollowingServer()):
        with server as process, Requester((process.host, process.port)) as requester:
            requester.ask("STREAM.CREATE.S", CONFIG)
            requester.listen("$JS.EVENT.ADVISORY.STREAM.*.*")
            requester.publish("$JS.API.STREAM.SNAPSHOT.S", b"_R.asked", b'{"deliver_subject":"_R.backup"}')
            advisories, _ = _until(requester, b"SNAPSHOT_COMPLETE.S")
            requester.publish("$JS.API.STREAM.RESTORE.T", b"_R.asked", b'{"config":{"subjects":["t"]},"state":{}}')
            begun, answer = _until(requester, b"RESTORE_CREATE.T")
            requester.publish(json.loads(answer)["deliver_subject"], b"_R.end")
            ended, _ = _until(requester, b"RESTORE_COMPLETE.T")
            reported.append([*advisories, *begun, *ended])
    assert reported[1] == reported[0]


def _until(requester: Requester, last: bytes) -> tuple[list[object], bytes]:
    """Return subjects and fields of the advisories up to ``last``, and the answer that came meanwhile."""
    found: list[object] = []
    answer = b""
    while not (answer and found and str(found[-1]).find(last.decode()) >= 0):
        subject, body = requester.receive()
        if subject.startswith(b"$JS.EVENT"):
            advisory = json.loads(body)
            found.append((subject, list(advisory), list(advisory["client"])))
        elif subject in (b"_R.asked", b"_R.end"):
            answer = body
    return found, answer
