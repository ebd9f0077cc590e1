"""What the judge knows of a stream while one server leads it."""

from collections import Counter
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from typing import final

from refjs.core.consumer.consumer import Applied, Delivery
from refjs.core.engine.observer import Change
from refjs.core.jetstream.streams.stream_host import StreamHost
from refjs.core.replica.entries import ForConsumer, GroupEntry
from refjs.core.replica.outcomes import PublishOutcomes
from refjs.core.stream.entries import Refused
from refjs.core.types.units import Nanos
from sim.checkers.reference.model import Compared
from sim.checkers.reference.replay import Replay
from sim.checkers.reference.serial_order import SerialOrder
from sim.world.disk import SimDisk

Recorder = Callable[[str, int, Iterable[Compared]], bool]
"""Records the differences of a group at a log index, and returns whether there are any."""


@final
@dataclass(slots=True)
class Totals:
    """How much of one server's work on a stream the judge has seen."""

    entries: int = 0
    skipped: Counter[str] = field(default_factory=Counter)
    responses: Counter[str] = field(default_factory=Counter)


@final
class Term:
    """The model of a stream, and the latest entry of its log."""

    def __init__(self, host: StreamHost, totals: Totals, recorder: Recorder) -> None:
        self.replica = id(host.replica)  # A reference to it would look like a leak.
        self.group, self.totals, self.order = host.assignment.group, totals, SerialOrder(host)
        self._recorder, self._index = recorder, 0
        self.began = host.engine.now
        self.replay: Replay | None = None
        self.obstacle = ""
        """Why there is no model."""
        self.started: GroupEntry | None = None
        """The entry that the replica is applying over several turns."""
        self.refused: list[int] = []
        """The error codes of the latest entry that no response has reported yet."""
        self.delivered: tuple[str, list[Delivery]] = "", []
        """The consumer and the deliveries of the latest entry that had any."""
        self.removed_at: Nanos = 0
        """The latest time at which no removal was unfinished, or at which a message was removed."""

    def note_entry(self, change: Change) -> None:
        """Remember the results of an entry, whose responses follow it at once."""
        entry, outcome, self._index = change.entry, change.outcome, change.position
        outcomes = outcome.outcomes if isinstance(outcome, PublishOutcomes) else [outcome]
        self.refused = [each.error.code for each in outcomes if isinstance(each, Refused)]
        if isinstance(outcome, Applied) and isinstance(entry, ForConsumer) and outcome.deliveries:
            self.delivered = entry.name, outcome.deliveries

    def record(self, compared: Iterable[Compared]) -> bool:
        """Record the values that differ, and return whether there are any."""
        return self._recorder(self.group, self._index, compared)


def can_read(disk: SimDisk) -> bool:
    """Return whether every stored message can be read from ``disk``."""
    return disk.is_healthy and disk.reads_left < 0
