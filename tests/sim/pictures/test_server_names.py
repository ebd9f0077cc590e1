"""Every result says which server ran, and an imitation says that it is one."""

import json
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest

from refjs.cli.main import main
from sim.deployments.profiles import SAFE, build_profile
from sim.deployments.raft_group import RaftGroup
from sim.histories.history import load
from sim.pictures import timeline
from sim.plans.plan import Plan
from sim.plans.server_choice import describe_server
from sim.report import story
from sim.report.content import build_report_data
from sim.scenarios.findings import FINDINGS
from sim.scenarios.gallery import play
from sim.scenarios.registry import SCENARIOS
from sim.scenarios.scenario import run

IMITATION = "an imitation of nats-server 2.12.1"
IMITATING = replace(SCENARIOS["raft_group"], deploy=partial(RaftGroup, profile=build_profile("2.12.1")))
SHORT = Plan(1_000, 2_000)


def test_story_picture_and_report_name_the_release_of_a_profile() -> None:
    """The plan does not name that release."""
    played = run(IMITATING, 1, SHORT)
    assert played.server == IMITATION
    assert IMITATION in story.describe_run(played.history, played.result)[0]
    assert IMITATION in timeline.draw(played.history, played.result).get_suptitle()
    assert IMITATION in build_report_data(played.history, played.result).facts


def test_saved_history_keeps_its_server_outside_the_fingerprint(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """``check`` names the server too."""
    played = run(IMITATING, 1, SHORT)
    played.history.save(tmp_path / "run.jsonl")
    main(["sim", "check", str(tmp_path / "run.jsonl")])
    assert f"The servers ran {IMITATION}." in capsys.readouterr().out
    played.history.ran_on = "another server"
    assert load(tmp_path / "run.jsonl").fingerprint() == played.history.fingerprint()


def test_older_history_of_the_gallery_does_not_claim_a_server(tmp_path: Path) -> None:
    """The gallery plays one plan on several servers. A built-in scenario always runs refjs by default."""
    finding, path = FINDINGS[0], tmp_path / "run.jsonl"
    runs = play(finding, finding.profile), play(finding, SAFE), run(SCENARIOS["raft_group"], 1, SHORT)
    assert [each.server for each in runs] == [f"an imitation of nats-server {finding.profile.release}", *["refjs"] * 2]
    for played, server in zip(runs, ("", "", "refjs"), strict=True):
        played.history.save(path)
        first, _, rest = path.read_text().partition("\n")
        older = {name: value for name, value in json.loads(first).items() if name != "ran_on"}
        path.write_text(f"{json.dumps(older)}\n{rest}")
        assert describe_server(load(path)) == server
