"""Tells the consumers of removed messages, mostly without a call for each pair of a consumer and a message."""

from collections.abc import Collection
from typing import Final

from refjs.core.consumer.consumer import Consumer, Delivery
from refjs.core.replica.retention import Interested
from refjs.core.types.message import StoredMessage
from refjs.core.types.units import Nanos, Seq, Subject

_FEW: Final = 2
"""With one consumer for each subject, grouping the messages gains nothing."""


def notify_consumers(
    removed: list[StoredMessage], interested: Interested, strayed: Collection[Consumer], now: Nanos, *, purged: bool
) -> list[tuple[str, Delivery | None]]:
    """Update the consumers, and return the name and the delivery for each pending ack that has ended.

    The ``strayed`` consumers await acks for messages that their filters no longer match. Such a delivery is returned as
    None, because it causes no advisory (CON-PRG-004).
    """
    ended: list[tuple[str, Delivery | None]] = []
    is_many = len(removed) > 1 and len(interested(removed[0].subject)) + len(interested(removed[-1].subject)) > _FEW
    uncounted = _count_at_once(removed, interested) if is_many else None
    for message in removed:
        subject = message.subject
        consumers = interested(subject) if uncounted is None else uncounted[subject]
        for consumer in [*consumers, *[each for each in strayed if not each.wants(subject)]]:
            delivery = consumer.removed(message, now, purged=purged)
            if delivery is not None:
                ended.append((consumer.name, delivery if consumer.wants(subject) else None))
    return ended


def _count_at_once(removed: list[StoredMessage], interested: Interested) -> dict[Subject, list[Consumer]]:
    """Update each consumer that only needs to count ``removed``. Return the other consumers of each subject."""
    groups: dict[tuple[Consumer, ...], tuple[list[Seq], list[Consumer]]] = {}
    of_subject: dict[Subject, tuple[list[Seq], list[Consumer]]] = {}
    for message in removed:
        if message.subject not in of_subject:
            of_subject[message.subject] = groups.setdefault(interested(message.subject), ([], []))
        of_subject[message.subject][0].append(message.seq)
    for consumers, (seqs, others) in groups.items():
        seqs.sort()
        others += [each for each in consumers if not each.count_removed_if_unknown(seqs)]
    return {subject: group[1] for subject, group in of_subject.items()}
