"""Check the examples on the pages about the simulator, the conformance suite and the model checker."""

import os
import re
import shlex
import subprocess
import sys
from pathlib import Path
from typing import Final

import pytest

from refjs.cli.main import main
from tests.compiled_core import needs_interpreted_core
from tests.support.manual import find_commands, is_accepted, sections
from tools.tidy import ROOT

SIMULATOR: Final = "study-failures/README.md"
EXPERIMENTS: Final = "study-failures/experiments.md"
PLANS: Final = "study-failures/plans.md"


def blocks(page: str, language: str, *titles: str) -> list[str]:
    """Return the fenced code blocks in ``language`` from these sections of ``page``, or else from the whole page."""
    return re.findall(rf"```{language}\n(.*?)```", sections(page, *titles), re.DOTALL)


def run(words: list[str], folder: Path) -> str:
    """Run Python with the arguments ``words`` in ``folder``, and return its standard output."""
    path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    environment = os.environ | {"PYTHONPATH": str(ROOT), "PATH": path, "COLUMNS": "250"}
    done = subprocess.run(
        [sys.executable, *words], cwd=folder, env=environment, capture_output=True, text=True, check=False
    )
    assert "Traceback" not in done.stderr
    return done.stdout


def check_transcript(transcript: str, folder: Path) -> None:
    """Run the command in a console block and compare its output.  A line of three dots matches any number of lines."""
    command, *shown = transcript.splitlines()
    printed = run(["-m", *shlex.split(command.removeprefix("$ "))], folder)
    pattern = "".join(r"(?:.*\n)*" if line == "..." else rf"{re.escape(line)} *\n" for line in shown)
    assert re.fullmatch(pattern, printed), f"the page shows:\n{transcript}\nbut the command printed:\n{printed}"


def test_every_documented_command_parses() -> None:
    """Each ``refjs`` command in a code block uses only existing subcommands and options."""
    commands = find_commands(ROOT)
    assert commands
    assert [command for command in commands if not is_accepted(command)] == []


def test_the_example_vector_passes(tmp_path: Path) -> None:
    """The example on the page about the vector format passes on refjs."""
    (vector,) = blocks("test-an-implementation/vectors.md", "json", "Structure")
    (tmp_path / "mine.json").write_text(vector, encoding="utf-8")
    assert main(["conform", "run", "in-process", "--file", str(tmp_path / "mine.json")]) == 0


@pytest.mark.long
@pytest.mark.parametrize("plan", [plan for plan in blocks(PLANS, "yaml")[1:] if "scenario:" in plan])
def test_the_example_plans_pass(plan: str, tmp_path: Path) -> None:
    """Each complete plan in the guide, except the tutorial's, runs without a violation."""
    (tmp_path / "plan.yaml").write_text(plan, encoding="utf-8")
    assert main(["sim", "run", "--plan", str(tmp_path / "plan.yaml")]) == 0


@pytest.mark.long
def test_the_python_example_runs(tmp_path: Path) -> None:
    """The program that runs a simulation from Python prints the verdict ``ok``."""
    plain, with_process = blocks(PLANS, "python", "Write your own scenario")[-2:]
    assert run(["-c", plain], tmp_path).startswith("ok ")
    assert re.fullmatch(r"[1-9]\d* seconds without a leader\n", run(["-c", with_process], tmp_path))


@pytest.mark.needs("go")
@pytest.mark.parametrize("number", range(len(blocks(EXPERIMENTS, "python"))))
def test_experiment_prints_the_output_that_the_page_shows(number: int, tmp_path: Path) -> None:
    """Each program on the page about experiments runs as a script."""
    (tmp_path / "experiment.py").write_text(blocks(EXPERIMENTS, "python")[number], encoding="utf-8")
    assert run(["experiment.py"], tmp_path) == blocks(EXPERIMENTS, "text")[number]


@pytest.mark.long
def test_simulator_tutorial_output_matches_the_page(tmp_path: Path) -> None:
    """The commands in the simulator tutorial print the output that the page shows."""
    plan = blocks(PLANS, "yaml")[0]
    (tmp_path / "plan.yaml").write_text(plan, encoding="utf-8")
    for transcript in [blocks(SIMULATOR, "console")[0], *blocks(PLANS, "console")]:
        check_transcript(transcript, tmp_path)


@pytest.mark.long
@needs_interpreted_core
def test_conformance_tutorial_output_matches_the_page(tmp_path: Path) -> None:
    """The server with an injected bug produces the deviation that the page shows."""
    (transcript,) = blocks("test-an-implementation/README.md", "console", "Read a finding")
    check_transcript(transcript, tmp_path)


@pytest.mark.slow
def test_failing_seed_guide_output_matches_the_page(tmp_path: Path) -> None:
    """The commands that debug a failing seed print the output that the page shows."""
    *before_diff, diff = blocks(SIMULATOR, "console", "Debug a failing seed")
    for transcript in before_diff:
        check_transcript(transcript, tmp_path)
    small = (tmp_path / "small.yaml").read_text(encoding="utf-8")
    (tmp_path / "two.yaml").write_text(small.replace("[n1, n2, n3]", "[n1, n2]"), encoding="utf-8")
    check_transcript(diff, tmp_path)


@pytest.mark.long
def test_readme_output_matches_the_commands(tmp_path: Path) -> None:
    """The simulation and the conformance check print the output that the README shows."""
    for transcript in blocks("../README.md", "console", "Simulate a failure", "Check a server's conformance"):
        check_transcript(transcript, tmp_path)
