"""Core NATS subscriptions, on which clients receive push deliveries and republished messages."""

from dataclasses import dataclass, field
from typing import NamedTuple

from refjs.reference.consumer import Delivery, SequencePair
from refjs.reference.message import Message
from refjs.reference.subjects import matches


class Heartbeat(NamedTuple):
    """The status ``100 Idle Heartbeat``, with the consumer's position."""

    last: SequencePair
    """A server can report a higher stream sequence, if it has already searched past messages that do not match."""
    stalled: bool = False
    """Whether the consumer is waiting for the reply to a flow control request."""


@dataclass(frozen=True, eq=False)
class FlowRequest:
    """The status ``100 FlowControl Request``. Each request has its own reply subject."""

    consumer: str


@dataclass(eq=False, repr=False)
class Subscription:
    """A subscription, and everything that it has received so far."""

    subject: str
    queue: str = ""
    contents: list[Message] = field(default_factory=list)
    """The subject, headers and payload of each message."""
    messages: list[Delivery] = field(default_factory=list)
    """The numbers in the reply subject of each message that came from a consumer."""
    controls: list[Heartbeat | FlowRequest] = field(default_factory=list)

    def __repr__(self) -> str:
        return f"<received {[content.seq for content in self.contents]}>"


class PubSub:
    """The subscriptions of one account."""

    def __init__(self) -> None:
        self.subscriptions: list[Subscription] = []

    def find_receivers(self, subject: str) -> list[Subscription]:
        """Return the subscriptions that receive a message. A server may choose any one member of a queue group."""
        matching = [each for each in self.subscriptions if matches(each.subject, subject)]
        groups = {each.queue: each for each in matching if each.queue}
        return [*(each for each in matching if not each.queue), *groups.values()]

    def send(self, subject: str, message: Message, delivery: Delivery | None = None) -> None:
        """Send ``message`` to the subscribers of ``subject``. The message keeps its own subject."""
        for subscription in self.find_receivers(subject):
            subscription.contents.append(message)
            subscription.messages += [delivery] if delivery else []

    def send_control(self, subject: str, control: Heartbeat | FlowRequest) -> None:
        """Send a status message to the subscribers of ``subject``."""
        for subscription in self.find_receivers(subject):
            subscription.controls.append(control)
