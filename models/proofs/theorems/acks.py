"""Theorems about acks, naks, redeliveries and the limits of a consumer."""

from refjs.models.proofs.operations import InProgress, Nak, Step, Wait
from refjs.models.proofs.theorem import Claims, theorem
from refjs.reference.config import ConsumerConfig


def find_ack_wait(config: ConsumerConfig, deliveries: int) -> int:
    """Return the ack wait after so many deliveries of a message. The last backoff value repeats (CON-ACK-011)."""
    waits = config.backoff or (config.ack_wait,)
    return next((wait for count, wait in enumerate(waits[:-1], 1) if count == deliveries), waits[-1])


@theorem("C6")
def an_ack_is_final(step: Step) -> Claims:
    """An acknowledged message is no longer needed, and a message that is not needed is never needed or sent again."""
    for old, new in step.pair_consumers():
        for message in step.before.messages:
            if step.acknowledges(old, message.seq):
                yield not new.needs(message)
            if not old.needs(message):
                yield not new.needs(message) and not step.delivers(old, message.seq)


@theorem("C4")
def an_unacknowledged_message_is_never_forgotten(step: Step) -> Claims:
    """A stored message stays needed until its ack, and stays deliverable until it has reached max_deliver."""
    for old, new in step.pair_consumers():
        for message in step.list_kept():
            if old.needs(message) and not step.acknowledges(old, message.seq):
                yield new.needs(message)
                if old.may_deliver(message) and not new.may_deliver(message):
                    pending = old.find_pending(message.seq)
                    yield pending is not None and 0 < old.config.max_deliver <= pending.deliveries


@theorem("C3", "C12")
def the_ack_floor_stays_below_what_is_unacknowledged(step: Step) -> Claims:
    """The ack floor never decreases, and stays below every pending delivery and every undelivered message."""
    for old, new in step.pair_consumers():
        floor = new.ack_floor
        yield old.ack_floor.stream_seq <= floor.stream_seq and old.ack_floor.consumer_seq <= floor.consumer_seq
        for pending in new.pending:
            yield floor.stream_seq < pending.seq and floor.consumer_seq < pending.consumer_seq
        for message in step.after.list_undelivered(new):
            yield floor.stream_seq < message.seq
        if not new.pending and any(step.acknowledges(old, each.seq) for each in old.pending):
            yield floor == new.delivered


@theorem("C4", "C11")
def an_ack_wait_has_its_configured_length(step: Step) -> Claims:
    """Only a delivery, a +WPI or a delayed nak moves a deadline, and each uses the backoff of that delivery."""
    operation, now = step.operation, step.after.now
    for old, new in step.pair_consumers():
        for pending in new.pending if old.config.ack_policy != "flow_control" else ():
            named = (old.name, pending.seq)
            if step.delivers(old, pending.seq) or (isinstance(operation, InProgress) and operation == named):
                yield pending.deadline == now + find_ack_wait(old.config, pending.deliveries)
            elif isinstance(operation, Nak) and operation[:2] == named and operation.delay:
                growth = find_ack_wait(old.config, pending.deliveries) - find_ack_wait(old.config, 1)
                yield pending.deadline == now + operation.delay + growth
            else:
                earlier = old.find_pending(pending.seq)
                yield earlier is not None and pending.deadline == earlier.deadline


@theorem("C4", "C11")
def a_message_is_due_after_its_deadline_or_a_nak(step: Step) -> Claims:
    """A message becomes due exactly when its deadline passes or a plain nak arrives, and is resent only when due."""
    operation = step.operation
    for old, new in step.pair_consumers():
        for pending in new.pending:
            if isinstance(operation, Nak) and operation[:2] == (old.name, pending.seq):
                yield (pending.seq in new.due) == (not operation.delay)
            elif step.delivers(old, pending.seq):
                yield pending.seq not in new.due and (pending.seq in old.due or not old.find_pending(pending.seq))
            elif isinstance(operation, Wait) and pending.seq not in old.due:
                yield (pending.seq in new.due) == (
                    old.config.ack_policy != "flow_control" and pending.deadline <= step.after.now
                )
            else:
                yield (pending.seq in new.due) == (pending.seq in old.due)


@theorem("C4", "C5")
def deliveries_respect_the_limits_of_the_consumer(step: Step) -> Claims:
    """No delivery exceeds max_deliver, and no new message is delivered beyond max_ack_pending."""
    for old, new in step.pair_consumers():
        for each in step.list_deliveries(old):
            yield not 0 < old.config.max_deliver < each.num_delivered
            if not old.find_pending(each.stream_seq):
                yield not 0 < old.config.max_ack_pending < len(new.pending)
        for seq in old.exhausted:
            yield not step.delivers(old, seq) and not new.find_pending(seq)
