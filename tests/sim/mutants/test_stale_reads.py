"""The simulator notices a replaced leader that answers a read."""

import pytest

from sim import SCENARIOS, run
from sim.plans.plan import parse_plan
from tools.mutants.patch import Patch, apply_mutants, mutant_from_patch

_NO_LEASE = Patch(module="refjs.core.cluster.groups.read_lease", function="ReadLease.may_read", insert="return True")
_CUT_OFF_LEADER = """
scenario: fuzz
seed: 1
setup: {servers: 3, quicker: 8}
clients:
- {at_ms: 1200, do: add_stream}
- {at_ms: 1300, do: contend, client: c1, count: 60, every_ms: 40, keys: 1}
- {at_ms: 1300, do: contend, client: c2, count: 60, every_ms: 40, keys: 1}
- {at_ms: 1300, do: contend, client: c3, count: 60, every_ms: 40, keys: 1}
faults:
- {at_ms: 1800, fault: partition, lasting_ms: 3000}
heal_ms: 5000
end_ms: 15000
"""


@pytest.mark.req("CLU-RD-003")
@pytest.mark.long
def test_cut_off_leader_returns_an_old_value_only_in_a_mutant() -> None:
    """P15 excuses no stale read of refjs."""
    plan = parse_plan(_CUT_OFF_LEADER)

    def list_failures(seed: int) -> list[str]:
        return [each.property_id for each in run(SCENARIOS["fuzz"], seed, plan).result.verdicts if not each.ok]

    with apply_mutants(mutant_from_patch(_NO_LEASE)):
        seed = next(seed for seed in range(20) if "P15" in list_failures(seed))
    assert list_failures(seed) == []
