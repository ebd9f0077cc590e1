"""Retention: removing messages from a stream after its consumers have acknowledged them (STR-RET).

Under limits retention, acknowledgements never remove messages. A work queue removes a message after its consumer has
acknowledged it. An interest stream removes a message after every interested consumer has acknowledged it. If no
consumer is interested, an interest stream does not store the message at all (``Replica.would_retain_subject``).
"""

from collections.abc import Callable, Iterable

from refjs.core.consumer.consumer import Consumer
from refjs.core.stream.incremental import walk_messages
from refjs.core.stream.stream import Stream
from refjs.core.types.config import Retention
from refjs.core.types.message import StoredMessage
from refjs.core.types.steps import Steps
from refjs.core.types.units import Seq, Subject

type Interested = "Callable[[Subject], tuple[Consumer, ...]]"
"""A function that returns the consumers whose filters match a subject."""


def remove_acked(stream: Stream, messages: Iterable[StoredMessage], interested: Interested) -> None:
    """Remove each message in ``messages`` that no consumer still needs (STR-RET-001, STR-RET-005)."""
    for message in list(messages):
        if not any(consumer.awaits(message.seq) for consumer in interested(message.subject)):
            stream.remove(message.seq)


def acknowledged(stream: Stream, seqs: list[Seq], interested: Interested) -> None:
    """Apply the retention policy after a consumer has finished with the messages at ``seqs``."""
    if stream.config.retention is not Retention.LIMITS:
        remove_acked(stream, [message for seq in seqs if (message := stream.store.get(seq)) is not None], interested)


def list_kept_for_consumer(stream: Stream, consumer: Consumer) -> Steps[list[Seq]]:
    """Return the messages that interest retention keeps for ``consumer``, regardless of other consumers.

    A message that is kept for a consumer may become removable when the consumer's filters or position change.
    """
    kept: list[Seq] = []
    for messages in walk_messages(stream.store) if stream.config.retention is Retention.INTEREST else ():
        kept += [message.seq for message in messages if consumer.needs_message(message)]
        yield len(messages)
    return kept


def remove_unless_needed(stream: Stream, seqs: list[Seq], interested: Interested) -> Steps[None]:
    """Do what ``acknowledged`` does."""
    for seq in () if stream.config.retention is Retention.LIMITS else seqs:
        if (message := stream.store.get(seq)) is not None:
            remove_acked(stream, [message], interested)
        yield 1 if message is None else estimate_work(interested(message.subject))


def estimate_work(consumers: tuple[Consumer, ...]) -> int:
    """Return the units of work for one message, if each of ``consumers`` must count it or be asked about it."""
    return 1 + len(consumers) // 8


def find_unneeded_messages(stream: Stream, interested: Interested, *, unwanted: bool) -> Steps[list[Seq]]:
    """Return the messages that no consumer needs, oldest first.

    Messages that match no consumer's filter are included only if ``unwanted`` is true.

    A message that an interested consumer has not received yet is always needed. The search ends before the undelivered
    messages, so a large backlog does not slow it down. It goes by sequence, which reads each index page only once.
    """
    store = stream.store
    start, end = store.last_seq + 1, 1
    candidates: dict[Subject, tuple[Consumer, ...]] = {}
    for chain in store.subjects.values.values():
        consumers = interested(chain.subject)
        delivered_end = min([chain.newest_seq + 1, *[consumer.next_seq for consumer in consumers]])
        if (consumers or unwanted) and chain.oldest_seq < delivered_end:
            candidates[chain.subject] = consumers
            start, end = min(start, chain.oldest_seq), max(end, delivered_end)
        yield estimate_work(consumers)
    found: list[Seq] = []
    for messages in walk_messages(store, start, end, lambda subject: subject in candidates):
        for message in messages:
            consumers = candidates[message.subject]
            if not any(consumer.awaits(message.seq) for consumer in consumers):
                found.append(message.seq)
            yield estimate_work(consumers)
        yield 4
    return found


def _remove_unneeded_messages(stream: Stream, interested: Interested, *, unwanted: bool) -> Steps[None]:
    for seq in (yield from find_unneeded_messages(stream, interested, unwanted=unwanted)):
        stream.remove(seq)
        yield 1


def consumer_deleted(stream: Stream, interested: Interested, *, was_last: bool) -> Steps[None]:
    """Remove the messages that an interest stream kept only for a consumer that has now been deleted.

    Messages that were skipped by a consumer reset are removed too.
    """
    if stream.config.retention is not Retention.INTEREST:
        return
    if was_last:
        stream.remove_all_messages()
        stream.store.pass_over(stream.store.last_seq + 1)  # Move a new stream's first sequence from 0 to 1.
    else:
        yield from _remove_unneeded_messages(stream, interested, unwanted=True)


def is_change_to_interest(before: Retention, after: Retention) -> bool:
    """Return whether the retention policy is changing from limits to interest, which removes unneeded messages."""
    return before is Retention.LIMITS and after is Retention.INTEREST


def apply_policy_change(
    stream: Stream, before: Retention, interested: Interested, *, has_consumers: bool
) -> Steps[None]:
    """Apply a change of retention policy.

    When a stream with consumers switches to interest retention, messages that match no consumer's filter are kept until
    a consumer is deleted.
    """
    if is_change_to_interest(before, stream.config.retention):
        yield from _remove_unneeded_messages(stream, interested, unwanted=not has_consumers)
