"""The state of a stream and its consumers, as the theorems see it in both the core and the reference."""

from typing import NamedTuple

from refjs.reference.config import ConsumerConfig, StreamConfig
from refjs.reference.consumer import SequencePair


class Message(NamedTuple):
    """A stored message. ``size`` is the number of bytes that it counts towards ``max_bytes``."""

    seq: int
    time: int
    subject: str
    size: int


class MessageId(NamedTuple):
    """A ``Nats-Msg-Id`` in the duplicate window, with the sequence and the time of its message."""

    text: str
    seq: int
    time: int


class Pending(NamedTuple):
    """A message that awaits its ack. ``consumer_seq`` is that of its first delivery."""

    seq: int
    consumer_seq: int
    deliveries: int
    deadline: int
    """The end of the ack wait. It is 0 under the ack policy ``flow_control``, which never redelivers."""


class Consumer(NamedTuple):
    """The state of one consumer."""

    name: str
    config: ConsumerConfig
    next_seq: int
    """The sequence from which no message has been delivered."""
    initial: tuple[int, ...]
    """The undelivered messages below ``next_seq``, which only ``last_per_subject`` causes."""
    delivered: SequencePair
    ack_floor: SequencePair
    pending: tuple[Pending, ...]
    due: tuple[int, ...]
    """The pending messages that are due for redelivery, in the order of their turns."""
    exhausted: tuple[int, ...]
    """The unacknowledged messages that have reached ``max_deliver``."""
    num_pending: int

    def find_pending(self, seq: int) -> Pending | None:
        """Return the record of the message at ``seq`` if it awaits an ack."""
        return next((each for each in self.pending if each.seq == seq), None)

    def has_not_reached(self, message: Message) -> bool:
        """Return whether the consumer has yet to deliver ``message`` for the first time."""
        return self.config.accepts(message.subject) and (message.seq >= self.next_seq or message.seq in self.initial)

    def may_deliver(self, message: Message) -> bool:
        """Return whether ``message`` is undelivered or awaits an ack."""
        return self.find_pending(message.seq) is not None or self.has_not_reached(message)

    def needs(self, message: Message) -> bool:
        """Return whether ``message`` is undelivered or unacknowledged, even if it has reached ``max_deliver``."""
        return self.may_deliver(message) or message.seq in self.exhausted


class State(NamedTuple):
    """A stream and its consumers at the time ``now``."""

    config: StreamConfig
    now: int
    first_seq: int
    last_seq: int
    messages: tuple[Message, ...]
    bytes: int
    next_expiry: int | None
    """The time for which the server sets the timer of ``max_age``."""
    ids: tuple[MessageId, ...]
    consumers: tuple[Consumer, ...]

    def list_on_subject(self, subject: str) -> list[Message]:
        """Return the messages on ``subject``, oldest first."""
        return [each for each in self.messages if each.subject == subject]

    def list_undelivered(self, consumer: Consumer) -> list[Message]:
        """Return the messages that ``consumer`` has yet to deliver for the first time, oldest first."""
        return [each for each in self.messages if consumer.has_not_reached(each)]

    def find_consumer(self, name: str) -> Consumer | None:
        """Return the consumer ``name``, or None."""
        return next((each for each in self.consumers if each.name == name), None)


def measure_overhead(config: StreamConfig, subject: str) -> int:
    """Return the stored size of a message that has no headers and no payload (STR-INF-007)."""
    return (16 if config.storage == "memory" else 30) + len(subject)
