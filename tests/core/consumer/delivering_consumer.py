"""A consumer in a given state, and its deliveries."""

from refjs.core.consumer.consumer import Consumer, Start
from refjs.core.consumer.entries import Deliver
from refjs.core.types.config import AckPolicy, ConsumerConfig
from refjs.core.types.units import SECOND, Seq


def consumer_at(start: Seq = 1) -> Consumer:
    config = ConsumerConfig(name="C", ack_policy=AckPolicy.EXPLICIT, ack_wait=30 * SECOND, max_ack_pending=1000)
    return Consumer("C", config, 0, Start(start, 10, []))


def deliver(consumer: Consumer, *seqs: Seq, revision: int | None = None) -> list[tuple[Seq, Seq, int]]:
    """Deliver ``seqs``, and return the stream sequence, consumer sequence and count of each delivery."""
    applied = consumer.apply(Deliver([*seqs], SECOND, consumer.revision if revision is None else revision))
    return [(each.seq, each.consumer_seq, each.deliveries) for each in applied.deliveries]
