"""refjs installed under the name nats-server, as test harnesses find, start and stop it."""

import json
import os
import signal
import subprocess
import sys
import time
from pathlib import Path

import pytest

from refjs.server.commands.drop_in import is_refjs_drop_in_script
from refjs.testing.peer import find_nats_server

ROOT = Path(__file__).parents[2]


def install(*words: str | Path, path: str = "") -> subprocess.CompletedProcess[str]:
    """Run ``refjs install-nats-server``."""
    command = [sys.executable, "-m", "refjs", "install-nats-server", *map(str, words)]
    environment = {**os.environ, "PATH": path or os.environ["PATH"]}
    return subprocess.run(command, capture_output=True, text=True, check=False, cwd=ROOT, env=environment)


def test_installed_shim_runs_like_nats_server(tmp_path: Path) -> None:
    """The program on PATH prints nats-server's version, names its ports file after its own pid, and exits cleanly."""
    path = f"{tmp_path}:{os.environ['PATH']}"
    assert install(tmp_path, path=path).stdout == f"{tmp_path}/nats-server now runs refjs\n"
    environment = {**os.environ, "PATH": path, "PYTHONPATH": str(ROOT)}
    version = subprocess.run(["nats-server", "--version"], capture_output=True, text=True, check=True, env=environment)
    assert version.stdout == "nats-server: v2.15.4\n"
    arguments = ["nats-server", "-a", "127.0.0.1", "-p", "-1", "--ports_file_dir", str(tmp_path)]
    with subprocess.Popen(arguments, env=environment, stderr=subprocess.DEVNULL) as server:
        ports = tmp_path / f"nats-server_{server.pid}.ports"
        deadline = time.monotonic() + 60
        while not ports.exists():
            assert server.poll() is None
            assert time.monotonic() < deadline
            time.sleep(0.01)
        assert list(json.loads(ports.read_text())) == ["nats"]
        server.send_signal(signal.SIGTERM)
        assert server.wait(60) == 0
    assert not ports.exists()


def test_install_outside_path_prints_the_export_command(tmp_path: Path) -> None:
    """If PATH does not begin with the directory, the output says how to add it."""
    assert f'export PATH="{tmp_path}:$PATH"' in install(tmp_path).stdout


def test_installer_replaces_or_removes_only_its_own_shim(tmp_path: Path) -> None:
    """A program that is not refjs is never changed. The installed program can be replaced and removed."""
    program = tmp_path / "nats-server"
    program.write_text("#!/bin/sh\n")
    for words in ((tmp_path,), ("--remove", tmp_path)):
        refused = install(*words)
        assert (refused.returncode, refused.stdout) == (1, "")
        assert refused.stderr.startswith(f"{program} is not refjs, so it was left unchanged")
    assert program.read_text() == "#!/bin/sh\n"
    program.unlink()
    assert [install(*words).returncode for words in ((tmp_path,), (tmp_path,), ("--remove", tmp_path))] == [0, 0, 0]
    assert list(tmp_path.iterdir()) == []


def test_install_into_a_missing_directory_fails_with_a_message(tmp_path: Path) -> None:
    """If the program cannot be written, the command prints a one-line error."""
    refused = install(tmp_path / "missing")
    assert (refused.returncode, refused.stderr) == (1, f"{tmp_path}/missing/nats-server: no such file or directory\n")


def test_find_nats_server_skips_the_refjs_shim(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The search for a released nats-server does not return refjs."""
    install(tmp_path)
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr(sys, "executable", str(tmp_path / "python"))
    found = find_nats_server()
    assert found is None or not is_refjs_drop_in_script(found)
