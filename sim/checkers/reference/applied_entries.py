"""Compares the result of a log entry, and the state after it, with the reference's."""

from collections.abc import Container, Iterator
from typing import Final

from refjs.core.consumer.consumer import Applied, Consumer
from refjs.core.consumer.entries import Deliver
from refjs.core.engine.observer import Change
from refjs.core.replica.entries import CreateConsumer, ForConsumer, Publishes
from refjs.core.replica.outcomes import BatchStored, GroupOutcome, PublishOutcomes
from refjs.core.stream.entries import Duplicate, Publish, Refused, Removed, Stored
from refjs.core.types.config import AckPolicy
from sim.checkers.online.replica_audit import Facts
from sim.checkers.reference.model import START, Compared, ModelConsumer
from sim.checkers.reference.replay import Replay, describe_message, describe_refusal

_EVERY: Final = 16
"""The number of entries between two comparisons of all consumers."""
_EVERY_FOR_BYTES: Final = 128


def compare_entry(change: Change, replay: Replay) -> Iterator[Compared]:
    """Apply an entry to the model, and yield what the replica and the model have made of it."""
    entry, store = change.entry, change.replica.stream.store
    created = entry.name if isinstance(entry, CreateConsumer) and entry.name not in replay.consumers else None
    results = replay.apply(entry)
    stream = replay.stream
    inner = entry.entry if isinstance(entry, ForConsumer) else entry
    kind, repeats = type(inner).__name__, inner.repeats or () if isinstance(inner, Deliver) else ()
    yield f"result of {kind}", tuple(_list_results(change.outcome, repeats)), tuple(results)
    if not change.emptied:
        yield f"messages that {kind} removed", sorted(each.seq for each in change.removed), sorted(set(replay.removed))
    yield f"sequences after {kind}", (store.first_seq, store.last_seq), (stream.first_seq, stream.last_seq)
    yield f"number of messages after {kind}", len(store), len(stream.messages)
    names = [entry.name] if isinstance(entry, ForConsumer) else []
    if change.position % _EVERY == 0 or not isinstance(entry, Publish | Publishes | ForConsumer):
        names = [*change.replica.consumers | replay.consumers]
    if change.position % _EVERY_FOR_BYTES == 0 or len(store) < _EVERY:
        yield "bytes", store.bytes, stream.total_bytes()
    if created in change.replica.consumers and created in replay.consumers:
        yield _compare_needed_messages(change.replica.consumers[created], replay.consumers[created])
    for name in names:
        here, there = (
            _describe_consumer(change.replica.consumers.get(name)),
            _describe_model(replay.consumers.get(name)),
        )
        for field in here or there:
            label = f"{START} {name}, {field}" if name == created else f"{field} of {name} after {kind}"
            yield label, here.get(field), there.get(field)


def _compare_needed_messages(consumer: Consumer, model: ModelConsumer) -> Compared:
    """Return what an interest stream would keep for a new consumer, which only a rare order of acks reveals."""
    matching = [each for each in model.stream.messages if model.config.accepts(each.subject)]
    here = tuple(each.seq for each in matching if consumer.awaits(each.seq))
    return f"{START} {model.name}, needed messages", here, tuple(each.seq for each in matching if model.needs(each))


def _list_results(outcome: GroupOutcome, repeats: Container[int] = ()) -> list[object]:
    """Return the results in the form of ``Replay.apply``, which leaves out the repeated deliveries."""
    match outcome:
        case Stored():
            return [describe_message(outcome.message.seq, outcome.message.subject, outcome.message.body)]
        case PublishOutcomes():
            return [result for each in outcome.outcomes for result in _list_results(each)]
        case BatchStored():
            return [result for each in outcome.messages for result in _list_results(each)]
        case Removed():
            return [result for each in outcome.markers for result in _list_results(each)]
        case Duplicate():
            return [f"a duplicate of {outcome.seq}"]
        case Refused():
            return [describe_refusal(outcome.error.code)]
        case Applied():
            new = [each for each in outcome.deliveries if each.seq not in repeats]
            return [(each.seq, each.consumer_seq, each.deliveries, each.pending) for each in new]
        case _:
            return []


def _describe_consumer(consumer: Consumer | None) -> Facts:
    if consumer is None:
        return {}
    queued, delivered, floor = set(consumer.pending.iter_redelivery_queue()), consumer.delivered, consumer.ack_floor
    timed = () if consumer.config.ack_policy is AckPolicy.FLOW_CONTROL else consumer.pending.items()
    return {
        "last delivery": (delivered.consumer_seq, delivered.stream_seq),
        "ack floor": (floor.consumer_seq, floor.stream_seq),
        "num_pending": consumer.num_pending,
        "delivery counts": {seq: consumer.deliveries.get(seq, 1) for seq in consumer.pending.seqs()},
        "ack deadlines": {seq: each.deadline for seq, each in timed if seq not in queued},
        "messages at max_deliver": set(consumer.exhausted),
        "unconfirmed deliveries": set(consumer.unconfirmed),
    }


def _describe_model(consumer: ModelConsumer | None) -> Facts:
    if consumer is None:
        return {}
    return {
        "last delivery": tuple(consumer.delivered),
        "ack floor": tuple(consumer.ack_floor),
        "num_pending": len(consumer.undelivered()),
        "delivery counts": {seq: each.num_delivered for seq, each in consumer.ack_pending.items()},
        "ack deadlines": consumer.timers(),
        "messages at max_deliver": consumer.exhausted.copy(),
        "unconfirmed deliveries": set(consumer.unconfirmed),
    }
