"""What became of an entry of a group's log once it was applied, where a stream alone has no word for it."""

from __future__ import annotations

from typing import TypeAlias, final

from refjs.consumer.consumer import Applied, Consumer
from refjs.stream.copied import Unexpected
from refjs.stream.entries import Outcome, Skipped, Stored


@final
class ConsumerMade:
    """The consumer exists now, with the configuration asked for."""

    __slots__ = ("consumer",)

    def __init__(self, consumer: Consumer) -> None:
        self.consumer = consumer


@final
class ConsumerGone:
    """The consumer does not exist any more; ``found`` tells whether it did."""

    __slots__ = ("found",)

    def __init__(self, *, found: bool) -> None:
        self.found = found


@final
class BatchStored:
    """All messages of a batch were stored, or skipped where no consumer was interested (STR-BAT-003).

    One of them may have ``replaced`` others.
    """

    __slots__ = ("count", "last_seq", "messages", "replaced")

    def __init__(self, outcomes: list[Outcome]) -> None:
        self.count = len(outcomes)
        self.messages = [outcome for outcome in outcomes if isinstance(outcome, Stored)]
        self.replaced = any(map(replaces_others, outcomes))
        last = outcomes[-1]
        assert isinstance(last, Stored | Skipped), "a batch that was checked is stored"
        self.last_seq = last.message.seq if isinstance(last, Stored) else last.seq


@final
class PublishOutcomes:
    """What became of each of the messages that arrived in a row."""

    __slots__ = ("outcomes",)

    def __init__(self, outcomes: list[Outcome]) -> None:
        self.outcomes = outcomes


GroupOutcome: TypeAlias = Outcome | PublishOutcomes | BatchStored | Applied | ConsumerMade | ConsumerGone | Unexpected


def replaces_others(outcome: GroupOutcome) -> bool:
    """Tell whether messages went because another one was to take their place, which is a purge (STR-ROL-004)."""
    if isinstance(outcome, Stored):
        return outcome.rolled_up != b""
    return outcome.replaced if isinstance(outcome, BatchStored) else isinstance(outcome, Skipped) and outcome.empties
