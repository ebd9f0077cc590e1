"""The order in which a consumer delivers messages: redeliveries first, then new messages (CON-DLV-006, CON-DLV-007).

``DeliveryOrder`` selects one batch of messages without changing the consumer's state. The leader then proposes the
selected messages as one ``Deliver`` log entry.
"""

from collections.abc import Callable, Iterable
from typing import Final, final

from refjs.core.consumer.consumer import Consumer
from refjs.core.engine.turn import DEFAULT_LIMITS
from refjs.core.storage.body_store import UnreadableMessage
from refjs.core.stream.runs import list_run, read_run_bodies
from refjs.core.stream.search import search_next_page
from refjs.core.stream.store import MessageStore
from refjs.core.types.config import AckPolicy
from refjs.core.types.message import LostMessage, StoredMessage
from refjs.core.types.units import MILLISECOND, Nanos, Seq, Subject

_GAP_MIN: Final[Nanos] = MILLISECOND
"""A consumer that replays messages at their original speed does not delay a message if the interval since the previous
message is this short or shorter.
"""
_RUN_MAX: Final = 256
_SPARSE: Final = 4
"""Runs save nothing if fewer than one in this many messages match the consumer's filters."""


@final
class ReplayPace:
    """The delays between deliveries for a consumer with ``replay_policy="original"`` (CON-DLV-008).

    The consumer delays each new message by the difference between the message's timestamp and the previous message's
    timestamp. The replay delay starts at the moment when the message is ready for delivery. After the consumer has
    caught up with the stream, the consumer never delays a message again.
    """

    def __init__(self, *, replays: bool) -> None:
        self._replays = replays
        self._last: StoredMessage | None = None
        self._gap_start: Nanos | None = None
        """The time at which the consumer started to delay the next message, or None if no delay has started since the
        last delivery.
        """
        self.next_at: Nanos | None = None
        """The time at which the delayed message may be delivered, or None if the consumer is not delaying a message."""

    def holds_back(self, message: StoredMessage, now: Nanos) -> bool:
        """Return whether ``message`` must still be delayed to reproduce the original timing of the stream.

        The first call for a message starts the message's delay.
        """
        if self._last is None or not self._replays:
            return False
        gap = message.ts - self._last.ts
        start = self._gap_start = now if self._gap_start is None else self._gap_start
        if gap <= _GAP_MIN or start + gap <= now:
            return False
        self.next_at = start + gap if self.next_at is None else min(self.next_at, start + gap)
        return True

    def advance(self, now: Nanos) -> None:
        """End the replay delay if its deadline has passed.

        A replay delay continues even if the delayed message is removed from the stream.
        """
        if self.next_at is not None and self.next_at <= now:
            self.next_at = None

    def sent(self, message: StoredMessage, left: int) -> None:
        """Record the first delivery of ``message``, after which ``left`` messages remain undelivered."""
        if not left:
            self._replays = False
        self._last = message
        self._gap_start = self.next_at = None


@final
class DeliveryOrder:
    """A cursor over the messages that a consumer can deliver now. The cursor is empty while the consumer is paused."""

    def __init__(  # noqa: PLR0915 - one statement per attribute
        self,
        consumer: Consumer,
        store: MessageStore,
        now: Nanos,
        pace: ReplayPace | None = None,
        repeats: Iterable[Seq] | None = None,
    ) -> None:
        """``repeats`` lists the unconfirmed deliveries that precede all others (CON-DLV-011)."""
        self._repeats = None if repeats is None else iter(repeats)
        self.consumer = consumer
        self.store = store
        self.now = now
        self.paused = consumer.is_paused(now)
        self._pace = pace
        if pace is not None:
            pace.advance(now)
        self._is_delayed = False
        self._due = consumer.pending.iter_redelivery_queue()
        self._first = iter(consumer.first)
        self._seq: Seq = consumer.next_seq
        self._new = 0
        self._taken = 0
        self.repeated = 0
        """The number of repeated deliveries at the start of the batch."""
        self._candidate: StoredMessage | None = None
        self._is_new = False
        self._takes_runs = pace is None and not consumer.first
        self.losses: list[LostMessage] = []
        """The messages that could not be read from disk.

        The leader removes unreadable messages from the stream before it delivers the readable messages.
        """
        self.has_origin = False
        """Whether the stream is a mirror or has sources."""
        self._awaits_repair = False
        self.read_error: UnreadableMessage | None = None
        """The failed read at which the cursor has stopped."""
        self._new_before_read = 0
        self.limits = DEFAULT_LIMITS
        """The limits of a turn, which also bound one batch."""
        self.is_blocked: Callable[[Subject], bool] | None = None
        """Returns whether the subscribers of a subject have no room. It is None while every connection has."""
        self.awaits_drain = False
        """Whether a message is left for a subject that ``is_blocked``."""
        self.size = 0
        """The bytes of the bodies in the batch."""
        self.unmatched: tuple[Seq, Seq] = (0, 0)
        """A range of sequences without a matching message. A search skips it, and extends it if it has to stop."""
        self.is_searching = False
        """Whether the search for the next matching message has stopped early, and must continue in another pass."""
        self.scanned: Seq = 0
        """The stream sequence up to which the search for new matching messages has progressed."""
        self.exhausted: list[Seq] = []
        """The messages that have reached ``max_deliver`` and must not be delivered again."""

    def peek(self) -> StoredMessage | None:
        """Return the next deliverable message without advancing the cursor, or None if there is none."""
        if self.paused or self._awaits_repair:
            return None
        try:
            return self._candidate or self._find_candidate()
        except UnreadableMessage as error:
            self.read_error, self._awaits_repair = error, True
            self._new = self._new_before_read
            return None

    def _find_candidate(self) -> StoredMessage | None:
        while self._candidate is None:
            self._new_before_read = self._new
            message = self._pop_next_redelivery()
            self._is_new = message is None
            if message is None:
                message = self._advance_to_next_undelivered()
            if message is None:
                break
            loss = message.find_loss()
            if loss is None:
                self._candidate = message
            else:
                self.losses.append(loss)
                self._new -= self._is_new
                # Another replica or an origin may still have the message, so the consumer must not move past it.
                is_shared = self.store.body_store is not None and self.store.body_store.is_shared
                self._awaits_repair = is_shared or self.has_origin
                if self._awaits_repair:
                    break
        return self._candidate

    def will_continue_without_client(self) -> bool:
        """Return whether delivery will continue without any input from a client.

        A consumer that replays messages at their original speed continues when the current delay ends (CON-DLV-008).
        Delivery also continues when a message reaches ``max_deliver`` and so stops counting toward ``max_ack_pending``
        (CON-ACK-012). However, delivery stays blocked if the next message is a redelivery and no waiting pull request
        is eligible for it.
        """
        makes_room = bool(self.exhausted) and not self.unserved_redelivery_seq()
        is_paced = self._pace is not None and self._pace.next_at is not None
        return makes_room or is_paced or self.is_searching or self.read_error is not None

    def is_at_max_ack_pending(self) -> bool:
        """Return whether ``max_ack_pending`` blocks the delivery of new messages (CON-DLV-007)."""
        return self._candidate is None and not self._has_room()

    def unserved_redelivery_seq(self) -> Seq:
        """Return the sequence of the message that is due for redelivery but that no pull request took, or 0."""
        return 0 if self._candidate is None or self._is_new else self._candidate.seq

    def take(self) -> None:
        """Add the message that ``peek`` returned to the batch."""
        self.size += 0 if self._candidate is None else self._candidate.size
        if self._is_new and self._pace is not None and self._candidate is not None:
            self._pace.sent(self._candidate, self.consumer.num_pending - self._new)
        if self._repeats is None:
            self._taken += 1
        else:
            self.repeated += 1
        self._candidate = None

    def max_run_length(self) -> int:
        """Return how many messages ``take_run`` may take now, or 0. Call it directly after ``take``."""
        consumer = self.consumer
        most = min(consumer.num_pending - self._new, _RUN_MAX) if self._is_new and self._takes_runs else 0
        if (
            most >= self.store.delivery_run
            and consumer.config.ack_policy is not AckPolicy.NONE
            and consumer.config.max_ack_pending > 0
        ):
            most = min(most, consumer.config.max_ack_pending - len(consumer.pending) - self._new)
        return most if most >= self.store.delivery_run else 0

    def take_run(self, most: int, room: int = -1, overhead: int = 0) -> list[StoredMessage]:
        """Add up to ``most`` new messages to the batch at once, instead of calling ``peek`` and ``take`` for each.

        Unless ``room`` is negative, the messages fit into that many bytes. Each counts with its subject, its body and
        ``overhead``.
        """
        messages = list_run(self.store, self._seq, most)
        if self.consumer.filters:
            listed = len(messages)
            wanted = {subject: self.consumer.wants(subject) for subject in dict.fromkeys([m.subject for m in messages])}
            messages = [message for message in messages if wanted[message.subject]]
            self._takes_runs = len(messages) * _SPARSE >= listed
        messages = read_run_bodies(self.store, messages if room < 0 else _fit_into(messages, room, overhead))
        if messages:
            self._seq, self.scanned = messages[-1].seq + 1, messages[-1].seq - 1
            self._new += len(messages)
            self.size += sum([message.size for message in messages])
            self._taken += len(messages)
        else:  # Large or unreadable messages would make every further attempt a waste.
            self._takes_runs = False
        return messages

    def ack_numbers_size(self) -> int:
        """Return the length in bytes of the numbers in the next message's ack subject (CON-DLV-001)."""
        message, consumer = self._candidate, self.consumer
        assert message is not None
        count = 1 if self._is_new else consumer.deliveries.get(message.seq, 1) + 1
        consumer_seq, pending = consumer.delivered.consumer_seq + self._taken + 1, consumer.num_pending - self._new
        if (repeated := consumer.unconfirmed.get(message.seq)) is not None:
            count, consumer_seq = repeated.deliveries, repeated.consumer_seq
            pending += len(consumer.unconfirmed)  # An upper bound is enough for such a rare delivery.
        return len(b"%d.%d.%d.%d.%d" % (count, message.seq, consumer_seq, message.ts, pending))

    def pending_and_unacked_counts(self) -> tuple[int, int]:
        """Return the numbers of undelivered and unacknowledged messages for the ``overflow`` policy (CON-PRI-002).

        The number of undelivered messages includes the message that is about to be delivered.
        """
        consumer = self.consumer
        new = self._new - self._is_new
        # Exhausted messages stay in ``pending`` until their log entries are applied, but no longer count (CON-ACK-013).
        unacked = len(consumer.pending) - len(self.exhausted) + new
        acks = 0 if consumer.config.ack_policy is AckPolicy.NONE else unacked
        return consumer.num_pending - new + (not self._is_new), acks

    def _pop_next_redelivery(self) -> StoredMessage | None:
        unconfirmed = self.consumer.unconfirmed
        if self._repeats is not None:
            for seq in self._repeats:
                if seq in unconfirmed:
                    return self.store.get(seq)
            self._repeats = None
        for seq in self._due:
            if seq in unconfirmed:
                continue
            if self.consumer.is_exhausted(seq):
                self.exhausted.append(seq)
                if len(self.exhausted) >= self.limits.share(4):  # Their log entries cause the next pass.
                    self._due, self._is_delayed = iter(()), True
                    break
                continue
            message = self.store.get(seq)
            if message is not None:
                return message
        return None

    def _advance_to_next_undelivered(self) -> StoredMessage | None:
        if self._is_delayed or not self._has_room():
            return None
        message = self._pop_next_last_per_subject()
        if message is None:
            message = self._search_next_match()
            if message is None:
                return None
            self._seq = message.seq + 1
        if self._pace is not None and self._pace.holds_back(message, self.now):
            self._is_delayed = True
            return None
        self._new += 1
        return message

    def _search_next_match(self) -> StoredMessage | None:
        store, (start, end) = self.store, self.unmatched
        if self.is_searching:
            return None
        if self.consumer.num_pending <= self._new:
            self.scanned = store.last_seq
            return None
        consumer, seq = self.consumer, end if start <= self._seq < end else self._seq
        message, end = search_next_page(store, consumer.filters, consumer.filter_set, seq)
        self.scanned = (end if message is None else message.seq) - 1
        if message is None and end <= store.last_seq:
            self.is_searching, self.unmatched = True, (self._seq, end)
        return message

    def _pop_next_last_per_subject(self) -> StoredMessage | None:
        """Return the next message of the initial set that a ``last_per_subject`` consumer delivers (CON-POS-006).

        Return None after the last message of every subject has been delivered.
        """
        for seq in self._first:
            message = self.store.get(seq)
            if message is not None:
                return message
        return None

    def _has_room(self) -> bool:
        consumer = self.consumer
        limit = consumer.config.max_ack_pending
        if consumer.config.ack_policy is AckPolicy.NONE or limit <= 0:
            return True
        return len(consumer.pending) + self._new < limit


def _fit_into(messages: list[StoredMessage], room: int, overhead: int) -> list[StoredMessage]:
    for count, message in enumerate(messages):
        room -= len(message.subject) + message.size + overhead
        if room < 0:
            return messages[:count]
    return messages
