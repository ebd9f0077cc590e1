"""When a stream writes the checkpoints that spare a restart its replay."""

import pytest

from refjs.core.engine.events import Stopping
from refjs.core.jetstream.streams.checkpoint_timer import AFTER_CHANGE, IDLE
from refjs.core.replica.stream_log import StreamLog
from refjs.core.storage.segments import Segments
from refjs.core.types.units import SECOND
from tests.core.storage.model import judge
from tests.core.storage.model.schedule import Deployment
from tests.core.storage.model.session import CAPACITY, Session


def _create_stream(servers: int = 1, replicas: int = 1, features: tuple[str, ...] = ()) -> Session:
    options = {"compact_entries": 10_000, "retain_entries": 0, "sync_always": False}
    run = Session(Deployment(seed=1, servers=servers, replicas=replicas, features=[*features], **options))
    assert run.create({})
    run.servers.run(60 * SECOND)
    return run


def _publish(run: Session) -> None:
    assert "error" not in run.client.store("s.a", b"x")


def _find_segments(run: Session) -> Segments:
    log = run.servers.hosts()["n1"].log
    assert isinstance(log, StreamLog)
    return log.body_store.segments


def _count_entries_to_replay(run: Session) -> int:
    """Return the largest number of entries that a server would replay after a kill."""
    hosts = run.servers.hosts()
    if run.servers.is_cluster:
        return max(
            [group.entries() for name in hosts for group in run.servers.nodes[name].groups() if "/S-" in group.name]
        )
    segments = _find_segments(run)
    return len([index for _, index, _ in segments.read_records(segments.number) if index])


@pytest.mark.parametrize("servers", [1, 3])
def test_idle_stream_with_one_replica_has_nothing_to_replay(servers: int) -> None:
    """The checkpoint follows the first whole period without an entry."""
    run = _create_stream(servers)
    _publish(run)
    run.servers.run(IDLE // 2)
    assert _count_entries_to_replay(run) == 1
    run.servers.run(2 * IDLE)
    assert _count_entries_to_replay(run) == 0


@pytest.mark.parametrize("servers", [1, 3])
@pytest.mark.parametrize("endpoint", ["CONSUMER.CREATE.S.C", "STREAM.UPDATE.S", "STREAM.PURGE.S"])
def test_change_to_a_busy_stream_is_soon_in_a_checkpoint(servers: int, endpoint: str) -> None:
    """The stream is never idle, so the publishes alone cause no checkpoint."""
    run = _create_stream(servers)
    bodies = {"CONSUMER.CREATE.S.C": {"stream_name": "S", "config": {"durable_name": "C"}}}
    bodies["STREAM.UPDATE.S"] = {**run.model.config, "description": "changed"}
    for _ in range(20):
        _publish(run)
        run.servers.run(IDLE // 4)
    assert _count_entries_to_replay(run) == 20
    assert "error" not in run.client.api(endpoint, bodies.get(endpoint, {}))
    for _ in range(6):
        _publish(run)
        run.servers.run(AFTER_CHANGE // 4)
    assert _count_entries_to_replay(run) <= 2


@pytest.mark.parametrize(("servers", "replicas"), [(1, 1), (3, 1), (3, 3)])
def test_stopped_server_has_nothing_to_replay(servers: int, replicas: int) -> None:
    """The restarted servers have the message."""
    run = _create_stream(servers, replicas)
    _publish(run)
    run.servers.run(SECOND)
    for name in list(run.servers.nodes):
        run.servers.step(name, Stopping())
    assert _count_entries_to_replay(run) == 0
    for name in list(run.servers.nodes):
        run.servers.kill(name)
    run.start_all()
    assert [list(judge.held_by(host)) for host in run.servers.hosts().values()] == [[1]] * replicas


def test_stream_that_is_often_idle_writes_few_checkpoints_and_keeps_few_files() -> None:
    """The pause between checkpoints grows, and their small files are merged."""
    run = _create_stream()
    segments = _find_segments(run)
    first = segments.number
    for _ in range(100):
        _publish(run)
        run.servers.run(3 * IDLE)
    assert segments.number - first <= 30
    for _ in range(30):
        _publish(run)
        run.servers.run(1000 * SECOND)
    assert len([name for name in run.servers.drives["n1"].files("") if "/S-" in name]) <= 12
    assert len(judge.held_by(run.servers.hosts()["n1"])) == 130


@pytest.mark.parametrize("servers", [1, 3])
def test_checkpoint_on_a_full_disk_is_skipped(servers: int) -> None:
    """The stream is still served, and a restart replays its log."""
    run = _create_stream(servers, features=("full_disk",))
    _publish(run)
    for drive in run.servers.drives.values():
        drive.capacity = drive.used
    run.servers.run(10 * IDLE)
    assert run.client.api("STREAM.MSG.GET.S", {"seq": 1})["message"]["subject"] == "s.a"
    for name in list(run.servers.nodes):
        run.servers.step(name, Stopping())
        run.servers.kill(name)
    run.start_all()
    assert [list(judge.held_by(host)) for host in run.servers.hosts().values()] == [[1]]


@pytest.mark.parametrize("servers", [1, 3])
def test_checkpoint_is_written_after_a_full_disk_has_room_again(servers: int) -> None:
    """No new message is needed, although only a message ends the special handling of low space."""
    run = _create_stream(servers, features=("full_disk",))
    _publish(run)
    for drive in run.servers.drives.values():
        drive.capacity = drive.used + 50_000
    run.servers.run(10 * IDLE)
    for drive in run.servers.drives.values():
        drive.capacity = CAPACITY
    run.servers.run(10 * IDLE)
    assert "error" not in run.client.api("CONSUMER.CREATE.S.C", {"stream_name": "S", "config": {"durable_name": "C"}})
    run.servers.run(30 * IDLE)
    assert _count_entries_to_replay(run) == 0
