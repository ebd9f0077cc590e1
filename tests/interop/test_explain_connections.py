"""``refjs explain`` connects wherever the ``nats`` command does, and its commands reach only the examined server."""

import base64
import json
import os
import select
import socket
import socketserver
import subprocess
import threading
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from typing import Any

import pytest

from refjs.cli.main import main
from refjs.support.processes.ports import reserve_port
from refjs.testing import RealServer, identities
from tests.support.certificates import Authority
from tests.support.toolchains import nats_command

pytestmark = [pytest.mark.peer, pytest.mark.interop]

USERS = "authorization { users: [{user: a, password: hunter2}, {nkey: %s}] }\n"
CASES: dict[str, tuple[dict[str, str], dict[str, str], str]] = {
    "env": ({"url": "{plain}", "user": "a", "password": "env://SECRET"}, {"SECRET": "hunter2"}, ""),
    "file": ({"url": "{plain}", "user": "a", "password": "file://{home}/password"}, {}, ""),
    "file variable": ({"url": "{plain}", "user": "a", "password": "file://$DIR/password"}, {"DIR": "{home}"}, ""),
    "op": ({"url": "{plain}", "user": "a", "password": "op://vault/nats/password"}, {}, ""),
    "data": ({"url": "{plain}", "nkey": "data:;base64,{seed64}"}, {}, ""),
    "nsc creds": ({"url": "{operator}", "creds": "nsc://op/acc/user"}, {}, ""),
    "nsc profile": ({"nsc": "nsc://op/acc/user"}, {}, ""),
    "jwt in context": ({"url": "{operator}", "user_jwt": "{jwt}", "user_seed": "env://KEY"}, {"KEY": "{seed}"}, ""),
    "jwt variables": ({}, {"NATS_URL": "{operator}", "NATS_JWT": "{jwt}", "NATS_SEED": "{seed}"}, ""),
    "password variable": ({"url": "{plain}", "user": "a"}, {"NATS_PASSWORD": "hunter2"}, "--context c"),
    "selected login": ({"url": "{operator}", "user": "a", "password": "hunter2"}, {}, "-s {plain}"),
    "user as token": ({}, {"NATS_USER": "hunter2", "SSL_CERT_FILE": "{ca}"}, "-s {secure}"),
    "tls upgrade": ({"url": "{secure}", "token": "hunter2"}, {"SSL_CERT_FILE": "{ca}"}, ""),
    "ws": ({"url": "{ws}", "user": "a", "password": "hunter2"}, {}, "--js-event-prefix events"),
    "wss": ({"url": "{wss}", "token": "hunter2", "ca": "{ca}"}, {}, ""),
    "url list": ({"url": "{closed}, {plain}", "user": "a", "password": "hunter2"}, {}, ""),
    "socks variable": ({"url": "{closed}", "user": "a", "password": "hunter2"}, {"NATS_SOCKS_PROXY": "{socks}"}, ""),
    "socks in context": (
        {"url": "{closed}", "user": "a", "password": "hunter2", "socks_proxy": "{socks}"},
        {},
        "-s {closed}",
    ),
}
"""A selected context, variables and flags. Only the proxy leads from the closed port to a server."""


def serve(stack: ExitStack, handler: type[socketserver.BaseRequestHandler]) -> int:
    server = stack.enter_context(socketserver.ThreadingTCPServer(("127.0.0.1", 0), handler))
    threading.Thread(target=server.serve_forever, daemon=True).start()
    stack.callback(server.shutdown)
    return server.server_address[1]


def make_socks_handler(port: int) -> type[socketserver.BaseRequestHandler]:
    """Return a SOCKS5 proxy with the login ``p:q``, which leads to ``port`` whatever address a client asks for."""

    class Handler(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            client = self.request
            client.recv(64)
            client.sendall(b"\x05\x02")
            assert client.recv(64) == b"\x01\x01p\x01q"
            client.sendall(b"\x01\x00")
            assert client.recv(64).startswith(b"\x05\x01\x00\x01\x7f\x00\x00\x01")
            client.sendall(b"\x05\x00\x00\x01" + bytes(6))
            with socket.create_connection(("127.0.0.1", port)) as server, suppress(OSError):
                while data := (ready := select.select([client, server], [], [])[0][0]).recv(65536):
                    (server if ready is client else client).sendall(data)

    return Handler


@pytest.fixture(scope="module")
def places(tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, str]]:
    """Servers with each kind of login and transport, a proxy, and stand-ins for ``op`` and ``nsc``."""
    home, user, account, root = (
        tmp_path_factory.mktemp("home"),
        identities.user_key(),
        identities.account_key(),
        identities.operator_key(),
    )
    system, authority, jwt = identities.account_key(), Authority(home), identities.user_token(user, account)
    pair, limits = (
        authority.server(),
        identities.UNLIMITED | {"mem_storage": -1, "disk_storage": -1, "streams": -1, "consumer": -1},
    )
    tls = f'tls {{ cert_file: "{pair.cert_file}", key_file: "{pair.key_file}" }}'
    accounts = {account.public: identities.account_token(account, root, limits=limits)}
    accounts[system.public] = identities.account_token(system, root)
    with ExitStack() as stack:
        ws, wss, https, closed = (stack.enter_context(reserve_port()).getsockname()[1] for _ in range(4))
        configs = (
            f'{USERS % user.public}websocket {{ listen: "127.0.0.1:{ws}", no_tls: true }}',
            (
                f'authorization {{ token: hunter2 }}\n{tls}\nhttps: "127.0.0.1:{https}"\n'
                f'websocket {{ listen: "127.0.0.1:{wss}", {tls} }}'
            ),
            (
                f'operator: "{identities.operator_token(root)}"\nsystem_account: {system.public}\n'
                f"resolver: MEMORY\nresolver_preload: {json.dumps(accounts)}"
            ),
        )
        plain, secure, operator = (stack.enter_context(RealServer(config=each)) for each in configs)
        profile = json.dumps({"user_creds": f"{home}/user.creds", "operator": {"service": [operator.url]}})
        files = {"password": "hunter2\n", "user.creds": identities.credentials(jwt, user)}
        files["op"] = '#!/bin/sh\n[ "$*" = "read op://vault/nats/password" ] && echo hunter2\n'
        files["nsc"] = f"#!/bin/sh\n[ \"$*\" = 'generate profile nsc://op/acc/user' ] && echo '{profile}'\n"
        for name, text in files.items():
            (home / name).write_text(text)
            (home / name).chmod(0o700)
        yield {
            "plain": plain.url,
            "secure": secure.url,
            "operator": operator.url,
            "closed": f"nats://127.0.0.1:{closed}",
            "ws": f"ws://127.0.0.1:{ws}",
            "wss": f"wss://127.0.0.1:{wss}",
            "https": f"https://127.0.0.1:{https}",
            "home": str(home),
            "ca": str(authority.ca_file),
            "jwt": jwt,
            "seed": user.seed,
            "seed64": base64.b64encode(user.seed.encode()).decode(),
            "socks": f"socks5://p:q@127.0.0.1:{serve(stack, make_socks_handler(plain.port))}",
        }


@pytest.fixture(autouse=True)
def _own_environment(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, places: dict[str, str]) -> None:
    folder = Path(nats_command()).parent
    for name in [each for each in os.environ if each.startswith("NATS_") or each.lower().endswith("_proxy")]:
        monkeypatch.delenv(name)
    for name in ("HOME", "XDG_CONFIG_HOME"):
        monkeypatch.setenv(name, str(tmp_path))
    monkeypatch.setenv("PATH", os.pathsep.join([places["home"], str(folder), os.environ["PATH"]]))
    monkeypatch.setenv("NATS_TIMEOUT", "30s")
    (tmp_path / "nats/context").mkdir(parents=True)


def write_context(home: Path, name: str, settings: dict[str, str]) -> None:
    """Write a context and select it."""
    (home / f"nats/context/{name}.json").write_text(json.dumps(settings))
    (home / "nats/context.txt").write_text(name)


def run_shell(command: str) -> str:
    ran = subprocess.run(["/bin/sh", "-c", command], capture_output=True, text=True, check=False, timeout=120)
    assert ran.returncode == 0, ran.stderr
    return ran.stdout


def explain(capsys: pytest.CaptureFixture[str], flags: str) -> Any:  # noqa: ANN401 - JSON
    main(["explain", "--json", *flags.split()])
    out, err = capsys.readouterr()
    assert "hunter2" not in out + err
    return json.loads(out)


@pytest.mark.parametrize("case", CASES)
def test_both_programs_connect_with_the_same_settings(
    case: str,
    places: dict[str, str],
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    """The suggested command then works with another context selected, and holds no secret."""
    context, variables, flags = CASES[case]
    if context:
        write_context(tmp_path, "c", {name: value.format(**places) for name, value in context.items()})
    for name, value in variables.items():
        monkeypatch.setenv(name, value.format(**places))
    flags, name = flags.format(**places), case.replace(" ", "-")
    run_shell(
        f"nats {flags} stream add {name} --subjects {name} --max-msgs 1 --discard new --storage memory --defaults"
    )
    run_shell(f"nats {flags} request {name} x")

    report = explain(capsys, f"{flags} --stream {name}")

    assert (report["status"], report["unseen"]) == ("critical", [])
    assert not any(places[each] in json.dumps(report) for each in ("seed", "seed64", "jwt", "socks"))
    write_context(tmp_path, "other", {"url": places["closed"]})
    if case == "user as token":
        monkeypatch.setenv("NATS_TOKEN", "hunter2")
    assert "Maximum Messages: 2\n" in run_shell(f"{report['reasons'][0]['command']} --force")


@pytest.mark.parametrize("flags", ["--context staging", "-s {url}", "-s {url} --js-domain edge", "--context login"])
def test_suggested_command_changes_the_examined_server_and_not_the_selected_one(
    flags: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """Both the selected context and ``NATS_URL`` name production when the command is pasted."""
    with RealServer(config="jetstream { domain: edge }") as staging, RealServer() as prod:
        write_context(tmp_path, "staging", {"url": staging.url})
        write_context(tmp_path, "login", {"url": staging.url.replace("//", "//a:hunter2@")})
        write_context(tmp_path, "prod", {"url": prod.url})
        for url, limit in ((staging.url, 1), (prod.url, 100)):
            run_shell(f"nats -s {url} stream add ORDERS --subjects o --max-msgs {limit} --discard new --defaults")
        run_shell(f"nats -s {staging.url} request o x")
        command = explain(capsys, flags.format(url=staging.url))["reasons"][0]["command"]
        monkeypatch.setenv("NATS_URL", prod.url)

        run_shell(f"{command} --force")

        infos = [json.loads(run_shell(f"nats -s {each.url} stream info ORDERS --json")) for each in (staging, prod)]
    assert [each["config"]["max_msgs"] for each in infos] == [2, 100]
    assert ("--js-domain=edge" in command) == ("edge" in flags)


@pytest.mark.parametrize(
    ("name", "value", "reason"),
    [
        ("NATS_SOCKS_PROXY", "socks5://{address}", "Cannot connect to the SOCKS proxy"),
        ("NATS_SOCKS_PROXY", "http://p:hunter2@{address}", "The SOCKS proxy is not valid"),
        ("NATS_TIMEOUT", "soon", "NATS_TIMEOUT must be a duration"),
        ("NATS_PASSWORD", "env://UNSET", "The variable `UNSET`"),
        ("NATS_PASSWORD", "op://other", "exited with code 1"),
        ("NATS_PASSWORD", "data:hunter2", "not a valid data URL"),
    ],
)
def test_unusable_setting_is_refused_with_its_reason(
    name: str,
    value: str,
    reason: str,
    places: dict[str, str],
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    """A direct connection would succeed, but it is not tried."""
    monkeypatch.setenv("NATS_PASSWORD", "hunter2")
    monkeypatch.setenv(name, value.format(address=places["closed"].removeprefix("nats://")))

    report = explain(capsys, f"-s {places['plain']} --user a")

    assert report["status"] == "unknown"
    assert reason in report["unseen"][0]


def test_monitoring_port_uses_the_authority_and_the_login_but_no_proxy_for_loopback(
    places: dict[str, str], monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """A failure names its reason."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            is_known = self.headers["Authorization"] == f"Basic {base64.b64encode(b'm:hunter2').decode()}"
            self.send_response_only(200 if is_known else 401)
            self.end_headers()
            self.wfile.write(b'{"total": 0}')

    for name in ("http_proxy", "https_proxy"):
        monkeypatch.setenv(name, places["closed"].replace("nats", "http"))
    with ExitStack() as stack:
        address = f"127.0.0.1:{serve(stack, Handler)}"
        flags = f"-s {places['secure']} --token hunter2 --tlsca {places['ca']} --monitor {places['https']} --monitor"

        assert explain(capsys, f"{flags} http://m:hunter2@{address}")["unseen"] == []
        assert "(HTTP status 401)" in explain(capsys, f"{flags} http://{address}")["unseen"][0]
