"""``--signal``: which signal is sent to which process, and the errors if it cannot be sent (CFG-CLI-009)."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from refjs.testing.peer import RefjsServer, find_nats_server

REFJS = [sys.executable, "-m", "refjs", "serve"]
PROGRAMS = [pytest.param(REFJS, id="refjs"), pytest.param([], id="nats-server", marks=pytest.mark.peer)]
NOBODY = "4194303"
MISTAKES = [
    (f"stop={NOBODY}", f'nats-server: \nsignal "stop" {NOBODY}: no such process\n'),
    (f"foo={NOBODY}", 'nats-server: unknown signal "foo"\n'),
    ("stop=nobody", "nats-server: invalid pid: nobody\n"),
    ("stop=1x", "nats-server: invalid pid: 1x\n"),
    ("ldm=with_newline", "nats-server: invalid pid: 4194303\n\n"),
]


def send(program: list[str], wanted: str, directory: Path) -> subprocess.CompletedProcess[str]:
    """Run the program with ``--signal``."""
    return subprocess.run(
        [*program, "--signal", wanted],
        capture_output=True,
        text=True,
        check=False,
        timeout=30,
        cwd=directory,
        env={**os.environ, "PYTHONPATH": str(Path(__file__).parents[2])},
    )


@pytest.mark.req("CFG-CLI-009")
@pytest.mark.parametrize("program", PROGRAMS)
@pytest.mark.parametrize(("wanted", "complaint"), MISTAKES)
def test_invalid_signal_or_pid_exits_with_code_1(
    tmp_path: Path, program: list[str], wanted: str, complaint: str
) -> None:
    """A missing process, an unknown signal name and a file without a pid each give an error and exit code 1."""
    program = program or [str(find_nats_server())]
    (tmp_path / "with_newline").write_text(f"{NOBODY}\n")
    ran = send(program, wanted, tmp_path)
    assert (ran.returncode, ran.stderr) == (1, complaint)


@pytest.mark.req("CFG-CLI-008", "CFG-CLI-009")
def test_signal_flag_reaches_a_server_by_pid_or_pid_file(tmp_path: Path) -> None:
    """A server reopens its log when addressed by its pid file, and enters lame duck mode when addressed by its pid."""
    with RefjsServer("-P", str(tmp_path / "pid"), jetstream=False) as server:
        assert send(REFJS, "reopen=pid", tmp_path).returncode == 0
        assert server.wait_for_log("File log re-open ignored, not a file logger")
        assert send(REFJS, f"ldm={server.pid}", tmp_path).returncode == 0
        assert server.wait_for_log("Entering lame duck mode")
