"""No output of the server has a secret from its configuration, its flags or a login."""

import json
import re
import signal
import socket
import urllib.error
import urllib.request
from contextlib import ExitStack
from pathlib import Path
from typing import Final

import pytest

from refjs.core.broker.monitoring.pages import COUNTED, COUNTED_IF_READABLE
from refjs.core.broker.monitoring.requests import _OF_ACCOUNTS, _OF_SERVERS
from refjs.server.commands.command_line import Approve, Refuse, ShowUsage, parse_command_line
from refjs.testing.cluster import free_ports
from refjs.testing.peer import RefjsServer
from tests.server.planted_secrets.generator import (
    Deployment,
    Secrets,
    draw_broken_command_lines,
    draw_broken_configurations,
)
from tests.support.waiting import until

_RELOAD_ENDS: Final = re.compile("Reloaded server configuration|Failed to reload server configuration")
_CALLOUT_REQUEST: Final = re.compile(r"MSG \$SYS\.REQ\.USER\.AUTH .*\n.*\n")
"""The one message that must carry a client's password, to the service that checks it."""


def _run_command(*arguments: str) -> str:
    verdict = parse_command_line(list(arguments))
    if isinstance(verdict, ShowUsage):
        return verdict.error_text
    return verdict.sentence if isinstance(verdict, Approve | Refuse) else ""


@pytest.mark.parametrize("count", [0, pytest.param(2000, marks=pytest.mark.long)])
def test_error_in_a_configuration_shows_no_secret(tmp_path: Path, count: int) -> None:
    """``-t`` quotes neither a misspelt secret nor a recognizable secret in the wrong place."""
    secrets, path = Secrets(count), tmp_path / "server.conf"
    outputs = []
    for text in draw_broken_configurations(secrets, count):
        path.write_text(text)
        outputs.append(_run_command("-t", "-c", str(path)))

    assert secrets.find_leaks("\n".join(outputs)) == []
    assert sum("is valid" not in each for each in outputs) > len(outputs) // 2


def test_error_in_a_command_line_shows_no_secret() -> None:
    """The error for a flag quotes no secret."""
    secrets = Secrets(1)
    outputs = [_run_command(*arguments) for arguments in draw_broken_command_lines(secrets)]

    assert all(outputs)
    assert secrets.find_leaks("\n".join(outputs)) == []


@pytest.mark.parametrize("login", ["users", "token"])
def test_check_of_a_reload_shows_no_secret(tmp_path: Path, login: str) -> None:
    """Whichever secret changes, ``--test_reload`` shows neither the old nor the new one."""
    secrets, old, new = Secrets(2), tmp_path / "old.conf", tmp_path / "new.conf"
    deployment = Deployment(secrets, [1, 2, 3], login)
    outputs = []
    for name in deployment.words:
        old.write_text(deployment.format_hub())
        deployment.change_secret(name)
        new.write_text(deployment.format_hub())
        outputs.append(_run_command("-t", "-c", str(old), "--test_reload", str(new)))

    assert secrets.find_leaks("\n".join(outputs)) == []
    assert {"can be reloaded" in each for each in outputs} == {True, False}


def _read_until_pong(connection: socket.socket, sent: str) -> str:
    """Send ``sent`` and a PING, and return what arrives until the PONG or the end of the connection."""
    received = b""
    try:
        connection.sendall(f"{sent}PING\r\n".encode())
        while b"PONG\r\n" not in received and (data := connection.recv(1 << 16)):
            received += data
    except ConnectionError:
        pass
    return received.decode(errors="replace")


def _read_pages(server: RefjsServer) -> list[str]:
    """Return the index page, and every page to which it links."""
    with urllib.request.urlopen(server.monitor_url, timeout=30) as answer:
        pages = [answer.read().decode()]
    names = re.findall("href=/([^>]+)>", pages[0])
    assert {*COUNTED, *COUNTED_IF_READABLE, "debug/vars"} <= set(names)
    for page in names:
        for query in ("", "?auth=1&subs=detail&state=any&accounts=1&config=1&acc=user"):
            try:
                with urllib.request.urlopen(f"{server.monitor_url}/{page}{query}", timeout=30) as answer:
                    pages.append(answer.read().decode())
            except urllib.error.HTTPError as error:
                with error:
                    pages.append(error.read().decode())
    return pages


def _send_system_requests(connection: socket.socket) -> list[str]:
    """Send every request about a server or an account, and return what the connection receives."""
    subjects = [f"SERVER.PING.{name}" for name in _OF_SERVERS]
    subjects += [f"ACCOUNT.{account}.{name}" for account in ("user", "$G") for name in _OF_ACCOUNTS]
    return [
        _read_until_pong(connection, f"PUB $SYS.REQ.{subject} reply {len(body)}\r\n{body}\r\n")
        for subject in (*subjects, "SERVER.PING", "USER.INFO")
        for body in ("", '{"auth":true,"state":2}')
    ]


def _reload(server: RefjsServer, text: str) -> None:
    before = len(_RELOAD_ENDS.findall(server.log))
    (server.home / "server.conf").write_text(text)
    server.send_signal(signal.SIGHUP)
    until(lambda: len(_RELOAD_ENDS.findall(server.log)) > before, "the reload ends")


@pytest.mark.long
@pytest.mark.parametrize(
    ("login", "flags"), [("users", ""), ("token", "--log_json"), ("callout", ""), ("operator", "")]
)
def test_running_server_shows_no_secret(login: str, flags: str) -> None:
    """The fullest log, the monitoring pages and the system events have no secret, through logins and reloads."""
    secrets = Secrets(3)
    deployment = Deployment(secrets, free_ports(3), login)
    outputs: list[str] = []
    with ExitStack() as stack:
        hub = stack.enter_context(RefjsServer("-DVV", *flags.split(), config=deployment.format_hub()))
        leaf = stack.enter_context(RefjsServer("-DVV", config=deployment.format_leaf(), jetstream=False))
        clients = []
        for fields in deployment.list_logins():
            clients.append(stack.enter_context(socket.create_connection((hub.host, hub.port), 30)))
            subscribe = "SUB > 1\r\n" if len(clients) == 1 else ""
            outputs.append(_read_until_pong(clients[-1], f"CONNECT {json.dumps(fields)}\r\n{subscribe}"))
        assert "PONG" in outputs[0], outputs[0]
        outputs += _send_system_requests(clients[0])
        outputs += _read_pages(hub) + _read_pages(leaf)
        clients[1].close()
        for name, accepted in list(deployment.words.items()):
            deployment.change_secret(name)
            if name != "admin":
                _reload(hub, deployment.format_hub())
            deployment.words[name] = accepted
        for text in secrets.random.sample(list(draw_broken_configurations(secrets, 200)), 20):
            if "is valid" not in _check_text(hub, text):
                _reload(hub, text)
        outputs += [_read_until_pong(clients[0], ""), *_read_pages(hub)]
        hub.stop()
        outputs += [hub.log, leaf.log]

    assert "- [CONNECT" in outputs[-2]
    assert secrets.find_leaks(_CALLOUT_REQUEST.sub("", "\n".join(outputs))) == []


@pytest.mark.long
@pytest.mark.parametrize("login", ["--pass", "--auth"])
def test_running_server_shows_no_secret_from_its_flags(login: str) -> None:
    """A value is secret after a space or an equals sign, and even if it looks like a flag."""
    secrets = Secrets(4)
    password, route, admin = (f"-{secrets.draw_word(kind)}" for kind in (login, "route", "admin"))
    url = f"nats://route:{route}@127.0.0.1:{free_ports(1)[0]}"
    if login == "--pass":
        config = f'accounts {{ SYS {{ users: [{{ user: admin, password: "{admin}" }}] }} }}, system_account: SYS'
        flags, fields = ["--user", "user", login, password], {"user": "admin", "pass": admin}
    else:
        config, flags, fields = "", [f"{login}={password}"], {"auth_token": password}
    flags += ["-DVV", "-m", "-1", "--cluster", url, f"--routes={url}"]
    with (
        RefjsServer(*flags, config=config, jetstream=False) as server,
        socket.create_connection((server.host, server.port), 30) as client,
    ):
        outputs = [_read_until_pong(client, f"CONNECT {json.dumps(fields)}\r\nSUB > 1\r\n")]
        outputs += [*_send_system_requests(client), *_read_pages(server), server.log]

    assert "PONG" in outputs[0]
    assert secrets.find_leaks("\n".join(outputs)) == []


def _check_text(server: RefjsServer, text: str) -> str:
    path = server.home / "other.conf"
    path.write_text(text)
    return _run_command("-t", "-c", str(path))
