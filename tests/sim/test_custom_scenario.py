"""A user's file can define a scenario with its own properties, and every command accepts it."""

import json
import re
from pathlib import Path

import pytest

from refjs.cli.main import main
from tools.tidy import ROOT

ODD = """from dataclasses import replace
from sim import SCENARIOS
def odd(evidence):
    return evidence.nothing
it = replace(SCENARIOS['raft_group'], checkers=(odd,))
"""
GUIDE = (ROOT / "docs" / "study-failures" / "plans.md").read_text()


@pytest.fixture
def mine(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The example file from the guide, saved in the current directory."""
    monkeypatch.chdir(tmp_path)
    found = re.search(r"```python\n(.*?)```", GUIDE.partition("## Define a scenario")[2], re.DOTALL)
    assert found is not None
    file = tmp_path / "mine.py"
    file.write_text(found[1])
    return file


def test_guide_example_violates_only_its_custom_property(mine: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """The guide's example runs, violates only its own property, and replays identically."""
    assert main(["sim", "run", "mine.py:crash", "--json", "--save-plan", "plan.yaml", "--history", "run.jsonl"]) == 1
    reported = json.loads(capsys.readouterr().out)
    broken = {verdict["id"]: verdict["findings"] for verdict in reported["properties"] if verdict["verdict"] != "ok"}
    assert (reported["scenario"], list(broken)) == ("mine.py:crash", ["answered_soon"])
    assert "took too long" in broken["answered_soon"][0]

    assert main(["sim", "replay", "plan.yaml"]) == 0
    assert main(["sim", "check", "run.jsonl"]) == 0, "a history does not run the file that it names"
    assert main(["sim", "check", "run.jsonl", "--scenario", "mine.py:crash"]) == 1
    assert mine.exists()


def test_custom_checker_may_yield_its_violations(mine: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """A checker may yield its findings instead of returning a list."""
    mine.write_text(ODD.replace("return evidence.nothing", "yield 'it is odd'"))

    assert main(["sim", "run", "mine.py:it"]) == 1
    assert "odd: it is odd" in capsys.readouterr().out


@pytest.mark.long
def test_campaign_workers_load_custom_scenario(mine: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """The workers load the user's file, and its seeds are run again after the file has changed."""
    words = ["sim", "campaign", "mine.py:crash", "--seeds", "2", "--jobs", "2", "--out", "rows.jsonl", "--json"]
    assert main(words) == 1
    rows = [json.loads(line) for line in capsys.readouterr().out.splitlines()]
    assert [row["violated"] for row in rows] == [["answered_soon"]] * 2

    mine.write_text(mine.read_text().replace("3 * 10**9", "30 * 10**9"))
    assert main(words) == 0


@pytest.mark.parametrize(
    ("name", "text", "says"),
    [
        ("nowhere.py:it", None, "cannot read the scenario file nowhere.py: No such file or directory"),
        ("mine.py:it", None, "mine.py has no scenario 'it'; it defines mine.py:crash"),
        ("mine.py", None, "specify a scenario in mine.py; it defines mine.py:crash"),
        ("mine.py:it", "it = 3", "mine.py defines no scenario; assign a sim.Scenario to a top-level name"),
        ("mine.py:it", "it = ", "mine.py, line 1 raised SyntaxError: invalid syntax"),
        ("mine.py:it", "\nit = 1 / 0", "mine.py, line 2 raised ZeroDivisionError: division by zero"),
        (
            "mine.py:it",
            ODD.replace("evidence.nothing", "None"),
            "mine.py: odd must return a list of violations (empty if the property holds), not None",
        ),
        (
            "mine.py:it",
            ODD.replace("checkers=(odd,)", "plan=lambda rng, servers: 3"),
            "mine.py: <lambda> must return a sim.Plan, not 3",
        ),
        (
            "mine.py:it",
            ODD,
            "mine.py, line 4 raised AttributeError: 'Evidence' object has no attribute 'nothing'",
        ),
    ],
)
def test_bad_scenario_file_gets_a_one_line_error(
    mine: Path, capsys: pytest.CaptureFixture[str], name: str, text: str | None, says: str
) -> None:
    """If a user's file lacks something or raises an exception, a one-line error says so and gives the line."""
    if text is not None:
        mine.write_text(text)
    assert main(["sim", "run", name]) == 2
    reported = capsys.readouterr().err
    assert (says in reported, reported.count("\n")) == (True, 1), reported
