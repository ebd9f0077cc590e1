"""Theorems about the advisories of a consumer, and about the times in its info."""

from refjs.models.proofs.operations import Ack, InProgress, Nak, Purge, Step
from refjs.models.proofs.theorem import Claims, theorem


@theorem("C4", "C12")
def the_end_of_each_pending_delivery_is_reported(step: Step) -> Claims:
    """A consumer reports each pending message that leaves, as acknowledged, as removed or as at max_deliver."""
    for old, new in step.pair_consumers():
        activity, ended = step.find_activity(old), [each for each in old.pending if not new.find_pending(each.seq)]
        unacked = [each for each in ended if not step.acknowledges(old, each.seq)]
        yield activity.freed == len(ended) - len(unacked)
        yield list(activity.abandoned) == [each.seq for each in unacked if each.seq in new.exhausted]
        yield list(activity.terminated) == [each[:3] for each in unacked if each.seq not in new.exhausted]


@theorem("C12")
def last_active_is_the_time_of_the_last_activity(step: Step) -> Claims:
    """The times in consumer info change exactly at a delivery, its extension, an ack, or the end of a delivery."""
    operation, now = step.operation, step.after.now
    for old, _ in step.pair_consumers():
        activity, policy = step.find_activity(old), old.config.ack_policy
        is_prolonged = isinstance(operation, InProgress | Nak) and any(
            operation[:2] == (old.name, each.seq) and (isinstance(operation, InProgress) or operation.delay)
            for each in old.pending
        )
        yield activity.delivered_at == (now if step.list_deliveries(old) or is_prolonged or activity.abandoned else 0)
        if isinstance(operation, Ack) and operation.consumer == old.name:
            is_early = policy == "flow_control" and operation.seq > old.delivered.stream_seq  # CON-ACK-003
            yield activity.acked_at == (now if policy == "explicit" or activity.freed or is_early else 0)
        else:
            ends_exhausted = not isinstance(operation, Purge) and any(
                e.seq in old.exhausted for e in step.list_removed()
            )
            yield activity.acked_at == (now if activity.terminated or ends_exhausted else 0)
