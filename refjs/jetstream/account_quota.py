"""What JetStream of one account may take: bytes, streams, consumers (CFG-JS-003, PRO-AUT-010).

Bytes that a stream's ``max_bytes`` promises are reserved for it; what is stored is counted besides.  Asked by the
leader before something is proposed: what was promised to one is not taken back because another came at the same time.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Final, final

from refjs.account.account import Account
from refjs.account.config import NO_LIMIT, JetStreamLimits
from refjs.engine.server_quota import ServerQuota
from refjs.errors import table
from refjs.errors.table import ApiError
from refjs.types.config import StorageKind, StreamConfig

if TYPE_CHECKING:
    from refjs.stream.stream import Stream
    from refjs.types.records import AccountLimitsInfo

_OVERHEAD_MAX: Final = 256
"""What a message takes besides its body, but for extraordinary subjects."""
UNLIMITED: Final = JetStreamLimits()
_NO_TIER: Final = JetStreamLimits(0, 0, 0, 0, 0, 0, 0)
"""Of streams with a number of replicas for which no tier is claimed."""


@final
class AccountQuota:
    """The limits of one account within those of the ``server``; of its streams, some are ``kept`` here."""

    def __init__(
        self,
        account: Account,
        kept: Callable[[], Iterable[Stream]],
        configs: dict[str, StreamConfig],
        server: ServerQuota,
    ) -> None:
        self._account = account
        self._kept = kept
        self._configs = configs
        self._server = server
        self.bounds_bytes = False
        """Whether there is anything to ask before each message is stored."""
        self.is_watched = True
        """Whether ``is_due`` has to be asked at all."""
        self.refresh()

    @property
    def _limits(self) -> JetStreamLimits:
        """The limits of the account; where they are told by tier, those of streams with one replica."""
        return self._limits_of(1)

    def _limits_of(self, replicas: int) -> JetStreamLimits:
        """Return the limits for streams with so many replicas."""
        if self._tiers:
            return self._tiers.get(tier_name(replicas), _NO_TIER)
        limits = self._account.config.jetstream
        return UNLIMITED if limits is None else limits

    def refresh(self) -> None:
        """Follow the account's configuration."""
        self._tiers = dict(self._account.config.jetstream_tiers)
        bounded = any(
            max(each.max_memory, each.max_storage) > NO_LIMIT for each in self._tiers.values() or [self._limits]
        )
        self.bounds_bytes = bounded or self._server.bounds_bytes
        self.is_watched = self.bounds_bytes or self._server.is_bounded

    # -- streams --------------------------------------------------------------------------------------------------

    def check_new(self, config: StreamConfig, streams: dict[str, StreamConfig]) -> ApiError | None:
        """Return why a stream of ``config`` may not be created beside ``streams`` (also where its name is taken)."""
        if self._tiers and tier_name(config.num_replicas) not in self._tiers:
            return table.NO_LIMITS
        limits = self._limits_of(config.num_replicas)
        if config.name not in streams and NO_LIMIT < limits.max_streams <= len(self._of_tier(config, streams)):
            return table.MAXIMUM_STREAMS_LIMIT
        return self.check_reserved(config, streams) or self.check_stream(config)

    def check_stream(self, config: StreamConfig) -> ApiError | None:
        """Return why no stream may be as ``config`` says, whatever there is besides."""
        limits = self._limits_of(config.num_replicas)
        in_memory = config.storage is StorageKind.MEMORY
        largest = limits.memory_max_stream_bytes if in_memory else limits.storage_max_stream_bytes
        if limits.max_bytes_required and config.max_bytes <= 0:
            return table.STREAM_MAX_BYTES_REQUIRED
        if 0 < largest < config.max_bytes:
            return table.STREAM_MAX_STREAM_BYTES_EXCEEDED
        if 0 < limits.max_consumers < config.max_consumers:
            return table.MAXIMUM_CONSUMERS_LIMIT
        return None

    def check_window(self, config: StreamConfig, asked: StreamConfig) -> ApiError | None:
        """Bound the duplicate window of ``config`` as the server says; return why the ``asked`` one is too long."""
        return self._server.check_window(config, asked.duplicate_window)

    def check_reserved(self, config: StreamConfig, streams: dict[str, StreamConfig]) -> ApiError | None:
        """Return why the bytes that ``config`` asks for are not to be had; without ``max_bytes`` that is one."""
        limit = _bytes(self._limits_of(config.num_replicas), config.storage)
        peers = self._of_tier(config, streams)
        others = [each for name, each in peers.items() if name != config.name and each.storage is config.storage]
        reserved = sum(max(each.max_bytes, 0) for each in others)
        wanted = config.max_bytes if config.max_bytes > 0 else 1
        if limit == NO_LIMIT or reserved + wanted <= limit:
            return self._server.check_reserved(self, config)
        in_memory = config.storage is StorageKind.MEMORY
        return table.MEMORY_RESOURCES_EXCEEDED if in_memory else table.STORAGE_RESOURCES_EXCEEDED

    def _of_tier(self, config: StreamConfig, streams: dict[str, StreamConfig]) -> dict[str, StreamConfig]:
        """Return those of ``streams`` that share their limits with one of ``config``."""
        if not self._tiers:
            return streams
        return {name: each for name, each in streams.items() if each.num_replicas == config.num_replicas}

    # -- what the server asks ---------------------------------------------------------------------------------------

    def reserved(self, storage: StorageKind, without: str) -> int:
        """Return what is promised to streams other than ``without``."""
        others = [each for name, each in self._configs.items() if name != without and each.storage is storage]
        return sum(max(each.max_bytes, 0) for each in others)

    def used(self, storage: StorageKind) -> int:
        """Return how many bytes are stored."""
        return sum(stream.store.bytes for stream in self._kept() if stream.store.storage is storage)

    # -- messages -------------------------------------------------------------------------------------------------

    def exceeded_by(self, config: StreamConfig, size: int) -> bool:
        """Tell whether ``size`` bytes more in a stream of ``config`` are more than the account may keep (STR-ACC-002).

        Each replica counts, but in a tier, whose limit is for one of them.
        """
        limit = _bytes(self._limits_of(config.num_replicas), config.storage)
        if limit == NO_LIMIT:
            return False
        alike = [stream for stream in self._kept() if stream.store.storage is config.storage]
        if self._tiers:
            used = size + sum(each.store.bytes for each in alike if each.config.num_replicas == config.num_replicas)
        else:
            used = size * config.num_replicas + sum(each.store.bytes * each.config.num_replicas for each in alike)
        return used > limit

    def is_due(self, size: int) -> bool:
        """Tell whether there is anything to ask before a message with a body of ``size`` bytes is stored."""
        return self._server.is_due(size + _OVERHEAD_MAX) or self.bounds_bytes

    def has_room(self, config: StreamConfig, size: int) -> bool:
        """Tell whether ``size`` bytes more are no more than account and server may keep."""
        return not self.exceeded_by(config, size) and self._server.has_room(config.storage, size)

    def exhausts_server(self, storage: StorageKind, size: int) -> bool:
        """Tell whether all accounts together store more than they may, before a message of ``size`` bytes."""
        return self._server.is_exhausted(storage, size)

    # -- consumers ------------------------------------------------------------------------------------------------

    def consumers_max(self, stream: StreamConfig, default: int) -> int:
        """Return how many consumers a stream may have; 0 for any number."""
        bounds = [
            limit for limit in (stream.max_consumers, self._limits_of(stream.num_replicas).max_consumers) if limit > 0
        ]
        return min(bounds, default=default)

    @property
    def ack_pending_max(self) -> int:
        """How many messages of one consumer may wait for their acknowledgement; 0 or less for any number."""
        bounds = [most for most in (self._limits.max_ack_pending, self._server.bounds.max_ack_pending) if most > 0]
        return min(bounds, default=0)

    @property
    def request_batch_max(self) -> int:
        """How many messages one request may ask for; 0 for any number."""
        return self._server.bounds.max_request_batch

    # -- looking --------------------------------------------------------------------------------------------------

    def shown(self) -> AccountLimitsInfo:
        """Return the limits as ``$JS.API.INFO`` shows them (STR-API-020)."""
        return _shown(_NO_TIER if self._tiers else self._limits)

    def shown_tiers(self) -> dict[str, AccountLimitsInfo]:
        """Return the limits by tier, in order of their names; none where there are no tiers."""
        return {name: _shown(self._tiers[name]) for name in sorted(self._tiers)}


def tier_name(replicas: int) -> str:
    """Return how the limits of streams with so many replicas are called."""
    return f"R{replicas}"


def _bytes(limits: JetStreamLimits, storage: StorageKind) -> int:
    return limits.max_memory if storage is StorageKind.MEMORY else limits.max_storage


def _shown(limits: JetStreamLimits) -> AccountLimitsInfo:
    from refjs.types.records import AccountLimitsInfo  # noqa: PLC0415 - there once the API answers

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
