"""The fault atlas: which combinations of faults the promise covers (docs/durability.md).

What was acknowledged stands on the synced disks of a quorum.  Kills, pauses, partitions, clocks and power failures of
any number of servers therefore take nothing.  What takes synced data from a disk must stay with a minority: with two
damaged servers of three, a message may have stood on those two alone.  Where an operator leaves the group to fewer
servers, or a stream has fewer replicas, a minority is smaller.  A machine that dies for good takes its disk with it.
One that is decommissioned keeps no stream by then, and only one at a time is missed by the metadata.

Damage must also be seen: a server that knows of a hole has no vote before it is healed.  A log that has lost its end,
or a file that is an old one again, shows nothing, and its server may elect another one that lags.  That is not covered,
even with one server.  A loss under a plan that is not covered is *allowed loss*.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final, final

from msgspec.structs import replace

from sim.faults import (
    LEADER,
    BitFlips,
    Decommission,
    Fault,
    FileClass,
    LostDisk,
    MisdirectedWrites,
    Replace,
    Reshape,
    StaleRestore,
    Truncation,
)
from sim.plans.actions import AddStream, Meddle, Scale, Send
from sim.plans.plan import Plan
from sim.wording import listed
from sim.world.setup import Setup

_SILENT: Final = "{who} loses the synced end of a file, which looks like a write that a crash cut short"
_BYZANTINE: Final = "{who} gets back an old piece of a file, which may look as good as the last one"


@final
@dataclass(frozen=True, slots=True)
class Cover:
    """Whether the promise covers a plan, and if not, why, in words."""

    survivable: bool
    reasons: tuple[str, ...] = ()


def survivable(plan: Plan, setup: Setup) -> Cover:
    """Tell whether everything acknowledged must survive ``plan``."""
    reasons = [_BYZANTINE.format(who=fault.target) for fault in plan.faults if isinstance(fault, StaleRestore)]
    reasons += [
        _SILENT.format(who=fault.target) for fault in plan.faults if isinstance(fault, Truncation | MisdirectedWrites)
    ]
    servers = min([setup.servers, *(len(fault.members) for fault in plan.faults if isinstance(fault, Reshape))])
    replicas = [action.replicas for action in plan.clients or () if isinstance(action, AddStream | Scale | Send)]
    replicas += [1 for action in plan.clients or () if isinstance(action, Meddle)]
    of_streams = tuple(fault for fault in plan.faults if not _is_about_metadata(fault))
    for faults, members in ((_one_at_a_time(plan.faults), servers), (of_streams, min([servers, *replicas]))):
        damaged, quorum = _damaged(faults, replace(plan, setup=setup).server_names), members // 2 + 1
        if len(damaged) > members - quorum:
            what = "loses what it" if len(damaged) == 1 else "lose what they"
            reasons.append(f"{listed(damaged)} {what} had synced, where {quorum} of {members} servers are a quorum")
            break
    return Cover(not reasons, tuple(dict.fromkeys(reasons)))


def damages(fault: Fault) -> bool:
    """Tell whether a fault takes from a disk what was synced."""
    return isinstance(
        fault, LostDisk | BitFlips | Truncation | StaleRestore | MisdirectedWrites | Replace | Decommission
    )


def _one_at_a_time(faults: tuple[Fault, ...]) -> tuple[Fault, ...]:
    """Return the faults with one for all planned replacements, of whichever server."""
    planned = [fault for fault in faults if isinstance(fault, Decommission)]
    if len(planned) <= 1:
        return faults
    return (*(fault for fault in faults if fault not in planned), replace(planned[0], target=LEADER))


def _is_about_metadata(fault: Fault) -> bool:
    """Tell whether a fault strikes the metadata alone, which all servers have, however few replicas a stream has."""
    if isinstance(fault, Decommission):
        return True
    return isinstance(fault, BitFlips | Truncation | StaleRestore) and fault.files is FileClass.META


def _damaged(faults: tuple[Fault, ...], servers: tuple[str, ...]) -> list[str]:
    """Return the damaged servers; the leader of the time may be another server each time."""
    struck = [target for fault in faults if damages(fault) for target in fault.servers()]
    named = [server for server in servers if server in struck]
    leaders = [f"the leader of the moment ({number})" for number in range(1, struck.count(LEADER) + 1)]
    return (named + leaders)[: len(servers)]
