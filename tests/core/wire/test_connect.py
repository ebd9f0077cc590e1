"""The JSON of CONNECT and INFO."""

import json

import pytest

from refjs.core.wire.connect import ConnectOptions, parse_connect
from refjs.core.wire.info import ClientView, ServerInfo
from refjs.core.wire.leaf_info import parse_leaf_connect


@pytest.mark.req("PRO-CON-002")
def test_empty_connect_uses_the_defaults() -> None:
    """An empty CONNECT leaves every default in place."""
    options = parse_connect(b"{}")
    assert options is not None
    for name in ("name", "lang", "version", "user", "password", "auth_token", "jwt", "nkey", "sig", "account"):
        assert getattr(options, name) == getattr(ConnectOptions(), name) == ""
    assert (options.verbose, options.pedantic, options.echo, options.headers, options.protocol) == (
        True,
        True,
        True,
        False,
        0,
    )


@pytest.mark.req("PRO-CON-001", "PRO-CON-009")
def test_second_connect_changes_only_the_given_options() -> None:
    """Options that a later CONNECT omits or sets to null keep their values."""
    first = parse_connect(b'{"user":"u","pass":"p","verbose":false,"name":"n","extra":{"user":1}}')
    assert first is not None
    second = parse_connect(b'{"pass":"q","name":null,"echo":false}', first)
    assert second is not None
    assert (second.user, second.password, second.verbose, second.name, second.echo) == ("u", "q", False, "n", False)
    assert first.password == "p"


@pytest.mark.req("PRO-CON-005")
def test_deeply_nested_json_is_rejected() -> None:
    """JSON that is nested too deeply is rejected like any other invalid JSON."""
    assert parse_connect(b"[" * 100_000) is None


@pytest.mark.req("PRO-CON-001", "LEAF-CON-002")
def test_lone_surrogate_becomes_the_replacement_character() -> None:
    """A lone surrogate, which cannot be encoded again, is read as U+FFFD from clients and from leaf nodes."""
    options = parse_connect(rb'{"pass":"a\ud800"}')
    leaf = parse_leaf_connect(rb'{"gateway":"\udfff","deny_pub":["\ud800.b"]}')
    assert options is not None
    assert leaf is not None
    assert (options.password, leaf.gateway, leaf.deny_imports) == ("a\ufffd", "\ufffd", ["\ufffd.b"])


@pytest.mark.req("PRO-INF-002", "PRO-INF-003", "PRO-INF-006")
def test_info_has_the_same_keys_and_order_as_nats_server() -> None:
    """With JetStream, the first INFO and the INFO after CONNECT have the keys that 2.15.1 sends, in its order."""
    info = ServerInfo("N1", "n", "2.15.1")
    info.git_commit, info.go, info.host, info.port, info.jetstream, info.api_level = "c", "g", "h", 4222, True, 5
    view = ClientView(7, "127.0.0.1", 1 << 20)
    first = [
        "server_id",
        "server_name",
        "version",
        "proto",
        "git_commit",
        "go",
        "host",
        "port",
        "headers",
        "max_payload",
        "jetstream",
    ]
    assert list(json.loads(info.encode(view))) == [*first, "client_id", "client_ip", "api_lvl"]
    view.account = "$G"
    after = json.loads(info.encode(view))
    assert list(after) == [*first, "client_id", "client_ip", "connect_info", "remote_account", "api_lvl"]
    assert (after["remote_account"], after["connect_info"], after["proto"]) == ("$G", True, 1)
