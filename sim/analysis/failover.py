"""Measures from a history how long a Raft group has no leader after its leader crashes."""

from typing import Final

from refjs.core.types.units import Nanos
from sim.analysis.lanes import groups
from sim.checkers.evidence import collect
from sim.histories.history import History
from sim.histories.records import Mark

_ENDS: Final = (Mark.KILLED, Mark.POWER_FAILED)


def failovers(history: History, group: str = "") -> list[Nanos]:
    """Return the time from each crash of the group's leader until the next leader was elected.

    ``group`` defaults to the first stream's group. An election that is unfinished at the end of the run is omitted.
    """
    evidence = collect(history)
    chosen = group or next(iter(groups(evidence)), "")
    leader, ended = "", -1
    took: list[Nanos] = []
    for mark in evidence.marks:
        if mark.mark in _ENDS and mark.server == leader:
            leader, ended = "", mark.at
        elif mark.mark is Mark.LED and mark.group == chosen:
            leader = mark.server
            if ended >= 0:
                took.append(mark.at - ended)
                ended = -1
    return took
