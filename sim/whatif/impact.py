"""Measures the impact of a failure from a history, which may come from a simulated or from a real cluster."""

from collections.abc import Sequence
from math import inf
from typing import final

import msgspec

from refjs.core.types.units import MILLISECOND, SECOND
from sim.analysis.figures import measure_flows
from sim.analysis.flows import Flows
from sim.analysis.losses import find_lost
from sim.checkers.evidence import collect
from sim.histories.history import History
from sim.histories.records import Completed, Outcome
from sim.histories.unknown import Unknown
from sim.plans.actions import Action, Crash, Publish
from sim.plans.plan import Plan
from sim.whatif.failures import OLD_MESSAGE


@final
class Impact(msgspec.Struct, frozen=True, omit_defaults=True):
    """What one failure did to the clients in one run. ``sim.analysis.figures`` defines the figures."""

    lost: int | None
    """The number of acknowledged messages that are gone, or None if the stream lost its older content too."""
    lost_seconds: float
    """The time between the first and the last lost publish."""
    stall_seconds: float | None
    """The longest time that a publisher waited for an acknowledgement, or None if a publisher never got one again."""
    duplicates: int
    """The number of repeated deliveries of a message, on the consumer that had the most."""
    stored_twice: int | None
    """The number of messages that a publisher's retry stored a second time."""
    consumer_stall_seconds: float | None = 0.0
    """The longest time that a consumer's workers waited for a new message, or None if they never got one again."""

    @property
    def is_content_known(self) -> bool:
        """Whether a replica could be read at the end. Otherwise the loss is unknown, and ``lost`` is None."""
        return self.stored_twice is not None


def measure_failure_impact(history: History, clients: Sequence[Action] = ()) -> Impact:
    """Return the losses, stalls and duplicates in a history. ``clients`` gives the workers' processing times."""
    flows = Flows(collect(history))
    figures, lost = measure_flows(flows, clients), find_lost(flows) or []
    times = [publish.invoked for publish in lost]
    return Impact(
        lost=None if any(publish.client == OLD_MESSAGE for publish in lost) else _number_or_none(figures.lost),
        lost_seconds=round((max(times) - min(times)) / SECOND, 2) if times else 0.0,
        stall_seconds=_number_or_none(figures.stall_seconds),
        duplicates=figures.duplicates,
        stored_twice=_number_or_none(figures.stored_twice),
        consumer_stall_seconds=_number_or_none(figures.consumer_stall_seconds),
    )


def _number_or_none[Number: (int, float)](figure: Number | Unknown) -> Number | None:
    return None if isinstance(figure, Unknown) or figure == inf else figure


def had_acks_before_failure(history: History, plan: Plan) -> bool:
    """Return whether every publisher had received an acknowledgement before the failure started."""
    steps = [*plan.faults, *(action for action in plan.clients or () if isinstance(action, Crash))]
    failed_at = min(step.at_ms for step in steps) * MILLISECOND
    served = {each.client for each in history.of(Completed) if each.outcome is Outcome.OK and each.at < failed_at}
    return all(action.client in served for action in plan.clients or () if isinstance(action, Publish))
