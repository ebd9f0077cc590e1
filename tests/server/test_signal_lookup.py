"""``--signal`` without a process ID finds the server on a system without ``/proc``, such as macOS."""

import shutil
import subprocess
from pathlib import Path

import pytest

from refjs.server.commands import signals


def _list_processes(monkeypatch: pytest.MonkeyPatch, folder: Path, *lines: str) -> None:
    """Hide ``/proc``, and let ``ps`` print ``lines``."""
    (folder / "listing").write_text("".join(f"{number:5} {line}\n" for number, line in enumerate(lines, 1)))
    monkeypatch.setattr(signals, "_PROCESSES", folder / "proc")
    monkeypatch.setattr(signals, "_LIST_PROCESSES", ("cat", str(folder / "listing")))


@pytest.mark.req("CFG-CLI-009")
@pytest.mark.parametrize(
    "server",
    [
        "nats-server -js",
        "{home}/nats-server -c {home}/nats-server",
        "/Library/Python.app/Contents/MacOS/Python {home}/nats-server -js",
        "{home}/python3.15 {home}/refjs serve",
        "{home}/python3.15 -m refjs serve -js",
    ],
)
def test_server_is_found_in_the_output_of_ps(monkeypatch: pytest.MonkeyPatch, tmp_path: Path, server: str) -> None:
    """Paths may contain spaces. Neither an editor nor the wrapper of the signalling command counts as a server."""
    home = tmp_path / "Ann Lee"
    home.mkdir()
    for name in ("nats-server", "refjs", "python3.15", "vim"):
        (home / name).touch()
    others = (f"{home}/vim {home}/nats-server", "uvx refjs serve --signal=reload", "(zombie)", "")
    _list_processes(monkeypatch, tmp_path, *others, server.format(home=home))
    assert signals._find_only_server_pid() == 5
    _list_processes(monkeypatch, tmp_path, *others)
    with pytest.raises(signals.SignalError, match="no nats-server processes running"):
        signals._find_only_server_pid()


@pytest.mark.skipif(shutil.which("ps") is None, reason="ps is not installed")
def test_real_ps_lists_a_process_with_its_arguments() -> None:
    """The installed ``ps`` accepts the options, and its output is parsed."""
    with subprocess.Popen(["cat", "-u"], stdin=subprocess.PIPE) as child:
        assert signals._read_commands_from_ps()[child.pid] == ["cat", "-u"]
