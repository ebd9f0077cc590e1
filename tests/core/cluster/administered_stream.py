"""A replicated stream, and the accounts that administer it."""

import json
from typing import Any, Final

from refjs.core.account.config import AccountConfig, JetStreamLimits, SecurityConfig, UserConfig
from tests.support.cluster_net import Client

STREAM = "/S-"


def create(client: Client, **config: object) -> Any:  # noqa: ANN401 - JSON
    return client.api("STREAM.CREATE.S", {"name": "S", "subjects": ["s.>"], **config})


def hurry(client: Client, **config: object) -> bytes:
    """Send an update request without waiting for the response."""
    return client.ask("$JS.API.STREAM.UPDATE.S", json.dumps({"name": "S", "subjects": ["s.>"], **config}).encode())


SECURITY: Final = SecurityConfig(
    accounts=(
        AccountConfig("A", users=(UserConfig("a", "a"),), jetstream=JetStreamLimits()),
        AccountConfig("$SYS", users=(UserConfig("s", "s"),)),
    )
)
