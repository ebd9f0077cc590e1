"""A hunt plays random traces on replicated streams, and finds the faults that show only in a cluster."""

import json
import shlex
import subprocess
import sys
from contextlib import closing
from functools import cache
from itertools import islice
from pathlib import Path
from typing import Final

import pytest
from msgspec.structs import replace

from refjs.cli.main import main
from refjs.conform.environments.environment import Cluster, Environment, rewrite_trace
from refjs.conform.generator.generate import CONSUMERS, random_trace
from refjs.conform.hunting.cases import Need, Part
from refjs.conform.hunting.causes import Causes
from refjs.conform.hunting.cluster_crashes import find_crash_log
from refjs.conform.hunting.comparisons import Target
from refjs.conform.hunting.on_clusters import SHARING
from refjs.conform.hunting.reproduction import Result, run_reproduction_once
from refjs.conform.hunting.scheduler import Batch, Task
from refjs.conform.hunting.shrink import shrink_while_failing
from refjs.conform.hunting.supply import Supply
from refjs.conform.hunting.symptoms import features_of_steps, short_step_name
from refjs.conform.hunting.triage import Triage
from refjs.conform.reports import failures, scripts
from refjs.conform.traces import trace
from refjs.conform.traces.builder import Case, TraceBuilder
from refjs.conform.traces.compare import ANY_TIME, compare_observations, normalize_recording
from refjs.conform.traces.replication import TAKES_DOWN, add_replicas, list_faults
from refjs.conform.traces.run import TraceDeviation, normalized_refjs_replies
from refjs.conform.traces.trace import Disrupt, FormCluster, Operate, Request, Step, Trace, TraceError
from refjs.testing.peer import find_nats_server
from tests.compiled_core import needs_interpreted_core

PYTHON: Final = shlex.quote(sys.executable)
REFJS: Final = f"{PYTHON} -m refjs serve -c {{config}}"
FAULTY: Final = (
    f"{PYTHON} {shlex.quote(str(Path(__file__).with_name('faulty_cluster.py')))} {{}} serve -c {{{{config}}}}"
)
FORGETFUL: Final = FAULTY.format("forget_delivery_counts")


@cache
def draw_traces(part: Part) -> list[Trace]:
    """Return a few traces from each of many batches."""
    if part is Part.FAULTS:
        return [next(iter(Supply(Need.CLUSTER, seed, part=part, corpus=()))).trace for seed in range(30)]
    return [case.trace for case in islice(Supply(Need.CLUSTER, 1, corpus=()), 120)]


def build_trace(*operating: Step) -> Trace:
    """Return a trace in which a message is delivered twice before the steps ``operating``, and once after them."""
    builder = TraceBuilder()
    builder.add(FormCluster(at=0))
    builder.create(storage="file")
    builder.ask(
        "CONSUMER.CREATE.%S.C", {"stream_name": "%S", "config": {"durable_name": "C", "ack_policy": "explicit"}}
    )
    builder.publish("%.a", "x")
    for steps in ((), operating):
        builder.ask("CONSUMER.MSG.NEXT.%S.C", {"batch": 1}, "pull")
        for step in steps:
            builder.add(replace(step, at=builder.now))
        builder.ack("%S.C", 1 if steps else 0, "-NAK")
    builder.ask("CONSUMER.MSG.NEXT.%S.C", {"batch": 1}, "pull")
    return add_replicas(builder.trace())


LEAD: Final = Operate(at=0, lane="lead", action="lead", stream="%S", consumer="C", server="n3")
KILL: Final = Disrupt(at=0, lane="kill", fault="kill", server="n3")
START: Final = Disrupt(at=0, lane="start", fault="start empty", server="n3")


def test_random_traces_have_every_action_and_fault() -> None:
    """They also have the requests whose replies depend on replicated state."""
    used = features_of_steps(
        [step for part in (Part.ALL, Part.FAULTS) for each in draw_traces(part) for step in each.steps]
    )
    faults = {f"server {each}" for each in (*TAKES_DOWN, "start", "start empty", "pause", "lead")}
    actions = {"lead", "consumer lead", "scale", "move", "remove peer", "compare"}
    assert faults | actions | {"ack -NAK", "publish Nats-Msg-Id", "CONSUMER.PAUSE", "STREAM.PURGE"} <= used


def test_the_traces_of_a_batch_have_the_same_faults() -> None:
    """Otherwise each trace would need elections of its own."""
    cases = islice(Supply(Need.CLUSTER, 1, part=Part.FAULTS, corpus=()), SHARING)
    assert len({list_faults(case.trace) for case in cases}) == 1


def test_a_random_trace_creates_no_stream_while_a_server_is_down() -> None:
    """A correct cluster cannot place three replicas then, but the standalone rehearsal would succeed."""
    for each in draw_traces(Part.FAULTS):
        is_down = False
        for step in each.steps:
            is_down = step.fault in TAKES_DOWN if isinstance(step, Disrupt) else is_down
            assert not (is_down and short_step_name(step) in {"STREAM.CREATE", "STREAM.RESTORE"})


@pytest.mark.parametrize("number", range(5))
def test_a_stored_trace_expects_the_replies_of_its_rehearsal(number: int) -> None:
    """The stored trace asks for replicas, which a standalone server would refuse."""
    generated = rewrite_trace(
        random_trace(1, number, CONSUMERS),
        Environment(cluster=Cluster.STEADY, faults=[("kill", "n3"), ("start", "n3")]),
        1,
    )
    stored = trace.decode(trace.encode(generated.trace))
    assert '"num_replicas":3' in trace.encode(stored)
    assert (
        compare_observations(normalize_recording(generated.recording), normalized_refjs_replies(stored), ANY_TIME)
        is None
    )


def test_shrinking_keeps_the_cluster_and_does_not_leave_a_server_down() -> None:
    """A kill without its start would cost the next fault its quorum."""

    def fails(version: Trace) -> bool:
        names = [short_step_name(step) for step in version.steps]
        assert trace.needs_cluster(version)
        assert ("server kill" in names) == ("server start empty" in names)
        return {"STREAM.CREATE", "server start empty"} <= set(names)

    _, create, *others = shrink_while_failing(build_trace(LEAD, KILL, START), fails).steps
    assert isinstance(create, Request)
    assert create.json == {"name": "%S", "storage": "file", "num_replicas": 3}
    assert [short_step_name(step) for step in others] == ["server kill", "server start empty"]


def test_a_trace_that_disrupts_a_server_without_a_cluster_is_refused() -> None:
    """Users may edit a reproduction."""
    with pytest.raises(TraceError, match="must begin with a cluster step"):
        trace.decode(trace.encode(Trace(steps=[KILL], end=0)))


@pytest.mark.long
def test_a_correct_cluster_passes_every_kind_of_step() -> None:
    """The two traces run together, on the cluster without faults and on one with faults."""
    scale, move, remove = (
        Operate(at=0, lane=action, action=action, stream="%S", server="leader", replicas=2)
        for action in ("scale", "move", "remove peer")
    )
    traces = [build_trace(scale, move, remove, LEAD), build_trace(LEAD, KILL, START, replace(LEAD, lane="again"))]
    found: list[TraceDeviation | None] = []

    def play() -> Task[None]:
        found.extend((yield Batch(traces)))

    with closing(Target("", strict=False, commands=[REFJS]).make_scheduler(Need.CLUSTER)) as scheduler:
        scheduler.run(iter([play()]))
    assert [each and each.mismatch for each in found] == [None, None]


@pytest.mark.long
@needs_interpreted_core
def test_random_traces_show_that_a_new_leader_forgets_delivery_counts() -> None:
    """Unmodified refjs is the control."""
    environment = Environment(cluster=Cluster.NEW_LEADERS)
    traces = [rewrite_trace(random_trace(1, number, CONSUMERS), environment, 1).trace for number in range(12)]
    found: list[TraceDeviation | None] = []

    def play(played: Trace) -> Task[None]:
        found.extend((yield Batch([played])))

    def is_shown() -> bool:
        return any(each and each.mismatch.place.endswith(".num_redelivered") for each in found)

    with closing(Target("", strict=False, commands=[FORGETFUL, REFJS]).make_scheduler(Need.CLUSTER)) as scheduler:
        scheduler.run(map(play, traces), is_shown)
    assert is_shown()


@pytest.mark.long
@needs_interpreted_core
def test_replicas_that_differ_are_noticed_without_an_election() -> None:
    """Every reply is right, because only the followers forget."""
    found: list[TraceDeviation | None] = []

    def play() -> Task[None]:
        found.extend((yield Batch([build_trace(Operate(at=0, lane="compare", action="compare", stream="%S"))])))

    commands = [FAULTY.format("forget_as_follower"), REFJS]
    with closing(Target("", strict=False, commands=commands).make_scheduler(Need.CLUSTER)) as scheduler:
        scheduler.run(iter([play()]))
    assert [each and each.mismatch.theirs for each in found] == ["The replicas differ in consumer num_redelivered."]


@pytest.mark.slow
@needs_interpreted_core
def test_a_fault_of_a_new_leader_is_proven_shrunk_and_reproduced() -> None:
    """The shrunk trace keeps one of its two changes of leaders."""
    case, found = Case("", "", (), build_trace(LEAD, replace(LEAD, lane="again", server="n2"))), list[TraceDeviation]()
    with closing(Target("", strict=False, commands=[FORGETFUL, REFJS]).make_scheduler(Need.CLUSTER)) as scheduler:
        triage = Triage(scheduler, Causes(), lambda cause, _: found.append(cause.deviation))
        scheduler.run(iter([triage.play_confirm_and_shrink(case)]), lambda: bool(found))
    (finding,) = found
    assert finding.counts is not None
    assert (finding.counts.is_proven, finding.counts.is_fix) == (True, False)
    assert [type(step) for step in finding.trace.steps if isinstance(step, Operate | Disrupt)] == [Operate]
    failure, *_ = failures.failures_from_trace_deviation(finding, Case("", "", (), finding.trace), needs="cluster")
    test = scripts.reproduce_call_argument(failure, None)
    assert test is not None
    results = [run_reproduction_once(test, None, start).result for start in (FORGETFUL, REFJS, None)]
    assert results == [Result.SHOWN, Result.CORRECT, Result.UNDECIDED]


@pytest.mark.long
@needs_interpreted_core
def test_a_server_that_crashes_as_it_becomes_the_leader_is_noticed() -> None:
    """The client's own server keeps running."""
    log = find_crash_log(FAULTY.format("crash_after_redelivery"), [build_trace(LEAD)])
    assert str(log).startswith("The process exited with code 70.")


@pytest.mark.peer
@pytest.mark.slow
def test_clustering_hunt_runs_without_internal_errors(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """The hunt runs traces on clusters, stops when its budget is used up, and has no internal error."""
    start, report = f"{shlex.quote(str(find_nats_server()))} -c {{config}}", tmp_path / "report.json"
    options = ["--level", "clustering", "--random-only", "--budget", "40s", "--json", str(report)]
    main(["conform", "hunt", "--start", start, *options])
    assert " on clusters." in capsys.readouterr().out
    assert json.loads(report.read_text())["internal_errors"] == []


@pytest.mark.parametrize("command", ["conform trace --server nats://127.0.0.1:1", "sim run --trace"])
def test_command_for_one_server_refuses_a_trace_that_operates_a_cluster(command: str, tmp_path: Path) -> None:
    """The command would otherwise skip those steps, or fail with an internal error."""
    (path := tmp_path / "trace.json").write_text('{"end": 1, "steps": [{"do": "cluster", "at": 0}]}')
    words = [sys.executable, "-m", "refjs", *command.split(), str(path)]
    ran = subprocess.run(words, capture_output=True, text=True, check=False)
    assert (ran.returncode, "operates a" in ran.stderr) == (2, True)
