"""Looks up scenarios by name."""

from collections.abc import Mapping
from typing import Final

from refjs.support.bad_input import BadInputError
from sim.scenarios.cluster import (
    chaos,
    chaos_of_five,
    leader_crash,
    lossy_network,
    mirrors,
    partition_leader,
    power_failure,
    rolling_restart,
    upgrade,
)
from sim.scenarios.concurrent_writes import concurrent_writes
from sim.scenarios.custom import file_part_of_name, load_scenario
from sim.scenarios.deliveries import deliveries, deliveries_standalone
from sim.scenarios.findings import FINDINGS
from sim.scenarios.flow_control import flow_control
from sim.scenarios.fuzz import (
    concurrent_admin,
    conformance_trace_scenario,
    conformance_vector_scenario,
    corruption,
    fuzz,
    long_outages_scenario,
    varied_configs_scenario,
)
from sim.scenarios.gallery import scenario_for_published_bug
from sim.scenarios.leafnodes import leaf_clusters
from sim.scenarios.long_operations import long_operations, long_operations_standalone
from sim.scenarios.machines import (
    admin_operations,
    clock_skew,
    damaged_disk,
    degraded_disks,
    delayed_messages,
    multi_region,
    silent_corruption,
)
from sim.scenarios.maintenance import maintenance, replacement
from sim.scenarios.mixed_workload import mixed_workload
from sim.scenarios.operator_mode import operator_mode
from sim.scenarios.power_cuts import power_cuts, standalone
from sim.scenarios.raft_group import raft_fuzz, raft_group, raft_steps
from sim.scenarios.retention import retention
from sim.scenarios.scenario import Scenario
from sim.scenarios.surveys import surveys
from sim.scenarios.whatif import whatif
from sim.scenarios.workloads import workloads

_ALL: Final = (
    leader_crash(),
    partition_leader(),
    lossy_network(),
    rolling_restart(),
    upgrade(),
    power_failure(),
    standalone(),
    power_cuts(),
    damaged_disk(),
    degraded_disks(),
    clock_skew(),
    delayed_messages(),
    multi_region(),
    admin_operations(),
    mirrors(),
    leaf_clusters(),
    retention(),
    concurrent_writes(),
    mixed_workload(),
    operator_mode(),
    maintenance(),
    replacement(),
    chaos(),
    chaos_of_five(),
    fuzz(),
    varied_configs_scenario(),
    long_outages_scenario(),
    conformance_vector_scenario(),
    conformance_trace_scenario(),
    concurrent_admin(),
    surveys(),
    corruption(),
    raft_group(),
    raft_fuzz(),
    silent_corruption(),
    flow_control(),
)

_BETWEEN_STEPS: Final = (deliveries(), deliveries_standalone(), long_operations(), long_operations_standalone())


SCENARIOS: Final[Mapping[str, Scenario]] = {
    scenario.name: scenario for scenario in (*_ALL, *_BETWEEN_STEPS, workloads(_ALL))
}
"""The scenarios that ``refjs sim`` can run, in the order in which they are listed."""

INTERNAL_SCENARIOS: Final = frozenset({
    "fuzz", "configurations", "vectors", "traces", "surveys", "workloads", "raft_group", "raft_fuzz",
    "silent_corruption", "deliveries", "deliveries_standalone", "long_operations", "long_operations_standalone",
    "flow_control",
})  # fmt: skip
"""The scenarios that serve only refjs's own tests. ``refjs sim list`` shows them with ``--all``."""

_FOR_PLANS: Final = {
    scenario.name: scenario
    for scenario in [raft_steps(), whatif(), *(scenario_for_published_bug(each, each.profile) for each in FINDINGS)]
}
"""The scenarios that are hidden from listings and only run given plans, such as model checker counterexamples."""


class UnknownScenarioError(BadInputError):
    """No scenario has the requested name. The error message lists the available scenarios."""


def scenario_named(name: str) -> Scenario:
    """Return a built-in scenario, or load a user's scenario if the name has the form ``FILE.py:NAME``.

    Raises ``UnknownScenarioError`` for an unknown built-in name, and ``BadScenarioError`` if the file does not define
    the scenario.
    """
    if file_part_of_name(name) is not None:
        return load_scenario(name)
    scenario = SCENARIOS.get(name) or _FOR_PLANS.get(name)
    if scenario is None:
        raise UnknownScenarioError(f"there is no scenario {name!r}; choose from {', '.join(SCENARIOS)}")
    return scenario
