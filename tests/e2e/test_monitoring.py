"""Monitoring of a server process: over TLS, below a base path, and a reload by request."""

import json
import socket
import ssl
import urllib.request
from pathlib import Path
from typing import Final, Self

import pytest

from refjs.testing.peer import RealServer, RefjsServer, ServerNotReadyError, ServerProcess
from tests.differential.monitoring import Json, comparable, fetch, keys
from tests.differential.system_client import SystemClient
from tests.support.certificates import Authority

KINDS: Final = [pytest.param(RealServer, marks=pytest.mark.peer, id="real"), pytest.param(RefjsServer, id="refjs")]
SYSTEM: Final = "accounts { $SYS { users: [{user: sys, password: pw}] } }\n"


@pytest.mark.req("EVT-MON-001")
@pytest.mark.parametrize("kind", KINDS)
def test_https_monitoring_needs_no_client_certificate(kind: type[RealServer | RefjsServer], tmp_path: Path) -> None:
    """Monitoring is served over HTTPS under the base path, even to clients without a certificate."""
    pair = Authority(tmp_path).sign("monitor")
    tls = f'tls {{ cert_file: "{pair.cert_file}", key_file: "{pair.key_file}", verify: true }}'
    tls = tls.replace(", verify: true", f', ca_file: "{tmp_path / "ca.pem"}", verify: true')
    config = f'{tls}\nhttps: "127.0.0.1:-1"\nhttp_base_path: "/mon"\n'
    with kind(config=config, jetstream=False) as server:
        port = server.log.partition("Starting https monitor on 127.0.0.1:")[2].partition("\n")[0]
        context = ssl._create_unverified_context()
        with urllib.request.urlopen(f"https://127.0.0.1:{port}/mon/varz", context=context, timeout=30) as answer:
            varz = json.loads(answer.read())
    assert (varz["http_base_path"], varz["https_port"], varz["tls_required"]) == ("/mon", -1, True)


@pytest.mark.req("EVT-MON-001")
@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize(
    ("config", "complaint"),
    [
        ("https: -1", "TLS cert and key required for HTTPS"),
        ("http: -1\nhttps: -1", "can't specify both HTTP (-1) and HTTPs (-1) ports"),
    ],
)
def test_invalid_https_config_fails_startup(kind: type[RealServer | RefjsServer], config: str, complaint: str) -> None:
    """HTTPS without a certificate, and both listeners at once, keep the server from starting."""
    config = config.replace("-1", '"127.0.0.1:-1"')
    with pytest.raises(ServerNotReadyError) as caught, kind(config=config, jetstream=False):
        pass
    assert f"[FTL] Can't start monitoring: {complaint}" in str(caught.value)


def reload(server: ServerProcess) -> tuple[list[str], object]:
    """Request a reload, and return the fields of the response and its error code."""
    client = SystemClient(server.port, "sys")
    answer = client.ask("$SYS.REQ.SERVER.PING.IDZ")
    assert isinstance(answer, dict)
    answer = client.ask(f"$SYS.REQ.SERVER.{answer['id']}.RELOAD")
    client.close()
    assert isinstance(answer, dict)
    error = answer.get("error")
    code = error["code"] if isinstance(error, dict) else None
    return [key for key in keys(answer) if not key.startswith("server.")], code


@pytest.mark.req("EVT-REQ-004")
@pytest.mark.parametrize("kind", KINDS)
def test_reload_request_succeeds_or_returns_the_error(kind: type[RealServer | RefjsServer]) -> None:
    """A reload request applies a valid configuration, and returns an error for an invalid one."""
    with kind(config=SYSTEM, jetstream=False) as server:
        path = server.home / "server.conf"
        path.write_text(SYSTEM + "max_payload: 1000\n")
        assert reload(server) == (["server"], None)
        assert server.wait_for_log("Reloaded")
        path.write_text("nonsense: {\n" + SYSTEM)
        assert reload(server) == (["server", "error", "error.code", "error.description"], 500)


WATCHED: Final = [
    ("accounts { $SYS { users: [{user: sys, password: pw}] } }", True),
    ("system_account: S\naccounts { S { users: [{user: sys, password: pw}] } }", True),
    ("accounts { $SYS { users: [{user: sys, password: pw}] }, A {} }", False),
    ("accounts { $SYS { users: [{user: sys, password: pw}] } }\nauthorization { timeout: 3 }", False),
]


@pytest.mark.req("PRO-ACC-015")
@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize(("config", "open_to_all"), WATCHED)
def test_anonymous_login_works_with_only_a_system_account(
    kind: type[RealServer | RefjsServer], config: str, *, open_to_all: bool
) -> None:
    """If only the system account is configured, any client may connect without credentials."""
    with kind("-m", "-1", config=config, jetstream=False) as server, Anybody(server) as anybody:
        assert anybody.info["auth_required"] is True
        assert anybody.is_let_in() == open_to_all
        if open_to_all:
            (connection,) = json.loads(fetch(server, "/connz?auth=1").body)["connections"]
            assert connection["authorized_user"].startswith("nats-")
            assert connection["name_tag"] == "$G"


class Anybody:
    """A client without credentials."""

    def __init__(self, server: ServerProcess) -> None:
        self._socket = socket.create_connection((server.host, server.port), timeout=30)
        self.info = json.loads(self._socket.recv(1 << 16).removeprefix(b"INFO "))

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_exc: object) -> None:
        self._socket.close()

    def is_let_in(self) -> bool:
        """Send CONNECT, and return whether the server answers."""
        self._socket.sendall(b'CONNECT {"verbose":false}\r\nPING\r\n')
        return self._socket.recv(1 << 16).startswith(b"PONG")


@pytest.mark.peer
@pytest.mark.req("EVT-MON-002", "EVT-MON-003")
def test_tls_details_in_varz_and_connz_match_nats_server(tmp_path: Path) -> None:
    """Both servers report the same TLS settings, certificate expiry and client certificate."""
    authority = Authority(tmp_path)
    ours, theirs = authority.sign("server"), authority.client()
    pair = f'cert_file: "{ours.cert_file}", key_file: "{ours.key_file}"'
    config = f"""
        http: "127.0.0.1:-1"
        tls {{ {pair}, ca_file: "{authority.ca_file}", verify: true }}
        websocket {{ listen: "127.0.0.1:-1", tls {{ {pair} }}, same_origin: true, allowed_origins: ["http://a.b"] }}
        leafnodes {{ listen: "127.0.0.1:-1", tls {{ {pair} }} }}
    """
    context = ssl._create_unverified_context()
    context.load_cert_chain(theirs.cert_file, theirs.key_file)
    seen: list[Json] = []
    for kind in (RealServer, RefjsServer):
        with kind(config=config, jetstream=False) as server:
            plain = socket.create_connection((server.host, server.port), timeout=30)
            plain.recv(1 << 16)
            with context.wrap_socket(plain) as client:
                client.sendall(b'CONNECT {"verbose":false}\r\nPING\r\n')
                client.recv(1 << 16)
                pages = [json.loads(fetch(server, path).body) for path in ("/connz", "/connz?auth=1")]
            varz = json.loads(fetch(server, "/varz").body)
            shown = {name: varz[name] for name in varz if name.startswith("tls_") or name in ("websocket", "leaf")}
            for page in pages:  # The TLS libraries choose the cipher suite.
                assert page["connections"][0].pop("tls_cipher_suite").startswith("TLS_")
            seen += [*map(comparable, pages), comparable(shown), varz["tls_cert_not_after"]]
    assert seen[4:] == seen[:4]
