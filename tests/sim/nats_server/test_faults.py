"""Each fault reaches nats-server itself, and one seed gives one run."""

import json
import os
import re
import tempfile
from itertools import islice
from pathlib import Path

import pytest

from refjs.core.types.rng import Rng
from refjs.core.types.units import SECOND
from refjs.support.release_names import NEWEST
from sim import faults as f
from sim.checkers.verdict import Kind
from sim.histories.records import Completed, Failed, Invoked, Mark, Marked
from sim.plans.actions import AddConsumer, AddStream, Burst, Delete, Publish
from sim.plans.plan import Plan
from sim.plans.server_choice import ServerChoice
from sim.scenarios.registry import SCENARIOS
from sim.scenarios.scenario import Run, run
from sim.search.exploration.real_plans import generate_real_plans
from sim.world.setup import Setup
from tests.sim.nats_server.plans import MESSAGES, count_acks, count_stored, list_violations, play, read_log

pytestmark = pytest.mark.needs("go")
ALL = ("n1", "n2", "n3")
INTACT = dict.fromkeys(ALL, MESSAGES)


def _list_marks(played: Run, mark: Mark) -> list[Marked]:
    return [each for each in played.history.of(Marked) if each.mark is mark]


def _measure_longest_wait(played: Run) -> float:
    sent = {each.operation: each.at for each in played.history.of(Invoked) if each.at > 6 * SECOND}
    return (
        max(each.at - sent[each.operation] for each in played.history.of(Completed) if each.operation in sent) / SECOND
    )


@pytest.mark.parametrize("release", ["2.10.22", "2.12.1", NEWEST])
def test_generated_plan_repeats_its_history_and_its_logs(
    release: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The second run has a longer path and another environment. It leaves no file and no process."""
    for plan in islice(generate_real_plans(Rng(7), ServerChoice(release, real=True)), 2):
        first = run(SCENARIOS["fuzz"], plan.seed or 0, plan)
        with monkeypatch.context() as changed:
            changed.setattr(tempfile, "tempdir", str(tmp_path))
            changed.setenv("TZ", "Asia/Tokyo")
            second = run(SCENARIOS["fuzz"], plan.seed or 0, plan)
        assert (first.history.fingerprint(), first.files) == (second.history.fingerprint(), second.files)
        assert f"Version:  {release}" in read_log(first, "n1")
    children = [pid for task in Path("/proc/self/task").iterdir() for pid in (task / "children").read_text().split()]
    assert not [pid for pid in children if "simulated-nats-server" in os.path.realpath(f"/proc/{pid}/exe")]
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize("fault", [f.Kill(6_000, 13_000), f.Pause(6_000, 13_000), f.Partition(6_000, 13_000)], ids=type)
def test_stream_elects_another_leader_after_an_election_timeout(fault: f.Fault) -> None:
    """The fault hits the stream's leader, and the history has the time of the election."""
    played = play(fault)
    first, second, *_ = (each for each in _list_marks(played, Mark.LED) if "ORDERS" in each.group)
    struck = next(each for each in played.history.of(Marked) if each.at == 6 * SECOND)
    assert struck.server == first.server != second.server
    assert 9 < second.at / SECOND < 16
    assert (list_violations(played), count_stored(played)) == ({}, INTACT)


@pytest.mark.parametrize(("sync_interval", "is_lost"), [("", True), ("always", False)])
def test_power_failure_loses_acknowledged_messages_only_before_their_fsync(
    sync_interval: str, *, is_lost: bool
) -> None:
    """A kill at the same time loses nothing, because the operating system has the writes."""
    assert ("P3" in list_violations(play(f.PowerFailure(8_000, 1_000, ALL), sync_interval=sync_interval))) is is_lost
    assert list_violations(play(*(f.Kill(8_000, 1_000, each) for each in ALL), sync_interval=sync_interval)) == {}


@pytest.mark.parametrize(("written_back_ms", "is_lost"), [(6_000, True), (7_990, False)])
def test_power_failure_keeps_the_writes_before_a_write_back(written_back_ms: int, *, is_lost: bool) -> None:
    """The stream's own files survive in both cases, although the server has never fsynced them."""
    clients = AddStream(0, replicas=1), Publish(3_000, "p1", 12, 400)
    played = play(f.PowerFailure(8_000, 1_000), clients=clients, servers=1, written_back_ms=written_back_ms)
    kept = sum(each.seq > 0 and each.at / SECOND < written_back_ms / 1_000 for each in played.history.of(Completed))
    assert ("P3" in list_violations(played), count_stored(played)) == (is_lost, {"n1": kept})
    assert kept


def test_power_failure_in_a_write_waits_for_that_write() -> None:
    """A server that stores a message every 400 ms needs some time for 20 writes."""
    (failed,) = _list_marks(play(f.PowerFailure(6_000, 10_000, ("n2",), writes=20)), Mark.POWER_FAILED)
    assert 6.2 < failed.at / SECOND < 16


def test_slow_disk_delays_acks_only_with_sync_always() -> None:
    """An fsync takes simulated time, in which the server holds its locks."""
    slow = [f.SlowDisk(6_000, 3_000, each, 300) for each in ALL]
    assert _measure_longest_wait(play(*slow)) < 0.3 < _measure_longest_wait(play(*slow, sync_interval="always"))


@pytest.mark.parametrize(
    ("fault", "logged"),
    [
        (f.DiskFull(6_000, 3_000, "n2"), "no space left on device"),
        (f.LameDuck(6_000, 3_000, "n2"), "Entering lame duck mode"),
        (f.Quota(6_000, 3_000, max_bytes=0, max_streams=5), "Reloaded server configuration"),
        (f.ClockJump(6_000, 3_000, "n2", 86_400_000), None),
        (f.LostDisk(6_000, 3_000, "n2"), r"(?s)cluster bootstrapping.*cluster bootstrapping"),
        (f.Rekey(6_000, 1_000, ("n2",)), "Encrypting stream"),
        (f.Ambush(6_000, 3_000, f.Cue.COMMITS, f.Blow.SHUTDOWN, f.Victim.ALL), "Server Exiting"),
        (f.Upgrade(6_000, 3_000, ("n2",), "2.12.1"), rf"(?s)Version:  {NEWEST}.*Version:  2\.12\.1"),
    ],
    ids=lambda each: type(each).__name__,
)
def test_fault_shows_in_the_log_and_the_cluster_survives_it(fault: f.Fault, logged: str | None) -> None:
    """A server logs nothing about a jump of its clock, so a kill during the jump makes it write a line."""
    played = play(fault, *([] if logged else [f.Kill(7_000, 500, "n2")]))
    assert re.search(logged or r"2026/01/02 00:00:07\.5", read_log(played, "n2"))
    assert (list_violations(played), count_acks(played), played.notes) == ({}, MESSAGES, ())


def test_flipped_bits_are_recorded_with_their_files() -> None:
    """The report can then say which byte to change."""
    played = play(f.BitFlips(8_000, 1_000, "n2", f.FileClass.STREAMS))
    (struck,) = _list_marks(played, Mark.STRUCK)
    assert "$G/streams/ORDERS/msgs/1.blk" in [each.name for each in struck.files]


def test_replaced_server_gets_the_stream() -> None:
    """The operator logs in to the system account, and removes the failed peer."""
    played = play(f.Replace(6_000, 2_000, "n2"))
    assert (played.result.kind, count_stored(played)) == (Kind.OK, dict.fromkeys(("n1", "n3", "n4"), MESSAGES))


def test_administrator_leaves_a_server_that_has_lost_power_for_good() -> None:
    """Its connection stays open, and its first request comes after the failure."""
    for server in ALL:
        played = play(f.Replace(2_000, 1_000, server), clients=(AddStream(2_500),))
        assert "clients" not in list_violations(played)


def test_server_that_starts_as_the_run_ends_does_not_hang() -> None:
    """It needs some milliseconds before it listens."""
    clients, setup = (AddStream(0, replicas=1),), Setup(1, real=True)
    played = run(SCENARIOS["fuzz"], 1, Plan(9_999, 10_000, (f.Kill(5_000, 60_000),), clients, setup))
    assert not any(played.history.of(Failed))


def test_stream_is_deleted_only_after_its_queued_consumer_exists() -> None:
    """A slow first election delays all requests, which must not make the plan impossible."""
    assert list_violations(play(clients=(AddStream(0), AddConsumer(0), Delete(1)))) == {}


def test_stream_that_needs_a_server_with_damaged_metadata_gets_only_a_note() -> None:
    """That server refuses to start, which loses nothing. After their restart, its peers no longer know it."""
    damage = f.LameDuck(6_000, 1_000, "n1", 500), f.BitFlips(8_000, 500, "n1", f.FileClass.META, 8)
    restarts = (f.Kill(10_000, 500, each) for each in ("n2", "n3"))
    played = play(*damage, *restarts, clients=(AddStream(0, "OLD", 1), AddStream(12_000)))
    assert "clients" not in list_violations(played)
    assert any("no suitable peers" in each for each in played.notes)


def test_server_that_cannot_start_on_a_full_disk_gets_only_a_note() -> None:
    """It starts again when the faults are healed."""
    played = play(f.DiskFull(6_000, 4_000, "n2"), f.Kill(7_000, 500, "n2"))
    assert (list_violations(played), count_stored(played)) == ({}, INTACT)
    assert played.notes[0].startswith("while its disk was full, n2 exited with code 1")


def test_replacement_resets_the_connections_of_the_failed_server() -> None:
    """A client without a timeout for its server would otherwise wait for ever, as if the cluster did not answer."""
    bursts = (Burst(2_000, f"b{number}", 40, 1_500, 1) for number in range(3))
    assert list_violations(play(f.Replace(8_000, 200, "n2"), clients=(AddStream(0), *bursts))) == {}


def test_signal_during_the_start_up_time_waits_for_the_server() -> None:
    """The process has not created its server yet."""
    played = play(f.Kill(6_000, 1_000, "n2"), f.LameDuck(7_001, 3_000, "n2"))
    assert (list_violations(played), "Entering lame duck mode" in read_log(played, "n2")) == ({}, True)


def test_standalone_server_keeps_its_messages_across_a_kill() -> None:
    """One server has no cluster block."""
    played = play(f.Kill(6_000, 1_000), clients=(AddStream(0, replicas=1), Publish(0, "p1", MESSAGES, 400)), servers=1)
    assert (list_violations(played), count_stored(played)) == ({}, {"n1": MESSAGES})
    assert "cluster" not in json.loads(played.files["n1.conf"])
