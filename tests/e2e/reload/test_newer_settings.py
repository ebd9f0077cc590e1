"""Connection limits and reload rules of nats-server 2.15.4. Each test runs on both servers."""

import socket
import ssl
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from refjs.testing.cluster import free_ports
from refjs.testing.identities import operator_key, operator_token
from refjs.testing.peer import RealServer, RefjsServer, ServerProcess
from tests.e2e.conftest import KINDS
from tests.e2e.reload.reloading import Kind, exchange, reload
from tests.server.reloads.peers import Peer, make_context
from tests.support.certificates import Authority
from tests.support.requester import Requester

NEWEST = [pytest.param(RefjsServer, id="refjs"), pytest.param(RealServer, id="real", marks=pytest.mark.peer("2.15.4"))]


def _reload(server: ServerProcess, text: str) -> str:
    """Reload the configuration, and return the last log line about it."""
    return reload(server, server.home / "server.conf", text)[-1]


def _admits(server: ServerProcess, size: int) -> bool:
    """Return whether the server accepts a CONNECT line whose argument has ``size`` bytes."""
    options = b'{"verbose":false,"name":"%b"}'
    return exchange(server, b"CONNECT %b\r\n" % (options % (b"x" * (size - len(options) + 2)))).endswith(b"PONG\r\n")


@pytest.mark.req("PRO-OPS-012")
@pytest.mark.parametrize("kind", NEWEST)
def test_max_connect_line_limits_only_connect(kind: Kind) -> None:
    """The limit may be above or below max_control_line, which it equals by default."""
    with kind(config="max_control_line: 100\nmax_connect_line: 200", jetstream=False) as server:
        assert (_admits(server, 200), _admits(server, 201)) == (True, False)
        assert b"maximum control line exceeded" in exchange(server, b"CONNECT {}\r\nSUB %b 1\r\n" % (b"a" * 99))
        for text, limit in (("max_connect_line: 50", 50), ("max_control_line: 100", 100)):
            _reload(server, text)
            assert (_admits(server, limit), _admits(server, limit + 1)) == (True, False)


@pytest.mark.req("PRO-OPS-012")
@pytest.mark.parametrize("kind", NEWEST)
def test_operator_mode_allows_long_connect_lines_for_jwts(kind: Kind) -> None:
    """In operator mode, a long CONNECT line reaches authentication unless max_control_line has been lowered."""
    config = f"operator: {operator_token(operator_key())}\nresolver: MEM\n"
    connect = b'CONNECT {"jwt":"%b"}\r\n' % (b"x" * 9_000)
    with kind(config=config + "max_control_line: 5000", jetstream=False) as server:
        assert b"Authorization Violation" in exchange(server, connect)
        _reload(server, config + "max_control_line: 4095")
        assert b"maximum control line exceeded" in exchange(server, connect)


@pytest.mark.req("PRO-OPS-013")
@pytest.mark.parametrize("kind", KINDS)
def test_an_oversized_payload_resets_the_connection(kind: Kind) -> None:
    """The client reads the error, and then sees a TCP reset."""
    with (
        kind(config="max_payload: 1000", jetstream=False) as server,
        socket.create_connection((server.host, server.port), timeout=30) as client,
        client.makefile("rb") as lines,
    ):
        lines.readline()
        client.sendall(b'CONNECT {"verbose":false}\r\nPUB a 3000\r\n' + b"x" * 3000 + b"\r\n")
        assert lines.readline() == b"-ERR 'Maximum Payload Violation'\r\n"
        with pytest.raises(ConnectionResetError):
            lines.readline()


@pytest.mark.req("CFG-RLD-008")
@pytest.mark.parametrize("kind", NEWEST)
def test_a_reload_changes_the_ack_subjects_of_a_running_consumer(kind: Kind) -> None:
    """The feature flag js_ack_fc_v2 takes effect with the next delivery, in both directions."""
    with kind(config="debug: false") as server, Requester((server.host, server.port)) as api:
        api.ask("STREAM.CREATE.S", {"name": "S", "subjects": ["s"]})
        api.ask("CONSUMER.CREATE.S.C", {"stream_name": "S", "config": {"durable_name": "C"}})
        tokens = []
        for flag in ("false", "true", "false"):
            _reload(server, f"feature_flags {{js_ack_fc_v2: {flag}}}")
            api.request("s")
            with socket.create_connection((server.host, server.port), timeout=30) as client:
                client.sendall(
                    b'CONNECT {"verbose":false}\r\nSUB in 1\r\nPUB $JS.API.CONSUMER.MSG.NEXT.S.C in 0\r\n\r\n'
                )
                with client.makefile("rb") as lines:
                    tokens.append(next(line for line in lines if line.startswith(b"MSG")).split()[3].count(b".") + 1)
        assert tokens == [9, 11, 9]


@pytest.mark.req("CFG-RLD-009")
@pytest.mark.parametrize("kind", KINDS)
def test_a_reload_changes_the_certificate_of_the_websocket_listener(kind: Kind, tmp_path: Path) -> None:
    """New connections get the certificate from the new path. The mapping of certificates to users cannot change."""
    authority, [port] = Authority(tmp_path), free_ports(1)
    first, second = authority.server("first"), authority.server("second")
    frame = 'websocket {{host: 127.0.0.1, port: {}, tls {{cert_file: "{}", key_file: "{}"\n{}}}}}'
    with kind(config=frame.format(port, first.cert_file, first.key_file, ""), jetstream=False) as server:
        assert "Reloaded server configuration" in _reload(
            server, frame.format(port, second.cert_file, second.key_file, "")
        )
        assert ssl.get_server_certificate((server.host, port), timeout=30) == second.cert_file.read_text()
        mapping = frame.format(port, second.cert_file, second.key_file, "verify_and_map: true")
        refusal = "is not supported by refjs" if kind is RefjsServer else "config reload not supported for Websocket"
        assert refusal in _reload(server, mapping)


@pytest.mark.req("CFG-RLD-010")
@pytest.mark.parametrize("kind", KINDS)
def test_a_reload_renews_the_certificate_of_the_monitoring_port(kind: Kind, tmp_path: Path) -> None:
    """After the files have been replaced in place, HTTPS monitoring presents the new certificate."""
    authority, (port,) = Authority(tmp_path), free_ports(1)
    pair = authority.server()
    text = f'https: "127.0.0.1:{port}"\ntls {{cert_file: "{pair.cert_file}", key_file: "{pair.key_file}"}}\n'
    with kind(config=text) as server:
        assert ssl.get_server_certificate((server.host, port), timeout=30) == pair.cert_file.read_text()
        authority.server()
        _reload(server, text)

        assert ssl.get_server_certificate((server.host, port), timeout=30) == pair.cert_file.read_text()


@pytest.mark.req("CFG-RLD-010")
@pytest.mark.parametrize("kind", KINDS)
def test_a_reload_closes_a_client_whose_certificate_is_no_longer_pinned(kind: Kind, tmp_path: Path) -> None:
    """Of two connected clients, only the one that is still pinned stays."""
    authority = Authority(tmp_path)
    pair, clients = authority.server(), [authority.client(name) for name in ("kept", "revoked")]
    text = f'tls {{cert_file: "{pair.cert_file}", key_file: "{pair.key_file}"\n'
    text += f'ca_file: "{authority.ca_file}", verify: true'
    with kind(config=text + "}\n") as server, ExitStack() as stack:
        peers = [stack.enter_context(closing(Peer(server.port))) for _ in clients]
        for peer, certificate in zip(peers, clients, strict=True):
            peer.greet(None, make_context(certificate))
            peer.exchange(b"CONNECT {}\r\n")
        _reload(server, text + f'\npinned_certs: ["{clients[0].pin}"]}}\n')
        for peer in peers:
            peer.exchange()

        assert [peer.closed for peer in peers] == [False, True]
