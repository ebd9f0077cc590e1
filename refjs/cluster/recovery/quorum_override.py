"""Going on without a majority, because an operator gave the other servers up (CLU-MET-010).

For the metadata the operator says so by ``META.RESCUE``, of which there is an end: by then the lost servers should
have been removed from the cluster.  The streams whose majority was removed follow on their own.  Nor does a stream
wait for the vote of a removed server where its logs are empty, and would else need the votes of all.
"""

from __future__ import annotations

from typing import Final, final

from refjs.cluster.group import Group
from refjs.cluster.logs import META, ClusterLogs
from refjs.engine.engine import Engine
from refjs.types.log_line import Level
from refjs.types.units import MINUTE, Nanos

RESCUE: Final[Nanos] = 5 * MINUTE


def begin(meta: Group, quorum: int, now: Nanos) -> None:
    """Let ``quorum`` servers decide on the metadata, and look for a leader at once."""
    meta.rescued_until = now + RESCUE
    meta.raft.lower_quorum(quorum, now)
    meta.touch()


@final
class QuorumOverride:
    """Looks after the groups of one server that lack a majority for good."""

    def __init__(self, logs: ClusterLogs, engine: Engine) -> None:
        self._logs = logs
        self._engine = engine

    def look_after(self, now: Nanos) -> None:
        """End what was allowed for a while, and let streams go on whose other servers were removed."""
        meta = self._logs.groups[META]
        if meta.rescued_until and (now >= meta.rescued_until or not meta.raft.state.members.lowered):
            meta.rescued_until = 0
            meta.raft.lower_quorum(0, now)
            meta.touch()
            quorum = meta.raft.state.members.quorum
            self._engine.log(Level.WARN, f"JetStream metadata: unsafe quorum rescue stopped, quorum is {quorum}")
        if meta.raft.leader:
            members = meta.raft.members.everybody()
            for group in self._logs.groups.values():
                if group.wanted:
                    known: set[str] = {*members, *group.wanted}
                    group.raft.give_up(tuple([peer for peer in group.raft.peers if peer not in known]))
                    if group.is_leaderless():
                        self._go_on(group, known, now)
                else:
                    group.raft.give_up(())

    def _go_on(self, group: Group, known: set[str], now: Nanos) -> None:
        """Let a majority of those decide that are members of the cluster, or shall keep the stream."""
        raft = group.raft
        left = [peer for peer in raft.peers if peer in known]
        if raft.me in left and len(left) < raft.state.members.quorum:
            gone = ", ".join(peer for peer in raft.peers if peer not in known)
            self._engine.log(Level.WARN, f"JetStream group {group.name} goes on without {gone}, removed for good")
            raft.lower_quorum(len(left) // 2 + 1, now)
            group.touch()
