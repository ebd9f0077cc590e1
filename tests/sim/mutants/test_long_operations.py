"""The simulator stops servers between the steps of a long operation, and notices one that has happened only in part."""

from dataclasses import replace

import pytest

from sim.histories.records import Unequal
from sim.scenarios.registry import SCENARIOS
from sim.scenarios.scenario import run
from tools.mutants.patch import Patch, apply_mutants, mutant_from_patch

pytestmark = [pytest.mark.long, pytest.mark.req("STR-LIM-015")]

EARLY_CHECKPOINT = Patch(
    module="refjs.core.replica.stream_log", function="StreamLog.set_paused", insert="is_paused = False"
)


def find_failure(name: str, seed: int) -> str:
    """Return the differences from the reference in one run of a scenario."""
    return " ".join(each.here for each in run(replace(SCENARIOS[name], draw_sizes=None), seed).history.of(Unequal))


def test_stops_leave_half_an_operation_only_in_a_mutant() -> None:
    """The mutant writes checkpoints in the middle of an entry."""
    name = "long_operations_standalone"
    with apply_mutants(mutant_from_patch(EARLY_CHECKPOINT)):
        seed = next(seed for seed in range(13, 33) if "but not" in find_failure(name, seed))
    assert [each for each in run(replace(SCENARIOS[name], draw_sizes=None), seed).result.verdicts if not each.ok] == []
