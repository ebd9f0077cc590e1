"""The interfaces through which the JetStream API inspects and changes the cluster (CLU).

Each ``ClusterView`` method either answers immediately from local state or delivers its result later through a callback.
``SingleServer`` implements ``ClusterView`` for a standalone server, so most services do not need to know whether the
server is clustered. The few services that check ``is_standalone`` have a comment that explains why.
``ReplicaPlacement`` and ``LocalPlacement`` do the same for the choice of a stream's servers.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, final

from refjs.core.errors import table
from refjs.core.errors.table import ApiError
from refjs.core.types.config import Placement, StreamConfig
from refjs.core.types.rule_set import LATEST_RULES, REQUIRED_RULES, RuleSet

if TYPE_CHECKING:
    from refjs.core.engine.cluster_state import ConsumerList, GroupView
    from refjs.core.replica.metadata_entries import AssignStream
    from refjs.core.types.records import GroupInfo, PeerInfo

type ReplyCallback = Callable[[dict[str, bytes]], None]
"""A callback that receives the responses of the stream leaders, keyed by stream name.

A stream is omitted from the responses if its leader did not respond in time.
"""


class ClusterView(ABC):
    """The queries and operations that a cluster provides to the JetStream API."""

    is_standalone: bool = False
    """Whether the server runs without a cluster."""
    rules: RuleSet = REQUIRED_RULES
    """The rule set in force, which is the latest one that a leader may give an entry. It never goes back."""
    configured_peers: int = 0
    """The number of other servers that the configured routes may lead to. The embedder keeps it up to date."""

    @abstractmethod
    def groups(self) -> list[GroupView]:
        """Return the Raft groups of this server, for monitoring."""

    @abstractmethod
    def describe(self, assignment: AssignStream) -> GroupInfo | None:
        """Return a stream's cluster info as this server sees it, or None on a standalone server (CLU-INF-001)."""

    @abstractmethod
    def members(self, group: str) -> list[PeerInfo]:
        """Return the sorted member list of a Raft group, according to this server's local state."""

    @abstractmethod
    def leader_of(self, assignment: AssignStream) -> str:
        """Return the name of a stream's leader, or an empty string if this server knows of no leader."""

    @abstractmethod
    def leaderless(self, assignment: AssignStream) -> bool:
        """Return whether a stream has had no leader for long enough that clients should get an error (CLU-RD-002)."""

    @abstractmethod
    def damaged(self, assignment: AssignStream) -> bool:
        """Return whether a stream has no leader because its only replica, on this server, has a damaged log."""

    @abstractmethod
    def all_offline(self, assignment: AssignStream) -> bool:
        """Return whether all servers that hold a stream are offline (CLU-RD-004)."""

    @abstractmethod
    def is_online(self, server: str) -> bool:
        """Return whether a server is this one, or has been heard from recently."""

    @abstractmethod
    def without_leader(self) -> bool:
        """Return whether the meta group has had no leader for long enough that clients should get an error.

        See CLU-MET-003 and CLU-MET-005.
        """

    @abstractmethod
    def meta_leader(self) -> str:
        """Return the name of the meta leader, or an empty string if this server knows of none."""

    @abstractmethod
    def note_consumer(self, account: str, stream: str, consumer: str) -> None:
        """Note that a consumer was created or deleted, or with an empty name, that its stream has changed."""

    def can_all_follow(self, rules: RuleSet) -> bool:
        """Return whether every online server knows ``rules``. A cluster without JetStream never raises ``rules``."""
        return self.rules >= rules

    def has_running_majority(self, assignment: AssignStream) -> bool:
        """Return whether enough of a stream's servers are online to elect a leader."""
        holders = assignment.replica_servers()
        return 2 * sum(self.is_online(each) for each in holders) > len(holders)

    @abstractmethod
    def last_consumers(self, assignment: AssignStream) -> ConsumerList | None:
        """Return the consumers that a stream's leader last reported, or None if there is no report (CLU-RD-004)."""

    @abstractmethod
    def ask(self, account: str, about: str, streams: list[str], callback: ReplyCallback) -> None:
        """Query the leaders of ``streams``, and pass their responses to ``callback`` within a few seconds."""

    @abstractmethod
    def hand_over(self, group: str, wish: Placement) -> ApiError | None:
        """Transfer leadership of a group that this server leads. Return an error on failure (CLU-CHG-006)."""

    @abstractmethod
    def hand_over_meta(self, wish: Placement) -> ApiError | None:
        """Transfer leadership of the meta group to another server (CLU-MET-006)."""

    @abstractmethod
    def quorum_override(self, quorum: int) -> int | ApiError:
        """Temporarily lower the meta group's quorum to ``quorum``, and return the previous quorum (CLU-MET-010)."""

    @abstractmethod
    def find(self, server: str) -> str:
        """Return the name of the cluster member with the given name or peer ID, or an empty string."""

    @abstractmethod
    def check_replicas(self, replicas: int) -> ApiError | None:
        """Return an error if this deployment cannot support a consumer with ``replicas`` replicas."""

    @abstractmethod
    def check_servers(self, assignment: AssignStream, wanted: StreamConfig) -> ApiError | None:
        """Return an error if there are no suitable servers, or too little room, for an update (CLU-CHG-008)."""

    @abstractmethod
    def peers_after(self, assignment: AssignStream, wanted: StreamConfig) -> list[str]:
        """Return the servers that will host a stream after its configuration changes to ``wanted``, leader first.

        Return an empty list if the stream stays on its current servers.
        """

    @abstractmethod
    def abandon(self, assignment: AssignStream) -> None:
        """Request the deletion of a stream whose restore failed.

        The deletion request is best effort and may be lost (STR-RST-004).
        """

    @abstractmethod
    def dismiss(self, server: str, done: Callable[[], None]) -> ApiError | None:
        """Permanently remove a server from the cluster, and call ``done`` once the removal commits (CLU-MET-007).

        Return an error if another membership change is in progress, or if the server is no member or the last one.
        """


@final
class SingleServer(ClusterView):
    """The ``ClusterView`` implementation for a standalone server.

    A standalone server holds every stream and manages the metadata itself. The JetStream API looks for another leader
    only if this server is not the leader of a stream or of the metadata. A standalone server leads every stream and the
    metadata unless the corresponding log is damaged. ``SingleServer`` therefore answers every leadership query by
    reporting that there is no leader.
    """

    def __init__(self) -> None:
        self.is_standalone = True
        self.rules = LATEST_RULES

    def groups(self) -> list[GroupView]:
        return []

    def describe(self, assignment: AssignStream) -> None:
        return None

    def members(self, group: str) -> list[PeerInfo]:
        return []

    def leader_of(self, assignment: AssignStream) -> str:
        return ""

    def leaderless(self, assignment: AssignStream) -> bool:
        return True

    def damaged(self, assignment: AssignStream) -> bool:
        return True

    def all_offline(self, assignment: AssignStream) -> bool:
        return True

    def is_online(self, server: str) -> bool:
        return False

    def without_leader(self) -> bool:
        return True

    def meta_leader(self) -> str:
        return ""

    def note_consumer(self, account: str, stream: str, consumer: str) -> None:
        pass

    def last_consumers(self, assignment: AssignStream) -> None:
        return None

    def ask(self, account: str, about: str, streams: list[str], callback: ReplyCallback) -> None:
        callback({})

    def hand_over(self, group: str, wish: Placement) -> ApiError:
        return table.CLUSTER_REQUIRED

    def hand_over_meta(self, wish: Placement) -> ApiError:
        return table.CLUSTER_REQUIRED

    def quorum_override(self, quorum: int) -> ApiError:
        return table.CLUSTER_REQUIRED

    def find(self, server: str) -> str:
        return ""

    def check_replicas(self, replicas: int) -> ApiError | None:
        return table.STREAM_REPLICAS_NOT_SUPPORTED if replicas > 1 else None

    def check_servers(self, assignment: AssignStream, wanted: StreamConfig) -> None:
        return None

    def peers_after(self, assignment: AssignStream, wanted: StreamConfig) -> list[str]:
        return []

    def abandon(self, assignment: AssignStream) -> None:
        raise AssertionError("a standalone server assigns a stream only after restoring it")

    def dismiss(self, server: str, done: Callable[[], None]) -> ApiError:
        return table.CLUSTER_REQUIRED


class ReplicaPlacement(ABC):
    """Chooses the servers for streams, and knows which streams have a replica on this server."""

    @abstractmethod
    def choose_servers(
        self, config: StreamConfig, keep: list[str], without: Sequence[str] = (), beside: Sequence[str] = ()
    ) -> list[str] | ApiError:
        """Choose the servers for a stream, or return an error if too few servers are suitable.

        Servers in ``keep`` are preferred, and servers in ``without`` are excluded. ``beside`` lists the servers that
        will hold the stream in addition to the chosen servers.
        """

    @abstractmethod
    def count_assignment(self, assignment: AssignStream, delta: int) -> None:
        """Record that a stream was assigned to its servers (``delta`` is +1) or removed from them (-1)."""

    @abstractmethod
    def holds_replica(self, assignment: AssignStream, adopted: int | None = None) -> bool:
        """Return whether this server holds a replica of the stream.

        This method also returns True if the stream's log shows that ``assignment`` is out of date. A stream assignment
        is out of date if the stream's log was created in, or has ``adopted``, a later revision of the assignment. A
        server that has no log for the stream cannot detect an outdated assignment.
        """

    @abstractmethod
    def has_earlier_replica(self, assignment: AssignStream) -> bool:
        """Return whether this server's disk still holds a replica of the stream from an earlier stream assignment."""


@final
class LocalPlacement(ReplicaPlacement):
    """The placement of a standalone server, which holds every stream."""

    def __init__(self, server_name: str, clear_unassigned_mark: Callable[[str], None]) -> None:
        self._server_name = server_name
        self._clear_unassigned_mark = clear_unassigned_mark

    def choose_servers(
        self, config: StreamConfig, keep: list[str], without: Sequence[str] = (), beside: Sequence[str] = ()
    ) -> list[str] | ApiError:
        return [self._server_name] if config.num_replicas <= 1 else table.STREAM_REPLICAS_NOT_SUPPORTED

    def count_assignment(self, assignment: AssignStream, delta: int) -> None:
        self._clear_unassigned_mark(assignment.group)

    def holds_replica(self, assignment: AssignStream, adopted: int | None = None) -> bool:
        return True

    def has_earlier_replica(self, assignment: AssignStream) -> bool:
        return False
