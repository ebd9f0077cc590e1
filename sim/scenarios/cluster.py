"""Whole clusters of three servers under one kind of trouble each, with publishers and a worker throughout.

Every scenario begins with a minute in which its faults come as the seed draws them; then all is mended, and what was
promised must come true.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Final, TypeAlias

from refjs.types.rng import Rng
from sim.checkers.catalogue import PROPERTY_IDS
from sim.cluster.jetstream_cluster import JetStreamCluster
from sim.faults import LEADER, BadWeather, Fault, Kill, Partition, PowerFailure, Upgrade
from sim.plans.actions import STREAM, AddStream, usual
from sim.plans.plan import Plan
from sim.scenarios import chaos_plan
from sim.scenarios.scenario import Scenario
from sim.world.disk import Fate
from sim.world.releases import Release
from sim.world.setup import Setup

_FIRST_MS: Final = 15_000
_HEAL_MS: Final = 60_000
_END_MS: Final = 95_000

FaultGenerator: TypeAlias = Callable[[Rng, tuple[str, ...], int], tuple[Fault, ...]]
"""How the faults that begin at a time (ms) are drawn."""


def leader_crash() -> Scenario:
    """Return the scenario of a stream leader that is killed again and again."""

    def generate_faults(rng: Rng, servers: tuple[str, ...], at: int) -> tuple[Fault, ...]:
        del servers
        return (Kill(at, rng.between(1_000, 12_000)),)

    question = "The stream's leader is killed under load, again and again: is anything lost, doubled or forgotten?"
    return with_recurring_faults("leader_crash", question, generate_faults)


def partition_leader() -> Scenario:
    """Return the scenario of a leader that is cut off, in every way."""

    def generate_faults(rng: Rng, servers: tuple[str, ...], at: int) -> tuple[Fault, ...]:
        del servers
        hears, heard = ((False, False), (True, False), (False, True))[rng.below(3)]
        lasting, clients = rng.between(1_000, 14_000), rng.below(2) == 0
        return (Partition(at, lasting, (LEADER,), hears=hears, heard=heard, clients=clients),)

    question = "The leader is cut off from the others, wholly or in one direction: is there ever a second truth?"
    return with_recurring_faults("partition_leader", question, generate_faults)


def lossy_network() -> Scenario:
    """Return the scenario of links that lose, double and delay."""

    def generate_faults(rng: Rng, servers: tuple[str, ...], at: int) -> tuple[Fault, ...]:
        del servers
        lasting = rng.between(2_000, 8_000)
        return (BadWeather(at, lasting, rng.below(300_000), rng.below(200_000), rng.below(30_000)),)

    question = "Links lose up to a third, double and reorder: do clients and replicas still agree?"
    return with_recurring_faults("lossy_network", question, generate_faults)


def rolling_restart() -> Scenario:
    """Return the scenario of an upgrade: every server in turn is stopped and started."""

    def plan(rng: Rng, servers: tuple[str, ...]) -> Plan:
        faults: list[Fault] = []
        at = _FIRST_MS
        for server in servers:
            down = rng.between(1_000, 4_000)
            faults.append(Kill(at, down, server))
            at += down + rng.between(8_000, 11_000)
        return Plan(_HEAL_MS, _END_MS, tuple(faults))

    question = "Every server in turn is stopped and started, as in an upgrade: does the stream come through?"
    return Scenario("rolling_restart", question, JetStreamCluster, plan)


def upgrade() -> Scenario:
    """Return the scenario of servers that are replaced by those of another release while others are killed."""

    def plan(rng: Rng, servers: tuple[str, ...]) -> Plan:
        first = rng.below(len(servers))
        order = servers[first:] + servers[:first]
        lasting = rng.between(12_000, 36_000)
        change = Upgrade(_FIRST_MS, lasting, order, Release.SAFE, rng.between(500, 3_000))
        kill = Kill(_FIRST_MS + lasting + rng.below(6_000), rng.between(1_000, 3_000))
        return Plan(_HEAL_MS, _END_MS, (change, kill))

    question = "Servers that follow nats-server 2.15 are replaced by refjs's one by one: does the stream come through?"
    return Scenario("upgrade", question, JetStreamCluster, plan, setup=Setup(profile=Release.NATS_2_15))


def power_failure() -> Scenario:
    """Return the scenario of power that fails, for one machine or for all at once."""

    def generate_faults(rng: Rng, servers: tuple[str, ...], at: int) -> tuple[Fault, ...]:
        targets = servers if rng.below(2) else (LEADER,)
        return (PowerFailure(at, rng.between(500, 6_000), targets, list(Fate)[rng.below(len(Fate))]),)

    question = "The power fails, on one machine or on all: does what was acknowledged survive on the disks?"
    return with_recurring_faults("power_failure", question, generate_faults)


def chaos() -> Scenario:
    """Return the scenario of all kinds of trouble at once."""
    question = "Every kind of fault that the promise covers overlaps with others: does everything promised come true?"
    return Scenario("chaos", question, JetStreamCluster, chaos_plan.chaos)


def chaos_of_five() -> Scenario:
    """Return the same for five servers that all keep the stream."""
    question = "The same as chaos, with five servers: are two that fail at once borne as well?"
    return replace(chaos(), name="chaos_of_five", question=question, setup=Setup(servers=5), clients=usual(replicas=5))


def mirrors() -> Scenario:
    """Return the scenario of a stream that others copy while servers end and are cut off."""

    def generate_faults(rng: Rng, servers: tuple[str, ...], at: int) -> tuple[Fault, ...]:
        server, lasting = servers[rng.below(len(servers))], rng.between(1_000, 12_000)
        return (Kill(at, lasting, server),) if rng.below(2) else (Partition(at, lasting, (server,)),)

    question = "A stream is copied while any server is killed or cut off: does each copy end as what it copies?"
    scenario = with_recurring_faults("mirrors", question, generate_faults)
    copying = AddStream(0, "TWIN", mirror=STREAM), AddStream(0, "COPY", sources=(STREAM,))
    return replace(scenario, clients=(*usual(), *copying), properties=tuple(PROPERTY_IDS))


def with_recurring_faults(name: str, question: str, generate_faults: FaultGenerator) -> Scenario:
    """Return a scenario that calls ``generate_faults`` every ten to eighteen seconds of the first minute."""

    def plan(rng: Rng, servers: tuple[str, ...]) -> Plan:
        faults: list[Fault] = []
        at = _FIRST_MS
        while at < _HEAL_MS:
            faults += generate_faults(rng, servers, at)
            at += rng.between(10_000, 18_000)
        return Plan(_HEAL_MS, _END_MS, tuple(faults))

    return Scenario(name, question, JetStreamCluster, plan)
