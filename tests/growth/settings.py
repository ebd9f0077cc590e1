"""The settings of a server that add work to its ordinary operations."""

from collections.abc import Callable
from dataclasses import dataclass, field, replace
from typing import Final

from refjs.core.account.config import (
    AccountConfig,
    JetStreamLimits,
    MappingConfig,
    MapTarget,
    Permissions,
    SecurityConfig,
    ServiceExport,
    ServiceImport,
    StreamExport,
    StreamImport,
    SubjectRule,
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
_OWNER: Final = AccountConfig("A", users=_USER, jetstream=JetStreamLimits())


def _configure_many_accounts(size: int) -> Settings:
    others = [
        AccountConfig(f"A{number}", users=(UserConfig(f"u{number}", "p"),), jetstream=_LIMITS)
        for number in range(size // 15)
    ]
    return _configure_accounts(_OWNER, *others)


def _configure_many_permissions(size: int) -> Settings:
    subjects = [f"other.{number}.*" for number in range(size // 5)]
    rule = SubjectRule((*subjects, ">"), tuple(f"denied.{each}" for each in subjects))
    return _configure_accounts(
        replace(_OWNER, users=(UserConfig("user", "user", permissions=Permissions(rule, rule)),))
    )


def _configure_many_imports(size: int) -> Settings:
    numbers = range(size // 15)
    importer = replace(
        _OWNER,
        stream_imports=tuple(StreamImport("B", f"news.{each}.>") for each in numbers),
        service_imports=tuple(ServiceImport("B", f"help.{each}") for each in numbers),
        mappings=tuple(MappingConfig(f"old.{each}", (MapTarget(f"new.{each}"),)) for each in numbers),
    )
    exporter = AccountConfig("B", stream_exports=(StreamExport("news.>"),), service_exports=(ServiceExport("help.>"),))
    return _configure_accounts(importer, exporter)


SETTINGS: Final[dict[str, Callable[[int], Settings]]] = {
    "defaults": lambda _size: Settings(),
    "encryption": lambda _size: Settings(is_encrypted=True),
    "compression": lambda _size: Settings(stream={"compression": "s2"}),
    "sync_interval": lambda _size: Settings({"sync_always": False}),
    "server limits": lambda _size: Settings({"bounds": JetStreamBounds(_PLENTY, _PLENTY)}),
    "account limits": lambda _size: _configure_accounts(replace(_OWNER, jetstream=_LIMITS)),
    "account tiers": lambda _size: _configure_accounts(
        replace(_OWNER, jetstream_tiers=(("R1", _LIMITS), ("R3", _LIMITS)))
    ),
    "exports": lambda _size: _configure_accounts(_EXPORTER, _IMPORTER),
    "domain": lambda _size: Settings({"domain": "hub"}),
    "advisories": lambda _size: Settings(watched="$JS.EVENT.>"),
    "many accounts": _configure_many_accounts,
    "many permissions": _configure_many_permissions,
    "many imports": _configure_many_imports,
}
"""The settings for a state of a given size. The last ones grow with it, as a further direction."""
