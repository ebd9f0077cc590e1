"""Scenarios that run a complete cluster under one kind of fault, with publishers and a worker active throughout.

Each scenario injects random faults during the first minute. After the first minute, all faults are healed and the
checkers verify the cluster's guarantees.
"""

from collections.abc import Callable
from dataclasses import replace
from typing import Final

from refjs.core.types.rng import Rng
from refjs.support.release_names import NEWEST, REFJS
from sim.deployments.jetstream_cluster import JetStreamCluster
from sim.faults import LEADER, BadWeather, Fault, Kill, Partition, PowerFailure, Upgrade
from sim.plans.actions import STREAM, AddStream, default_workload
from sim.plans.plan import Plan
from sim.scenarios import chaos_plan
from sim.scenarios.scenario import Scenario
from sim.world.disk import Fate
from sim.world.setup import Setup

_FIRST_MS: Final = 15_000
_HEAL_MS: Final = 60_000
_END_MS: Final = 95_000

type FaultGenerator = Callable[[Rng, tuple[str, ...], int], tuple[Fault, ...]]
"""A function that generates the faults that start at a given time, in milliseconds."""


def leader_crash() -> Scenario:
    """Return the scenario that repeatedly kills the stream leader."""

    def generate_faults(rng: Rng, servers: tuple[str, ...], at: int) -> tuple[Fault, ...]:
        del servers
        return (Kill(at, rng.between(1_000, 12_000)),)

    question = "The stream leader is killed repeatedly under load. Are any messages or acks lost or duplicated?"
    return recurring_fault_scenario("leader_crash", question, generate_faults)


def partition_leader() -> Scenario:
    """Return the scenario that isolates the leader with one-way and two-way partitions."""

    def generate_faults(rng: Rng, servers: tuple[str, ...], at: int) -> tuple[Fault, ...]:
        del servers
        hears, heard = ((False, False), (True, False), (False, True))[rng.below(3)]
        lasting, clients = rng.between(1_000, 14_000), rng.below(2) == 0
        return (Partition(at, lasting, (LEADER,), hears=hears, heard=heard, clients=clients),)

    question = "The leader is isolated by one-way and two-way partitions. Do the replicas ever diverge?"
    return recurring_fault_scenario("partition_leader", question, generate_faults)


def lossy_network() -> Scenario:
    """Return the scenario in which the network drops, duplicates and delays packets."""

    def generate_faults(rng: Rng, servers: tuple[str, ...], at: int) -> tuple[Fault, ...]:
        del servers
        lasting = rng.between(2_000, 8_000)
        return (BadWeather(at, lasting, rng.below(300_000), rng.below(200_000), rng.below(30_000)),)

    question = "The network drops up to 30 % of packets, and duplicates and reorders them. Do replicas stay consistent?"
    return recurring_fault_scenario("lossy_network", question, generate_faults)


def rolling_restart() -> Scenario:
    """Return the scenario that restarts each server in turn."""

    def plan(rng: Rng, servers: tuple[str, ...]) -> Plan:
        faults: list[Fault] = []
        at = _FIRST_MS
        for server in servers:
            down = rng.between(1_000, 4_000)
            faults.append(Kill(at, down, server))
            at += down + rng.between(8_000, 11_000)
        return Plan(_HEAL_MS, _END_MS, tuple(faults))

    question = "The servers are restarted one at a time. Does the stream keep all its messages?"
    return Scenario("rolling_restart", question, JetStreamCluster, plan)


def upgrade() -> Scenario:
    """Return the scenario that upgrades the servers one at a time and then kills the leader."""

    def plan(rng: Rng, servers: tuple[str, ...]) -> Plan:
        first = rng.below(len(servers))
        order = servers[first:] + servers[:first]
        lasting = rng.between(12_000, 36_000)
        change = Upgrade(_FIRST_MS, lasting, order, REFJS, rng.between(500, 3_000))
        kill = Kill(_FIRST_MS + lasting + rng.below(6_000), rng.between(1_000, 3_000))
        return Plan(_HEAL_MS, _END_MS, (change, kill))

    question = "Servers that imitate nats-server 2.15 are upgraded to refjs one at a time. Does the stream survive?"
    return Scenario("upgrade", question, JetStreamCluster, plan, setup=Setup(release=NEWEST))


def power_failure() -> Scenario:
    """Return the scenario that cuts the power of the leader or of all servers at once."""

    def generate_faults(rng: Rng, servers: tuple[str, ...], at: int) -> tuple[Fault, ...]:
        targets = servers if rng.below(2) else (LEADER,)
        return (PowerFailure(at, rng.between(500, 6_000), targets, list(Fate)[rng.below(len(Fate))]),)

    question = "The leader or the whole cluster loses power. Do all acknowledged messages survive?"
    return recurring_fault_scenario("power_failure", question, generate_faults)


def chaos() -> Scenario:
    """Return the scenario that injects many kinds of fault at the same time."""
    question = "Survivable faults of many kinds overlap. Do all safety and liveness properties hold?"
    return Scenario("chaos", question, JetStreamCluster, chaos_plan.generate_chaos_plan)


def chaos_of_five() -> Scenario:
    """Return the ``chaos`` scenario for five servers and a stream with five replicas."""
    question = "The `chaos` scenario runs on five servers. Does the cluster tolerate two simultaneous failures?"
    return replace(
        chaos(), name="chaos_of_five", question=question, setup=Setup(servers=5), clients=default_workload(replicas=5)
    )


def mirrors() -> Scenario:
    """Return the scenario that mirrors and sources a stream while servers are killed or partitioned."""

    def generate_faults(rng: Rng, servers: tuple[str, ...], at: int) -> tuple[Fault, ...]:
        server, lasting = servers[rng.below(len(servers))], rng.between(1_000, 12_000)
        return (Kill(at, lasting, server),) if rng.below(2) else (Partition(at, lasting, (server,)),)

    question = "A stream is mirrored and sourced while servers are killed or partitioned. Do the copies match it?"
    scenario = recurring_fault_scenario("mirrors", question, generate_faults)
    copying = AddStream(0, "TWIN", mirror=STREAM), AddStream(0, "COPY", sources=(STREAM,))
    return replace(scenario, clients=(*default_workload(), *copying))


def recurring_fault_scenario(name: str, question: str, generate_faults: FaultGenerator) -> Scenario:
    """Return a scenario that calls ``generate_faults`` every ten to eighteen seconds of the first minute."""

    def plan(rng: Rng, servers: tuple[str, ...]) -> Plan:
        faults: list[Fault] = []
        at = _FIRST_MS
        while at < _HEAL_MS:
            faults += generate_faults(rng, servers, at)
            at += rng.between(10_000, 18_000)
        return Plan(_HEAL_MS, _END_MS, tuple(faults))

    return Scenario(name, question, JetStreamCluster, plan)
