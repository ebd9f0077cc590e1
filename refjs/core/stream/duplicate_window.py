"""The duplicate window: the IDs of recently stored messages, with their sequences (STR-DUP).

The duplicate window for a message ID starts at the timestamp of the first message with that ID, and a duplicate does
not extend the window. The duplicate window never reads a clock. The current time comes from the timestamps of log
entries, which never decrease. During a restore, the times come from the messages in the backup, whose timestamps can be
out of order.
"""

from collections import deque
from collections.abc import Iterable
from typing import Final, final

from refjs.core.storage.codec import Reader, Writer, digest
from refjs.core.stream.encoded_ids import EncodedIds, KnownIds
from refjs.core.types.internal_sizes import DEFAULT_SIZES, Sizes
from refjs.core.types.steps import Steps, split_into_chunks
from refjs.core.types.units import Nanos, Seq

_NEVER: Final[tuple[Nanos, Seq]] = (0, 0)
_CONCEALED: Final = b"\r\n"
"""The prefix of a hashed message ID. A header value cannot contain it."""


@final
class DuplicateWindow:
    """The message IDs that were stored less than ``window`` nanoseconds ago."""

    def __init__(self, window: Nanos, sizes: Sizes = DEFAULT_SIZES) -> None:
        self.window = window
        self._chunk = sizes.chunk
        self._known: KnownIds = {}
        self.ages: deque[bytes] = deque()
        """The message IDs, oldest first. A restore can leave them unsorted until ``_sort_by_timestamp`` runs."""
        self._newest: Nanos = 0
        self._oldest: Nanos = 0
        """A lower bound on the timestamps while they are in order, so that ``forget`` rarely looks at an ID."""
        self._is_ordered = True
        self._is_monotonic = True
        """Whether the order of the timestamps is also the order of the sequences."""
        self._encoded = EncodedIds(sizes.count_messages_per_step())
        self._concealed_at: Nanos = 0
        """The latest timestamp of a concealed ID. After its window has passed, lookups need no hashing."""

    def find(self, msg_id: bytes, now: Nanos) -> Seq:
        """Return the sequence of the message with the ID ``msg_id``, or 0 if the ID is unknown or expired at ``now``.

        Looking up a message ID does not modify the duplicate window.
        """
        timestamp, seq = self._known.get(msg_id, _NEVER)
        if self._concealed_at and now - self._concealed_at < self.window:
            timestamp, seq = max((timestamp, seq), self._known.get(hash_msg_id(msg_id), _NEVER))
        return seq if now - timestamp < self.window else 0

    def items(self) -> Iterable[tuple[bytes, tuple[Nanos, Seq]]]:
        """Return each ID, with the time and the sequence of its message."""
        return self._known.items()

    def replace_id_with_hash(self, seq: Seq) -> Steps[bytes]:
        """Replace the ID of the message at ``seq`` with its hash. Return the ID, or empty bytes if it is not known."""
        msg_id = b""
        for chunk in split_into_chunks(self._known.items(), self._chunk):
            if msg_id := next((each for each, known in chunk if known[1] == seq), b""):
                break
            yield 1
        if not msg_id or is_hashed_msg_id(msg_id):
            return b""
        hashed = hash_msg_id(msg_id)
        if hashed in self._known:  # A longer window can keep an earlier use of the same ID.
            self.ages.remove(hashed)
        self._known[hashed] = self._known.pop(msg_id)
        self.ages[self.ages.index(msg_id)] = hashed
        self._concealed_at = max(self._concealed_at, self._known[hashed][0])
        self._encoded.invalidate_cache()
        return msg_id

    def lowest_seq(self) -> Seq:
        """Return a lower bound on the sequences of the remembered messages. The window must not be empty."""
        return self._known[self.ages[0]][1] if self._is_monotonic else 1

    def remember(self, msg_id: bytes, seq: Seq, now: Nanos) -> None:
        """Record that ``msg_id`` was stored at ``seq``, replacing any earlier record of that ID."""
        if msg_id in self._known:
            self.ages.remove(msg_id)
            self._encoded.invalidate_cache()
        if now < self._newest:
            self._is_ordered = self._is_monotonic = False
        else:
            self._newest = now
        self._known[msg_id] = (now, seq)
        self.ages.append(msg_id)

    def forget(self, now: Nanos) -> None:
        """Drop the message IDs that are older than the duplicate window at the time ``now``."""
        if self._is_ordered and now - self._oldest < self.window:
            return
        self._sort_by_timestamp()
        while self.ages and now - self._known[self.ages[0]][0] >= self.window:
            del self._known[self.ages.popleft()]
        self._oldest = self._known[self.ages[0]][0] if self.ages else 0

    def has_many_expired(self, now: Nanos) -> bool:
        """Return whether ``forget`` would drop more than one chunk of IDs."""
        if self._is_ordered and now - self._oldest < self.window:
            return False
        return len(self.ages) > self._chunk and now - self._known[self.ages[self._chunk]][0] >= self.window

    def forget_in_steps(self, now: Nanos) -> Steps[None]:
        """Do what ``forget`` does."""
        self._sort_by_timestamp()
        while self.has_many_expired(now):
            for _ in range(self._chunk):
                del self._known[self.ages.popleft()]
            yield 2
        self.forget(now)

    def _sort_by_timestamp(self) -> None:
        """Sort the message IDs by timestamp.

        Message IDs expire from the front of the queue, so an old ID that is queued after a newer ID would expire too
        late.
        """
        if not self._is_ordered:
            self.ages = deque(sorted(self.ages, key=self._msg_id_timestamp))
            self._encoded.invalidate_cache()
            self._is_ordered = True

    def _msg_id_timestamp(self, msg_id: bytes) -> Nanos:
        return self._known[msg_id][0]

    def write(self, writer: Writer) -> Steps[None]:
        """Append the window's canonical encoding."""
        writer.i64(self.window)
        writer.u64(len(self.ages))
        yield from self._encoded.encode_into(writer, self.ages, self._known)

    @classmethod
    def read(cls, reader: Reader, sizes: Sizes = DEFAULT_SIZES) -> DuplicateWindow:
        """Decode the duplicate window that ``write`` encoded."""
        window, last = cls(reader.i64(), sizes), 0
        for _ in range(reader.count()):
            timestamp, msg_id, seq = reader.i64(), reader.blob(), reader.u64()
            window.remember(msg_id, seq, timestamp)
            window._is_monotonic = window._is_monotonic and seq > last
            last = seq
            if is_hashed_msg_id(msg_id):
                window._concealed_at = max(window._concealed_at, timestamp)
        return window

    def check_invariants(self) -> None:
        """Assert the invariants of the duplicate window."""
        assert len(self.ages) == len(self._known)
        timestamps = [self._known[msg_id][0] for msg_id in self.ages]
        assert timestamps == sorted(timestamps) or not self._is_ordered


def hash_msg_id(msg_id: bytes) -> bytes:
    """Return the hash that stands for the ID of an erased message."""
    return _CONCEALED + digest(msg_id)


def is_hashed_msg_id(msg_id: bytes) -> bool:
    """Return whether ``msg_id`` is a result of ``hash_msg_id``."""
    return msg_id.startswith(_CONCEALED)
