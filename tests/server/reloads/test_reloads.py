"""A reload gives the same server as a restart."""

from collections.abc import Iterator
from contextlib import closing
from dataclasses import fields, is_dataclass, replace
from enum import Enum
from fnmatch import fnmatchcase
from typing import Any, Final

import pytest

from refjs.configuration.options import ClusterConfig, LeafConfig, LeafRemote, ServerOptions, TlsConfig, WebSocketConfig
from refjs.configuration.values import ConfigError
from refjs.core.account.config import AccountConfig, SecurityConfig
from refjs.server.reload import check_and_describe_changes
from tests.server.reloads.generator import Site, draw_pair
from tests.server.reloads.judge import find_differences
from tests.support.served_in_thread import Loop

_TLS: Final = TlsConfig()
_EVERY_BLOCK: Final = ServerOptions(
    jetstream=True,
    tls=_TLS,
    websocket=WebSocketConfig(port=1, tls=_TLS),
    leafnodes=LeafConfig(port=2, tls=_TLS, remotes=(LeafRemote(("nats://hub",), tls=_TLS),)),
    cluster=ClusterConfig(port=3, tls=_TLS),
    security=SecurityConfig(accounts=(AccountConfig("A"),)),
)
_NOT_DRAWN: Final = {
    "no file sets it": (
        "log_json",
        "is_private",
        "release",
        "config_file",
        "config_warnings",
        "security.trust",
        "security.server_tags",
        "security.requires_login",
        "security.accounts.jetstream_tiers",
        "security.accounts.name_tag",
        "security.accounts.tags",
        "security.accounts.issuer",
        "security.accounts.token",
    ),
    "a file with it is refused as unsupported": ("cluster.tls.verify_and_map",),
    "a reload refuses it, but the test cannot make up a value": ("security.callout",),
    "the server does not start with it, or with the URL resolver that uses it": ("cluster.permissions", "resolver.tls"),
}
"""The fields that a reload accepts but the generator never changes, by reason."""


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    """Provide the certificates and ports that all pairs share."""
    with closing(Site(tmp_path_factory.mktemp("reloads"))) as site:
        yield site


@pytest.mark.req("CFG-RLD-002", "CFG-RLD-010")
@pytest.mark.long
@pytest.mark.parametrize("seed", [0, 12, 17, 26, 50, 150])
def test_reloaded_server_equals_a_restarted_one(site: Site, seed: int) -> None:
    """Clients, routes, leaf nodes and monitors observe the same, even if they connected before the reload."""
    pair = draw_pair(site, seed)
    with closing(Loop()) as loop:
        assert find_differences(site, loop, pair) == [], pair.describe_changes()


def _list_values(record: Any, prefix: str = "") -> Iterator[tuple[str, object]]:  # noqa: ANN401 - any dataclass
    """Yield the path and value of each setting. All accounts share their paths, and so do all remotes."""
    for field in fields(record):
        path, value = prefix + field.name, getattr(record, field.name)
        is_list = path in ("security.accounts", "leafnodes.remotes")
        for each in value if is_list else [value]:
            yield from _list_values(each, f"{path}.") if is_dataclass(each) else ()
            yield path, each


def _change_setting(record: Any, path: list[str]) -> Any:  # noqa: ANN401 - any dataclass or setting
    """Return a copy of ``record`` with another value at ``path``."""
    if path and isinstance(record, tuple):
        return (_change_setting(record[0], path),)
    if path:
        return replace(record, **{path[0]: _change_setting(getattr(record, path[0]), path[1:])})
    if isinstance(record, Enum):
        return next(each for each in type(record) if each is not record)
    if isinstance(record, bool | int):
        return not record if isinstance(record, bool) else record + 1
    if record == "chacha":
        return "aes"
    return record + "x" if isinstance(record, str) else frozenset("x") if isinstance(record, frozenset) else ("xx",)


def _is_refused(path: str) -> bool:
    try:
        check_and_describe_changes(_EVERY_BLOCK, _change_setting(_EVERY_BLOCK, path.split(".")))
    except ConfigError:
        return True
    except AttributeError, IndexError, TypeError:  # The made-up value does not fit, so the generator must supply one.
        return False
    return False


@pytest.mark.long
def test_generator_changes_every_setting_that_a_reload_accepts(site: Site) -> None:
    """A new field of the options fails this test until a reload refuses it or the generator changes it."""
    missing = {path for path, value in _list_values(_EVERY_BLOCK) if not is_dataclass(value) and not _is_refused(path)}
    exempt = [pattern for patterns in _NOT_DRAWN.values() for pattern in patterns]
    assert [pattern for pattern in exempt if not any(fnmatchcase(path, pattern) for path in missing)] == []
    missing = {path for path in missing if not any(fnmatchcase(path, pattern) for pattern in exempt)}
    for seed in range(1000):
        first, second = (list(_list_values(each)) for each in draw_pair(site, seed).options)
        for path in missing & dict(first).keys() & dict(second).keys():
            if [value for at, value in first if at == path] != [value for at, value in second if at == path]:
                missing.remove(path)
        if not missing:
            break
    assert sorted(missing) == []
