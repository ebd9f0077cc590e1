"""A program or a command that follows the manual of the previous release still works. Git provides that manual."""

import ast
import subprocess
import sys
from pathlib import Path
from typing import Final

import pytest

from refjs.support.cache_folder import find_cache_folder
from refjs.support.release_names import NEWEST
from sim.nats_server.builder import build_server
from tests.release.api.documented_programs import EXAMPLES
from tests.support.manual import API_PAGE, find_commands, find_python_blocks, is_accepted, read_programs
from tests.support.released_refjs import PREVIOUS, check_out
from tools.tidy import ROOT

pytestmark = pytest.mark.needs("git")

_FORMER_NAMES: Final = "docs/reference/former-names.md"
"""The page of 0.5.0 that listed older names. The changelog has their upgrade step."""


@pytest.fixture(scope="module", name="released")
def _released(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The folder that contains the manual of the previous release."""
    return check_out(PREVIOUS, tmp_path_factory.mktemp("released"), "README.md", "docs", "notebooks")


def run_python(folder: Path, *words: str, **variables: str) -> str:
    """Run Python on this version of refjs, require that it succeeds, and return its output."""
    environment = {"PYTHONPATH": str(ROOT), "MPLBACKEND": "agg", "HOME": str(folder)} | variables
    done = subprocess.run(
        [sys.executable, *words], cwd=folder, env=environment, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, f"{words[-1]}\n{done.stdout}{done.stderr}"
    return done.stdout


@pytest.mark.needs("go")
def test_released_api_examples_run_unchanged(released: Path, tmp_path: Path) -> None:
    """Each program on the page about the Python API runs without a warning, unless it needs nats-server or serves."""
    blocks = find_python_blocks((released / API_PAGE).read_text("utf-8"))
    programs = [each for each in blocks if "RealServer" not in each and "start_server" not in each]
    assert programs
    current = {each.code for each in EXAMPLES}  # test_examples.py runs these.
    build_server(NEWEST)  # An experiment runs it, and cannot build it without PATH.
    for program in programs:
        if program not in current:
            run_python(tmp_path, "-W", "error", "-c", program, XDG_CACHE_HOME=str(find_cache_folder().parent))


@pytest.mark.long
@pytest.mark.parametrize("page", ["docs/study-failures/plans.md", "docs/study-failures/histories.md"])
def test_released_simulator_examples_run_unchanged(page: str, released: Path, tmp_path: Path) -> None:
    """The programs on a page about the simulator run."""
    assert run_python(tmp_path, "-c", read_programs(released)[page])


@pytest.mark.long
def test_released_application_tests_pass_unchanged(released: Path, tmp_path: Path) -> None:
    """The tests on the page about testing an application pass, except the one that shows a failure."""
    (tmp_path / "test_shop.py").write_text(read_programs(released)["docs/test-an-application/README.md"])
    assert " passed" in run_python(tmp_path, "-m", "pytest", "-q", "-k", "not test_both_orders_arrive")


def test_released_imports_still_work(released: Path) -> None:
    """Each name that a page or a notebook imports from this project exists, also in the fragments that cannot run."""
    programs = [code for page, code in read_programs(released).items() if page != _FORMER_NAMES]
    nodes = [node for code in programs for node in ast.walk(ast.parse(code)) if isinstance(node, ast.ImportFrom)]
    ours = {ast.unparse(node) for node in nodes if (node.module or "").partition(".")[0] in ("refjs", "sim")}
    assert ours
    for statement in sorted(ours):
        exec(statement, {})


def test_released_commands_are_still_accepted(released: Path) -> None:
    """Each ``refjs`` command in a code block parses, except the search in real time, which 0.7.0 has replaced."""
    commands = find_commands(released)
    assert commands
    replaced = [command for command in commands if command.startswith("refjs sim explore --start ")]
    assert [command for command in commands if not is_accepted(command)] == replaced
