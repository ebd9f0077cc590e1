"""The server configuration settings that a fault plan can change."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TypeAlias, final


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
    """Settings of the account that all clients use. A reload applies these settings, and 0 means unlimited.

    A server that has account settings also gets a system account user for the operator.
    """

    max_bytes: int = 0
    """The storage limit, which applies to both file storage and memory storage."""
    max_streams: int = 0
    max_consumers: int = 0
    has_jetstream: bool = True


@final
class NewKey:
    """A key rotation: from its next start, the server encrypts with a new key and still accepts the old keys."""


Settings: TypeAlias = ServerSettings | AccountSettings | NewKey
