"""The server configuration settings that a fault plan or a trace can change."""

from dataclasses import dataclass
from typing import final

from refjs.core.account.config import SecurityConfig
from refjs.core.engine.server_quota import JetStreamBounds


@final
@dataclass(frozen=True, slots=True)
class ServerSettings:
    """Server-level settings, which are read at startup. Sizes are in bytes, and 0 leaves a setting unset."""

    max_storage: int = 0
    max_memory: int = 0
    tags: tuple[str, ...] = ()
    """Placement tags that the server has in addition to the tags in ``Setup``."""
    sync_interval_ms: int = 0


@final
@dataclass(frozen=True, slots=True)
class AccountSettings:
    """Settings of the account that all simulated clients use. A limit of 0 means unlimited.

    Account settings take effect through a configuration reload. If a simulated server has account settings, it is also
    configured with a system account user for the operator.
    """

    max_bytes: int = 0
    """The storage limit, which applies to both file storage and memory storage."""
    max_streams: int = 0
    max_consumers: int = 0
    has_jetstream: bool = True


@final
class NewKey:
    """A key rotation: from its next start, the server encrypts with a new key and still accepts the old keys."""


@final
@dataclass(frozen=True, slots=True)
class TraceSettings:
    """The accounts and the server limits of a trace's set-up, which are read at startup."""

    security: SecurityConfig
    bounds: JetStreamBounds


Settings = ServerSettings | AccountSettings | NewKey
