"""The settings of a server that add work to its ordinary operations."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Final

from refjs.core.account.config import (
    AccountConfig,
    JetStreamLimits,
    MappingConfig,
    MapTarget,
    SecurityConfig,
    ServiceExport,
    ServiceImport,
    StreamExport,
    StreamImport,
    UserConfig,
)
from refjs.core.engine.server_quota import JetStreamBounds

_PLENTY: Final = 1 << 40
_USER: Final = (UserConfig("user", "user"),)


@dataclass(frozen=True)
class Settings:
    """How the servers, their client and the stream differ from the defaults."""

    options: dict[str, object] = field(default_factory=dict)
    """Fields of ``BrokerOptions``."""
    is_encrypted: bool = False
    stream: dict[str, object] = field(default_factory=dict)
    watched: str = ""
    """A subject to which another client subscribes."""


def _configure_accounts(*accounts: AccountConfig) -> Settings:
    return Settings({"security": SecurityConfig(accounts, no_auth_user="user")})


_LIMITS: Final = JetStreamLimits(_PLENTY, _PLENTY, max_streams=1_000_000, max_consumers=1_000_000)
_EXPORTER: Final = AccountConfig(
    "A",
    users=_USER,
    jetstream=JetStreamLimits(),
    stream_exports=(StreamExport(">"),),
    service_exports=(ServiceExport("$JS.API.>"),),
    mappings=(MappingConfig("old.*", (MapTarget("s.many.$1"),)),),
)
_IMPORTER: Final = AccountConfig(
    "B", stream_imports=(StreamImport("A", "s.>"),), service_imports=(ServiceImport("A", "$JS.API.>", to="A.API.>"),)
)
SETTINGS: Final = {
    "defaults": Settings(),
    "encryption": Settings(is_encrypted=True),
    "compression": Settings(stream={"compression": "s2"}),
    "sync_interval": Settings({"sync_always": False}),
    "server limits": Settings({"bounds": JetStreamBounds(_PLENTY, _PLENTY)}),
    "account limits": _configure_accounts(AccountConfig("A", users=_USER, jetstream=_LIMITS)),
    "account tiers": _configure_accounts(
        AccountConfig("A", users=_USER, jetstream=JetStreamLimits(), jetstream_tiers=(("R1", _LIMITS), ("R3", _LIMITS)))
    ),
    "exports": _configure_accounts(_EXPORTER, _IMPORTER),
    "domain": Settings({"domain": "hub"}),
    "advisories": Settings(watched="$JS.EVENT.>"),
}
