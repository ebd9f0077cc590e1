"""Continuing without a majority after an operator has declared the other servers lost (CLU-MET-010).

An operator lowers the meta group's quorum with ``META.RESCUE``. The lowered quorum lasts five minutes, and the operator
must remove the lost servers from the cluster within that time. A stream lowers its own quorum automatically if a
majority of its servers was removed from the cluster. An election among servers with empty logs normally needs every
vote, but it does not wait for removed servers. One of two replicas continues alone if the stream has lost its quorum
and an operator has taken it off the other server (CLU-CHG-011).
"""

from typing import Final, final

from refjs.core.cluster.groups.group import Group
from refjs.core.cluster.groups.logs import META, ClusterLogs, last_unapplied_revision
from refjs.core.cluster.groups.membership_change import Change, can_continue_as_sole_voter
from refjs.core.cluster.groups.replica_health import ReplicaHealth
from refjs.core.engine.engine import Engine
from refjs.core.engine.jobs import walk_values
from refjs.core.jetstream.api.jetstream import JetStream
from refjs.core.raft.recovery import lower_quorum, record_removed_voters
from refjs.core.types.log_line import Level
from refjs.core.types.steps import Steps
from refjs.core.types.units import MINUTE, Nanos, ServerId

RESCUE: Final[Nanos] = 5 * MINUTE


def begin_quorum_override(meta: Group, quorum: int, now: Nanos) -> None:
    """Temporarily lower the meta group's quorum to ``quorum`` servers, and start an election immediately."""
    meta.rescued_until = now + RESCUE
    lower_quorum(meta.raft, quorum, now)
    meta.schedule_processing()


@final
class QuorumOverride:
    """Manages the groups on this server that have permanently lost their majority."""

    def __init__(self, logs: ClusterLogs, engine: Engine) -> None:
        self._logs = logs
        self._engine = engine

    def end_if_expired(self, jetstream: JetStream) -> Steps[None]:
        """Restore the meta group's quorum if the operator's override has expired.

        Also lower the quorum of each stream that has lost its majority because servers were removed from the cluster.
        """
        meta, now = self._logs.groups[META], self._logs.now
        if meta.rescued_until and (now >= meta.rescued_until or not meta.raft.state.members.lowered):
            meta.rescued_until = 0
            lower_quorum(meta.raft, 0, now)
            meta.schedule_processing()
            quorum = meta.raft.state.members.quorum
            self._engine.log(Level.WARN, f"JetStream metadata: unsafe quorum rescue stopped, quorum is {quorum}")
        for group in walk_values(self._logs.groups):
            if not meta.raft.leader:
                return
            if group.wanted:
                self._give_up_removed_servers(group, meta.raft.members.everybody(), jetstream)
            else:
                group.is_alone = False
                record_removed_voters(group.raft, ())
            yield 1

    def _give_up_removed_servers(self, group: Group, members: tuple[ServerId, ...], jetstream: JetStream) -> None:
        # A removed server is ignored, so there is no need to wait until the quorum counts as lost.
        is_stuck = group.is_leaderless() or any(peer not in members for peer in group.raft.peers)
        group.is_alone = (group.is_alone or is_stuck) and _can_continue_as_sole_voter(group, jetstream)
        known: set[str] = {*(() if group.is_alone else members), *group.wanted}
        record_removed_voters(group.raft, tuple([peer for peer in group.raft.peers if peer not in known]))
        if group.is_leaderless() or group.is_alone:
            self._lower_quorum_to_remaining(group, known, self._logs.now)

    def _lower_quorum_to_remaining(self, group: Group, known: set[str], now: Nanos) -> None:
        """Lower a group's quorum to a majority of its remaining voters, ignoring servers that were removed."""
        raft = group.raft
        left = [peer for peer in raft.peers if peer in known]
        if raft.me in left and len(left) < raft.state.members.quorum:
            gone = ", ".join(peer for peer in raft.peers if peer not in known)
            self._engine.log(Level.WARN, f"JetStream group {group.name} continues without removed servers: {gone}")
            lower_quorum(raft, len(left) // 2 + 1, now)
            group.schedule_processing()


def _can_continue_as_sole_voter(group: Group, jetstream: JetStream) -> bool:
    raft, host = group.raft, jetstream.local_replica_for_group(group.name)
    if host is None or group.health is not ReplicaHealth.WHOLE:
        return False
    adopted = max(host.replica.revision, last_unapplied_revision(group))
    change = Change(group.origin, group.wanted, group.revision)
    return can_continue_as_sole_voter(raft.members, raft.me, change, settled=group.settled, adopted=adopted)
