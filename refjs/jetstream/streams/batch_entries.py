"""What a stream leader decides about batches, because a rule that replicas apply cannot change in existing logs."""

from __future__ import annotations

from collections.abc import Callable

from refjs.errors.table import ApiError
from refjs.jetstream.consumers.acks import Answer
from refjs.replica.entries import PublishBatch
from refjs.replica.outcomes import GroupOutcome
from refjs.stream.atomic_batch import check_replacing_schedule, choose_fast_error
from refjs.stream.entries import Publish, Refused
from refjs.stream.stream import Stream
from refjs.types.units import Nanos


def make_batch_entry(
    stream: Stream, messages: list[Publish], timestamp: Nanos, *, has_format_7: bool
) -> PublishBatch | ApiError:
    """Return the log entry for an atomic batch that is committed at ``timestamp``, or an error that refuses it."""
    stamped = [Publish(each.subject, each.header_size, each.body, timestamp) for each in messages]
    entry = PublishBatch(stamped, admits_rollups=has_format_7 and stream.config.discard_new_per_subject)
    return check_replacing_schedule(stream, stamped) or entry


def choose_fast_errors(stream: Callable[[], Stream], message: Publish, answer: Answer) -> Answer:
    """Wrap ``answer``, so that a refused fast batch message gets the error that a batch reports first."""

    def decided(outcome: GroupOutcome) -> None:
        answer(
            Refused(choose_fast_error(stream(), message, outcome.error)) if isinstance(outcome, Refused) else outcome
        )

    return decided
