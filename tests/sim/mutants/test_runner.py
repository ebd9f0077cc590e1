"""One command runs any patch file against each target."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

from tests.compiled_core import needs_interpreted_core
from tools.mutants.runner import main

pytestmark = needs_interpreted_core

ROOT = Path(__file__).parents[3]
HARMLESS = {
    "module": "refjs.core.raft.quorum",
    "sound": "len(self.peers) // 2 + 1",
    "faulty": "1 + len(self.peers) // 2",
}
HARMFUL = {
    "module": "refjs.core.replica.replica",
    "sound": "assert num_pending == expected,",
    "faulty": "assert num_pending != expected,",
}


def written(folder: Path, *patches: object) -> str:
    (folder / "patches.json").write_text(json.dumps(patches))
    return str(folder / "patches.json")


def test_exploration_kills_a_harmful_patch_but_not_a_harmless_one(tmp_path: Path) -> None:
    """Any consumer triggers the harmful patch, so the shrunk plan has at most a stream and a consumer."""
    words = [written(tmp_path, HARMLESS, HARMFUL), "--minutes", "0.05", "--shrink"]
    command = [sys.executable, "-m", "tools.mutants", "--against", "explore", *words]
    ran = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    first, *plan, survivor, last = ran.stdout.splitlines()

    assert ran.returncode == 1
    assert all(line.startswith("running mutants") for line in ran.stderr.splitlines())
    assert first.startswith("patch 2: killed by ")
    assert 2 <= len(plan) <= 3
    assert survivor.startswith("patch 1: SURVIVED")
    assert last == "1 of 2 mutants killed (50.0 %)"


@pytest.mark.slow
def test_the_traces_kill_a_broken_rule_and_not_a_harmless_patch(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """Files and numbers can be mixed, and the exit code follows the score."""
    case = 'purge={"keep":1}'
    assert (
        main(["--against", "conform", written(tmp_path, HARMLESS), "25", "--case", f"*{case}*", "--score", "50"]) == 0
    )

    survivor, killed, _ = capsys.readouterr().out.splitlines()
    assert survivor.startswith("patch 1: SURVIVED")
    assert killed.startswith("rule 25: killed by ")
    assert case in killed


@pytest.mark.long
def test_a_campaign_saves_its_results_and_updates_the_table(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """A former name still selects its mutant, the page keeps its prose, and a second run reuses the result."""
    monkeypatch.chdir(tmp_path)
    page = tmp_path / "docs/lists/mutants.md"
    page.parent.mkdir(parents=True)
    page.write_text("# Prose\n")
    for _ in range(2):
        assert main(["--only", "append accepted before fsync", "--shrink-seconds", "0"]) == 0

    assert capsys.readouterr().out.count("append accepted before fsync: killed by R8") == 2
    assert len((tmp_path / "build/sensitivity.jsonl").read_text().splitlines()) == 1
    assert page.read_text().startswith("# Prose\n")
    assert page.read_text().count("| append accepted before fsync |") == 1


@pytest.mark.parametrize(
    ("words", "says"),
    [
        (["missing.json"], "is not a list of patches"),
        (["refjs.nowhere"], "is not a module"),
        (["--against", "conform", "100"], "there is no mutant 100"),
        (["--against", "explore"], "no mutant was selected"),
    ],
)
def test_bad_input_exits_two_with_a_clear_error(
    words: list[str], says: str, capsys: pytest.CaptureFixture[str]
) -> None:
    """Bad input prints the reason and exits with 2."""
    assert main(words) == 2
    assert says in capsys.readouterr().err
