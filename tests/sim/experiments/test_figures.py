"""An experiment's figures answer design questions whose answers are known."""

from math import inf
from statistics import quantiles

import pytest
from msgspec.structs import replace

from refjs.core.types.units import SECOND
from sim import UNKNOWN, Experiment, LogNormal, run
from sim.analysis import measure
from sim.histories.history import History
from sim.histories.records import Completed, Ended, Invoked, Observed, Outcome
from sim.plans.actions import Work
from sim.plans.plan import parse_plan
from sim.plans.work_times import draw_work_time
from sim.scenarios.registry import scenario_named
from sim.whatif.impact import measure_failure_impact


def build_edge(release: str = "2.15", **config: object) -> Experiment:
    """Return a hub that sources the stream of a leaf node."""
    experiment = Experiment(1, release=release, settle="3m").leaf_node("edge")
    return experiment.stream("EDGE", site="edge", **config).stream("HUB", sources="EDGE")


@pytest.mark.needs("go")
def test_power_failure_30_s_after_an_fsync_loses_30_s_of_messages() -> None:
    """Three replicas do not replace an fsync, and `whatif` reports the same figures for the same history."""
    result = Experiment(duration=32).publish(4).consume().cut_power("all", at=29.9, lasting=1).run()
    impact = measure_failure_impact(result.run.history, result.run.plan.clients or ())
    assert result.lost == impact.lost == 120
    assert (result.stall_seconds, result.duplicates) == (impact.stall_seconds, impact.duplicates)
    assert (result.publishes.outcome == "acknowledged and lost").sum() == 120


@pytest.mark.parametrize(
    ("options", "lost"), [({}, 10), ({"sync_interval": "always"}, 0), ({"sync_interval": 6}, 4)], ids=str
)
def test_loss_depends_on_the_sync_interval_and_not_on_a_limit(options: dict[str, object], lost: int) -> None:
    """The messages that `max_msgs` removes are not lost, but those that the power failure rolls back are."""
    experiment = (
        Experiment(1, release="refjs", **options).stream(max_msgs=3).publish(1).cut_power("n1", at=9.5, lasting=1)
    )
    assert experiment.run().lost == lost


@pytest.mark.needs("go")
def test_stall_spans_the_messages_that_a_publisher_abandons() -> None:
    """A publisher gives a message up after 30 s, but its stall lasts until the majority is back."""
    result = Experiment().publish(1).kill(["n1", "n2"], at=5, lasting=60).run()
    assert 60 < result.stall_seconds < 75
    assert result.recovery_seconds == pytest.approx(result.stall_seconds - 60, abs=1)
    assert result.refused + result.unanswered > 0


def test_stall_without_an_end_is_infinite() -> None:
    """The publisher never gets another acknowledgement, even if the fault hit its very first message."""
    for at in (0, 3):
        result = Experiment(1, release="refjs", duration=5).publish(1).pause("n1", at=at, lasting=100).run()
        assert (result.stall_seconds, result.recovery_seconds, result.latency_p99_ms) == (inf,) * 3
        assert (result.publishes.latency_ms == inf).sum() == result.unanswered + result.refused == 5 - at


def test_history_without_the_final_contents_has_an_unknown_loss() -> None:
    """Nobody has looked at the servers, so the loss is not zero."""
    records = [Invoked(0, "p", 1, "S", "a"), Completed(1, "p", 1, Outcome.OK, 1), Ended(SECOND, 0, 0)]
    figures = measure(History(records=records))
    assert (figures.acknowledged, figures.lost, figures.stored_twice) == (1, UNKNOWN, UNKNOWN)


def test_full_stream_refuses_and_slow_worker_misses_messages() -> None:
    """A refusal, a missed message and a backlog are three different figures, and none of them is a loss."""
    full = Experiment(1, release="refjs", duration=10).stream(max_msgs=4, discard="new").publish(1).run()
    slow = (
        Experiment(1, release="refjs", duration=10, settle=1).stream(max_msgs=3).publish(1).consume(handler=100).run()
    )
    assert (full.acknowledged, full.refused, full.lost) == (4, 6, 0)
    assert (slow.lost, slow.missed, slow.backlog, slow.end_to_end_p50_seconds) == (0, 6, 3, inf)


def test_work_queue_and_filter_lose_and_miss_nothing() -> None:
    """An ack removes a message from a work queue, and a consumer misses nothing that its filter excludes."""
    experiment = Experiment(1, release="refjs", duration=5).stream("Q", "q.*", retention="workqueue")
    result = experiment.publish(2, subject="q.a").publish(1, subject="q.b").consume(filter_subjects=["q.a"]).run()
    assert (result.acknowledged, len(result.deliveries)) == (15, 10)
    assert (result.lost, result.missed, result.backlog, result.consumer_stall_seconds) == (0, 0, 0, 0)


def test_crashed_worker_causes_one_repeat_after_ack_wait() -> None:
    """The message returns after `ack_wait`, which is the longest time from a publish to an ack."""
    experiment = Experiment(1, release="refjs", duration=10).publish(1).consume(handler=0.5, ack_wait=7)
    result = experiment.crash("w1", at=2.25, lasting=2).run()
    assert (result.duplicates, result.missed) == (1, 0)
    assert result.end_to_end_p99_seconds == pytest.approx(8, abs=0.6)


def test_handler_times_follow_their_distribution() -> None:
    """A log-normal handler has its median and its p99, and only an `ack_wait` inside its tail causes repeats."""
    work = Work(0, "w", work_ms=2_000, work_p99_ms=40_000)
    cuts = quantiles((draw_work_time(work, seq, 1) / SECOND for seq in range(20_000)), n=100)
    assert (cuts[49], cuts[98]) == pytest.approx((2, 40), rel=0.1)

    def count_repeats(handler: object, ack_wait: float) -> int:
        return (
            Experiment(1, release="refjs", duration=20)
            .publish(1)
            .consume(workers=9, handler=handler, ack_wait=ack_wait)
            .run()
            .duplicates
        )

    for handler in (LogNormal(0.5, 3), [0.1, "2s"], lambda rng: rng.uniform(0, 2)):
        assert count_repeats(handler, 1) > count_repeats(handler, 10) == 0


@pytest.mark.needs("go")
def test_edge_loses_what_expires_while_it_is_offline() -> None:
    """Of 100 s without a link, the edge keeps the last 40. The hub then catches up, and has no backlog."""
    kept, expired = (build_edge(max_age=age).publish(1).cut_off("edge", at=10, lasting=100).run() for age in (0, 40))
    assert (kept.lost, kept.backlog, kept.stall_seconds) == (0, 0, 0)
    assert 0 < kept.recovery_seconds < 30
    assert expired.lost == pytest.approx(60 + expired.recovery_seconds, abs=3)


@pytest.mark.needs("go")
def test_hub_loses_a_work_queue_on_a_silent_link_only_before_2_14() -> None:
    """The old release removes each message when it sends it, and the result names that bug."""
    old, new = (
        build_edge(release, retention="workqueue")
        .publish(50, at=5.1, count=100)
        .cut_off("edge", at=5, lasting=600)
        .run()
        for release in ("2.12.1", "2.15")
    )
    assert (old.lost, new.lost, new.backlog) == (100, 0, 0)
    assert ["removes each message when it sends it" in repr(each) for each in (old, new)] == [True, False]


@pytest.mark.needs("go")
def test_memory_stream_is_lost_if_all_its_servers_restart() -> None:
    """A kill that a file stream survives empties a memory stream."""
    for storage, lost in (("file", 0), ("memory", 5)):
        assert Experiment().stream(storage=storage).publish(1).kill("all", at=4.5, lasting=1).run().lost == lost


def test_copy_that_is_still_behind_has_a_backlog_and_no_loss() -> None:
    """The run ends before the hub has caught up, so the time to recover is infinite."""
    experiment = (
        Experiment(1, release="refjs", duration=20, settle=0)
        .leaf_node("edge")
        .stream("E", site="edge")
        .stream("H", mirror="E")
    )
    result = experiment.publish(1).cut_off("edge", at=9.5, lasting=100).run()
    assert (result.lost, result.backlog, result.recovery_seconds) == (0, 10, inf)


@pytest.mark.needs("go")
def test_cluster_survives_the_loss_of_only_its_smaller_region() -> None:
    """The link's latency shows in the publishes of the far region."""

    def build(lost: str) -> Experiment:
        experiment = Experiment().site("west", 3).site("east", 2).link("west", "east", "40ms").stream(replicas=5)
        return experiment.publish(1, site="east" if lost == "west" else "west").kill(lost, at=5, lasting=25)

    west, east = build("west").run(), build("east").run()
    assert east.stall_seconds < 25 < west.stall_seconds
    assert west.publishes.latency_ms.iloc[0] > 80


@pytest.mark.needs("go")
def test_plan_of_an_experiment_replays_from_its_file() -> None:
    """An experiment is only a plan: its YAML gives the same history."""
    result = Experiment(1, duration=5).publish(2).consume(handler=LogNormal(0.1, 1)).kill(at=2, lasting=1).run(7)
    plan = parse_plan(result.run.plan.dump())
    assert run(scenario_named(plan.scenario), 7, plan).history.fingerprint() == result.run.history.fingerprint()


@pytest.mark.parametrize(("config", "lost"), [({"max_age": 3_600}, 1), ({"max_msgs": 100}, 1), ({"max_msgs": 2}, 0)])
def test_limit_excuses_only_the_messages_that_it_can_have_removed(config: dict[str, object], lost: int) -> None:
    """The second of five messages is missing at the end, although its sequence was never given out again."""
    history = Experiment(1, release="refjs", duration=5).stream(**config).publish(1).run().run.history
    history.records[:] = [
        replace(each, messages=tuple(pair for pair in each.messages if pair[0] != 2))
        if type(each) is Observed
        else each
        for each in history.records
    ]
    assert measure(history).lost == lost


@pytest.mark.needs("go")
def test_publisher_at_an_edge_stalls_if_its_stream_is_at_the_hub() -> None:
    """Only a stream on the leaf node keeps the edge working."""
    experiment = Experiment(1).leaf_node("edge").stream().publish(1, site="edge").cut_off("edge", at=3, lasting=20)
    assert 20 <= experiment.run().stall_seconds < 30
