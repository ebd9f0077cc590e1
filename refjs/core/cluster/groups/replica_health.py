"""The health states of a replica, and the transitions between the states.

::

                    a message is lost       its index is lost
        start -> WHOLE -------------> INCOMPLETE -------------> BROKEN
          |       ^ ^ ^                   |                       |
          |       | | '-------------------'                       |
          |       | |   the messages are fetched or given up      |
          |       | '---------------------------------------------'
          |       |     the leader's snapshot is installed, or no replica is intact
          |       |
          |       |  the acknowledged entries are restored,
          |       |  or the group has no other member
          '--> FENCED
            the log has a gap

        any ---- a disk write fails ----> HALTED ---- restart ----> start

Raft detects log gaps and disk failures, and ``Group`` records damage to the stored state. ``Group.health`` reports the
worst of these conditions. A stream whose files are unusable has a ``ClosedLog`` instead of a group until the server
restarts. A replica's health is independent of whether its group has a quorum (see ``recovery.lost_quorums``).
"""

from enum import IntEnum, unique


@unique
class ReplicaHealth(IntEnum):
    """The health of a replica, ordered from best to worst."""

    WHOLE = 0
    """The replica has all data that it acknowledged, so it can vote, apply entries and lead."""
    FENCED = 1
    """The replica's log has lost acknowledged entries, so the replica does not vote or start elections."""
    INCOMPLETE = 2
    """The replica has lost messages, so it fetches them from the other replicas, and still applies entries."""
    BROKEN = 3
    """The replica has lost its index or other state, so it requests a snapshot and stops applying entries.

    A broken replica also proposes no entries.
    """
    HALTED = 4
    """The replica's in-memory state may not match the disk, so the replica has stopped taking part in the group."""
