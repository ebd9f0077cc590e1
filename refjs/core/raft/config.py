"""Settings of a Raft group: timeouts, flow control and deliberate deviations from the algorithm.

By default, a group uses the same timeouts as nats-server (CLU-MET-004) and follows all of Raft's rules.
"""

from dataclasses import field
from typing import final

from refjs.core.lazy_dataclass import dataclass
from refjs.core.raft.messages import Peers
from refjs.core.types.units import SECOND, Nanos, ServerId


@final
@dataclass(frozen=True, slots=True)
class RaftRules:
    """Switches that make a server deviate from Raft. All switches are off by default, which is safe.

    A deviation from Raft has a switch only if the simulator must enable the deviation for a single server or a single
    run. The simulator models each nats-server release as a set of ``RaftRules`` switches
    (``sim.deployments.profiles``). The model checker explores the effect of each switch. Other injected bugs need no
    switch, because ``tools.mutants`` replaces a core function for the whole process.

    The module ``deviations`` implements every switch but ``guard_empty_votes``, which is safe and which clusters use.
    """

    vote_before_sync: bool = False
    """Send terms and votes before they are durable, so a server may vote twice in one term after a crash."""
    ack_before_sync: bool = False
    """Acknowledge entries before they are durable, as nats-server does without ``sync_interval: always``."""
    double_vote: bool = False
    """Allow a server to vote for several candidates in the same term, which can elect two leaders."""
    blind_vote: bool = False
    """Grant votes without checking that the candidate's log is up to date, which can lose committed entries."""
    count_old_terms: bool = False
    """Let a leader commit entries from earlier terms by counting replicas (Figure 8 of the Raft paper)."""
    vote_with_hole: bool = False
    """Let a server with a damaged log keep the readable entries and continue to vote and start elections."""
    truncate_committed: bool = False
    """Let a follower delete committed entries that conflict with the leader's log (NRG D7)."""
    hasty_changes: bool = False
    """Allow a membership change to affect several voters, or to start before the previous change commits."""
    guard_empty_votes: bool = False
    """Count votes from servers with empty logs only if every server has granted its vote, as nats-server does.

    A server with an empty log also confirms its leader's term with the other voters (see ``term_inquiry``).
    """


@final
@dataclass(frozen=True, slots=True)
class RaftConfig:
    """One server's configuration for a Raft group. Durations are in nanoseconds.

    ``peers`` lists the group's initial members, including this server (``me``). A server that joins later starts with
    an empty ``peers`` and learns the membership from the leader.
    """

    me: ServerId
    peers: Peers
    election_min: Nanos = 4 * SECOND
    election_max: Nanos = 9 * SECOND
    """The upper bound of the random election timeout.

    A server picks a new election timeout for each new leader and for each election.
    """
    heartbeat: Nanos = 1 * SECOND
    quorum_check: Nanos = 10 * SECOND
    """A leader steps down if no quorum has responded within this interval. A value of 0 disables the check."""
    transfer_timeout: Nanos = 1 * SECOND
    """A leader abandons a leadership transfer that has not completed within this time."""
    prevote: bool = True
    """Whether a server runs a pre-vote round before it increments its term (Raft thesis, section 9.6)."""
    sticky: bool = True
    """Whether a server ignores vote requests for ``election_min`` after a message from its leader (thesis 4.2.3)."""
    prompt_commit: bool = False
    """Whether the leader sends a new commit index immediately instead of with the next entry or heartbeat."""
    batch_entries: int = 256
    batch_bytes: int = 256 * 1024
    """The maximum bytes of entry data per AppendEntries message. A larger entry is sent in its own message."""
    ready_bytes: int = 0
    """The maximum bytes of committed entries that one ``Raft.ready`` call returns, or 0 for no limit.

    Limiting each batch of committed entries lets the server keep sending responses while it applies a long backlog.
    """
    window: int = 8
    """The maximum number of non-empty AppendEntries messages in flight to one follower."""
    snapshot_part: int = 64 * 1024
    """The size in bytes of each snapshot chunk."""
    snapshot_window: int = 4
    """The maximum number of snapshot chunks in flight to one follower.

    Too many snapshot chunks in flight would delay the leader's other messages to the same follower.
    """
    snapshot_beats: int = 10
    """The leader resends unacknowledged snapshot chunks after this many heartbeats without progress."""
    retain_entries: int = 256
    """The number of log entries kept in memory after compaction, for followers that are slightly behind."""
    rules: RaftRules = field(default_factory=RaftRules)
    window_bytes: int = 4 << 20
    """The maximum size of the entries in flight to one follower, not counting those that were batched."""
    counter_campaign: Nanos = 0
    """If nonzero, a server that refuses a candidate for its outdated log starts an election within this time.

    nats-server has no pre-vote, so such a candidate has just deposed the leader.
    """

    def __post_init__(self) -> None:
        assert 0 < self.election_min <= self.election_max
        assert 0 < self.heartbeat < self.election_min
        assert list(self.peers) == sorted(set(self.peers))
