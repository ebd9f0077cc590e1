"""Server-wide JetStream limits, which apply across all accounts and to individual requests (CFG-JS-002).

Each stream's ``max_bytes`` is reserved against the server's storage limit, regardless of the account's own limits.
A standalone server also compares the account limits with its own, at startup and whenever one of them grows. If no
storage limit is configured, the machine's available memory or disk space is the limit.
"""

from typing import Final, Protocol, final

from refjs.core.account.config import NO_LIMIT
from refjs.core.errors import table
from refjs.core.errors.table import ApiError
from refjs.core.lazy_dataclass import dataclass
from refjs.core.storage.headroom import HeadroomDisk
from refjs.core.types.config import StorageKind, StreamConfig
from refjs.core.types.time_text import format_duration
from refjs.core.types.units import Nanos


@final
@dataclass(frozen=True, slots=True)
class BatchLimits:
    """The limits for atomic batches and fast-ingest batches. A limit of 0 or less selects the default limit."""

    per_stream: int = 0
    total: int = 0
    messages: int = 0
    """The maximum number of messages in an atomic batch."""
    idle: Nanos = 0
    """How long a batch may wait for its next message."""


DEFAULT_BATCH_LIMITS: Final = BatchLimits()
"""The batch limits that apply if the configuration does not set any."""


def limit_or_default(configured: int, default: int) -> int:
    """Return the ``configured`` limit if it is positive, or ``default`` otherwise."""
    return configured if configured > 0 else default


REQUEST_QUEUE_LIMIT: Final = 10_000

_KINDS: Final = tuple(StorageKind)
_EVER: Final = 1 << 62
_STEPS: Final = 64
"""The number of times that storage usage is measured while a store fills from empty to its limit."""


@final
@dataclass(frozen=True, slots=True)
class JetStreamBounds:
    """The server's JetStream limits, in bytes and nanoseconds.

    ``NO_LIMIT`` means that a store size is unlimited. Limits other than store sizes are 0 if they are not set.
    ``own_memory`` and ``own_storage`` hold the machine's available capacity, which is the limit if ``max_memory`` or
    ``max_storage`` is not set.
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
    """The methods that the server-wide quota calls on each account's quota."""

    def reserved_bytes(self, storage: StorageKind) -> int:
        """Return the bytes reserved by the account's streams."""

    def promised_bytes(self, storage: StorageKind) -> int:
        """Return the bytes that the account's limits allow, or 0 if the account is unlimited."""

    def used_bytes(self, storage: StorageKind) -> int:
        """Return the number of bytes that the account stores."""

    def refresh_limit_check_flag(self) -> None:
        """Recompute whether each message must be checked against the limits before it is stored."""


@final
class ServerQuota:
    """Enforces one server's JetStream limits across the quotas of all JetStream-enabled accounts."""

    def __init__(self, bounds: JetStreamBounds, disk: HeadroomDisk, *, is_placing: bool = True) -> None:
        """Create a server-wide quota that has no accounts yet.

        ``is_placing`` is False in a cluster, where free space is checked when servers are chosen for a stream.
        """
        self.bounds = bounds
        self.bounds_bytes = False
        """Whether a memory or storage limit is configured, which must be checked before each message is stored."""
        self.set_limits(bounds)
        self.disk = disk
        self._is_placing = is_placing
        self._members: list[Member] = []
        self._reserved = dict.fromkeys(_KINDS, 0)
        self._free_space: dict[StorageKind, int] = {}
        self._unmeasured = 0
        """The number of bytes that may be stored before usage is next compared with the machine's capacity."""
        self.is_bounded = True
        """Whether the last capacity check found any limit on the server's memory or storage."""

    def add_account(self, member: Member) -> None:
        """Add an account's quota to the server-wide totals."""
        self._members.append(member)

    def remove_account(self, member: Member) -> None:
        """Remove an account's quota from the server-wide totals."""
        self._members.remove(member)
        for storage in _KINDS:
            self.reserve_bytes(storage, -member.reserved_bytes(storage))

    def reserve_bytes(self, storage: StorageKind, size: int) -> None:
        """Add a stream's ``max_bytes`` to the reserved bytes. A negative ``size`` releases a reservation."""
        self._reserved[storage] += size

    def set_limits(self, bounds: JetStreamBounds) -> None:
        """Apply the server's configured limits."""
        self.bounds = bounds
        self.bounds_bytes = bounds.max_memory > NO_LIMIT or bounds.max_storage > NO_LIMIT

    def check_reservation(self, config: StreamConfig, before: StreamConfig | None) -> ApiError | None:
        """Return an error if the server does not have enough space left to reserve a stream's ``max_bytes``.

        A stream without ``max_bytes`` can be created if at least one byte is unreserved. ``before`` is the stream's
        current configuration, if the stream exists.
        """
        if self._is_placing and before is None and config.storage is StorageKind.FILE and not self.disk.has_room_for(0):
            return table.STORAGE_RESOURCES_EXCEEDED
        limit = self._reservation_limit(config.storage)
        if limit == NO_LIMIT or not self._is_placing:
            return None
        promised = self._reserved[config.storage]
        if before is not None and before.storage is config.storage:
            promised -= max(before.max_bytes, 0)
        wanted = config.max_bytes if config.max_bytes > 0 else 1
        if promised + wanted <= limit:
            return None
        return _no_room_error(config.storage)

    def check_account_growth(self, storage: StorageKind, growth: int) -> ApiError | None:
        """Return an error if a standalone server cannot promise ``growth`` more bytes to an account (CFG-JS-007)."""
        limit = self._reservation_limit(storage)
        if growth <= 0 or limit == NO_LIMIT or not self._is_placing:
            return None
        taken = max(self._reserved[storage], sum(member.promised_bytes(storage) for member in self._members))
        return None if taken + growth <= limit else _no_room_error(storage)

    def unreserved_bytes(self, promised: dict[StorageKind, int]) -> dict[StorageKind, int]:
        """Return the number of bytes of each storage type that the reservations ``promised`` leave free.

        The result is ``NO_LIMIT`` for a storage type that has no limit.
        """
        bounds = {storage: self._reservation_limit(storage) for storage in _KINDS}
        return {kind: bound if bound == NO_LIMIT else max(0, bound - promised[kind]) for kind, bound in bounds.items()}

    def is_exhausted(self, storage: StorageKind, size: int) -> bool:
        """Return whether the server already exceeds its storage limit, without counting the ``size`` new bytes.

        Storage usage is measured again only after a fraction of the limit has been consumed, so the cost per message
        does not depend on the number of streams.
        """
        limit = self.configured_limit(storage)
        if limit == NO_LIMIT:
            return self._unmeasured <= 0 and self._measure_and_check_over_capacity(storage)
        free_space = self._free_space.get(storage, -1)
        if free_space < 0:
            free_space = min(limit - self._used_bytes(storage), limit // _STEPS)
        self._free_space[storage] = free_space - size if free_space >= 0 else -1
        return free_space < 0

    def count_bytes_and_precheck(self, size: int) -> bool:
        """Count about ``size`` newly stored bytes, and return whether the limits or the disk may refuse them."""
        self._unmeasured -= size
        disk = self.disk
        if disk.accepted + size > disk.credit and not disk.has_room_for(size):
            return True
        disk.accepted += size
        return self._unmeasured < 0

    def _measure_and_check_over_capacity(self, storage: StorageKind) -> bool:
        """Return whether storage usage exceeds the machine's capacity, and decide when to measure usage again."""
        left = {kind: self._reservation_limit(kind) - self._used_bytes(kind) for kind in self._limited_storage_kinds()}
        self.is_bounded = bool(left) or self.disk.is_measured
        for member in self._members:
            member.refresh_limit_check_flag()
        self._unmeasured = min(
            [min(self._reservation_limit(kind) // _STEPS, left[kind]) for kind in left], default=_EVER
        )
        return left.get(storage, 0) < 0

    def _limited_storage_kinds(self) -> list[StorageKind]:
        return [kind for kind in _KINDS if self._reservation_limit(kind) != NO_LIMIT]

    def has_room(self, storage: StorageKind, size: int) -> bool:
        """Return whether ``size`` more bytes fit within the server's storage limit."""
        limit = self._reservation_limit(storage)
        return limit == NO_LIMIT or self._used_bytes(storage) + size <= limit

    def limit_duplicate_window(self, config: StreamConfig, asked: Nanos) -> ApiError | None:
        """Apply the server's limit on the duplicate window to a stream configuration.

        Return an error if the requested duplicate window ``asked`` exceeds the server's limit. A default duplicate
        window that exceeds the server's limit is reduced to that limit.
        """
        limit = self.bounds.duplicate_window
        if not 0 < limit < config.duplicate_window:
            return None
        if asked > limit:
            text = f"duplicates window can not be larger then server limit of {format_duration(limit)}"
            return table.STREAM_INVALID_CONFIG.filled(text)
        config.duplicate_window = limit
        return None

    def configured_limit(self, storage: StorageKind) -> int:
        """Return the configured limit of a storage type, or ``NO_LIMIT`` if none is configured."""
        return self.bounds.max_memory if storage is StorageKind.MEMORY else self.bounds.max_storage

    def _reservation_limit(self, storage: StorageKind) -> int:
        own = self.bounds.own_memory if storage is StorageKind.MEMORY else self.bounds.own_storage
        limit = self.configured_limit(storage)
        if limit == NO_LIMIT and own != NO_LIMIT and storage is StorageKind.FILE and self.disk.started_low:
            # The default limit comes from the free space at startup. It would keep refusing after space is freed.
            return max(own, (self.disk.free + self._used_bytes(storage)) // 4 * 3)
        return own if limit == NO_LIMIT else limit

    def _used_bytes(self, storage: StorageKind) -> int:
        return sum(member.used_bytes(storage) for member in self._members)


def _no_room_error(storage: StorageKind) -> ApiError:
    return table.MEMORY_RESOURCES_EXCEEDED if storage is StorageKind.MEMORY else table.STORAGE_RESOURCES_EXCEEDED
