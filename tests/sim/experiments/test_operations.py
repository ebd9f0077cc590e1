"""Old data takes time to copy, and operations wait for conditions."""

from math import inf

import pytest

from refjs.core.types.units import SECOND
from sim import Experiment, Result, faults
from sim.histories.records import Mark, Marked

RELEASES = ["refjs", pytest.param("2.15", marks=pytest.mark.needs("go"))]


def list_marks(result: Result, *kinds: Mark) -> list[tuple[str, Mark, float]]:
    """Return the server, the kind and the time of some marks."""
    marks = (each for each in result.run.history.of(Marked) if each.mark in kinds)
    return [(each.server, each.mark, round((each.at - result.origin_ns) / SECOND, 1)) for each in marks]


@pytest.mark.parametrize("release", RELEASES)
@pytest.mark.parametrize("bottleneck", ["link", "disk"])
def test_empty_replica_needs_the_time_that_its_bottleneck_gives(release: str, bottleneck: str) -> None:
    """12 MB take 12 s at 1 MB/s. Neither the figures nor the worker see the old messages."""
    speeds = {"link": 0, "disk": 0} | {bottleneck: 1_000_000}
    experiment = Experiment(release=release, duration=30, settle=8, disk_bytes_per_second=speeds["disk"])
    experiment.site("a", 2).site("b").link("a", "b", "1ms", bytes_per_second=speeds["link"]).fill(12_000_000)
    result = experiment.publish(1).consume().lose_disk("n3", at=1, lasting=1).run()
    assert 12 <= result.recovery_seconds < 22
    assert result.reduced_redundancy_seconds == pytest.approx(result.recovery_seconds + 1, abs=0.1)
    assert (result.offered, len(result.deliveries), result.lost) == (30, 30, 0)
    assert "catching up" in [text.get_text() for text in result.draw().axes[0].get_legend().texts]


def test_healthy_cluster_has_full_redundancy_and_a_missing_server_never_restores_it() -> None:
    """The second run ends while the server is still down."""
    healthy = Experiment(release="refjs", duration=5, settle=1).publish(5)
    assert healthy.run().reduced_redundancy_seconds == 0
    assert healthy.kill("n3", at=1, lasting="1m").run().reduced_redundancy_seconds > 55


@pytest.mark.parametrize("release", RELEASES)
def test_rolling_update_that_waits_has_one_server_down_at_a_time(release: str) -> None:
    """Each server needs 4 s to start, and the next one enters lame duck mode only after that."""
    result = Experiment(release=release, start_up=4, settle=1).publish(1).rolling_update(at=1, grace=2).run()
    marks = list_marks(result, Mark.KILLED, Mark.STARTED)
    assert [each[:2] for each in marks] == [(f"n{n}", mark) for n in (3, 2, 1) for mark in (Mark.KILLED, Mark.STARTED)]
    assert marks[1][2] - marks[0][2] == pytest.approx(4, abs=0.2)
    assert (result.lost, result.notes, result.acknowledged) == (0, (), result.offered)
    assert result.stall_seconds < 3


def test_rolling_update_without_waiting_takes_the_quorum_away() -> None:
    """The second server stops while the first is still starting."""
    experiment = Experiment(release="refjs", start_up=8, duration=20, settle=10).publish(1)
    result = experiment.rolling_update(at=1, grace=2, wait_for_readiness=False, within=18).run()
    assert [each[2] for each in list_marks(result, Mark.KILLED)] == [3, 5, 7]
    assert result.stall_seconds > 7


def test_rolling_update_stops_at_a_server_that_never_gets_ready() -> None:
    """The other servers are left alone, and the result says so."""
    experiment = Experiment(release="refjs", duration=25, settle=1).publish(1).cut_off("n3", at=0, lasting=25)
    result = experiment.rolling_update(at=1, grace=1, within=20).run()
    assert [each[0] for each in list_marks(result, Mark.KILLED)] == ["n3"]
    assert result.notes == ("the rolling update did not get past n3 in time; raise `within`",)


@pytest.mark.parametrize("release", RELEASES)
def test_replaced_server_and_new_replicas_become_current(release: str) -> None:
    """Each operation has a time with too few replicas, which ends."""
    replaced = Experiment(release=release, settle=1).publish(1).replace("n2", at=1, after=5).run()
    assert 5 < replaced.reduced_redundancy_seconds < inf
    assert set(replaced.stored.tail(3).server) == {"n1", "n3", "n4"}
    scaled = Experiment(release=release, settle=1, disk_bytes_per_second=10**6).stream(replicas=1).fill(5 * 10**6)
    assert 4 < scaled.scale(3, at=1).run().reduced_redundancy_seconds < 15


def test_any_fault_takes_durations_like_the_other_methods() -> None:
    """A finished step keeps its milliseconds."""
    by_class = Experiment(release="refjs").publish(1).add(faults.SlowDisk, at="5s", lasting=60, sync="50ms")
    by_step = Experiment(release="refjs").publish(1).add(faults.SlowDisk(5_000, 60_000, sync_ms=50))
    assert by_class.plan() == by_step.plan()
    with pytest.raises(TypeError, match="no field 'at_ms'; choose from at, lasting, target, sync"):
        Experiment().add(faults.SlowDisk, at_ms=5)
    with pytest.raises(ValueError, match="missing field `lasting`"):
        Experiment().add(faults.SlowDisk, at=5)
