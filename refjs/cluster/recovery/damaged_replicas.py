"""Replicas that should not lead: those that lack a part of their state, and those that may not serve it.

Both hand leadership to a server that can do better.  A replica that lacks something asks its leader for the whole state
as well, again and again until that is there.
"""

from __future__ import annotations

from refjs.cluster.logs import ClusterLogs
from refjs.cluster.replica_health import ReplicaHealth
from refjs.cluster.roster import Roster
from refjs.jetstream.api.jetstream import JetStream
from refjs.types.units import Nanos


def renew_damaged(logs: ClusterLogs, now: Nanos) -> None:
    """Let each replica that has lost a part of its state follow, if another can lead, and ask for the whole."""
    for group in logs.groups.values():
        if group.health not in (ReplicaHealth.INCOMPLETE, ReplicaHealth.BROKEN):
            continue
        if group.raft.leads():
            group.step_aside(now, for_any=group.health is ReplicaHealth.BROKEN)
        else:
            group.raft.renew(now)
            group.touch()


def hand_over_sleeping(logs: ClusterLogs, jetstream: JetStream, roster: Roster, now: Nanos) -> None:
    """Hand streams whose account has no JetStream on this server over to servers where it has.

    So it is for a while when a reload reaches one server after the other, and for long when one of them was forgotten.
    """
    asleep = jetstream.sleeping_accounts()
    for known in jetstream.assignments() if asleep else []:
        group = logs.groups.get(known.group)
        if group is not None and known.account in asleep and group.raft.leads():
            progress = group.raft.state.progress
            awake = [peer for peer in progress if peer in group.raft.peers and roster.serves(peer, known.account, now)]
            if awake:
                last = max(progress[peer].match for peer in awake)
                successors = [peer for peer in awake if progress[peer].match == last]
                turn = group.raft.term // 2  # one may be hurt, and hand it back
                group.raft.transfer(successors[turn % len(successors)], now)
                group.touch()
