"""The start position of a new consumer in its stream (CON-POS)."""

from typing import assert_never

from refjs.core.consumer.consumer import Start, patterns_of
from refjs.core.stream.search import (
    count_matching,
    find_last_message,
    find_next_message,
    first_seq_since_time,
    list_last_per_subject,
)
from refjs.core.stream.store import MessageStore
from refjs.core.stream.stream import Stream
from refjs.core.subject.grammar import ANY_REST
from refjs.core.types.config import ConsumerConfig, DeliverPolicy
from refjs.core.types.steps import Steps
from refjs.core.types.units import Nanos, Seq, Subject


def find_start(stream: Stream, config: ConsumerConfig, now: Nanos) -> Steps[Start]:
    """Return the start position and pending message count of a consumer created with ``config`` at ``now``."""
    store, filters = stream.store, patterns_of(config)
    if config.deliver_policy is not DeliverPolicy.LAST_PER_SUBJECT:
        seq = yield from _find_start_seq(stream, config, now)
    elif stream.config.max_msgs_per_subject == 1:  # Every stored message is the last one on its subject.
        seq = max(store.first_seq, 1)
    elif first := (yield from list_last_per_subject(store, filters)):
        return Start(store.last_seq + 1, len(first), first)
    else:
        seq = yield from _find_start_seq(stream, config, now)
    return Start(seq, (yield from count_matching(store, filters, seq)), [])


def _find_start_seq(stream: Stream, config: ConsumerConfig, now: Nanos) -> Steps[Seq]:
    """Return the first sequence from which a consumer created with ``config`` at ``now`` receives messages."""
    store = stream.store
    floor = max(store.first_seq, 1)
    match config.deliver_policy:
        case DeliverPolicy.ALL:
            return floor
        case DeliverPolicy.NEW:
            return store.last_seq + 1
        case DeliverPolicy.LAST:
            return (yield from _last_matching_seq(store, config, floor))
        case DeliverPolicy.LAST_PER_SUBJECT:
            return max(store.last_seq, floor)
        case DeliverPolicy.BY_START_SEQUENCE:
            return max(config.opt_start_seq, floor)
        case DeliverPolicy.BY_START_TIME:
            start = config.opt_start_time
            if start is None or start > now:
                return store.last_seq + 1
            seq = max(first_seq_since_time(store, start), floor)
            return (yield from _adjust_time_start_for_filters(store, patterns_of(config), seq))
        case _:
            assert_never(config.deliver_policy)


def _adjust_time_start_for_filters(store: MessageStore, filters: list[Subject], seq: Seq) -> Steps[Seq]:
    """Return the start sequence of a consumer that starts by time: ``seq`` or its first matching message, if later.

    If the first message that matches the consumer's filters is the stream's last message, return ``seq``, as
    nats-server does.
    """
    found = yield from find_next_message(store, filters, store.first_seq)
    return seq if found is None or found.seq == store.last_seq else max(found.seq, seq)


def _last_matching_seq(store: MessageStore, config: ConsumerConfig, floor: Seq) -> Steps[Seq]:
    """Return the start sequence for the ``last`` policy: the newest matching message, or ``floor`` if none matches."""
    filters = patterns_of(config)
    if not filters or filters == [ANY_REST]:
        return max(store.last_seq, floor)
    newest = 0
    for pattern in filters:
        message = yield from find_last_message(store, pattern)
        newest = newest if message is None else max(newest, message.seq)
    return newest or floor
