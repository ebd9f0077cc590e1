"""``refjs explain`` finds its server as the ``nats`` command does, and reports failures with the exit code 3."""

import asyncio
import json
import socket
import time
from pathlib import Path

import nats
import pytest

from refjs.cli.main import main
from refjs.control import LocalHub
from refjs.support.processes.ports import reserve_port
from refjs.testing import RealServer
from tests.support.earlier_servers import find_release

CONFIG = """
accounts { A { jetstream: enabled, users: [{user: a, password: hunter2}] }, SYS { users: [{user: s, password: s}] } }
system_account: SYS
"""


def test_selected_context_supplies_the_login_and_a_flag_overrides_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """No password appears in the output."""
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    monkeypatch.delenv("NATS_URL", raising=False)
    (tmp_path / "nats/context").mkdir(parents=True)
    (tmp_path / "nats/context.txt").write_text("prod\n")
    with LocalHub() as hub, hub.create(config=CONFIG) as server:
        (tmp_path / "nats/context/prod.json").write_text(
            json.dumps({"url": server.url, "user": "a", "password": "hunter2"})
        )

        assert main(["explain", "--timeout", "1m", "--system", server.url.replace("//", "//s:s@")]) == 0
        assert main(["explain", "--timeout", "1m", "--password", "hunter3"]) == 3

    out, err = capsys.readouterr()
    assert out.startswith("OK: nothing is unusual in 0 streams and 0 consumers.\n")
    assert "Authorization Violation" in err
    assert "hunter" not in out + err


@pytest.mark.parametrize(
    "content",
    [b"", b"[]", b"\xff\xfe\x00", b'{"url": 1}', b'{"url": "x", "windows_cert_store": "y"}', b"[" * 9999],
    ids=range(6),
)
def test_invalid_context_gets_one_line_and_exit_code_3(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], content: bytes
) -> None:
    """With ``--json``, the output is still JSON."""
    (tmp_path / "c.json").write_bytes(content)

    assert main(["explain", "--json", "--context", str(tmp_path / "c.json")]) == 3
    out, err = capsys.readouterr()
    assert (json.loads(out)["status"], err.count("\n")) == ("unknown", 1)


def test_missing_pull_request_after_a_failover_is_explained_by_the_new_leader() -> None:
    """The application is not blamed for a request that the previous leader took with it."""

    async def create_backlog(url: str) -> None:
        client = await nats.connect(url)
        js = client.jetstream(timeout=60)
        await js.add_stream(name="S", subjects=["s"], num_replicas=3)
        await js.add_consumer("S", durable_name="C")
        await js.publish("s", b"x")
        await client.close()

    with LocalHub() as hub, hub.create(size=3) as server:
        asyncio.run(create_backlog(server.url))
        assert server.explain(consumer="C")["reasons"][0]["cause"] == "no_pull_request"
        server.kill(target="leader", stream="S")
        server.advance("20s")  # As on nats-server, an election takes up to 9 s, and may have to be repeated.

        assert server.explain(consumer="C")["reasons"][0]["cause"] == "leader_changed"


@pytest.mark.parametrize(
    ("flags", "exit_code", "line"),
    [
        ("", 3, ""),
        ("--format nagios", 2, "JETSTREAM CRITICAL - Cannot connect to 127.0.0.1:"),
        ("--format nagios --seq x", 3, "JETSTREAM UNKNOWN - argument --seq: must be"),
        ("--format=nagios --what", 3, "JETSTREAM UNKNOWN - an argument is unknown"),
        ("--format nagios --payloads", 3, "JETSTREAM UNKNOWN - --payloads needs --web."),
        ("--seq x", 2, ""),
        ("--format prometheus", 0, "# HELP refjs_explain_up"),
    ],
)
def test_dead_server_and_bad_flags_follow_the_conventions_of_each_format(
    capsys: pytest.CaptureFixture[str], flags: str, exit_code: int, line: str
) -> None:
    """Nagios has the two exit codes the other way round, and Prometheus gets a metric instead."""
    with reserve_port() as closed:
        url = f"nats://127.0.0.1:{closed.getsockname()[1]}"
        assert main(["explain", "--no-context", "-s", url, *flags.split()]) == exit_code

    out = capsys.readouterr().out
    assert out.startswith(line)
    assert (f'\nrefjs_explain_up{{server="{url}"}} 0\n' in out) == ("prometheus" in flags)


def test_two_accounts_share_no_series_even_if_their_server_is_down(capsys: pytest.CaptureFixture[str]) -> None:
    """A textfile collector drops the second of two equal series."""
    config = CONFIG.replace("SYS {", "B { jetstream: enabled, users: [{user: b, password: hunter2}] }, SYS {")

    def list_series(url: str, user: str, *flags: str) -> set[str]:
        login = ["-s", url, "--user", user, "--password", "hunter2"]
        assert main(["explain", "--no-context", "--format", "prometheus", "--time-limit", "1m", *login, *flags]) == 0
        out = capsys.readouterr().out
        assert "hunter2" not in out
        return {line.rpartition(" ")[0] for line in out.splitlines() if not line.startswith("#")}

    with LocalHub() as hub, hub.create(config=config) as server, reserve_port() as closed:
        assert f'refjs_explain_up{{account="B",server="{server.url}",login="b"}}' in list_series(server.url, "b")
        assert any('severity="unknown"' in each for each in list_series(server.url, "a", "--consumer", "gone"))
        for url in (server.url, f"nats://127.0.0.1:{closed.getsockname()[1]}"):
            assert list_series(url, "a").isdisjoint(list_series(url, "b"))


@pytest.mark.parametrize("hanging", ["server", "name lookup"])
def test_time_limit_ends_a_check_that_hangs(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], hanging: str
) -> None:
    """The timeout alone would allow an hour."""
    if hanging == "name lookup":
        monkeypatch.setattr(socket, "getaddrinfo", lambda *_: time.sleep(3600))
    with socket.create_server(("127.0.0.1", 0)) as silent:
        flags = f"--no-context --format nagios --timeout 1h --time-limit 100ms -s 127.0.0.1:{silent.getsockname()[1]}"
        assert main(["explain", *flags.split()]) in (2, 3)

    assert capsys.readouterr().out.startswith("JETSTREAM ")


@pytest.mark.peer
@pytest.mark.long
def test_stream_that_is_offline_after_a_downgrade_gets_the_reason_from_the_server(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """No server is blamed, with or without a question."""

    async def create_stream(url: str) -> None:
        async with await nats.connect(url) as client:
            await client.request("$JS.API.STREAM.CREATE.S", b'{"name": "S", "allow_batched": true}', 60)

    with RealServer(store_dir=tmp_path) as server:
        asyncio.run(create_stream(server.url))
    with RealServer(binary=find_release("2.12.8"), store_dir=tmp_path) as server:
        for flags in ([], ["--stream", "S"]):
            assert main(["explain", "--no-context", "--json", "--timeout", "1m", "-s", server.url, *flags]) == 2
            (reason,) = json.loads(capsys.readouterr().out)["reasons"]
            assert (reason["cause"], "unsupported" in reason["decision"]) == ("stream_offline", True)
