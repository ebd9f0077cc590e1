"""Retention: removing messages from a stream after its consumers have acknowledged them (STR-RET).

Under limits retention, acknowledgements never remove messages. A work queue removes a message after its consumer has
acknowledged it. An interest stream removes a message after every interested consumer has acknowledged it. If no
consumer is interested, an interest stream does not store the message at all (``Replica.would_retain_subject``).
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import TypeAlias

from refjs.core.consumer.consumer import Consumer
from refjs.core.stream.stream import Stream
from refjs.core.types.config import Retention
from refjs.core.types.message import StoredMessage
from refjs.core.types.units import Seq, Subject

Interested: TypeAlias = "Callable[[Subject], tuple[Consumer, ...]]"
"""A function that returns the consumers whose filters match a subject."""


def remove_acked(stream: Stream, messages: Iterable[StoredMessage], interested: Interested) -> None:
    """Remove each message in ``messages`` that no consumer still needs (STR-RET-001, STR-RET-005)."""
    for message in list(messages):
        if not any(consumer.needs_message(message) for consumer in interested(message.subject)):
            stream.remove(message.seq)


def acknowledged(stream: Stream, seqs: list[Seq], interested: Interested) -> None:
    """Apply the retention policy after a consumer has finished with the messages at ``seqs``."""
    if stream.config.retention is not Retention.LIMITS:
        remove_acked(stream, [message for seq in seqs if (message := stream.store.get(seq)) is not None], interested)


def messages_kept_for_consumer(stream: Stream, consumer: Consumer) -> list[StoredMessage]:
    """Return the messages that interest retention keeps for ``consumer``, regardless of other consumers.

    A message that is kept for a consumer may become removable when the consumer's filters or position change.
    """
    if stream.config.retention is not Retention.INTEREST:
        return []
    return [message for message in stream.store.messages() if consumer.needs_message(message)]


def find_unneeded_messages(
    stream: Stream, interested: Interested, most: int = 1 << 60, *, unwanted: bool = True
) -> list[StoredMessage]:
    """Return the messages that no consumer needs, oldest first.

    The search stops early, with an unsorted result, after it finds more than ``most`` messages. Messages that match no
    consumer's filter are included only if ``unwanted`` is true.

    A message that an interested consumer has not received yet is always needed. The search never visits undelivered
    messages, so a large backlog does not slow it down.
    """
    found: list[StoredMessage] = []
    for chain in stream.store.subjects.values.values():
        consumers = interested(chain.subject)
        if not consumers and not unwanted:
            continue
        end = min([consumer.next_seq for consumer in consumers], default=chain.newest_seq + 1)
        message = chain.oldest if chain.oldest_seq < end else None
        while message is not None and message.seq < end:
            if not any(consumer.awaits(message.seq) for consumer in consumers):
                found.append(message)
                if len(found) > most:
                    return found
            message = stream.store.next_on_subject(message)
    return sorted(found, key=_seq_sort_key)


def _seq_sort_key(message: StoredMessage) -> Seq:
    return message.seq


def consumer_deleted(stream: Stream, interested: Interested, *, was_last: bool) -> None:
    """Remove the messages that an interest stream kept only for a consumer that has now been deleted.

    Messages that were skipped by a consumer reset are removed too.
    """
    if stream.config.retention is not Retention.INTEREST:
        return
    if was_last:
        stream.remove_all_messages()
        stream.store.pass_over(stream.store.last_seq + 1)  # Move a new stream's first sequence from 0 to 1.
    else:
        for message in find_unneeded_messages(stream, interested):
            stream.remove(message.seq)


def is_change_to_interest(before: Retention, after: Retention) -> bool:
    """Return whether the retention policy is changing from limits to interest, which removes unneeded messages."""
    return before is Retention.LIMITS and after is Retention.INTEREST


def apply_policy_change(stream: Stream, before: Retention, interested: Interested, *, has_consumers: bool) -> None:
    """Apply a change of retention policy.

    When a stream with consumers switches to interest retention, messages that match no consumer's filter are kept until
    a consumer is deleted.
    """
    if is_change_to_interest(before, stream.config.retention):
        for message in find_unneeded_messages(stream, interested, unwanted=not has_consumers):
            stream.remove(message.seq)
