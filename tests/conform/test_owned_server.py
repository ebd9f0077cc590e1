"""Servers that the conformance suite starts itself."""

import os
import signal
import socket
import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path
from typing import Final

import pytest

from refjs.conform.check_server import run_vectors
from refjs.conform.connections.link import TargetError, parse_url
from refjs.conform.owned import OwnedServer
from refjs.conform.owned import server as owned
from refjs.conform.owned.server_group import ServerGroup
from refjs.conform.running.run import Verdict
from refjs.support.processes.supervisor import poll_for
from tests.conform.helpers import complaints

SERVER: Final = """
import os, signal, socket, sys

def greet(port):
    with socket.create_server(("127.0.0.1", int(port))) as listener:
        while True:
            with listener.accept()[0] as client:
                client.sendall(b"INFO {}\\r\\n")

def settings(*_):
    text = open(sys.argv[1]).read()
    print("Reloaded server configuration" if "good" in text else "Failed to reload", flush=True)

signal.signal(signal.SIGHUP, settings)
if "stubborn" in sys.argv:
    signal.signal(signal.SIGTERM, signal.SIG_IGN)
print("process", os.getpid(), flush=True)
lines = dict(line.split(": ", 1) for line in open(sys.argv[1]))
greet(lines["port"])
"""
REFJS: Final = f"{sys.executable} -m refjs serve"


@pytest.fixture
def command(tmp_path: Path) -> str:
    """Return the start command of a server that only sends INFO and reads its configuration."""
    program = tmp_path / "server.py"
    program.write_text(SERVER)
    return f"{sys.executable} {program} {{config}}"


def home_of(server: OwnedServer) -> Path:
    """Return the folder of a server."""
    return server._home


def exists(process: int) -> bool:
    """Return whether a process exists."""
    try:
        os.kill(process, 0)
    except ProcessLookupError:
        return False
    return True


def test_closing_a_server_removes_its_process_and_directory(command: str) -> None:
    """The process and the directory are gone after the ``with`` block, even if a shell started the server."""
    with OwnedServer(f"sh -c '{command}; true'") as server:
        home = home_of(server)
        process = int((home / "log").read_text().split()[1])
        assert exists(process)
    assert not home.exists()
    assert not exists(process)


def test_server_ignoring_sigterm_is_killed_and_reported(command: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """If the server ignores SIGTERM, a restart fails with an error that quotes the end of the log."""
    monkeypatch.setattr(owned, "_CLOSE_SECONDS", 0.2)
    with OwnedServer(f"{command} stubborn") as server:
        monkeypatch.setattr(owned, "_STOP_SECONDS", 0.2)
        with pytest.raises(TargetError, match=r"did not exit within .* was killed\. Its log ends with: process \d+$"):
            server.restart()
        assert not server.running


@pytest.mark.parametrize(
    ("words", "complaint"),
    [
        ("", "is empty"),
        ("'a", "Cannot parse .*: No closing quotation"),
        ("nats-server -js", "address of `nats-server -js` is unknown"),
        ("/no/such/server {port}", "Cannot run .*: No such file"),
        (f"{sys.executable} -c pass {{port}}", r"exited with code 0 .*\. Its log is empty\.$"),
        (
            f"{sys.executable} -c 'raise SystemExit(\"no luck\")' {{port}}",
            "exited with code 1 .* Its log ends with: no luck$",
        ),
    ],
)
def test_start_command_that_starts_no_server_is_an_error(words: str, complaint: str) -> None:
    """A command that starts no server raises an error that gives the reason."""
    with pytest.raises(TargetError, match=complaint), OwnedServer(words):
        pass


def test_server_that_never_listens_is_stopped_after_a_timeout(monkeypatch: pytest.MonkeyPatch) -> None:
    """A process that keeps running without sending INFO is stopped."""
    monkeypatch.setattr(owned, "_START_SECONDS", 0.3)
    server = OwnedServer(f"{sys.executable} -c 'import time; time.sleep(60)' {{port}}")
    began = time.monotonic()
    with pytest.raises(TargetError, match="sent no INFO on"), server:
        pass
    assert time.monotonic() - began < 20
    assert not server.running


def test_pause_of_the_test_runner_does_not_count_towards_the_timeout() -> None:
    """Time during which the suite's own process was suspended does not count towards the timeout for a server."""
    program = "from refjs.support.processes.supervisor import poll_for; print(); print(sum(1 for _ in poll_for(0.5)))"
    with subprocess.Popen([sys.executable, "-uc", program], stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout is not None
        process.stdout.readline()
        process.send_signal(signal.SIGSTOP)
        time.sleep(1)
        process.send_signal(signal.SIGCONT)
        assert int(process.stdout.read()) > 20


def test_reload_succeeds_or_reports_the_rejected_config(command: str) -> None:
    """A reload returns once the server has accepted the settings, and raises an error if it rejects them."""
    with OwnedServer(command) as server:
        server.reload({"tags": ["good"]})
        with pytest.raises(TargetError, match=r"rejected the new configuration\. Its log ends with: .*Failed"):
            server.reload({"tags": ["bad"]})


def test_dead_server_is_restarted_for_the_next_vector(command: str) -> None:
    """Each vector gets a running server, even if the previous vector crashed it."""
    server = OwnedServer(command)
    rack = ServerGroup({"": server})
    try:
        for _ in range(2):
            rack.start_stopped_servers()
            process = int(server._log.read_text().split()[-1])
            os.kill(process, signal.SIGKILL)
        rack.start_stopped_servers()
        assert server.answers()
    finally:
        rack.close()


@pytest.mark.long
def test_restart_vectors_run_only_with_a_start_command() -> None:
    """Vectors that restart the server run if there is a start command, and are skipped otherwise."""
    with OwnedServer(f"{REFJS} -js -p {{port}} -sd {{store}}") as server:
        report = run_vectors(server.url, vectors=["STR-SEQ-004/1"])
        assert [each.reason for each in report.outcomes] == ["not run: the vector needs a server restart"]
    for words in (f"{REFJS} -js -p {{port}} -sd {{store}}", f"{REFJS} -c {{config}}"):
        report = run_vectors(start=words, vectors=["STR-SEQ-004/1", "STR-DUP-001/1"])
        assert complaints(report) == []
        assert report.count(Verdict.PASSED) == 2


def test_port_of_a_stopped_server_stays_reserved(command: str) -> None:
    """Another search of the same hunt could choose the port, and the server could then not restart."""
    with socket.socket(type=socket.SOCK_DGRAM) as reservation:
        with OwnedServer(command) as server:
            server.stop()
            with pytest.raises(OSError, match="in use"):
                reservation.bind(parse_url(server.url))
        reservation.bind(parse_url(server.url))


def test_server_gets_another_port_if_its_port_is_taken(command: str) -> None:
    """If another program takes the chosen port before the server starts, the server gets another port."""
    server = OwnedServer(command)
    with socket.create_server(server._address), server:
        assert server.running
        position = server.url
        server.restart()
        assert server.url == position


@pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")
@pytest.mark.parametrize("server", ["OwnedServer(sys.argv[1])", "RefjsServer()"])
def test_server_ends_when_the_process_that_started_it_is_killed(server: str, command: str) -> None:
    """A forked child that lives on does not keep the server alive."""
    program = (
        "import os, sys; from refjs.conform.owned import OwnedServer; from refjs.testing.peer import RefjsServer\n"
        f"server = {server}; server.start()\n"
        "if os.fork(): print(server._process.pid, flush=True)\n"
        "sys.stdin.read(); os._exit(0)"
    )
    pipe = subprocess.PIPE
    with subprocess.Popen([sys.executable, "-c", program, command], stdin=pipe, stdout=pipe) as parent:
        assert parent.stdout is not None
        status = Path("/proc", parent.stdout.readline().decode().strip(), "cmdline")
        assert status.read_bytes()
        parent.kill()
        with suppress(FileNotFoundError, ProcessLookupError):
            assert any(not status.read_bytes() for _ in poll_for(10))  # A zombie has no command line.
