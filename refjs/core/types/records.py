"""The records in API responses that describe streams, consumers and accounts.

The state machines fill in the records, and the ``api_json`` package encodes them as JSON. Times are nanoseconds since
the Unix epoch, and durations are nanoseconds. ``None`` or 0 means "absent" only if the field's documentation says so.
"""

from dataclasses import field
from typing import Final, final

from refjs.core.lazy_dataclass import dataclass
from refjs.core.types.config import ConsumerConfig, Placement, StreamConfig, StreamSource
from refjs.core.types.units import Nanos, Seq

NEVER: Final[Nanos] = -62_135_596_800_000_000_000
"""Go's zero time, which prints as ``0001-01-01T00:00:00Z`` and means that an event has not happened yet."""


@final
@dataclass(slots=True)
class StreamState:
    """The state of a stream: its message counts, size and sequence range (STR-INF-002)."""

    messages: int = 0
    bytes: int = 0
    first_seq: Seq = 0
    first_ts: Nanos = NEVER
    last_seq: Seq = 0
    last_ts: Nanos = NEVER
    num_subjects: int = 0
    num_deleted: int = 0
    consumer_count: int = 0
    deleted: str = ""
    """The deleted sequences, already encoded as a JSON array without the enclosing brackets."""
    subjects: str = ""
    """The message count of each requested subject, already encoded as a JSON object without the enclosing braces."""
    lost: str = ""
    """The messages that were lost to disk damage, already encoded as a JSON object without the enclosing braces."""


@final
@dataclass(slots=True)
class SourceInfo:
    """The replication status of a mirror or a source (STR-MIR-006, STR-SRC-006)."""

    source: StreamSource
    lag: int = 0
    """The number of messages that have not been copied from the origin stream yet."""
    active: Nanos = -1
    """The time since the last contact with the origin stream, or -1 if there has been no contact."""
    seq: Seq = 0
    """The sequence in the origin stream of the last copied message, or 0 if no message has been copied."""
    error: str = ""
    """The error that currently prevents copying, as a JSON object, or an empty string if there is no error."""


@final
@dataclass(slots=True)
class PeerInfo:
    """A group member as the leader sees it (CLU-INF-001). ``active`` is the time since the member last responded."""

    name: str
    current: bool
    offline: bool = False
    active: Nanos = 0
    lag: int = 0


@final
@dataclass(slots=True)
class DesiredInfo:
    """The target placement of a stream that is being moved or scaled, and the current stage (CLU-INF-003)."""

    created: Nanos
    peers: list[str]
    origin_replicas: int = 0
    """The replica count before the stream began to move or scale.

    ``origin_replicas`` is 0 if neither the replica count nor the placement is changing.
    """
    origin_placement: Placement | None = None
    stage: str = ""
    description: str = ""


@final
@dataclass(slots=True)
class GroupInfo:
    """The cluster info of a stream or consumer (CLU-INF-001). With one replica, only the leader is listed."""

    cluster: str
    group: str = ""
    leader: str = ""
    leader_since: Nanos = 0
    traffic_account: str = ""
    replicas: list[PeerInfo] = field(default_factory=list)
    desired: DesiredInfo | None = None

    def servers(self) -> list[str]:
        """Return the names of the leader, if there is one, and of the other replicas."""
        return ([self.leader] if self.leader else []) + [peer.name for peer in self.replicas]

    def limited_to_replica_count(self, size: int) -> GroupInfo:
        """Return the cluster info reduced to ``size`` servers, keeping the leader and preferring online replicas.

        The replicas are those whose names follow the leader's name, wrapping around. A suitable leader can therefore
        exclude any one server (CLU-CHG-010).
        """
        if not self.leader or size > len(self.replicas):
            return self
        if size == 1:
            return GroupInfo(self.cluster, leader=self.leader)
        chosen = sorted(self.replicas, key=lambda peer: (peer.offline, peer.name < self.leader))[: size - 1]
        kept = [peer for peer in self.replicas if peer in chosen]
        return GroupInfo(
            self.cluster, self.group, self.leader, self.leader_since, self.traffic_account, kept, self.desired
        )


@final
@dataclass(slots=True)
class StreamInfo:
    """The stream info in the INFO, CREATE, UPDATE and LIST responses (STR-INF-001)."""

    config: StreamConfig
    created: Nanos
    state: StreamState
    ts: Nanos
    mirror: SourceInfo | None = None
    sources: list[SourceInfo] = field(default_factory=list)
    cluster: GroupInfo | None = None
    """The stream's cluster info, or None on a standalone server."""
    alternates: list[str] = field(default_factory=list)
    """The names of the stream and its mirrors, if the stream has mirrors in a cluster (STR-INF-014)."""


@final
@dataclass(slots=True)
class SequenceInfo:
    """A pair of a consumer sequence and a stream sequence, as reported in consumer info.

    ``last_active`` is omitted from the JSON response if it is 0 (CON-POS-008).
    """

    consumer_seq: Seq = 0
    stream_seq: Seq = 0
    last_active: Nanos = 0


@final
@dataclass(slots=True)
class PinnedClient:
    """The pinned client of a priority group, and the time at which the client was pinned (CON-PRI-006).

    ``pin`` is empty if the priority group has no pinned client.
    """

    group: str
    pin: str = ""
    since: Nanos | None = None


@final
@dataclass(slots=True)
class ConsumerInfo:
    """The consumer info in the INFO, CREATE and LIST responses (CON-API-011)."""

    stream_name: str
    name: str
    created: Nanos
    config: ConsumerConfig
    delivered: SequenceInfo
    ack_floor: SequenceInfo
    num_ack_pending: int
    num_redelivered: int
    num_waiting: int
    num_pending: int
    ts: Nanos
    push_bound: bool = False
    cluster: GroupInfo | None = None
    pause_remaining: Nanos = 0
    """The time until the consumer resumes, or 0 if the consumer is not paused (CON-PAU-002)."""
    pinned: PinnedClient | None = None
    """The state of the consumer's priority group, if the consumer has one."""


@final
@dataclass(slots=True)
class AccountLimitsInfo:
    """An account's JetStream limits. A value of -1 means unlimited (STR-API-020)."""

    max_memory: int = -1
    max_storage: int = -1
    max_streams: int = -1
    max_consumers: int = -1
    max_ack_pending: int = -1
    memory_max_stream_bytes: int = -1
    storage_max_stream_bytes: int = -1
    max_bytes_required: bool = False


@final
@dataclass(slots=True)
class AccountInfo:
    """An account's JetStream usage, in bytes and counts (STR-API-020)."""

    memory: int = 0
    storage: int = 0
    reserved_memory: int = 0
    reserved_storage: int = 0
    streams: int = 0
    consumers: int = 0
    limits: AccountLimitsInfo = field(default_factory=AccountLimitsInfo)
    domain: str = ""
    api_total: int = 0
    api_errors: int = 0
    tiers: dict[str, AccountInfo] = field(default_factory=dict)
    """The usage and limits of each tier (``R1``, ``R3``), if the account has tiered limits."""
