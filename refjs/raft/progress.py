"""How far the leader knows one follower to be, and what it may send it next.

A follower is *probed*, one message at a time, until it accepts one; then entries are *replicated* ahead of its answers,
up to a window of messages; a follower that lacks what was compacted waits for a *snapshot*.
"""

from __future__ import annotations

from enum import IntEnum, unique
from typing import final

from refjs.raft.snapshot_transfer import SnapshotTransfer
from refjs.types.units import Nanos


@unique
class Mode(IntEnum):
    """How a follower is served."""

    PROBE = 0
    REPLICATE = 1
    SNAPSHOT = 2


@final
class Progress:
    """One follower, as its leader sees it."""

    __slots__ = (
        "asked",
        "beats",
        "commit_sent",
        "fenced",
        "heard_at",
        "in_flight",
        "match",
        "mode",
        "next",
        "snapshot_transfer",
        "waiting",
    )

    def __init__(self, next_index: int, heard_at: Nanos) -> None:
        self.match = 0  # the follower's log is durable, and equals ours, up to here
        self.next = next_index  # the next entry to send
        self.mode = Mode.PROBE
        self.waiting = False  # a probe or snapshot is under way
        self.snapshot_transfer: SnapshotTransfer | None = None  # the snapshot under way
        self.asked = False  # the follower wants one, though it may have the log
        self.beats = 0  # heartbeats since it got on
        self.in_flight: list[int] = []  # the last indexes of the messages under way, when replicating
        self.commit_sent = 0
        self.fenced = False  # whether it has no vote yet, as it said last: for who wants to make it a voter
        self.heard_at = heard_at

    def ready(self, window: int) -> bool:
        """Tell whether entries may be sent now."""
        if self.mode is Mode.REPLICATE:
            return len(self.in_flight) < window
        return not self.waiting

    def sent(self, last_index: int) -> None:
        """Note a message with entries up to ``last_index``."""
        if self.mode is Mode.REPLICATE:
            self.in_flight.append(last_index)
            self.next = last_index + 1
        else:
            self.waiting = True

    def accepted(self, match: int) -> bool:
        """Note the follower's acceptance up to ``match``; tell whether that is news."""
        advanced = match > self.match
        if advanced:
            self.match = match
        while self.in_flight and self.in_flight[0] <= match:
            del self.in_flight[0]
        if self.mode is Mode.PROBE and match >= self.match:
            self.replicate()
        self.next = max(self.next, self.match + 1)
        return advanced

    def rejected(self, rejected_index: int, hint: int) -> bool:
        """Note that the logs agree no further than ``hint``; tell whether the answer was not an old one.

        A hint below ``match`` means that the follower has lost what it had: then less is counted on it, which is
        always safe.
        """
        if self.mode is Mode.SNAPSHOT or (self.mode is Mode.PROBE and rejected_index != self.next - 1):
            return False
        self.match = min(self.match, hint)
        self.probe(hint + 1)
        return True

    def probe(self, next_index: int) -> None:
        """Go back to one message at a time, from ``next_index`` on."""
        self.mode, self.next, self.waiting = Mode.PROBE, next_index, False
        self.in_flight, self.snapshot_transfer = [], None

    def replicate(self) -> None:
        """Send ahead of the answers, from what is known to match."""
        self.mode, self.next, self.waiting = Mode.REPLICATE, self.match + 1, False
        self.in_flight, self.snapshot_transfer = [], None

    def install(self, snapshot_transfer: SnapshotTransfer) -> None:
        """Send nothing but this snapshot until it is there or given up."""
        self.mode, self.waiting, self.beats, self.asked = Mode.SNAPSHOT, True, 0, False
        self.in_flight, self.snapshot_transfer = [], snapshot_transfer

    def installed(self, match: int, base_index: int) -> None:
        """Note that the snapshot is there, which is ``match``: entries follow, or another one where they are gone."""
        self.match = max(self.match, match)
        if self.match >= base_index:
            self.replicate()
        else:
            self.probe(self.match + 1)

    def fork(self) -> Progress:
        """Return an independent copy."""
        copy = Progress(self.next, self.heard_at)
        copy.match, copy.mode, copy.waiting, copy.beats = self.match, self.mode, self.waiting, self.beats
        copy.in_flight, copy.commit_sent, copy.asked = self.in_flight.copy(), self.commit_sent, self.asked
        copy.fenced = self.fenced
        copy.snapshot_transfer = None if self.snapshot_transfer is None else self.snapshot_transfer.fork()
        return copy

    def fingerprint(self) -> tuple[object, ...]:
        """Return what tells this state from others, but for its clock and what only the embedder asks."""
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
        """Assert what always holds, where the leader's log ends at ``last_index``."""
        assert 0 <= self.match <= last_index, "a follower matches no more than there is"
        assert self.match < self.next <= last_index + 1, "the next entry follows what matches"
        assert (self.mode is Mode.SNAPSHOT) == (self.snapshot_transfer is not None), "a snapshot is under way or not"
        assert self.in_flight == sorted(set(self.in_flight)), "messages under way are in order"
