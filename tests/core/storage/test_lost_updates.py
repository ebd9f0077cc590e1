"""Damage to the record of a stream update must not let the stream's earlier limits remove intact messages."""

from typing import Any, Final

import pytest

from refjs.core.types.units import SECOND
from tests.core.cluster.backup_transfers import download_backup, invite, upload
from tests.core.storage.model import judge
from tests.core.storage.model.schedule import Deployment
from tests.core.storage.model.session import Session

_MARKER: Final = "the damaged update"
_LIMITS: Final = {"max_msgs": 1, "max_msgs_per_subject": 1, "max_bytes": 34}
"""The value of each limit that holds one message."""


def _create_stream(servers: int, replicas: int, config: dict[str, Any]) -> Session:
    options = {"compact_entries": 10_000, "retain_entries": 0, "sync_always": True}
    run = Session(Deployment(seed=1, servers=servers, replicas=replicas, features=["any_settings"], **options))
    if run.servers.is_cluster:
        run.servers.elect()
        run.servers.run(2 * SECOND)
    for node in run.servers.nodes.values():  # The damage must follow the last checkpoint, so none may get its turn.
        node.broker.engine.logs.last_checkpoint_turn = run.servers.now + 3600 * SECOND
    assert run.create(config)
    return run


def _publish(run: Session, count: int) -> None:
    for _ in range(count):
        assert run.client.request("s.a", b"x", b"") is not None


def _damage_update_and_restart(run: Session) -> None:
    run.servers.run(3 * SECOND)
    for name in list(run.servers.hosts()):
        run.servers.kill(name)
        drive, marker = run.servers.drives[name], _MARKER.encode()
        [(file, data)] = [(file, data) for file, data in drive.files("").items() if "/S-" in file and marker in data]
        drive.tamper(file, data.replace(marker, marker.upper()))
    run.start_all()
    run.servers.run(3 * SECOND)


def _stored_sequences(run: Session) -> set[tuple[int, ...]]:
    return {tuple(judge.held_by(host)) for host in run.servers.hosts().values()}


@pytest.mark.parametrize("limit", _LIMITS)
@pytest.mark.parametrize("after", [-1, 5, 2], ids=["lifted", "raised", "lowered"])
@pytest.mark.parametrize(
    ("servers", "replicas", "has_later_update"), [(1, 1, False), (1, 1, True), (3, 1, False), (3, 3, True)]
)
def test_damaged_update_of_a_limit_leaves_the_same_messages(
    limit: str, after: int, servers: int, replicas: int, *, has_later_update: bool
) -> None:
    """The updated limit also applies to new messages, and after another restart."""
    run = _create_stream(servers, replicas, {limit: 3 * _LIMITS[limit]})
    _publish(run, 4)
    updated = {limit: max(after * _LIMITS[limit], -1)}
    run.update({**updated, "description": _MARKER})
    _publish(run, 4)
    if has_later_update:
        run.update(updated)
    _damage_update_and_restart(run)
    assert _stored_sequences(run) == {tuple(range(2 if after < 0 else 9 - after, 9))}
    _publish(run, 1)
    for name in list(run.servers.nodes):
        run.servers.kill(name)
    run.start_all()
    assert _stored_sequences(run) == {tuple(range(2 if after < 0 else 10 - after, 10))}


@pytest.mark.parametrize("servers", [1, 3])
def test_damaged_update_from_interest_to_limits_retention_keeps_later_messages(servers: int) -> None:
    """An interest stream without consumers would drop every message."""
    run = _create_stream(servers, 1, {})
    for change in ({"retention": "interest"}, {"description": _MARKER}):
        assert "error" not in run.client.api("STREAM.UPDATE.S", {**run.model.config, **change})
    _publish(run, 3)
    _damage_update_and_restart(run)
    assert _stored_sequences(run) == {(1, 2, 3)}


@pytest.mark.parametrize("servers", [1, 3])
def test_damaged_creation_and_updates_leave_the_latest_limit_in_effect(servers: int) -> None:
    """The metadata still has each earlier configuration, and a restart replays them all."""
    run = _create_stream(servers, 1, {"max_msgs": 1, "description": _MARKER})
    for limit in (2, 4):
        run.update({"max_msgs": limit, "description": _MARKER})
    _publish(run, 5)
    _damage_update_and_restart(run)
    assert _stored_sequences(run) == {(2, 3, 4, 5)}


@pytest.mark.parametrize("created_at", [0, 5])
@pytest.mark.parametrize(("servers", "replicas"), [(1, 1), (3, 1), (3, 3)])
def test_damaged_creation_keeps_the_messages_below_an_updated_first_seq(
    servers: int, replicas: int, created_at: int
) -> None:
    """An update of ``first_seq`` does not move the stream, but a clustered replay starts from the updated value."""
    run = _create_stream(servers, replicas, {"first_seq": created_at, "description": _MARKER})
    _publish(run, 2)
    run.update({"first_seq": 100})
    _publish(run, 1)
    _damage_update_and_restart(run)
    first = max(created_at, 1)
    assert _stored_sequences(run) == {tuple(range(first, first + 3))}
    _publish(run, 1)
    run.servers.run(SECOND)  # The followers apply the publish after the leader.
    assert _stored_sequences(run) == {tuple(range(first, first + 4))}


@pytest.mark.parametrize("replicas", [1, 3])
def test_damaged_start_of_a_clustered_restore_keeps_the_later_messages_below_first_seq(replicas: int) -> None:
    """A restore keeps the sequences of the backup, even if the configured ``first_seq`` is higher."""
    run = _create_stream(3, replicas, {})
    client = run.servers.connect("n1")
    for start in (_MARKER.encode(), b"", b"", b"", b""):  # The restore of these messages needs several log entries.
        client.store("s.a", start + b"x" * 700_000)
    backup = download_backup(run.servers, client)
    assert "error" not in client.api("STREAM.DELETE.S")
    target = invite(client, "S", subjects=["s.>"], num_replicas=replicas, first_seq=100)
    assert "error" not in upload(client, target, backup)
    assert client.store("s.a", b"x")["seq"] == 6
    _damage_update_and_restart(run)
    assert _stored_sequences(run) == {(3, 4, 5, 6)}


@pytest.mark.req("STR-INF-002")
@pytest.mark.parametrize(("servers", "first_seq", "count"), [(1, 2, 3), (1, 3, 1), (3, 2, 3), (3, 3, 1)])
def test_damaged_start_of_a_restore_reports_every_lost_message(servers: int, first_seq: int, count: int) -> None:
    """The lost part may end at or above the configured ``first_seq``, which the restore has ignored."""
    run = _create_stream(servers, 1, {})
    client = run.servers.connect("n1")
    for body in (_MARKER.encode(), b"x" * 1_000_000, b"x" * 100_000, b"x")[: count + 1]:
        client.store("s.a", body)
    backup = download_backup(run.servers, client)
    assert "error" not in client.api("STREAM.DELETE.S")
    assert "error" not in upload(
        client, invite(client, "S", subjects=["s.>"], num_replicas=1, first_seq=first_seq), backup
    )
    assert client.store("s.a", b"x")["seq"] == count + 2
    _damage_update_and_restart(run)
    (stored,) = _stored_sequences(run)
    lost = run.servers.connect("n1").api("STREAM.INFO.S")["state"]["lost"]["msgs"]
    assert [*lost, *stored] == list(range(1, count + 3))


def test_damaged_creation_keeps_the_messages_from_before_an_update_to_interest_retention() -> None:
    """The stream had limits retention when it stored the messages, and their consumer was created later."""
    run = _create_stream(3, 1, {"description": _MARKER})
    _publish(run, 3)
    run.client.api("CONSUMER.CREATE.S.C", {"stream_name": "S", "config": {"durable_name": "C", "ack_policy": "all"}})
    run.client.api("STREAM.UPDATE.S", {**run.model.config, "description": "", "retention": "interest"})
    assert _stored_sequences(run) == {(1, 2, 3)}
    _damage_update_and_restart(run)
    assert _stored_sequences(run) == {(1, 2, 3)}


@pytest.mark.parametrize(("servers", "replicas"), [(1, 1), (3, 1), (3, 3)])
def test_damaged_creation_of_an_interest_stream_keeps_its_unacknowledged_message(servers: int, replicas: int) -> None:
    """The replay keeps unwanted messages, because their consumer may be lost, but only as far as there is room."""
    run = _create_stream(servers, replicas, {})
    client, config = run.servers.connect("n1"), {**run.model.config, "retention": "interest", "max_msgs": 2}
    consumer = {"durable_name": "C", "ack_policy": "explicit", "filter_subject": "s.a"}
    assert "error" not in client.api("STREAM.DELETE.S")  # A session always creates a stream with limits retention.
    assert "error" not in client.api("STREAM.CREATE.S", {**config, "description": _MARKER})
    assert "error" not in client.api("CONSUMER.CREATE.S.C", {"stream_name": "S", "config": consumer})
    for subject in ("s.a", "s.b", "s.b"):
        assert "error" not in client.store(subject, b"x")
    assert "error" not in client.api("STREAM.UPDATE.S", config)
    _damage_update_and_restart(run)
    assert _stored_sequences(run) == {(1, 3)}
