"""Monitoring data about other servers: route connections, leaf node remotes and Raft groups.

The broker only reads the state of routes and Raft groups. The server process manages the routes, and the cluster node
manages the Raft groups.
"""

from dataclasses import field
from typing import final

from refjs.core.lazy_dataclass import dataclass
from refjs.core.types.units import Nanos

type ConsumerList = dict[str, tuple[Nanos, bytes]]
"""The creation time and the encoded configuration of each consumer of a stream, by name."""


@final
@dataclass(slots=True)
class RemoteView:
    """A hub to which this server is configured to connect as a leaf node. ``urls`` contains no passwords."""

    account: str
    urls: tuple[str, ...]
    connected: bool


@final
@dataclass(slots=True)
class RouteView:
    """A route connection to another server. Times are nanoseconds since the Unix epoch, and sizes are bytes."""

    number: int
    server_id: str
    name: str
    host: str
    port: int
    started: Nanos = 0
    active: Nanos = 0
    """The time at which a message was last sent or received on the route."""
    rtt: Nanos = 0
    solicited: bool = False
    """Whether this server initiated the connection."""
    configured: bool = False
    pending: int = 0
    in_msgs: int = 0
    out_msgs: int = 0
    in_bytes: int = 0
    out_bytes: int = 0


@final
@dataclass(slots=True)
class MemberView:
    """The leader's view of another member of a Raft group.

    A follower knows when it last received a message from the leader, but has no such data for other followers.
    """

    name: str
    heard_at: Nanos = 0
    """The time of the last message from the Raft group member, or 0 if no message has been recorded."""
    match: int = 0
    """The highest log index that the member is known to have stored."""
    current: bool = False


@final
@dataclass(slots=True)
class GroupView:
    """The monitoring view of a Raft group on this server."""

    name: str
    state: str
    """This server's role in the group: ``LEADER``, ``FOLLOWER`` or ``CANDIDATE``."""
    leader: str = ""
    leader_since: Nanos = 0
    """The time at which this server became the leader, or 0 if it is not the leader."""
    size: int = 0
    quorum: int = 0
    rescued: bool = False
    """Whether an operator has lowered the group's quorum."""
    term: int = 0
    vote: str = ""
    committed: int = 0
    applied: int = 0
    first_index: int = 0
    last_index: int = 0
    last_term: int = 0
    log_bytes: int = 0
    compacted_at: Nanos = 0
    """The time of the meta group's last compaction, or 0 if there was none. Other groups always report 0."""
    is_member: bool = True
    """Whether this server is a voting member of the Raft group. A non-voting server can only be a follower."""
    is_current: bool = False
    """Whether this server is a voter that has caught up with the group and keeps up with it (CLU-REC-008)."""
    is_new: bool = False
    """Whether the group's stream is known to have been created after this server started."""
    lacks_space: bool = False
    """Whether this server discards the group's new messages because it is over its storage limit (CLU-REC-009)."""
    heals: bool = False
    """Whether this server has lost log entries or messages, which other members must restore."""
    fault: str = ""
    """The error that stopped this server's replica of the Raft group, or an empty string if the replica is running."""
    members: list[MemberView] = field(default_factory=list)
