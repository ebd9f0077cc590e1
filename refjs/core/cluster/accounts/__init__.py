"""The account state that the servers of a cluster share (docs/run-the-server/security.md, docs/decisions/0015).

None of this state is in a Raft log, because a cluster without JetStream or without a quorum must still authenticate
clients. Servers exchange it in ``AccountNote`` messages, which ``shared_accounts`` dispatches to the other modules.
"""
