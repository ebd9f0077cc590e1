"""A snapshot on its way from a leader to a follower, in parts of a few kilobytes.

On a thin line a large state takes longer than followers wait for a heartbeat.  In parts, of which few are under way at
a time, it leaves room for everything else that servers must hear; each part is a sign of life, and what was received
stays received when the rest is late or lost.
"""

from __future__ import annotations

from typing import final

from refjs.raft.messages import InstallSnapshot, Snapshot


@final
class SnapshotTransfer:
    """The leader's end: how much of ``snapshot`` was sent, and how much the follower holds, in parts."""

    __slots__ = ("_reported", "_size", "held", "parts", "renews", "sent", "snapshot")

    def __init__(self, snapshot: Snapshot, size: int, *, renews: bool = False) -> None:
        """Send ``snapshot`` in parts of ``size`` bytes; ``renews`` where a follower has the log, and asked for it."""
        self.snapshot = snapshot
        self.renews = renews
        self._size = size
        self.parts = max(1, -(-len(snapshot.data) // size))
        self.sent = 0
        self.held = 0
        self._reported = 0  # what the last answer said, which may have been overtaken by a later one

    def part(self, number: int) -> Snapshot:
        """Return the snapshot with that part of its data alone."""
        whole, begin = self.snapshot, number * self._size
        return Snapshot(whole.index, whole.term, whole.members, whole.data[begin : begin + self._size])

    def take(self, window: int) -> range:
        """Return, once, the numbers of the parts that may be sent, with at most ``window`` under way."""
        due = range(self.sent, min(self.parts, self.held + window))
        self.sent = max(self.sent, due.stop)
        return due

    def answered(self, held: int) -> bool:
        """Note how many parts the follower holds; tell whether those are more than before."""
        self._reported = held
        more = held > self.held
        if more:
            self.held, self.sent = held, max(held, self.sent)
        return more

    def again(self) -> None:
        """Take what was not answered for lost.

        Where the last answer told of fewer parts than an earlier one, the follower was restarted and has lost them.
        Where it told of all, its acceptance is lost, and the last part asks for another.
        """
        self.sent = self.held = min(self._reported, self.parts - 1)

    def fork(self) -> SnapshotTransfer:
        """Return an independent copy, which shares the snapshot."""
        copy = SnapshotTransfer(self.snapshot, self._size, renews=self.renews)
        copy.sent, copy.held, copy._reported = self.sent, self.held, self._reported
        return copy

    def fingerprint(self) -> tuple[int, int, int, int]:
        """Return what tells this state from others."""
        return self.snapshot.index, self.sent, self.held, self._reported


@final
class SnapshotParts:
    """The follower's end: the parts of one snapshot of one leader, in whatever order they come."""

    __slots__ = ("_parts", "held", "index", "term")

    def __init__(self, term: int, index: int) -> None:
        self.term = term
        self.index = index
        self.held = 0
        self._parts: dict[int, bytes] = {}

    def add(self, message: InstallSnapshot) -> Snapshot | None:
        """Take a part; return the snapshot once it is complete."""
        head = message.snapshot
        self._parts.setdefault(message.part, head.data)
        while self.held in self._parts:
            self.held += 1
        if self.held < message.parts:
            return None
        return Snapshot(head.index, head.term, head.members, b"".join([self._parts[at] for at in range(message.parts)]))

    def fork(self) -> SnapshotParts:
        """Return an independent copy, which shares the parts."""
        copy = SnapshotParts(self.term, self.index)
        copy.held, copy._parts = self.held, self._parts.copy()
        return copy

    def fingerprint(self) -> tuple[int, ...]:
        """Return what tells this state from others."""
        return self.term, self.index, *sorted(self._parts)
