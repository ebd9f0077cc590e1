"""Lowers internal size thresholds, so that a few dozen messages exercise code that normally needs thousands.

With small thresholds, index pages are evicted and reloaded, segments are created and removed, and large operations run
incrementally. Lowering the internal thresholds must not change any behaviour that clients can see. The sizes of the
storage are not configurable, so this module temporarily patches the constants in the current process.
"""

from __future__ import annotations

import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from importlib import import_module
from pkgutil import walk_packages
from typing import Final

from refjs.core.engine.turn import TurnLimits
from refjs.support.core_build import COMPILED
from sim.plans.plan import BadPlanError

SMALL: Final[Mapping[str, Mapping[str, int]]] = {
    "refjs.core.stream.message_index": {"ROWS": 8, "_LOADED_MAX": 2},
    "refjs.core.stream.store": {"CACHED_MAX": 5, "CACHED_BYTES_MAX": 8_000},
    "refjs.core.stream.paging": {"_KEPT": 2, "_SPILLED_PER_STEP": 2},
    "refjs.core.stream.compaction": {"_PAGE_COST": 1},
    "refjs.core.stream.gaps": {"LONG_GAP": 8, "_PRUNE_MIN": 2},
    "refjs.core.stream.incremental_state": {"_FREED_AT_ONCE": 4},
    "refjs.core.stream.encoded_ids": {"_BLOCK": 3},
    "refjs.core.storage.segments": {"_COMPRESSED_MIN": 1},
    "refjs.core.storage.compressed_disk": {"_BLOCK": 256, "_STEP": 600, "_CACHED_MAX": 1},
    "refjs.core.storage.log_segments": {"_CACHED_MAX": 1},
    "refjs.core.replica.locations": {"_ROW_MAX": 400},
    "refjs.core.storage.read_cache": {"_WINDOWS_MAX": 2, "_NEAR": 128, "_AHEAD": 512},
    "refjs.core.raft.durable_state": {"_HARD_STATES_MAX": 128},
    "refjs.core.replica.stream_log": {
        "SEGMENT_MIN": 1_024,
        "_CHECKPOINTS": 1,
        "_PAGES": 1,
        "_MOVED_MIN": 2,
        "_MOVED_MAX": 3,
    },
    "refjs.core.cluster.groups.group_bodies": {
        "_APART_MIN": 600,
        "_GATHERED_MAX": 256,
        "_PAGES": 1,
        "_MOVED": 2,
        "_PARTS_MAX": 2,
        "WASTE_MAX": 2_048,
    },
    "refjs.core.jetstream.streams.held_publishes": {"_HELD_MAX": 4},
    "refjs.core.stream.search": {"_NEAR": 1},
    "refjs.core.stream.counter": {"_DIGITS_AT_ONCE": 4},
    "refjs.core.storage.log": {"_LONG": 300},
    "refjs.core.consumer.request_queue": {"_LEFT_MAX": 2},
    "refjs.core.jetstream.consumers.delivery_order": {"RUN_MIN": 1},
    "refjs.core.jetstream.backups.backup_content": {"_PIECE": 256, "_PART": 512},
    "refjs.core.types.steps": {"CHUNK": 2, "_RUN": 4, "_SAMPLED": 2},
}
"""The replacement value of each constant, keyed by module and constant name."""
_turn_limits: Final = [TurnLimits()]
_PACKAGES: Final = (
    "refjs.core.stream",
    "refjs.core.consumer",
    "refjs.core.replica",
    "refjs.core.jetstream",
    "refjs.core.cluster",
)


def get_turn_limits() -> TurnLimits:
    """Return the limits of a turn for a server that starts now, which are small inside ``small_sizes``."""
    return _turn_limits[-1]


@contextmanager
def small_sizes(sizes: Mapping[str, Mapping[str, int]] = SMALL) -> Iterator[None]:
    """Temporarily shrink the core's thresholds. Raise ``BadPlanError`` if the core is compiled."""
    if COMPILED:
        raise BadPlanError("small sizes require the uncompiled core: install refjs with REFJS_CORE=python")
    for package in _PACKAGES:  # import first, or a later import would keep a patched value forever
        for each in walk_packages(import_module(package).__path__, f"{package}."):
            import_module(each.name)
    positions = [
        (space, name, space[name], small)
        for module, constants in sizes.items()
        for name, small in constants.items()
        for space in _find_module_globals(module, name)
    ]
    for space, name, _, small in positions:
        space[name] = small
    _turn_limits.append(TurnLimits(work=3, size=1_024))
    try:
        yield
    finally:
        _turn_limits.pop()
        for space, name, usual, _ in positions:
            space[name] = usual


def _find_module_globals(module: str, name: str) -> list[dict[str, object]]:
    """Return the globals of the module that defines a constant, and of every module that imported it."""
    own = vars(import_module(module))
    if name.startswith("_"):
        return [own]
    loaded = [vars(each) for called, each in list(sys.modules.items()) if called.startswith("refjs.")]
    return [space for space in loaded if space.get(name) is own[name]]
