"""Measures the impact of a failure from a history, which may come from a simulated or from a real cluster."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from typing import Final, final

import msgspec

from refjs.core.types.units import MILLISECOND, SECOND, Nanos
from sim.analysis.outcomes import PublishOutcome, publish_outcomes
from sim.checkers.evidence import collect
from sim.histories.history import History
from sim.histories.records import Completed, Delivered, Ended, Invoked, Outcome
from sim.plans.actions import STREAM, Action, Crash, Publish
from sim.plans.plan import Plan
from sim.whatif.consumer_stall import measure_consumer_stall
from sim.whatif.failures import OLD_MESSAGE

_IN_FLIGHT_NS: Final[Nanos] = 3 * SECOND
"""How long a publish may have been waiting at the end of a run without counting as an endless stall."""


@final
class Impact(msgspec.Struct, frozen=True, omit_defaults=True):
    """What one failure did to the clients in one run."""

    lost: int | None
    """The number of acknowledged messages that are gone, or None if the stream lost its older content too."""
    lost_seconds: float
    """The time between the first and the last lost publish."""
    stall_seconds: float | None
    """The longest time that a publisher waited for an acknowledgement, or None if a publisher never got one again."""
    duplicates: int
    """The number of repeated deliveries of a message, on the consumer that had the most."""
    stored_twice: int
    """The number of messages that a publisher's retry stored a second time."""
    consumer_stall_seconds: float | None = 0.0
    """The longest time that a consumer's workers waited for a new message, or None if they never got one again."""


def measure_failure_impact(history: History, clients: Sequence[Action] = ()) -> Impact:
    """Return the losses, stalls and duplicates in a history. ``clients`` gives the workers' processing times."""
    evidence = collect(history)
    outcomes = list(zip(evidence.publishes.get(STREAM, []), publish_outcomes(evidence, STREAM), strict=True))
    # The simulated stream has no limits, so a message that is "removed" can only be lost.
    lost = [publish for publish, outcome in outcomes if outcome in (PublishOutcome.LOST, PublishOutcome.REMOVED)]
    times = [publish.invoked for publish in lost]
    deliveries = Counter((each.consumer, each.value) for each in history.of(Delivered))
    duplicates = Counter[str]()
    for (consumer, _), count in deliveries.items():
        duplicates[consumer] += count - 1
    stall = _longest_publish_stall(history)
    consumer_stall = measure_consumer_stall(history, clients)
    return Impact(
        lost=None if any(publish.client == OLD_MESSAGE for publish in lost) else len(lost),
        lost_seconds=round((max(times) - min(times)) / SECOND, 2) if times else 0.0,
        stall_seconds=None if stall is None else round(stall / SECOND, 2),
        duplicates=max(duplicates.values(), default=0),
        stored_twice=sum(outcome is PublishOutcome.TWICE for _, outcome in outcomes),
        consumer_stall_seconds=None if consumer_stall is None else round(consumer_stall / SECOND, 2),
    )


def _longest_publish_stall(history: History) -> Nanos | None:
    """Return the longest time from a publish to its client's next acknowledgement, which may be for a later message.

    A client's first message does not count, because the client has to connect first.
    """
    connected: set[str] = set()
    waiting: dict[str, Nanos] = {}
    longest = 0
    for record in history.records:
        if isinstance(record, Invoked) and record.client in connected:
            waiting.setdefault(record.client, record.at)
        elif isinstance(record, Completed) and record.outcome is Outcome.OK:
            connected.add(record.client)
            longest = max(longest, record.at - waiting.pop(record.client, record.at))
        elif isinstance(record, Ended) and any(record.at - since > _IN_FLIGHT_NS for since in waiting.values()):
            return None
    return longest


def had_acks_before_failure(history: History, plan: Plan) -> bool:
    """Return whether every publisher had received an acknowledgement before the failure started."""
    steps = [*plan.faults, *(action for action in plan.clients or () if isinstance(action, Crash))]
    failed_at = min(step.at_ms for step in steps) * MILLISECOND
    served = {each.client for each in history.of(Completed) if each.outcome is Outcome.OK and each.at < failed_at}
    return all(action.client in served for action in plan.clients or () if isinstance(action, Publish))
