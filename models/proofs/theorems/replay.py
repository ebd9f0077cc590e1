"""Theorems about start positions, filters and the order of deliveries."""

from refjs.models.proofs.operations import CreateConsumer, Publish, Pull, Purge, Step
from refjs.models.proofs.state import Message, State
from refjs.models.proofs.theorem import Claims, theorem
from refjs.reference.config import ConsumerConfig


def list_selected(state: State, config: ConsumerConfig) -> list[Message]:
    """Return the stored messages that the deliver policy and the filters of a new consumer select (CON-POS)."""
    matching = [each for each in state.messages if config.accepts(each.subject)]
    match config.deliver_policy:
        case "all":
            return matching
        case "new":
            return []
        case "by_start_sequence":
            return [each for each in matching if each.seq >= config.opt_start_seq]
        case "by_start_time":
            return [each for each in matching if each.time >= (config.opt_start_time or 0)]
        case "last":  # Without a filter, nothing takes the place of a deleted last message (CON-POS-002).
            return matching[-1:] if config.filters() else [each for each in matching if each.seq == state.last_seq]
        case "last_per_subject":
            return [each for each in matching if each == state.list_on_subject(each.subject)[-1]]


@theorem("C8")
def a_consumer_starts_where_its_policy_says(step: Step) -> Claims:
    """A new consumer will deliver exactly the stored messages that its deliver policy and its filters select."""
    before, create, _, after = step
    if isinstance(create, CreateConsumer):
        consumer = after.consumers[-1]
        yield after.list_undelivered(consumer) == list_selected(before, create.config)
        yield not consumer.pending and consumer.delivered.consumer_seq == 0
        if create.config.opt_start_seq > before.last_seq:
            yield consumer.next_seq == create.config.opt_start_seq
        else:
            yield consumer.next_seq <= before.last_seq + 1


@theorem("C1", "C8")
def a_consumer_misses_no_later_message(step: Step) -> Claims:
    """A consumer never moves beyond the end of its stream, so it will deliver each later message that matches."""
    for old, new in step.pair_consumers():
        yield old.next_seq <= new.next_seq
        yield new.next_seq <= step.after.last_seq + 1 or new.next_seq == old.next_seq
        if isinstance(step.operation, Publish):
            yield new.next_seq == old.next_seq


@theorem("C1")
def first_deliveries_are_in_order_and_skip_nothing(step: Step) -> Claims:
    """First deliveries take the oldest undelivered messages in order, and every other stored one stays undelivered."""
    for old, new in step.pair_consumers():
        undelivered = step.before.list_undelivered(old)
        firsts = [each.stream_seq for each in step.list_deliveries(old) if not old.find_pending(each.stream_seq)]
        yield firsts == [each.seq for each in undelivered[: len(firsts)]]
        for message in step.list_kept():
            yield new.has_not_reached(message) == (message in undelivered[len(firsts) :])


@theorem("C5", "C13")
def a_pull_gets_what_is_available(step: Step) -> Claims:
    """A pull gets at most its batch, and less only if nothing is due and nothing new may be delivered."""
    _, pull, reply, after = step
    if isinstance(pull, Pull) and (consumer := after.find_consumer(pull.consumer)):
        yield len(reply.deliveries) <= pull.batch
        if len(reply.deliveries) < pull.batch:
            is_full = 0 < consumer.config.max_ack_pending <= len(consumer.pending)
            yield not consumer.due and (is_full or not after.list_undelivered(consumer))


@theorem("C2")
def deliveries_are_counted_exactly(step: Step) -> Claims:
    """Each delivery has the next consumer sequence and the true delivery count of its message."""
    for old, new in step.pair_consumers():
        deliveries = step.list_deliveries(old)
        yield new.delivered.consumer_seq == old.delivered.consumer_seq + len(deliveries)
        for number, each in enumerate(deliveries, 1):
            earlier = old.find_pending(each.stream_seq)
            yield each.consumer_seq == old.delivered.consumer_seq + number
            yield each.num_delivered == (earlier.deliveries if earlier else 0) + 1
            if not earlier and (pending := new.find_pending(each.stream_seq)):
                yield (pending.consumer_seq, pending.deliveries) == (each.consumer_seq, 1)
        for pending in new.pending:
            if earlier := old.find_pending(pending.seq):
                count = earlier.deliveries + (1 if step.delivers(old, pending.seq) else 0)
                yield (pending.consumer_seq, pending.deliveries) == (earlier.consumer_seq, count)


@theorem("C10", "C12")
def a_consumer_reports_its_true_position(step: Step) -> Claims:
    """A consumer counts exactly its undelivered messages, and its delivered position covers every delivery."""
    for consumer in step.after.consumers:
        yield consumer.num_pending == len(step.after.list_undelivered(consumer))
    for old, new in step.pair_consumers():
        yield old.delivered.stream_seq <= new.delivered.stream_seq
        if deliveries := step.list_deliveries(old):
            yield all(each.stream_seq <= new.delivered.stream_seq for each in deliveries)
            yield deliveries[-1].num_pending == new.num_pending
        if isinstance(step.operation, Purge) and step.operation == Purge("", 0, 0):
            yield new.delivered.stream_seq >= step.after.last_seq <= new.ack_floor.stream_seq
