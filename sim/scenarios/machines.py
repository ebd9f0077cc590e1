"""Scenarios with disk faults, clock faults, network delays and operator actions."""

from dataclasses import replace
from typing import Final

from refjs.core.types.rng import Rng
from sim.faults import (
    LEADER,
    BitFlips,
    ClockDrift,
    ClockJump,
    DiskFull,
    Fault,
    FileClass,
    Kill,
    LameDuck,
    LostDisk,
    Partition,
    Reshape,
    RollingRestart,
    SlowDisk,
    StepDown,
    Swizzle,
    Truncation,
)
from sim.scenarios.cluster import recurring_fault_scenario
from sim.scenarios.raft_group import raft_group
from sim.scenarios.scenario import Scenario
from sim.world.setup import Setup
from sim.world.topology import Shape

_WRONG_MS: Final = 40_000
"""The largest amount by which a fault moves a server's clock, in milliseconds.

If the clocks of two servers differ by more than the duplicate window, the servers may legitimately fail to detect a
duplicate publish.
"""


def damaged_disk() -> Scenario:
    """Return the scenario that wipes or corrupts one disk while the other servers lag or crash."""

    def generate_faults(rng: Rng, servers: tuple[str, ...], at: int) -> tuple[Fault, ...]:
        victim, lagging, other = servers[0], *_shuffle_first_two(rng, servers[1:])
        files = (FileClass.LOGS, FileClass.META, FileClass.STREAMS)[rng.below(3)]
        damage = (LostDisk(at + 3_000, 500, victim), BitFlips(at + 3_000, 500, victim, files, 1 + rng.below(4)))
        away = Partition(at, 3_000 + rng.below(1_000), (lagging,))
        return (away, damage[rng.below(2)], Kill(at + 3_500 + rng.below(1_000), rng.between(500, 6_000), other))

    question = "One server's disk is wiped or corrupted while another server lags. Does the cluster recover all data?"
    return recurring_fault_scenario("damaged_disk", question, generate_faults)


def silent_corruption() -> Scenario:
    """Return the scenario that silently truncates a Raft log. Data loss in this scenario is not a violation."""

    def generate_faults(rng: Rng, servers: tuple[str, ...], at: int) -> tuple[Fault, ...]:
        victim, lagging, other = servers[0], *_shuffle_first_two(rng, servers[1:])
        cut = Truncation(at + 3_000, 500, victim, FileClass.LOGS, 1 + rng.below(2_000))
        return (Partition(at, 3_500, (lagging,)), cut, Kill(at + 3_500, 11_000, other))

    generated = recurring_fault_scenario("silent_corruption", "", generate_faults)
    question = "A server's log is silently truncated. Is any resulting data loss reported as an allowed loss?"
    return replace(raft_group(name="silent_corruption"), question=question, plan=generated.plan)


def clock_skew() -> Scenario:
    """Return the scenario in which server clocks jump and drift."""

    def generate_faults(rng: Rng, servers: tuple[str, ...], at: int) -> tuple[Fault, ...]:
        target = (LEADER, *servers)[rng.below(len(servers) + 1)]
        jump = ClockJump(at, rng.between(1_000, 9_000), target, rng.between(-_WRONG_MS, _WRONG_MS))
        return (jump,) if rng.below(2) else (ClockDrift(at, 9_000, target, rng.between(-300_000, 300_000)),)

    question = "Clocks jump, and drift by up to 30 %. Do elections, timeouts and deduplication still work?"
    return recurring_fault_scenario("clock_skew", question, generate_faults)


def delayed_messages() -> Scenario:
    """Return the scenario that stalls each server's traffic in turn, then resumes the servers in a different order."""

    def generate_faults(rng: Rng, servers: tuple[str, ...], at: int) -> tuple[Fault, ...]:
        first, second, third = servers[0], *_shuffle_first_two(rng, servers[1:])
        return (Swizzle(at, rng.between(3_000, 12_000), (first, second, third), (second, third, first)),)

    question = "Each server's traffic is stalled and then delivered all at once. Are stale messages handled safely?"
    return recurring_fault_scenario("delayed_messages", question, generate_faults)


def degraded_disks() -> Scenario:
    """Return the scenario in which disks are full or slow."""

    def generate_faults(rng: Rng, servers: tuple[str, ...], at: int) -> tuple[Fault, ...]:
        target = (LEADER, *servers)[rng.below(len(servers) + 1)]
        lasting = rng.between(1_000, 9_000)
        return (DiskFull(at, lasting, target),) if rng.below(2) else (SlowDisk(at, lasting, target, rng.below(4_000)),)

    question = "Disks are full or take seconds to fsync. Are any acknowledged messages lost?"
    return recurring_fault_scenario("degraded_disks", question, generate_faults)


def admin_operations() -> Scenario:
    """Return the scenario in which operators repeatedly reconfigure and restart the cluster."""

    def generate_faults(rng: Rng, servers: tuple[str, ...], at: int) -> tuple[Fault, ...]:
        lasting = rng.between(4_000, 9_000)
        orders: tuple[Fault, ...] = (
            StepDown(at, lasting, 2_000),
            Reshape(at, lasting, servers[: 1 + rng.below(len(servers))]),
            LameDuck(at, lasting, LEADER),
            RollingRestart(at, 9_000, servers, 1_000),
        )
        return (orders[rng.below(len(orders))],)

    question = "Operators force step-downs, scale streams and restart servers. Do clients notice more than a delay?"
    return recurring_fault_scenario("admin_operations", question, generate_faults)


def multi_region() -> Scenario:
    """Return the scenario that spreads three servers over three continents and partitions them at random."""

    def generate_faults(rng: Rng, servers: tuple[str, ...], at: int) -> tuple[Fault, ...]:
        return (Partition(at, rng.between(1_000, 9_000), (servers[rng.below(len(servers))],), clients=True),)

    question = "Servers and clients span three continents, and links between them fail. Do replicas stay consistent?"
    return replace(
        recurring_fault_scenario("multi_region", question, generate_faults), setup=Setup(shape=Shape.REGIONS)
    )


def _shuffle_first_two(rng: Rng, servers: tuple[str, ...]) -> tuple[str, str]:
    """Return the first two servers in random order."""
    one, other = servers[:2]
    return (one, other) if rng.below(2) else (other, one)
