"""``refjs sim replay``, ``shrink`` and ``diff`` repeat, shrink and compare saved runs."""

import dataclasses
import json
from pathlib import Path
from typing import Literal

import pytest

from refjs.cli.main import main
from refjs.core.raft.config import RaftRules
from sim import SCENARIOS
from sim.analysis.divergence import first_divergence
from sim.checkers.catalogue import PROPERTY_IDS
from sim.checkers.evidence import Evidence
from sim.checkers.verdict import Kind
from sim.commands.plan_commands import check_saved_history, run_plan
from sim.faults import Kill, LostDisk
from sim.histories.history import History
from sim.histories.records import Began, Ended, Failed, Quieted
from sim.plans.actions import AddConsumer, AddStream, Publish, Pull
from sim.plans.plan import BadPlanError, Plan, load_plan
from sim.scenarios.raft_group import raft_group
from sim.scenarios.run_checks import FOLLOWS, STANDS
from sim.scenarios.scenario import Run, run
from sim.search.shrinking import Failure, NothingToShrinkError, plan_size, shrink
from sim.world.setup import Setup
from tests.sim.histories import acked, history, holds

LOST = """
scenario: raft_group
seed: 2
clients:
- {at_ms: 20000, do: publish, client: p1, count: 4, ids: none}
faults:
- {at_ms: 15000, fault: kill, lasting_ms: 40000, target: n3}
- {at_ms: 25000, fault: lost_disk, lasting_ms: 1000, target: n1}
- {at_ms: 25000, fault: lost_disk, lasting_ms: 1000, target: n2}
- {at_ms: 45000, fault: pause, lasting_ms: 1000, target: n2}
heal_ms: 60000
end_ms: 90000
"""


@pytest.fixture
def lost(tmp_path: Path) -> Path:
    """A plan under which two disks of three are lost."""
    path = tmp_path / "lost.yaml"
    path.write_text(LOST)
    return path


def test_losing_two_of_three_disks_is_an_allowed_loss(lost: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """Losing two of three disks gives an allowed loss, with the reason and its own exit code."""
    assert main(["sim", "run", "--plan", str(lost), "--json"]) == 6
    reported = json.loads(capsys.readouterr().out)
    notes = {verdict["id"]: verdict["note"] for verdict in reported["properties"] if verdict["verdict"] != "ok"}

    assert reported["verdict"] == "allowed-loss"
    assert "n1 and n2 lose fsynced data" in notes["P3"]


def test_every_property_says_whether_quorum_disk_loss_excuses_it() -> None:
    """Each new property must be classified by whether it may be violated after a quorum has lost its disks."""
    assert FOLLOWS.isdisjoint(STANDS)
    assert set(PROPERTY_IDS) == FOLLOWS | STANDS


UNCREATED = """
scenario: leader_crash
clients:
- {at_ms: 0, do: add_stream, replicas: 5}
- {at_ms: 2000, do: publish, client: p1, count: 4}
heal_ms: 2000
end_ms: 30000
"""


@pytest.mark.parametrize(("plan", "code"), [(LOST, 6), (UNCREATED, 6)], ids=["allowed loss", "stream never there"])
def test_a_saved_history_gets_the_verdict_of_its_run(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], plan: str, code: int
) -> None:
    """``judge`` gives a saved history the same verdicts and exit code as ``run`` did."""
    path, history = tmp_path / "plan.yaml", tmp_path / "run.jsonl"
    path.write_text(plan)

    assert main(["sim", "run", "--plan", str(path), "--history", str(history), "--json"]) == code
    assert main(["sim", "check", str(history), "--json"]) == code
    ran, checked = (json.loads(line) for line in capsys.readouterr().out.splitlines())
    assert checked["properties"] == ran["properties"]


@pytest.mark.parametrize(("what", "kind"), [("core", Kind.SAFETY), ("time", Kind.STUCK)])
def test_aborted_run_reports_only_the_abort(what: Literal["core", "time"], kind: Kind) -> None:
    """Lost or late messages in an unfinished run prove nothing."""
    result = check_saved_history(history(acked(1, 1, 2, 3), holds("n1"), Failed(4, what, ("it went wrong",))))

    assert [(verdict.property_id, verdict.kind) for verdict in result.verdicts] == [(what, kind)]


def test_saved_run_replays_identically_unless_its_plan_is_edited(
    lost: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """A saved plan and a saved history replay to the same history. An edited plan does not."""
    plan, history = tmp_path / "kept.yaml", tmp_path / "kept.jsonl"
    main(["sim", "run", "--plan", str(lost), "--save-plan", str(plan), "--history", str(history)])

    assert main(["sim", "replay", str(plan)]) == 0
    assert main(["sim", "replay", str(history), "--json"]) == 0
    assert json.loads(capsys.readouterr().out.splitlines()[-1])["same"] is True

    plan.write_text(plan.read_text().replace("at_ms: 45000", "at_ms: 44000"))
    assert main(["sim", "replay", str(plan)]) == 1
    assert "The history differs: " in capsys.readouterr().out


@pytest.mark.long
def test_shrink_keeps_the_release_profile(capsys: pytest.CaptureFixture[str]) -> None:
    """``shrink --release`` finds the failure of a release, and the shrunk plan names that release."""
    words = ["sim", "shrink", "raft_group", "--seed", "12"]
    assert main(words) == 2
    assert main([*words, "--release", "nats-2.15", "--json"]) == 1
    assert json.loads(capsys.readouterr().out)["plan"]["setup"]["release"] == "2.15.4"


def test_diff_shows_plan_changes_and_the_first_differing_event(
    lost: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """``diff`` compares two runs event by event, and also compares their plans. It reports equal runs as identical."""
    other = tmp_path / "other.yaml"
    other.write_text(LOST.replace("at_ms: 45000", "at_ms: 44000"))

    assert main(["sim", "diff", str(lost), str(lost)]) == 0
    assert "The histories are identical" in capsys.readouterr().out
    assert main(["sim", "diff", str(lost), str(other), "--json"]) == 1
    said = json.loads(capsys.readouterr().out)
    assert (said["same"], said["parting"]["one"]["mark"]) == (False, "paused")
    assert main(["sim", "diff", str(lost), str(other)]) == 1
    reported = capsys.readouterr().out
    assert "plan, faults: only in the first: {'at_ms': 45000, 'fault': 'pause'" in reported
    assert "The histories first differ at line " in reported
    assert '"mark":"paused"' in reported


def test_shorter_history_diverges_where_it_ends() -> None:
    """The end of the shorter history is a divergence, too."""
    longer = History(records=[Quieted(1), Ended(2, 3, 4)])
    parting = first_divergence(History(records=[Quieted(1)]), longer)

    assert parting is not None
    assert (parting.line, parting.one, parting.other) == (2, None, Ended(2, 3, 4))
    assert first_divergence(longer, longer) is None


@pytest.mark.slow
def test_failing_plan_shrinks_to_a_few_faults_and_publishes() -> None:
    """Fifteen faults and two thousand publishes shrink to at most two and twelve, with the same failure."""
    scenario = raft_group(RaftRules(ack_before_sync=True))
    loss = Failure(Kind.SAFETY, "P3")
    failing = next(found for seed in range(10) if loss.is_reproduced_by((found := run(scenario, seed)).result))

    def run_plan(plan: Plan) -> Run:
        return run(scenario, plan.seed or 0, plan)

    *_, last = shrink(failing, run_plan)
    faults, publishes, _, _ = plan_size(last.best.plan)

    assert faults <= 2 < len(failing.plan.faults)
    assert publishes <= 12
    assert loss.is_reproduced_by(run_plan(last.best.plan).result)


def test_interrupted_shrink_has_a_smaller_failing_plan() -> None:
    """Stopping halfway gives a smaller plan that fails in the same way."""
    scenario = raft_group(RaftRules(ack_before_sync=True))
    failing = next(found for seed in range(10) if (found := run(scenario, seed)).result.kind is Kind.SAFETY)
    halfway = shrink(failing, lambda plan: run(scenario, plan.seed or 0, plan))
    best = [next(halfway).best for _ in range(6)][-1]

    assert plan_size(best.plan) < plan_size(failing.plan)
    assert best.result.kind is Kind.SAFETY


@pytest.mark.smoke
def test_shrink_prints_the_story_and_writes_a_replayable_plan(
    lost: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """``shrink`` prints the story, and writes a plan that replays."""
    small = tmp_path / "small.yaml"

    assert main(["sim", "shrink", str(lost), "--out", str(small)]) == 6
    reported = capsys.readouterr().out
    assert "n1 loses its disk" in reported
    assert "P3 is violated" in reported
    plan = load_plan(small)
    assert [type(fault) for fault in plan.faults] == [Kill, LostDisk, LostDisk]  # The pause was irrelevant.
    assert sum(action.count for action in plan.clients or () if isinstance(action, Publish)) == 1
    assert main(["sim", "replay", str(small)]) == 0


def test_shrink_skips_candidates_that_are_invalid_plans(lost: Path) -> None:
    """A candidate that lacks something that its other steps need, such as its clients' stream, is skipped."""

    def refuse(plan: Plan) -> Run:
        raise BadPlanError(f"{len(plan.clients or ())} clients have no stream")

    failing = run_plan(load_plan(lost))
    *_, last = shrink(failing, refuse)

    assert last.runs > 1
    assert last.best is failing


@pytest.mark.parametrize("command", ["check", "replay", "shrink", "diff"])
def test_history_from_another_version_gets_a_clear_error(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], command: str
) -> None:
    """If the plan in a history is not valid in this version, nothing is run."""
    path = tmp_path / "old.jsonl"
    History(records=[Began("raft_group", 1, ("n1",), (), (), plan={"heal_ms": 1, "storms": 2}), Ended(0, 0, 0)]).save(
        path
    )

    assert main(["sim", command, *[str(path)] * (1 + (command == "diff"))]) == 2
    assert "the plan in the history is not valid in this version of refjs: " in capsys.readouterr().err


def test_passing_run_cannot_be_shrunk() -> None:
    """A run without a failure has nothing to shrink."""
    with pytest.raises(NothingToShrinkError, match="the run has no violations"):
        next(shrink(run(raft_group(), 1, Plan(1_000, 30_000)), lambda _: pytest.fail("nothing is to be run")))


@pytest.mark.parametrize(
    ("words", "says"),
    [
        (["run"], "specify a scenario, or a plan that names one"),
        (["replay", "/nowhere"], "/nowhere: No such file or directory"),
        (["shrink", "power_failure", "--out", "/nowhere/small.yaml"], "/nowhere: No such file or directory"),
        (["shrink", "nowhere"], "'nowhere' is neither a file nor a scenario; the scenarios are "),
        (["shrink", "raft_group"], "the run has no violations"),
    ],
)
def test_bad_input_exits_two_with_a_one_line_error(
    capsys: pytest.CaptureFixture[str], words: list[str], says: str
) -> None:
    """Bad input gets a one-line error and exit code 2."""
    assert main(["sim", *words]) == 2
    reported = capsys.readouterr().err
    assert says in reported
    assert reported.strip().count("\n") == 0


def test_shrink_removes_an_unneeded_stream_with_its_clients() -> None:
    """Only the one of two streams that the failure needs remains, without unnecessary settings."""
    clients = tuple(
        action
        for name in ("S1", "S2")
        for action in (
            AddStream(1_200, name, 1, config={"max_msgs": 50, "compression": "s2"}),
            AddConsumer(1_200, name, "c"),
            Publish(0, f"p{name}", 5, 20, stream=name),
            Pull(0, f"q{name}", stream=name, consumer="c"),
        )
    )

    def holds_nothing(evidence: Evidence) -> list[str]:
        """No message is published to S2."""
        return [str(each) for each in evidence.publishes.get("S2", ()) if each.outcome == "ok"]

    scenario = dataclasses.replace(SCENARIOS["fuzz"], checkers=(holds_nothing,))
    failing = run(scenario, 1, Plan(3_000, 11_000, (Kill(2_000, 100),), clients, Setup(1)))
    *_, last = shrink(failing, lambda plan: run(scenario, plan.seed or 0, plan))
    small = last.best.plan

    assert [(type(each), getattr(each, "config", {})) for each in small.clients or ()] == [
        (AddStream, {}),
        (Publish, {}),
    ]
    assert (small.faults, small.end_ms - small.heal_ms) == ((), 8_000)


def test_shrink_tries_nothing_after_its_time_budget(lost: Path) -> None:
    """If the time is already over, the result is the original run."""
    failing = run_plan(load_plan(lost))
    *_, last = shrink(failing, lambda _: pytest.fail("nothing is to be run"), is_over=lambda: True)

    assert last.best is failing
