"""Monitoring data about other servers: route connections, leaf node remotes and Raft groups.

The broker does not own this data. The server process manages the routes, and the cluster node manages the Raft groups.
"""

from __future__ import annotations

from dataclasses import field
from typing import final

from refjs.lazy_dataclass import dataclass
from refjs.types.units import Nanos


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
    """Another member of a Raft group, as the leader sees it. A follower has liveness data only for the leader."""

    name: str
    heard_at: Nanos = 0
    """The time of the last message from the member, or 0 if this server has no record of one."""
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
    is_member: bool = True
    """Whether this server is a voting member of the group. A non-voting server can only follow."""
    has_quorum: bool = False
    """On a leader, whether a majority has responded recently. On a follower, whether a leader is known."""
    heals: bool = False
    """Whether this server has lost log entries and cannot lead until other members have restored them."""
    fault: str = ""
    """The reason why this server has halted in the group, or an empty string if it is running."""
    members: list[MemberView] = field(default_factory=list)
