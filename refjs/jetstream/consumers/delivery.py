"""What a consumer's host and its way of delivery tell each other: what has changed, and what is to be done.

``PullRequests`` and ``PushDelivery`` decide, ``ConsumerHost`` carries it out.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from typing import Final, TypeAlias, final

from refjs.consumer.consumer import Applied, Consumer
from refjs.consumer.entries import AdvanceTime, ConsumerEntry, Deliver, Nak
from refjs.consumer.request_queue import PullRequest
from refjs.jetstream.consumers.delivery_order import DeliveryOrder
from refjs.stream.search import next_matching
from refjs.stream.store import MessageStore
from refjs.types.message import StoredMessage
from refjs.types.records import PinnedClient
from refjs.types.units import Nanos, Seq, Subject
from refjs.wire import headers

_ACK_SUBJECT_TYPICAL: Final = 100

Status: TypeAlias = tuple[Subject, bytes]
"""An answer without a message: where it goes, and its header block."""


@final
class Changes:
    """What has happened to a consumer since it looked for messages last."""

    __slots__ = ("anything", "last_seq", "pin_over", "request_due", "request_joined", "retry")

    def __init__(self) -> None:
        self.anything = True
        """Whether there was more than new messages; else a consumer that no request asks has nothing to look for."""
        self.request_joined = False
        self.request_due = False
        """Whether a request ended, or wanted its heartbeat."""
        self.retry = False
        """Whether a message fell due again, an ack made room, a client was unpinned, a limit changed, a pause ended."""
        self.pin_over = False
        """Whether the pinned client had not asked for too long."""
        self.last_seq: Seq = 0
        """The stream's last sequence at that look: all behind it is new."""

    def forget(self, last_seq: Seq) -> None:
        """Begin anew after a look at a stream that ends with ``last_seq``."""
        self.anything = self.request_joined = self.request_due = self.retry = self.pin_over = False
        self.last_seq = last_seq

    def note_applied(self, consumer: Consumer, entry: ConsumerEntry, outcome: Applied) -> bool:
        """Note what ``entry`` did; return whether it gives what is due another chance (CON-DLV-010)."""
        if not consumer.pending.count_due():
            return False
        if isinstance(entry, Nak):
            retry = entry.delay <= 0
        else:
            acked, limit = len(outcome.removed), consumer.config.max_ack_pending
            makes_room = acked > 0 and 0 < limit <= len(consumer.pending) + acked
            retry = makes_room or isinstance(entry, (Deliver, AdvanceTime))
        self.retry |= retry
        return retry

    def are_any(self, consumer: Consumer, store: MessageStore) -> bool:
        """Tell whether anything has happened: then a message that no request could have goes behind the others."""
        return self.request_due or self.pin_over or self.any_relevant(consumer, store)

    def any_relevant(self, consumer: Consumer, store: MessageStore) -> bool:
        """Tell whether a request joined, a wanted message was stored, or ``retry`` has one of its reasons."""
        if self.request_joined or self.retry:
            return True
        return next_matching(store, consumer.filters, self.last_seq + 1) is not None


@final
class Decision:
    """What comes of one look: a batch on its way, the statuses before and after it, and what is put back."""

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
        """Says what was met on the way: messages to be given up, lost ones, how far was searched."""
        self.before: list[Status | PinnedClient] = []
        """What is said at once, in this order: statuses, and which client is pinned now."""
        self.messages: list[StoredMessage] = []
        self.targets: list[Subject] = []
        """Where each message goes."""
        self.requests: list[PullRequest] = []
        """Which request each message answers; empty for a push consumer."""
        self.sizes: list[int] = []
        """What each message takes of the bytes of its request; 0 where that has no limit."""
        self.pins: list[str | None] = []
        """What each message says of the pinned client, None for nothing; empty without groups (CON-PRI-003)."""
        self.after: list[Status] = []
        """The statuses that follow the messages."""
        self.put_back: Seq = 0
        """The message that goes behind all others that are due (CON-DLV-010); 0 for none."""
        self.dismissed = False
        """Whether a request was sent away that might have been served otherwise."""


class DeliveryService(ABC):
    """How messages leave a consumer."""

    scanned: Seq = 0
    """Up to where new messages were looked for in vain, which heartbeats tell (CON-PUL-010)."""

    @abstractmethod
    def decide(self, order: DeliveryOrder) -> Decision:
        """Return the next batch, as far as there is demand for it."""

    @abstractmethod
    def sent(self, message: StoredMessage, target: Subject) -> None:
        """Note that ``message`` went out to ``target``."""

    def finished(self) -> None:  # noqa: B027 - only push consumers have something to do
        """Note that a batch went out."""

    def pinned(self) -> PinnedClient | None:
        """Return what info says of priority groups, None where there are none (CON-PRI-006)."""
        return None

    def rests(self) -> bool:
        """Tell whether there is more to send, but others are to have a turn first."""
        return False

    def wake_up(self) -> None:  # noqa: B027 - only push consumers rest
        """Note that a new turn has begun."""

    @abstractmethod
    def give_back(self, decision: Decision, position: int) -> None:
        """Note that a message was not sent because it was acknowledged or removed.  ``position`` counts from 0."""

    @abstractmethod
    def next_deadline(self) -> Nanos | None:
        """Return when ``decide`` must be asked again whatever happens."""

    def is_idle(self) -> bool:
        """Tell whether a new message can change nothing, for no request waits for it."""
        return False

    @abstractmethod
    def active(self) -> bool:
        """Tell whether a client listens, which keeps an ephemeral consumer alive (CON-INA-001)."""

    @abstractmethod
    def waiting(self) -> int:
        """Return how many requests wait."""

    def notify_shutdown(self) -> None:  # noqa: B027 - push consumers just end
        """Tell the clients that wait that the server stops (CON-PUL-021)."""

    @abstractmethod
    def close(self, reason: str) -> None:
        """Tell the clients that wait that nothing comes any more."""


def delivered_size(message: StoredMessage) -> int:
    """Return about how many bytes a message takes on its way."""
    return len(message.subject) + _ACK_SUBJECT_TYPICAL + len(message.body)


def idle_heartbeat(consumer: Consumer, scanned: Seq, extra: list[tuple[bytes, bytes]] | None = None) -> bytes:
    """Return the heartbeat that tells where the consumer stands, and its search (CON-PUL-010, CON-PSH-003)."""
    position = [
        (b"Nats-Last-Consumer", b"%d" % consumer.delivered.consumer_seq),
        (b"Nats-Last-Stream", b"%d" % max(consumer.delivered.stream_seq, scanned)),
    ]
    return headers.build(b"100 Idle Heartbeat", position + (extra or []))
