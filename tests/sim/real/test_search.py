"""The search of real clusters: its plans, its shrinker, its grouping and its command."""

import json
import shlex
import subprocess
import sys
from pathlib import Path
from random import Random

import pytest
from sim.real.search.findings import Finding, Findings
from sim.real.search.load import LoadGauge
from sim.real.search.trials import Trial, detect_server_version

from refjs.cli.main import main
from refjs.core.types.release_behaviour import DEFAULT, profile
from refjs.core.types.rng import Rng
from sim import faults as f
from sim.checkers.verdict import Kind
from sim.deployments.real.configuration import Tuning
from sim.deployments.real.route_cues import VISIBLE_CUES
from sim.plans import actions as a
from sim.plans.conditions import list_fault_kinds_and_features
from sim.plans.plan import Plan, check, parse_plan
from sim.real.fleet import Fleet, Installation, NoLeaderError
from sim.scenarios.playable import adapt_plan_to_real_servers, generate_playable_plan
from sim.scenarios.registry import scenario_named
from sim.scenarios.scenario import run
from sim.search.shrinking import shift_events_earlier
from tests.sim.real.planted_failures import LARGE, NEEDED, fail, fail_with_needed_faults, generate_plans, investigate


def test_generated_plans_are_playable_and_cover_every_condition_and_event() -> None:
    """No step of a generated plan is dropped on real servers."""
    plans = generate_plans(200)
    for plan in plans:
        check(plan)
        assert adapt_plan_to_real_servers(plan, can_upgrade=True)[0] == plan
    assert all(parse_plan(plan.dump()) == plan for plan in plans[:10])
    conditions = {each for plan in plans for each in list_fault_kinds_and_features(plan)}
    assert len(conditions) == 17
    assert {each.cue for plan in plans for each in plan.faults if isinstance(each, f.Ambush)} == set(VISIBLE_CUES)


def test_simulated_refjs_survives_a_generated_plan() -> None:
    """The stretched times and the drawn settings cause no false alarm. Simulated servers need a first election."""
    plan = shift_events_earlier(generate_playable_plan(Rng(2), DEFAULT, can_upgrade=False), -1, -10_000)
    assert run(scenario_named(plan.scenario), 1, plan).result.kind is Kind.OK


def test_plans_use_settings_from_the_field_tables_only_if_the_release_has_them() -> None:
    """The simulator's own generator never draws ``deny_delete`` or ``allow_msg_ttl`` for these streams."""
    rng, names = Rng(1), {}
    for release in ("2.10.25", "2.15.4"):
        plans = [generate_playable_plan(rng, profile(release), can_upgrade=False) for _ in range(30)]
        names[release] = {name for plan in plans for each in plan.clients or () for name in getattr(each, "config", ())}
    assert {"deny_delete", "inactive_threshold"} <= names["2.10.25"] & names["2.15.4"]
    assert {"allow_msg_ttl", "allow_atomic"} <= names["2.15.4"] - names["2.10.25"]


def test_reliable_failure_shrinks_to_the_needed_faults() -> None:
    """The plan also ends sooner, and its frequency is counted on the shrunk plan alone."""
    finding = investigate(Finding(1, "lost", fail(LARGE)), fail_with_needed_faults)
    assert finding.trial.plan == Plan(3_501, 53_501, NEEDED, (a.AddStream(0),))
    assert finding.describe_frequency() == "The failure recurred in 3 of 3 replays."


def test_unreliable_failure_shrinks_without_losing_a_needed_fault() -> None:
    """If a third of the plays pass by chance, most unnecessary faults are still removed."""
    random = Random(1)

    def play(plan: Plan) -> Trial:
        return fail_with_needed_faults(plan) if random.randrange(3) else Trial(plan)

    shrunk = [investigate(Finding(1, "lost", fail(LARGE)), play).trial.plan.faults for _ in range(30)]
    assert all(set(NEEDED) <= set(faults) for faults in shrunk)
    assert shrunk.count(NEEDED) > 15


@pytest.mark.parametrize(("kind", "counts"), [(Kind.LIVENESS, False), (Kind.SAFETY, True)])
def test_failure_that_never_recurs_counts_only_if_it_violates_safety(kind: Kind, *, counts: bool) -> None:
    """One missed deadline is no finding."""
    finding = investigate(Finding(1, "lost", fail(LARGE, kind=kind)), Trial)
    assert (finding.is_confirmed, finding.replays) == (counts, (0, 6))


def test_failures_with_one_cause_merge_after_shrinking() -> None:
    """Another harm and other conditions each keep their own finding."""
    findings, small = Findings(), Plan(1, 2, NEEDED, (a.AddStream(0), a.Purge(1)))
    first, second = findings.add_failure(fail(LARGE)), findings.add_failure(fail(small))
    for other in (fail(small, "crash"), fail(Plan(1, 2, (f.Pause(1, 1),)))):
        assert findings.add_failure(other) is not None
    assert findings.merge_duplicates() == []

    first = investigate(first, fail_with_needed_faults)

    assert findings.merge_duplicates() == [second]
    assert findings.add_failure(fail(small)) is None
    assert (first.plans, len(findings.all)) == (3, 3)


def test_acks_without_a_sequence_form_one_finding_under_any_conditions() -> None:
    """nats-server 2.10 sends such acks in many plans, and each further finding would need its own replays."""
    findings = Findings()
    assert findings.add_failure(fail(LARGE, "unnumbered")) is not None
    assert findings.add_failure(fail(Plan(1, 2, (f.Pause(1, 1),)), "unnumbered")) is None
    assert findings.add_failure(fail(LARGE)) is not None


def test_loss_with_reused_sequences_is_not_attributed_to_a_plain_loss() -> None:
    """A finding that needs no fault must not absorb every other loss."""
    findings = Findings()
    findings.add_failure(fail(Plan(1, 2)))
    assert findings.add_failure(fail(LARGE)) is None
    assert findings.add_failure(Trial(LARGE, fail(LARGE).reports | fail(LARGE, "reused").reports)) is not None


@pytest.mark.parametrize(("column", "has_room"), [(0, False), (1, False), (3, True), (7, False)])
def test_only_idle_time_leaves_room_for_another_cluster(tmp_path: Path, column: int, *, has_room: bool) -> None:
    """Low-priority work in another session takes as much CPU time as the search."""
    gauge, answers = LoadGauge(tmp_path / "stat"), []
    for second in range(1, 10):
        (tmp_path / "stat").write_text("cpu " + " ".join(str(200 * second * (at == column)) for at in range(10)))
        answers.append(gauge.can_start_another_cluster())
    assert answers[-1] == has_room


@pytest.mark.parametrize(
    ("options", "message"),
    [
        (["--start", "false {config}"], "the servers did not start: n1 exited with code 1"),
        (["--start", "nats-server"], "--start must contain {config}"),
        (["--start", "true {config}", "--scenario", "fuzz"], "--scenario applies only to simulated servers"),
        (["--upgrade-to", "true {config}"], "add --start"),
        (["--control", "true {config}"], "add --start"),
        (["--start", "true {config}", "--control", "true"], "--control must contain {config}"),
        (["--start", "a {config}", "--control", "b {config}", "--upgrade-to", "c {config}"], "cannot be combined"),
    ],
)
def test_search_with_unusable_options_exits_with_code_2(
    options: list[str], message: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """The command says what is wrong, and creates no folder."""
    assert main(["sim", "explore", "--out", str(tmp_path / "out"), *options]) == 2
    assert message in capsys.readouterr().err
    assert not (tmp_path / "out").exists()


@pytest.mark.slow
@pytest.mark.peer
def test_search_reports_servers_that_forget_their_stores(nats_server_binary: Path, tmp_path: Path) -> None:
    """A wrapper that deletes the store at each start causes a safety finding with a report and a script."""
    start = shlex.join(["sh", "-c", f'rm -rf "${{0%.conf}}"; exec {nats_server_binary} -c "$0"', "{config}"])
    options = ["--start", start, "--budget", "3m", "--seed", "1", "--jobs", "8", "--out", str(tmp_path), "--json"]

    done = subprocess.run([sys.executable, "-m", "refjs", "sim", "explore", *options], capture_output=True, check=False)

    assert done.returncode == 1, done.stderr
    finding = next(each for each in map(json.loads, done.stdout.splitlines()) if each["harm"] == "vanished")
    assert Path(finding["report"]).read_text().startswith(f"# {finding['finding']}")
    assert Path(finding["report"]).with_name("reproduce.py").exists()


def test_search_starts_if_only_its_second_cluster_elects_a_leader(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Two clusters in a row without a leader still end the command."""
    versions = ["", "2.10.25", "", ""]

    def start_servers(fleet: Fleet, _live: object) -> None:
        fleet.versions["n1"] = versions.pop(0)
        if not fleet.versions["n1"]:
            raise NoLeaderError

    monkeypatch.setattr(Fleet, "start_servers", start_servers)
    installation = Installation(["unused"], [], Tuning(), tmp_path)
    assert detect_server_version(installation)[0] == "2.10.25"
    with pytest.raises(NoLeaderError):
        detect_server_version(installation)
