"""The model checker's counterexamples become plans that show the same violation in the simulator."""

from dataclasses import replace
from pathlib import Path

import pytest

from refjs.cli.main import main
from refjs.models.explorer import Violation, explore
from refjs.models.raft_scopes import MUTANTS, Mutant, counterexample_to_yaml_plan
from refjs.models.raft_small import RaftModel, Scope
from sim.plans.actions import Step
from sim.plans.plan import BadPlanError, parse_plan
from sim.scenarios.registry import scenario_named
from sim.scenarios.scenario import run


def found(scope: Scope) -> Violation:
    """Return the shortest counterexample in a scope."""
    violation = explore(RaftModel(scope), states_max=1_000_000).violation
    assert violation is not None
    return violation


def broken(plan: str) -> set[str]:
    """Return the properties that are violated when simulated servers follow a plan."""
    outcome = run(scenario_named("raft_steps"), 1, parse_plan(plan))
    return {verdict.property_id for verdict in outcome.result.verdicts if not verdict.ok}


@pytest.mark.parametrize("mutant", MUTANTS, ids=lambda mutant: mutant.scope.name)
def test_counterexample_violates_the_same_property_in_the_simulator(mutant: Mutant) -> None:
    """When servers with the bug replay the counterexample, the checkers find what the model checker found."""
    assert mutant.property_id in broken(counterexample_to_yaml_plan(mutant.scope, found(mutant.scope)))


def test_counterexample_does_not_reproduce_on_correct_servers() -> None:
    """Without the bug, the same steps either violate nothing or are refused as impossible with a clear error."""
    double_vote, early_ack = MUTANTS[0].scope, MUTANTS[2].scope
    kept = [
        counterexample_to_yaml_plan(replace(scope, rules=Scope("").rules), found(scope))
        for scope in (double_vote, early_ack)
    ]

    assert broken(kept[0]) == set()
    with pytest.raises(BadPlanError, match="at 80000 ms is not possible: no such message was sent to n3"):
        broken(kept[1])


def test_plan_carries_the_settings_of_its_scope() -> None:
    """The plan includes the scope's slow disks, pre-votes, small batches and initial members."""
    scope = Scope("", terms_max=1, slow_sync=True, prevote=True, batch=1, members="ab", log_max=1)
    violation = Violation("R1", ("a campaigns", "a has synced its disk", "a restarts", "a loses power"))
    plan = counterexample_to_yaml_plan(scope, violation)

    events = [action.event for action in parse_plan(plan).clients or () if isinstance(action, Step)]
    assert events[:4] == [
        "all send 1 at a time",
        "all ask before they campaign",
        "all have slow disks",
        "all begin with n1, n2",
    ]
    assert broken(plan) == set()


def test_liveness_violation_has_no_plan() -> None:
    """The steps that lead to a state do not show whether the group can recover from it."""
    assert counterexample_to_yaml_plan(Scope(""), Violation("L1", ("a campaigns",))) == ""


@pytest.mark.parametrize(
    ("event", "said"),
    [
        ("n1 sleeps", "is not a Raft step"),
        ("n9 campaigns", "names an unknown server 'n9'; the servers are n1, n2, n3"),
        ("all break the_rules", "unknown Raft rule 'the_rules'; the rules are vote_before_sync, "),
    ],
)
def test_invalid_or_missing_raft_steps_get_a_clear_error(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], event: str, said: str
) -> None:
    """A plan with an unknown step is refused, and so is a run without any steps."""
    path = tmp_path / "plan.yaml"
    path.write_text(
        f"scenario: raft_steps\nclients:\n- {{at_ms: 1, do: step, event: {event}}}\nheal_ms: 1\nend_ms: 9\n"
    )

    assert main(["sim", "run", "--plan", str(path)]) == 2
    assert said in capsys.readouterr().err
    assert main(["sim", "run", "raft_steps"]) == 2
    assert "generate one with `refjs models --plans FOLDER`" in capsys.readouterr().err


def test_unusable_plans_directory_is_refused_before_exploring(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """Nothing is explored if the plans could not be written."""
    (tmp_path / "file").touch()

    assert main(["models", "--plans", str(tmp_path / "file")]) == 2
    assert capsys.readouterr().err.endswith("file: File exists\n")
