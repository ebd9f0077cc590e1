"""``python -m tests.sim.determinism FIRST COUNT`` prints the event hash of many short runs, one line per seed.

Two processes that print the same lines had the same runs, whatever their hash seeds. The runs are
chaos on Raft alone, five times as dense as in the scenario, so that a thousand seeds fit into a test.
"""

import sys
from typing import Final

from msgspec.structs import replace

from sim.plans.plan import Plan
from sim.scenarios.raft_group import raft_group
from sim.scenarios.scenario import Run, generate_plan, run

DENSER: Final = 5
END_MS: Final = 20_000


def short_plan(seed: int) -> Plan:
    """The seed's plan with all its faults in a fifth of the time, after a first election."""
    plan = generate_plan(raft_group(), seed)
    faults = tuple(
        replace(fault, at_ms=4_000 + fault.at_ms // DENSER, lasting_ms=fault.lasting_ms // DENSER)
        for fault in plan.faults
    )
    return replace(plan, faults=faults, heal_ms=4_000 + plan.heal_ms // DENSER, end_ms=END_MS)


def short_run(seed: int) -> Run:
    """Run the seed's short plan."""
    return run(raft_group(), seed, short_plan(seed))


if __name__ == "__main__":
    first, count = map(int, sys.argv[1:])
    for number in range(first, first + count):
        print(number, short_run(number).history.fingerprint())
