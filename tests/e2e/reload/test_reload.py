"""Configuration reloads: which changes apply, which are rejected, and what is logged (CFG-RLD)."""

import contextlib
import json
import re
import socket
import time
import urllib.request
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from refjs.testing.cluster import free_ports
from refjs.testing.identities import account_key
from refjs.testing.peer import RealServer, RefjsServer, ServerProcess
from tests.e2e.conftest import KINDS
from tests.e2e.reload.reloading import ENDED, Kind, exchange, reload
from tests.support.certificates import Authority
from tests.support.waiting import until

ALL_AT_ONCE = """pid_file: p, ports_file_dir: ".", write_deadline: "3s", max_payload: 1000, ping_max: 7
    server_tags: [a], server_metadata {a: b}, no_fast_producer_stall: true, max_traced_msg_len: 5, ping_interval: "5s"
    debug: true, trace: true
    authorization {user: a, password: b, timeout: 5}, max_control_line: 5000, max_connections: 77, logtime_utc: true
    jetstream {store_dir: s1}"""
ACCEPTED = [
    ("", ""),
    ("", "max_payload: 100"),
    ("", "max_connections: 5\nmax_control_line: 200"),
    ("", 'ping_interval: "5s"\nping_max: 7'),
    ("", 'write_deadline: "3s"\nmax_traced_msg_len: 5'),
    ("", "debug: true"),
    ("trace: true\ndebug: true", ""),
    ("", "logtime_utc: true"),
    ("", "server_tags: [a, b]\nserver_metadata {a: b}"),
    ("", 'client_advertise: "1.2.3.4:5"'),
    ("", "authorization {user: a, password: b}"),
    ("authorization {token: x}", "authorization {token: y}"),
    ("", "authorization {timeout: 5}"),
    ("", "accounts {A: {users: [{user: a, password: b}]}}"),
    ("", "no_fast_producer_stall: true"),
    ("", "mappings {a: b}"),
    ("jetstream {store_dir: s1, max_mem: 1M, max_file: 1M}", "jetstream {store_dir: s1, max_mem: 5M, max_file: 2M}"),
    ("jetstream {store_dir: s1}", "jetstream {store_dir: s1, limits {max_ack_pending: 5}}"),
    ("", "jetstream {store_dir: s1}"),
    ("", "jetstream {store_dir: s1, max_mem: 1M, max_file: 1M}\nmax_payload: 100"),
    ("jetstream {store_dir: s1}", ""),
    ("", ALL_AT_ONCE),
]
REFUSED = [
    ("", "max_subscriptions: 7"),
    ("", "max_sub_tokens: 7"),
    ("", "max_pending: 2000000"),
    ("", "max_closed_clients: 3"),
    ("", 'lame_duck_duration: "40s"'),
    ("", 'lame_duck_grace_period: "2s"'),
    ("", "http_port: -1"),
    ("", 'http_base_path: "/x"'),
    ("", "no_auth_user: x\nauthorization {users: [{user: x}]}"),
    ("", "system_account: A\naccounts {A {}}"),
    ("", "no_header_support: true"),
    ("", 'default_js_domain {"$G": b}'),
    ("", "allow_non_tls: true"),
    ("", "logfile_size_limit: 5MB"),
    ("", 'leafnodes {listen: "127.0.0.1:-1"}'),
    ("leafnodes {port: -1}", "leafnodes {port: -1, no_advertise: true}"),
    ("", "jetstream {store_dir: s1, domain: x}"),
    ("", f"accounts {{A {{}}}}\nauthorization {{auth_callout {{issuer: {account_key().public}, account: A}}}}"),
    ("jetstream {store_dir: s1}", "jetstream {store_dir: s2}"),
    ("jetstream {store_dir: s1}", "jetstream {store_dir: s1, domain: x}"),
    ("jetstream {store_dir: s1}", "jetstream {store_dir: s1, max_mem: 1G}"),
    ("jetstream {store_dir: s1, max_mem: 1G}", "jetstream {store_dir: s1, max_mem: 2M}"),
    ("jetstream {store_dir: s1}", "jetstream {store_dir: s1, strict: false}"),
    ("jetstream {store_dir: s1}", 'jetstream {store_dir: s1, sync_interval: "1s"}'),
    ("", "max_payload: 100, max_pending: 10"),
    ("", "nonsense: 1"),  # Only one error at a time, because nats-server reports either of two.
    ("", "port: x"),
    ("", "debug: ["),
]


def play(kind: Kind, before: str, after: str) -> list[str]:
    """Start a server with one configuration, reload it with another, and return the log lines."""
    with kind(config=f"server_name: a\n{before}\n", jetstream=False) as server:
        return reload(server, server.home / "server.conf", f"server_name: a\n{after}\n")


BASE = "server_name: a\n"
FROM_NOTHING = [after for before, after in ACCEPTED + REFUSED if not before]
NEWER = [
    ("2.15.3", "resolver: MEM"),
    ("2.15.4", "max_connect_line: 9000\nmax_control_line: 300"),
    ("2.15.4", "feature_flags {js_ack_fc_v2: true, js_raft_delete_range: true, b: true, a: false}"),
]
FROM_SOMETHING = [(before, after) for before, after in ACCEPTED + REFUSED if before]


def _placed(lines: list[str]) -> list[str]:
    """Return the lines without the location of an error for which nats-server names an arbitrary field."""
    return [re.sub(r"FILE:\d+:\d+: (?=Authorization callouts)", "", line) for line in lines]


@pytest.fixture(scope="module", name="pair")
def _pair() -> Iterator[tuple[ServerProcess, ServerProcess]]:
    """Yield one server of each kind. Every test must restore the original configuration."""
    with RefjsServer(config=BASE, jetstream=False) as ours, RealServer(config=BASE, jetstream=False) as real:
        yield ours, real


@pytest.mark.peer
@pytest.mark.req("CFG-RLD-001", "CFG-RLD-002", "CFG-RLD-006", "CFG-RLD-005", "CFG-GRM-008")
@pytest.mark.parametrize(
    "after", [*FROM_NOTHING, *(pytest.param(after, marks=pytest.mark.peer(since)) for since, after in NEWER)]
)
def test_reload_that_adds_a_setting_logs_like_nats_server(
    pair: tuple[ServerProcess, ServerProcess], after: str
) -> None:
    """refjs applies and rejects the same changes as nats-server, with the same log lines."""
    reported = [_placed(reload(server, server.home / "server.conf", f"{BASE}{after}\n")) for server in pair]
    reported[1] = [line.replace("\0", r"\x00") for line in reported[1]]  # nats-server logs a raw NUL; refjs escapes it
    assert reported[0] == reported[1]
    reported = [reload(server, server.home / "server.conf", BASE) for server in pair]
    assert reported[0] == reported[1]


@pytest.mark.peer
@pytest.mark.req("CFG-RLD-001", "CFG-RLD-002", "CFG-RLD-006", "CFG-RLD-005")
@pytest.mark.parametrize(("before", "after"), FROM_SOMETHING)
@pytest.mark.long
def test_reload_that_changes_or_removes_a_setting_logs_like_nats_server(before: str, after: str) -> None:
    """A setting that is removed or changed is applied or rejected as in nats-server."""
    assert play(RefjsServer, before, after) == play(RealServer, before, after)


LISTEN = 'listen: "127.0.0.1:-1"'
CLUSTER = f"name: C, {LISTEN}"
ELSEWHERE = f"""cluster {{name: D, no_advertise: true, {LISTEN}, routes: ["nats://127.0.0.1:1"]}}
    client_advertise: "1.2.3.4:7", pid_file: p, write_deadline: "3s", trace: true, max_payload: 1000"""
CLUSTERS = [
    (f"cluster {{{CLUSTER}}}", "max_payload: 1000", True),
    (f"cluster {{{CLUSTER}, authorization {{user: a, password: b, timeout: 7}}}}", "", True),
    (f"cluster {{{CLUSTER}, pool_size: 7, ping_interval: 5s, connect_retries: 3, accounts: []}}", "", True),
    (f"cluster {{{LISTEN}}}", "", True),
    (ELSEWHERE, "", True),
    ('cluster {name: C, listen: "0.0.0.0:-1", no_advertise: true}', "", False),
    ("", "", False),
]


@pytest.mark.peer
@pytest.mark.req("CFG-RLD-002", "CFG-RLD-005", "CFG-RLD-006")
@pytest.mark.parametrize(("cluster", "more", "accepted"), CLUSTERS)
@pytest.mark.long
def test_cluster_block_reload_matches_nats_server(cluster: str, more: str, accepted: bool) -> None:  # noqa: FBT001 - a parameter
    """Everything in the block except the listen address may change, and both servers log the same lines."""
    reported = play(RefjsServer, f"cluster {{{CLUSTER}}}", f"{cluster}\n{more}")
    assert reported == play(RealServer, f"cluster {{{CLUSTER}}}", f"{cluster}\n{more}")
    assert reported[-1].startswith("[INF] Reloaded server configuration") is accepted


@pytest.mark.peer
@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.req("CFG-RLD-002")
def test_servers_stay_clustered_after_a_route_password_reload(kind: Kind) -> None:
    """After both servers reload, they are connected, and one with ``no_advertise`` is no longer advertised."""
    block = 'server_name: {}\ncluster {{ name: C, no_advertise: {}, listen: "127.0.0.1:{}", {} }}\n'
    ports = free_ports(2)
    access = "authorization {{user: a, password: {}}}"
    route = f'routes: ["nats://a:{{}}@127.0.0.1:{ports[0]}"]'
    before = block.format("n1", "false", ports[0], access.format("old"))
    visitor = block.format("n2", "false", ports[1], route.format("old"))
    with (
        kind("-m", "-1", config=before, jetstream=False) as one,
        kind("-m", "-1", config=visitor, jetstream=False) as two,
    ):
        until(lambda: f":{one.port}".encode() in exchange(two, b""))
        reload(one, one.home / "server.conf", before.replace("old", "new").replace("false", "true"))
        reload(two, two.home / "server.conf", visitor.replace("old", "new"))
        until(lambda: _others(two) == {"n1"})
        assert f":{one.port}".encode() not in exchange(two, b""), "it is not advertised any more"


def _others(server: ServerProcess) -> set[str]:
    """Return the names of the servers to which there are routes."""
    with urllib.request.urlopen(f"{server.monitor_url}/routez", timeout=10) as answer:
        return {route["remote_name"] for route in json.load(answer)["routes"]}


@pytest.mark.peer
@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.req("CFG-RLD-002")
def test_reload_connects_to_added_routes(kind: Kind) -> None:
    """Two unconnected servers form a cluster after a reload gives one of them a route to the other."""
    block = 'server_name: {}\ncluster {{ name: C, listen: "127.0.0.1:{}", routes: [{}] }}\n'
    ports = free_ports(2)
    with (
        kind(config=block.format("n1", ports[0], ""), jetstream=False) as one,
        kind(config=block.format("n2", ports[1], ""), jetstream=False) as two,
    ):
        reported = reload(one, one.home / "server.conf", block.format("n1", ports[0], f'"nats://127.0.0.1:{ports[1]}"'))
        assert any("Reloaded: cluster routes" in line for line in reported), reported
        assert two.wait_for_log("Route connection created")


@pytest.mark.req("CFG-RLD-002")
def test_reload_keeps_a_route_whose_url_is_only_rewritten() -> None:
    """An established route stays connected if only the form of its URL changes."""
    block = 'server_name: {}\ncluster {{ name: C, listen: "127.0.0.1:{}", routes: [{}] }}\n'
    ports = free_ports(2)
    before = block.format("n1", ports[0], f'"nats://127.0.0.1:{ports[1]}"')
    with (
        RefjsServer(config=block.format("n2", ports[1], ""), jetstream=False),
        RefjsServer("-D", "-m", "-1", config=before, jetstream=False) as one,
    ):
        assert one.wait_for_log("Route connection created")
        known = _routes(one)
        reload(one, one.home / "server.conf", before.replace("nats://", "nats-route://u:p@"))
        while one.log.count("Trying to connect to route") < 2:
            time.sleep(0.002)
        assert _routes(one) == known != []


def _routes(server: ServerProcess) -> list[int]:
    """Return the IDs of the active routes."""
    with urllib.request.urlopen(f"{server.monitor_url}/routez", timeout=10) as answer:
        return [route["rid"] for route in json.load(answer)["routes"]]


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.req("CFG-RLD-001", "CFG-RLD-002")
def test_reload_disconnects_removed_users_and_admits_new_ones(kind: Kind) -> None:
    """Removed users are disconnected, new users can connect, and an invalid file changes nothing."""
    users = "authorization {{ users: [ {{user: {}, password: x}} ] }}\n"
    first = b'CONNECT {"user":"first","pass":"x","verbose":false}\r\n'
    second = b'CONNECT {"user":"second","pass":"x","verbose":false}\r\n'
    with kind(config=users.format("first"), jetstream=False) as server:
        path = server.home / "server.conf"
        with socket.create_connection((server.host, server.port), timeout=30) as client:
            client.sendall(first + b"PING\r\n")
            while not client.recv(65_536).endswith(b"PONG\r\n"):
                pass
            reported = reload(server, path, users.format("second") + "nonsense")
            assert reported[-1].startswith("[ERR] Failed to reload server configuration: config is invalid (FILE:2:")
            client.sendall(b"PING\r\n")
            assert client.recv(65_536) == b"PONG\r\n"
            assert ENDED in reload(server, path, users.format("second"))[-1]
            assert client.recv(65_536) == b""  # The server closes the connection without an error.
        assert b"'Authorization Violation'" in exchange(server, first)
        assert exchange(server, second).endswith(b"PONG\r\n")


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.req("CFG-RLD-003")
def test_reloaded_max_payload_applies_to_old_and_new_connections(kind: Kind) -> None:
    """A smaller or larger max_payload applies to both existing and new connections."""
    body = b"x" * 100
    publish = b"PUB a 100\r\n" + body + b"\r\nPING\r\n"
    with kind(config="max_payload: 10\n", jetstream=False) as server:
        path = server.home / "server.conf"
        with socket.create_connection((server.host, server.port), timeout=30) as client:
            client.sendall(b'CONNECT {"verbose":false}\r\nPING\r\n')
            while not client.recv(65_536).endswith(b"PONG\r\n"):
                pass
            reload(server, path, "max_payload: 100\n")
            client.sendall(publish)
            assert client.recv(65_536).endswith(b"PONG\r\n")
            reload(server, path, "max_payload: 99\n")
            client.sendall(publish)
            assert b"-ERR 'Maximum Payload Violation'\r\n" in client.recv(65_536)
        said = exchange(server, b'CONNECT {"verbose":false}\r\n' + publish)
        assert b'"max_payload":99,' in said
        assert b"-ERR 'Maximum Payload Violation'\r\n" in said


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.req("CFG-RLD-003")
def test_lowering_max_connections_closes_the_excess(kind: Kind) -> None:
    """If there are more connections than the new limit allows, the excess ones get an error and are closed."""
    with kind(config="debug: false\n", jetstream=False) as server, ExitStack() as stack:
        clients = [
            stack.enter_context(socket.create_connection((server.host, server.port), timeout=30)) for _ in range(5)
        ]
        for client in clients:
            client.sendall(b'CONNECT {"verbose":false}\r\nPING\r\n')
            while not client.recv(65_536).endswith(b"PONG\r\n"):
                pass
        reload(server, server.home / "server.conf", "max_connections: 2\n")
        said = []
        for client in clients:
            try:
                client.sendall(b"PING\r\n")
                said.append(client.recv(65_536))
            except ConnectionError:
                said.append(b"closed")
        assert said.count(b"PONG\r\n") == 2
        assert set(said) <= {b"PONG\r\n", b"-ERR 'maximum connections exceeded'\r\n", b"closed"}


@pytest.mark.peer
@pytest.mark.req("CFG-RLD-002", "CFG-TOP-010")
def test_reload_enables_changes_and_disables_tls(tmp_path: Path) -> None:
    """Reloads enable TLS, change its certificate and timeout, and disable it. New connections see each change."""
    authority = Authority(tmp_path)
    first, second = (
        f'tls {{ cert_file: "{pair.cert_file}", key_file: "{pair.key_file}" }}\n'
        for pair in (authority.server(), authority.server("other"))
    )
    texts = ["debug: false\n", first, first, second, second.replace("}", ", timeout: 7 }"), "debug: false\n"]
    with RefjsServer(config=texts[0], jetstream=False) as ours, RealServer(config=texts[0], jetstream=False) as real:
        for text in texts[1:]:
            reported = [reload(server, server.home / "server.conf", text) for server in (ours, real)]
            assert reported[0] == reported[1]
            for server in (ours, real):
                with socket.create_connection((server.host, server.port), timeout=30) as client:
                    assert (b'"tls_required":true' in client.recv(65_536)) == text.startswith("tls")


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.req("CFG-CLI-007", "CFG-RLD-001")
def test_flags_still_override_the_file_after_a_reload(kind: Kind) -> None:
    """After a reload, the flags still take precedence over the file."""
    with kind("-D", config="debug: false\n", jetstream=False) as server:
        reported = reload(server, server.home / "server.conf", "debug: false\nport: 4\nhost: 1.2.3.4\nmax_payload: 9\n")
        assert [line for line in reported if "debug" in line] == []
        assert ENDED in reported[-1]


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.req("CFG-RLD-007")
def test_reload_disables_and_reenables_jetstream_keeping_file_streams(kind: Kind) -> None:
    """JetStream is enabled, disabled and enabled again by reloads. The file streams are then available again."""
    with kind(config=BASE, jetstream=False) as server:
        path = server.home / "server.conf"
        enabled = f'{BASE}jetstream {{store_dir: "{server.home}/js"}}\n'
        assert b"503" in _ask(server, "STREAM.NAMES")
        reload(server, path, enabled)
        for name, storage in (("F", "file"), ("M", "memory")):
            assert b'"did_create":true' in _ask(
                server, f"STREAM.CREATE.{name}", f'{{"name":"{name}","storage":"{storage}"}}'
            )
        assert b'"seq":1' in _ask(server, "", "kept", subject="F")
        reload(server, path, BASE)
        assert b'"streams"' not in _ask(server, "STREAM.NAMES")
        reload(server, path, enabled)
        assert b'"streams":["F"]' in _ask(server, "STREAM.NAMES")
        assert b'"data":"a2VwdA=="' in _ask(server, "STREAM.MSG.GET.F", '{"seq":1}')


def _ask(server: ServerProcess, endpoint: str, body: str = "", subject: str = "") -> bytes:
    """Return the response to a request, if one arrives within a second."""
    hello = b'CONNECT {"verbose":false,"headers":true,"no_responders":true}\r\nSUB inbox 1\r\n'
    request = f"PUB {subject or f'$JS.API.{endpoint}'} inbox {len(body)}\r\n{body}\r\n"
    with socket.create_connection((server.host, server.port), timeout=30) as client:
        client.sendall(hello + request.encode())
        client.settimeout(1)
        said = b""
        with contextlib.suppress(TimeoutError):
            while b"MSG inbox" not in said or not said.endswith(b"\r\n"):
                said += client.recv(65_536)
    return said
