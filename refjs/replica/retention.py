"""Retention: what a stream lets go because its consumers have acknowledged it (STR-RET).

Under limits retention nothing goes for that reason.  A work queue lets a message go once its consumer has acknowledged
it, an interest stream once all have that want it; what no consumer wants an interest stream does not store at all
(``Replica.is_wanted``).
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import TypeAlias

from refjs.consumer.consumer import Consumer
from refjs.stream.stream import Stream
from refjs.types.config import Retention
from refjs.types.message import StoredMessage
from refjs.types.units import Seq, Subject

Interested: TypeAlias = "Callable[[Subject], tuple[Consumer, ...]]"
"""Returns the consumers that want messages on a subject."""


def remove_acked(stream: Stream, messages: Iterable[StoredMessage], interested: Interested) -> None:
    """Remove those of ``messages`` that no consumer needs any more (STR-RET-001, STR-RET-005)."""
    for message in list(messages):
        if not any(consumer.owes(message) for consumer in interested(message.subject)):
            stream.remove(message.seq)


def acknowledged(stream: Stream, seqs: list[Seq], interested: Interested) -> None:
    """Follow a consumer that has settled the messages at ``seqs``."""
    if stream.config.retention is not Retention.LIMITS:
        remove_acked(stream, [message for seq in seqs if (message := stream.store.get(seq)) is not None], interested)


def kept_for(stream: Stream, consumer: Consumer) -> list[StoredMessage]:
    """Return what interest retention keeps for ``consumer``, others aside: to be let go where it wants that no more."""
    if stream.config.retention is not Retention.INTEREST:
        return []
    return [message for message in stream.store.messages() if consumer.owes(message)]


def unneeded(
    stream: Stream, interested: Interested, most: int = 1 << 60, *, unwanted: bool = True
) -> list[StoredMessage]:
    """Return the messages that no consumer needs, oldest first; where there are more than ``most``, some of them.

    Those that no consumer ever wanted are among them only where ``unwanted`` ones are asked for.

    All are needed that a consumer has not come to yet: so a subject costs the same however many messages it has.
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
            message = stream.store.newer_than(message)
    return sorted(found, key=_by_seq)


def _by_seq(message: StoredMessage) -> Seq:
    return message.seq


def consumer_deleted(stream: Stream, interested: Interested, *, was_last: bool) -> None:
    """Let go what was stored for a consumer that is gone: it may lie behind a reset."""
    if stream.config.retention is not Retention.INTEREST:
        return
    if was_last:
        stream.empty()
        stream.store.pass_over(stream.store.last_seq + 1)  # a new stream begins with 0 until then
    else:
        for message in unneeded(stream, interested):
            stream.remove(message.seq)


def becomes_interest(before: Retention, after: Retention) -> bool:
    """Return whether this change of retention removes the messages that no consumer needs."""
    return before is Retention.LIMITS and after is Retention.INTEREST


def changed(stream: Stream, before: Retention, interested: Interested, *, has_consumers: bool) -> None:
    """Follow a new configuration; what no filter lets through stays until a consumer goes."""
    if becomes_interest(before, stream.config.retention):
        for message in unneeded(stream, interested, unwanted=not has_consumers):
            stream.remove(message.seq)
