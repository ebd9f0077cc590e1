"""Plays an operation on a state of one size and on a state of ten times that size, and compares the costs.

The limits of a turn and the sizes of pages are shrunk, so that the smaller state already fills a turn. The judge sees
the lines of Python that run, the memory that is allocated, and the index pages that are loaded or written. It does not
see the work inside one call of a built-in function, such as a copy of a list, unless that call allocates more than
``_TABLE_ENTRY`` bytes per item.
"""

import multiprocessing
import random
import re
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from itertools import combinations, product
from typing import Final
from unittest.mock import patch

from refjs.core.engine.turn import TurnLimits
from refjs.core.types.internal_sizes import Sizes
from refjs.core.types.units import MILLISECOND
from tests.growth.operations import OPERATIONS, Operation
from tests.growth.servers import Cost
from tests.growth.settings import SETTINGS
from tests.growth.states import BODY_SIZE, DIRECTIONS, Setup, State

SIZE: Final = 300
FACTOR: Final = 10
LIMITS: Final = TurnLimits(work=8, size=2 * BODY_SIZE)
_SIZES: Final = Sizes(
    page_rows=64,
    cached_pages=4,
    cached_messages=64,
    cached_bytes=2 * BODY_SIZE,
    segment_bytes=32 << 10,
    segments_per_stream=8,
    segment_bytes_max=128 << 10,
    separated_bytes=512,
    disk_block_bytes=1024,
    compressed_block_bytes=2048,
    write_bytes=1024,
    raft_log_bytes=32 << 10,
    append_bytes=16 << 10,
    backlog_bytes=256 << 10,
    chunk=16,
    sorted_at_once=64,
    moved_messages=16,
)
"""The sizes of the storage, which must be well below ``SIZE``."""
_CONSTANTS: Final = {
    "refjs.core.replica.stream_log._DELETED_MAX": 4,
    "refjs.core.cluster.groups.group._JOURNAL_MAX": 32,
    "refjs.core.jetstream.api.consumer_api.NAMES_PAGE": 16,
    "refjs.core.jetstream.api.paging.NAMES_PAGE": 16,
    "refjs.core.jetstream.api.stream_api.NAMES_PAGE": 16,
    "refjs.core.jetstream.api.consumer_api.LIST_PAGE": 8,
    "refjs.core.jetstream.api.paging.LIST_PAGE": 8,
    "refjs.core.jetstream.api.stream_api.LIST_PAGE": 8,
}
"""The other bounds on a turn's work, and the API's pages. Tracing needs the uncompiled core, so they can be patched."""
_COMPACT_ENTRIES: Final = 16
_NOISE: Final = 1.5
"""The factor by which two costs may differ, because the turns of the two runs do not contain the same chores."""
_TABLE_ENTRY: Final = 100
"""The bytes per item with which a hash table is enlarged, or a checkpoint is joined and checksummed."""
_COPIES: Final = 6
"""How often a message for a client is copied while it is encoded and framed."""
_PASSES: Final = 12
"""How often an operation may load or write each index page."""
_PAGES_PER_TURN: Final = 40
"""The pages that one read of 20 publishes can need: each may load one page and evict another."""
_AFTERMATH: Final = 20 * MILLISECOND
"""The time after an operation in which the followers and the chores that it has left must be quick too."""
_LONGEST: Final = "the longest turn grew"


@dataclass(frozen=True)
class Case:
    """An operation and the state that it meets."""

    setup: Setup
    operation: str

    def __str__(self) -> str:
        return f"{self.operation} | {self.setup}"


def draw_cases(seed: int, count: int, per_state: int, pattern: str = "") -> Iterator[tuple[Setup, list[str]]]:
    """Yield random setups with up to ``per_state`` operations each, until ``count`` cases have matched ``pattern``."""
    rng, wanted = random.Random(seed), re.compile(pattern)
    directions = [*combinations(DIRECTIONS, 1), *combinations(DIRECTIONS, 2)]
    setups = [
        Setup(*each) for each in product(directions, (1, 3), ("file", "memory"), ("limits", "interest"), SETTINGS)
    ]
    rng.shuffle(setups)
    for setup in filter(_is_possible, setups):
        names = [
            name for name, each in OPERATIONS.items() if _applies(each, setup) and wanted.search(f"{name} | {setup}")
        ]
        if drawn := rng.sample(names, min(len(names), per_state, count)):
            yield setup, drawn
        count -= len(drawn)
        if not count:
            return


def _is_possible(setup: Setup) -> bool:
    if "keys" in setup.directions and {"messages", "bytes", "ids", "ttls", "pending"} & {*setup.directions}:
        return False  # A bucket would keep only the last of their messages.
    if setup.settings == "compression" and setup.storage == "memory":
        return False
    return setup.replicas > 1 or "tail" not in setup.directions


def _applies(operation: Operation, setup: Setup) -> bool:
    return (
        (setup.replicas > 1 or not operation.needs_cluster)
        and (setup.retention == "limits" or not operation.needs_limits)
        and operation.needs_direction in ("", *setup.directions)
    )


def judge_cases(setup: Setup, operations: Sequence[str], size: int = SIZE) -> Iterator[tuple[Case, list[str]]]:
    """Yield each case with the descriptions of what has grown."""
    with ExitStack() as stack:
        for name, small in _CONSTANTS.items():
            stack.enter_context(patch(name, small))
        _states[:] = [State(setup, each, LIMITS, _SIZES, _COMPACT_ENTRIES) for each in (size, FACTOR * size)]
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
    setup, size = _states[1].setup, _states[1].size
    growth = 1 if OPERATIONS[name].is_small and "tail" not in setup.directions else FACTOR  # It waits for the tail.
    if "readers" in setup.directions:  # Each of them must learn of each message that is stored or removed.
        growth *= FACTOR
    # A turn may visit each consumer of a message once, or each filter of a consumer.
    slack = size * (len(setup.directions) + 2 * len({"readers", "filters"} & {*setup.directions}))
    return [*compare_costs(small, large, slack, growth), *check_pages(small, large, setup, size)], large.longest_turn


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


def compare_costs(small: Cost, large: Cost, slack: int, growth: int) -> list[str]:
    """Describe each cost that has grown more than it may. The total work may grow by the factor ``growth``.

    ``slack`` is the number of items in the larger state, each of which may cost one line.
    """
    findings = []
    if large.longest > _NOISE * small.longest + slack:
        findings.append(f"{_LONGEST} from {small.longest} to {large.longest} lines")
    if large.memory > _NOISE * small.memory + _TABLE_ENTRY * slack + _COPIES * large.largest_message:
        findings.append(f"the memory of a turn grew from {small.memory} to {large.memory} bytes")
    if large.total > _NOISE * growth * small.total + slack:
        findings.append(f"the total work grew from {small.total} to {large.total} lines")
    return findings


def check_pages(small: Cost, large: Cost, setup: Setup, size: int) -> list[str]:
    """Describe an excess of index pages. The smaller state nearly fits into the cache, so totals are not compared."""
    pages, findings = setup.replicas * len(setup.directions) * size // _SIZES.page_rows, []
    if large.pages > _PASSES * pages:
        findings.append(f"{large.pages} index pages were loaded or written, although there are only about {pages}")
    if large.most_pages > _NOISE * small.most_pages + _PAGES_PER_TURN:
        findings.append(f"the index pages of a turn grew from {small.most_pages} to {large.most_pages}")
    return findings
