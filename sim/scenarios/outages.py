"""Generates plans in which a minority of the servers fails for longer than the majority may take to recover."""

from typing import Final

from msgspec.structs import replace

from refjs.core.types.rng import Rng
from refjs.core.types.units import MILLISECOND
from sim.checkers.availability import STEP_DOWN_NS
from sim.faults import LEADER, Bridge, Clog, Fault, HandOver, Kill, Partition, Pause, PowerFailure
from sim.plans.actions import AddConsumer, AddStream, Publish, Pull, Purge
from sim.plans.plan import Plan
from sim.scenarios.field_generator import random_log_uniform, shuffled
from sim.scenarios.plan_generator import BEGIN_MS, QUIET_MS, SNAPSHOTS
from sim.world.choices import pick_one
from sim.world.setup import Setup

_ELECTIONS_MS: Final = 6_500
"""A time that exceeds the limit of property L6 for electing a leader."""
_SERVING_MS: Final = 16_500
"""A time that exceeds the limit of property L6 for acknowledging a publish."""
_RETRY_MS: Final = 5_000
"""The extra time in which a client gives up on its server, and repeats a request through another one."""
_ACK_WAIT_MS: Final = QUIET_MS // 4
"""An ack wait that is short enough for a lost delivery to be repeated before the run ends."""


def generate_outage_plan(rng: Rng, servers: tuple[str, ...] = ()) -> Plan:
    """Generate a plan with one long outage, and sometimes a short fault that leaves another server lagging."""
    del servers
    setup = Setup(
        pick_one(rng, (3, 3, 3, 5)), quicker=8, snapshot_entries=pick_one(rng, SNAPSHOTS), routes_end=rng.below(2) == 0
    )
    at = BEGIN_MS + rng.between(1_500, 2_500)
    first, other, *rest = shuffled(rng, setup.server_names)
    minority = (pick_one(rng, (LEADER, LEADER, first)), *rest[2 : 2 + rng.below(2)])
    outage = _generate_outage(rng, at, minority)
    before: tuple[tuple[Fault, ...], ...] = (
        (),
        (Kill(at - 1_000, 1_000 + random_log_uniform(rng, 300) - 150, other),),
        (Partition(at - 1_200, 1_200, (other,)),),
        (HandOver(at - rng.below(5), 0, "S1", to=pick_one(rng, (first, other))),),
        (PowerFailure(at - 100, 100, setup.server_names),),
    )
    heal_ms = at + outage[0].lasting_ms
    clients = (
        AddStream(BEGIN_MS, "S1", pick_one(rng, (3, setup.servers))),
        AddConsumer(BEGIN_MS, "S1", "c", {"ack_wait": _ACK_WAIT_MS * MILLISECOND}),
        Publish(0, "p1", 1_000, 400, stream="S1"),
        Pull(0, "q1", stream="S1", consumer="c"),
    )
    prelude = pick_one(rng, before)
    plan = Plan(heal_ms, heal_ms + QUIET_MS, (*prelude, *outage), clients, setup)
    if isinstance(outage[0], Kill | PowerFailure) or rng.below(2):
        return plan
    # The purge may wait on a route until the outage ends. It has its own subject, so it excuses no loss by p1.
    purging = (
        Publish(0, "p2", 1_000, 400, stream="S1", subject="s1.purged"),
        Purge(at + random_log_uniform(rng, 2_000), "S1", "s1.purged"),
    )
    longer = [replace(fault, lasting_ms=fault.lasting_ms + _RETRY_MS) for fault in outage]
    return Plan(heal_ms + _RETRY_MS, plan.end_ms + _RETRY_MS, (*prelude, *longer), (*clients, *purging), setup)


def _generate_outage(rng: Rng, at: int, minority: tuple[str, ...]) -> tuple[Fault, ...]:
    deaf = (Partition(at, _ELECTIONS_MS + STEP_DOWN_NS // MILLISECOND, minority, heard=True),)
    outages: tuple[tuple[Fault, ...], ...] = (
        deaf,
        deaf,
        (Partition(at, _ELECTIONS_MS, minority, hears=rng.below(2) == 0),),
        (Bridge(at, _ELECTIONS_MS, minority[0]),),
        (Clog(at, _ELECTIONS_MS, minority),),
        tuple(Pause(at, _ELECTIONS_MS, server) for server in minority),
        tuple(Kill(at, _SERVING_MS, server) for server in minority),
        (PowerFailure(at, _SERVING_MS, minority),),
    )
    return pick_one(rng, outages)
