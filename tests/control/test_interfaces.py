"""The interfaces of the control API: NATS, HTTP, the command line, the schemas and the fixtures."""

import inspect
import json
import os
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from http.client import HTTPConnection
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import pytest
from jsonschema import Draft202012Validator
from websockets.sync.client import connect as open_websocket

from refjs.cli.main import main
from refjs.configuration.options import ServerOptions
from refjs.control import AsyncControl, Control, ControlError, LocalHub, connect, serve
from refjs.control.hub import resolve_operation_handler
from refjs.control.operations import OPERATIONS, TOKEN_VARIABLE
from refjs.server.commands.command_line import Run, parse_command_line
from refjs.testing import RefjsServer
from tests.control.helpers import PATIENCE, Shop, coroutine
from tests.support.manual import sections
from tools.tidy import ROOT

pytestmark = pytest.mark.refjs(frozen=True, start="2030-01-01T00:00:00Z")
JSON = {"Content-Type": "application/json"}


def post(
    url: str, headers: dict[str, str], body: bytes = b'{"duration":"1h"}', method: str = "POST"
) -> tuple[int, Any]:
    """Send ``advance`` over HTTP, and return the status and the reply."""
    connection = HTTPConnection("127.0.0.1", urlsplit(url).port, timeout=PATIENCE)
    try:
        connection.request(method, "/refjs/api/advance", body, headers)
        response = connection.getresponse()
        assert response.getheader("Access-Control-Allow-Origin") is None
        return response.status, json.loads(response.read())
    finally:
        connection.close()


def options_of(folder: Path, config: str) -> ServerOptions:
    (folder / "nats.conf").write_text(config)
    verdict = parse_command_line(["-c", str(folder / "nats.conf")])
    assert isinstance(verdict, Run), verdict
    return verdict.options


def first_reply(url: str, sent: bytes) -> bytes:
    """Send raw protocol text, and return the first error or the payload of the first message."""
    with (
        socket.create_connection(("127.0.0.1", urlsplit(url).port or 0), PATIENCE) as link,
        link.makefile("rb") as lines,
    ):
        link.sendall(sent)
        return next(line for line in lines if line.startswith((b"-ERR", b"{")))


@pytest.mark.parametrize("name", OPERATIONS)
def test_operation_table_matches_the_handlers_and_the_docs(name: str) -> None:
    """Each handler accepts exactly its operation's fields, and the reference page lists all of them."""
    operation = OPERATIONS[name]
    handler, takes_hub = resolve_operation_handler(operation.handler)
    inspect.signature(handler).bind(
        *[None] * (1 + takes_hub), **{each.name: each.parse_from_request for each in operation.fields}
    )
    titles = ("Interfaces", "Time", "Fault rules", "Server faults", "Servers and snapshots", "Explanations")
    page = sections("test-an-application/test-servers.md", *titles)
    assert [word for word in (name, *(each.name for each in operation.fields)) if f"`{word}`" not in page] == []


@pytest.mark.refjs(size=3)
@coroutine
async def test_every_reply_matches_its_schema(refjs_async: AsyncControl) -> None:
    """Over NATS, each operation accepts a request that its schema accepts, and replies as its schema says."""
    shop = await Shop.open(refjs_async, max_age=60)
    await shop.consume(None, max_deliver=2)
    await shop.order()
    schemas = (await refjs_async.schemas())["schemas"]

    async def ask(name: str, /, **fields: object) -> Any:  # noqa: ANN401
        schema = schemas.pop(name)
        reply = await shop.control(name, **fields)
        assert "error" not in reply, reply
        for each, value in ((schema["request"], fields), (schema["reply"], reply)):
            Draft202012Validator.check_schema(each)
            Draft202012Validator(each).validate(value)
        assert not Draft202012Validator(schema["reply"]).is_valid({})
        return reply

    await ask("fault", action="drop", subject="none")
    await ask("explain", stream="ORDERS", seq=1)
    await ask("release", id=(await ask("hold"))["id"])
    await ask("timers")
    await ask("next", wait="1ms")
    await ask("advance", duration="1d", wait="1ms")
    await ask("snapshot", name="schemas")
    await ask("load", name="schemas", data=(await ask("save", name="schemas"))["data"])
    created = (await ask("create"))["server"]
    for name, fields in {"restore": {"name": "schemas"}, "forget": {"name": "schemas"}}.items():
        await ask(name, **fields, server=(other := await refjs_async.create(size=3)).id)
        await other.delete()
    for name in ("kill", "power_failure", "pause", "disk_full", "slow_disk", "reset", "delete"):
        await ask(name, server=created)
    for name in ("hand_over", "partition", "faults", *schemas):
        if name in schemas:
            await ask(name)


@coroutine
async def test_control_requests_bypass_subscribers_and_fault_rules(refjs_async: AsyncControl) -> None:
    """No subscriber sees a control request, and no rule affects one."""
    shop = await Shop.at(refjs_async.url)
    everything = await shop.nc.subscribe("$REFJS.>")
    for on in ("publish", "reply"):
        await shop.control("fault", action="drop", on=on)
    assert (await shop.control("advance", duration="1s"))["now"] == "2030-01-01T00:00:01Z"
    assert everything.pending_msgs == 0


@pytest.mark.parametrize(
    ("headers", "method", "status"),
    [
        (JSON | {"Origin": "http://other.example"}, "POST", 403),
        (JSON | {"Origin": "http://127.0.0.1:1"}, "POST", 403),
        (JSON | {"Origin": "null"}, "POST", 403),
        (JSON | {"Host": "rebound.example", "Origin": "http://rebound.example"}, "POST", 403),
        ({"Content-Type": "text/plain"}, "POST", 415),
        ({}, "POST", 415),
        (JSON, "GET", 405),
        (JSON, "OPTIONS", 405),
    ],
)
def test_cross_origin_http_request_is_rejected(
    refjs_sync: Control, headers: dict[str, str], method: str, status: int
) -> None:
    """A request that a foreign page can cause is refused, and the page's own origin is accepted."""
    assert post(refjs_sync.http_url, headers, method=method)[0] == status
    assert post(refjs_sync.http_url, JSON | {"Origin": refjs_sync.http_url})[1]["now"] == "2030-01-01T01:00:00Z"


@pytest.mark.parametrize("body", [b"{", b"[]", b"\xff", b"[" * 100_000, b'{"duration":' + b"9" * 5000 + b"}"], ids=len)
def test_a_request_must_be_a_json_object(refjs_sync: Control, body: bytes) -> None:
    """Malformed JSON gets the status 400 and a short error message."""
    status, reply = post(refjs_sync.http_url, JSON, body)
    assert (status, reply["error"]["description"][:33]) == (400, "the request must be a JSON object")


def test_control_request_needs_a_login_and_publish_permission(tmp_path: Path) -> None:
    """A control request needs a login and a publish permission. Without a token, no WebSocket may send one."""
    users = 'users: [{user: a, password: p}, {user: b, password: p, permissions: {publish: {deny: "$REFJS.>"}}}]'
    config = f"authorization {{ {users} }}\nwebsocket {{ host: 127.0.0.1, port: -1, no_tls: true }}"
    request = b"SUB r 1\r\nPUB $REFJS.freeze r 0\r\n\r\n"
    login = b'CONNECT {"verbose":false,"user":"%b","pass":"p"}\r\n'
    local = LocalHub(options_of(tmp_path, config))
    with local as server:
        assert b"Authorization Violation" in first_reply(server.url, request)
        assert b"Authorization Violation" in first_reply(server.url, login % b"nobody" + request)
        assert b"Permissions Violation" in first_reply(server.url, login % b"b" + request)
        with open_websocket(local.hub.server.ports()["websocket"][0], proxy=None) as page:
            page.send(login % b"a" + request)
            assert b"any web page can open a WebSocket" in next(bytes(each) for each in page if b"MSG r " in each)  # type: ignore[arg-type]
        assert not server.status()["frozen"]
        assert connect(server.url.replace("//", "//a:p@")).freeze()
        assert server.status()["frozen"]


@pytest.mark.parametrize(
    ("flags", "sentence"),
    [
        (["-a", "0.0.0.0"], f"so set {TOKEN_VARIABLE} to listen on 0.0.0.0"),
        (["--cluster", "nats://127.0.0.1:-1"], "--testing does not support routes"),
    ],
)
def test_testing_mode_rejects_routes_and_public_address_without_token(
    flags: list[str], sentence: str, capsys: pytest.CaptureFixture[str]
) -> None:
    """The server does not start on a public address without a token, or with routes."""
    verdict = parse_command_line(["--testing", "-p", "-1", *flags])
    assert isinstance(verdict, Run)
    assert serve.serve(verdict.options, verdict.flags) == 1
    assert sentence in capsys.readouterr().err


@pytest.fixture(name="guarded")
def _guarded(monkeypatch: pytest.MonkeyPatch) -> Iterator[RefjsServer]:
    monkeypatch.setenv(TOKEN_VARIABLE, "s3cret")
    with RefjsServer("--testing", "-DV", config="max_payload: 4096") as server:
        yield server


def test_token_is_required_on_both_interfaces_and_never_logged(guarded: RefjsServer, tmp_path: Path) -> None:
    """Both interfaces need the token, which no log shows. The process survives a reload and exits cleanly."""
    server = connect(guarded.url)
    for url in (guarded.url, server.http_url):
        for token in ("", "wrong"):
            with pytest.raises(ControlError, match="the token is missing or wrong"):
                connect(url, token)
    assert main(["ctl", "-s", guarded.url, "create", "--size", "3"]) == 0
    (tmp_path / "large").write_bytes(bytes(1 << 20))
    with pytest.raises(ControlError, match="the file is not a refjs snapshot"):
        server.load("large", tmp_path / "large")
    guarded.send_signal(signal.SIGHUP)
    assert guarded.wait_for_log("Reloaded server configuration")
    server.kill(duration="1h")
    server.advance("1h")
    assert connect(guarded.url).status()["members"][0]["state"] == "up"
    assert guarded.stop() == 0
    assert ("s3cret" in guarded.log, "$REFJS.create" in guarded.log, "[ERR]" in guarded.log) == (False, True, False)


@pytest.mark.long
def test_the_api_is_off_by_default(capsys: pytest.CaptureFixture[str]) -> None:
    """A server without ``--testing`` treats ``$REFJS.>`` as any other subject."""
    with RefjsServer() as server:
        assert main(["ctl", "-s", server.url, "advance", "1h"]) == 3
    assert capsys.readouterr().err.endswith("has no control API; start it with refjs serve --testing\n")


def test_ctl_prints_text_or_json_and_has_distinct_exit_codes(
    refjs_sync: Control, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """``refjs ctl`` prints text or JSON, handles files, escapes users' text, and has distinct exit codes."""

    def ctl(*words: str, url: str = refjs_sync.url) -> tuple[int, str]:
        code = main(["ctl", "-s", url, *words])
        return code, "".join(capsys.readouterr())

    file = str(tmp_path / "file")
    assert ctl("advance", "1h") == (0, "Advanced 1h0m0s to 2030-01-01T01:00:00Z.\n")
    assert json.loads(ctl("advance", "1d", "--json", url=refjs_sync.http_url)[1])["now"] == "2030-01-02T01:00:00Z"
    assert ctl("fault", "drop", "--client", "\x1b[2J", "--nth", "2")[0] == 0
    assert "\x1b" not in ctl("faults")[1]
    assert [ctl(*words)[0] for words in (("snapshot", "a"), ("save", "a", file), ("load", "b", file))] == [0, 0, 0]
    assert ctl("reset", "--start", "-1h")[0] == ctl("restore", "b")[0] == 0
    assert refjs_sync.status()["now"] == "2030-01-02T01:00:00Z"
    assert ctl("fault", "drop", "--nth", "x") == (1, 'refjs ctl: nth must be a whole number of at least 1, not "x"\n')
    assert ctl("load", "c", f"{file}.none") == (1, f"refjs ctl: cannot read {file}.none: No such file or directory\n")
    assert ctl("status", url="ftp://127.0.0.1") == (
        1,
        "refjs ctl: the URL must have the form nats://HOST:PORT or http://HOST:PORT\n",
    )
    assert ctl("kill")[0] == 0
    assert ctl("heal", url=refjs_sync.url.replace("//", "//user:hidden@")) == (
        3,
        f"refjs ctl: the server at {refjs_sync.url} does not answer; if a fault has stopped it, use its http:// URL\n",
    )
    assert ctl("heal", url=refjs_sync.http_url) == (0, "Ended 1 fault.\n")


@pytest.mark.long
def test_tutorial_tests_pass_and_the_intended_failure_is_explained(tmp_path: Path) -> None:
    """The tests in the tutorial pass in a new project. The one that is meant to fail is explained."""
    blocks = (ROOT / "docs" / "test-an-application" / "README.md").read_text(encoding="utf-8").split("```python\n")[1:]
    (tmp_path / "test_tutorial.py").write_text("\n\n".join(block.partition("```")[0] for block in blocks))
    command = [sys.executable, "-m", "pytest", "-q", "-p", "refjs.testing.plugin", "-W", "error"]
    environment = os.environ | {"PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False)
    assert "1 failed, 7 passed" in done.stdout, done.stdout
    explained = done.stdout.partition("refjs explains")[2]
    assert "`max_ack_pending` (1) of consumer `billing` is reached" in explained
    assert "never matched; nearest miss: the publish message on orders.new" in explained
