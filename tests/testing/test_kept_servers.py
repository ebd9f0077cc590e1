"""A failed test can keep its server for inspection."""

import os
import subprocess
import sys
from pathlib import Path
from subprocess import PIPE

import pytest

from refjs.control import connect


def test_pytest_option_keeps_only_the_failed_server_until_enter(tmp_path: Path) -> None:
    """The address follows the report, and the server's clock is frozen."""
    (tmp_path / "test_it.py").write_text("def test_good(refjs_sync): pass\ndef test_bad(refjs_sync): assert False\n")
    command = [sys.executable, "-m", "pytest", "-p", "refjs.testing.plugin", "--refjs-keep"]
    environment = {**os.environ, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "PYTHONPATH": str(Path(__file__).parents[2])}
    with subprocess.Popen(command, cwd=tmp_path, env=environment, stdin=PIPE, stdout=PIPE, text=True) as run:
        line = next(
            each for each in run.stdout or () if each.startswith("refjs kept the server of test_it.py::test_bad")
        )
        kept = connect(line.split()[-1].removesuffix("/refjs/"))
        assert kept.status()["frozen"]
        assert [each["server"] for each in kept.servers()["servers"]] == ["main", kept.id]
        run.communicate("\n", timeout=60)
    assert run.returncode == 1


def test_child_with_refjs_keep_outlives_its_parent_until_the_last_server_is_gone() -> None:
    """The test kits rely on this. The log names the web page."""
    command = [sys.executable, "-m", "refjs", "serve", "--testing", "--testing_child", "-p", "-1"]
    with subprocess.Popen(command, env={**os.environ, "REFJS_KEEP": "1"}, stdin=PIPE, stderr=PIPE, text=True) as child:
        try:
            line = next(each for each in child.stderr or () if "Web page on" in each)
            kept = connect(line.split()[-1].removesuffix("/refjs/")).create()
            with pytest.raises(subprocess.TimeoutExpired):
                child.communicate("", timeout=0.3)
            kept.delete()
            assert child.wait(60) == 0
        finally:
            child.kill()
