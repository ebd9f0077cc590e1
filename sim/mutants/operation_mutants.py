"""Seeded faults of what a cluster does when its machines are replaced."""

from __future__ import annotations

from typing import Final

from refjs.cluster.recovery.membership_manager import MembershipManager
from refjs.types.rng import Rng
from sim.faults import Replace
from sim.mutants.seeding import Function, Mutant
from sim.plans.plan import Plan

_REPLACEMENT: Final = "replacement"


def _does_nothing(_sound: Function) -> Function:
    def faulty(*arguments: object) -> bool:
        del arguments
        return True

    return faulty


def _removed_first(rng: Rng, servers: tuple[str, ...]) -> Plan:
    """Let a machine die, and be removed before the next one comes."""
    return Plan(25_000, 60_000, (Replace(12_000, 12_000, servers[rng.below(len(servers))], rng.below(1_000)),))


MUTANTS: Final = (
    Mutant(
        "a removed server keeps its streams",
        "the cluster forgets a server that is gone, and its streams count on it for ever",
        MembershipManager,
        "_move_from_removed",
        _does_nothing,
        scenario=_REPLACEMENT,
        troubles=_removed_first,
    ),
    Mutant(
        "a new server gets no stream",
        "streams that had to do with fewer replicas stay so when a server joins",
        MembershipManager,
        "_complete",
        _does_nothing,
        scenario=_REPLACEMENT,
        troubles=_removed_first,
    ),
)
