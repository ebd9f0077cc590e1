"""``refjs sim replay`` compares histories within one version, and verdicts across versions.

Each release wrote its own plans here, with ``sim run leader_crash --seed 7 --save-plan`` and
``sim gallery power_failure --plans``.
"""

import json
import re
from pathlib import Path
from typing import Final

import pytest

from refjs import __version__
from refjs.cli.main import main
from sim.histories.history import load

HERE: Final = Path(__file__).parent
FAILING: Final = HERE / "failing-0.4.0.yaml"


@pytest.mark.parametrize("version", ["0.2.0", "0.3.0", "0.4.0"])
@pytest.mark.parametrize(("name", "headline"), [("passing", "passed: "), ("failing", "failed: an acknowledged mess")])
def test_plan_of_a_release_replays_with_its_verdict(
    version: str, name: str, headline: str, capsys: pytest.CaptureFixture[str]
) -> None:
    """The exit code is 0, and a history that differs gets a remark."""
    assert main(["sim", "replay", str(HERE / f"{name}-{version}.yaml")]) == 0
    out = capsys.readouterr().out
    assert out.startswith(headline)
    assert re.search(r"an earlier version of refjs, so .*\nThe verdict is the same\.\n$|The history is identical", out)


@pytest.mark.parametrize(
    ("came_to", "code", "remark"),
    [
        ("{verdict: safety, history: abc, violated: [P3], refjs: 0.4.1}", 0, "written by refjs 0.4.1"),
        (f"{{verdict: safety, history: abc, violated: [P3], refjs: {__version__}}}", 1, "The history differs"),
        ("{verdict: ok, history: abc}", 1, 'The verdict differs. It was "passed".'),
        ("{verdict: safety, history: abc, violated: [P8]}", 1, 'It was "failed: a stream exceeded its limits".'),
    ],
)
def test_only_another_version_excuses_a_different_history(
    came_to: str, code: int, remark: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """Another history fails the replay in the same version, and another verdict fails it in every version."""
    plan = tmp_path / "plan.yaml"
    plan.write_text(re.sub(r"came_to: .*", f"came_to: {came_to}", FAILING.read_text()))
    assert main(["sim", "replay", str(plan)]) == code
    assert remark in capsys.readouterr().out


def test_saved_files_name_their_version_outside_the_fingerprint(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """A plan and a history record the version, and a history without one is taken for that of an earlier version."""
    plan, history = tmp_path / "plan.yaml", tmp_path / "run.jsonl"
    main(["sim", "run", "--plan", str(FAILING), "--save-plan", str(plan), "--history", str(history), "--json"])
    fingerprint = json.loads(capsys.readouterr().out)["history"]
    assert f"refjs: {__version__}" in plan.read_text()
    assert (load(history).written_by, load(history).fingerprint()) == (__version__, fingerprint)

    changed = re.sub(r'"unseed":\d+', '"unseed":1', history.read_text())
    history.write_text(changed)
    assert main(["sim", "replay", str(history)]) == 1
    history.write_text(changed.replace(f',"refjs":"{__version__}"', ""))
    assert main(["sim", "replay", str(history)]) == 0
    assert capsys.readouterr().out.endswith("The verdict is the same.\n")


def test_plan_and_history_with_a_scenario_name_of_0_2_0_open(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """Both files select the renamed scenario, although no command accepts its former name."""
    plan, history = tmp_path / "plan.yaml", tmp_path / "run.jsonl"
    assert main(["sim", "run", "raft_fuzz", "--save-plan", str(plan), "--history", str(history)]) == 0
    for path in (plan, history):
        path.write_text(path.read_text().replace("raft_fuzz", "raft_anything").replace(__version__, "0.2.0"))
        capsys.readouterr()
        assert main(["sim", "replay", str(path), "--json"]) == 0
        assert json.loads(capsys.readouterr().out)["scenario"] == "raft_fuzz"
    assert main(["sim", "run", "raft_anything"]) == 2
