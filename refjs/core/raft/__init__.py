"""The Raft consensus algorithm as a sans-IO state machine.

The application that embeds Raft provides the network, the disk and the clock, as docs/reference/python-api.md
describes. "The paper" in this package is Ongaro and Ousterhout's "In Search of an Understandable Consensus Algorithm",
and "the thesis" is Ongaro's dissertation.

- ``messages`` defines the messages between servers, and ``encoding`` serializes them.
- ``config`` defines the settings of a group.
- ``state`` holds the per-server state from Figure 2 of the paper.
- ``election``, ``leader`` and ``follower`` implement the rules that change the state.
- ``deviations`` breaks single rules on purpose, for imitated releases and for model checkers.
- ``quorum`` tracks the group's membership and quorum size.
- ``outbox`` holds each message back until the state that the message depends on is durable.
- ``durable_state`` stores the persistent state through the ``Disk`` interface.
- ``node.Raft`` is the entry point, and ``cluster.groups.group.GroupLog`` adapts it to the ``Log`` interface.
- ``recovery`` returns a server to its group after data loss.
- ``election_hints`` lets the application start an election earlier or later.
- ``snapshot_offers`` lets the application supply a snapshot on demand.
- ``inspection`` copies, compares and checks a server for model checkers and tests.
"""
