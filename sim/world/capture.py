"""What only the pictures of a run need: every message between endpoints, and how far each server's logs had come.

It stands beside the history, which has the same bytes whether or not a run is filmed; judges never look at it.  A
campaign films nothing.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import final

from refjs.types.units import Nanos
from sim.world.message_text import Frame
from sim.world.world import World


@final
@dataclass(slots=True)
class CapturedMessage:
    """One message between two endpoints; ``arrivals`` has a time for each copy that came through, in order."""

    sent: Nanos
    source: str
    target: str
    frame: Frame
    arrivals: list[Nanos] = field(default_factory=list)


@final
@dataclass(frozen=True, slots=True)
class LogPosition:
    """From ``at`` on a server's log of one group ended at ``last``, and was committed and applied so far."""

    at: Nanos
    server: str
    group: str
    last: int
    commit: int
    applied: int


@final
@dataclass(frozen=True, slots=True)
class MessageCount:
    """From ``at`` on a server held so many messages of a stream."""

    at: Nanos
    server: str
    stream: str
    messages: int


@final
class Capture:
    """Everything that was filmed of one run, in the order of time."""

    __slots__ = ("_held", "_latest", "_world", "holdings", "messages", "positions")

    def __init__(self, world: World) -> None:
        self.messages: list[CapturedMessage] = []
        self.positions: list[LogPosition] = []
        self.holdings: list[MessageCount] = []
        self._world = world
        self._latest: dict[tuple[str, str], tuple[int, int, int]] = {}
        self._held: dict[tuple[str, str], int] = {}

    def follow(self, source: str, target: str, frame: Frame, deliver: Callable[[], None]) -> Callable[[], None]:
        """Note a message that is sent now; return what is to be called in the place of ``deliver``."""
        carried = CapturedMessage(self._world.now, source, target, frame)
        self.messages.append(carried)

        def arrive() -> None:
            carried.arrivals.append(self._world.now)
            deliver()

        return arrive

    def reach(self, server: str, group: str, last: int, commit: int, applied: int) -> None:
        """Note how far a log has come, where that is news."""
        position = last, commit, applied
        if self._latest.get((server, group)) != position:
            self._latest[server, group] = position
            self.positions.append(LogPosition(self._world.now, server, group, *position))

    def hold(self, server: str, stream: str, messages: int) -> None:
        """Note how many messages a server holds, where that is news."""
        if self._held.get((server, stream)) != messages:
            self._held[server, stream] = messages
            self.holdings.append(MessageCount(self._world.now, server, stream, messages))
