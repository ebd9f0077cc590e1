"""Per-account JetStream limits on bytes, streams and consumers (CFG-JS-003, PRO-AUT-010).

A stream reserves ``max_bytes`` bytes of its account's quota. Stored bytes are counted separately from reserved bytes.
The leader checks the limits before it proposes a change, so a concurrent request cannot invalidate a request that was
already accepted.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Final, final

from refjs.core.account.account import Account
from refjs.core.account.config import NO_LIMIT, JetStreamLimits
from refjs.core.engine.server_quota import ServerQuota
from refjs.core.errors import table
from refjs.core.errors.table import ApiError
from refjs.core.jetstream.stream_totals import Reservations, StoredBytes
from refjs.core.types.config import ConsumerConfig, StorageKind, StreamConfig

if TYPE_CHECKING:
    from refjs.core.stream.stream import Stream
    from refjs.core.types.records import AccountLimitsInfo

_OVERHEAD_MAX: Final = 256
"""An upper bound on the bytes that a message uses in addition to its body, unless its subject is unusually long."""
UNLIMITED: Final = JetStreamLimits()
_NO_TIER: Final = JetStreamLimits(0, 0, 0, 0, 0, 0, 0)
"""The limits for a stream in an account that has tiered limits but no tier for the stream's replica count."""


@final
class AccountQuota:
    """The JetStream limits of one account, combined with the server-wide limits.

    ``hosted`` returns the local replica of one of the account's streams, or None if this server has no replica or is
    still restoring it. The storage used by an unfinished restore is counted separately.
    """

    def __init__(self, account: Account, hosted: Callable[[str], Stream | None], server: ServerQuota) -> None:
        self._account = account
        self._hosted = hosted
        self._server = server
        self.assigned = Reservations()
        """The account's streams. Change them only through ``register_stream`` and ``remove``."""
        self.proposed = Reservations()
        """The new streams that this server has proposed but that are not committed yet."""
        self._stored = StoredBytes(self.assigned.configs, hosted)
        self.limits = account.config.jetstream or UNLIMITED
        """The limits in force. They differ from the account's configuration if ``adopt_limits`` has refused it."""
        self._tiers = dict(account.config.jetstream_tiers)
        self.limits_bytes = False
        """Whether the account has a limit on the bytes that it stores."""
        self.bounds_bytes = False
        """Whether a byte limit must be checked before each message is stored."""
        self.is_watched = True
        """Whether any storage limit applies, in which case each publish calls ``count_bytes_and_precheck``."""
        self.refresh_limit_check_flag()

    @property
    def _default_tier_limits(self) -> JetStreamLimits:
        """The account's limits, or the limits of the R1 tier if the account has tiered limits."""
        return self._limits_for_replica_count(1)

    def _limits_for_replica_count(self, replicas: int) -> JetStreamLimits:
        """Return the limits for streams with the given replica count."""
        if self._tiers:
            return self._tiers.get(tier_name(replicas), _NO_TIER)
        return self.limits

    def adopt_limits(self) -> ApiError | None:
        """Put the account's configured limits in force, unless the server has no room for the increase (CFG-JS-007)."""
        limits, tiers = self._account.config.jetstream or UNLIMITED, dict(self._account.config.jetstream_tiers)
        for storage in (StorageKind.MEMORY, StorageKind.FILE):
            growth = _sum_byte_limits(limits, tiers, storage) - self.promised_bytes(storage)
            if refused := self._server.check_account_growth(storage, growth):
                return refused
        self.limits, self._tiers = limits, tiers
        self.refresh_limit_check_flag()
        return None

    def refresh_limit_check_flag(self) -> None:
        """Recompute whether each message must be checked against the limits before it is stored."""
        was_limited, self.limits_bytes = (
            self.limits_bytes,
            any(
                max(each.max_memory, each.max_storage) > NO_LIMIT
                for each in self._tiers.values() or [self._default_tier_limits]
            ),
        )
        if self.limits_bytes and not was_limited:  # Changes are not tracked without a limit.
            self._stored = StoredBytes(self.assigned.configs, self._hosted)
        lacks_tier = any(not self.has_limits_for_replica_count(each) for each in self.assigned.configs.values())
        self.bounds_bytes = self.limits_bytes or self._server.bounds_bytes or lacks_tier
        self.is_watched = self.bounds_bytes or self._server.is_bounded

    # -- streams --------------------------------------------------------------------------------------------------

    def register_stream(self, config: StreamConfig) -> None:
        """Count a new or updated stream."""
        self._release_reservation(config.name)
        self.assigned.set_stream(config)
        self._server.reserve_bytes(config.storage, max(config.max_bytes, 0))
        if not self.has_limits_for_replica_count(config):  # Such a stream must refuse every message.
            self.bounds_bytes = self.is_watched = True

    def remove(self, name: str) -> None:
        """Stop counting a deleted stream."""
        self._release_reservation(name)
        self.assigned.remove_stream(name)

    def _release_reservation(self, name: str) -> None:
        known = self.assigned.configs.get(name)
        if known is not None:
            self._server.reserve_bytes(known.storage, -max(known.max_bytes, 0))
        self.mark_usage_stale(name)

    def mark_usage_stale(self, name: str) -> None:
        """Record that a stream's size or its local replica may change before the next limit check."""
        if self.limits_bytes:
            self._stored.changed[name] = None

    def recount_stream(self, name: str) -> None:
        """Count the size that other servers now report for a stream, so that no publish has to count many."""
        if self.limits_bytes:
            self._stored.changed[name] = None
            self._stored.refresh_totals(self._account.remote.stream_bytes)

    def check_new_stream(self, config: StreamConfig, *, with_proposed: bool = False) -> ApiError | None:
        """Return an error if the account's limits do not allow a new stream.

        The account's limits are checked even if a stream with the requested name already exists. If ``with_proposed``
        is set, the proposed streams count toward the limits too.
        """
        return self.precheck_new_stream(config, with_proposed=with_proposed) or self.check_max_bytes(config)

    def precheck_new_stream(
        self, config: StreamConfig, *, with_proposed: bool = False, with_reservation: bool = True
    ) -> ApiError | None:
        """Make those checks of ``check_new_stream`` that precede the validation of the configuration (CFG-JS-003)."""
        if self._tiers and tier_name(config.num_replicas) not in self._tiers:
            return table.NO_LIMITS
        limits = self._limits_for_replica_count(config.num_replicas)
        if self._is_filled_by_others(config, [self.assigned, self.proposed] if with_proposed else [self.assigned]):
            return table.MAXIMUM_STREAMS_LIMIT
        refused = self._check_max_consumers(config)
        if refused is None and with_reservation and not (limits.max_bytes_required and config.max_bytes <= 0):
            return self.check_reservation(config, with_proposed=with_proposed)
        return refused

    def _is_filled_by_others(self, config: StreamConfig, sets: list[Reservations]) -> bool:
        """Return whether the other streams in ``sets`` have reached the ``max_streams`` that applies to ``config``."""
        count = sum(each.counts.get(config.num_replicas, 0) if self._tiers else len(each.configs) for each in sets)
        same = [each.configs[config.name] for each in sets if config.name in each.configs]
        count -= sum([not self._tiers or each.num_replicas == config.num_replicas for each in same])
        return 0 < self._limits_for_replica_count(config.num_replicas).max_streams <= count

    def has_limits_for_replica_count(self, config: StreamConfig) -> bool:
        """Return whether the account has limits for a stream's replica count. With tiers, it may have none."""
        return not self._tiers or tier_name(config.num_replicas) in self._tiers

    def check_tier_change(self, config: StreamConfig) -> ApiError | None:
        """Return an error if a stream would be scaled into a missing tier, or up into a full one (CLU-CHG-008)."""
        added = config.num_replicas - self.assigned.configs[config.name].num_replicas
        if added and not self.has_limits_for_replica_count(config):
            return table.NO_LIMITS
        return table.MAXIMUM_STREAMS_LIMIT if added > 0 and self._is_filled_by_others(config, [self.assigned]) else None

    def check_stream(self, config: StreamConfig) -> ApiError | None:
        """Return an error if a stream configuration violates one of the account's per-stream limits."""
        return self.check_max_bytes(config) or self._check_max_consumers(config)

    def check_max_bytes(self, config: StreamConfig) -> ApiError | None:
        """Return an error if the account requires ``max_bytes``, or allows only a smaller value."""
        limits = self._limits_for_replica_count(config.num_replicas)
        in_memory = config.storage is StorageKind.MEMORY
        largest = limits.memory_max_stream_bytes if in_memory else limits.storage_max_stream_bytes
        if limits.max_bytes_required and config.max_bytes <= 0:
            return table.STREAM_MAX_BYTES_REQUIRED
        if 0 < largest < config.max_bytes:
            return table.STREAM_MAX_STREAM_BYTES_EXCEEDED
        return None

    def _check_max_consumers(self, config: StreamConfig) -> ApiError | None:
        if 0 < self._limits_for_replica_count(config.num_replicas).max_consumers < config.max_consumers:
            return table.MAXIMUM_CONSUMERS_LIMIT
        return None

    def check_window(self, config: StreamConfig, asked: StreamConfig) -> ApiError | None:
        """Cap the duplicate window at the server's limit, or return an error if the requested window is longer."""
        return self._server.limit_duplicate_window(config, asked.duplicate_window)

    def check_reservation(self, config: StreamConfig, *, with_proposed: bool = False) -> ApiError | None:
        """Return an error if the account or the server has too little free space to reserve a stream's ``max_bytes``.

        A stream without a ``max_bytes`` limit needs one free byte.
        """
        limit = _byte_limit(self._limits_for_replica_count(config.num_replicas), config.storage)
        sets = [self.assigned, self.proposed] if with_proposed else [self.assigned]
        reserved = sum(
            self._bytes_toward_limit(each.reserved.bytes_by_replica_count(config.storage, config.name), config)
            for each in sets
        )
        wanted = config.max_bytes * self._replicas_toward_limit(config) if config.max_bytes > 0 else 1
        if limit <= NO_LIMIT or reserved + wanted <= limit:
            return self._server.check_reservation(config, self.assigned.configs.get(config.name))
        in_memory = config.storage is StorageKind.MEMORY
        return table.MEMORY_RESOURCES_EXCEEDED if in_memory else table.STORAGE_RESOURCES_EXCEEDED

    def _replicas_toward_limit(self, config: StreamConfig) -> int:
        """Return how many replicas of a stream count toward the account's limit. With tiered limits, only one does."""
        return 1 if self._tiers else max(config.num_replicas, 1)

    def _bytes_toward_limit(self, sizes: dict[int, int], config: StreamConfig) -> int:
        """Return the bytes that count toward the limit for ``config``. ``sizes`` holds bytes by replica count."""
        if self._tiers:
            return sizes.get(config.num_replicas, 0)
        return sum(size * max(replicas, 1) for replicas, size in sizes.items())

    # -- usage for server-wide limits -------------------------------------------------------------------------------

    def reserved_bytes(self, storage: StorageKind) -> int:
        """Return the number of bytes that the account's streams reserve."""
        return self.assigned.reserved.total_for_storage_type(storage)

    def promised_bytes(self, storage: StorageKind) -> int:
        """Return the number of bytes that the account's limits allow, or 0 if the account is unlimited."""
        return _sum_byte_limits(self.limits, self._tiers, storage)

    def used_bytes(self, storage: StorageKind) -> int:
        """Return the number of bytes that the account stores on this server in the given storage type."""
        streams = [self._hosted(name) for name in self.assigned.configs]
        return sum(each.store.bytes for each in streams if each is not None and each.store.storage is storage)

    # -- messages -------------------------------------------------------------------------------------------------

    def would_exceed_limit(self, config: StreamConfig, size: int) -> bool:
        """Return whether storing ``size`` more bytes in a stream would exceed the account's limit (STR-ACC-002).

        A stream that this server does not host counts with the size that its servers last reported (CLU-ACC-003).
        """
        limit = _byte_limit(self._limits_for_replica_count(config.num_replicas), config.storage)
        if limit <= NO_LIMIT:
            return False
        if not self.limits_bytes:  # The account has no tier for this stream, so it may store nothing.
            return size > 0
        stored = self._stored.refresh_totals(self._account.remote.stream_bytes).bytes_by_replica_count(config.storage)
        return self._bytes_toward_limit(stored, config) + size * self._replicas_toward_limit(config) > limit

    def count_bytes_and_precheck(self, size: int) -> bool:
        """Return whether the storage limits must be checked before storing a message body of ``size`` bytes."""
        return self._server.count_bytes_and_precheck(size + _OVERHEAD_MAX) or self.bounds_bytes

    def has_room(self, config: StreamConfig, size: int) -> bool:
        """Return whether ``size`` more bytes fit within both the account's limit and the server's limit."""
        return not self.would_exceed_limit(config, size) and self._server.has_room(config.storage, size)

    def is_server_exhausted(self, storage: StorageKind, size: int) -> bool:
        """Return whether the server's storage limit is already exceeded when a message of ``size`` bytes arrives."""
        return self._server.is_exhausted(storage, size)

    # -- consumers ------------------------------------------------------------------------------------------------

    def find_consumer_limits(self, stream: StreamConfig, consumer: ConsumerConfig, default: int) -> tuple[int, int]:
        """Return how many consumers a stream may have in all, and how many in the tier of ``consumer`` (CLU-ACC-004).

        0 means no limit. ``default`` applies if neither the stream nor the account sets a limit.
        """
        of_tier = max(self._limits_for_replica_count(_count_replicas(stream, consumer)).max_consumers, 0)
        return stream.max_consumers if stream.max_consumers > 0 else 0 if of_tier else default, of_tier

    def is_same_tier(self, stream: StreamConfig, one: ConsumerConfig, other: ConsumerConfig) -> bool:
        """Return whether two consumers of a stream count toward the same limit of the account."""
        return not self._tiers or _count_replicas(stream, one) == _count_replicas(stream, other)

    def check_consumer_tier(self, stream: StreamConfig, consumer: ConsumerConfig) -> ApiError | None:
        """Return an error if the account has tiers, but none for the consumer's replica count."""
        is_missing = len(self._tiers) > 0 and tier_name(_count_replicas(stream, consumer)) not in self._tiers
        return table.NO_LIMITS if is_missing else None

    def find_ack_pending_max(self, stream: StreamConfig, consumer: ConsumerConfig) -> int:
        """Return the maximum number of unacknowledged messages for a consumer, or 0 if the number is unlimited."""
        limits = self._limits_for_replica_count(_count_replicas(stream, consumer))
        bounds = [most for most in (limits.max_ack_pending, self._server.bounds.max_ack_pending) if most > 0]
        return min(bounds, default=0)

    @property
    def request_batch_max(self) -> int:
        """The maximum batch size of a pull request, or 0 if the batch size is unlimited."""
        return max(self._server.bounds.max_request_batch, 0)

    # -- queries --------------------------------------------------------------------------------------------------

    def check_invariants(self) -> None:
        """Assert that the running total of stored bytes equals a fresh count."""
        if self.limits_bytes:
            reported = self._account.remote.stream_bytes
            kept, fresh = (
                self._stored.refresh_totals(reported),
                StoredBytes(self.assigned.configs, self._hosted).refresh_totals(reported),
            )
            assert all(
                kept.bytes_by_replica_count(storage) == fresh.bytes_by_replica_count(storage) for storage in StorageKind
            )

    def limits_info(self) -> AccountLimitsInfo:
        """Return the account's limits for the ``$JS.API.INFO`` response (STR-API-020)."""
        return _build_account_limits_info(_NO_TIER if self._tiers else self._default_tier_limits)

    def limits_info_by_tier(self) -> dict[str, AccountLimitsInfo]:
        """Return the limits of each tier, sorted by tier name, or an empty dict if the account has no tiers."""
        return {name: _build_account_limits_info(self._tiers[name]) for name in sorted(self._tiers)}


def tier_name(replicas: int) -> str:
    """Return the name of the limits tier for a replica count, such as ``R3``."""
    return f"R{replicas}"


def _count_replicas(stream: StreamConfig, consumer: ConsumerConfig) -> int:
    """Return the replica count that selects a consumer's tier."""
    from refjs.core.consumer.config import replica_count  # noqa: PLC0415 - loaded with the first consumer

    return replica_count(consumer, stream)


def _byte_limit(limits: JetStreamLimits, storage: StorageKind) -> int:
    return limits.max_memory if storage is StorageKind.MEMORY else limits.max_storage


def _sum_byte_limits(limits: JetStreamLimits, tiers: dict[str, JetStreamLimits], storage: StorageKind) -> int:
    return sum(max(_byte_limit(each, storage), 0) for each in tiers.values() or [limits])


def _build_account_limits_info(limits: JetStreamLimits) -> AccountLimitsInfo:
    from refjs.core.types.records import AccountLimitsInfo  # noqa: PLC0415 - loaded on first use

    return AccountLimitsInfo(
        limits.max_memory,
        limits.max_storage,
        limits.max_streams,
        limits.max_consumers,
        limits.max_ack_pending,
        limits.memory_max_stream_bytes,
        limits.storage_max_stream_bytes,
        limits.max_bytes_required,
    )
