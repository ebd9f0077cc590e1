"""The simulator stops servers between the steps of a delivery, and notices a message that is never delivered."""

import pytest

from sim.scenarios.registry import SCENARIOS
from sim.scenarios.scenario import run
from tools.mutants.patch import Patch, apply_mutants, mutant_from_patch

pytestmark = [pytest.mark.long, pytest.mark.req("CON-DLV-011")]


NO_RECEIPTS = Patch(
    module="refjs.core.jetstream.consumers.sent_deliveries", function="needs_receipts", insert="return False"
)


def list_violated(name: str, seed: int) -> list[str]:
    """Return the properties that one run of a scenario violates."""
    return [each.property_id for each in run(SCENARIOS[name], seed).result.verdicts if not each.ok]


@pytest.mark.parametrize(("name", "known_seed"), [("deliveries", 4), ("deliveries_standalone", 1)])
def test_stops_lose_a_delivery_only_without_receipts(name: str, known_seed: int) -> None:
    """Without receipts, the servers behave like 0.5.0, and one of the first plans violates C4."""
    seeds = dict.fromkeys([known_seed, *range(1, 20)])  # A change to the simulator can move the loss to another seed.
    with apply_mutants(mutant_from_patch(NO_RECEIPTS)):
        seed = next(seed for seed in seeds if "C4" in list_violated(name, seed))
    assert list_violated(name, seed) == []
