"""The outcomes of applying a group's log entries, in addition to the stream outcomes in ``stream.entries``."""

from typing import final

from refjs.core.consumer.consumer import Applied, Consumer
from refjs.core.stream.copied import Unexpected
from refjs.core.stream.entries import Outcome, Purge, Skipped, Stored
from refjs.core.types.steps import Steps


@final
class ConsumerMade:
    """The outcome of creating or updating a consumer, which now has the requested configuration."""

    __slots__ = ("consumer",)

    def __init__(self, consumer: Consumer) -> None:
        self.consumer = consumer


@final
class ConsumerGone:
    """The outcome of deleting a consumer. ``found`` is true if the consumer existed."""

    __slots__ = ("found",)

    def __init__(self, *, found: bool) -> None:
        self.found = found


@final
class BatchStored:
    """The outcome of a batch in which every message was stored, or skipped for lack of interest (STR-BAT-003).

    ``replaced`` is true if a rollup in the batch replaced other messages.
    """

    __slots__ = ("count", "last_seq", "messages", "replaced", "skipped")

    def __init__(self, outcomes: list[Outcome]) -> None:
        self.count = len(outcomes)
        self.messages = [outcome for outcome in outcomes if isinstance(outcome, Stored)]
        self.skipped = [outcome for outcome in outcomes if isinstance(outcome, Skipped)]
        self.replaced = any(map(is_rollup, outcomes))
        last = outcomes[-1]
        assert isinstance(last, Stored | Skipped), "every message of a validated batch must be stored or skipped"
        self.last_seq = last.message.seq if isinstance(last, Stored) else last.seq


@final
class PublishOutcomes:
    """The outcome of each message in a ``Publishes`` entry."""

    __slots__ = ("outcomes",)

    def __init__(self, outcomes: list[Outcome]) -> None:
        self.outcomes = outcomes


GroupOutcome = Outcome | PublishOutcomes | BatchStored | Applied | ConsumerMade | ConsumerGone | Unexpected


def list_rollup_purges(outcome: Skipped | BatchStored) -> list[Purge]:
    """Return the entries that complete the rollups of messages without interest (STR-ROL-005)."""
    skipped = [outcome] if isinstance(outcome, Skipped) else outcome.skipped
    return [each.purge for each in skipped if each.purge is not None]


def is_rollup(outcome: GroupOutcome) -> bool:
    """Return whether a publish performed a rollup, which consumers treat like a purge (STR-ROL-004)."""
    if isinstance(outcome, Stored):
        return outcome.rolled_up != b""
    return outcome.replaced if isinstance(outcome, BatchStored) else isinstance(outcome, Skipped) and outcome.empties


@final
class Unfinished:
    """The rest of an entry that may take long. The replica is inconsistent until ``steps`` has ended."""

    __slots__ = ("steps",)

    def __init__(self, steps: Steps[GroupOutcome]) -> None:
        self.steps = steps
