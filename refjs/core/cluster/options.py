"""The settings that control how a server takes part in its cluster."""

from dataclasses import field
from functools import partial
from typing import final

from refjs.core.cluster.placement import Spread
from refjs.core.lazy_dataclass import dataclass
from refjs.core.raft.config import RaftRules
from refjs.core.types.units import SECOND, Nanos, ServerId


@final
@dataclass(slots=True)
class ClusterOptions:
    """A server's cluster settings. Durations are in nanoseconds.

    ``servers`` lists the cluster's initial members, including this server (``me``). A server that joins later sets
    ``joins`` and lists the servers that it can reach. A joining server cannot vote until the cluster has added it as a
    member.
    """

    me: ServerId
    servers: list[ServerId]
    joins: bool = False
    tags: list[str] = field(default_factory=list)
    """The server's tags, which a stream can require in its placement (CLU-PLC-001)."""
    spread: Spread = field(default_factory=Spread)
    election_min: Nanos = 4 * SECOND
    election_max: Nanos = 9 * SECOND
    heartbeat: Nanos = 1 * SECOND
    rules: RaftRules = field(default_factory=partial(RaftRules, guard_empty_votes=True))
    """``guard_empty_votes`` is on by default, because a server with an empty log may have lost its disk."""
    cautious: bool = True
    """Whether servers use pre-vote, and ignore vote requests while they have an active leader."""
    compact_entries: int = 10_000
    """The number of entries after which a group's log is considered for compaction."""
    retain_entries: int = 256
    """The number of log entries kept in memory after compaction, for followers that are slightly behind."""
    snapshot_part: int = 64 * 1024
    """The size in bytes of each snapshot chunk."""
    window: int = 8
    """The maximum number of non-empty AppendEntries messages in flight to one follower.

    A follower acknowledges a message only after it has fsynced the entries.
    """
    routes_time_out: bool = False
    """Whether the embedding application reports ``PeerLost`` for a server that stays silent."""
    trusts_open_routes: bool = False
    """Whether all interest of a silent server is kept until its route closes. Only an imitated release sets this."""
    counter_campaign: Nanos = 0
    """See ``RaftConfig.counter_campaign``. Only an imitated release sets this."""
    pauses_for_handover: bool = True
    """Whether a step-down delays requests. Only ``cluster.weakening`` changes this setting and the next three."""
    fails_over_at_once: bool = True
    """Whether a closed route starts elections, and repeats the pull requests that the peer was serving."""
    confirms_reads: bool = True
    """Whether a replica answers a get only if no newer write can exist. Only an imitated release changes this."""
    prompt_commit: bool = False
    """Whether the followers of a stream learn of each commit immediately, instead of with the next entry."""
