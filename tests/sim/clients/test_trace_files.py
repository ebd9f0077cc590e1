"""The simulator runs trace files and random traces, and its checker reports what it compared and injected."""

from pathlib import Path

import pytest

from refjs.cli.main import main
from refjs.conform.traces.builder import TraceBuilder
from refjs.conform.traces.setup import Account, Setup
from refjs.conform.traces.trace import Trace, encode
from sim import SCENARIOS, Plan, run
from sim.histories.records import VectorPlayed
from sim.plans.actions import Ending, Play
from sim.plans.plan import BadPlanError, load_plan
from sim.world import setup
from tests.search.simulator import judge_plan, plan_for
from tools.mutants.patch import Patch, apply_mutants, mutant_from_patch


def publishes(builder: TraceBuilder | None = None) -> Trace:
    builder = builder or TraceBuilder()
    builder.create(num_replicas=1)
    for _ in range(3):
        builder.publish("%.a", "x")
    builder.request_stream_info()
    return builder.trace()


@pytest.mark.parametrize("servers", ["1", "3"])
def test_a_saved_run_of_a_trace_file_replays_without_the_file(tmp_path: Path, servers: str) -> None:
    """The plan and the history contain the trace."""
    trace, plan, history = (tmp_path / name for name in ("bug.json", "plan.yaml", "run.jsonl"))
    trace.write_text(encode(publishes()))
    outputs = ["--save-plan", str(plan), "--history", str(history)]

    assert main(["sim", "run", "--trace", str(trace), "--servers", servers, *outputs]) == 0
    trace.unlink()

    assert '"vector":"bug.json"' in history.read_text()
    assert [main(["sim", "replay", str(each)]) for each in (plan, history)] == [0, 0]


@pytest.mark.parametrize(("content", "says"), [(None, "cannot be read"), ('{"end": 1}', "is not a valid trace")])
def test_bad_trace_file_error_names_the_file(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], content: str | None, says: str
) -> None:
    """The command line and a plan both name the file, which a plan looks for in its own folder."""
    trace, plan = tmp_path / "bug.json", tmp_path / "plan.yaml"
    if content is not None:
        trace.write_text(content)
    plan.write_text("clients:\n- {at_ms: 1, do: play, client: x1, scripts: [bug.json]}\nheal_ms: 1\nend_ms: 2\n")

    assert main(["sim", "run", "--trace", str(trace)]) == 2
    (line,) = capsys.readouterr().err.splitlines()
    assert f"{trace} {says}" in line
    with pytest.raises(BadPlanError, match=f"{trace} {says}"):
        load_plan(plan)


@pytest.mark.parametrize("name", ["random/1", "random/streams/1", "random/consumers/1"])
def test_a_missing_step_of_a_random_trace_is_ignored(name: str) -> None:
    """A stored plan still runs if its seed now gives a shorter trace."""
    plan = Plan(1, 20_000, (), (Play(5_000, "x1", (name,), steps=(1, 2, 9_999)),), setup.Setup(1, 50_000, quicker=8))
    done = run(SCENARIOS["traces"], 1, plan)

    assert done.result.kind == "ok"
    assert [each.vector for each in done.history.of(VectorPlayed)] == [name]


@pytest.mark.parametrize(
    ("ending", "fault"),
    [
        (Ending.KILL, "all servers killed"),
        (Ending.POWER, "power failure"),
        (Ending.LOST_DISK, "lost disk"),
        (Ending.KILL_LEADER, "leader killed"),
        (Ending.STEP_DOWN, "leader steps down"),
    ],
)
def test_the_verdict_names_the_fault_that_happened(ending: Ending, fault: str) -> None:
    """Every step is compared, and the features list only the injected fault."""
    trace = publishes()
    verdict = judge_plan(trace, plan_for(trace, 1, (3, 3), ending, 1), 1)

    assert (verdict.failure, verdict.features) == ("", frozenset({"3 replicas", fault}))
    assert len(verdict.judged.steps) == len(trace.steps)


def test_stepdown_request_is_not_compared_on_a_cluster() -> None:
    """The other steps are compared, although two accounts have a stream of the same name."""
    builder = TraceBuilder()
    builder.restart(setup=Setup(accounts=(Account(name="A"), Account(name="B"))))
    builder.create()
    builder.ask("STREAM.LEADER.STEPDOWN.%S")
    builder.account = "B"
    trace = publishes(builder)
    verdict = judge_plan(trace, plan_for(trace, 1, (3, 3), Ending.KILL, 0), 1)

    assert (verdict.failure, verdict.features) == ("", frozenset({"3 replicas"}))
    assert [step.at for step in trace.steps if step.at not in {each.at for each in verdict.judged.steps}] == [24]


def test_a_bug_in_recovery_fails_only_with_a_restart() -> None:
    """The failure's kind names the field without the step's number."""
    forgetting = "self.replica.stream.store.last_ts = None"
    trace = publishes()
    with apply_mutants(
        mutant_from_patch(Patch("refjs.core.replica.stream_log", function="StreamLog.open", append=forgetting))
    ):
        calm, restarted = (judge_plan(trace, plan_for(trace, 1, (1, 1), Ending.KILL, n), 1) for n in (0, 9))

    assert (calm.kind, restarted.kind) == ("", "M5 state.last_ts in the response to step")
