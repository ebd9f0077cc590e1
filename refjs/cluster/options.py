"""How a server takes part in its cluster."""

from __future__ import annotations

from dataclasses import field
from typing import final

from refjs.cluster.placement import Spread
from refjs.lazy_dataclass import dataclass
from refjs.raft.config import RaftRules
from refjs.types.units import SECOND, Nanos, ServerId


@final
@dataclass(slots=True)
class ClusterOptions:
    """``servers`` names the servers with which the cluster began, ``me`` among them; durations in ns.

    A server that comes later ``joins``: it names those that it can reach, and has no vote before it was taken in.
    """

    me: ServerId
    servers: list[ServerId]
    joins: bool = False
    tags: list[str] = field(default_factory=list)
    """What streams may ask for in their placement (CLU-PLC-001)."""
    spread: Spread = field(default_factory=Spread)
    election_min: Nanos = 4 * SECOND
    election_max: Nanos = 9 * SECOND
    heartbeat: Nanos = 1 * SECOND
    rules: RaftRules = field(default_factory=RaftRules)
    cautious: bool = True
    """Servers ask whether they would win before they campaign, and stay with a leader that they hear."""
    compact_entries: int = 10_000
    """After how many entries a group's log is replaced by a snapshot of the state."""
    retain_entries: int = 256
    """How many entries before a snapshot are kept in memory for followers that lag a little."""
    snapshot_part: int = 64 * 1024
    """In parts of how many bytes a snapshot is sent."""
    window: int = 8
    """How many messages with entries may be under way to a follower, which answers when it has synced them."""
