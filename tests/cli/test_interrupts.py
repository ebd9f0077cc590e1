"""Every command that searches gives a verdict after Ctrl-C, and leaves no process behind."""

from __future__ import annotations

import os
import re
import shlex
import signal
import subprocess
import sys
from pathlib import Path
from typing import Final

import pytest

from tools.tidy import ROOT

_REFJS: Final = """
import signal, sys
from refjs.cli.main import main
from refjs.support import terminal

signal.signal(signal.SIGINT, signal.default_int_handler)  # A background job inherits an ignored SIGINT.
terminal.QUIET_SECONDS = 1
sys.exit(main())
"""
_SERVER: Final = f"{shlex.quote(sys.executable)} -m refjs serve -c {{config}}"
_DRIVER: Final = shlex.join([sys.executable, str(ROOT / "tests/libraries/broken_driver.py"), "none"])
_SEARCHES: Final = {
    "campaign": (["sim", "campaign", "raft_group", "--jobs", "2"], 130),
    "explore": (["sim", "explore", "--scenario", "raft_fuzz", "--jobs", "1", "--seed", "1"], 130),
    "explore --start": (["sim", "explore", "--start", _SERVER, "--jobs", "1"], 130),
    "app": (["sim", "app", "idle.py:main"], 130),
    "app --exec": (["sim", "app", "--exec", "sleep 600"], 130),
    "hunt": (["conform", "hunt", "--start", _SERVER, "--random-only"], 6),
    "trace": (["conform", "trace", "--start", _SERVER, "--streams", "100000"], 4),
    "client": (["conform", "client", "--driver", _DRIVER, "--jobs", "1"], 130),
}


@pytest.mark.long
@pytest.mark.parametrize("search", _SEARCHES)
def test_interrupted_search_without_a_failure_is_inconclusive(search: str, tmp_path: Path) -> None:
    """A terminal signals the whole process group. A surviving worker would keep the pipes open."""
    words, code = _SEARCHES[search]
    (tmp_path / "idle.py").write_text("async def main(servers):\n    pass\n")
    command, pipe = [sys.executable, "-c", _REFJS, *words, "--budget", "1h"], subprocess.PIPE
    with subprocess.Popen(command, cwd=tmp_path, stdout=pipe, stderr=pipe, text=True, start_new_session=True) as run:
        assert run.stderr is not None
        try:
            assert any(re.search(r"\(0:\d\d\)$", line) for line in run.stderr), "the search shows its progress"
            os.killpg(run.pid, signal.SIGINT)
            output, errors = run.communicate(timeout=120)
        finally:
            run.kill()
    assert (run.returncode, "Traceback" in errors) == (code, False), errors
    assert {"inconclusive", "interrupted"} <= set(re.findall(r"\w+", output.lower()))
