"""Generates the ``chaos`` plan: overlapping faults of many kinds, all of which the cluster must survive."""

from collections.abc import Callable
from typing import Final

from refjs.core.types.rng import Rng
from sim.faults import (
    LEADER,
    BadWeather,
    BitFlips,
    Bridge,
    ClockDrift,
    ClockJump,
    Clog,
    DiskFull,
    Fault,
    FileClass,
    Kill,
    LameDuck,
    LostDisk,
    Partition,
    Pause,
    PowerFailure,
    Reshape,
    Ring,
    RollingRestart,
    SlowClient,
    SlowDisk,
    SlowLinks,
    SlowProcess,
    StepDown,
    Swizzle,
)
from sim.plans.plan import Plan
from sim.scenarios.field_generator import shuffled
from sim.world.disk import Fate

_FIRST_MS: Final = 12_000
_HEAL_MS: Final = 60_000
_END_MS: Final = 90_000
_SPECIAL_ONE_IN: Final = 10

type FaultGenerator = Callable[[Rng, tuple[str, ...], str, int, int], Fault]
"""A function that generates one kind of fault from the server names, target, start time and duration."""


def generate_chaos_plan(rng: Rng, servers: tuple[str, ...]) -> Plan:
    """Generate a fault every few seconds for a minute. Faults can overlap, but the cluster must survive all of them.

    A chaos plan either damages one server's disk repeatedly or changes the Raft group's membership. A plan never
    combines disk damage with membership changes, because a group that has shrunk to two servers cannot tolerate a
    damaged disk.
    """
    faults: list[Fault] = []
    at = _FIRST_MS
    victim = servers[rng.below(len(servers))]
    reshaped = rng.below(2) == 0
    while at < _HEAL_MS:
        if rng.below(_SPECIAL_ONE_IN):
            faults.append(_generate_fault(rng, servers, at))
        elif reshaped:
            faults.append(Reshape(at, rng.between(200, 12_000), _random_subset(rng, servers)))
        else:
            faults.append(_generate_disk_damage(rng, victim, at))
        at += rng.between(500, 6_000)
    return Plan(_HEAL_MS, _END_MS, tuple(faults))


def _generate_fault(rng: Rng, servers: tuple[str, ...], at: int) -> Fault:
    target = (LEADER, *servers)[rng.below(len(servers) + 1)]
    generator = _FAULT_GENERATORS[rng.below(len(_FAULT_GENERATORS))]
    return generator(rng, servers, target, at, rng.between(200, 12_000))


def _generate_disk_damage(rng: Rng, victim: str, at: int) -> Fault:
    """Generate a fault that destroys fsynced data on one server in a way that the server can detect."""
    lasting = rng.between(200, 12_000)
    files = (FileClass.LOGS, FileClass.META, FileClass.STREAMS)[rng.below(3)]
    damage: tuple[Fault, ...] = (
        LostDisk(at, lasting, victim),
        BitFlips(at, lasting, victim, files, 1 + rng.below(4)),
    )
    return damage[rng.below(len(damage))]


def _generate_partition(rng: Rng, servers: tuple[str, ...], target: str, at: int, lasting: int) -> Fault:
    """Generate a one-way or two-way partition that isolates one or more servers, possibly from clients too."""
    isolated = (target,) if rng.below(2) else _random_subset(rng, servers)
    hears, heard = ((False, False), (True, False), (False, True))[rng.below(3)]
    return Partition(at, lasting, isolated, hears=hears, heard=heard, clients=rng.below(2) == 0)


def _generate_staggered_link_stalls(rng: Rng, servers: tuple[str, ...], target: str, at: int, lasting: int) -> Fault:
    del target
    return Swizzle(at, lasting, shuffled(rng, servers), shuffled(rng, servers))


def _random_subset(rng: Rng, servers: tuple[str, ...]) -> tuple[str, ...]:
    """Return a random non-empty subset of the servers, in their original order."""
    chosen = tuple(server for server in servers if rng.below(2))
    return chosen or (servers[0],)


_FAULT_GENERATORS: Final[tuple[FaultGenerator, ...]] = (
    lambda _rng, _all, one, at, ms: Kill(at, ms, one),
    lambda rng, some, _one, at, ms: PowerFailure(at, ms, _random_subset(rng, some), list(Fate)[rng.below(len(Fate))]),
    lambda _rng, _all, one, at, ms: Pause(at, ms, one),
    _generate_partition,
    lambda rng, _all, _one, at, ms: BadWeather(at, ms, rng.below(300_000), rng.below(200_000), rng.below(20_000)),
    lambda rng, some, _one, at, ms: RollingRestart(at, ms, shuffled(rng, some), 1 + ms // 4, rng.below(2) == 0),
    lambda rng, _all, one, at, ms: LameDuck(at, ms, one, rng.below(3_000)),
    lambda rng, _all, one, at, ms: SlowProcess(at, ms, one, rng.below(10_000)),
    lambda _rng, _all, one, at, ms: Bridge(at, ms, one),
    lambda _rng, _all, _one, at, ms: Ring(at, ms),
    lambda rng, some, _one, at, ms: Clog(at, ms, _random_subset(rng, some)),
    _generate_staggered_link_stalls,
    lambda rng, _all, one, at, ms: SlowLinks(at, ms, (one,), rng.below(1_000)),
    lambda rng, _all, _one, at, ms: SlowClient(at, ms, "p1", rng.below(3_000)),
    lambda _rng, _all, one, at, ms: DiskFull(at, ms, one),
    lambda rng, _all, one, at, ms: SlowDisk(at, ms, one, rng.below(3_000)),
    lambda rng, _all, one, at, ms: ClockJump(at, ms, one, rng.between(-20_000, 20_000)),
    lambda rng, _all, one, at, ms: ClockDrift(at, ms, one, rng.between(-300_000, 300_000)),
    lambda rng, _all, _one, at, ms: StepDown(at, ms, rng.between(1_000, 5_000)),
)
