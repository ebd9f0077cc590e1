"""The interface between ``ConsumerHost`` and the code that implements pull delivery or push delivery.

``PullRequests`` or ``PushDelivery`` decides which messages and statuses to send. ``ConsumerHost`` then proposes the
deliveries to the log and sends the messages. A delivery pass is one round of selecting and sending a consumer's
messages.
"""

from abc import ABC, abstractmethod
from collections import OrderedDict
from typing import Final, final

from refjs.core.consumer.consumer import Applied, Consumer
from refjs.core.consumer.entries import AdvanceTime, ConsumerEntry, Deliver, Nak
from refjs.core.consumer.request_queue import PullRequest
from refjs.core.jetstream.consumers.delivery_order import DeliveryOrder
from refjs.core.stream.search import search_next_page
from refjs.core.stream.store import MessageStore
from refjs.core.types.message import Message, StoredMessage
from refjs.core.types.records import PinnedClient
from refjs.core.types.units import Nanos, Seq, Subject
from refjs.core.wire import headers

ACK_SUBJECT_TYPICAL: Final = 100

type Status = tuple[Subject, bytes]
"""A status message, given as its destination subject and its header block."""


@final
class Changes:
    """The events that have affected a consumer since the consumer last looked for messages to deliver."""

    __slots__ = ("_terminated", "anything", "last_seq", "pin_over", "request_due", "request_joined", "retry")

    def __init__(self) -> None:
        self.anything = True
        """Whether any event other than the arrival of a new stream message has affected the consumer.

        If only new messages have arrived and no pull request is waiting, the consumer does not look for messages to
        deliver.
        """
        self.request_joined = False
        self.request_due = False
        """Whether a pull request has expired or needs a heartbeat."""
        self.retry = False
        """Whether an event has occurred that can unblock a delivery.

        A delivery can be unblocked when a redelivery becomes due, an ack frees a slot under ``max_ack_pending``, or a
        client is unpinned. A delivery can also be unblocked when ``max_ack_pending`` changes, or when a pause changes
        or ends.
        """
        self.pin_over = False
        """Whether the pinned client has timed out because it sent no pull requests."""
        self.last_seq: Seq = 0
        """The stream's last sequence at the time when the consumer last looked for messages to deliver."""
        self._terminated = 0

    def clear_events(self, last_seq: Seq) -> None:
        """Clear the recorded events after the consumer has processed them, and remember the stream's ``last_seq``."""
        self.anything = self.request_joined = self.request_due = self.retry = self.pin_over = False
        self.last_seq = last_seq
        self._terminated = 0

    def record_terminated_delivery(self, consumer: Consumer) -> None:
        """Record that the stream removed a pending message, which frees a ``max_ack_pending`` slot (CON-DLV-010)."""
        # One log entry can remove several pending messages. Their number is needed to compute how many were pending.
        self._terminated += 1
        self.retry |= _was_at_max_ack_pending(consumer, self._terminated)

    def record_applied_entry(self, consumer: Consumer, entry: ConsumerEntry, outcome: Applied, requeued: int) -> bool:
        """Record an applied log entry, and return whether to retry the queued redeliveries (CON-DLV-010).

        ``requeued`` counts the messages that timed out, without those that the leader is about to give up on.
        """
        if not consumer.pending.redelivery_queue_length():
            return False
        if isinstance(entry, Nak):
            retry = entry.delay <= 0 and entry.seq in consumer.pending
        elif isinstance(entry, AdvanceTime):
            was_full = _was_at_max_ack_pending(consumer, len(outcome.exhausted))
            retry = requeued > 0 or (was_full and bool(outcome.exhausted or outcome.at_limit))
        else:
            makes_room = outcome.freed > 0 and _was_at_max_ack_pending(consumer, outcome.freed)
            retry = makes_room or isinstance(entry, Deliver)
        self.retry |= retry
        return retry

    def should_retry_redelivery(self, consumer: Consumer, store: MessageStore) -> bool:
        """Return whether any event has occurred that makes the consumer try a queued redelivery again.

        If no pull request can take the retried message, the message moves to the back of the redelivery queue.
        """
        return self.request_due or self.pin_over or self.may_enable_delivery(consumer, store)

    def may_enable_delivery(self, consumer: Consumer, store: MessageStore) -> bool:
        """Return whether a pull request or matching message has arrived, or a delivery may be unblocked."""
        if self.request_joined or self.retry:
            return True
        message, unsearched = search_next_page(store, consumer.filters, consumer.filter_set, self.last_seq + 1)
        return message is not None or (unsearched <= store.last_seq and consumer.num_pending > 0)


def _was_at_max_ack_pending(consumer: Consumer, freed: int) -> bool:
    """Return whether the consumer was at ``max_ack_pending`` before ``freed`` messages stopped being pending."""
    return 0 < consumer.config.max_ack_pending <= len(consumer.pending) + freed


@final
class Decision:
    """The messages and statuses that a consumer is about to send, and any message to requeue for redelivery."""

    __slots__ = (
        "after",
        "before",
        "dismissed",
        "messages",
        "order",
        "pins",
        "put_back",
        "requests",
        "sizes",
        "targets",
    )

    def __init__(self, order: DeliveryOrder) -> None:
        self.order = order
        """The cursor that selected the messages to deliver.

        The cursor also records unreadable messages, messages that reached ``max_deliver``, and the last sequence
        searched.
        """
        self.before: list[Status | PinnedClient] = []
        """The status messages and "client pinned" advisories to send, in order, before the messages are delivered."""
        self.messages: list[StoredMessage] = []
        self.targets: list[Subject] = []
        """The destination subject of each message."""
        self.requests: list[PullRequest] = []
        """The pull request that receives each message. The list is empty for a push consumer."""
        self.sizes: list[int] = []
        """The number of bytes that each message uses of its pull request's ``max_bytes`` limit, or 0 if the request has
        no byte limit.
        """
        self.pins: list[str | None] = []
        """The ``Nats-Pin-Id`` header of each message, or None for no header (CON-PRI-003).

        The list is empty if the consumer has no priority groups.
        """
        self.after: list[Status] = []
        """The statuses that are sent after the messages."""
        self.put_back: Seq = 0
        """The sequence to move to the back of the redelivery queue, or 0 (CON-DLV-010)."""
        self.dismissed = False
        """Whether a pull request was ended because of its ``max_bytes`` limit or an outdated pin ID."""


class DeliveryService(ABC):
    """The base class of pull delivery and push delivery."""

    scanned: Seq = 0
    """The highest stream sequence that the consumer has searched for new messages.

    Idle heartbeats report this sequence to the client (CON-PUL-010).
    """

    repeats: OrderedDict[Seq, None]
    """The unconfirmed deliveries that must be sent again, oldest first (CON-DLV-011)."""

    @abstractmethod
    def decide(self, order: DeliveryOrder) -> Decision:
        """Return the next batch of messages, limited to the number that the clients can receive."""

    @abstractmethod
    def send(self, stored: list[StoredMessage], outgoing: list[Message]) -> None:
        """Send the deliveries in ``outgoing``, if any. ``stored`` holds the stream's messages, in the same order."""

    @abstractmethod
    def update_ack_subject_format(self, stream: str) -> None:
        """Switch to the format of reply subjects that the server's options now select (CFG-RLD-008)."""

    def pinned(self) -> PinnedClient | None:
        """Return the priority group state for consumer info, or None if the consumer has no groups (CON-PRI-006)."""
        return None

    def is_yielding(self) -> bool:
        """Return whether the consumer has more messages to send but must first yield to other work."""
        return False

    @abstractmethod
    def give_back(self, decision: Decision, position: int) -> None:
        """Undo the planned delivery of a message that was acknowledged or removed before the delivery committed.

        ``position`` is the zero-based index of the message in the batch of deliveries.
        """

    @abstractmethod
    def next_deadline(self) -> Nanos | None:
        """Return the time at which ``decide`` must be called again even if no event occurs, or None."""

    def has_no_waiting_requests(self) -> bool:
        """Return whether new messages can be ignored because no pull request is waiting."""
        return False

    @abstractmethod
    def active(self) -> bool:
        """Return whether a client is listening, which keeps an ephemeral consumer alive (CON-INA-001)."""

    @abstractmethod
    def waiting_request_count(self) -> int:
        """Return the number of waiting pull requests."""

    def notify_shutdown(self) -> None:
        """Notify the waiting clients that the server is shutting down (CON-PUL-021)."""

    @abstractmethod
    def close(self, reason: str) -> None:
        """Notify the waiting clients that this server no longer serves the consumer."""


def delivered_size(message: StoredMessage) -> int:
    """Return the approximate size of a delivered message in bytes, including its subject and ack subject."""
    return len(message.subject) + ACK_SUBJECT_TYPICAL + message.size


def total_delivered_size(messages: list[StoredMessage]) -> int:
    """Return the sum of ``delivered_size`` for ``messages``."""
    size = ACK_SUBJECT_TYPICAL * len(messages)
    for message in messages:
        size += len(message.subject) + message.size
    return size


def idle_heartbeat(consumer: Consumer, scanned: Seq, extra: list[tuple[bytes, bytes]] | None = None) -> bytes:
    """Build an idle heartbeat with the last consumer sequence and stream sequence (CON-PUL-010, CON-PSH-003)."""
    position = [
        (b"Nats-Last-Consumer", b"%d" % consumer.delivered.consumer_seq),
        (b"Nats-Last-Stream", b"%d" % max(consumer.delivered.stream_seq, scanned)),
    ]
    return headers.build(b"100 Idle Heartbeat", position + (extra or []))
