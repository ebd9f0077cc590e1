"""Converts the history records that mark the start and end of each fault into time intervals.

An instantaneous fault, such as a clock jump, becomes an interval of zero length.
"""

import re
from dataclasses import dataclass
from typing import Final, final

from refjs.core.types.units import Nanos
from sim.checkers.evidence import Evidence
from sim.histories.records import Mark, Marked

_ENDS: Final = {
    Mark.STARTED: (Mark.KILLED, Mark.POWER_FAILED),
    Mark.RESUMED: (Mark.PAUSED,),
    Mark.HEALED: (Mark.CUT,),
    Mark.CLEARED: (Mark.WEATHER,),
}
"""Maps each kind of event that ends a fault to the kinds of event that start the fault."""
_HAS_DURATION: Final = {begin for begins in _ENDS.values() for begin in begins}
_NO_FAULTS: Final = {Mark.LED, Mark.DEPOSED, Mark.TERM, Mark.LEFT, Mark.MENDED}


_ONE: Final = re.compile(r"\b1 (\w{3,})s\b")
"""Matches an incorrect plural in a history record, such as ``1 files``."""


@final
@dataclass(slots=True)
class FaultInterval:
    """One fault on ``server``, or on the network if ``server`` is empty."""

    begin: Nanos
    end: Nanos
    mark: Mark
    server: str
    detail: str
    killed: str = "killed"
    """The words for a killed server (see ``sim.analysis.kills``)."""

    @property
    def what(self) -> str:
        """A short description of the fault."""
        words = {
            Mark.CUT: "partitioned",
            Mark.KILLED: self.killed,
            Mark.POWER_FAILED: "without power",
            Mark.WEATHER: "unreliable network",
            Mark.WIPED: "disk lost",
            Mark.EMPTIED: "memory stream lost",
            Mark.JOINED: f"added to the cluster {self.detail}".strip(),
            Mark.GONE: "gone for good",
            Mark.REMOVED: "removed from the cluster",
        }
        return _ONE.sub(r"1 \1", self.detail) if self.mark is Mark.STRUCK else words.get(self.mark, self.mark.value)

    def __str__(self) -> str:
        return f"{self.server} {self.what}".strip()


def fault_intervals(evidence: Evidence, killed: str = "killed") -> list[FaultInterval]:
    """Return all faults in order of start time. A fault that was never healed lasts until the end of the run."""
    found: list[FaultInterval] = []
    running: dict[tuple[Mark, str], list[FaultInterval]] = {}
    struck: list[FaultInterval] = []
    for mark in evidence.marks:
        if mark.mark is Mark.GONE:  # a permanently lost server no longer counts as down
            _end_oldest_fault(Marked(mark.at, Mark.STARTED, mark.server), running)
        if mark.mark in _ENDS:
            _end_oldest_fault(mark, running)
        elif mark.mark is Mark.MENDED:
            _end_matching_fault(mark, struck)
        elif mark.mark not in _NO_FAULTS:
            lasts = mark.mark in _HAS_DURATION
            interval = FaultInterval(
                mark.at, evidence.ended_at if lasts else mark.at, mark.mark, mark.server, mark.detail, killed
            )
            found.append(interval)
            if lasts:
                running.setdefault((mark.mark, mark.server), []).append(interval)
            elif mark.mark is Mark.STRUCK:
                struck.append(interval)
    return found


def count_faults(evidence: Evidence) -> int:
    """Return the number of faults that the plan has injected. Without a plan, each server's fault counts."""
    if (plan := evidence.plan) is None:
        return len(fault_intervals(evidence))
    return sum(fault.at_ms < plan.heal_ms for fault in plan.faults)


def _end_oldest_fault(mark: Marked, running: dict[tuple[Mark, str], list[FaultInterval]]) -> None:
    """End the oldest active fault of a kind that the event ``mark`` ends.

    The start of a server ends all faults that kept the server down. A server can also start when no fault was keeping
    it down.
    """
    begun = [running[kind, mark.server] for kind in _ENDS[mark.mark] if running.get((kind, mark.server))]
    if mark.mark is Mark.STARTED:
        for interval in (each for faults in begun for each in faults):
            interval.end = mark.at
        for faults in begun:
            faults.clear()
    elif begun:
        begun[0].pop(0).end = mark.at


def _end_matching_fault(mark: Marked, struck: list[FaultInterval]) -> None:
    """End the fault whose description matches the description in ``mark``, either exactly or by its first word.

    For example, an event with the description "clock" ends the fault "clock set by 3 ms".
    """
    same = [interval for interval in struck if interval.server == mark.server]
    kind = mark.detail.partition(" ")[0]
    exact = [interval for interval in same if interval.detail == mark.detail]
    for interval in (exact or [interval for interval in same if interval.detail.partition(" ")[0] == kind])[:1]:
        interval.end = mark.at
        struck.remove(interval)


def merge_fault_intervals(found: list[FaultInterval]) -> list[tuple[Nanos, Nanos]]:
    """Return the non-overlapping intervals in which at least one fault was active."""
    joined: list[tuple[Nanos, Nanos]] = []
    for interval in found:
        if joined and interval.begin <= joined[-1][1]:
            joined[-1] = joined[-1][0], max(joined[-1][1], interval.end)
        else:
            joined.append((interval.begin, interval.end))
    return joined
