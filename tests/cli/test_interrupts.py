"""Every command that searches gives a verdict after Ctrl-C, and leaves no process behind."""

import os
import re
import shlex
import signal
import subprocess
import sys
from multiprocessing.connection import Connection
from pathlib import Path
from typing import Final

import pytest

from refjs.cli import main as cli
from refjs.search.processes import Exited, Processes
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
_DRIVER: Final = shlex.join([sys.executable, str(ROOT / "tests/conform_client/broken_driver.py"), "none"])
_SEARCHES: Final = {
    "campaign": (["sim", "campaign", "raft_group", "--jobs", "2"], 130),
    "explore": (["sim", "explore", "--scenario", "raft_fuzz", "--jobs", "1", "--seed", "1"], 130),
    "explore --real": (["sim", "explore", "--real", "--jobs", "1", "--seed", "1"], 130),
    "app": (["sim", "app", "idle.py:main"], 130),
    "app --exec": (["sim", "app", "--exec", "sleep 600"], 130),
    "hunt": (["conform", "hunt", "--start", _SERVER, "--random-only"], 6),
    "trace": (["conform", "trace", "--start", _SERVER, "--streams", "100000"], 4),
    "client": (["conform", "client", "--driver", _DRIVER, "--jobs", "1"], 130),
}
_SIGNALLING_APP: Final = """
import _thread

class Finalized:
    def __del__(self):
        _thread.interrupt_main()
        for _ in range(9): pass

def catch_everything():
    try:
        Finalized.__del__(None)
    except:
        pass

async def main(servers):
    {}
"""


@pytest.mark.long
@pytest.mark.parametrize(
    "search", [pytest.param(each, marks=[pytest.mark.needs("go")] if "--real" in each else []) for each in _SEARCHES]
)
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


@pytest.mark.parametrize("body", ["Finalized()", "catch_everything()", "catch_everything(); assert False"])
def test_interrupt_that_a_finalizer_or_the_application_discards_still_ends_the_search(
    body: str, tmp_path: Path
) -> None:
    """A search ignores later signals, so a second Ctrl-C would not help. The interrupted run is not a failure."""
    (tmp_path / "app.py").write_text(_SIGNALLING_APP.format(body))
    command = [sys.executable, "-c", _REFJS, "sim", "app", "app.py:main", "--seeds", "3"]
    run = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=120, check=False)
    assert (run.returncode, "Traceback" in run.stderr) == (130, False)
    assert "interrupted after 0 seeds" in run.stdout


def test_interrupt_in_a_finalizer_ends_a_command_that_is_no_search(monkeypatch: pytest.MonkeyPatch) -> None:
    """Python would print a traceback and carry on."""

    class Interrupted:
        def __del__(self) -> None:
            raise KeyboardInterrupt

    monkeypatch.setattr("refjs.cli.subcommand.run", lambda *_: 0 if Interrupted() else 1)
    assert cli.main(["oracle"]) == 130


class _StoppedInFinalizer:
    def __del__(self) -> None:
        signal.raise_signal(signal.SIGTERM)


def _stop_in_finalizers(parent: Connection) -> None:
    class Outer:
        def __del__(self) -> None:
            _StoppedInFinalizer()

    try:
        Outer()
        parent.send("went on")
    except KeyboardInterrupt:
        parent.send("stopped")


def test_search_process_that_is_stopped_in_a_finalizer_ends(capfd: pytest.CaptureFixture[str]) -> None:
    """The parent sends one signal and then waits. The interrupt must also pass through an outer finalizer."""
    processes = Processes()
    processes.start(_stop_in_finalizers)
    assert [message for _, message in processes.receive()] == ["stopped", Exited(0)]
    assert not capfd.readouterr().err
