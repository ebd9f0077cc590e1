"""The operations of clients and timers, their replies, and the step that a theorem describes."""

from collections.abc import Iterator
from typing import NamedTuple

from refjs.models.proofs.state import Consumer, Message, State
from refjs.reference.config import ConsumerConfig
from refjs.reference.consumer import Delivery


class Publish(NamedTuple):
    """Publish ``payload`` bytes. The other fields are headers, which are absent if they are empty or None."""

    subject: str
    payload: int
    msg_id: str = ""
    expected_last_seq: int | None = None
    expected_subject_seq: int | None = None
    expected_subject: str = ""


class Delete(NamedTuple):
    """Delete the message at ``seq``."""

    seq: int


class Purge(NamedTuple):
    """Purge the messages that match ``filter``, either below ``seq`` or except for the newest ``keep``."""

    filter: str
    seq: int
    keep: int


class Wait(NamedTuple):
    """Let ``duration`` pass, and then fire every timer that is due."""

    duration: int


class CreateConsumer(NamedTuple):
    """Create a consumer."""

    consumer: str
    config: ConsumerConfig


class DeleteConsumer(NamedTuple):
    """Delete a consumer."""

    consumer: str


class Pull(NamedTuple):
    """Ask for ``batch`` messages, take those that are available, and withdraw the request."""

    consumer: str
    batch: int


class Ack(NamedTuple):
    """Send ``+ACK``, or ``+TERM`` if ``terminates`` is true, with these numbers in the ack subject."""

    consumer: str
    seq: int
    consumer_seq: int
    terminates: bool = False


class Nak(NamedTuple):
    """Send ``-NAK`` for the latest delivery of the message at ``seq``. A ``delay`` of 0 means none."""

    consumer: str
    seq: int
    delay: int


class InProgress(NamedTuple):
    """Send ``+WPI`` for a delivery of the message at ``seq``."""

    consumer: str
    seq: int


StreamOperation = Publish | Delete | Purge | Wait
ConsumerOperation = CreateConsumer | DeleteConsumer | Pull | Ack | Nak | InProgress
Operation = StreamOperation | ConsumerOperation


class Activity(NamedTuple):
    """What a consumer of the core reports about one step. The reference has none of this."""

    consumer: str
    delivered_at: int
    """The new ``delivered.last_active``, or 0 if it has not changed."""
    acked_at: int
    """The new ``ack_floor.last_active``, or 0 if it has not changed."""
    terminated: tuple[tuple[int, int, int], ...]
    """The stream sequence, the consumer sequence and the delivery count of each pending message that was removed."""
    abandoned: tuple[int, ...]
    """The messages that get a ``max_deliver`` advisory."""
    freed: int
    """The room that acks have made under ``max_ack_pending``, which wakes the consumer."""


class Reply(NamedTuple):
    """What the client of an operation receives."""

    seq: int = 0
    duplicate: bool = False
    purged: int = 0
    deliveries: tuple[Delivery, ...] = ()
    error: int = 0
    """The ``err_code``, or 0."""
    description: tuple[str | int, ...] = ()
    """The text of the error, split into its numbers and the words between them."""
    activities: tuple[Activity, ...] = ()


class Step(NamedTuple):
    """One operation, with its reply and the states before and after it."""

    before: State
    operation: Operation
    reply: Reply
    after: State

    def is_accepted_publish(self) -> bool:
        """Return whether a publish was acknowledged, and not as a duplicate."""
        return isinstance(self.operation, Publish) and not self.reply.error and not self.reply.duplicate

    def list_removed(self) -> list[Message]:
        """Return the messages that the step has removed from the stream."""
        return [each for each in self.before.messages if each not in self.after.messages]

    def list_kept(self) -> list[Message]:
        """Return the messages that are stored both before and after the step."""
        return [each for each in self.before.messages if each in self.after.messages]

    def pair_consumers(self) -> Iterator[tuple[Consumer, Consumer]]:
        """Yield the old and the new state of each consumer that exists both before and after the step."""
        for old in self.before.consumers:
            if new := self.after.find_consumer(old.name):
                yield old, new

    def list_deliveries(self, consumer: Consumer) -> list[Delivery]:
        """Return the deliveries that ``consumer`` has made in this step."""
        return [each for each in self.reply.deliveries if each.consumer == consumer.name]

    def find_activity(self, consumer: Consumer) -> Activity:
        """Return what ``consumer`` reports about this step."""
        return next(each for each in self.reply.activities if each.consumer == consumer.name)

    def delivers(self, consumer: Consumer, seq: int) -> bool:
        """Return whether ``consumer`` has delivered the message at ``seq`` in this step."""
        return any(each.stream_seq == seq for each in self.list_deliveries(consumer))

    def acknowledges(self, consumer: Consumer, seq: int) -> bool:
        """Return whether this step acknowledges the message at ``seq``. ``consumer`` is the state before the step.

        Without an ack policy, the delivery is the ack (CON-DLV-004). An explicit ack counts even after ``max_deliver``
        (CON-ACK-016). Any other ack covers the earlier pending messages, unless it names a future delivery.
        """
        ack, is_pending = self.operation, consumer.find_pending(seq) is not None
        if consumer.config.ack_policy == "none":
            return self.delivers(consumer, seq)
        if not isinstance(ack, Ack) or ack.consumer != consumer.name:
            return False
        if consumer.config.ack_policy == "explicit":
            return seq == ack.seq and (is_pending or seq in consumer.exhausted)
        latest = consumer.delivered
        return is_pending and seq <= ack.seq <= latest.stream_seq and ack.consumer_seq <= latest.consumer_seq
