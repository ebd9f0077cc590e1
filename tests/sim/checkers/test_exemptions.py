"""Every scenario runs every checker, except for the exemptions that are listed here."""

from typing import Final

import pytest

from sim.checkers.catalogue import PROPERTY_IDS
from sim.faults import BitFlips, Truncation
from sim.plans.plan import Plan
from sim.scenarios.exemptions import BEYOND_REPAIR, SHORT_RUN, STANDALONE, Exemption
from sim.scenarios.registry import SCENARIOS
from sim.scenarios.run_checks import STANDS
from sim.scenarios.scenario import promised
from sim.world.setup import Setup

EXEMPT: Final[dict[str, Exemption]] = {
    "standalone": STANDALONE,
    "power_cuts": SHORT_RUN,
    "deliveries": SHORT_RUN,
    "deliveries_standalone": STANDALONE,
    "long_operations": SHORT_RUN,
    "long_operations_standalone": STANDALONE,
    "raft_fuzz": SHORT_RUN,
    "leaf_clusters": dict.fromkeys(PROPERTY_IDS, "the servers run without JetStream"),
    "flow_control": dict.fromkeys(PROPERTY_IDS, "the clients record no history, and judge their replies themselves"),
}


@pytest.mark.parametrize("name", SCENARIOS)
def test_a_scenario_skips_only_its_listed_exemptions(name: str) -> None:
    """A new scenario or checker cannot be left out unnoticed. One server adds only the exemptions of a standalone."""
    exempt = EXEMPT.get(name, {}).keys()
    cluster, alone = (promised(SCENARIOS[name], Plan(1, 2, setup=Setup(servers=count))) for count in (3, 1))

    assert PROPERTY_IDS.keys() - cluster == exempt
    assert PROPERTY_IDS.keys() - alone <= exempt | STANDALONE.keys()


def test_corruption_is_checked_fully_unless_it_goes_beyond_the_guarantee() -> None:
    """Detectable damage to one of three servers excuses nothing."""
    survivable, lost = (Plan(9, 10, (kind(1, 1, "n1"),), (), Setup()) for kind in (BitFlips, Truncation))

    assert promised(SCENARIOS["corruption"], survivable) == tuple(PROPERTY_IDS)
    assert {*promised(SCENARIOS["corruption"], lost)} == STANDS - BEYOND_REPAIR.keys()
