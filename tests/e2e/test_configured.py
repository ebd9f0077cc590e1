"""Configuration files have the same effect on a client on both servers (CFG-TOP)."""

import json
import signal
import socket
import ssl
import urllib.request
from pathlib import Path

import pytest

from refjs.testing.peer import RealServer, RefjsServer, ServerNotReadyError, ServerProcess
from tests.e2e.conftest import KINDS
from tests.support.certificates import Authority
from tests.support.waiting import wait_for_ports_file

Kind = type[RefjsServer] | type[RealServer]


def exchange(server: ServerProcess, said: bytes) -> tuple[dict[str, object], bytes]:
    """Send ``said`` to a server. Return its INFO, and its output until it closes or answers PING."""
    with socket.create_connection((server.host, server.port), timeout=30) as client:
        client.sendall(said)
        answer = b""
        while not answer.endswith(b"PONG\r\n"):
            chunk = client.recv(65_536)
            if not chunk:
                break
            answer += chunk
    info, _, rest = answer.partition(b"\r\n")
    return json.loads(info.removeprefix(b"INFO ")), rest


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.req("CFG-TOP-008")
def test_no_header_support_rejects_headers_and_no_responders(kind: Kind) -> None:
    """INFO reports no header support, no_responders is rejected, and a message with headers closes the connection."""
    with kind(config="no_header_support: true\n", jetstream=False) as server:
        info, _ = exchange(server, b"PING\r\n")
        assert info["headers"] is False
        _, rest = exchange(server, b'CONNECT {"verbose":false,"headers":true,"no_responders":true}\r\nPING\r\n')
        assert rest == b"-ERR 'no responders requires headers support'\r\n"
        message = b"HPUB a 12 17\r\nNATS/1.0\r\n\r\nhello\r\n"
        _, rest = exchange(server, b'CONNECT {"verbose":false,"headers":true}\r\nSUB a 1\r\n' + message + b"PING\r\n")
        assert rest == b""


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.req("CFG-TOP-009")
def test_monitoring_is_served_over_https(kind: Kind, tmp_path: Path) -> None:
    """The monitoring pages are served over HTTPS with the certificate of the client listener."""
    authority = Authority(tmp_path)
    pair = authority.server()
    tls = f'tls {{ cert_file: "{pair.cert_file}", key_file: "{pair.key_file}" }}\n'
    with kind("--ports_file_dir", str(tmp_path), config=f"https: 127.0.0.1:-1\n{tls}", jetstream=False) as server:
        assert "[INF] Starting https monitor on 127.0.0.1:" in server.log
        port = server.log.partition("Starting https monitor on 127.0.0.1:")[2].split()[0]
        context = ssl.create_default_context(cafile=authority.ca_file)
        context.check_hostname = False
        with urllib.request.urlopen(f"https://127.0.0.1:{port}/healthz", timeout=30, context=context) as answer:
            assert answer.read() == b'{"status":"ok"}'


@pytest.mark.req("CFG-CLI-014", "CFG-MQTT-001")
def test_unsupported_settings_are_reported_and_the_server_still_runs() -> None:
    """With ``--ignore_unsupported``, a server runs, logs one warning about the settings, and lists them in /varz."""
    config = "http: 127.0.0.1:-1\nmqtt { port: -1 }\nprof_port: -1\n"
    with RefjsServer("--ignore_unsupported", config=config) as server:
        assert exchange(server, b"PING\r\n")[1] == b"PONG\r\n"
        with urllib.request.urlopen(f"{server.monitor_url}/varz", timeout=30) as answer:
            assert json.load(answer)["not_served"] == ["mqtt", "prof_port"]
        lines = [line for line in server.log.splitlines() if "Not supported by refjs and ignored: mqtt (" in line]
        assert len(lines) == 1
        assert "[WRN]" in lines[0]
        (server.home / "server.conf").write_text(f"{config}syslog: true\n")
        server.send_signal(signal.SIGHUP)
        assert server.wait_for_log("syslog (")


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("https_port: -1", "TLS cert and key required for HTTPS"),
        ("http_port: -1\nhttps_port: -1", "can't specify both HTTP (-1) and HTTPs (-1) ports"),
    ],
)
def test_invalid_https_monitoring_config_fails_startup(kind: Kind, text: str, reason: str) -> None:
    """HTTPS without a certificate, or together with HTTP, prevents startup."""
    with pytest.raises(ServerNotReadyError) as refused, kind(config=text, jetstream=False):
        pass
    assert f"[FTL] Can't start monitoring: {reason}" in str(refused.value)


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.req("CFG-JS-002")
@pytest.mark.parametrize("strict", [True, False])
def test_unknown_api_fields_are_rejected_only_in_strict_mode(kind: Kind, *, strict: bool) -> None:
    """JetStream rejects unknown fields in strict mode, and ignores them otherwise."""
    config = f"jetstream {{ strict: {str(strict).lower()}, store_dir: js }}\n"
    body = b'{"name":"A","subjects":["a"],"nonsense":1}'
    with kind(config=config, jetstream=False) as server:
        request = b'CONNECT {"verbose":false}\r\nSUB r 1\r\nPUB $JS.API.STREAM.CREATE.A r %d\r\n%b\r\nPING\r\n'
        with socket.create_connection((server.host, server.port), timeout=30) as client:
            client.sendall(request % (len(body), body))
            said = b""
            while b'"type":"io.nats.jetstream.api.v1.stream_create_response"' not in said:
                said += client.recv(65_536)
        assert (b'"error"' in said) == strict


CONFIG = """
# as the client's test program for JavaScript makes it
server_name: MY_NODE
port: -1
net: 127.0.0.1
http: 127.0.0.1:-1
server_tags: ["a:1", b]
ports_file_dir: %s
jetstream { store_dir: js, max_mem_store: 512MB, max_file_store: 10GB, domain: hub }
websocket { port: -1, no_tls: true }
leafnodes { listen: 127.0.0.1:-1 }
ACCESS: { publish: { allow: ["a.>", "$JS.API.>", "_INBOX.>"], deny: a.secret }, subscribe: ">" }
accounts {
  A: {
    jetstream: { max_mem: 1M, max_file: 1G, max_streams: 10 }
    users: [ { user: a, password: "s#c{r}et", permissions: $ACCESS } ]
    exports: [ { service: q.* }, { stream: s.> } ]
  }
  B: { users: [ { user: b, password: b } ], imports: [ { service: { account: A, subject: q.x }, to: qq } ] }
  SYS: { users: [ { user: sys, pass: sys } ] }
}
system_account: SYS
no_auth_user: b
max_payload: 2MB
"""


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.req("CFG-TOP-001", "CFG-TOP-002", "CFG-TOP-004", "CFG-TOP-005", "CFG-TOP-006", "CFG-TOP-008")
def test_config_with_many_settings_applies_all_of_them(kind: Kind, tmp_path: Path) -> None:
    """A file with all the settings that client test suites use has the same effect on both servers."""
    with kind(config=CONFIG % tmp_path, jetstream=False) as server:
        info, _ = exchange(server, b"PING\r\n")
        assert (info["server_name"], info["max_payload"]) == ("MY_NODE", 2 << 20)
        assert "auth_required" not in info or info["auth_required"] is True
        connect = b'CONNECT {"verbose":false,"user":"a","pass":"s#c{r}et"}\r\n'
        _, rest = exchange(server, connect + b"PUB a.x 1\r\nx\r\nPUB a.secret 1\r\nx\r\nPUB b 1\r\nx\r\nPING\r\n")
        assert rest == (
            b"-ERR 'Permissions Violation for Publish to \"a.secret\"'\r\n"
            b"-ERR 'Permissions Violation for Publish to \"b\"'\r\nPONG\r\n"
        )
        with urllib.request.urlopen(f"{server.monitor_url}/varz", timeout=30) as answer:
            varz = json.loads(answer.read())
        assert (varz["tags"], varz["max_payload"]) == (["a:1", "b"], 2 << 20)
        assert varz["config_digest"].startswith("sha256:")
        assert varz["system_account"] == "SYS"
        ports = json.loads(wait_for_ports_file(tmp_path).read_text())
        assert {"nats", "monitoring", "websocket"} <= set(ports)
        assert f"Using configuration file: {server.home}/server.conf (sha256:" in server.log


@pytest.mark.req("CFG-GRM-007", "CFG-GRM-010")
@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize(
    ("text", "warning", "interval"),
    [
        ("ping_interval: 7\n", 'invalid use of field "ping_interval": ping_interval should be converted to', 7),
        ("# nothing\n", "config has no values or is empty", 120),
    ],
)
def test_numeric_duration_and_empty_file_only_cause_a_warning(
    kind: Kind, text: str, warning: str, interval: int
) -> None:
    """A bare number for a duration means seconds, and an empty file counts as no file. Each gets one warning."""
    with kind("-m", "-1", config=text) as server:
        reported = [line for line in server.log.splitlines() if warning in line]
        assert len(reported) == 1
        assert "nats-server: " not in reported[0]
        with urllib.request.urlopen(f"{server.monitor_url}/varz", timeout=30) as answer:
            assert json.load(answer)["ping_interval"] == interval * 1_000_000_000
