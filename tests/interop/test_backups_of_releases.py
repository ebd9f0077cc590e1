"""The backups that each release of nats-server makes of generated streams restore with equal contents.

``BACKUP_SEED=7 BACKUP_TRACES=200 pytest -m interop tests/interop/test_backups_of_releases.py`` tries other streams.
"""

import json
import os
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import batched, count, islice
from random import Random
from typing import Any, Final

import pytest

from refjs.conform.connections.link import SocketLink
from refjs.conform.generator.draft import Option
from refjs.conform.generator.generate import CONSUMERS, OPERATIONS, generate_trace
from refjs.conform.traces.play import play
from refjs.conform.traces.player import Player
from refjs.core.storage.archive import CONSUMERS as CONSUMER_RECORDS
from refjs.core.storage.archive import ArchiveReader
from refjs.core.types.release_behaviour import profile
from refjs.core.wire import headers
from refjs.testing.peer import RealServer, RefjsServer, ServerProcess
from tests.support.backups import decode_s2, download, upload
from tests.support.earlier_servers import BACKUP_RELEASES, find_release
from tests.support.requester import Requester

pytestmark = [pytest.mark.interop, pytest.mark.peer("2.15.4")]

type Facts = dict[str, Any]

_SEED: Final = int(os.environ.get("BACKUP_SEED", "1"))
_TRACES: Final = int(os.environ.get("BACKUP_TRACES", "16"))
_TRACE_MS_MAX: Final = 1500
_AT_REST: Final = {
    **CONSUMERS,
    Option.FILE: True,
    **dict.fromkeys((Option.TIME, Option.BACKUP, Option.LARGE), False),
    # Boundary values and invalid reads crash some earlier releases.
    **dict.fromkeys((Option.BOUNDARIES, *(each.feature_name for each in OPERATIONS if each.reads)), False),
}
_ENCRYPTED: Final = 'jetstream { key: "0123456789abcdef0123456789abcdef" }'
_CHURNED: Final[dict[str, Facts]] = {
    "HISTORY": {"max_msgs_per_subject": 2, "compression": "s2"},
    "LIMITED": {"max_msgs": 150, "first_seq": 4000},
    "QUEUE": {"retention": "workqueue"},
}
_PROGRESS: Final = ("config", "delivered", "ack_floor", "num_pending", "num_ack_pending", "num_redelivered")


@contextmanager
def _play_traces(release: str, config: str) -> Iterator[ServerProcess]:
    """Yield a server that has played generated traces. If the traces crash the release, try the next ones."""
    drawn = (generate_trace(_SEED, number, _AT_REST, profile(release)).trace for number in count())
    for traces in islice(batched((each for each in drawn if each.end < _TRACE_MS_MAX), _TRACES, strict=True), 8):
        with RealServer(binary=find_release(release), config=config) as server:
            play(SocketLink(server.url), traces, [f"T{number}" for number in range(_TRACES)])
            if "panic:" not in server.log:
                yield server
                return
    pytest.fail(f"nats-server {release} crashed with every batch of traces")


def _churn(client: Requester, name: str, chance: Random) -> None:
    """Fill a stream that is too long for a trace. Its low ``max_bytes`` gives it many small blocks."""
    config = {"name": name, "subjects": [f"{name}.*"], "max_bytes": 120_000, "allow_rollup_hdrs": True}
    assert "error" not in client.ask(f"STREAM.CREATE.{name}", config | _CHURNED[name])
    consumer = "Ω" + "c" * 120  # This name needs an extended tar header.
    settings: Facts = {"durable_name": consumer, "ack_policy": "explicit", "ack_wait": 3600 * 10**9, "max_deliver": 3}
    assert "error" not in client.ask(f"CONSUMER.CREATE.{name}.{consumer}", {"stream_name": name, "config": settings})
    for _ in range(500):
        subject = f"{name}.{chance.randrange(40)}"
        fields = chance.choices([[], [(b"X", b"y")], [(b"Nats-Rollup", b"sub")]], (20, 10, 1))[0]
        body = chance.randbytes(chance.randrange(9)) * 90
        last = json.loads(client.request(subject, body, headers.build(b"", fields) if fields else b""))["seq"]
        action = chance.randrange(30)
        if action < 2:
            erases = action == 0 and "compression" not in _CHURNED[name]  # 2.10 would corrupt a compressed block.
            client.ask(
                f"STREAM.MSG.DELETE.{name}", {"seq": max(last - chance.randrange(90), 1), "no_erase": not erases}
            )
        elif action == 2:
            client.ask(f"STREAM.PURGE.{name}", {"filter": subject})
        elif action < 12 and (reply := client.pull(name, consumer)) and action < 10:
            client.request(reply, b"+ACK" if action < 7 else b"-NAK")


def _drop_server_metadata(config: Facts) -> None:
    """Remove the keys in which a server notes its own version and API level."""
    config["metadata"] = {key: value for key, value in config.get("metadata", {}).items() if key[:6] != "_nats."}


def _describe(client: Requester, name: str) -> Facts:
    """Return what clients can see of a stream, its messages and its consumers."""
    info: Facts = client.ask(f"STREAM.INFO.{name}", {"deleted_details": True, "subjects_filter": ">"})
    facts = {key: value for key, value in info["state"].items() if not key.endswith("_ts")}  # The messages have them.
    facts["first_seq"] = facts["first_seq"] or 1  # A stream that has never had a message reports either.
    message: Facts = {"seq": 0}
    while message := client.ask(f"STREAM.MSG.GET.{name}", {"seq": message["seq"] + 1, "next_by_subj": ">"}).get(
        "message"
    ):
        facts[f"message {message['seq']}"] = message
    listed: Facts = client.ask(f"CONSUMER.LIST.{name}")
    for consumer in listed["consumers"]:
        _drop_server_metadata(consumer["config"])
        consumer["config"].setdefault("name", consumer["name"])  # Releases before 2.12 do not fill it in.
        for position in ("delivered", "ack_floor"):
            consumer[position].pop("last_active", None)
        facts |= {f"consumer {consumer['name']} {key}": consumer[key] for key in _PROGRESS}
    _drop_server_metadata(info["config"])
    return facts | {"config": info["config"]}


def _describe_deliveries(client: Requester, name: str) -> Facts:
    """Return the unacknowledged and the redelivered messages of each consumer, which only a backup of 2.15 lists."""
    facts: Facts = {}
    for record in ArchiveReader().feed(decode_s2(download(client, name))):
        if not record.seq and record.name.startswith(CONSUMER_RECORDS):
            state = json.loads(record.body)["state"]
            pending = {seq: each["Sequence"] for seq, each in state.get("pending", {}).items()}
            facts[f"consumer {record.name.removeprefix(CONSUMER_RECORDS).decode()} deliveries"] = (
                pending,
                state.get("redelivered", {}),
            )
    return facts


def _restore(server: ServerProcess, backups: dict[str, tuple[Facts, bytes]]) -> Facts:
    """Restore each stream alone, so that no mirror or source moves on, and describe it."""
    facts: Facts = {}
    with server, Requester((server.host, server.port)) as client:
        for name, (config, backup) in backups.items():
            error = upload(client, name, config, backup, 20_000).get("error")
            found = {"error": error} if error else _describe(client, name) | _describe_deliveries(client, name)
            facts |= {f"{name}: {key}": value for key, value in found.items()}
            client.ask(f"STREAM.DELETE.{name}")
    return facts


def _is_conclusive(key: str, before: Facts, control: Facts) -> bool:
    """Return whether the control has kept a fact, and the fact is not part of an origin's own inconsistency."""
    consumer, _, fact = key.rpartition(" ")
    pending, _ = control.get(f"{consumer} deliveries", ({}, {}))
    if any(f"{key.partition(':')[0]}: message {seq}" not in before for seq in pending):
        return False  # The consumer awaits the ack of a message that is gone.
    if fact == "deliveries":  # An origin cannot list them, so check that the control has kept their numbers.
        return all(_is_conclusive(f"{consumer} {each}", before, control) for each in _PROGRESS)
    return control.get(key) == before.get(key)


@pytest.mark.req("STR-RST-003", "STR-SNAP-004", "STR-SNAP-005", "STR-SNAP-006")
@pytest.mark.parametrize("release", BACKUP_RELEASES)
def test_backups_of_a_release_restore_with_equal_contents(release: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """Each fact that survives a restore by the newest nats-server, which is the control, also survives one by refjs."""
    before: Facts = {}
    backups: dict[str, tuple[Facts, bytes]] = {}
    monkeypatch.setattr(Player, "encode_stream_deletes", lambda _self: b"")
    is_encrypted = BACKUP_RELEASES.index(release) % 2 == _SEED % 2
    with (
        _play_traces(release, _ENCRYPTED if is_encrypted else "") as origin,
        Requester((origin.host, origin.port)) as client,
    ):
        for name in _CHURNED:
            _churn(client, name, Random(f"{_SEED} {name}"))
        listed: Facts = client.ask("STREAM.LIST")
        for config in (each["config"] for each in listed["streams"] if each["config"]["storage"] == "file"):
            backups[config["name"]] = (config, download(client, config["name"]))
            before |= {f"{config['name']}: {key}": value for key, value in _describe(client, config["name"]).items()}
    assert len(backups) > len(_CHURNED) + _TRACES // 2
    ours, control = _restore(RefjsServer(), backups), _restore(RealServer(), backups)
    wrong = [
        f"{key}: {ours.get(key)!s:.600} instead of {control.get(key)!s:.600}"
        for key in before | ours | control
        if ours.get(key) != control.get(key) and _is_conclusive(key, before, control)
    ]
    assert wrong == [], "\n".join(wrong[:20])
    assert sum(ours.get(key) == value for key, value in before.items()) > 0.8 * len(before)
