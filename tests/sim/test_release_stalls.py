"""An imitated nats-server stalls its clients for the same reasons as the real one."""

import pytest

from sim.faults import Fault, Kill, LameDuck, Partition, Pause
from sim.histories.history import History
from sim.histories.records import Completed, Delivered, Mark, Marked, PullEnded
from sim.plans.actions import AddConsumer, AddStream, Publish, Work
from sim.plans.plan import Plan
from sim.scenarios.scenario import run
from sim.scenarios.whatif import whatif
from sim.whatif.impact import Impact, measure_failure_impact
from sim.world.setup import Setup

SERVERS = ("n1", "n2", "n3")


def play(release: str, *faults: Fault, replicas: int = 3, storage: str = "file") -> History:
    """Play faults that start at 15 s against three consumers, and one publisher on each server."""
    over = max([15_000, *(fault.at_ms + fault.lasting_ms for fault in faults)])
    publishers = [Publish(13_000 + n, f"p{n}", over // 1_000 - 10, 1_000) for n in range(3)]
    consumers = [AddConsumer(0, consumer=f"c{n}") for n in range(3)]
    workers = [Work(13_100, f"w{n}", consumer=f"c{n}") for n in range(3)]
    clients = AddStream(0, replicas=replicas, config={"storage": storage}), *consumers, *publishers, *workers
    plan = Plan(over + 1, over + 25_000, faults, clients, Setup(release=release, routes_end=True))
    return run(whatif(), 2, plan).history


def measure(release: str, *faults: Fault) -> Impact:
    return measure_failure_impact(play(release, *faults))


def list_followers(release: str) -> list[str]:
    marks = [each for each in play(release).of(Marked) if each.mark is Mark.LED and "ORDERS" in each.group]
    return [name for name in SERVERS if name != marks[-1].server]


@pytest.mark.long
@pytest.mark.parametrize(("release", "is_trapped"), [("2.15", True), ("2.12.8", True), ("refjs", False)])
def test_publisher_that_returns_to_a_cut_off_leader_stalls_until_the_partition_heals(
    release: str, *, is_trapped: bool
) -> None:
    """The old leader refuses each retry at once with error 10158, so the publisher never times out and moves on."""
    slow_election = Partition(15_000, 7_000, (list_followers(release)[0],))

    stall = measure(release, Partition(15_000, 30_000), slow_election).stall_seconds

    assert stall is not None
    assert (stall > 29) == is_trapped


@pytest.mark.long
@pytest.mark.parametrize(("release", "stalls"), [("2.15", True), ("refjs", False)])
def test_killed_follower_stalls_the_consumer_that_it_leads(release: str, *, stalls: bool) -> None:
    """On nats-server, the leader of a consumer need not lead the stream, so publishers notice nothing."""
    impacts = [measure(release, Kill(15_000, 12_000, name)) for name in list_followers(release)]

    assert all((each.stall_seconds or 9) < 1 for each in impacts)
    assert any(3 < (each.consumer_stall_seconds or 0) < 10 for each in impacts) == stalls


@pytest.mark.long
def test_follower_in_lame_duck_mode_hands_its_consumer_over() -> None:
    """No election is needed after a clean shutdown."""
    impacts = [measure("2.15", LameDuck(15_000, 12_000, name, 2_000)) for name in list_followers("2.15")]

    assert all((each.consumer_stall_seconds or 9) < 2 for each in impacts)


@pytest.mark.long
def test_returning_follower_causes_only_a_short_election() -> None:
    """The follower deposes the leader with its higher term. A server that refuses it a vote campaigns at once."""
    history = play("2.15", Partition(15_000, 20_000, (list_followers("2.15")[0],)))

    led = [each.at / 1e9 for each in history.of(Marked) if each.mark is Mark.LED and "ORDERS" in each.group]
    assert 35 < led[-1] < 37


@pytest.mark.long
@pytest.mark.parametrize(("release", "times_out"), [("2.15", True), ("refjs", False)])
def test_silent_server_keeps_its_subscriptions(release: str, *, times_out: bool) -> None:
    """Each attempt to publish to a paused server takes a whole timeout. refjs soon answers with no responders."""
    history = play(release, Pause(15_000, 25_000), replicas=1)

    assert (max(each.attempts for each in history.of(Completed)) <= 11) == times_out


@pytest.mark.long
@pytest.mark.parametrize(
    ("release", "down", "stalls"), [("2.15", 8, (10, 20)), ("2.15", 24, (50, 60)), ("refjs", 24, (24, 27))]
)
def test_mirror_resumes_after_its_origin_has_restarted(release: str, down: int, stalls: tuple[int, int]) -> None:
    """nats-server notices the silence within 20 s. If its first request is lost, it waits 40 s for the next one."""
    clients = (
        AddStream(0, replicas=1, leaf_node="leaf1"),
        AddStream(0, "COPY", 1, mirror="ORDERS"),
        AddConsumer(0, "COPY"),
        Publish(12_000, "p1", 20, 500),
        Work(12_000, "w1", stream="COPY"),
    )
    setup = Setup(1, release=release, leaf_nodes=1)
    plan = Plan(40_000, 90_000, (Kill(15_000, down * 1_000, "leaf1"),), clients, setup)

    stall = measure_failure_impact(run(whatif(), 1, plan).history).consumer_stall_seconds

    assert stalls[0] - 0.5 < (stall or 0) < stalls[1]


@pytest.mark.long
@pytest.mark.parametrize("replicas", [1, 3])
def test_consumers_of_a_memory_stream_outlive_its_messages(replicas: int) -> None:
    """nats-server recreates them from the metadata after all servers have restarted."""
    history = play("2.15", *(Kill(15_000, 2_000, name) for name in SERVERS), replicas=replicas, storage="memory")

    assert len({each.consumer for each in history.of(Delivered) if each.at > 17e9}) == 3


@pytest.mark.long
def test_returning_follower_deposes_the_leader_of_a_consumer() -> None:
    """The consumer's own election outlasts that of the stream, so its workers get no responders for longer."""
    history = play("2.15", Partition(15_000, 20_000, (list_followers("2.15")[0],)))

    led = max(each.at for each in history.of(Marked) if each.mark is Mark.LED and "ORDERS" in each.group)
    assert any(led + 0.3e9 < each.at < led + 2e9 and each.reason == "503" for each in history.of(PullEnded))
