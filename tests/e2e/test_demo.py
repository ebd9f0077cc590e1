"""``refjs demo`` fits on a screen, and counts the bugs that it finds in nats-server as a success."""

import re
import subprocess
import sys
from functools import partial
from pathlib import Path

import pytest

from refjs.cli import demo
from refjs.cli.main import main
from refjs.conform import run_vectors
from refjs.testing.peer import RealServer, distributed_nats_server
from tools import newcomer


@pytest.mark.peer
def test_the_demo_passes_on_a_bare_machine(tmp_path: Path) -> None:
    """With an empty home directory the demo exits 0, prints under 60 lines and names the release that fixed a bug."""
    environment = newcomer.environment(tmp_path / "machine") | {"PYTHONPATH": str(newcomer.ROOT)}
    command = [sys.executable, "-m", "refjs", "demo"]

    ran = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False)

    assert ran.returncode == 0, ran.stdout + ran.stderr
    assert len((ran.stdout + ran.stderr).splitlines()) < 60
    assert re.search(r"^refjs: \d{3,} vectors passed, 0 failed\.$", ran.stdout, re.MULTILINE)
    assert re.search(r"^  CON-ACK-004/2 +2\.15\.2 ", ran.stdout, re.MULTILINE)
    assert (tmp_path / "demo" / "leader_crash.png").read_bytes().startswith(b"\x89PNG")


@pytest.mark.peer
@pytest.mark.long
def test_the_demo_fails_if_refjs_fails_a_vector(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """If the server in refjs's place fails a vector, the exit code is 1."""
    monkeypatch.setattr(demo, "RefjsServer", lambda *_flags: RealServer(binary=distributed_nats_server()))
    monkeypatch.setattr(demo, "run_vectors", partial(run_vectors, vectors=["CON-ACK-004/2"]))

    assert main(["demo", "--out", str(tmp_path)]) == 1
    assert "refjs failed in part 3" in capsys.readouterr().err


def test_unusable_output_folder_fails_with_a_one_line_error(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """The demo starts nothing if it cannot create the folder for its picture."""
    (tmp_path / "file").touch()

    assert main(["demo", "--out", str(tmp_path / "file")]) == 1
    said = capsys.readouterr()
    assert (said.out, said.err.count("\n")) == ("", 1)
    assert "choose another one with --out" in said.err
