"""When servers were up: what a restart takes back is no violation, nor what a group forgets that it leaves."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, final

from refjs.types.units import MILLISECOND, Nanos
from sim.histories.records import Mark, Marked
from sim.world.world import NEVER

_BEGINS: Final = frozenset({Mark.STARTED, Mark.LEFT})
_ENDS: Final = frozenset({Mark.KILLED, Mark.POWER_FAILED, Mark.WIPED})
_RESENT_NS: Final[Nanos] = 250 * MILLISECOND
"""So long after a cut is healed TCP has sent again what it held up."""


@final
class Uptimes:
    """The beginnings and ends of the servers' processes; asked in the order of time, it costs next to nothing."""

    __slots__ = ("_at", "_began", "_marks")

    def __init__(self, marks: Iterable[Marked]) -> None:
        self._marks = [mark for mark in marks if mark.mark in _BEGINS]
        self._at = 0
        self._began: dict[str, Nanos] = {}

    def began(self, server: str, when: Nanos) -> Nanos:
        """Return since when ``server`` has only gone on, as of ``when``; 0 where it never began anew."""
        while self._at < len(self._marks) and self._marks[self._at].at <= when:
            mark = self._marks[self._at]
            is_left = mark.mark is Mark.LEFT  # what it did in that moment, it did before
            self._began[mark.server] = mark.at + is_left
            self._at += 1
        return self._began.get(server, 0)


def up_at_the_end(servers: Iterable[str], marks: Iterable[Marked]) -> list[str]:
    """Return which of ``servers`` were up when the run ended."""
    down: set[str] = set()
    for mark in marks:
        if mark.mark in _ENDS:
            down.add(mark.server)
        elif mark.mark is Mark.STARTED:
            down.discard(mark.server)
    return [server for server in servers if server not in down]


def overtaken_and_back(marks: Iterable[Marked], stream: str, before: Nanos) -> list[tuple[Nanos, Nanos]]:
    """Return the times from when a leader of a stream was overtaken without knowing it, until it led again.

    Each begins so long ``before`` the other one's election.  What was published then may have been on its way to both,
    and the first takes it if it leads again when it arrives (CLU-PUB-005).  So does one that hands over while
    what a cut has held up is still on its way: then the time begins with that cut.
    """
    leading: dict[str, Nanos | None] = {}  # since when each that believes it leads is overtaken
    deposed: dict[str, Nanos] = {}
    found: list[tuple[Nanos, Nanos]] = []
    cuts: dict[str, tuple[Nanos, Nanos]] = {}  # when each was last cut off, and until when that holds anything up
    for mark in marks:
        if mark.mark in _ENDS:
            leading.pop(mark.server, None)
        elif mark.mark is Mark.CUT:
            cuts[mark.server] = mark.at, NEVER
        elif mark.mark is Mark.HEALED and mark.server in cuts:
            cuts[mark.server] = cuts[mark.server][0], mark.at + _RESENT_NS
        elif f"/{stream}-" not in mark.group:
            continue
        elif mark.mark is Mark.LED:
            leading = {server: since or mark.at for server, since in leading.items()} | {mark.server: None}
            if mark.server in deposed:
                found.append((deposed.pop(mark.server) - before, mark.at))
        elif mark.mark is Mark.DEPOSED:
            cut, until = cuts.get(mark.server, (0, 0))
            if since := leading.pop(mark.server, None) or (cut if mark.at < until else 0):
                deposed[mark.server] = since
    return found
