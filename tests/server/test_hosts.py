"""Nothing is open by default: which host each listener gets, and who can read the monitoring pages."""

import itertools
import os
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import replace
from http.client import HTTPConnection
from typing import Final
from urllib.parse import urlsplit

import psutil
import pytest

from refjs.configuration.options import ServerOptions
from refjs.configuration.parser import parse_text
from refjs.configuration.ports import ANY_HOST, LOOPBACK
from refjs.configuration.values import ConfigError
from refjs.control import LocalHub
from refjs.control.operations import TOKEN_VARIABLE
from refjs.core.engine.options import BrokerOptions
from refjs.server.hosts import HOST_VARIABLE, choose_hosts, choose_hosts_for_reload
from refjs.server.settings.top import read_config
from refjs.testing import InProcessServer, RefjsServer
from refjs.testing.peer import ServerProcess
from refjs.testing.virtual import VirtualServer

pytestmark = pytest.mark.req("CFG-CLI-017")
_LISTENERS: Final = "port: -1, http: -1, websocket { port: -1, no_tls: true }, leafnodes { port: -1 }\n"
_LOGIN: Final = "authorization { user: u, password: p }\n"


class _Unconfigured(ServerProcess):
    """``refjs serve`` without the host that ``RefjsServer`` gives it."""

    def program(self) -> list[str]:
        with closing(RefjsServer()) as usual:
            return usual.program()

    def environment(self) -> dict[str, str]:
        return dict(os.environ)

    def _command_line_flags(self) -> list[str]:
        return super()._command_line_flags()[2:]


def _read(text: str) -> ServerOptions:
    return read_config(os.devnull, parsed=parse_text(text, "server.conf", {}))


def _list_hosts(options: ServerOptions) -> list[str]:
    """Return the hosts for monitoring, leaf nodes, routes, WebSocket and clients, as far as they have a port."""
    return [host for host, _ in options.addresses()]


@contextmanager
def _expect_loopback_listeners(pid: int | None, count: int) -> Iterator[None]:
    """Check that the block makes a process open at least ``count`` ports, and all on loopback."""

    def list_addresses() -> set[tuple[str, int]]:
        found = psutil.Process(pid).net_connections()
        return {(each.laddr.ip, each.laddr.port) for each in found if each.status == psutil.CONN_LISTEN}

    before = list_addresses() if pid is None else set()
    yield
    opened = list_addresses() - before
    assert ({host for host, _ in opened}, len(opened) >= count) == ({LOOPBACK}, True)


def _get_varz(url: str, host: str) -> tuple[int, str | None]:
    """Return the status of a request that names ``host``, and the origins that may read the response."""
    with closing(HTTPConnection(LOOPBACK, urlsplit(url).port, timeout=30)) as connection:
        connection.request("GET", "/varz", headers={"Host": host, "Origin": "http://shop.example"})
        response = connection.getresponse()
        return response.status, response.getheader("Access-Control-Allow-Origin")


def test_server_listens_on_all_interfaces_only_if_the_core_refuses_a_client_without_credentials() -> None:
    """The core is the judge of every valid combination of these settings."""
    user = "{ user: u, password: p }"
    settings = (
        ("", "authorization { timeout: 1 }", "authorization { token: t }", f"authorization {{ users: [{user}] }}"),
        ("", "accounts { A {} }", *(f"accounts {{ {name} {{ users: [{user}] }} }}" for name in ("A", "SYS", '"$SYS"'))),
        ("", "system_account: SYS"),
        ("", "no_auth_user: u"),
        ("", "mappings { a: b }"),
    )
    outcomes = []
    for lines in itertools.product(*settings):
        try:
            options = _read(_LISTENERS + "\n".join(lines))
        except ConfigError:
            continue
        if options.security.no_auth_user and user not in "".join(lines):
            continue
        client = VirtualServer(BrokerOptions(security=options.security, jetstream=False)).connect()
        client.send(b"CONNECT {}\r\nPING\r\n")
        outcomes.append(LOOPBACK if b"PONG" in client.receive() else ANY_HOST)
        assert _list_hosts(choose_hosts(options)) == [outcomes[-1]] * 4, lines
    assert set(outcomes) == {LOOPBACK, ANY_HOST}


@pytest.mark.parametrize(
    ("text", "hosts"),
    [
        (_LISTENERS + "host: 0.0.0.0", [ANY_HOST] * 4),
        (_LISTENERS + "host: localhost", ["localhost"] * 4),
        (_LISTENERS + "cluster { port: -1 }", [ANY_HOST] * 5),
        (_LISTENERS + "cluster { name: C }", [LOOPBACK] * 4),
        ("leafnodes { port: -1, authorization { user: u, password: p } }", [ANY_HOST, LOOPBACK]),
        ("websocket { port: -1, no_tls: true, authorization { token: t } }", [ANY_HOST, LOOPBACK]),
        ('websocket { listen: "0.0.0.0:-1", no_tls: true }', [ANY_HOST, LOOPBACK]),
        (_LOGIN + "websocket { port: -1, no_tls: true, no_auth_user: u }", [LOOPBACK, ANY_HOST]),
    ],
)
def test_host_cluster_or_own_login_opens_a_listener(text: str, hosts: list[str]) -> None:
    """The login of one listener opens no other."""
    assert _list_hosts(choose_hosts(_read(text))) == hosts


def test_variable_names_the_host_of_listeners_that_have_none(monkeypatch: pytest.MonkeyPatch) -> None:
    """The container image sets it, and a mounted configuration still decides."""
    monkeypatch.setenv(HOST_VARIABLE, ANY_HOST)
    assert _list_hosts(choose_hosts(_read(_LISTENERS))) == [ANY_HOST] * 4
    assert _list_hosts(choose_hosts(_read("host: localhost"))) == ["localhost"]


def test_reload_can_add_a_login_but_not_leave_an_open_listener_without_one() -> None:
    """A reload moves no listener."""
    plain, guarded = _read(_LISTENERS), _read(_LISTENERS + _LOGIN)
    assert _list_hosts(choose_hosts_for_reload(choose_hosts(plain), guarded)) == [LOOPBACK] * 4
    with pytest.raises(ConfigError, match="without a login"):
        choose_hosts_for_reload(choose_hosts(guarded), plain)
    assert _list_hosts(choose_hosts_for_reload(choose_hosts(guarded), replace(plain, host=ANY_HOST))) == [ANY_HOST] * 4


def test_process_without_a_login_serves_only_this_machine_and_no_foreign_web_page() -> None:
    """Its log says how to change that."""
    with _Unconfigured(config=_LISTENERS) as server, _expect_loopback_listeners(server.pid, 4):
        assert "require a login or pass -a 0.0.0.0" in server.log
        assert _get_varz(server.monitor_url, "localhost:1") == (200, None)
        assert _get_varz(server.monitor_url, "shop.example") == (403, None)


@pytest.mark.parametrize("token", ["", "secret"])
def test_testing_process_stays_on_loopback_despite_a_login(token: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """A token alone opens nothing, and neither does the image's variable alone."""
    monkeypatch.setenv(TOKEN_VARIABLE, token)
    monkeypatch.setenv(HOST_VARIABLE, "" if token else ANY_HOST)
    with _Unconfigured("--testing", config=_LISTENERS + _LOGIN) as server, _expect_loopback_listeners(server.pid, 4):
        assert _get_varz(server.monitor_url, "localhost") == (200, None)


def test_other_test_servers_stay_on_loopback_despite_a_login() -> None:
    """That holds for a subprocess, for a server in a thread, and for the servers that a hub creates."""
    options = _read(_LISTENERS + _LOGIN)
    with RefjsServer(config=_LISTENERS + _LOGIN) as process, _expect_loopback_listeners(process.pid, 4):
        pass
    with ExitStack() as stack, _expect_loopback_listeners(None, 14):
        stack.enter_context(InProcessServer(options))
        created = stack.enter_context(LocalHub(options)).create(size=3)
        assert _get_varz(created.http_url, "localhost") == (200, None)
        assert _get_varz(created.http_url, "shop.example") == (403, None)
