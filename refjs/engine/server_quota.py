"""What JetStream may take on this server, in all accounts together and in each request (CFG-JS-002).

What the ``max_bytes`` of streams promise is reserved, whatever the accounts that they are in may have: the limits of
accounts are weighed against the server's only when it starts.  Where nothing is configured, the machine counts.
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
    """Bounds of atomic and of fast batches alike; 0 or less says nothing."""

    per_stream: int = 0
    total: int = 0
    messages: int = 0
    """How many messages an atomic batch may have."""
    idle: Nanos = 0
    """How long a batch may wait for its next message."""


DEFAULT_BATCH_LIMITS: Final = BatchLimits()
"""What a configuration says that does not mention them."""


def bound(configured: int, default: int) -> int:
    """Return what counts of a ``configured`` limit and its ``default``."""
    return configured if configured > 0 else default


REQUEST_QUEUE_LIMIT: Final = 10_000

_KINDS: Final = tuple(StorageKind)
_EVER: Final = 1 << 62
_STEPS: Final = 64
"""Into how many parts a limit is divided between two looks at what is used."""


@final
@dataclass(frozen=True, slots=True)
class JetStreamBounds:
    """In bytes and ns; what bounds nothing is ``NO_LIMIT`` where it is a size of the store, and 0 elsewhere.

    ``own_memory`` and ``own_storage`` are what the machine has for us: the bounds where the others are not set.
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
    """How many requests that change something may wait for the cluster (STR-API-017)."""
    info_queue_limit: int = 0
    """How many others may (STR-API-018); 0: as many."""


class Member(Protocol):
    """What is asked of the quota of an account."""

    def reserved(self, storage: StorageKind, without: str) -> int:
        """Return what is promised to streams other than ``without``."""

    def used(self, storage: StorageKind) -> int:
        """Return what is stored."""

    def refresh(self) -> None:
        """Find out anew whether messages have to be weighed before they are stored."""


@final
class ServerQuota:
    """The bounds of one server; ``members`` are the quotas of the accounts that have JetStream."""

    def __init__(self, bounds: JetStreamBounds, *, is_placing: bool = True) -> None:
        """Start without members; in a cluster not this server ``is_placing`` streams on itself, and looks for room."""
        self.bounds = bounds
        self._is_placing = is_placing
        self._members: list[Member] = []
        self._free_space: dict[StorageKind, int] = {}
        self._unmeasured = 0
        """How many bytes may be stored before what is used is weighed against what the machine has."""
        self.is_bounded = True
        """Whether the machine has an end, as far as that was looked at."""

    def join(self, member: Member) -> None:
        """Count an account in."""
        self._members.append(member)

    def leave(self, member: Member) -> None:
        """Count an account no more."""
        self._members.remove(member)

    @property
    def bounds_bytes(self) -> bool:
        """Whether there is anything to ask before each message is stored."""
        return self.bounds.max_memory > NO_LIMIT or self.bounds.max_storage > NO_LIMIT

    def check_reserved(self, member: Member, config: StreamConfig) -> ApiError | None:
        """Return why the bytes that ``config`` asks for are not to be had; without ``max_bytes`` that is one."""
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
        """Return what is left for streams beside those ``kept`` here, ``NO_LIMIT`` where nothing bounds it."""
        promised = dict.fromkeys(_KINDS, 0)
        for config in kept:
            promised[config.storage] += max(config.max_bytes, 0)
        bounds = {storage: self._promised_at_most(storage) for storage in _KINDS}
        return {kind: bound if bound == NO_LIMIT else max(0, bound - promised[kind]) for kind, bound in bounds.items()}

    def is_exhausted(self, storage: StorageKind, size: int) -> bool:
        """Tell whether more is stored than may be, before ``size`` bytes are added.

        What is used is looked at again whenever a part of the limit has been given away: the cost of one message does
        not depend on the number of streams.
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
        """Tell whether ``is_exhausted`` is to be asked before about ``size`` bytes are added, though not each time."""
        self._unmeasured -= size
        return self._unmeasured < 0

    def _fills_machine(self, storage: StorageKind) -> bool:
        """Tell whether more is stored than the machine has for us, and for how long that need not be asked again."""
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
        """Tell whether ``size`` bytes more would not be more than may be stored."""
        limit = self._promised_at_most(storage)
        return limit == NO_LIMIT or self._used(storage) + size <= limit

    def check_window(self, config: StreamConfig, asked: Nanos) -> ApiError | None:
        """Bound the default duplicate window; return why one that was ``asked`` for is too long."""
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
