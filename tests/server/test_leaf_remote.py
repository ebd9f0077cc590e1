"""Leaf node remotes: the rotation of hub URLs, and the credentials sent to a hub."""

import json
import time
from pathlib import Path

import pytest

from refjs.configuration.options import LeafConfig, LeafRemote, ServerOptions
from refjs.core.broker.monitoring.pages import Answer
from refjs.core.wire.leaf_info import LeafInfo, parse_info
from refjs.server.links.leafnode_remote import Credentials, CredentialsError, Urls, host_port_of
from refjs.server.listen import StartError
from refjs.server.settings.urls import Url
from refjs.testing.cluster import free_ports
from refjs.testing.identities import credentials, user_key
from tests.support.saved_files import ways_to_save
from tests.support.serving import Serving

TWO = ("nats-leaf://u:p@one:7000", "nats-leaf://two")


def turns(urls: Urls, count: int) -> list[str]:
    """Return the addresses of the next ``count`` attempts."""
    return [host_port_of(urls.rotate_to_next_url()) for _ in range(count)]


@pytest.mark.req("LEAF-RMT-001")
def test_urls_are_tried_in_turn() -> None:
    """With ``no_randomize``, URLs are tried in the configured order. The default port is 7422."""
    assert turns(Urls(LeafRemote(TWO, no_randomize=True)), 4) == ["one:7000", "two:7422", "one:7000", "two:7422"]
    assert sorted(turns(Urls(LeafRemote(TWO)), 2)) == ["one:7000", "two:7422"]
    assert turns(Urls(LeafRemote(("ws://web", "wss://web"), no_randomize=True)), 2) == ["web:80", "web:443"]


@pytest.mark.req("LEAF-RMT-001")
def test_discovered_hub_urls_are_added_once_unless_ignored() -> None:
    """Discovered addresses follow the configured ones and use the first URL's credentials, unless ignored."""
    urls = Urls(LeafRemote(TWO, no_randomize=True))
    urls.set_discovered(["one:7000", "three:7001"])
    urls.set_discovered(["three:7001"])
    urls.set_discovered([])
    assert turns(urls, 4) == ["one:7000", "two:7422", "three:7001", "one:7000"]
    assert [urls.rotate_to_next_url() for _ in range(2)][1] == Url("nats-leaf", "three", 7001, "u", "p")
    deaf = Urls(LeafRemote(TWO, no_randomize=True, ignore_discovered_servers=True))
    deaf.set_discovered(["three:7001"])
    assert turns(deaf, 3) == ["one:7000", "two:7422", "one:7000"]


@pytest.mark.req("LEAF-RMT-001")
def test_a_server_that_left_the_hub_is_forgotten() -> None:
    """Addresses of replaced hub servers do not pile up and delay reconnection, and no remaining address is skipped."""
    urls = Urls(LeafRemote(("nats://seed",)))
    urls.set_discovered(["old:1", "kept:2"])
    assert turns(urls, 3) == ["seed:7422", "old:1", "kept:2"]
    urls.set_discovered(["kept:2", "new:3"])
    assert turns(urls, 3) == ["new:3", "seed:7422", "kept:2"]


@pytest.mark.req("LEAF-RMT-001", "LEAF-CON-009")
def test_a_remote_learns_the_addresses_for_its_transport() -> None:
    """A remote that uses WebSocket learns the hub's WebSocket addresses, and any other its leaf node ports."""
    info = LeafInfo()
    info.urls, info.ws_urls = ["hub:7422"], ["hub:8080"]
    for scheme, expected in (("ws", ["seed:1", "hub:8080"]), ("tls", ["seed:1", "hub:7422"])):
        urls = Urls(LeafRemote((f"{scheme}://seed:1",)))
        urls.update_from_info(parse_info(info.encode()) or LeafInfo())
        assert turns(urls, 4) == expected * 2


@pytest.mark.req("LEAF-RMT-001")
def test_any_non_websocket_scheme_defaults_to_port_7422() -> None:
    """Every scheme except the WebSocket ones uses the leaf node port. An invalid URL prevents startup."""
    for scheme in ("leaf", "LEAF", "nats", "tls", "quic"):
        assert turns(Urls(LeafRemote((f"{scheme}://hub",))), 1) == ["hub:7422"]
    with pytest.raises(StartError, match="error parsing leafnode url"):
        Urls(LeafRemote(("nats://[hub",)))


@pytest.mark.req("LEAF-CON-002")
def test_credentials_come_from_the_url_an_nkey_or_a_creds_file(tmp_path: Path) -> None:
    """A user without a password is also sent as a token. The signature covers the hub's nonce."""
    with_password = Credentials(LeafRemote(("nats-leaf://u%40x:p@h",)))
    asked = Urls(LeafRemote(("nats-leaf://u%40x:p@h",))).rotate_to_next_url()
    said = with_password.signed_connect_options(asked, "nonce")
    assert (said.user, said.password, said.token) == ("u@x", "p", "")
    lone = Urls(LeafRemote(("nats-leaf://secret@h",))).rotate_to_next_url()
    said = with_password.signed_connect_options(lone, "nonce")
    assert (said.user, said.password, said.token) == ("secret", "", "secret")
    key, plain = user_key(), Urls(LeafRemote(("nats-leaf://h",))).rotate_to_next_url()
    said = Credentials(LeafRemote(("nats-leaf://h",), nkey=key.seed)).signed_connect_options(plain, "nonce")
    assert said.nkey == key.public
    file = tmp_path / "user.creds"
    for name, data in ways_to_save("# d\u00e9j\u00e0 vu\n" + credentials("a.b.c", key)):
        file.write_bytes(data)
        signed = Credentials(LeafRemote(("nats-leaf://h",), credentials=str(file))).signed_connect_options(
            plain, "nonce"
        )
        assert (signed.jwt, signed.nkey, signed.signature) == ("a.b.c", "", said.signature), name


@pytest.mark.parametrize(
    ("text", "reason"),
    [(None, "no such file or directory"), ("nothing", "no user JWT and seed found in the credentials file")],
)
def test_missing_or_invalid_creds_file_reports_the_reason(tmp_path: Path, text: str | None, reason: str) -> None:
    """The error distinguishes a missing file from a file without credentials."""
    file = tmp_path / "user.creds"
    if text is not None:
        file.write_text(text)
    with pytest.raises(CredentialsError, match=reason):
        Credentials(LeafRemote(("nats-leaf://h",), credentials=str(file))).signed_connect_options(
            Urls(LeafRemote(("nats-leaf://h",))).rotate_to_next_url(), "nonce"
        )


@pytest.mark.req("EVT-MON-007")
def test_healthz_reports_a_disconnected_remote_on_request() -> None:
    """A probe can require every remote to be connected. The error names the remote without its password."""
    port = free_ports(1)[0]
    leafnodes = LeafConfig(remotes=(LeafRemote((f"nats-leaf://u:secret@127.0.0.1:{port}",)),))
    with Serving(ServerOptions(leafnodes=leafnodes)) as serving:
        page = serving.server.broker.page
        now = time.time_ns()
        assert serving.call(lambda: page("healthz", {}, now)) == Answer(200, '{"status":"ok"}')
        asked = {"leaf-remotes-connected": "true", "details": "1"}
        answer = serving.call(lambda: page("healthz", asked, now))
    assert answer is not None
    error = f'leafnode remote for account "$G" (urls=["nats-leaf://u:xxxxx@127.0.0.1:{port}"]) is not connected'
    assert answer.status == 503
    assert json.loads(answer.text) == {"status": "error", "errors": [{"type": "CONNECTION", "error": error}]}
