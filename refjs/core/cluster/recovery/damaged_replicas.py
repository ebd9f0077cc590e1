"""Handling of replicas that should not lead, because their state is damaged or their account lacks JetStream.

A replica that should not lead transfers leadership to a more suitable server. A damaged replica also keeps requesting a
snapshot from the leader until the snapshot arrives.
"""

from __future__ import annotations

from refjs.core.cluster.logs import ClusterLogs
from refjs.core.cluster.recovery.message_repair import ask_if_peers_broken
from refjs.core.cluster.replica_health import ReplicaHealth
from refjs.core.cluster.roster import Roster
from refjs.core.jetstream.api.jetstream import JetStream
from refjs.core.types.units import Nanos


def recover_damaged_replicas(logs: ClusterLogs, now: Nanos) -> None:
    """Make each damaged replica transfer leadership if it is the leader, or request a snapshot if it is not.

    A replica that has only lost messages does neither, because it fetches them (``recovery.message_repair``).
    """
    for group in logs.groups.values():
        if group.health is not ReplicaHealth.BROKEN:
            continue
        if group.raft.leads():
            if not ask_if_peers_broken(logs, group):
                group.transfer_leadership(now)
        else:
            group.raft.renew(now)
            group.schedule_processing()


def hand_over_if_jetstream_disabled(logs: ClusterLogs, jetstream: JetStream, roster: Roster, now: Nanos) -> None:
    """Transfer leadership of streams whose account does not have JetStream enabled on this server.

    Leadership moves to a server on which the stream's account has JetStream enabled. An account can have JetStream
    enabled on only some servers during a rolling configuration reload, or if the operator forgot to update a server.
    """
    asleep = jetstream.disabled_accounts_with_streams()
    for known in jetstream.assignments() if asleep else []:
        group = logs.groups.get(known.group)
        if group is not None and known.account in asleep and group.raft.leads():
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
                group.raft.transfer(successors[turn % len(successors)], now)
                group.schedule_processing()
