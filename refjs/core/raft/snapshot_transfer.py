"""Chunked transfer of a snapshot from the leader to a follower.

On a slow link, sending a large snapshot in one message would take longer than the election timeout. The leader
therefore sends small chunks and keeps only a few in flight, which leaves bandwidth for other messages. Each chunk also
acts as a heartbeat. The follower keeps the chunks that it has received, even if other chunks are delayed or lost.
"""

from typing import final

from refjs.core.raft.messages import InstallSnapshot, Snapshot


@final
class SnapshotTransfer:
    """The leader's side of a snapshot transfer, which counts the chunks sent and acknowledged."""

    __slots__ = ("_reported", "_size", "held", "parts", "renews", "sent", "snapshot")

    def __init__(self, snapshot: Snapshot, size: int, *, renews: bool = False) -> None:
        """Prepare to send ``snapshot`` in chunks of ``size`` bytes.

        ``renews`` means that the follower has an intact log but requested a snapshot to repair its state machine.
        """
        self.snapshot = snapshot
        self.renews = renews
        self._size = size
        self.parts = max(1, -(-len(snapshot.data) // size))
        self.sent = 0
        self.held = 0
        # the number of chunks that the follower reported in the last response to arrive, which may be out of date
        self._reported = 0

    def part(self, number: int) -> Snapshot:
        """Return a copy of the snapshot that contains only the data of chunk ``number``."""
        whole, begin = self.snapshot, number * self._size
        return Snapshot(whole.index, whole.term, whole.members, whole.data[begin : begin + self._size])

    def next_chunks_to_send(self, window: int) -> range:
        """Return the numbers of the next snapshot chunks to send, so that at most ``window`` are in flight.

        The returned chunks are marked as sent.
        """
        due = range(self.sent, min(self.parts, self.held + window))
        self.sent = max(self.sent, due.stop)
        return due

    def record_received_chunks(self, held: int) -> bool:
        """Record how many chunks the follower has received. Return whether the count increased."""
        self._reported = held
        more = held > self.held
        if more:
            self.held, self.sent = held, max(held, self.sent)
        return more

    def again(self) -> None:
        """Treat all unacknowledged snapshot chunks as lost so that they are sent again.

        If the follower's last response reported fewer chunks than an earlier response, the follower has restarted and
        lost chunks. If the follower has reported all chunks but the transfer is still open, the follower's final
        acknowledgement was lost. Resending the last chunk makes the follower repeat its final acknowledgement.
        """
        self.sent = self.held = min(self._reported, self.parts - 1)

    def fork(self) -> SnapshotTransfer:
        """Return an independent copy of the transfer that shares the snapshot."""
        copy = SnapshotTransfer(self.snapshot, self._size, renews=self.renews)
        copy.sent, copy.held, copy._reported = self.sent, self.held, self._reported
        return copy

    def fingerprint(self) -> tuple[int, int, int, int]:
        """Return a hashable value that identifies the state of the transfer."""
        return self.snapshot.index, self.sent, self.held, self._reported


@final
class SnapshotParts:
    """The follower's side of a snapshot transfer, which collects the chunks of one snapshot in any order."""

    __slots__ = ("_parts", "held", "index", "term")

    def __init__(self, term: int, index: int) -> None:
        self.term = term
        self.index = index
        self.held = 0
        self._parts: dict[int, bytes] = {}

    def add(self, message: InstallSnapshot) -> Snapshot | None:
        """Store a chunk. Return the snapshot if all chunks have arrived, or None otherwise."""
        head = message.snapshot
        self._parts.setdefault(message.part, head.data)
        while self.held in self._parts:
            self.held += 1
        if self.held < message.parts:
            return None
        return Snapshot(head.index, head.term, head.members, b"".join([self._parts[at] for at in range(message.parts)]))

    def fork(self) -> SnapshotParts:
        """Return an independent copy that shares the chunk data."""
        copy = SnapshotParts(self.term, self.index)
        copy.held, copy._parts = self.held, self._parts.copy()
        return copy

    def fingerprint(self) -> tuple[int, ...]:
        """Return a hashable value that identifies the snapshot and the chunks received so far."""
        return self.term, self.index, *sorted(self._parts)
