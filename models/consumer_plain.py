"""Exploration of the production consumer, for comparison with ``models/promela/consumer.pml``.

The comparison uses summaries of the consumer's state, called *views*. A consumer's view contains its ack floor, and the
status and delivery count of each message. This model does not need to simulate ack timeouts, because a nak causes the
same redelivery as a timeout. The model's clock therefore never advances.
"""

from dataclasses import dataclass
from typing import Final, final

from refjs.core.consumer.entries import Acknowledge, ConsumerEntry, Deliver, Nak
from refjs.core.jetstream.consumers.delivery_order import DeliveryOrder
from refjs.core.replica.entries import CreateConsumer, ForConsumer
from refjs.core.replica.replica import Replica
from refjs.core.stream.entries import Publish
from refjs.core.types.config import AckPolicy, ConsumerConfig, StreamConfig
from refjs.core.types.plain import encode_config
from refjs.core.types.release_behaviour import DEFAULT

type ConsumerView = tuple[tuple[int, int], ...]
"""One (status, delivery count) pair per message, followed by the pair (ack floor, 0)."""
_NEW, _PENDING, _DUE, _ACKED = range(4)
_NAME: Final = "c"
type _Sent = tuple[int, ...]
"""The stream sequences of the delivered messages, in delivery order."""


@final
@dataclass(frozen=True, slots=True)
class ConsumerScope:
    """The number of messages and the maximum number of deliveries in an exploration."""

    name: str
    messages: int
    sends: int


def reachable_consumer_views(scope: ConsumerScope) -> set[ConsumerView]:
    """Return a summary (view) of every state that the production consumer can reach in ``scope``."""
    messages, sends = scope.messages, scope.sends
    replica = Replica(StreamConfig(name="S", subjects=["s"], duplicate_window=1), 0, DEFAULT)
    replica.apply(CreateConsumer(_NAME, encode_config(ConsumerConfig(ack_policy=AckPolicy.EXPLICIT)), 0))
    for _ in range(messages):
        replica.apply(Publish(b"s", 0, b"", 0))
    first: tuple[bytes, _Sent] = (replica.snapshot(), ())
    known, waiting = {first}, [first]
    views: set[ConsumerView] = set()
    while waiting:
        data, sent = waiting.pop()
        replica = Replica.restore(data, DEFAULT)
        views.add(_summarize_consumer(replica, messages, sent))
        for entry, delivered in _possible_next_entries(replica, sent, sends):
            after = Replica.restore(data, DEFAULT)
            after.apply(ForConsumer(_NAME, entry))
            state = after.snapshot(), sent + delivered
            if state not in known:
                known.add(state)
                waiting.append(state)
    return views


def _possible_next_entries(replica: Replica, sent: _Sent, sends: int) -> list[tuple[ConsumerEntry, _Sent]]:
    """Return each possible next log entry, together with the messages that the entry delivers.

    A client may ack or nak any delivery that it has ever received.
    """
    consumer = replica.consumers[_NAME]
    found: list[tuple[ConsumerEntry, _Sent]] = []
    message = DeliveryOrder(consumer, replica.stream.store, 0).peek()
    if message is not None and len(sent) < sends:
        found.append((Deliver([message.seq], 0, consumer.revision), (message.seq,)))
    for consumer_seq, seq in enumerate(sent, 1):
        found += [(Acknowledge(seq, consumer_seq, 0), ()), (Nak(seq, 0, 0), ())]
    return found


def _summarize_consumer(replica: Replica, messages: int, sent: _Sent) -> ConsumerView:
    consumer = replica.consumers[_NAME]
    due = {*consumer.pending.iter_redelivery_queue()}
    conditions: list[tuple[int, int]] = []
    for seq in range(1, messages + 1):
        if seq in consumer.pending:
            condition = _DUE if seq in due else _PENDING
        else:
            condition = _NEW if seq >= consumer.next_seq else _ACKED
        conditions.append((condition, sent.count(seq)))
    return (*conditions, (consumer.ack_floor.stream_seq, 0))
