"""What a server of a cluster does about servers, quorums and data that are lost.

Every two seconds ``Node._look_after`` lets each policy look at the groups of its server, in this order:

1. ``membership_manager``, on the leader of the metadata only: takes servers into the cluster that have come, moves
   streams away from those that were removed, and gives streams the replicas that they lack.
2. ``lost_quorums``: tells of groups that have not heard of a majority for ten seconds.  Where a stream has no leader
   its replicas answer direct reads.
3. ``single_replica_recovery``: a log with a hole goes on with what can be read, if no other server keeps the stream.
4. ``quorum_override``: a group whose other members were removed for good goes on without a majority.  For the metadata
   an operator allows that, for five minutes.
5. ``damaged_replicas``: a replica that has lost a part of its state lets another lead, and asks for the whole.  One
   whose account has no JetStream on this server lets another lead, too.
6. ``cluster.membership_change`` takes the next step of each group that is on its way to other members.

What a replica can have lost, and what ends that, is drawn in ``cluster.replica_health``.  Raft itself fills a log that
has a hole (``raft.follower``); nothing here has to ask for that.
"""
