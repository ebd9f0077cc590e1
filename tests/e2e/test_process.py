"""The server process as test harnesses use it: log lines, files and signals (docs/spec/config-cli.md)."""

import json
import os
import re
import signal
import socket
import subprocess
import sys
import urllib.error
import urllib.request
from contextlib import ExitStack
from pathlib import Path

import pytest

from refjs.support.core_build import CORE
from refjs.testing.peer import RealServer, RefjsServer, ServerNotReadyError, ServerProcess
from tests.e2e.conftest import KINDS
from tests.support.waiting import wait_for_ports_file

ROOT = Path(__file__).parents[2]
Kind = type[RefjsServer] | type[RealServer]


def refjs(*words: str) -> subprocess.CompletedProcess[str]:
    """Run the command and return its result."""
    return subprocess.run(
        [sys.executable, "-m", "refjs", *words], capture_output=True, text=True, check=False, timeout=120, cwd=ROOT
    )


def fetch(url: str) -> tuple[int, bytes]:
    """Return status and body."""
    try:
        with urllib.request.urlopen(url, timeout=30) as answer:
            return answer.status, answer.read()
    except urllib.error.HTTPError as error:
        with error:
            return error.code, error.read()


def messages(server: ServerProcess) -> list[str]:
    """Return the server's log without process id and time."""
    return [line.partition("] ")[2][27:] for line in server.log.splitlines()]


@pytest.mark.req("CFG-CLI-007", "CFG-CLI-008", "CFG-CLI-010")
@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
def test_startup_is_logged_in_order_and_sigterm_or_sigint_exits_zero(kind: Kind, number: signal.Signals) -> None:
    """The log shows the startup steps in order, and INT and TERM stop the server cleanly."""
    with kind("-n", "named") as server:
        assert server.stop(number) == 0
        lines = [re.sub(r"(?<=Version:  )2\.15\.\d$", "2.15", line) for line in messages(server)]
        expected = [
            "[INF] Starting nats-server",
            "[INF]   Version:  2.15",
            "[INF]   Name:     named",
            f'[INF]   Store Directory: "{server.store_dir}/jetstream"',
            f"[INF] Listening for client connections on 127.0.0.1:{server.port}",
            "[INF] Server is ready",
            f'[INF] Trapped "{"terminated" if number is signal.SIGTERM else "interrupt"}" signal',
            "[INF] Initiating Shutdown...",
            "[INF] Server Exiting..",
        ]
        assert [line for line in lines if line in expected] == expected


@pytest.mark.parametrize("kind", KINDS)
def test_sigquit_dumps_stacks_and_exits_with_code_2(kind: Kind) -> None:
    """QUIT stops the server with exit code 2 and a stack dump."""
    with kind() as server:
        assert server.stop(signal.SIGQUIT) == 2
        assert re.search(r"most recent call first|goroutine", server.log)


@pytest.mark.parametrize("kind", KINDS)
def test_sighup_and_sigusr1_without_files_are_only_logged(kind: Kind) -> None:
    """HUP without a configuration file and USR1 without a log file only cause a log line."""
    with kind() as server:
        server.send_signal(signal.SIGHUP)
        reload = "can only reload config when a file is provided using -c or --config"
        assert server.wait_for_log(f"[ERR] Failed to reload server configuration: {reload}")
        server.send_signal(signal.SIGUSR1)
        assert server.wait_for_log("[INF] File log re-open ignored, not a file logger")
        assert server.stop() == 0


@pytest.mark.req("PRO-LIV-003", "CFG-CLI-008")
@pytest.mark.parametrize("kind", KINDS)
def test_lame_duck_without_clients_exits_immediately(kind: Kind) -> None:
    """USR2 stops a server without clients immediately, with exit code 0."""
    with kind() as server:
        assert server.stop(signal.SIGUSR2) == 0
        words = [line.partition("[INF] ")[2] for line in server.log.partition("Server is ready")[2].splitlines()]
        of_jetstream = ["Initiating JetStream Shutdown...", "JetStream Shutdown"]  # 2.15.1 shuts JetStream down first.
        assert [text for text in words if text in of_jetstream] == of_jetstream
        assert [text for text in words if text and text not in of_jetstream] == [
            'Trapped "user defined signal 2" signal',
            "Entering lame duck mode, stop accepting new clients",
            "Initiating Shutdown...",
            "Server Exiting..",
        ]


@pytest.mark.req("PRO-LIV-003", "PRO-INF-007", "CFG-CLI-008")
@pytest.mark.parametrize("kind", KINDS)
def test_lame_duck_notifies_clients_and_refuses_new_ones(kind: Kind) -> None:
    """In lame duck mode, a server notifies its clients, refuses new ones, and exits after the last, despite TERM."""
    config = 'lame_duck_duration: "30s"\nlame_duck_grace_period: "300ms"\n'
    with kind(config=config, jetstream=False) as server, ExitStack() as stack:
        clients = [stack.enter_context(socket.create_connection((server.host, server.port), 5)) for _ in range(2)]
        for client in clients:
            client.sendall(b'CONNECT {"verbose":false,"protocol":1}\r\nPING\r\n')
            read_until(client, b"PONG\r\n")
        server.send_signal(signal.SIGUSR2)
        for client in clients:
            assert b'"ldm":true' in read_until(client, b'"ldm":true')
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection((server.host, server.port), 5)
        server.send_signal(signal.SIGTERM)
        for client in clients:
            read_until(client, b"")
        assert server.wait() == 0
        assert "[INF] Closing existing clients" in server.log
        assert server.log.endswith("[INF] Server Exiting..\n")


@pytest.mark.req("PRO-LIV-003", "CFG-CLI-008")
@pytest.mark.parametrize("kind", KINDS)
def test_lame_duck_is_cut_short_by_sigint_but_not_sigterm(kind: Kind) -> None:
    """INT ends lame duck mode at once. TERM does not, even if it follows immediately as in a container's stop hook."""
    config = 'lame_duck_duration: "30s"\nlame_duck_grace_period: "1s"\n'
    for number, is_gentle in ((signal.SIGTERM, True), (signal.SIGINT, False)):
        with kind(config=config, jetstream=False) as server:
            with socket.create_connection((server.host, server.port), 5) as client:
                client.sendall(b'CONNECT {"verbose":false,"protocol":1}\r\nPING\r\n')
                read_until(client, b"PONG\r\n")
                server.send_signal(signal.SIGUSR2)
                if not is_gentle or kind is RealServer:  # Before 2.15.3, nats-server has a race here.
                    read_until(client, b'"ldm":true')
                server.send_signal(number)
                read_until(client, b"")
            assert server.wait() == 0
            assert ("Closing existing clients" in server.log) == is_gentle


def read_until(client: socket.socket, end: bytes) -> bytes:
    """Return the data received until it contains ``end``. If ``end`` is empty, read until the connection closes."""
    data = b""
    while (not end or end not in data) and (more := client.recv(1 << 16)):
        data += more
    return data


@pytest.mark.req("CFG-CLI-005")
@pytest.mark.parametrize("kind", KINDS)
def test_port_in_use_exits_with_code_1(kind: Kind) -> None:
    """A port that is in use is fatal, with one log line and exit code 1."""
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        with pytest.raises(ServerNotReadyError) as refused, kind(port=port):
            pass
    assert "(exit code 1)" in str(refused.value)
    line = (
        f'[FTL] Error listening on port: 127.0.0.1:{port}, "listen tcp 127.0.0.1:{port}: bind: address already in use"'
    )
    assert line in str(refused.value)


@pytest.mark.parametrize("kind", KINDS)
def test_store_dir_that_is_a_file_exits_with_code_1(kind: Kind, tmp_path: Path) -> None:
    """A store directory that cannot be created is fatal, with exit code 1."""
    (tmp_path / "file").write_text("")
    with pytest.raises(ServerNotReadyError) as refused, kind(store_dir=tmp_path / "file"):
        pass
    assert "(exit code 1)" in str(refused.value)
    assert "[FTL] Can't start JetStream: " in str(refused.value)


@pytest.mark.parametrize("kind", KINDS)
def test_pid_file_and_ports_file_are_written(kind: Kind, tmp_path: Path) -> None:
    """The pid file has only the digits. The ports file names every listener and is removed at exit."""
    with kind("-P", str(tmp_path / "pid"), "--ports_file_dir", str(tmp_path), "-m", "-1") as server:
        assert (tmp_path / "pid").read_text() == str(server.pid)
        path = wait_for_ports_file(tmp_path)
        assert server.running, server.log
        assert path.stem.endswith(f"_{server.pid}")
        assert json.loads(path.read_text()) == {"nats": [server.url], "monitoring": [server.monitor_url]}
        server.stop()
        assert list(tmp_path.glob("*.ports")) == []


@pytest.mark.parametrize("kind", KINDS)
def test_log_goes_to_the_file_and_sigusr1_reopens_it(kind: Kind, tmp_path: Path) -> None:
    """With -l the log is in the file and not on stderr, and USR1 starts a new file."""
    path = tmp_path / "log"
    port = 21_000 + os.getpid() % 9_000
    server = kind("-l", str(path), port=port)
    server.launch()
    try:
        while not path.exists() or "Server is ready" not in path.read_text():
            assert server.running, server.log
        path.rename(tmp_path / "old")
        server.send_signal(signal.SIGUSR1)
        while not path.exists() or "re-opened" not in path.read_text():
            assert server.running, server.log
        assert server.stop() == 0
        assert "Server Exiting.." in path.read_text()
        assert server.log == ""
    finally:
        server.close()


@pytest.mark.parametrize("kind", KINDS)
def test_monitoring_port_serves_healthz_varz_and_jsz(kind: Kind) -> None:
    """With -m, the server answers probes over HTTP, and returns 404 for an unknown path."""
    with kind("-m", "-1") as server:
        with socket.create_connection((server.host, server.port)) as client:
            client.sendall(b'CONNECT {"verbose":false}\r\nPING\r\n')
            with client.makefile("rb") as lines:
                assert b"PONG\r\n" in lines  # nats-server sends INFO before it counts the connection.
            assert fetch(f"{server.monitor_url}/healthz") == (200, b'{"status":"ok"}')
            varz = json.loads(fetch(f"{server.monitor_url}/varz")[1])
            assert (varz["version"][:5], varz["port"], varz["connections"]) == ("2.15.", server.port, 1)
            assert varz["jetstream"]["config"]["store_dir"] == f"{server.store_dir}/jetstream"
            jsz = json.loads(fetch(f"{server.monitor_url}/jsz")[1])
            assert (jsz["streams"], jsz["consumers"], jsz["messages"]) == (0, 0, 0)
        assert fetch(f"{server.monitor_url}/nope") == (404, b"404 page not found\n")


@pytest.mark.parametrize("kind", KINDS)
def test_killed_server_restarts_immediately_on_the_same_port(kind: Kind) -> None:
    """A server that was killed starts again at once on its port and store directory."""
    with kind() as server:
        with socket.create_connection((server.host, server.port)) as client:
            client.recv(5)
            server.kill()
        server.start()
        with socket.create_connection((server.host, server.port)) as client:
            assert client.recv(5) == b"INFO "


@pytest.mark.parametrize("kind", KINDS)
def test_trace_flag_logs_operations_without_secrets(kind: Kind) -> None:
    """With -DV the log shows connections and every operation."""
    with kind("-DV") as server:
        with socket.create_connection((server.host, server.port)) as client:
            client.sendall(b'CONNECT {"verbose":false,"pass":"secret"}\r\nSUB foo 1\r\nPUB foo 2\r\nhi\r\nPING\r\n')
            while not client.recv(65_536).endswith(b"PONG\r\n"):
                pass
        for text in ("Client connection created", "<<- [SUB foo 1]", "->> [MSG foo 1 2]", '->> MSG_PAYLOAD: ["hi"]'):
            assert server.wait_for_log(text), server.log
        assert server.wait_for_log("Client connection closed: Client Closed")
        assert "secret" not in server.log


def test_second_server_on_the_same_store_fails_to_start(tmp_path: Path) -> None:
    """A store directory that another server is using is rejected with a clear error."""
    with RefjsServer(store_dir=tmp_path), pytest.raises(ServerNotReadyError, match="is in use by another server"):
        RefjsServer(store_dir=tmp_path).__enter__()


def test_cli_prints_help_versions_and_one_line_errors() -> None:
    """``refjs`` lists its commands with an example each, and prints versions and errors briefly."""
    help_text = refjs("--help")
    assert (help_text.returncode, help_text.stderr) == (0, "")
    assert "refjs serve -js -p 4222" in help_text.stdout
    release, core = refjs("--version").stdout.splitlines()
    assert (release, core.partition(":")[0]) == ("refjs 0.7.0 (behaves as nats-server v2.15.4)", f"core {CORE}")
    assert ("REFJS_CORE=compiled pip install" in core) == (CORE == "interpreted")
    wrong = refjs("nonsense")
    assert (wrong.returncode, wrong.stderr.count("\n")) == (2, 1)
    assert refjs("serve", "--version").stdout == "nats-server: v2.15.4\n"
    assert refjs("serve", "--nonsense").stderr == "flag provided but not defined: -nonsense\n"
    refused = refjs("serve", "--strict", "--profile", "6060")
    assert (refused.returncode, refused.stderr) == (1, "nats-server: flag -profile is not supported by refjs\n")


def test_cli_imports_almost_nothing_before_main() -> None:
    """The command imports almost nothing before ``main``, so an early Ctrl-C is unlikely to arrive unhandled."""
    loaded = "import sys, refjs.cli.main; print(*sorted(name for name in sys.modules if name.startswith('refjs')))"
    ran = subprocess.run([sys.executable, "-c", loaded], capture_output=True, text=True, check=True, cwd=ROOT)
    assert ran.stdout.split() == [
        "refjs",
        "refjs.cli",
        "refjs.cli.main",
        "refjs.support",
        "refjs.support.core_build",
    ]


def test_models_command_is_not_shadowed_by_a_local_models_module(tmp_path: Path) -> None:
    """``refjs models`` works in a folder that has a module ``models``, and ``python -m models`` in a clone."""
    (tmp_path / "models.py").write_text("raise SystemExit('these are the models of a project')\n")
    environment = {**os.environ, "PYTHONPATH": str(ROOT)}
    for words, folder in ((["refjs", "models"], tmp_path), (["models"], ROOT)):
        command = [sys.executable, "-m", *words, "--help"]
        ran = subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True, check=False)
        assert (ran.returncode, ran.stderr) == (0, "")
        assert "examples:\n  refjs models --json" in ran.stdout


def test_command_error_names_the_missing_extra() -> None:
    """A command whose packages are not installed says in one sentence which extra provides them."""
    without_rich = (
        "import sys; sys.modules['rich'] = None; from refjs.cli.main import main; sys.exit(main(['conform']))"
    )
    ran = subprocess.run(
        [sys.executable, "-c", without_rich], capture_output=True, text=True, check=False, timeout=120, cwd=ROOT
    )
    assert ran.returncode == 2
    assert ran.stderr.startswith('refjs conform needs the [conform] extra: run pip install ".[conform]" in a clone')
    assert ran.stderr.count("\n") == 1
