"""The leader's replication progress and flow control for one follower.

In *probe* mode, the leader sends one message at a time until the follower accepts a message. In *replicate* mode, the
leader pipelines messages up to a window limit. In *snapshot* mode, the leader sends a snapshot because the follower
needs entries that were compacted.
"""

from enum import IntEnum, unique
from typing import final

from refjs.core.raft.snapshot_transfer import SnapshotTransfer
from refjs.core.types.units import Nanos


@unique
class Mode(IntEnum):
    """The way in which the leader currently replicates to a follower."""

    PROBE = 0
    REPLICATE = 1
    SNAPSHOT = 2


@final
class Progress:
    """The leader's replication state for one follower."""

    __slots__ = (
        "asked",
        "beats",
        "commit_sent",
        "fenced",
        "heard_at",
        "in_flight",
        "large_in_flight",
        "match",
        "mode",
        "next",
        "snapshot_transfer",
        "waiting",
    )

    def __init__(self, next_index: int, heard_at: Nanos) -> None:
        self.match = 0  # matchIndex: the follower's log is durable and matches the leader's up to this index
        self.next = next_index  # nextIndex: the index of the next entry to send
        self.mode = Mode.PROBE
        self.waiting = False  # whether a probe or a snapshot is in flight
        self.snapshot_transfer: SnapshotTransfer | None = None  # the snapshot transfer in progress
        self.asked = False  # whether the follower requested a snapshot, even though its log may be complete
        self.beats = 0  # the number of heartbeats since the snapshot transfer last made progress
        self.in_flight: list[int] = []  # the last entry index of each message in flight, in replicate mode
        self.large_in_flight: dict[int, int] = {}  # the size of each of these that exceeds the batch size, by index
        self.commit_sent = 0
        self.fenced = False  # whether the follower is recovering from data loss, so cannot become a voter
        self.heard_at = heard_at

    def can_send_entries(self, window: int, window_bytes: int = 0) -> bool:
        """Return whether flow control allows the leader to send entries now. A ``window_bytes`` of 0 is no limit."""
        if self.mode is Mode.REPLICATE:
            is_full = len(self.large_in_flight) > 0 and 0 < window_bytes <= sum(self.large_in_flight.values())
            return len(self.in_flight) < window and not is_full
        return not self.waiting

    def sent(self, last_index: int, large_size: int = 0) -> None:
        """Record that the leader sent entries up to ``last_index``, or one large entry of ``large_size`` bytes."""
        if self.mode is Mode.REPLICATE:
            if large_size:
                self.large_in_flight[last_index] = large_size
            self.in_flight.append(last_index)
            self.next = last_index + 1
        else:
            self.waiting = True

    def advance_match_index(self, match: int) -> bool:
        """Record that the follower accepted entries up to ``match``. Return whether the match index advanced."""
        advanced = match > self.match
        if advanced:
            self.match = match
        while self.in_flight and self.in_flight[0] <= match:
            self.large_in_flight.pop(self.in_flight.pop(0), 0)
        if self.mode is Mode.PROBE and match >= self.match:
            self.become_replicate()
        self.next = max(self.next, self.match + 1)
        return advanced

    def rejected(self, rejected_index: int, hint: int) -> bool:
        """Record that the follower's log cannot match the leader's log beyond index ``hint``.

        Return False if the follower's rejection is stale and was ignored. If ``hint`` is below the follower's match
        index, the follower has lost entries that it had acknowledged. The leader then lowers the follower's match
        index, which is always safe.
        """
        if self.mode is Mode.SNAPSHOT or (self.mode is Mode.PROBE and rejected_index != self.next - 1):
            return False
        self.match = min(self.match, hint)
        self.become_probe(hint + 1)
        return True

    def become_probe(self, next_index: int) -> None:
        """Switch to probe mode, which sends one message at a time, starting at ``next_index``."""
        self.mode, self.next, self.waiting = Mode.PROBE, next_index, False
        self.in_flight, self.snapshot_transfer = [], None

    def become_replicate(self) -> None:
        """Switch to replicate mode, which pipelines entries starting after the match index."""
        self.mode, self.next, self.waiting = Mode.REPLICATE, self.match + 1, False
        self.in_flight, self.large_in_flight, self.snapshot_transfer = [], {}, None

    def become_snapshot(self, snapshot_transfer: SnapshotTransfer) -> None:
        """Switch to snapshot mode, which sends no entries until the transfer completes or is abandoned."""
        self.mode, self.waiting, self.beats, self.asked = Mode.SNAPSHOT, True, 0, False
        self.in_flight, self.snapshot_transfer = [], snapshot_transfer

    def note_snapshot_installed(self, match: int, base_index: int) -> None:
        """Record that the follower installed a snapshot at index ``match``.

        The leader next sends the entries after the installed snapshot, or a newer snapshot if those entries were
        compacted.
        """
        self.match = max(self.match, match)
        if self.match >= base_index:
            self.become_replicate()
        else:
            self.become_probe(self.match + 1)

    def fork(self) -> Progress:
        """Return an independent copy of the replication state."""
        copy = Progress(self.next, self.heard_at)
        copy.match, copy.mode, copy.waiting, copy.beats = self.match, self.mode, self.waiting, self.beats
        copy.in_flight, copy.commit_sent, copy.asked = self.in_flight.copy(), self.commit_sent, self.asked
        copy.fenced, copy.large_in_flight = self.fenced, self.large_in_flight.copy()
        copy.snapshot_transfer = None if self.snapshot_transfer is None else self.snapshot_transfer.fork()
        return copy

    def fingerprint(self) -> tuple[object, ...]:
        """Return a hashable value that identifies the replication state.

        The fingerprint omits the attributes ``heard_at``, ``asked`` and ``fenced``.
        """
        snapshot_transfer = () if self.snapshot_transfer is None else self.snapshot_transfer.fingerprint()
        return (
            self.match,
            self.next,
            self.mode,
            self.waiting,
            self.beats,
            self.commit_sent,
            snapshot_transfer,
            *self.in_flight,
        )

    def check(self, last_index: int) -> None:
        """Assert the invariants of the replication state, given that the leader's log ends at ``last_index``."""
        assert 0 <= self.match <= last_index, "the match index must be within the leader's log"
        assert self.match < self.next <= last_index + 1, "the next index must be in (match, last_index + 1]"
        assert (self.mode is Mode.SNAPSHOT) == (self.snapshot_transfer is not None), "only snapshot mode has a transfer"
        assert self.in_flight == sorted(set(self.in_flight)), "in-flight indexes must be strictly increasing"
