"""An exploration finds a bug of nats-server without a written plan, and the gallery shows the published ones."""

import json
import re
from pathlib import Path

import pytest

from refjs.cli.main import main
from refjs.support.release_names import NEWEST
from sim.plans.plan import load_plan
from sim.plans.server_choice import ServerChoice
from sim.scenarios.findings import Finding
from sim.scenarios.harms import find_harms
from sim.scenarios.real_gallery import REAL_FINDINGS, show_on_real_releases
from sim.scenarios.registry import SCENARIOS
from sim.scenarios.scenario import run
from sim.search.exploration import search

pytestmark = pytest.mark.needs("go")
PLANS = sorted((Path(__file__).parents[3] / "examples/real_clusters/findings").glob("*.yaml"))
KNOWN_FAILURES = [path for path in PLANS if "known_failure:" in path.read_text()]


def test_finding_is_a_smaller_plan_that_replays_with_its_logs(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """Every second generated plan fails on 2.10.22. The test shortens the time for shrinking."""
    monkeypatch.setattr(search, "SHRINK_SECONDS", 3.0)
    words = ["sim", "explore", "--real", "--release", "2.10.22", "--runs", "4", "--seed", "1022", "--jobs", "1"]
    assert main([*words, "--out", str(tmp_path), "--json"]) == 1
    finding = json.loads(capsys.readouterr().out.splitlines()[0])
    plan = Path(finding["plan"])
    assert (finding["server"], plan.parent.name) == ("nats-server 2.10.22", finding["harm"])
    assert "Version:  2.10.22" in plan.with_name("n1.log").read_text()
    assert "refjs sim replay plan.yaml" in plan.with_name("report.md").read_text()
    assert load_plan(plan).came_to is not None
    assert main(["sim", "replay", str(plan)]) == 0
    assert "The history is identical" in capsys.readouterr().out


@pytest.mark.parametrize("finding", REAL_FINDINGS, ids=lambda each: each.name)
def test_gallery_shows_a_published_bug_on_its_release_and_not_on_refjs(finding: Finding) -> None:
    """Each violates the property that the imitation of the bug violates."""
    shown = show_on_real_releases(finding)
    assert shown.as_expected
    assert (shown.historic.server, shown.safe.server) == (f"nats-server {shown.finding.profile.release}", "refjs")


@pytest.mark.parametrize("path", KNOWN_FAILURES, ids=lambda each: each.stem)
def test_plan_of_a_listed_bug_shows_its_harm(path: Path) -> None:
    """Some of these plans were found on real processes, so they also show that simulated time is faithful."""
    plan = ServerChoice(NEWEST, real=True).apply(load_plan(path))
    assert plan.known_failure is not None
    known = re.sub(r"\d[\d,]* .*", "", plan.known_failure.harms[0])
    runs = (run(SCENARIOS[plan.scenario], (plan.seed or 0) + number, plan) for number in range(10))
    assert any(harm.sentence.startswith(known) for each in runs for harm in find_harms(each.history, each.result))
