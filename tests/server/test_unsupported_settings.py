"""A setting that refjs cannot honour stops the server, unless ignoring it is harmless."""

import signal
import socket
import ssl
from pathlib import Path
from typing import Final

import pytest

from refjs.configuration.options import LeafConfig, LeafRemote, NotServed, ServerOptions, TlsConfig, WebSocketConfig
from refjs.configuration.values import ConfigError
from refjs.server.commands.command_line import Approve, Refuse, Run, parse_command_line
from refjs.server.settings.top import read_config
from refjs.server.settings.unsupported import Tolerance, refuse_unsupported_settings
from refjs.testing.cluster import free_ports
from refjs.testing.identities import account_key, operator_key, operator_token
from refjs.testing.peer import RefjsServer
from tests.support.certificates import Authority
from tests.support.serving import HOST, Serving, wait_for_log

pytestmark = pytest.mark.req("CFG-CLI-014")

_EXTENDING: Final = "extending the hub's JetStream"
_CLUSTER: Final = "server_name: n\ncluster { name: c, port: 1 }\n"
_SHARED: Final = 'accounts { S {} }\nsystem_account: S\nleafnodes { remotes: [{ url: "nats://h", account: S }] }\n'
_MIGRATES: Final = 'jetstream {}\nleafnodes { remotes: [{ url: "nats://h", js_cluster_migrate: true }] }\n'
_SYSTEM: Final = account_key().public
_OPERATED: Final = (
    f"operator: {operator_token(operator_key(), system_account=_SYSTEM)}\nresolver: MEMORY\n"
    f'leafnodes {{ remotes: [{{ url: "nats://h", account: {_SYSTEM} }}] }}\n'
)
_REFUSED: Final = (
    ("mqtt { port: 1883 }", "mqtt"),
    ('gateway { name: g, port: 1, gateways: [{ name: h, url: "nats://h" }] }', "gateway"),
    ("proxies { trusted: [] }", "proxies"),
    ("proxy_protocol: true", "proxy_protocol"),
    ("ocsp: true", "ocsp"),
    ("ocsp { mode: always }", "ocsp"),
    ('leafnodes { remotes: [{url: "ws://h", proxy { url: x }}] }', "a leafnode remote behind a proxy"),
    (
        "tls { allow_insecure_cipher_suites: on, cipher_suites: [TLS_RSA_WITH_RC4_128_SHA, TLS_AES_128_GCM_SHA256] }",
        "cipher_suites with RC4 or 3DES",
    ),
    ("authorization { users: [{user: a, proxy_required: true}] }", "proxy_required"),
    ("leafnodes { authorization { users: [{user: a, proxy_required: true}] } }", "proxy_required"),
    ("cluster { port: 1, permissions: { import: a } }", "cluster permissions"),
    ("cluster { port: 1, tls { verify_cert_and_check_known_urls: true } }", "verify_cert_and_check_known_urls"),
    ("cluster { port: 1, tls { verify_and_map: true } }", "verify_and_map for routes"),
    ("leafnodes { port: 1, tls { verify_and_map: true } }", "verify_and_map for leaf nodes"),
    ("websocket { port: 1, tls { verify_and_map: true } }", "verify_and_map for WebSocket clients only"),
    ("tls { ocsp_peer: true }", "ocsp_peer"),
    ("tls { ca_certs_match: [a] }", "ca_certs_match"),
    ("jetstream { tpm { pcr: 1 } }", "tpm"),
    (_CLUSTER + _MIGRATES, "jetstream_cluster_migrate"),
    (_CLUSTER + _SHARED + "jetstream {}", _EXTENDING),
    (_CLUSTER + _OPERATED + "jetstream {}", _EXTENDING),
    (_SHARED + "jetstream { domain: d, extension_hint: will_extend }", _EXTENDING),
)
_HARMLESS: Final = (
    ("syslog: true", "syslog"),
    ("remote_syslog: x", "remote_syslog"),
    ("prof_port: 1", "prof_port"),
    ("no_system: true", "no_system_account"),
    ("ocsp_cache: true", "ocsp_cache"),
    ("write_timeout: retry", "write_timeout: retry"),
    ("feature_flags { js_api_reply_v2: true }", "js_api_reply_v2"),
)
_SUPPORTED: Final = (
    "ocsp { mode: never }",
    "gateway {}",
    "tls { curve_preferences: [CurveP384] }",
    "tls { curve_preferences: [X25519, CurveP256, CurveP384, CurveP521] }",
    _MIGRATES,
    _SHARED + "jetstream {}",
    _CLUSTER + _SHARED + "jetstream { extension_hint: no_extend }",
    _CLUSTER + _SHARED + "jetstream { domain: leaf }",
)


def _write(folder: Path, text: str) -> str:
    (folder / "f").write_text(text)
    return str(folder / "f")


@pytest.mark.req("CFG-GW-001", "CFG-MQTT-001", "CLU-DOM-003")
@pytest.mark.parametrize(("text", "name"), _REFUSED, ids=range(len(_REFUSED)))
def test_unsafe_setting_is_refused_unless_the_flag_ignores_it(tmp_path: Path, text: str, name: str) -> None:
    """A start and ``-t`` give one line with the setting and the way out, and the flag in that line works."""
    path = _write(tmp_path, text)

    refusal = parse_command_line(["-c", path])
    forced = parse_command_line(["--ignore_unsupported", "-c", path])

    assert isinstance(refusal, Refuse)
    assert f": {name} is not supported by refjs: " in refusal.sentence
    assert refusal.sentence.splitlines()[0].endswith("or pass --ignore_unsupported to run without it")
    assert parse_command_line(["-t", "-c", path]) == refusal
    assert isinstance(forced, Run)
    assert [each.name for each in forced.options.not_served] == [name]
    with pytest.raises(ConfigError, match="is not supported by refjs"):
        read_config(path)


@pytest.mark.parametrize(("text", "name"), _HARMLESS)
def test_harmless_setting_is_reported_and_fatal_with_strict(tmp_path: Path, text: str, name: str) -> None:
    """A harmless setting is reported with its location and ignored. With ``--strict``, it prevents startup."""
    path = _write(tmp_path, text)

    [setting] = read_config(path).not_served

    assert (setting.name, setting.location.startswith(f"{path}:1:")) == (name, True)
    assert isinstance(parse_command_line(["-c", path]), Run)
    refusal = f"nats-server: {setting.location}: {name} is not supported by refjs"
    assert parse_command_line(["--strict", "-c", path]) == Refuse(refusal)


@pytest.mark.parametrize("text", _SUPPORTED, ids=range(len(_SUPPORTED)))
def test_setting_that_asks_for_nothing_unsupported_passes_strict(tmp_path: Path, text: str) -> None:
    """The ways out, and settings that have no effect in nats-server either, are accepted."""
    assert isinstance(parse_command_line(["--strict", "-t", "-c", _write(tmp_path, text)]), Approve)


def test_unclassified_setting_is_refused() -> None:
    """A setting is ignored only after somebody has classified it as harmless."""
    with pytest.raises(ConfigError, match=r"^f:1:0: new is not supported by refjs: remove it, or pass"):
        refuse_unsupported_settings([NotServed("new", "f:1:0")], Tolerance.HARMLESS)


def test_extension_through_flags_is_refused(tmp_path: Path) -> None:
    """The cluster and JetStream count even if only flags ask for them."""
    flags = ["-js", "-n", "n", "--cluster", "nats://127.0.0.1:1", "--cluster_name", "c"]

    verdict = parse_command_line(["-c", _write(tmp_path, _SHARED), *flags])

    assert isinstance(verdict, Refuse)
    assert _EXTENDING in verdict.sentence


def test_ignored_proxy_disables_its_remote(tmp_path: Path) -> None:
    """The server does not connect directly to a hub that is configured to be reached through a proxy."""
    path = _write(tmp_path, 'leafnodes { remotes: [{url: "ws://h", proxy { url: "http://p" }}, {url: "ws://h2"}] }')

    verdict = parse_command_line(["--ignore_unsupported", "-c", path])

    assert isinstance(verdict, Run)
    assert verdict.options.leafnodes is not None
    assert [remote.disabled for remote in verdict.options.leafnodes.remotes] == [True, False]


@pytest.mark.long
@pytest.mark.req("CLU-DOM-003")
def test_leaf_cluster_connects_to_a_hub_in_its_domain_only_with_no_extend() -> None:
    """The leaf refuses the hub, refuses a reload that adds a gateway, and connects after a reload with the way out."""
    leaf_port, route_port = free_ports(2)
    hub = f'jetstream {{ domain: d }}\nleafnodes {{ listen: "{HOST}:{leaf_port}" }}'
    route = f"{HOST}:{route_port}"
    leaf = f'server_name: n\ncluster {{ name: c, listen: "{route}", routes: ["nats://{route}"] }}\n'
    leaf += _SHARED.replace("//h", f"//{HOST}:{leaf_port}")
    with RefjsServer(config=hub), RefjsServer(config=leaf + "jetstream { domain: d }") as server:
        assert server.wait_for_log("the hub has this cluster's domain")
        assert "System account connected" not in server.log
        for more, wanted in (("gateway { port: -1 }", "gateway is not supported"), ("", "System account connected")):
            (server.home / "server.conf").write_text(
                f"{leaf}jetstream {{ domain: d, extension_hint: no_extend }}\n{more}"
            )
            server.send_signal(signal.SIGHUP)
            assert server.wait_for_log(wanted)
        assert server.log.count("Failed to reload") == 1


@pytest.mark.req("CFG-TOP-010")
@pytest.mark.parametrize("restricts", ["curve", "cipher suites"])
def test_client_outside_the_tls_settings_is_refused(tmp_path: Path, restricts: str) -> None:
    """A client with another curve is refused, and so is TLS 1.2 if only suites of TLS 1.3 are listed."""
    authority = Authority(tmp_path)
    pair = authority.server()
    config = TlsConfig(
        str(pair.cert_file),
        str(pair.key_file),
        handshake_first=True,
        curve_preferences=("CurveP384",) if restricts == "curve" else (),
        cipher_suites=() if restricts == "curve" else ("TLS_AES_128_GCM_SHA256",),
    )
    context = ssl.create_default_context(cafile=authority.ca_file)
    context.set_ecdh_curve("prime256v1")
    context.maximum_version = ssl.TLSVersion.TLSv1_3 if restricts == "curve" else ssl.TLSVersion.TLSv1_2
    with Serving(ServerOptions(tls=config)) as serving, serving.dial() as plain, pytest.raises(ssl.SSLError):
        context.wrap_socket(plain, server_hostname="localhost")


@pytest.mark.req("CFG-LEAF-001")
@pytest.mark.parametrize("scheme", ["tls", "ws"])
@pytest.mark.parametrize("is_pinned", [True, False])
def test_remote_with_a_tls_block_connects_only_to_a_pinned_hub(tmp_path: Path, scheme: str, *, is_pinned: bool) -> None:
    """A remote's ``tls`` block applies to a ``ws`` URL too, and its ``pinned_certs`` restrict the hub."""
    authority, (leaf_port, web_port) = Authority(tmp_path), free_ports(2)
    pair = authority.server()
    secured = TlsConfig(str(pair.cert_file), str(pair.key_file))
    hub = ServerOptions(
        leafnodes=LeafConfig(HOST, leaf_port, tls=secured), websocket=WebSocketConfig(HOST, web_port, tls=secured)
    )
    pins = frozenset([pair.pin if is_pinned else "0" * 64])
    url = f"{scheme}://{HOST}:{web_port if scheme == 'ws' else leaf_port}"
    remote = LeafRemote((url,), tls=TlsConfig(ca_file=str(authority.ca_file), pinned_certs=pins))
    with Serving(hub), Serving(ServerOptions(leafnodes=LeafConfig(remotes=(remote,)))) as leaf:
        wait_for_log(leaf, "JetStream using domains" if is_pinned else "certificate not pinned")


@pytest.mark.long
def test_testing_without_a_token_listens_only_on_loopback(monkeypatch: pytest.MonkeyPatch) -> None:
    """Listeners without a host get the loopback address, also after a reload."""
    monkeypatch.delenv("REFJS_TESTING_TOKEN", raising=False)
    ports = free_ports(2)
    config = "websocket {{ port: {}, no_tls: true }}\nleafnodes {{ port: {} }}".format(*ports)
    with RefjsServer("--testing", config=config, jetstream=False) as server:
        server.send_signal(signal.SIGHUP)
        assert server.wait_for_log("Reloaded server configuration")
        for port in ports:
            assert f"{HOST}:{port}" in server.log
            socket.create_connection((HOST, port), 30).close()
        assert "0.0.0.0" not in server.log
