"""Plays an operation on a state of one size and on a state of ten times that size, and compares the costs.

The limits of a turn and the sizes of pages are shrunk, so that the smaller state already fills a turn. The judge sees
the lines of Python that run and the memory that is allocated. It does not see the work inside one call of a built-in
function, such as a copy of a list, unless that call allocates more than ``_TABLE_ENTRY`` bytes per item.
"""

from __future__ import annotations

import multiprocessing
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import product
from typing import Final

from refjs.core.engine.turn import TurnLimits
from refjs.core.types.units import MILLISECOND
from sim.deployments.small_sizes import small_sizes
from tests.growth.operations import OPERATIONS
from tests.growth.servers import Cost
from tests.growth.states import BODY_SIZE, DIRECTIONS, Setup, State

SIZE: Final = 300
FACTOR: Final = 10
LIMITS: Final = TurnLimits(work=8, size=2 * BODY_SIZE)
_SIZES: Final = {
    "refjs.core.stream.message_index": {"ROWS": 64, "_LOADED_MAX": 4, "_SEPARATED_MAX": 512},
    "refjs.core.stream.store": {"CACHED_MAX": 64, "CACHED_BYTES_MAX": 2 * BODY_SIZE},
    "refjs.core.stream.paging": {"_KEPT": 48, "_SPILLED_PER_STEP": 16},
    "refjs.core.stream.incremental_state": {"_FREED_AT_ONCE": 64},
    "refjs.core.stream.compaction": {"_PAGE_COST": 1, "CHUNK": 16},
    "refjs.core.stream.encoded_ids": {"_BLOCK": 32},
    "refjs.core.types.steps": {"_RUN": 64, "_SAMPLED": 8},
    "refjs.core.storage.read_cache": {"_WINDOWS_MAX": 2, "_NEAR": 1024, "_AHEAD": 4096},
    "refjs.core.replica.stream_log": {
        "SEGMENT_MIN": 32 << 10,
        "_PAGES": 1,
        "_MOVED_MIN": 8,
        "_MOVED_MAX": 16,
        "_DELETED_MAX": 4,
    },
    "refjs.core.storage.segment_usage": {"_SEGMENTS": 8, "_SIZE_MAX": 128 << 10},
    "refjs.core.cluster.groups.group": {"_LARGE_INDEX": 8 << 10, "_BACKLOG_FULL": 256 << 10, "_JOURNAL_MAX": 32},
    "refjs.core.cluster.groups.logs": {"_READY_BYTES": 16 << 10},
    "refjs.core.replica.erasure": {"_PIECE": 1024},
    "refjs.core.cluster.groups.group_bodies": {"_PAGES": 1, "_MOVED": 16, "_GATHERED_MAX": 64 << 10},
    "refjs.core.jetstream.api.paging": {"NAMES_PAGE": 16, "LIST_PAGE": 8},
}
"""The sizes of the storage and of the API's pages, which must be well below ``SIZE``."""
_COMPACT_ENTRIES: Final = 16
_NOISE: Final = 1.5
"""The factor by which two costs may differ, because the turns of the two runs do not contain the same chores."""
_TABLE_ENTRY: Final = 100
"""The bytes per item with which a hash table is enlarged, or a checkpoint is joined and checksummed."""
_COPIES: Final = 6
"""How often a message for a client is copied while it is encoded and framed."""
_AFTERMATH: Final = 20 * MILLISECOND
"""The time after an operation in which the followers and the chores that it has left must be quick too."""
_LONGEST: Final = "the longest turn grew"


@dataclass(frozen=True)
class Case:
    """An operation and the state that it meets."""

    setup: Setup
    operation: str

    def __str__(self) -> str:
        setup = self.setup
        return f"{self.operation} | {setup.direction} | R{setup.replicas} {setup.storage} {setup.retention}"


def list_cases() -> list[Case]:
    """Return every case. Cases with the same setup are adjacent."""
    setups = [Setup(*each) for each in product(DIRECTIONS, (1, 3), ("file", "memory"), ("limits", "interest"))]
    return [
        Case(setup, name)
        for setup in setups
        for name, operation in OPERATIONS.items()
        if (setup.replicas > 1 or not (operation.needs_cluster or setup.direction == "tail"))
        and (setup.retention == "limits" or not operation.needs_limits)
    ]


def judge_cases(setup: Setup, operations: Sequence[str], size: int = SIZE) -> Iterator[tuple[Case, list[str]]]:
    """Yield each case with the descriptions of what has grown."""
    with small_sizes(_SIZES):
        _states[:] = [State(setup, each, LIMITS, _COMPACT_ENTRIES) for each in (size, FACTOR * size)]
        # Each operation runs in a forked process, which gives it a copy of the state.
        with multiprocessing.get_context("fork").Pool(1, maxtasksperchild=1) as pool:
            for name in operations:
                findings, turn = pool.apply(_judge_operation, (name,))
                if findings and findings[0].startswith(_LONGEST):
                    findings[0] += f", most in {pool.apply(_profile_turn, (name, turn))}"
                yield Case(setup, name), findings
    _states.clear()


_states: Final[list[State]] = []


def _judge_operation(name: str) -> tuple[list[str], int]:
    """Return the findings, and the number of the larger state's longest turn."""
    try:
        small, large = (_measure_operation(state, name) for state in _states)
    except AssertionError as error:
        return [f"the operation failed: {error}"], 0
    is_small = OPERATIONS[name].is_small and _states[0].setup.direction != "tail"  # It waits for the whole tail.
    return compare_costs(small, large, _states[1].size, is_small=is_small), large.longest_turn


def _profile_turn(name: str, turn: int) -> str:
    """Play an operation on the larger state again, and return the functions that run the most lines in one turn."""
    state, operation = _states[1], OPERATIONS[name]
    state.net.profiled_turn = turn
    operation.prepare(state)
    operation.act(state)
    state.net.run(_AFTERMATH)
    return ", ".join(function for function, _ in state.net.profile.most_common(3))


def _measure_operation(state: State, name: str) -> Cost:
    operation = OPERATIONS[name]
    operation.prepare(state)
    with state.net.measure() as cost:
        operation.act(state)
        total = cost.total
        state.net.run(_AFTERMATH)
    cost.total = total
    return cost


def compare_costs(small: Cost, large: Cost, size: int, *, is_small: bool) -> list[str]:
    """Describe each cost that has grown more than it may. ``size`` is that of the larger state."""
    slack, findings = size, []
    if large.longest > _NOISE * small.longest + slack:
        findings.append(f"{_LONGEST} from {small.longest} to {large.longest} lines")
    if large.memory > _NOISE * small.memory + _TABLE_ENTRY * size + _COPIES * large.largest_message:
        findings.append(f"the memory of a turn grew from {small.memory} to {large.memory} bytes")
    if large.total > _NOISE * (1 if is_small else FACTOR) * small.total + slack:
        findings.append(f"the total work grew from {small.total} to {large.total} lines")
    return findings
