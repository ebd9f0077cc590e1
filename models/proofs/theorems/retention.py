"""Theorems about the three retention policies."""

from refjs.models.proofs.operations import Delete, Publish, Purge, Step, Wait
from refjs.models.proofs.state import Message
from refjs.models.proofs.theorem import Claims, theorem


def is_still_needed(step: Step, message: Message) -> bool:
    """Return whether a remaining consumer needed ``message`` before the step, and has not acknowledged it now."""
    return any(old.needs(message) and not step.acknowledges(old, message.seq) for old, _ in step.pair_consumers())


@theorem("P3")
def consumers_do_not_change_a_limits_stream(step: Step) -> Claims:
    """Under limits retention, nothing that a consumer does removes a message."""
    if step.before.config.retention == "limits" and not isinstance(step.operation, Publish | Delete | Purge | Wait):
        yield step.after.messages == step.before.messages


@theorem("W2")
def an_interest_stream_keeps_exactly_what_is_needed(step: Step) -> Claims:
    """An interest stream stores a message if a consumer wants it, and removes it exactly when nobody needs it."""
    before, operation, reply, after = step
    if before.config.retention == "interest" and not isinstance(operation, Delete | Purge):
        for message in before.messages:
            yield (message in after.messages) == is_still_needed(step, message)
        if isinstance(operation, Publish):
            is_wanted = any(each.config.accepts(operation.subject) for each in before.consumers)
            yield any(each.seq == reply.seq for each in after.messages) == is_wanted


@theorem("W1")
def a_work_queue_keeps_a_message_until_its_ack(step: Step) -> Claims:
    """A work queue stores every message, and removes it exactly when its consumer acknowledges it."""
    before, operation, reply, after = step
    if before.config.retention == "workqueue" and not isinstance(operation, Delete | Purge):
        for message in before.messages:
            yield (message in after.messages) != any(step.acknowledges(each, message.seq) for each in before.consumers)
        if isinstance(operation, Publish):
            yield any(each.seq == reply.seq for each in after.messages)
