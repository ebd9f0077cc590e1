"""Every trace can be rewritten for every environment, and the rewriting does what the environment says."""

from functools import cache
from itertools import islice, pairwise
from pathlib import Path
from typing import Final

import pytest

from refjs.conform.environments.choices import STORES
from refjs.conform.environments.environment import Cluster, Environment, Timers, rewrite_trace
from refjs.conform.environments.settings import starts_short_timer
from refjs.conform.hunting.cases import Need, restart_or_timing_requirement
from refjs.conform.hunting.check import check
from refjs.conform.hunting.comparisons import Target, play_without_comparing
from refjs.conform.hunting.shrink import shrink_while_failing
from refjs.conform.hunting.trace_command import describe_deviation
from refjs.conform.owned import OwnedServer
from refjs.conform.traces import trace
from refjs.conform.traces.builder import TraceBuilder
from refjs.conform.traces.compare import ANY_TIME, compare_observations, json_body_of, normalize_recording
from refjs.conform.traces.run import normalized_refjs_replies
from refjs.conform.traces.stored import read_corpus
from refjs.conform.traces.trace import AFTER_TIMERS, SETS_TIMER, Operate, Request, Restart, Trace
from refjs.testing.peer import RealServer

_HOUR: Final = 3600 * 10**9
_ENVIRONMENTS: Final = {
    "memory": (Environment("memory", restarts=(), timers=Timers.LONG), Need.NOTHING),
    "small blocks": (Environment("file", 12_000, Timers.LONG, restarts=()), Need.NOTHING),
    "short timers": (Environment(timers=Timers.SHORT, restarts=()), Need.TIME),
    "kill": (Environment("file", restarts=[Restart(at=0, kill=True)]), Need.RESTARTS),
    "encryption": (Environment("file", setup=STORES[0][0], restarts=[Restart(at=0)]), Need.RESTARTS),
    "new leaders": (Environment(cluster=Cluster.NEW_LEADERS), Need.CLUSTER),
    "rescaled": (Environment(cluster=Cluster.RESCALED), Need.CLUSTER),
    "outage": (Environment(cluster=Cluster.STEADY, faults=[("kill", "n3"), ("start empty", "n3")]), Need.CLUSTER),
}


@cache
def _sample_corpus() -> list[Trace]:
    return [case.trace for case in islice(read_corpus(), 0, None, 211)]


def _build_trace() -> Trace:
    """Return a trace that leaves a message ID, and a message that has been delivered once."""
    builder = TraceBuilder()
    builder.create()
    config = {"durable_name": "C", "ack_policy": "explicit", "ack_wait": _HOUR}
    builder.ask("CONSUMER.CREATE.%S.C", {"stream_name": "%S", "config": config})
    builder.publish("%.a", "x", headers={"Nats-Msg-Id": "1"})
    builder.ask("CONSUMER.MSG.NEXT.%S.C", {"batch": 1}, "pull")
    return builder.trace()


@pytest.mark.long
@pytest.mark.parametrize("name", _ENVIRONMENTS)
def test_any_trace_of_the_corpus_runs_in_any_environment(name: str) -> None:
    """The result has the environment's need and distinct lanes, and expects the replies of its rehearsal."""
    environment, need = _ENVIRONMENTS[name]
    for number, original in enumerate(_sample_corpus()):
        generated = rewrite_trace(original, environment, number)
        stored = trace.decode(trace.encode(generated.trace))
        lanes = [step.lane for step in stored.steps if isinstance(step, Request) and step.lane]
        assert (restart_or_timing_requirement(stored), len(lanes)) == (need, len(set(lanes)))
        rehearsed = normalize_recording(generated.recording)
        assert compare_observations(rehearsed, normalized_refjs_replies(stored), ANY_TIME) is None


def test_the_ending_shows_the_duplicate_window_and_the_delivery_counts_before_and_after_the_timers() -> None:
    """The ID is a duplicate until its window has ended. The NAK and then the ack timer each cause a redelivery."""
    rewritten = rewrite_trace(_build_trace(), Environment(), 1).trace
    replies = normalized_refjs_replies(rewritten)
    publishes = [step.lane for step in rewritten.steps if isinstance(step, Request) and step.subject[0] == "%"]
    assert ["duplicate" in json_body_of(replies[lane][0]) for lane in publishes] == [False, True, False]
    acks = [each["reply"] for heard in replies.values() for each in heard if isinstance(each, dict) and "reply" in each]
    assert [str(each).split(".")[4] for each in acks] == ["1", "2", "3"]


def test_a_kill_often_follows_a_purge_directly() -> None:
    """The next publish would write the state that the purge has left unsaved."""
    builder = TraceBuilder()
    builder.create()
    for number in range(9):
        builder.ask("STREAM.PURGE.%S") if number == 5 else builder.publish("%.a", "x")
    rewritten = [rewrite_trace(builder.trace(), _ENVIRONMENTS["kill"][0], seed).trace.steps for seed in range(40)]
    own = [[step for step in steps if "description" not in str(step)] for steps in rewritten]
    earlier = [step for steps in own for step, after in pairwise(steps) if isinstance(after, Restart)]
    assert 12 <= sum(step.subject.endswith("PURGE.%S") for step in earlier) <= 28


def test_some_restarts_follow_updates_whose_results_are_then_read() -> None:
    """A server may store a configuration only when it creates the stream or the consumer."""
    updated = 0
    for seed in range(40):
        played = rewrite_trace(_build_trace(), _ENVIRONMENTS["kill"][0], seed).trace
        restart = next(at for at, step in enumerate(played.steps) if isinstance(step, Restart))
        replies = normalized_refjs_replies(played)
        infos = [replies[step.lane][0] for step in played.steps[restart + 1 : restart + 3]]
        updated += all("description" in json_body_of(each).get("config", {}) for each in infos)
    assert 4 < updated < 20


def test_shrinking_keeps_the_pause_of_a_timer_that_stays() -> None:
    """Without the pause, a play in lockstep would race with the timer."""

    def list_lanes(version: Trace, part: str) -> list[str]:
        return [step.lane for step in version.steps if isinstance(step, Request) and part in step.lane]

    rewritten = rewrite_trace(_build_trace(), Environment(), 1).trace
    small = shrink_while_failing(rewritten, lambda version: bool(list_lanes(version, SETS_TIMER)))
    assert (len(list_lanes(small, SETS_TIMER)), len(list_lanes(small, AFTER_TIMERS)), len(small.steps)) == (1, 1, 2)


def test_short_timers_can_be_lengthened_again() -> None:
    """A trace that was made for timers can then run in lockstep."""
    timed = rewrite_trace(_build_trace(), Environment(timers=Timers.SHORT), 1).trace
    untimed = rewrite_trace(timed, Environment(timers=Timers.LONG), 1).trace
    assert (starts_short_timer(_build_trace()), starts_short_timer(timed)) == (False, True)
    assert restart_or_timing_requirement(untimed) is Need.NOTHING


def test_a_combined_update_adds_a_subject_and_changes_the_replicas() -> None:
    """The trace then publishes on that subject."""
    combined = []
    for seed in range(8):
        steps = rewrite_trace(_build_trace(), Environment(cluster=Cluster.RESCALED), seed).trace.steps
        combined += [steps[at - 1 : at + 2] for at, each in enumerate(steps) if getattr(each, "is_combined", False)]
    update, scale, publish = next(each for each in combined if getattr(each[2], "subject", "").startswith("u%"))
    assert isinstance(update, Request)
    assert isinstance(scale, Operate)
    assert isinstance(publish, Request)
    assert isinstance(update.json, dict)
    assert (update.json["num_replicas"], update.json["subjects"]) == (scale.replicas, ["%.>", publish.subject])


@pytest.mark.peer
@pytest.mark.long
def test_nats_server_fills_several_blocks(nats_server_binary: Path) -> None:
    """Six messages need three blocks, although the stream no longer has the limit that made them small."""
    builder = TraceBuilder()
    builder.create()
    for _ in range(6):
        builder.publish("%.a", "x")
    steps = rewrite_trace(builder.trace(), Environment("file", 12_000), 1).trace.steps[:8]
    blocks: list[Path] = []
    with RealServer(binary=nats_server_binary) as server:

        def count_blocks(_: Restart) -> None:
            blocks.extend(server.store_dir.rglob("*.blk"))

        interrupted = Trace(steps=[*steps, Restart(at=500)], end=500)
        play_without_comparing(Target(server.url, restart=count_blocks), [interrupted])
    assert len(blocks) == 3


@pytest.mark.peer("2.15.4")
@pytest.mark.long
def test_nats_server_agrees_with_the_ending_in_lockstep(nats_server_binary: Path) -> None:
    """The play makes the pauses in which the timers fire."""
    traces = {seed: rewrite_trace(_build_trace(), Environment("file"), seed).trace for seed in range(4)}
    with RealServer(binary=nats_server_binary) as server:
        differences = check(Target(server.url, strict=False), traces)
    assert not differences, "\n".join(map(describe_deviation, differences.values()))


@pytest.mark.peer("2.15.4")
@pytest.mark.long
def test_create_that_the_ending_repeats_after_a_restart_is_no_difference(nats_server_binary: Path) -> None:
    """nats-server returns stale consumer info. Comparing it would make most traces with restarts differ from refjs."""
    builder = TraceBuilder()
    builder.create()
    builder.ask(
        "CONSUMER.CREATE.%S.C", {"stream_name": "%S", "config": {"durable_name": "C", "ack_policy": "explicit"}}
    )
    builder.restart()
    builder.ask("CONSUMER.MSG.NEXT.%S.C", {"batch": 9}, "pull")
    rewritten = rewrite_trace(builder.trace(), Environment("file"), 1).trace
    with OwnedServer(f"{nats_server_binary} -c {{config}}") as server:
        differences = check(Target(server.url, strict=False).with_owned_server(server), {1: rewritten})
    assert not differences, "\n".join(map(describe_deviation, differences.values()))
