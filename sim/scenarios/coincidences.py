"""Adds faults to a plan at the moments that a random schedule rarely hits.

Many bugs need two things at once, such as a crash while a purge is being committed, or a server that leads a group
directly after it has caught up from a snapshot.
"""

from collections.abc import Callable
from typing import Final

from msgspec.structs import replace

from refjs.core.types.rng import Rng
from sim.faults import (
    LEADER,
    Fate,
    Fault,
    HandOver,
    Kill,
    LostDisk,
    Partition,
    Pause,
    PowerFailure,
    SlowDisk,
    SlowLinks,
)
from sim.plans.actions import AddStream, Administration, Scale, Send, Vary
from sim.plans.plan import Plan
from sim.scenarios.field_generator import ELECTION_MS, random_log_uniform
from sim.scenarios.plan_generator import BEGIN_MS, SNAPSHOTS, is_feasible_and_survivable, with_random_action
from sim.world.choices import pick_one
from sim.world.setup import Setup

_READY_MS: Final = BEGIN_MS + 400
"""The time by which the streams of a generated plan usually exist."""
_COMMIT_MS: Final = 12
"""The time within which a request is usually committed."""
_CATCH_UP_MS: Final = 400
_ATTEMPTS: Final = 8


def with_timed_fault_pattern(rng: Rng, plan: Plan) -> Plan:
    """Add one of the patterns of this module to a plan, or leave the plan unchanged if the result is not survivable."""
    patterns = _OF_ONE if (plan.setup or Setup()).servers == 1 else _OF_MANY
    more = pick_one(rng, patterns)(rng, plan)
    more = replace(more, faults=tuple(fault for fault in more.faults if fault.at_ms < plan.heal_ms))
    return more if is_feasible_and_survivable(more) else plan


def _server_names(plan: Plan) -> tuple[str, ...]:
    return (plan.setup or Setup()).server_names


def _add_faults(plan: Plan, *faults: Fault) -> Plan:
    return replace(plan, faults=(*plan.faults, *faults))


def _generate_short_outage(rng: Rng, at: int, server: str, plan: Plan) -> Fault:
    """Generate a fault that takes a server out of the cluster for about one election, or restarts it at once."""
    lasting = rng.between(*ELECTION_MS)
    crashes: tuple[Fault, ...] = (
        Kill(at, random_log_uniform(rng, lasting), server),
        PowerFailure(at, lasting, (server,), pick_one(rng, tuple(Fate))),
    )
    stalls: tuple[Fault, ...] = (
        Partition(at, lasting, (server,)),
        Partition(at, 2 * lasting, (server,)),
        Pause(at, lasting, server),
    )
    return pick_one(rng, crashes if len(_server_names(plan)) == 1 else (*crashes, *stalls))


def _build_handover_faults(plan: Plan, at: int, server: str) -> list[Fault]:
    """Return the faults that ask the leaders of all replicated streams to hand over to one server."""
    owners = [each for each in plan.clients or () if isinstance(each, AddStream | Send | Vary) and each.replicas > 1]
    return [HandOver(at, 0, stream, to=server) for stream in dict.fromkeys(each.stream for each in owners)]


def _admin_request_times(plan: Plan) -> list[int]:
    """Return the times at which clients change or remove something, if no fault delays them."""
    times = [each.at_ms for each in plan.clients or () if isinstance(each, Administration | Scale)]
    for each in plan.clients or ():
        if isinstance(each, Vary):
            steps = (each.count * (n + 1) // (len(each.requests) + 1) for n in range(len(each.requests)))
            times += [each.at_ms + step * each.every_ms for step in steps]
    return [at for at in times if _READY_MS <= at < plan.heal_ms]


def _add_fault_during_admin_request(rng: Rng, plan: Plan) -> Plan:
    """Fail a server, or all of them, while an administrator's request is being committed or just afterwards."""
    for _ in range(_ATTEMPTS):
        if _admin_request_times(plan) or not any(isinstance(each, AddStream) for each in plan.clients or ()):
            break
        plan = with_random_action(rng, plan)
    at = pick_one(rng, _admin_request_times(plan) or [_READY_MS]) + rng.below(_COMMIT_MS)
    if rng.below(3) == 0:
        return _add_faults(
            plan, PowerFailure(at, random_log_uniform(rng, 300), _server_names(plan), pick_one(rng, tuple(Fate)))
        )
    return _add_faults(plan, _generate_short_outage(rng, at, pick_one(rng, (LEADER, *_server_names(plan))), plan))


def _add_late_cluster_restart(rng: Rng, plan: Plan) -> Plan:
    """Restart every server after most of the work is done, sometimes twice, so that all state comes from disk."""
    at = rng.between((_READY_MS + plan.heal_ms) // 2, max(_READY_MS, plan.heal_ms - 50))
    times = (at, at + 60 + random_log_uniform(rng, 1_500))[: rng.between(1, 2)]
    return _add_faults(plan, *(Kill(when, 50, server) for when in times for server in _server_names(plan)))


def _add_handover_to_recovered_server(rng: Rng, plan: Plan) -> Plan:
    """Make a server the leader directly after it has restarted or caught up from a snapshot."""
    server, away = pick_one(rng, _server_names(plan)), rng.between(200, 1_200)
    at = rng.between(_READY_MS, max(_READY_MS, plan.heal_ms - away - _CATCH_UP_MS))
    absences: tuple[Fault, ...] = (
        Kill(at, away, server),
        Partition(at, away, (server,)),
        LostDisk(at + away - 50, 50, server),
    )
    gone = pick_one(rng, absences)
    setup = replace(plan.setup or Setup(), snapshot_entries=pick_one(rng, SNAPSHOTS[:3]))
    back = at + away + rng.between(_CATCH_UP_MS // 2, _CATCH_UP_MS)
    return replace(_add_faults(plan, gone, *_build_handover_faults(plan, back, server)), setup=setup)


def with_leader_lost_before_commit(rng: Rng, plan: Plan, at: int = 0) -> Plan:
    """Slow the leader's links and then fail it, so that its successor commits entries that it never applied."""
    at = at or rng.between(_READY_MS, max(_READY_MS, plan.heal_ms - 2 * ELECTION_MS[1]))
    delay = rng.between(40, 120)
    fails = at + rng.between(3 * delay, 6 * delay)
    return _add_faults(
        plan, SlowLinks(at, fails - at, (LEADER,), delay), _generate_short_outage(rng, fails, LEADER, plan)
    )


def with_isolated_leader(rng: Rng, plan: Plan, server: str) -> Plan:
    """Make a server the leader of every replicated stream, and then partition it while clients can still reach it."""
    at = rng.between(_READY_MS, _READY_MS + 200)
    cut = Partition(at + rng.between(300, 800), ELECTION_MS[1] + rng.between(*ELECTION_MS), (server,))
    return _add_faults(plan, *_build_handover_faults(plan, at, server), cut)


def _add_outage_of_all_streams_leader(rng: Rng, plan: Plan) -> Plan:
    """Make one server the leader of every stream, and then fail it, sometimes while its disk is slow."""
    server = pick_one(rng, _server_names(plan))
    at = rng.between(_READY_MS, max(_READY_MS, plan.heal_ms - 2 * ELECTION_MS[0]))
    fails = at + rng.between(100, 500)
    slow = [SlowDisk(at, fails - at, server, random_log_uniform(rng, 1_000))] if rng.below(3) == 0 else []
    return _add_faults(
        plan, *_build_handover_faults(plan, at, server), *slow, _generate_short_outage(rng, fails, server, plan)
    )


_OF_ONE: Final[tuple[Callable[[Rng, Plan], Plan], ...]] = (_add_fault_during_admin_request, _add_late_cluster_restart)
_OF_MANY: Final = (
    *_OF_ONE,
    _add_handover_to_recovered_server,
    _add_handover_to_recovered_server,
    _add_outage_of_all_streams_leader,
    with_leader_lost_before_commit,
)
