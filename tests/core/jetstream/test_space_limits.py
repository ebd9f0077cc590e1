"""The space that a standalone server promises to accounts and streams. The results were observed on 2.15.4."""

from typing import Any, Final

import pytest

from refjs.core.account.config import AccountConfig, JetStreamLimits, SecurityConfig, UserConfig
from refjs.core.engine.events import SecurityChanged
from refjs.core.engine.options import BrokerOptions
from refjs.core.engine.server_quota import JetStreamBounds
from refjs.testing.virtual import VirtualServer
from tests.support.virtual_api import ask, enter

_SERVER_BYTES: Final = 10_000


def _build_security(**sizes: int) -> SecurityConfig:
    limits = {name: JetStreamLimits(max_memory=size, max_storage=size) for name, size in sizes.items()}
    return SecurityConfig(
        tuple(AccountConfig(name, users=(UserConfig(name, name),), jetstream=each) for name, each in limits.items())
    )


def _start_server(**sizes: int) -> VirtualServer:
    bounds = JetStreamBounds(max_memory=_SERVER_BYTES, max_storage=_SERVER_BYTES)
    return VirtualServer(BrokerOptions(security=_build_security(**sizes), bounds=bounds))


def _ask(server: VirtualServer, account: str, endpoint: str, body: object = None) -> Any:  # noqa: ANN401 - JSON
    return ask(enter(server, account, "SUB answer 1"), endpoint, body)


def _create_stream(server: VirtualServer, name: str, **config: object) -> int:
    """Return the error code of a request that creates a stream in the account ``a``, or 0."""
    return int(_ask(server, "a", f"STREAM.CREATE.{name}", {"name": name, **config}).get("error", {}).get("err_code", 0))


@pytest.mark.req("CFG-JS-007")
@pytest.mark.parametrize(
    ("wanted", "in_force"),
    [
        ({"a": 16_000, "b": 1000}, [8000, 1000]),
        ({"a": 9001, "b": 1000}, [8000, 1000]),
        ({"a": 9000, "b": 1000}, [9000, 1000]),
        ({"a": -1, "b": 1000}, [-1, 1000]),
        ({"a": 10_000, "b": 0}, [10_000, 0]),
    ],
)
def test_account_keeps_its_limits_if_the_new_ones_do_not_fit(wanted: dict[str, int], in_force: list[int]) -> None:
    """The sum of all accounts counts, as it is after the whole change."""
    server = _start_server(a=8000, b=1000)
    server.turn(SecurityChanged(_build_security(**wanted)))

    assert [_ask(server, name, "INFO")["limits"]["max_storage"] for name in "ab"] == in_force
    assert _create_stream(server, "S", max_bytes=8001) == (10047 if in_force[0] == 8000 else 0)
    if in_force != list(wanted.values()):
        assert server.log[-1].text.endswith("[a]: insufficient memory resources available (10028)")


@pytest.mark.req("STR-CRT-004")
@pytest.mark.parametrize("account_bytes", [1000, -1])
def test_existing_name_is_reported_before_the_space_only_without_storage(account_bytes: int) -> None:
    """A request without ``storage`` still cannot create a stream that does not fit."""
    server = _start_server(a=account_bytes)
    assert _create_stream(server, "S", max_bytes=500) == 0

    assert _create_stream(server, "S", max_bytes=50_000) == 10058
    assert _create_stream(server, "S", max_bytes=50_000, storage="file") == 10047
    assert _create_stream(server, "T", max_bytes=50_000) == 10047
    assert _create_stream(server, "T", max_bytes=50_000, subjects=["S"]) == 10047
    assert _create_stream(server, "T", max_bytes=50_000, max_age=-1) == 10052
