"""``refjs explain`` finds its server as the ``nats`` command does, and reports failures with the exit code 3."""

from __future__ import annotations

import asyncio
import json
from pathlib import Path

import nats
import pytest

from refjs.cli.main import main
from refjs.control import LocalHub
from refjs.support.processes.ports import reserve_port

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
    assert ("\nrefjs_explain_up 0\n" in out) == ("prometheus" in flags)
