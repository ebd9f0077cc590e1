"""The other servers of a cluster, as JetStream's API needs them (CLU).

What is asked here is answered from what this server knows at the moment, or later, by a call.  A ``SingleServer`` is
asked the same as a cluster, so that the services do not have to know which of the two they belong to.  The few that do
ask whether this server ``is_standalone`` say why.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable
from typing import TYPE_CHECKING, TypeAlias, final

from refjs.errors import table
from refjs.errors.table import ApiError
from refjs.types.config import Placement, StreamConfig

if TYPE_CHECKING:
    from refjs.engine.cluster_state import GroupView
    from refjs.replica.metadata_entries import AssignStream
    from refjs.types.records import GroupInfo, PeerInfo

ReplyCallback: TypeAlias = Callable[[dict[str, bytes]], None]
"""Called with what is known, by stream; what is missing was not told in time."""


class ClusterView(ABC):
    """What a cluster tells of itself, and does on request."""

    is_standalone: bool = False
    """Whether there is no cluster."""

    @abstractmethod
    def groups(self) -> list[GroupView]:
        """Return the Raft groups of this server, for monitoring."""

    @abstractmethod
    def describe(self, assignment: AssignStream) -> GroupInfo | None:
        """Return where a stream is kept, as far as this server can tell (CLU-INF-001); None on a lone server."""

    @abstractmethod
    def members(self, group: str) -> list[PeerInfo]:
        """Return the members of a group that this server belongs to, sorted, as it sees them."""

    @abstractmethod
    def leader_of(self, assignment: AssignStream) -> str:
        """Return the leader of a stream as far as it is known here, else nothing."""

    @abstractmethod
    def leaderless(self, assignment: AssignStream) -> bool:
        """Tell whether a stream that is kept here had no leader for so long that clients should know (CLU-RD-002)."""

    @abstractmethod
    def damaged(self, assignment: AssignStream) -> bool:
        """Tell whether the log of a stream that only this server keeps has lost something, so that it has no leader."""

    @abstractmethod
    def all_offline(self, assignment: AssignStream) -> bool:
        """Tell whether no server that keeps a stream is there (CLU-RD-004)."""

    @abstractmethod
    def without_leader(self) -> bool:
        """Tell whether the metadata had no leader for so long that clients should know (CLU-MET-003, CLU-MET-005)."""

    @abstractmethod
    def ask(self, account: str, about: str, streams: list[str], callback: ReplyCallback) -> None:
        """Ask the leaders of ``streams`` for what only they know; what there is, is told within a few seconds."""

    @abstractmethod
    def hand_over(self, group: str, wish: Placement) -> ApiError | None:
        """Let another server lead a group that this one leads; return why none can (CLU-CHG-006)."""

    @abstractmethod
    def hand_over_meta(self, wish: Placement) -> ApiError | None:
        """Let another server lead the metadata (CLU-MET-006)."""

    @abstractmethod
    def quorum_override(self, quorum: int) -> int | ApiError:
        """Let ``quorum`` servers decide on the metadata for a while; return how many it took before (CLU-MET-010)."""

    @abstractmethod
    def find(self, server: str) -> str:
        """Return the member that has this name or this id, nothing where none has."""

    @abstractmethod
    def check_replicas(self, replicas: int) -> ApiError | None:
        """Return why a consumer cannot have so many ``replicas`` at all."""

    @abstractmethod
    def why_it_stays(self, assignment: AssignStream, wanted: StreamConfig) -> ApiError | None:
        """Return why an update to ``wanted`` may not bring a stream to other servers now (CLU-CHG-003)."""

    @abstractmethod
    def peers_after(self, assignment: AssignStream, wanted: StreamConfig) -> list[str]:
        """Return which servers keep a stream after an update to ``wanted``, none where it stays: its leader first."""

    @abstractmethod
    def abandon(self, assignment: AssignStream) -> None:
        """Ask for a stream to be forgotten whose backup came to nothing; that may get lost (STR-RST-004)."""

    @abstractmethod
    def dismiss(self, server: str, done: Callable[[], None]) -> ApiError | None:
        """Let a member leave the cluster for good, and call ``done`` when that is committed (CLU-MET-007).

        Returns why it may not: it is the last one, or another change of members is under way.
        """


@final
class SingleServer(ClusterView):
    """The view of a server that is alone.

    It keeps every stream and decides on the metadata itself.  So a service that asks about a stream or about metadata
    which this server does not lead hears that no server does: the log is damaged, and there is no other.
    """

    def __init__(self) -> None:
        self.is_standalone = True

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

    def without_leader(self) -> bool:
        return True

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

    def why_it_stays(self, assignment: AssignStream, wanted: StreamConfig) -> None:
        return None

    def peers_after(self, assignment: AssignStream, wanted: StreamConfig) -> list[str]:
        return []

    def abandon(self, assignment: AssignStream) -> None:
        raise AssertionError("a lone server restores streams that are not assigned yet")

    def dismiss(self, server: str, done: Callable[[], None]) -> ApiError:
        return table.CLUSTER_REQUIRED
