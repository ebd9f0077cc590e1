"""A search of real clusters with a control, and its verdict "inconclusive"."""

import json
from collections.abc import Callable
from itertools import count
from pathlib import Path

import pytest
from sim.real.search import scheduler
from sim.real.search.findings import Finding, Findings
from sim.real.search.trials import Trial

from refjs.cli.main import main
from refjs.search.workers import ThreadPool
from sim.commands import real_explore_command
from sim.plans.plan import Plan
from sim.real.fleet import Installation
from tests.sim.real.planted_failures import LARGE, NEEDED, fail, fail_with_needed_faults, investigate

Server = Callable[[Plan], Trial]


def compare(candidate: Server, control: Server) -> Finding:
    return investigate(Findings(has_control=True).add_failure(candidate(LARGE)), candidate, control)


def fail_on_plays(*numbers: int) -> Server:
    plays = count(1)
    return lambda plan: fail(plan) if next(plays) in numbers else Trial(plan)


def overload(plan: Plan) -> Trial:
    return Trial(plan, obstacle="the machine was overloaded")


def test_failure_of_the_candidate_alone_is_proven_again_after_shrinking() -> None:
    """Both counts belong to the shrunk plan."""
    finding = compare(fail_with_needed_faults, Trial)
    assert (finding.is_confirmed, finding.trial.plan.faults) == (True, NEEDED)
    assert finding.describe_frequency().startswith("The candidate did this in 6 of 6 plays, and the control in 0 of 6.")


@pytest.mark.parametrize(
    ("candidate", "control", "counts"),
    [(fail, fail, (1, 1, 1)), (fail_on_plays(1), Trial, (1, 0, 4)), (fail, overload, (0, 0, 0))],
    ids=["shared", "rare", "control never played"],
)
def test_loss_without_a_higher_rate_does_not_count(candidate: Server, control: Server, counts: tuple[int, ...]) -> None:
    """Without a control, one loss would count. Few rounds are spent on such a failure."""
    finding = compare(candidate, control)
    assert finding.counts is not None
    assert (finding.is_confirmed, finding.counts[1:], finding.trial.plan) == (False, counts, LARGE)


def test_failure_that_the_control_shows_at_a_lower_rate_counts() -> None:
    """One failure of the control needs more rounds, but does not excuse the candidate."""
    finding = compare(lambda plan: fail(plan) if plan == LARGE else Trial(plan), fail_on_plays(5))
    assert finding.counts is not None
    assert (finding.is_confirmed, finding.counts[1:]) == (True, (8, 1, 8))


def test_shared_harm_does_not_cover_another_harm_of_the_same_play() -> None:
    """The shared harm is the worse one."""
    finding = compare(lambda plan: Trial(plan, fail(plan).reports | fail(plan, "duplicate").reports), fail)
    assert (finding.is_confirmed, finding.harm) == (True, "duplicate")


def test_shared_failure_does_not_absorb_a_later_one_with_the_same_harm() -> None:
    """Only a proven finding saves the rounds of another plan."""
    findings = Findings(has_control=True)
    first = findings.add_failure(fail(LARGE))
    second = findings.add_failure(fail(LARGE))
    investigate(first, fail, fail)
    assert (second is not None, findings.merge_duplicates()) == (True, [])
    investigate(findings.add_failure(fail(LARGE)), fail)
    assert findings.add_failure(fail(LARGE)) is None


def test_new_failure_does_not_shrink_into_one_that_the_control_shares() -> None:
    """The control fails once the plan has lost its first fault, so that fault must stay."""
    finding = compare(fail, lambda plan: Trial(plan) if LARGE.faults[0] in plan.faults else fail(plan))
    assert finding.is_confirmed
    assert LARGE.faults[0] in finding.trial.plan.faults
    assert len(finding.trial.plan.faults) < len(LARGE.faults)


def test_smaller_plan_that_failed_only_once_does_not_replace_the_proven_one() -> None:
    """The report keeps the plan that its counts belong to."""
    once = fail_on_plays(1)
    finding = compare(lambda plan: fail(plan) if plan == LARGE else once(plan), Trial)
    assert (finding.is_confirmed, finding.trial.plan) == (True, LARGE)


@pytest.mark.parametrize(
    ("candidate", "control", "code", "says"),
    [
        (Trial, overload, 0, "Examined 2 plans and 0 replays."),
        (fail, fail, 0, "2 failures that the control shares"),
        (fail, Trial, 1, "1 finding"),
        (fail_on_plays(1), Trial, 6, "The result is inconclusive. 1 of 2 plans stayed undecided."),
        (fail, overload, 6, "10 plays did not count."),
        (overload, Trial, 6, "Only 0 of the 2 plans that a pass needs"),
    ],
)
def test_exit_code_follows_the_comparison(  # noqa: PLR0913, PLR0917 - four cases and three fixtures
    candidate: Server,
    control: Server,
    code: int,
    says: str,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    """The whole command runs, but each play is a function. The control plays only the plans that failed."""

    def play(installation: Installation, plan: Plan) -> Trial:
        return {"new": candidate, "old": control}[Path(installation.start[0]).name](plan)

    monkeypatch.setattr(scheduler, "play_plan", play)
    monkeypatch.setattr(scheduler, "generate_playable_plan", lambda *_, **__: LARGE)
    monkeypatch.setattr(real_explore_command, "parse_command", lambda text, _option: text.split())
    monkeypatch.setattr("sim.real.runner.parse_command", lambda text, _option: text.split())
    monkeypatch.setattr(real_explore_command, "detect_server_version", lambda _: ("2.15.4", True))
    monkeypatch.setattr(real_explore_command, "ProcessPool", lambda play, _jobs: ThreadPool(play, 1))
    servers = ["--start", "new {config}", "--control", "old {config}"]

    assert main(["sim", "explore", *servers, "--runs", "2", "--json", "--out", str(tmp_path)]) == code

    output = capsys.readouterr()
    assert says in output.err
    counts = [each["counts"] for each in map(json.loads, output.out.splitlines()) if each["confirmed"]]
    assert counts == ([{"candidate": 6, "control": 0, "rounds": 6}] if code == 1 else [])
