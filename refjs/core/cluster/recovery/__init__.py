"""The policies with which a clustered server recovers from lost servers, lost quorums and lost data.

Every two seconds, ``Node._run_periodic_checks`` runs the policies on the server's groups in this order:

1. ``membership_manager`` runs only on the meta leader. The manager adds new servers to the cluster, moves streams off
   removed servers, and adds missing replicas.
2. ``lost_quorums`` reports groups that have had no contact with a majority for ten seconds. The replicas of a
   leaderless stream serve direct gets.
3. ``single_replica_recovery`` resumes a damaged stream from its readable data if no other server holds the stream.
   Otherwise, it starts ``damaged_logs``, in which a majority of damaged replicas repair each other.
4. ``quorum_override`` lets a group continue without a majority if its other members were permanently removed. The meta
   group needs an operator's override, which lasts five minutes.
5. ``damaged_replicas`` makes a replica with a damaged index give up leadership and request a snapshot. A replica also
   gives up leadership if its account does not have JetStream enabled on this server.
6. ``cluster.groups.membership_change`` takes the next step of each membership change in progress.

``cluster.groups.replica_health`` has a diagram of the kinds of damage and their repair. Raft repairs a gap in a log by
itself (``raft.follower``), so that case needs no policy while there is a leader. ``message_repair`` starts as soon as a
message is found unreadable.
"""
