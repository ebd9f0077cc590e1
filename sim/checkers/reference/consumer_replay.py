"""Applies a consumer's log entries to the reference's consumer."""

from refjs.core.consumer.entries import (
    Acknowledge,
    AcknowledgeEach,
    AdvanceTime,
    ConfirmSent,
    Deliver,
    ExhaustDeliveries,
    InProgress,
    Nak,
    Requeue,
    Skip,
    Terminate,
)
from refjs.core.types.rule_set import RULES_11
from sim.checkers.reference.model import ModelConsumer, UnmodelledError

type Sent = tuple[int, int, int, int] | str
"""The numbers in a delivery's ack subject, or the reason why the delivery is not allowed."""


def deliver(consumer: ModelConsumer, entry: Deliver) -> list[Sent]:
    """Return the deliveries of an entry, which the leader has chosen before it applied the previous entries."""
    consumer.now = max(consumer.now, entry.timestamp)
    if entry.revision != consumer.revision:
        return []
    for seq in consumer.unconfirmed.keys() & consumer.ack_pending.keys() & set(entry.repeats or ()):
        consumer.in_progress(seq, entry.timestamp)
        consumer.restart_timer(seq)
    sent: list[Sent] = []
    for seq in entry.seqs:
        if seq not in consumer.ack_pending:
            undelivered = [message.seq for message in consumer.undelivered()]
            if seq not in undelivered:  # It was removed or acknowledged in the meantime.
                continue
            if seq != undelivered[0] or consumer.is_full():
                return [*sent, "no delivery at max_ack_pending" if consumer.is_full() else f"first {undelivered[0]}"]
        delivery = consumer.deliver(seq, entry.timestamp)
        sent.append((seq, delivery.consumer_seq, delivery.num_delivered, delivery.num_pending))
        consumer.confirm([seq])
        is_repeated_if_lost = consumer.config.ack_policy == "explicit" and not consumer.has_reached_max_deliver(seq)
        if entry.rules >= RULES_11 and not is_repeated_if_lost:
            consumer.unconfirmed[seq] = delivery.consumer_seq
    return sent


def acknowledge(consumer: ModelConsumer, entry: Acknowledge | Terminate | AcknowledgeEach | ConfirmSent) -> list[int]:
    """Return the sequences with which the consumer has finished."""
    if isinstance(entry, ConfirmSent):
        sent = [seq for seq, number in consumer.unconfirmed.items() if number <= entry.consumer_seq]
        consumer.confirm(sent)
        for seq in consumer.ack_pending.keys() & sent:
            if consumer.ack_pending[seq].deadline <= consumer.now:  # Its ack wait can only now take effect.
                consumer.restart_timer(seq)
        return [seq for seq in sent if seq not in consumer.ack_pending]
    if isinstance(entry, AcknowledgeEach):
        seqs = [acked for seq in entry.seqs for acked in consumer.ack(seq, 0)]
    elif entry.rules < RULES_11 and consumer.config.ack_policy != "explicit":
        raise UnmodelledError("an ack under older rules")
    else:
        seqs = consumer.ack(entry.seq, entry.consumer_seq)
    consumer.confirm(seqs)
    return seqs


def reschedule(
    consumer: ModelConsumer, entry: Nak | InProgress | Requeue | AdvanceTime | ExhaustDeliveries | Skip
) -> None:
    """Apply an entry that changes what the consumer delivers next, but removes no message."""
    match entry:
        case Skip():
            if entry.revision == consumer.revision:
                consumer.skip_unmatched_before(entry.seq)
        case AdvanceTime():
            _expire_ack_waits(consumer, entry.timestamp)
        case _ if entry.seq not in consumer.ack_pending:
            pass
        case Requeue():
            consumer.requeue(entry.seq, entry.timestamp)
        case Nak():
            consumer.nak(entry.seq, max(entry.delay, 0), entry.timestamp)
        case InProgress():
            consumer.in_progress(entry.seq, entry.timestamp)
        case ExhaustDeliveries():
            # The leader may have chosen the message before an update raised ``max_deliver``.
            if consumer.has_reached_max_deliver(entry.seq) or consumer.revision:
                consumer.exhaust(entry.seq)
    if isinstance(entry, Nak | InProgress | ExhaustDeliveries):
        consumer.confirm([entry.seq] if entry.seq in consumer.ack_pending or entry.seq in consumer.exhausted else [])


def _expire_ack_waits(consumer: ModelConsumer, now: int) -> None:
    """Queue the overdue messages. At exactly ``max_deliver``, the leader decides with another entry (CON-ACK-013)."""
    limit, consumer.now = consumer.config.max_deliver, max(consumer.now, now)
    for seq in sorted(seq for seq, deadline in consumer.timers().items() if deadline <= now):
        if seq not in consumer.unconfirmed and (limit == 1 or 0 < limit < consumer.ack_pending[seq].num_delivered):
            consumer.exhaust(seq)
        else:
            consumer.requeue(seq, now)
