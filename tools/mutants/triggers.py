"""Triggers are fault schedules that create the rare situation in which a particular mutant misbehaves."""

from typing import Final

from refjs.core.types.rng import Rng
from sim.faults import (
    LEADER,
    BadWeather,
    ClockJump,
    Fault,
    HandOver,
    Kill,
    Partition,
    PowerFailure,
    Replace,
    Reshape,
    SlowDisk,
    SlowLinks,
    StepDown,
)
from sim.plans.actions import AddStream, Publish
from sim.plans.plan import Plan
from sim.scenarios.cluster import recurring_fault_scenario
from sim.scenarios.machines import damaged_disk
from sim.scenarios.scenario import Planner
from sim.world.disk import Fate
from sim.world.setup import Setup


def _plan_power_cut_in_election(rng: Rng, servers: tuple[str, ...], at: int) -> tuple[Fault, ...]:
    """Cut the power of all servers during an election, while slow disks delay the fsync of their votes."""
    slow = [SlowDisk(at, 9_000, server, 1_000) for server in servers]
    again = PowerFailure(at + rng.between(2_100, 2_600), 200, servers, Fate.LOST)
    return (*slow, PowerFailure(at, 100, servers, Fate.LOST), again)


def _plan_isolated_candidate_kill(rng: Rng, servers: tuple[str, ...], at: int) -> tuple[Fault, ...]:
    """Isolate a server so that it starts repeated elections, and kill the server while it is still isolated."""
    alone = servers[rng.below(len(servers))]
    return (Partition(at, 9_900, (alone,)), Kill(at + rng.between(5_000, 7_000), 100, alone))


def _plan_delayed_votes(rng: Rng, servers: tuple[str, ...], at: int) -> tuple[Fault, ...]:
    """Delay a server's messages so that votes arrive after the next term has begun."""
    return (SlowLinks(at, 9_000, (servers[rng.below(len(servers))],), rng.between(1_050, 1_900)),)


def _plan_isolation_and_successor_kill(rng: Rng, servers: tuple[str, ...], at: int) -> tuple[Fault, ...]:
    """Isolate a leader that clients still write to, and kill its successor when the partition heals."""
    del servers
    away = rng.between(2_500, 5_000)
    return (Partition(at, away, (LEADER,)), Kill(at + away - 100, 6_000))


def _plan_leader_isolation(rng: Rng, servers: tuple[str, ...], at: int) -> tuple[Fault, ...]:
    """Isolate the leader from the other servers, but not from clients, until a new leader is elected."""
    del servers
    return (Partition(at, rng.between(10_000, 14_000), (LEADER,)),)


def _plan_leader_in_minority(rng: Rng, servers: tuple[str, ...], at: int) -> tuple[Fault, ...]:
    """Partition the leader and one follower from the other servers."""
    return (Partition(at, rng.between(3_000, 9_000), (LEADER, servers[rng.below(len(servers))])),)


def _plan_rejoin_during_transfer(rng: Rng, servers: tuple[str, ...], at: int) -> tuple[Fault, ...]:
    """Remove and re-add servers during a leadership transfer, while voters have slow disks."""
    slow = [SlowDisk(at, 6_000, servers[rng.below(3)], 300) for _ in range(2)]
    return (Reshape(at, 2_000, servers[:3]), StepDown(at + 1_900, 2_000, 100), *slow)


def _plan_group_shrink_and_regrow(rng: Rng, servers: tuple[str, ...], at: int) -> tuple[Fault, ...]:
    """Remove most servers from the group at once, then add them again."""
    del rng
    return (Reshape(at, 4_000, servers[:2]),)


def _plan_isolation_of_all_servers(rng: Rng, servers: tuple[str, ...], at: int) -> tuple[Fault, ...]:
    """Isolate every server until the group has no leader."""
    lasting = rng.between(30_000, 40_000)
    return tuple(Partition(at, lasting, (server,)) for server in servers)


def _plan_snapshot_with_delays(rng: Rng, servers: tuple[str, ...], at: int) -> tuple[Fault, ...]:
    """Keep a server down until it needs a snapshot, then duplicate and delay messages."""
    away = Kill(at, 5_000, servers[rng.below(len(servers))])
    return (away, BadWeather(at + 4_900, 12_000, 0, 1_000_000, rng.below(50_000)))


def _plan_clock_jump_and_leader_kill(rng: Rng, servers: tuple[str, ...], at: int) -> tuple[Fault, ...]:
    """Move the leader's clock forward, and kill the leader before its clock is corrected."""
    del servers
    return (ClockJump(at, 9_000, LEADER, rng.between(12_000, 20_000)), Kill(at + 1_000, 3_000))


def _plan_removal_before_replacement(rng: Rng, servers: tuple[str, ...]) -> Plan:
    """Destroy a machine, and remove it from the cluster before its replacement joins."""
    return Plan(25_000, 60_000, (Replace(12_000, 12_000, servers[rng.below(len(servers))], rng.below(1_000)),))


def _plan_work_queue_copy_isolation(rng: Rng, servers: tuple[str, ...]) -> Plan:
    """Partition the server that has a work queue's only replica and leads its copy, while a client publishes."""
    del rng
    placed: dict[str, object] = {"retention": "workqueue", "placement": {"tags": ["a"]}}
    clients = (
        AddStream(1_200, "S1", 1, config=placed),
        AddStream(1_200, "COPY", sources=("S1",)),
        Publish(3_000, "p1", 30, 30, stream="S1", subject="s1.a"),
    )
    faults = HandOver(2_500, 0, "COPY", to=servers[0]), Partition(3_500, 4_000, servers[:1])
    return Plan(7_500, 15_500, faults, clients, Setup(quicker=8, tags={servers[0]: ("a",)}))


TRIGGERS: Final[dict[str, Planner]] = {
    "no_faults": lambda _rng, _servers: Plan(1, 30_000),
    "removed_first": _plan_removal_before_replacement,
    "isolated_copy": _plan_work_queue_copy_isolation,
    "damaged_disk": damaged_disk().plan,
    "dark_elections": recurring_fault_scenario("", "", _plan_power_cut_in_election).plan,
    "restarted_candidates": recurring_fault_scenario("", "", _plan_isolated_candidate_kill).plan,
    "late_votes": recurring_fault_scenario("", "", _plan_delayed_votes).plan,
    "returning_leaders": recurring_fault_scenario("", "", _plan_isolation_and_successor_kill).plan,
    "lonely_leaders": recurring_fault_scenario("", "", _plan_leader_isolation).plan,
    "minorities": recurring_fault_scenario("", "", _plan_leader_in_minority).plan,
    "half_joined": recurring_fault_scenario("", "", _plan_rejoin_during_transfer).plan,
    "smaller_groups": recurring_fault_scenario("", "", _plan_group_shrink_and_regrow).plan,
    "islands": recurring_fault_scenario("", "", _plan_isolation_of_all_servers).plan,
    "late_snapshots": recurring_fault_scenario("", "", _plan_snapshot_with_delays).plan,
    "clocks_ahead": recurring_fault_scenario("", "", _plan_clock_jump_and_leader_kill).plan,
}
"""The valid values of a patch's ``trigger`` field, and their plan generators."""
