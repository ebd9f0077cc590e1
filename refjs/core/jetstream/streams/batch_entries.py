"""What a stream leader decides about batches, because a rule that replicas apply cannot change in existing logs."""

from __future__ import annotations

from collections.abc import Callable

from refjs.core.errors.table import ApiError
from refjs.core.jetstream.consumers.acks import Answer
from refjs.core.jetstream.streams.fast_batches import Propose
from refjs.core.replica.entries import PublishBatch
from refjs.core.replica.outcomes import GroupOutcome
from refjs.core.stream.batch_validation import (
    check_counters,
    check_headers_against_config,
    check_schedule_conflicts,
    fast_batch_rejection,
)
from refjs.core.stream.entries import Duplicate, Publish, Refused, with_timestamp
from refjs.core.stream.stream import Stream
from refjs.core.types.rules_level import ORIGINAL_RULES, RulesLevel
from refjs.core.types.units import Nanos


def make_batch_entry(
    stream: Stream, messages: list[Publish], timestamp: Nanos, rules: RulesLevel
) -> PublishBatch | ApiError:
    """Return the log entry for an atomic batch that is committed at ``timestamp``, or an error that refuses it."""
    stamped = [with_timestamp(each, timestamp) for each in messages]
    entry = PublishBatch(stamped, rules=rules if stream.config.discard_new_per_subject else ORIGINAL_RULES)
    return check_schedule_conflicts(stream, stamped) or check_counters(stream, stamped) or entry


def propose_fast_message(
    stream: Callable[[], Stream], propose: Propose, message: Publish, answer: Answer, *, is_next: bool
) -> None:
    """Propose a fast batch message, and give ``answer`` the outcome that the checks of a batch would have.

    ``is_next`` means that no earlier answer is outstanding. Wrong headers are then refused at once, because an interest
    stream without a consumer would skip the message before it looks at the TTL.
    """

    def decided(outcome: GroupOutcome) -> None:
        answer(
            fast_batch_rejection(stream(), message, outcome) if isinstance(outcome, Refused | Duplicate) else outcome
        )

    error = check_headers_against_config(stream(), message) if is_next and message.header_size else None
    if error is None:
        propose(message, decided)
    else:
        decided(Refused(error))
