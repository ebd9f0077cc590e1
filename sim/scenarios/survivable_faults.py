"""Decides which combinations of faults the durability guarantee covers (docs/run-the-server/durability.md).

Acknowledged data has been fsynced on a quorum of servers. Kills, pauses, partitions, clock faults and power failures
cannot lose fsynced data, however many servers they affect.

Faults that destroy fsynced data must be limited to a minority of the servers. If two of three disks are damaged, a
message may have been stored on only those two disks. The cluster tolerates fewer damaged disks if an operator shrinks
the Raft group or a stream has fewer replicas. A server that fails permanently counts as a lost disk. Decommissioning a
server destroys no stream data, because the server's streams are moved away first. Servers are decommissioned one at a
time, so all decommissions together count as one lost copy of the metadata.

The durability guarantee covers disk damage only if the server can detect the damage. A server that detects a gap in its
log does not vote until the gap is repaired. A truncated log or a stale file looks intact, so the affected server may
help to elect a leader that lacks committed entries. The durability guarantee does not cover undetectable damage, even
on a single server. If a plan's faults go beyond the durability guarantee, any data loss is reported as *allowed loss*.
"""

from dataclasses import dataclass
from typing import Final, final

from msgspec.structs import replace

from refjs.support.wording import join_with_and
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
from sim.plans.actions import AddStream, Meddle, Scale, Send, Vary
from sim.plans.plan import Plan
from sim.world.setup import Setup
from sim.world.sites import replace_sites_with_servers

_SILENT: Final = "{who} loses the fsynced end of a file, which looks like a write interrupted by a crash"
_BYZANTINE: Final = "{who} restarts with a stale block in a file, which may be indistinguishable from current data"


@final
@dataclass(frozen=True, slots=True)
class Cover:
    """Whether the durability guarantee covers a fault plan, and the reasons if the plan is not covered."""

    survivable: bool
    reasons: tuple[str, ...] = ()


def assess_survivability(plan: Plan, setup: Setup) -> Cover:
    """Determine whether all acknowledged data must survive ``plan``."""
    reasons = [_BYZANTINE.format(who=fault.target) for fault in plan.faults if isinstance(fault, StaleRestore)]
    reasons += [
        _SILENT.format(who=fault.target) for fault in plan.faults if isinstance(fault, Truncation | MisdirectedWrites)
    ]
    servers = min([setup.servers, *(len(fault.members) for fault in plan.faults if isinstance(fault, Reshape))])
    replicas = [action.replicas for action in plan.clients or () if isinstance(action, AddStream | Scale | Send | Vary)]
    replicas += [1 for action in plan.clients or () if isinstance(action, Meddle)]
    of_streams = tuple(fault for fault in plan.faults if not _affects_only_metadata(fault))
    for faults, members in ((_merge_decommissions(plan.faults), servers), (of_streams, min([servers, *replicas]))):
        damaged, quorum = _damaged_servers(faults, replace(plan, setup=setup).server_names, setup), members // 2 + 1
        if len(damaged) > members - quorum:
            verb = "loses" if len(damaged) == 1 else "lose"
            reasons.append(f"{join_with_and(damaged)} {verb} fsynced data, and the quorum is {quorum} of {members}")
            break
    return Cover(not reasons, tuple(dict.fromkeys(reasons)))


def destroys_synced_data(fault: Fault) -> bool:
    """Return whether a fault destroys fsynced data."""
    return isinstance(
        fault, LostDisk | BitFlips | Truncation | StaleRestore | MisdirectedWrites | Replace | Decommission
    )


def _merge_decommissions(faults: tuple[Fault, ...]) -> tuple[Fault, ...]:
    """Return the faults with all decommissions merged into one, because servers are decommissioned one at a time."""
    planned = [fault for fault in faults if isinstance(fault, Decommission)]
    if len(planned) <= 1:
        return faults
    return (*(fault for fault in faults if fault not in planned), replace(planned[0], target=LEADER))


def _affects_only_metadata(fault: Fault) -> bool:
    """Return whether a fault affects only the metadata, which is replicated on every server."""
    if isinstance(fault, Decommission):
        return True
    return isinstance(fault, BitFlips | Truncation | StaleRestore) and fault.files is FileClass.META


def _damaged_servers(faults: tuple[Fault, ...], servers: tuple[str, ...], setup: Setup) -> list[str]:
    """Return the damaged servers, counting each fault that targets the leader as a different server."""
    targets = [target for fault in faults if destroys_synced_data(fault) for target in fault.servers()]
    struck = replace_sites_with_servers(setup.sites, targets)
    named = [server for server in servers + setup.leaf_node_names if server in struck]
    leaders = [f"the current leader ({number})" for number in range(1, struck.count(LEADER) + 1)]
    return (named + leaders)[: len(servers)]
