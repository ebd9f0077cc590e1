"""The small sizes that a plan can give its servers, so that a few dozen messages reach the code of large streams.

With small sizes, index pages are evicted and reloaded, segments are created and removed, and large operations run
incrementally. No size may change any behaviour that clients can see.
"""

from collections.abc import Collection, Mapping
from typing import Final

from refjs.core.engine.turn import TurnLimits
from refjs.core.types.internal_sizes import Sizes
from sim.world.setup import ALL_SIZES, SizeGroup

_SMALL: Final[Mapping[SizeGroup, Mapping[str, int]]] = {
    SizeGroup.PAGES: {"page_rows": 8},
    SizeGroup.CACHES: {"cached_pages": 2, "cached_messages": 4, "cached_bytes": 8_000, "recent_entry_bytes": 1_000},
    SizeGroup.SEGMENTS: {
        "segment_bytes": 1_024,
        "segments_per_stream": 8,
        "segment_bytes_max": 4_096,
        "merged_bytes": 2_048,
        "always_merged_bytes": 512,
        "separated_bytes": 200,
        "segment_checkpoints": 1,
        "margin_bytes": 128 << 10,
        "reserve_bytes": 64 << 10,
        "wasted_bytes": 2_048,
        "metadata_log_bytes": 300,
        "raft_log_bytes": 64_000,
        "downloaded_bytes": 2_048,
        "timed_checkpoint_bytes": 2_000,
        "inline_snapshot_bytes": 600,
    },
    SizeGroup.BLOCKS: {
        "disk_block_bytes": 128,
        "compressed_block_bytes": 256,
        "write_bytes": 400,
        "append_bytes": 1_000,
    },
    SizeGroup.TURNS: {"backlog_bytes": 2_048},
    SizeGroup.STEPS: {"chunk": 2, "sorted_at_once": 4, "moved_messages": 3, "snapshot_steps": 2, "delivery_run": 1},
}


def build_sizes(small: Collection[SizeGroup]) -> Sizes:
    """Return the sizes in which the groups ``small`` are small, and the others have their defaults."""
    return Sizes(**{name: size for group in small for name, size in _SMALL.get(group, {}).items()})


def build_turn_limits(small: Collection[SizeGroup]) -> TurnLimits:
    """Return the limits of a turn that belong to the groups ``small``."""
    return TurnLimits(work=3, size=1_024) if SizeGroup.TURNS in small else TurnLimits()


SMALL_SIZES: Final = build_sizes(ALL_SIZES)
SHORT_TURNS: Final = build_turn_limits(ALL_SIZES)
