"""The duplicate window: the IDs of recently stored messages, with their sequences (STR-DUP).

The duplicate window for a message ID starts at the timestamp of the first message with that ID, and a duplicate does
not extend the window. The duplicate window never reads a clock. The current time comes from the timestamps of log
entries, which never decrease. During a restore, the times come from the messages in the backup, whose timestamps can be
out of order.
"""

from __future__ import annotations

from collections import deque
from typing import Final, final

from refjs.storage.codec import Reader, Writer
from refjs.stream.encoded_ids import EncodedIds, KnownIds
from refjs.types.units import Nanos, Seq

_NEVER: Final[tuple[Nanos, Seq]] = (0, 0)


@final
class DuplicateWindow:
    """The message IDs that were stored less than ``window`` nanoseconds ago."""

    def __init__(self, window: Nanos) -> None:
        self.window = window
        self._known: KnownIds = {}
        self.ages: deque[bytes] = deque()
        """The message IDs, oldest first. Restoring a backup can leave the IDs unsorted until ``_put_in_order`` runs."""
        self._newest: Nanos = 0
        self._is_ordered = True
        self._encoded = EncodedIds()

    def find(self, msg_id: bytes, now: Nanos) -> Seq:
        """Return the sequence of the message with the ID ``msg_id``, or 0 if the ID is unknown or expired at ``now``.

        Looking up a message ID does not modify the duplicate window.
        """
        timestamp, seq = self._known.get(msg_id, _NEVER)
        return seq if now - timestamp < self.window else 0

    def remember(self, msg_id: bytes, seq: Seq, now: Nanos) -> None:
        """Record that ``msg_id`` was stored at ``seq``, replacing any earlier record of that ID."""
        if msg_id in self._known:
            self.ages.remove(msg_id)
            self._encoded.invalidate()
        if now < self._newest:
            self._is_ordered = False
        else:
            self._newest = now
        self._known[msg_id] = (now, seq)
        self.ages.append(msg_id)

    def forget(self, now: Nanos) -> None:
        """Drop the message IDs that are older than the duplicate window at the time ``now``."""
        self._put_in_order()
        while self.ages and now - self._known[self.ages[0]][0] >= self.window:
            del self._known[self.ages.popleft()]

    def _put_in_order(self) -> None:
        """Sort the message IDs by timestamp.

        Message IDs expire from the front of the queue, so an old ID that is queued after a newer ID would expire too
        late.
        """
        if not self._is_ordered:
            self.ages = deque(sorted(self.ages, key=self._timestamp_of))
            self._encoded.invalidate()
            self._is_ordered = True

    def _timestamp_of(self, msg_id: bytes) -> Nanos:
        return self._known[msg_id][0]

    def write(self, writer: Writer) -> None:
        """Append the window's canonical encoding."""
        writer.i64(self.window)
        writer.u64(len(self.ages))
        self._encoded.write(writer, self.ages, self._known)

    @classmethod
    def read(cls, reader: Reader) -> DuplicateWindow:
        """Decode the duplicate window that ``write`` encoded."""
        window = cls(reader.i64())
        for _ in range(reader.count()):
            timestamp, msg_id, seq = reader.i64(), reader.blob(), reader.u64()
            window.remember(msg_id, seq, timestamp)
        return window

    def check_invariants(self) -> None:
        """Assert the invariants of the duplicate window."""
        assert len(self.ages) == len(self._known)
        timestamps = [self._known[msg_id][0] for msg_id in self.ages]
        assert timestamps == sorted(timestamps) or not self._is_ordered
