"""The simulator stops servers between the steps of a long operation, and notices one that has happened only in part."""

from __future__ import annotations

from dataclasses import replace

import pytest

from sim.histories.records import Unequal
from sim.scenarios.registry import SCENARIOS
from sim.scenarios.scenario import run
from tools.mutants.patch import Patch, apply_mutants, mutant_from_patch

pytestmark = [pytest.mark.long, pytest.mark.req("STR-LIM-015")]

NO_WAITING = Patch(
    module="refjs.core.jetstream.waiting_requests", function="WaitingRequests.set_paused", insert="return"
)
EARLY_CHECKPOINT = Patch(
    module="refjs.core.replica.stream_log", function="StreamLog.set_paused", insert="is_paused = False"
)


def find_failure(name: str, seed: int) -> str:
    """Return the differences from the reference in one run of a scenario."""
    return " ".join(each.here for each in run(replace(SCENARIOS[name], draw_sizes=None), seed).history.of(Unequal))


@pytest.mark.parametrize(
    ("name", "patch", "says", "first"),
    [
        ("long_operations", NO_WAITING, "a half-applied entry", 1),
        ("long_operations_standalone", NO_WAITING, "a half-applied entry", 1),
        ("long_operations_standalone", EARLY_CHECKPOINT, "but not", 13),
    ],
    ids=["cluster", "standalone", "paused entry"],
)
def test_stops_leave_half_an_operation_only_in_a_mutant(name: str, patch: Patch, says: str, first: int) -> None:
    """One mutant serves requests in the middle of an entry, and the other writes checkpoints there."""
    with apply_mutants(mutant_from_patch(patch)):
        seed = next(seed for seed in range(first, first + 20) if says in find_failure(name, seed))
    assert [each for each in run(replace(SCENARIOS[name], draw_sizes=None), seed).result.verdicts if not each.ok] == []
