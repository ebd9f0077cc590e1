"""Backups: both servers give the same responses, and each restores the other's backups."""

import json
import re
from itertools import product
from typing import Final

import pytest

from refjs.core.storage import archive, s2
from refjs.core.storage.archive import encode_record
from refjs.core.wire import headers
from refjs.testing.peer import RealServer, ServerProcess
from tests.differential.following import FollowingServer
from tests.differential.go_words import in_common_words
from tests.support.backups import download, upload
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
"""Matches the fields that depend on the time."""


@pytest.mark.req("STR-SNAP-001", "STR-RST-001", "ERR-10015", "ERR-10130")
def test_invalid_backup_and_restore_requests_get_the_same_errors() -> None:
    """An impossible backup or restore is rejected with the same message on both servers."""
    answers: list[list[str]] = []
    for server in (RealServer(), FollowingServer()):
        with server as process, Requester((process.host, process.port)) as requester:
            requester.ask("STREAM.CREATE.S", CONFIG)
            said = [requester.request(f"$JS.API.{endpoint}", body).decode() for endpoint, body in REQUESTS]
            answers.append([in_common_words(each) for each in said])
    different = [(asked, real, own) for asked, real, own in zip(REQUESTS, *answers, strict=True) if real != own]
    assert different == []


def _broken() -> list[tuple[str, bytes]]:
    """Return invalid backups, each with the name of its stream."""

    def record(name: bytes, seq: int, data: bytes) -> bytes:
        return encode_record(name, 1, seq, 0, data)

    def framed(*parts: bytes) -> bytes:
        return s2.MARK + s2.encode_uncompressed_frame(b"".join([archive.MAGIC, *parts]))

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
def test_corrupt_backups_get_the_same_errors() -> None:
    """An invalid backup is rejected with the same message after its last chunk."""
    answers: list[list[Json]] = []
    for server in (RealServer(), FollowingServer()):
        with server as process, Requester((process.host, process.port)) as requester:
            ends = [upload(requester, name, {"subjects": [name]}, data) for name, data in _broken()]
            answers.append([end.get("error") for end in ends])
    assert answers[1] == answers[0]


@pytest.mark.req("STR-RST-002")
def test_conflicting_restore_config_gets_the_same_errors() -> None:
    """Overlapping subjects and too many replicas are detected after the backup has been uploaded."""
    answers: list[list[Json]] = []
    for server in (RealServer(), FollowingServer()):
        with server as process, Requester((process.host, process.port)) as requester:
            requester.ask("STREAM.CREATE.S", CONFIG)
            configs: list[Json] = [{"subjects": ["a.b"]}, {"subjects": ["t"], "num_replicas": 3}]
            answers.append([upload(requester, "T", config, BACKUP) for config in configs])
    assert answers[1] == answers[0]


def _observe_restored_metadata(requester: Requester, config: dict[str, Json]) -> list[Json]:
    """Restore a stream, create it again and update it. Return the metadata or the error after each request."""
    name = str(config["name"])
    responses: list[Json] = [upload(requester, name, config, BACKUP)]
    for endpoint in ("INFO", "CREATE", "UPDATE"):
        responses.append(requester.ask(f"STREAM.{endpoint}.{name}", {} if endpoint == "INFO" else config))
        responses += requester.ask("STREAM.LIST", {"subject": name})["streams"]
    return [each.get("error") or each["config"].get("metadata") for each in responses]


@pytest.mark.req("STR-CFG-037", "STR-CRT-003")
def test_restore_keeps_the_same_metadata() -> None:
    """The configurations have every combination of a client's key and the keys that the server sets."""
    choices = {"k": ["v"], "_nats.req.level": ["0", "2", ""], "_nats.ver": ["x"], "_nats.level": ["1"]}
    configs: list[dict[str, Json]] = []
    for allows_ttl, *values in product((False, True), *([None, *each] for each in choices.values())):
        metadata = {key: value for key, value in zip(choices, values, strict=True) if value is not None}
        config: dict[str, Json] = {"name": f"S{len(configs)}", "allow_msg_ttl": allows_ttl}
        configs.append({**config, "metadata": metadata} if metadata else config)
    answers: list[dict[str, Json]] = []
    for server in (RealServer(), FollowingServer()):
        with server as process, Requester((process.host, process.port)) as requester:
            answers.append({str(each): _observe_restored_metadata(requester, each) for each in configs})
    assert answers[1] == answers[0]


def _fill(requester: Requester) -> None:
    """Create a stream with all kinds of messages, and consumers at different positions."""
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
    """Return the full state of a stream and its consumers, without activity timestamps."""
    messages = [requester.ask(f"STREAM.MSG.GET.{name}", {"seq": seq}) for seq in range(1, 13)]
    listed = requester.ask(f"CONSUMER.LIST.{name}")["consumers"]
    assert isinstance(listed, list)
    consumers = sorted(_TIMES.sub("", json.dumps(each)) for each in listed)
    state = requester.ask(f"STREAM.INFO.{name}", {"deleted_details": True})["state"]
    return [messages, consumers, _TIMES.sub("", json.dumps(state))]


@pytest.mark.parametrize("directions", ["real to refjs", "refjs to real", "refjs to refjs"])
@pytest.mark.req("STR-SNAP-001", "STR-SNAP-003", "STR-SNAP-004", "STR-SNAP-005", "STR-RST-001", "STR-RST-003")
@pytest.mark.long
def test_each_server_restores_the_others_backup(directions: str) -> None:
    """Messages, sequences, timestamps, consumers and their positions are the same after the restore."""
    kinds: dict[str, type[RealServer | FollowingServer]] = {"real": RealServer, "refjs": FollowingServer}
    source, target = [kinds[name] for name in directions.split(" to ")]
    with source() as one, target() as other:
        _check_direction(one, other)


def _check_direction(one: ServerProcess, other: ServerProcess) -> None:
    with Requester((one.host, one.port)) as here, Requester((other.host, other.port)) as there:
        _fill(here)
        backup = download(here, "S")
        config = here.ask("STREAM.INFO.S")["config"]
        for storage in ("file", "memory"):
            assert isinstance(config, dict)
            end = upload(there, "S", {**config, "storage": storage}, backup)
            assert "error" not in end
            assert "did_create" not in end
            assert list(end) == ["type", "config", "created", "state", "ts"]
            before, after = _described(here, "S"), _described(there, "S")
            if storage == "file":
                assert after == before
            there.ask("STREAM.DELETE.S")


@pytest.mark.req("EVT-ADV-010", "EVT-ADV-011")
def test_backup_and_restore_advisories_match_nats_server() -> None:
    """The advisories for the start and end of a backup or restore have the same fields in the same order."""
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
    """Return the subjects and fields of the advisories up to ``last``, and the response that arrived meanwhile."""
    found: list[object] = []
    answer = b""
    while not (answer and found and str(found[-1]).find(last.decode()) >= 0):
        subject, body = requester.receive()
        # nats-server sends the advisory of the stream's creation after its response, so a new listener may get it.
        if subject.startswith(b"$JS.EVENT") and not subject.endswith(b".CREATED.S"):
            advisory = json.loads(body)
            found.append((subject, list(advisory), list(advisory["client"])))
        elif subject in (b"_R.asked", b"_R.end"):
            answer = body
    return found, answer
