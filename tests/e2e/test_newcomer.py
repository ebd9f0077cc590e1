"""The checks that imitate a bare machine hide the optional tools, and the test run says which tools are missing."""

import subprocess
import sys
from pathlib import Path

import pytest

from tools import newcomer

SKIPPING = """
import pytest

@pytest.mark.needs("spin", "gcc")
def test_model(): ...

@pytest.mark.needs("node")
def test_script(): ...

@pytest.mark.needs("sh")
def test_shell(): ...

def test_other(): pytest.skip("no IPv6")
"""


def test_a_bare_machine_has_only_python_and_make(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The home directory is empty, optional tools and our own variables are gone, and pip keeps its index."""
    monkeypatch.setenv("PIP_INDEX_URL", "http://127.0.0.1/simple")
    monkeypatch.setenv("REFJS_CORE", "python")
    script = 'ls -A "$HOME" "$XDG_CACHE_HOME" | grep -v :; echo "[$REFJS_CORE] $PIP_INDEX_URL"\n'
    script += "for tool in go node spin gcc cc clang git nats-server python3; do command -v $tool; done"

    said = subprocess.check_output(["sh", "-c", script], env=newcomer.environment(tmp_path), text=True)

    assert said.split() == ["[]", "http://127.0.0.1/simple", str(tmp_path / "bin" / "python3")]


def test_missing_tools_fail_tests_if_tools_are_required(tmp_path: Path) -> None:
    """No test that lacks a program passes CI, however it finds that out. A skip for another reason stays a skip."""
    late = "from tests.support.missing_tools import require\ndef test_late(): require('go')\n"
    (tmp_path / "test_sample.py").write_text(SKIPPING + late)
    command = [sys.executable, "-m", "pytest", "-q", "-p", "tests.conftest", "-p", "no:cacheprovider"]
    command += ["-c", "pyproject.toml", str(tmp_path / "test_sample.py")]
    environment = newcomer.environment(tmp_path / "bare") | {"REFJS_REQUIRE_TOOLS": "1"}

    ran = subprocess.run(command, cwd=newcomer.ROOT, env=environment, capture_output=True, text=True, check=False)

    assert ran.returncode == 1
    assert "not installed: spin gcc" in ran.stdout
    assert ran.stdout.splitlines()[-1].startswith("1 failed, 1 passed, 1 skipped, 2 errors")


def test_missing_tools_skip_tests_and_are_listed_in_one_line(tmp_path: Path) -> None:
    """Tests that need a missing tool are skipped, and a single line names the tools."""
    (tmp_path / "test_sample.py").write_text(SKIPPING)
    command = [sys.executable, "-m", "pytest", "-q", "-p", "tests.conftest", "-p", "no:cacheprovider"]
    command += ["-c", "pyproject.toml", str(tmp_path / "test_sample.py")]

    said = subprocess.check_output(command, cwd=newcomer.ROOT, env=newcomer.environment(tmp_path / "bare"), text=True)

    *_, summary, counts = said.splitlines()
    assert summary == "Skipped for missing tools: 2. To run these tests, install: gcc, Node.js, SPIN."
    assert counts.startswith("1 passed, 3 skipped")
