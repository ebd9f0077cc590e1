"""Server-wide JetStream limits, which apply across all accounts and to individual requests (CFG-JS-002).

Each stream's ``max_bytes`` is reserved against the server's limit, regardless of the account's own limits. Account
limits are compared with the server's limits only at startup. If no limit is configured, the machine's capacity applies.
"""

from __future__ import annotations

from typing import Final, Protocol, final

from refjs.account.config import NO_LIMIT
from refjs.errors import table
from refjs.errors.table import ApiError
from refjs.lazy_dataclass import dataclass
from refjs.types.config import StorageKind, StreamConfig
from refjs.types.time_text import format_duration
from refjs.types.units import Nanos


@final
@dataclass(frozen=True, slots=True)
class BatchLimits:
    """The limits for atomic batches and fast-ingest batches. A value of 0 or less selects the default."""

    per_stream: int = 0
    total: int = 0
    messages: int = 0
    """The maximum number of messages in an atomic batch."""
    idle: Nanos = 0
    """How long a batch may wait for its next message."""


DEFAULT_BATCH_LIMITS: Final = BatchLimits()
"""The batch limits of a configuration that sets none."""


def bound(configured: int, default: int) -> int:
    """Return the ``configured`` limit if it is positive, or ``default`` otherwise."""
    return configured if configured > 0 else default


REQUEST_QUEUE_LIMIT: Final = 10_000

_KINDS: Final = tuple(StorageKind)
_EVER: Final = 1 << 62
_STEPS: Final = 64
"""Usage is measured again each time that 1/64 of a storage limit has been consumed."""


@final
@dataclass(frozen=True, slots=True)
class JetStreamBounds:
    """The server's JetStream limits, in bytes and nanoseconds.

    An unlimited store size is ``NO_LIMIT``, and any other unset limit is 0. ``own_memory`` and ``own_storage`` are the
    machine's available capacity, which applies if ``max_memory`` or ``max_storage`` is not set.
    """

    max_memory: int = NO_LIMIT
    max_storage: int = NO_LIMIT
    own_memory: int = NO_LIMIT
    own_storage: int = NO_LIMIT
    max_ack_pending: int = 0
    max_request_batch: int = 0
    duplicate_window: Nanos = 0
    batches: BatchLimits = DEFAULT_BATCH_LIMITS
    request_queue_limit: int = REQUEST_QUEUE_LIMIT
    """The maximum number of mutating API requests that may wait for the cluster (STR-API-017)."""
    info_queue_limit: int = 0
    """The maximum number of waiting read-only API requests, or 0 to use ``request_queue_limit`` (STR-API-018)."""


class Member(Protocol):
    """The interface of an account's quota that the server quota uses."""

    def reserved(self, storage: StorageKind, without: str) -> int:
        """Return the bytes reserved by the account's streams, excluding the stream named ``without``."""

    def used(self, storage: StorageKind) -> int:
        """Return the number of bytes that the account stores."""

    def refresh(self) -> None:
        """Recompute whether each message must be checked against the limits before it is stored."""


@final
class ServerQuota:
    """Enforces one server's JetStream limits across the quotas of all JetStream-enabled accounts."""

    def __init__(self, bounds: JetStreamBounds, *, is_placing: bool = True) -> None:
        """Start with no accounts.

        ``is_placing`` is False in a cluster, because stream placement checks for free space instead of this quota.
        """
        self.bounds = bounds
        self._is_placing = is_placing
        self._members: list[Member] = []
        self._free_space: dict[StorageKind, int] = {}
        self._unmeasured = 0
        """The number of bytes that may be stored before usage is next compared with the machine's capacity."""
        self.is_bounded = True
        """Whether the machine's capacity was limited at the last check."""

    def join(self, member: Member) -> None:
        """Add an account's quota to the server-wide totals."""
        self._members.append(member)

    def leave(self, member: Member) -> None:
        """Remove an account's quota from the server-wide totals."""
        self._members.remove(member)

    @property
    def bounds_bytes(self) -> bool:
        """Whether a memory or storage limit is configured, which must be checked before each message is stored."""
        return self.bounds.max_memory > NO_LIMIT or self.bounds.max_storage > NO_LIMIT

    def check_reserved(self, member: Member, config: StreamConfig) -> ApiError | None:
        """Return an error if the stream's ``max_bytes`` cannot be reserved. An unlimited stream needs one byte."""
        limit = self._promised_at_most(config.storage)
        if limit == NO_LIMIT or not self._is_placing:
            return None
        promised = sum(each.reserved(config.storage, config.name if each is member else "") for each in self._members)
        wanted = config.max_bytes if config.max_bytes > 0 else 1
        if promised + wanted <= limit:
            return None
        in_memory = config.storage is StorageKind.MEMORY
        return table.MEMORY_RESOURCES_EXCEEDED if in_memory else table.STORAGE_RESOURCES_EXCEEDED

    def free_space(self, kept: list[StreamConfig]) -> dict[StorageKind, int]:
        """Return the unreserved space for each storage type, or ``NO_LIMIT``, given the local streams in ``kept``."""
        promised = dict.fromkeys(_KINDS, 0)
        for config in kept:
            promised[config.storage] += max(config.max_bytes, 0)
        bounds = {storage: self._promised_at_most(storage) for storage in _KINDS}
        return {kind: bound if bound == NO_LIMIT else max(0, bound - promised[kind]) for kind, bound in bounds.items()}

    def is_exhausted(self, storage: StorageKind, size: int) -> bool:
        """Return whether usage already exceeds the limit, before ``size`` more bytes are stored.

        Usage is measured again only after a fraction of the limit has been consumed, so the cost per message does not
        depend on the number of streams.
        """
        limit = self._limit(storage)
        if limit == NO_LIMIT:
            return self._fills_machine(storage)
        free_space = self._free_space.get(storage, -1)
        if free_space < 0:
            free_space = min(limit - self._used(storage), limit // _STEPS)
        self._free_space[storage] = free_space - size if free_space >= 0 else -1
        return free_space < 0

    def is_due(self, size: int) -> bool:
        """Count about ``size`` new bytes, and return whether the periodic call to ``is_exhausted`` is due."""
        self._unmeasured -= size
        return self._unmeasured < 0

    def _fills_machine(self, storage: StorageKind) -> bool:
        """Return whether usage exceeds the machine's capacity, and schedule the next check."""
        left = {kind: self._promised_at_most(kind) - self._used(kind) for kind in self._bounded()}
        self.is_bounded = bool(left)
        for member in self._members:
            member.refresh()
        self._unmeasured = min(
            [min(self._promised_at_most(kind) // _STEPS, left[kind]) for kind in left], default=_EVER
        )
        return left.get(storage, 0) < 0

    def _bounded(self) -> list[StorageKind]:
        return [kind for kind in _KINDS if self._promised_at_most(kind) != NO_LIMIT]

    def has_room(self, storage: StorageKind, size: int) -> bool:
        """Return whether ``size`` more bytes fit within the limit."""
        limit = self._promised_at_most(storage)
        return limit == NO_LIMIT or self._used(storage) + size <= limit

    def check_window(self, config: StreamConfig, asked: Nanos) -> ApiError | None:
        """Cap a default duplicate window at the server's limit. Return an error if the window ``asked`` exceeds it."""
        limit = self.bounds.duplicate_window
        if not 0 < limit < config.duplicate_window:
            return None
        if asked > limit:
            text = f"duplicates window can not be larger then server limit of {format_duration(limit)}"
            return table.STREAM_INVALID_CONFIG.filled(text)
        config.duplicate_window = limit
        return None

    def _limit(self, storage: StorageKind) -> int:
        return self.bounds.max_memory if storage is StorageKind.MEMORY else self.bounds.max_storage

    def _promised_at_most(self, storage: StorageKind) -> int:
        own = self.bounds.own_memory if storage is StorageKind.MEMORY else self.bounds.own_storage
        limit = self._limit(storage)
        return own if limit == NO_LIMIT else limit

    def _used(self, storage: StorageKind) -> int:
        return sum(member.used(storage) for member in self._members)
