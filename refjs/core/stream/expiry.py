"""Message expiry, by the stream's ``max_age`` and by per-message TTLs (STR-LIM-010, STR-TTL).

Messages reach ``max_age`` in sequence order, so a single cursor is enough to find the next message that expires. The
``max_age`` cursor skips messages that never expire (``Nats-TTL: never``).
"""

from heapq import heappop, heappush
from typing import Final, final

from refjs.core.storage.codec import I64_MAX, Reader, Writer
from refjs.core.stream.incremental import walk_messages
from refjs.core.stream.store import MessageStore
from refjs.core.types.digits import parse_u64
from refjs.core.types.message import StoredMessage
from refjs.core.types.steps import Steps, sort_in_steps
from refjs.core.types.time_text import parse_duration
from refjs.core.types.units import SECOND, Nanos, Seq
from refjs.core.wire.headers import get

NO_TTL: Final = 0
FOREVER: Final = -1
INVALID: Final = -2
_TTL_MAX: Final[Nanos] = (1 << 63) - 1


def parse_ttl(value: bytes | None) -> Nanos:
    """Return the TTL in a ``Nats-TTL`` header value, in nanoseconds, rounded down to whole seconds.

    Return ``NO_TTL`` for a missing or empty value, ``FOREVER`` for ``never``, and ``INVALID`` for an invalid value.
    """
    if not value:
        return NO_TTL
    if value.lower() == b"never":
        return FOREVER
    if value.isdigit():
        ttl = (parse_u64(value) or 0) * SECOND
    else:
        ttl = (parse_duration(value.decode("utf-8", "replace")) or 0) // SECOND * SECOND
    return ttl if 0 < ttl <= _TTL_MAX else INVALID


@final
class Expiry:
    """Tracks when the messages of one stream expire. ``honours_ttl`` is true if the stream allows per-message TTLs."""

    def __init__(self, store: MessageStore, *, honours_ttl: bool) -> None:
        self.honours_ttl = honours_ttl
        self._store = store
        self.aged: Seq = 0
        """The lowest sequence at which a message can still expire because of ``max_age``."""
        self._own: list[tuple[Nanos, Seq]] = []
        self._forever: dict[Seq, None] = {}

    def add(self, message: StoredMessage) -> None:
        """Record the TTL of a message that was just stored."""
        if not self.honours_ttl or message.header_size == 0:
            return
        ttl = parse_ttl(get(message.headers(), b"Nats-TTL"))
        if ttl == FOREVER:
            self._forever[message.seq] = None
        elif ttl > 0:
            heappush(self._own, (min(message.ts + ttl, I64_MAX), message.seq))

    def enable_message_ttls(self) -> Steps[None]:
        """Enable per-message TTLs, including the TTLs of messages that are already stored (STR-TTL-007)."""
        if not self.honours_ttl:
            self.honours_ttl = True
            for messages in walk_messages(self._store):
                for message in messages:
                    if message.header_size and message.find_loss() is None:  # A damaged message has no readable TTL.
                        self.add(message)
                yield len(messages)

    def forget(self, seq: Seq) -> None:
        """Record that the message at ``seq`` was removed."""
        self._forever.pop(seq, None)

    def on_all_messages_removed(self) -> None:
        """Record that all messages were removed."""
        self._own, self._forever = [], {}

    def drop_removed_ttls(self) -> Steps[None]:
        """Forget the earliest TTLs whose messages are gone, which ``next_deadline`` would otherwise do at once."""
        while self._own and self._own[0][1] not in self._store:
            heappop(self._own)
            yield 1

    def write(self, writer: Writer) -> Steps[None]:
        """Append the per-message expiry times, so that a restart does not have to read the message headers again."""
        heap, own, count = self._own.copy(), Writer(), 0
        while heap:
            when, seq = heappop(heap)
            if seq in self._store:
                own.i64(when)
                own.u64(seq)
                count += 1
            yield 1
        writer.u64(count)
        writer.write_raw_bytes(own.to_bytes())
        writer.u64(len(self._forever))
        for seq in (yield from sort_in_steps(list(self._forever), self._store.sizes)):
            writer.u64(seq)
            yield 1

    def read(self, reader: Reader) -> None:
        """Load the expiry times that ``write`` encoded."""
        self._own = [(reader.i64(), reader.u64()) for _ in range(reader.count())]
        self._forever = dict.fromkeys(reader.u64s())

    def take_due_ttls(self, now: Nanos) -> Steps[list[Seq]]:
        """Forget the TTLs that have ended at ``now``, and return their sequences in ascending order."""
        due: list[Seq] = []
        while self._own and self._own[0][0] <= now:
            due.append(heappop(self._own)[1])
            yield 1
        return (yield from sort_in_steps(due, self._store.sizes))

    def next_too_old(self, now: Nanos, max_age: Nanos) -> StoredMessage | None:
        """Return a message that has expired at ``now``, or None. The earliest TTL comes first, and ``max_age`` last.

        The caller must remove the expired message from the store before it asks for the next expired message.
        """
        while self._own and self._own[0][0] <= now:
            _, seq = heappop(self._own)
            message = self._store.get(seq)
            if message is not None:
                return message
        return self.find_oldest_past_max_age(now, max_age)

    def find_oldest_past_max_age(self, now: Nanos, max_age: Nanos) -> StoredMessage | None:
        """Return the oldest message that exceeds ``max_age`` at ``now``, or None."""
        first = self._oldest_expirable_message() if max_age else None
        return first if first is not None and now - first.ts >= max_age else None

    def next_deadline(self, max_age: Nanos) -> Nanos | None:
        """Return the time at which the next message expires, or None."""
        while self._own and self._store.get(self._own[0][1]) is None:
            heappop(self._own)
        first = self._oldest_expirable_message() if max_age else None
        deadlines = [self._own[0][0]] if self._own else []
        if first is not None:
            deadlines.append(first.ts + max_age)
        return min(deadlines) if deadlines else None

    def _oldest_expirable_message(self) -> StoredMessage | None:
        message = self._store.first_at_or_after(self.aged)
        while message is not None and message.seq in self._forever:
            self.aged = message.seq + 1
            message = self._store.first_at_or_after(self.aged)
        return message
