"""The invariant: what every reachable state satisfies. A proof assumes it before a step, and shows it afterwards.

Each claim is a single comparison where possible, because assuming one does not split a path.
"""

from itertools import pairwise

from refjs.models.proofs.operations import Ack, CreateConsumer, Operation, Purge, Wait
from refjs.models.proofs.scopes import Scope
from refjs.models.proofs.state import Consumer, State, measure_overhead
from refjs.models.proofs.theorem import Claims
from refjs.reference.config import ConsumerConfig

LAST_PURGE_SEQ = 2**63
"""The core refuses a purge beyond this sequence, and the reference does not."""
FLOW_CONTROL_WAIT = 2**61
"""The core's ack wait under the policy ``flow_control``, which is 73 years."""


def ascend(*numbers: int) -> Claims:
    """Claim that each number is below the next."""
    for lower, higher in pairwise(numbers):
        yield lower < higher


def never_descend(*numbers: int) -> Claims:
    """Claim that no number is above the next."""
    for lower, higher in pairwise(numbers):
        yield lower <= higher


def describe_stream(state: State) -> Claims:
    """Claim that the messages and the IDs are in order, and that the limits hold."""
    config, messages = state.config, state.messages
    for each in (messages, state.ids):
        yield from ascend(0, *(item.seq for item in each), state.last_seq + 1)
        yield from never_descend(1, *(item.time for item in each), state.now)
    yield len({each.text for each in state.ids}) == len(state.ids)
    for message in messages:
        yield message.size >= measure_overhead(config, message.subject)
    if messages:
        yield state.first_seq == messages[0].seq
    else:
        yield state.first_seq == state.last_seq + 1 if state.first_seq else state.last_seq == 0
    on_one_subject = max((len(state.list_on_subject(each.subject)) for each in messages), default=0)
    limits = (config.max_msgs, config.max_bytes, config.max_msgs_per_subject)
    for limit, used in zip(limits, (len(messages), state.bytes, on_one_subject), strict=True):
        if messages and limit > 0:
            yield used <= limit


def describe_consumer(scope: Scope, state: State, consumer: Consumer) -> Claims:
    """Claim that the consumer's positions enclose its pending messages, and that it refers only to stored ones."""
    delivered, floor, policy = consumer.delivered, consumer.ack_floor, consumer.config.ack_policy
    pending = [each.seq for each in consumer.pending]
    yield from ascend(-1, floor.stream_seq, *pending, delivered.stream_seq + 1)
    yield from ascend(-1, floor.consumer_seq, *(p.consumer_seq for p in consumer.pending), delivered.consumer_seq + 1)
    yield from ascend(delivered.stream_seq, *consumer.initial, consumer.next_seq)
    yield from ascend(*consumer.exhausted, delivered.stream_seq + 1)
    for each in consumer.pending:
        yield each.deliveries >= 1 if scope.redelivers() else each.deliveries == 1
    matching = [each.seq for each in state.messages if consumer.config.accepts(each.subject)]
    yield all(seq in matching for seq in (*pending, *consumer.exhausted, *consumer.initial))
    yield all(seq in pending for seq in consumer.due) and not any(seq in pending for seq in consumer.exhausted)
    yield policy != "none" or not (pending or consumer.exhausted)
    yield scope.redelivers() or not (consumer.due or consumer.exhausted)
    if "last_per_subject" not in scope.deliver_policies:
        yield consumer.next_seq == delivered.stream_seq + 1
    if "by_start_sequence" not in scope.deliver_policies:
        yield consumer.next_seq <= state.last_seq + 1
    if policy == "flow_control":
        yield state.now < FLOW_CONTROL_WAIT


def describe_retention(scope: Scope, state: State) -> Claims:
    """Claim that an interest stream or a work queue holds no message that it should have removed."""
    yield from _separate_filters(scope, [each.config for each in state.consumers])
    for message in state.messages:
        if scope.retention == "interest":
            yield any(each.needs(message) for each in state.consumers)
        if scope.retention == "workqueue":
            yield all(each.needs(message) for each in state.consumers if each.config.accepts(message.subject))


def describe_state(scope: Scope, state: State) -> Claims:
    """Claim the whole invariant."""
    yield from describe_stream(state)
    for consumer in state.consumers:
        yield from describe_consumer(scope, state, consumer)
    yield from describe_retention(scope, state)


def describe_operation(scope: Scope, state: State, operation: Operation) -> Claims:
    """State the premises about an operation. Any other value of its numbers is allowed."""
    if isinstance(operation, Purge):
        yield operation.seq <= LAST_PURGE_SEQ
    if isinstance(operation, Wait) and "flow_control" in scope.ack_policies:
        yield state.now + operation.duration < FLOW_CONTROL_WAIT
    if isinstance(operation, CreateConsumer):
        yield from _separate_filters(scope, [*(each.config for each in state.consumers), operation.config])
        if operation.config.ack_policy == "flow_control":
            yield state.now < FLOW_CONTROL_WAIT
    if isinstance(operation, Ack) and (consumer := state.find_consumer(operation.consumer)):
        # The server ignores acks without an ack policy. It never delivers a message before an earlier one.
        yield consumer.config.ack_policy != "none"
        for each in consumer.pending if consumer.config.ack_policy != "explicit" else ():
            if each.seq <= operation.seq:
                yield each.consumer_seq <= operation.consumer_seq
        for message in state.messages if scope.retention == "workqueue" else ():
            yield consumer.config.accepts(message.subject) or message.seq != operation.seq


def _separate_filters(scope: Scope, configs: list[ConsumerConfig]) -> Claims:
    """Claim that the consumers have different filters. On a work queue, the API checks that (STR-RET-002)."""
    yield len(scope.filters) == 1 or len({each.filters() for each in configs}) == len(configs)
