"""The log entries that create, update, reset or delete a consumer. Each can depend on the whole stream."""

from collections import OrderedDict
from typing import Protocol

from refjs.core.consumer.consumer import Applied, Consumer, Start, patterns_of
from refjs.core.consumer.entries import Reconfigure, Reset
from refjs.core.replica import retention
from refjs.core.replica.entries import CreateConsumer, DeleteConsumer
from refjs.core.replica.outcomes import ConsumerGone, ConsumerMade
from refjs.core.replica.start_position import find_start
from refjs.core.stream.search import count_matching, list_last_per_subject
from refjs.core.stream.stream import Stream
from refjs.core.types.config import Retention
from refjs.core.types.plain import decode_consumer_config
from refjs.core.types.steps import Steps, split_into_chunks
from refjs.core.types.units import Seq, Subject


class Replica(Protocol):
    """The members of ``Replica`` that a change to a consumer needs, which are described there."""

    stream: Stream
    consumers: dict[str, Consumer]
    strayed: dict[str, Consumer]

    def index_consumer(self, consumer: Consumer) -> None:
        """Add the consumer's filters to the index."""

    def unindex_consumer(self, consumer: Consumer) -> None:
        """Remove the consumer's filters from the index."""

    def track_unacked_outside_filters(self, consumer: Consumer) -> Steps[None]:
        """Add the consumer to ``strayed`` if necessary."""

    def find_retaining_consumers(self, subject: Subject) -> tuple[Consumer, ...]:
        """Return the consumers that keep a message on ``subject``."""

    def without(self, name: str) -> retention.Interested:
        """Return ``find_retaining_consumers`` without one consumer."""

    def report_removals(self) -> Steps[None]:
        """Tell the consumers of the removed messages."""


def create_consumer(replica: Replica, entry: CreateConsumer) -> Steps[ConsumerMade]:
    """Create a consumer, or update it if it exists."""
    consumer = replica.consumers.get(entry.name)
    if consumer is None:
        config = decode_consumer_config(entry.config)
        start = yield from find_start(replica.stream, config, entry.timestamp)
        consumer = Consumer(entry.name, config, entry.timestamp, Start(start.seq, start.num_pending, start.first[:1]))
        yield from _set_last_per_subject(consumer, start.first, replica.stream.store.sizes.chunk)
        replica.consumers[entry.name] = consumer
        replica.index_consumer(consumer)
    else:
        yield from reconfigure_consumer(replica, consumer, Reconfigure(entry.config))
    return ConsumerMade(consumer)


def reconfigure_consumer(replica: Replica, consumer: Consumer, entry: Reconfigure) -> Steps[Applied]:
    """Update a consumer. After a change of its filters, the earlier deliveries remain valid (CON-CFG-035)."""
    stream, config = replica.stream, decode_consumer_config(entry.config)
    has_new_filters = patterns_of(config) != consumer.filters
    kept = (yield from retention.list_kept_for_consumer(stream, consumer)) if has_new_filters else []
    replica.unindex_consumer(consumer)
    yield from consumer.reconfigure(config)
    replica.index_consumer(consumer)
    if has_new_filters:
        first: list[Seq] = []
        for seq in consumer.first:
            if (message := stream.store.get(seq)) is not None and consumer.wants(message.subject):
                first.append(seq)
            yield 1
        yield from _set_last_per_subject(consumer, first, replica.stream.store.sizes.chunk)
        yield from recount_pending(replica, consumer)
        yield from replica.track_unacked_outside_filters(consumer)
        yield from _release_messages(replica, kept)
    return Applied()


def reset_consumer(replica: Replica, consumer: Consumer, entry: Reset) -> Steps[Applied]:
    """Forget a consumer's deliveries, and move it to another position (CON-RST-001)."""
    store = replica.stream.store
    kept = yield from retention.list_kept_for_consumer(replica.stream, consumer)
    applied = consumer.apply(entry)
    if entry.to_latest and (latest := (yield from list_last_per_subject(store, consumer.filters, consumer.next_seq))):
        yield from _set_last_per_subject(consumer, latest, replica.stream.store.sizes.chunk)
        consumer.next_seq = store.last_seq + 1
    yield from recount_pending(replica, consumer)
    replica.strayed.pop(consumer.name, None)
    yield from _release_messages(replica, kept)
    return applied


def delete_consumer(replica: Replica, entry: DeleteConsumer) -> Steps[ConsumerGone]:
    """Delete a consumer, and the messages that an interest stream kept only for it."""
    consumer = replica.consumers.pop(entry.name, None)
    if consumer is None:
        return ConsumerGone(found=False)
    replica.unindex_consumer(consumer)
    replica.strayed.pop(entry.name, None)
    if replica.stream.config.retention is Retention.INTEREST and not entry.keeps_messages:
        was_last = not replica.consumers
        yield from retention.consumer_deleted(replica.stream, replica.without(entry.name), was_last=was_last)
    yield from replica.report_removals()
    return ConsumerGone(found=True)


def recount_pending(replica: Replica, consumer: Consumer) -> Steps[None]:
    """Recompute the consumer's ``num_pending``."""
    count = yield from count_matching(replica.stream.store, consumer.filters, consumer.next_seq)
    consumer.num_pending = len(consumer.first) + count


def _set_last_per_subject(consumer: Consumer, seqs: list[Seq], chunk_size: int) -> Steps[None]:
    consumer.first = OrderedDict()
    for chunk in split_into_chunks(seqs, chunk_size):
        consumer.first.update(dict.fromkeys(chunk))
        yield 2


def _release_messages(replica: Replica, kept: list[Seq]) -> Steps[None]:
    yield from retention.remove_unless_needed(replica.stream, kept, replica.find_retaining_consumers)
    yield from replica.report_removals()
