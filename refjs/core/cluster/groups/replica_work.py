"""The unfinished exchanges between the replicas of one stream, which a ``Group`` keeps between turns."""

from collections.abc import Callable
from enum import IntEnum, unique
from typing import Final, NamedTuple, final

from refjs.core.cluster.groups.part_window import PartWindow
from refjs.core.cluster.routes.messages import ReplicaNote
from refjs.core.engine.options import FlowLimits
from refjs.core.raft.messages import Entry, InstallSnapshot
from refjs.core.replica.snapshot_parts import SnapshotBuilder, SnapshotSource
from refjs.core.stream.store import MessageStore
from refjs.core.types.internal_sizes import Sizes
from refjs.core.types.units import Nanos, Seq, ServerId

IN_PARTS: Final = b"\xfe" * 10
"""The data of a Raft snapshot that the follower must fetch in parts. No stored snapshot can start with these bytes."""


@unique
class Topic(IntEnum):
    """The kinds of ``ReplicaNote``. The values are sent to other servers."""

    PART_REQUEST = 1
    PART = 2
    BODY_REQUEST = 3
    BODIES = 4
    LOG_REQUEST = 5
    LOG = 6
    SESSIONS = 7
    REMOVED = 8
    """A note for the meta group that tells a server of its removal, because Raft sends it nothing after that."""
    RECEIPT_REQUEST = 9
    RECEIPT = 10
    """These two notes belong to no group (``cluster.clients.peer_receipts``). They need ``RULES_11``."""
    OUTPUT_FULL = 11
    OUTPUT_DRAINED = 12
    """These two notes belong to no group either (``cluster.clients.peer_outputs``)."""
    LEASE_REQUEST = 20
    LEASE = 21
    """The two notes of ``cluster.groups.read_lease``. They need ``RULES_12``."""


@final
class Download:
    """A follower's progress in fetching a snapshot (``cluster.disks.snapshot_download``)."""

    def __init__(self, builder: SnapshotBuilder, checkpoint: bytes, survivors: dict[Seq, bytes]) -> None:
        self.builder = builder
        self.survivors = survivors
        """The readable messages after the damage in the follower's log, in case the leader cannot read one."""
        self.checkpoint = checkpoint
        """The follower's own checkpoint, to which the body store returns if the download is abandoned."""
        self.index = 0
        """The Raft index of the snapshot that the builder works on."""
        self.ask_at: Nanos = 0
        self.patience: Nanos = 0
        """How long to wait for a part before asking again."""


@final
class LogReport(NamedTuple):
    """What one member can read of its Raft log (``recovery.damaged_logs``). A greater report is a better leader."""

    end: tuple[int, int]
    """The term and the index of the last entry."""
    is_intact: bool
    base: int
    """The index of the member's snapshot."""
    server: ServerId
    is_end_known: bool
    """Whether damage cannot have hidden any entry after ``end``."""


@final
class ReplicaWork:
    """The state of proposals, transfers and repairs. ``is_due`` means that ``GroupCompaction`` must look at it."""

    def __init__(self, sizes: Sizes, flow: FlowLimits) -> None:  # noqa: PLR0915 - one statement per attribute
        self.log_bytes = sizes.raft_log_bytes
        self.backlog_full, self.backlog_max = sizes.backlog_bytes, 2 * flow.held_bytes
        """The values of ``backlog_bytes`` at which publishers are paused, and at which the others are refused."""
        self.has_waiting_publishes: Callable[[], bool] = lambda: False
        """Returns whether too many publishes wait for the paused stream."""
        self.backlog_bytes = 0
        """The size of the entries that this server has proposed as the leader and not applied yet."""
        self.has_overfilled = False
        """Whether a proposal has found the backlog full since the group was last processed."""
        self.is_compaction_due = False
        """Whether the meta log names a deleted stream, and so must be compacted however short it is."""
        self.is_due = False
        self.has_more = False
        """Whether a transfer or a repair has another step to do in the next turn."""
        self.notes: list[ReplicaNote] = []

        # Catching up: see ``cluster.disks.snapshot_download``.
        self.sources: dict[int, tuple[SnapshotSource, Nanos]] = {}
        """The leader's snapshots by Raft index, each with the time at which it was last read."""
        self.windows: dict[ServerId, PartWindow] = {}
        """The parts that the leader has in flight to each follower."""
        self.wants_source = False
        """Whether a follower is known to wait for the next snapshot."""
        self.has_announced = False
        """Whether this server has ever announced a snapshot, so that its Raft messages must be filtered."""
        self.offer: InstallSnapshot | None = None
        self.download: Download | None = None

        # Unreadable messages: see ``recovery.message_repair``.
        self.damaged_segments: dict[int, bool] = {}
        """The segments to replace, each with whether its unreadable messages have been listed."""
        self.unreadable: dict[Seq, set[ServerId]] = {}
        """The messages that this replica cannot read, each with the replicas that have none either."""
        self.ask_at: Nanos = 0
        self.remains: MessageStore | None = None
        """The readable part of a damaged index, which may hold the only copy of a message."""
        self.replayed_to = 0
        """The last index of the entries that were in the log at startup, which may have been applied before."""
        self.lost: list[Seq] = []
        """The messages that were lost when the pending snapshot was salvaged (``recovery.salvage``)."""
        self.broken_peers: tuple[int, set[ServerId]] = (0, set())
        """The term in which this broken leader asked the other replicas, and those that are broken too."""

        # Damaged logs: see ``recovery.damaged_logs``.
        self.round = 0
        self.reports: dict[ServerId, LogReport] = {}
        self.asked_entries: list[int] = []
        self.found_entries: dict[int, list[Entry]] = {}
        """The other members' entries for each hole that all of them have answered for."""
        self.new_entries: list[Entry] = []

    def clear_damage(self) -> None:
        """Record that the replica's data has been replaced."""
        self.damaged_segments, self.unreadable, self.remains = {}, {}, None
