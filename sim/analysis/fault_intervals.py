"""The faults of a run as stretches of time, read from the marks of its history.

What has a beginning and an end is a stretch; what befalls a server in an instant, as a jump of its clock, has none.
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import Final, final

from refjs.types.units import Nanos
from sim.checkers.evidence import Evidence
from sim.histories.records import Mark, Marked

_ENDS: Final = {
    Mark.STARTED: (Mark.KILLED, Mark.POWER_FAILED),
    Mark.RESUMED: (Mark.PAUSED,),
    Mark.HEALED: (Mark.CUT,),
    Mark.CLEARED: (Mark.WEATHER,),
}
"""Which mark ends which."""
_HAS_DURATION: Final = {begin for begins in _ENDS.values() for begin in begins}
_NO_FAULTS: Final = {Mark.LED, Mark.DEPOSED, Mark.TERM, Mark.LEFT, Mark.MENDED}


_ONE: Final = re.compile(r"\b1 (\w{3,})s\b")
"""What histories say of one thing as they do of many, such as ``1 files``."""


@final
@dataclass(slots=True)
class FaultInterval:
    """One fault that befell ``server``, or with none named the network."""

    begin: Nanos
    end: Nanos
    mark: Mark
    server: str
    detail: str

    @property
    def what(self) -> str:
        """What befell, in a few words."""
        words = {
            Mark.CUT: "partitioned",
            Mark.POWER_FAILED: "without power",
            Mark.WEATHER: "unreliable network",
            Mark.WIPED: "disk lost",
            Mark.JOINED: f"added to the cluster {self.detail}".strip(),
            Mark.GONE: "gone for good",
            Mark.REMOVED: "removed from the cluster",
        }
        return _ONE.sub(r"1 \1", self.detail) if self.mark is Mark.STRUCK else words.get(self.mark, self.mark.value)

    def __str__(self) -> str:
        return f"{self.server} {self.what}".strip()


def fault_intervals(evidence: Evidence) -> list[FaultInterval]:
    """Return every fault, in the order in which they began; what was never mended lasts until the end."""
    found: list[FaultInterval] = []
    running: dict[tuple[Mark, str], list[FaultInterval]] = {}
    struck: list[FaultInterval] = []
    for mark in evidence.marks:
        if mark.mark is Mark.GONE:  # it is not down any more, but no server of the cluster
            _end(Marked(mark.at, Mark.STARTED, mark.server), running)
        if mark.mark in _ENDS:
            _end(mark, running)
        elif mark.mark is Mark.MENDED:
            _end_fault(mark, struck)
        elif mark.mark not in _NO_FAULTS:
            lasts = mark.mark in _HAS_DURATION
            interval = FaultInterval(
                mark.at, evidence.ended_at if lasts else mark.at, mark.mark, mark.server, mark.detail
            )
            found.append(interval)
            if lasts:
                running.setdefault((mark.mark, mark.server), []).append(interval)
            elif mark.mark is Mark.STRUCK:
                struck.append(interval)
    return found


def _end(mark: Marked, running: dict[tuple[Mark, str], list[FaultInterval]]) -> None:
    """End the oldest fault that ``mark`` can end; a start ends all that kept the server down, and may follow none."""
    begun = [running[kind, mark.server] for kind in _ENDS[mark.mark] if running.get((kind, mark.server))]
    if mark.mark is Mark.STARTED:
        for interval in (each for faults in begun for each in faults):
            interval.end = mark.at
        for faults in begun:
            faults.clear()
    elif begun:
        begun[0].pop(0).end = mark.at


def _end_fault(mark: Marked, struck: list[FaultInterval]) -> None:
    """End what ``mark`` names, as a whole or by its first word ("clock set by 3 ms" ends with "clock")."""
    same = [interval for interval in struck if interval.server == mark.server]
    kind = mark.detail.partition(" ")[0]
    exact = [interval for interval in same if interval.detail == mark.detail]
    for interval in (exact or [interval for interval in same if interval.detail.partition(" ")[0] == kind])[:1]:
        interval.end = mark.at
        struck.remove(interval)


def stretches(found: list[FaultInterval]) -> list[tuple[Nanos, Nanos]]:
    """Return when at least one of the troubles lasted, without overlaps."""
    joined: list[tuple[Nanos, Nanos]] = []
    for interval in found:
        if joined and interval.begin <= joined[-1][1]:
            joined[-1] = joined[-1][0], max(joined[-1][1], interval.end)
        else:
            joined.append((interval.begin, interval.end))
    return joined
