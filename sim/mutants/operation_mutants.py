"""Seeded faults that operators notice: when machines are replaced, and on their disks."""

from __future__ import annotations

from typing import Final

from refjs.cluster.recovery.membership_manager import MembershipManager
from refjs.replica.stream_bodies import StreamBodies
from refjs.storage.segment_usage import SegmentUsage
from refjs.types.rng import Rng
from sim.faults import Replace
from sim.mutants.seeding import Function, Mutant
from sim.plans.actions import AddStream, Publish, Purge, Send
from sim.plans.plan import Plan

_REPLACEMENT: Final = "replacement"


def _does_nothing(_sound: Function) -> Function:
    def faulty(*arguments: object) -> bool:
        del arguments
        return True

    return faulty


def _says_no(_sound: Function) -> Function:
    def faulty(*arguments: object) -> bool:
        del arguments
        return False

    return faulty


def _calm(_rng: Rng, _servers: tuple[str, ...]) -> Plan:
    return Plan(1, 30_000)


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
    Mutant(
        "only new messages free the disk",
        "what a purge has removed stays in the files of an idle stream, as it did in refjs",
        SegmentUsage,
        "is_wasteful",
        _says_no,
        scenario="anything",
        clients=(AddStream(0, replicas=1), Publish(0, "p1", 600, 1, padding=60_000), Purge(8_000, keep=1)),
        troubles=_calm,
        servers=1,
    ),
    Mutant(
        "an erased message is only removed",
        "its text stays on the disk",
        StreamBodies,
        "erase",
        _does_nothing,
        scenario="anything_small",
        clients=(Send(0, "o1", 60, 10, text="own", erase_one_in=5),),
        troubles=_calm,
    ),
)
