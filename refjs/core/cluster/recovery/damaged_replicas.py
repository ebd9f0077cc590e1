"""Handling of replicas that should not lead, because their state is damaged or their account lacks JetStream.

A replica that should not lead transfers leadership to a more suitable server. A damaged replica also keeps requesting a
snapshot from the leader until the snapshot arrives.
"""

from refjs.core.cluster.groups.logs import ClusterLogs
from refjs.core.cluster.groups.replica_health import ReplicaHealth
from refjs.core.cluster.recovery.message_repair import ask_if_peers_broken
from refjs.core.cluster.routes.roster import Roster
from refjs.core.engine.jobs import walk_values
from refjs.core.jetstream.api.jetstream import JetStream
from refjs.core.raft.recovery import request_snapshot
from refjs.core.types.steps import Steps


def recover_damaged_replicas(logs: ClusterLogs) -> Steps[None]:
    """Make each damaged replica transfer leadership if it is the leader, or request a snapshot if it is not.

    A replica that has only lost messages does neither, because it fetches them (``recovery.message_repair``).
    """
    for group in walk_values(logs.groups):
        if group.health is ReplicaHealth.BROKEN:
            if not group.raft.leads():
                request_snapshot(group.raft, logs.now)
                group.schedule_processing()
            elif not ask_if_peers_broken(logs, group):
                group.transfer_leadership(logs.now)
        yield 1


def hand_over_if_jetstream_disabled(logs: ClusterLogs, jetstream: JetStream, roster: Roster) -> Steps[None]:
    """Transfer leadership of streams whose account does not have JetStream enabled on this server.

    Leadership moves to a server on which the stream's account has JetStream enabled. An account can have JetStream
    enabled on only some servers during a rolling configuration reload, or if the operator forgot to update a server.
    """
    for known in jetstream.walk_assignments() if jetstream.unserved_stream_assignments() else ():
        group, now = logs.groups.get(known.group), logs.now
        if group is not None and known.account not in jetstream.streams and group.raft.leads():
            progress = group.raft.state.progress
            awake = [
                peer
                for peer in progress
                if peer in group.raft.peers and roster.can_serve_account(peer, known.account, now)
            ]
            if awake:
                last = max(progress[peer].match for peer in awake)
                successors = [peer for peer in awake if progress[peer].match == last]
                # Choose a different successor on each attempt, because a damaged successor may transfer leadership
                # back.
                turn = group.raft.term // 2
                group.raft.transfer_leadership(successors[turn % len(successors)], now)
                group.schedule_processing()
        yield 1
