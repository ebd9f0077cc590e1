"""Running totals over an account's streams, which keep the cost of a limit check independent of the number of streams.

``account_quota`` states the rules. This module only adds up their inputs.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, final

from refjs.core.types.config import StorageKind, StreamConfig

if TYPE_CHECKING:
    from refjs.core.stream.stream import Stream


@final
class ByteTotals:
    """A number of bytes for each stream, summed by storage type and replica count."""

    def __init__(self) -> None:
        self._streams: dict[str, tuple[StorageKind, int, int]] = {}
        self._sums: dict[tuple[StorageKind, int], int] = {}

    def set_stream_bytes(self, name: str, config: StreamConfig, size: int) -> None:
        """Set the bytes of a stream."""
        self.remove_stream(name)
        if size:
            key = config.storage, config.num_replicas
            self._streams[name] = config.storage, config.num_replicas, size
            self._sums[key] = self._sums.get(key, 0) + size

    def remove_stream(self, name: str) -> None:
        """Stop counting a stream."""
        known = self._streams.pop(name, None)
        if known is not None:
            self._sums[known[0], known[1]] -= known[2]

    def bytes_by_replica_count(self, storage: StorageKind, without: str = "") -> dict[int, int]:
        """Return the bytes of one storage type for each replica count, leaving out the stream ``without``."""
        sums = {key[1]: size for key, size in self._sums.items() if key[0] is storage}
        known = self._streams.get(without)
        if known is not None and known[0] is storage:
            sums[known[1]] -= known[2]
        return {replicas: size for replicas, size in sums.items() if size}

    def total_for_storage_type(self, storage: StorageKind) -> int:
        """Return the bytes of one storage type, counting each stream once."""
        return sum(self.bytes_by_replica_count(storage).values())


@final
class Reservations:
    """A set of stream configurations, with the number of streams and the bytes that their ``max_bytes`` reserve."""

    def __init__(self) -> None:
        self.configs: dict[str, StreamConfig] = {}
        """The configurations by stream name. Change them only through ``set_stream_bytes`` and ``remove_stream``."""
        self.counts: dict[int, int] = {}
        """The number of streams for each replica count."""
        self.reserved = ByteTotals()

    def set_stream(self, config: StreamConfig) -> None:
        """Add a stream or replace its configuration."""
        self._adjust_stream_count(self.configs.get(config.name), -1)
        self._adjust_stream_count(config, 1)
        self.configs[config.name] = config
        self.reserved.set_stream_bytes(config.name, config, max(config.max_bytes, 0))

    def remove_stream(self, name: str) -> None:
        """Remove a stream if it is in the set."""
        self._adjust_stream_count(self.configs.pop(name, None), -1)
        self.reserved.remove_stream(name)

    def clear(self) -> None:
        """Remove all streams."""
        for name in list(self.configs):
            self.remove_stream(name)

    def _adjust_stream_count(self, config: StreamConfig | None, delta: int) -> None:
        if config is not None:
            self.counts[config.num_replicas] = self.counts.get(config.num_replicas, 0) + delta


@final
class StoredBytes:
    """The bytes that an account's streams hold in the whole cluster. Only changed streams are measured again.

    ``hosted`` returns the local replica of a stream, or None if there is none or it is still being restored.
    """

    def __init__(self, configs: dict[str, StreamConfig], hosted: Callable[[str], Stream | None]) -> None:
        self.changed: dict[str, None] = dict.fromkeys(configs)
        """The names of the streams whose size, configuration or location may have changed."""
        self._configs = configs
        self._hosted = hosted
        self._totals = ByteTotals()

    def refresh_totals(self, reported: dict[str, int]) -> ByteTotals:
        """Return the current totals. ``reported`` holds the sizes that other servers have reported."""
        changed, self.changed = self.changed, {}
        for name in changed:
            stream = self._hosted(name)
            if stream is not None:
                self._totals.set_stream_bytes(name, stream.config, stream.store.bytes)
            elif name in self._configs:
                self._totals.set_stream_bytes(name, self._configs[name], reported.get(name, 0))
            else:
                self._totals.remove_stream(name)
        return self._totals
