"""``--control`` on real processes: a new bug fails a command, and a shared or fixed one does not."""

import json
import shlex
import subprocess
import sys
from pathlib import Path
from typing import Any, Final

import pytest

from refjs.support.exit_codes import Exit
from tests.compiled_core import needs_interpreted_core
from tools.tidy import ROOT

pytestmark = pytest.mark.long

_PYTHON: Final = shlex.quote(sys.executable)
_FLAGS: Final = "serve -a 127.0.0.1 -js -p {port} -sd {store}"
_GOOD: Final = f"{_PYTHON} -m refjs {_FLAGS}"
_BROKEN: Final = f"{_PYTHON} -m tests.hunting.broken_server 17 {_FLAGS}"
"""This server refuses the publish that reaches ``max_bytes`` exactly."""


def run_python(*arguments: object) -> subprocess.CompletedProcess[str]:
    return subprocess.run([sys.executable, *map(str, arguments)], cwd=ROOT, capture_output=True, text=True, check=False)


def run_conform(folder: Path, *arguments: str) -> tuple[int, Any, str]:
    """Return the exit code, the JSON report and the terminal output."""
    ran = run_python("-m", "refjs", "conform", *arguments, "--json", folder / "report.json")
    return ran.returncode, json.loads((folder / "report.json").read_text()), ran.stdout


def run_vector(folder: Path, candidate: str, control: str) -> tuple[int, Any, str]:
    return run_conform(folder, "run", "--vector", "STR-LIM-005/1", "--start", candidate, "--control", control)


@needs_interpreted_core
def test_new_bug_fails_a_run_and_its_reproduction_unless_the_control_has_it(tmp_path: Path) -> None:
    """The report gives both counts."""
    code, report, shown = run_vector(tmp_path, _BROKEN, _GOOD)
    (finding,) = report["deviations"]
    assert (code, report["verdict"]) == (1, "failed")
    assert finding["counts"] == {"side": "control", "candidate": 6, "control": 0, "rounds": 6}
    assert "in 6 of 6 plays, and the control in 0 of 6" in shown
    (program := tmp_path / "reproduce.py").write_text(finding["scripts"]["reproduction"])
    codes = [run_python(program, "--start", _BROKEN, "--control", each).returncode for each in (_GOOD, _BROKEN)]
    assert codes == [1, 0]


@pytest.mark.parametrize(("candidate", "fixes"), [(_BROKEN, 0), (_GOOD, 1)], ids=["shared", "fixed"])
@needs_interpreted_core
def test_bug_of_the_control_does_not_fail_a_run(tmp_path: Path, candidate: str, fixes: int) -> None:
    """If the candidate no longer has the bug, the report lists a probable fix."""
    code, report, _ = run_vector(tmp_path, candidate, _BROKEN)
    assert (code, report["verdict"], report["deviations"], len(report["fixes"])) == (0, "passed", [], fixes)


def test_hunt_without_time_for_its_traces_is_inconclusive(tmp_path: Path) -> None:
    """The control takes longer to start than the budget lasts."""
    # The first start only reads the control's version, before the searches get their time. It needs no delay.
    slow = shlex.join(["sh", "-c", f"mkdir {shlex.quote(str(tmp_path / 'started'))} || sleep 6; exec {_GOOD}"])
    arguments = "hunt", "--start", _GOOD, "--control", slow, "--random-only", "--budget", "1s", "--level", "core"
    code, report, shown = run_conform(tmp_path, *arguments)
    assert (code, report["verdict"], report["deviations"]) == (Exit.INCONCLUSIVE, "inconclusive", [])
    assert "Only 0 traces without timers were examined." in shown


@pytest.mark.parametrize(
    "selection", [("--vector", "STR-LIM-005/1"), ("--release", "2.15", "--vector", "CON-PUL-006/*")]
)
def test_candidate_without_the_jetstream_of_the_control_fails(tmp_path: Path, selection: tuple[str, ...]) -> None:
    """Its vectors are only skipped, so no failure shows the loss. The other way round, nothing is lost."""
    plain = _GOOD.replace(" -js", "")
    code, _, shown = run_conform(tmp_path, "run", *selection, "--start", plain, "--control", _GOOD)
    assert (code, "The server lacks" in shown) == (Exit.FAILED, True)
    assert run_conform(tmp_path, "run", *selection, "--start", _GOOD, "--control", plain)[0] != Exit.FAILED
