"""0, a negative number and an omitted value mean the same for every limit as they do in nats-server.

One probe tries everything that a limit can forbid. It runs against both servers for each limit and each value.
"""

import json
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any, Final
from urllib.request import ProxyHandler, build_opener

import pytest

from refjs.configuration.ports import RANDOM_PORT
from refjs.configuration.values import ConfigError
from refjs.server.listen import StartError
from refjs.server.settings.check import check
from refjs.server.settings.top import read_config
from refjs.testing.cluster import ClusterProcesses, free_ports
from refjs.testing.identities import JETSTREAM, UNLIMITED, Key, account_key, token, user_key, user_token
from refjs.testing.peer import RealServer, RefjsServer, ServerNotReadyError
from tests.support.certificates import Authority
from tests.support.served_in_thread import ServedInThread
from tests.support.session import Session
from tests.support.token_cluster import Realm
from tests.support.waiting import eventually

pytestmark = pytest.mark.peer("2.15.4")

_NUMBERS: Final = ("0", "-1")
_DURATIONS: Final = ('"0s"', '"-1s"')
_SERVER_LIMITS: Final = {
    "{}": "max_connections max_subscriptions max_payload max_pending max_control_line max_connect_line ping_max "
    "max_sub_tokens max_traced_msg_len logfile_size_limit logfile_max_num",
    "authorization {{ user: u, password: p, {} }}": "timeout",
    "jetstream {{ {} }}": "max_mem max_file request_queue_limit info_queue_limit max_buffered_msgs max_buffered_size "
    "max_outstanding_catchup",
    "jetstream {{ limits {{ {} }} }}": "max_ack_pending max_ha_assets max_request_batch default_max_consumers",
    "jetstream {{ limits {{ batch {{ {} }} }} }}": "max_inflight_per_stream max_inflight_total max_msgs",
}
_SERVER_DURATIONS: Final = {
    "{}": "lame_duck_grace_period",
    "jetstream {{ limits {{ {} }} }}": "duplicate_window",
}
_SERVER_CASES: Final = [
    "",
    "max_connections: 0",
    "jetstream { limits { max_request_batch: -1 } }",
    "authorization { user: u, password: p, timeout: 0 }",
    'ping_interval: "0s", write_deadline: "0s"',
    'jetstream { sync_interval: "0s" }',
    "jetstream { max_mem: -2, max_file: -2 }",
    'authorization { user: u, password: p, timeout: "2m" }',
    "max_closed_clients: 0",
    'jetstream { max_mem: "", max_file: "-1G" }',
]
"""The cases that run in CI. Each case starts both servers, so the generated cases are marked as slow."""
_GENERATED_CASES: Final = [
    frame.format(f"{name}: {value}")
    for table, values in ((_SERVER_LIMITS, _NUMBERS), (_SERVER_DURATIONS, _DURATIONS))
    for frame, names in table.items()
    for name in names.split()
    for value in values
]
_VARZ: Final = (
    "max_connections max_subscriptions max_payload max_pending max_control_line max_connect_line ping_interval "
    "ping_max write_deadline auth_timeout tls_timeout"
)
_ACCOUNT_LIMITS: Final = {
    "jetstream: enabled, limits {{ {} }}": "max_connections max_subscriptions max_payload max_leafnodes",
    "jetstream {{ {} }}": "max_mem max_file max_streams max_consumers max_ack_pending memory_max_stream_bytes "
    "disk_max_stream_bytes",
}
_JETSTREAM_CLAIMS: Final = (*JETSTREAM, "max_ack_pending", "mem_max_stream_bytes", "disk_max_stream_bytes")
_CLAIM_VALUES: Final = (None, 0, -1, -2)


def probe(connect: Callable[[], Session], replicas: int = 1) -> dict[str, object]:
    """Try everything that a limit can forbid, and return what happened."""
    with closing(connect()) as client:
        if client.closed or client.errors:
            return {"login": client.errors[:1]}
        seen: dict[str, object] = {"max_payload": client.info["max_payload"]}
        with closing(connect()) as second:
            second.sub("a.b.c")
            second.pub("a.b.c", bytes(100))
            seen["second client"] = second.errors[:1], len(second.messages)
        info = client.json("$JS.API.INFO")
        tiers = {name: tier["limits"] for name, tier in info.get("tiers", {}).items()}
        seen["account"] = info.get("error"), info.get("limits"), tiers
        for name, storage, size in (("F", "file", -1), ("M", "memory", -1), ("G", "file", 9999), ("N", "memory", 9999)):
            config = {"name": name, "storage": storage, "max_bytes": size, "num_replicas": replicas}
            created = client.json(f"$JS.API.STREAM.CREATE.{name}", config)
            seen[name] = _summarize(created, "duplicate_window", "max_consumers")
            if "config" in created:
                consumer = {"stream_name": name, "config": {"durable_name": "C", "ack_policy": "explicit"}}
                answer = client.json(f"$JS.API.CONSUMER.CREATE.{name}.C", consumer)
                seen[f"{name} consumer"] = _summarize(answer, "max_ack_pending", "max_batch")
                seen[f"{name} publish"] = client.json(name, "x")
        return seen | {"errors": client.errors[:1]}


def _summarize(answer: dict[str, Any], *fields: str) -> object:
    return [answer["config"].get(each) for each in fields] if "config" in answer else answer.get("error")


@contextmanager
def serve_both(config: str, home: Path) -> Iterator[tuple[ServedInThread, RealServer]]:
    """Start refjs in this process and nats-server with the same configuration."""
    with _serve_refjs(config, home) as ours, RealServer(config=config) as real:
        yield ours, real


def _serve_refjs(config: str, home: Path) -> ServedInThread:
    path = home / "server.conf"
    path.write_text(config + "\n")
    options = replace(read_config(str(path)), host="127.0.0.1", port=RANDOM_PORT, jetstream=True)
    check(options)
    return ServedInThread(options)


def _probe_server(port: int, monitor_url: str) -> dict[str, object]:
    with build_opener(ProxyHandler({})).open(f"{monitor_url}/varz") as page:
        varz = json.load(page)
    shown = {name: varz.get(name) for name in _VARZ.split()}
    return shown | probe(partial(Session, port, user="u", **{"pass": "p"}))


@pytest.mark.req("CFG-TOP-002", "CFG-TOP-014", "CFG-JS-002")
@pytest.mark.parametrize(
    "setting",
    [
        *_SERVER_CASES,
        *(pytest.param(each, marks=pytest.mark.slow) for each in _GENERATED_CASES if each not in _SERVER_CASES),
    ],
)
def test_zero_or_negative_server_limit_matches_nats_server(setting: str, tmp_path: Path) -> None:
    """Both servers refuse to start, or they report the same limits and allow the same operations."""
    config = f'http: "127.0.0.1:-1"\n{setting}'
    ours: object = "does not start"
    real = ours
    try:
        with _serve_refjs(config, tmp_path) as server:
            ours = _probe_server(server.port, f"http://127.0.0.1:{server.server.monitor_port}")
    except ConfigError, StartError:
        pass
    try:
        with RealServer(config=config) as process:
            real = _probe_server(process.port, process.monitor_url)
    except ServerNotReadyError:
        pass
    assert ours == real


def _compare(logins: dict[str, Callable[[int], Session]], ports: tuple[int, int], replicas: int = 1) -> None:
    ours, real = ({name: probe(partial(log_in, port), replicas) for name, log_in in logins.items()} for port in ports)
    assert {name: (ours[name], real[name]) for name in logins if ours[name] != real[name]} == {}


@pytest.mark.req("CFG-JS-003", "PRO-ACC-006", "STR-ACC-005")
def test_zero_or_negative_account_limit_matches_nats_server(tmp_path: Path) -> None:
    """Each account sets one limit in the configuration file."""
    settings = ["jetstream {}"] + [
        frame.format(f"{name}: {value}")
        for frame, names in _ACCOUNT_LIMITS.items()
        for name in names.split()
        for value in (*_NUMBERS, *(["-2"] if frame.startswith("jetstream {") else []))
    ]
    accounts = "\n".join(f"A{n} {{ users: [{{user: u{n}}}], {each} }}" for n, each in enumerate(settings))
    with serve_both(f"accounts {{\n{accounts}\n}}", tmp_path) as (ours, real):
        _compare({each: partial(Session, user=f"u{n}") for n, each in enumerate(settings)}, (ours.port, real.port))


def _vary(
    claims: dict[str, object], names: tuple[str, ...], values: tuple[int | None, ...]
) -> Iterator[tuple[str, dict[str, object]]]:
    for name in names:
        for value in values:
            varied = {**claims, name: value}
            yield f"{name}: {value}", {key: each for key, each in varied.items() if each is not None}


def _issue_claims(realm: Realm, tier: str) -> dict[str, Callable[[int], Session]]:
    """Preload an account for each value of each claim, and return a function for each that logs in."""
    limits = dict(_vary(UNLIMITED | JETSTREAM, _JETSTREAM_CLAIMS, _CLAIM_VALUES))
    limits |= _vary(UNLIMITED | JETSTREAM, ("subs", "data", "payload", "conn", "leaf", "imports"), _CLAIM_VALUES[:3])
    for name, claims in _vary(JETSTREAM, _JETSTREAM_CLAIMS, _CLAIM_VALUES):
        limits[f"tier {name}"] = {**UNLIMITED, "tiered_limits": {tier: claims}}
    limits["only disk_storage"] = {**UNLIMITED, "disk_storage": 1 << 20}
    limits["empty tier"] = {**UNLIMITED, "tiered_limits": {tier: {"streams": 1}, "R5": JETSTREAM}}
    limits["only an empty tier"] = {**UNLIMITED, "tiered_limits": {tier: {"streams": 1}}}
    limits["tier max_ack_pending: 5"] = {**UNLIMITED, "tiered_limits": {tier: {**JETSTREAM, "max_ack_pending": 5}}}
    limits["no limits"] = {}
    logins: dict[str, Callable[[int], Session]] = {}
    user = user_key()

    def preload(claims: dict[str, object]) -> Key:
        key = account_key()
        realm.preload[key.public] = token("account", key.public, realm.operator, {"name": "A", "limits": claims})
        return key

    for name, claims in limits.items():
        logins[name] = partial(Session, signer=user, jwt=user_token(user, preload(claims)))
    for name, claims in _vary({"subs": -1, "data": -1, "payload": -1}, ("subs", "data", "payload"), _CLAIM_VALUES[:3]):
        jwt = token("user", user.public, preload(UNLIMITED | JETSTREAM), {"name": "u", **claims})
        logins[f"user {name}"] = partial(Session, signer=user, jwt=jwt)
    return logins


@pytest.mark.req("PRO-AUT-010", "PRO-ACC-006", "STR-ACC-005")
def test_zero_negative_or_omitted_jwt_limit_matches_nats_server(tmp_path: Path) -> None:
    """Each account JWT, tier or user JWT varies one claim."""
    realm = Realm()
    logins = _issue_claims(realm, "R1")
    with serve_both(realm.config("MEMORY"), tmp_path) as (ours, real):
        _compare(logins, (ours.port, real.port))


@pytest.mark.slow
@pytest.mark.req("PRO-AUT-010", "STR-ACC-005")
def test_jwt_limits_in_a_cluster_match_nats_server() -> None:
    """The claims also mean the same for streams with three replicas."""
    realm = Realm()
    logins = _issue_claims(realm, "R3")
    config = realm.config("MEMORY")
    with ClusterProcesses(RefjsServer, config=config) as ours, ClusterProcesses(RealServer, config=config) as real:
        for cluster in (ours, real):
            assert eventually(lambda cluster=cluster: "new metadata leader" in cluster.log)  # type: ignore[misc]
        time.sleep(3)  # nats-server places streams only on servers whose statistics it has received.
        _compare(logins, (ours.servers["n1"].port, real.servers["n1"].port), 3)


@pytest.mark.req("CFG-JS-007")
@pytest.mark.parametrize("kind", [RefjsServer, RealServer])
def test_cluster_member_starts_if_account_limit_exceeds_its_storage(
    kind: type[RefjsServer | RealServer],
) -> None:
    """An account's limit covers the whole cluster, so a clustered server does not compare it with its own."""
    config = """
        server_name: n1, cluster { name: C, listen: "127.0.0.1:-1", routes: ["nats://127.0.0.1:CLUSTER"] }
        jetstream { max_mem: 1MB, max_file: 2GB }
        accounts { A { jetstream { max_mem: 5MB, max_file: 5GB } } }
    """
    (port,) = free_ports(1)
    with kind(config=config.replace("CLUSTER", str(port)).replace("127.0.0.1:-1", f"127.0.0.1:{port}")) as server:
        assert server.running


_SYSTEM_ONLY: Final = "accounts { SYS { users: [{user: sys, password: sys}] } }, system_account: SYS\n"


@pytest.mark.req("PRO-ACC-015")
@pytest.mark.parametrize(
    ("config", "is_admitted"),
    [
        (_SYSTEM_ONLY + "server_tags: [a]", True),
        (_SYSTEM_ONLY + "allow_non_tls: true\nTLS", True),
        (_SYSTEM_ONLY + "mappings { a: b }", True),
        (_SYSTEM_ONLY + "allowed_algorithms: [ed25519-nkey]", True),
        ("accounts { $SYS { users: [{user: sys, password: sys}] } }", True),
        (_SYSTEM_ONLY + "authorization { timeout: 5 }", False),
        (_SYSTEM_ONLY + "authorization { users: [{user: a, password: b}] }", False),
        (_SYSTEM_ONLY.replace("SYS {", "A {}, SYS {"), False),
    ],
)
def test_system_account_users_alone_do_not_require_other_logins(
    config: str, tmp_path: Path, *, is_admitted: bool
) -> None:
    """Only another account or an ``authorization`` block closes the global account."""
    if "TLS" in config:
        files = Authority(tmp_path).server()
        config = config.replace("TLS", f'tls {{ cert_file: "{files.cert_file}", key_file: "{files.key_file}" }}')
    with serve_both(config, tmp_path) as (ours, real):
        seen = [probe(partial(Session, server.port)) for server in (ours, real)]
    assert seen[0] == seen[1]
    assert ("login" not in seen[0]) == is_admitted


@pytest.mark.req("PRO-ACC-015", "LEAF-AUT-001")
@pytest.mark.parametrize("kind", [RefjsServer, RealServer])
def test_leaf_needs_credentials_even_with_only_system_account_users(
    kind: type[RefjsServer | RealServer],
) -> None:
    """The ``authorization`` block of the leaf node listener admits nobody without credentials."""
    (port,) = free_ports(1)
    login = 'authorization { user: a, password: b, account: "$SYS" }'
    hub = f'accounts {{ $SYS {{}} }}, leafnodes {{ listen: "127.0.0.1:{port}", {login} }}'
    remote = f'leafnodes {{ remotes: [{{ url: "nats://127.0.0.1:{port}" }}] }}'
    with kind(config=hub, jetstream=False), RealServer(config=remote, jetstream=False) as leaf:
        assert leaf.wait_for_log("Authorization Violation", seconds=10)
