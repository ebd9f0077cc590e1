"""Extra data for drawing diagrams of a run: every network message, and the progress of each server's logs.

Diagram data is kept separately from the history, so a history is identical whether or not diagram data is captured. The
checkers never read the captured diagram data. Simulation campaigns do not capture diagram data.
"""

from collections.abc import Callable, Collection
from dataclasses import dataclass, field, replace
from typing import final

from refjs.core.types.units import Nanos
from sim.world.message_text import Frame
from sim.world.world import World


@final
@dataclass(slots=True)
class CapturedMessage:
    """A message between two endpoints. ``arrivals`` lists the arrival time of each delivered copy, in order."""

    sent: Nanos
    source: str
    target: str
    frame: Frame
    arrivals: list[Nanos] = field(default_factory=list)


@final
@dataclass(frozen=True, slots=True)
class LogPosition:
    """The last index, commit index and applied index of a group's log on one server, as of time ``at``."""

    at: Nanos
    server: str
    group: str
    last: int
    commit: int
    applied: int


@final
@dataclass(frozen=True, slots=True)
class MessageCount:
    """The number of messages that one server holds for a stream, as of time ``at``."""

    at: Nanos
    server: str
    stream: str
    messages: int
    last_seq: int
    """It shows a stored message even if another one was removed in the same turn."""


@final
class Capture:
    """The messages, log positions and message counts captured during one run, in chronological order."""

    __slots__ = ("_held", "_latest", "_stops", "_world", "holdings", "messages", "positions")

    def __init__(self, world: World) -> None:
        self.messages: list[CapturedMessage] = []
        self.positions: list[LogPosition] = []
        self.holdings: list[MessageCount] = []
        self._world = world
        self._latest: dict[tuple[str, str], tuple[int, int, int]] = {}
        self._held: dict[tuple[str, str], tuple[int, int]] = {}
        self._stops: dict[tuple[str, str], tuple[int, LogPosition]] = {}
        """For each log that a server has not opened since it stopped, the position at that time and its index."""

    def follow(self, source: str, target: str, frame: Frame, deliver: Callable[[], None]) -> Callable[[], None]:
        """Record a sent message. Return a callback that records its arrival and then calls ``deliver``."""
        carried = CapturedMessage(self._world.now, source, target, frame)
        self.messages.append(carried)

        def arrive() -> None:
            carried.arrivals.append(self._world.now)
            deliver()

        return arrive

    def record_log_position(self, server: str, group: str, last: int, commit: int, applied: int) -> None:
        """Record the position of a log, if the position has changed."""
        position = last, commit, applied
        if (stop := self._stops.pop((server, group), None)) is not None:
            index, before = stop
            kept = min(last, before.last), min(last, before.commit), min(last, before.applied)
            self.positions[index] = LogPosition(before.at, server, group, *kept)
            self._latest[server, group] = kept
        if self._latest.get((server, group)) != position:
            self._latest[server, group] = position
            self.positions.append(LogPosition(self._world.now, server, group, *position))

    def record_stop(self, server: str) -> None:
        """Record that a server has stopped. Only its restart shows how much of each log it has lost at this time."""
        for key, position in self._latest.items():
            if key[0] == server and key not in self._stops:
                self._stops[key] = len(self.positions), LogPosition(self._world.now, *key, *position)
                self.positions.append(self._stops[key][1])

    def record_absences(self, server: str, groups: Collection[str], streams: Collection[str]) -> None:
        """Record as empty every log and stream that a running server had before, and that is not among these."""
        for key in [key for key in self._latest if key[0] == server and key[1] not in groups]:
            if key in self._stops:  # If the server opens the log later, ``record_log_position`` corrects this.
                index, before = self._stops[key]
                self.positions[index] = replace(before, last=0, commit=0, applied=0)
            else:
                self.record_log_position(*key, 0, 0, 0)
        for key in [key for key in self._held if key[0] == server and key[1] not in streams]:
            self.hold(*key, 0, 0)

    def hold(self, server: str, stream: str, messages: int, last_seq: int) -> None:
        """Record how many messages a server holds for a stream, if the count or the last sequence has changed."""
        if self._held.get((server, stream)) != (messages, last_seq):
            self._held[server, stream] = messages, last_seq
            self.holdings.append(MessageCount(self._world.now, server, stream, messages, last_seq))
