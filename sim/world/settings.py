"""What an operator writes into the configuration of a server, as far as plans change it."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TypeAlias, final


@final
@dataclass(frozen=True, slots=True)
class ServerSettings:
    """What is said of the server itself, and read when it starts; sizes in bytes, and 0 says nothing."""

    max_storage: int = 0
    max_memory: int = 0
    tags: tuple[str, ...] = ()
    """Those that it has beside the ones of the set-up."""
    sync_interval_ms: int = 0


@final
@dataclass(frozen=True, slots=True)
class AccountSettings:
    """What is said of the account of all clients, and read by a reload, too; 0 is no limit.

    A server that is told of accounts at all has a user of the system account, for its operator.
    """

    max_bytes: int = 0
    """In files, and in memory."""
    max_streams: int = 0
    max_consumers: int = 0
    has_jetstream: bool = True


@final
class NewKey:
    """Another key encrypts the store from the next start on; the earlier ones are still known."""


Settings: TypeAlias = ServerSettings | AccountSettings | NewKey
