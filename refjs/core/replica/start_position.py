"""The start position of a new consumer in its stream (CON-POS)."""

from __future__ import annotations

from typing import assert_never

from refjs.core.consumer.consumer import Start, patterns_of
from refjs.core.stream.search import (
    count_matching_from,
    first_seq_since_time,
    is_count_expensive,
    last_matching_message,
    last_per_subject,
    next_matching_message,
)
from refjs.core.stream.store import MessageStore
from refjs.core.stream.stream import Stream
from refjs.core.subject.grammar import ANY_REST
from refjs.core.types.config import ConsumerConfig, DeliverPolicy
from refjs.core.types.units import Nanos, Seq, Subject


def find_start(stream: Stream, config: ConsumerConfig, now: Nanos) -> Start:
    """Return the start position and pending message count of a consumer created with ``config`` at ``now``."""
    store, filters = stream.store, patterns_of(config)
    if config.deliver_policy is DeliverPolicy.LAST_PER_SUBJECT:
        if stream.config.max_msgs_per_subject == 1:  # Every stored message is the last one on its subject.
            return _start_at(store, filters, max(store.first_seq, 1))
        first = last_per_subject(store, filters)
        if first:
            return Start(store.last_seq + 1, len(first), first)
    return _start_at(store, filters, start_seq(stream, config, now))


def start_seq_if_count_is_slow(stream: Stream, config: ConsumerConfig, now: Nanos) -> Seq:
    """Return a new consumer's start sequence if counting its pending messages is expensive, or else 0."""
    filters = patterns_of(config)
    if not filters or config.deliver_policy is DeliverPolicy.LAST_PER_SUBJECT:
        return 0
    seq = start_seq(stream, config, now)
    return seq if is_count_expensive(stream.store, filters, seq) else 0


def _start_at(store: MessageStore, filters: list[Subject], seq: Seq) -> Start:
    return Start(seq, count_matching_from(store, filters, seq), [])


def start_seq(stream: Stream, config: ConsumerConfig, now: Nanos) -> Seq:
    """Return the first sequence from which a consumer created with ``config`` at ``now`` receives messages."""
    store = stream.store
    floor = max(store.first_seq, 1)
    match config.deliver_policy:
        case DeliverPolicy.ALL:
            return floor
        case DeliverPolicy.NEW:
            return store.last_seq + 1
        case DeliverPolicy.LAST:
            return _last_matching_seq(store, config, floor)
        case DeliverPolicy.LAST_PER_SUBJECT:
            return max(store.last_seq, floor)
        case DeliverPolicy.BY_START_SEQUENCE:
            return max(config.opt_start_seq, floor)
        case DeliverPolicy.BY_START_TIME:
            start = config.opt_start_time
            if start is None or start > now:
                return store.last_seq + 1
            return _adjust_time_start_for_filters(
                store, patterns_of(config), max(first_seq_since_time(store, start), floor)
            )
        case _:
            assert_never(config.deliver_policy)


def _adjust_time_start_for_filters(store: MessageStore, filters: list[Subject], seq: Seq) -> Seq:
    """Return the start sequence of a consumer that starts by time: ``seq`` or its first matching message, if later.

    If the first message that matches the consumer's filters is the stream's last message, return ``seq``, as
    nats-server does.
    """
    found = next_matching_message(store, filters, store.first_seq)
    return seq if found is None or found.seq == store.last_seq else max(found.seq, seq)


def _last_matching_seq(store: MessageStore, config: ConsumerConfig, floor: Seq) -> Seq:
    """Return the start sequence for the ``last`` policy: the newest matching message, or ``floor`` if none matches."""
    filters = patterns_of(config)
    if not filters or filters == [ANY_REST]:
        return max(store.last_seq, floor)
    found = [message.seq for pattern in filters if (message := last_matching_message(store, pattern)) is not None]
    return max(found) if found else floor
