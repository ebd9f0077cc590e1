"""Tracks server uptime, so that checkers can allow for state that is reset by a restart or by leaving a group."""

from collections.abc import Iterable
from typing import Final, final

from refjs.core.types.units import MILLISECOND, Nanos
from sim.histories.records import Mark, Marked
from sim.world.world import NEVER

_BEGINS: Final = frozenset({Mark.STARTED, Mark.LEFT})
_ENDS: Final = frozenset({Mark.KILLED, Mark.POWER_FAILED, Mark.WIPED})
_RESENT_NS: Final[Nanos] = 250 * MILLISECOND
"""The time that TCP needs after a partition heals to retransmit the delayed data."""


@final
class Uptimes:
    """The start times of the server processes. Lookups must be made in time order and take amortised constant time."""

    __slots__ = ("_at", "_began", "_marks")

    def __init__(self, marks: Iterable[Marked]) -> None:
        self._marks = [mark for mark in marks if mark.mark in _BEGINS]
        self._at = 0
        self._began: dict[str, Nanos] = {}

    def last_start_before(self, server: str, when: Nanos) -> Nanos:
        """Return when ``server`` last restarted or left a group as of time ``when``, or 0 if it never did."""
        while self._at < len(self._marks) and self._marks[self._at].at <= when:
            mark = self._marks[self._at]
            # Events recorded at the same instant count as happening before the server left the group.
            is_left = mark.mark is Mark.LEFT
            self._began[mark.server] = mark.at + is_left
            self._at += 1
        return self._began.get(server, 0)


def servers_running_at_end(servers: Iterable[str], marks: Iterable[Marked]) -> list[str]:
    """Return the servers in ``servers`` that were running when the run ended."""
    down: set[str] = set()
    for mark in marks:
        if mark.mark in _ENDS:
            down.add(mark.server)
        elif mark.mark is Mark.STARTED:
            down.discard(mark.server)
    return [server for server in servers if server not in down]


def deposed_then_reelected_spans(marks: Iterable[Marked], stream: str, before: Nanos) -> list[tuple[Nanos, Nanos]]:
    """Return the intervals in which a stream leader was replaced without noticing and then re-elected.

    Each interval starts ``before`` nanoseconds before the replacement leader's election, and ends when the original
    leader is elected again. A publish sent during one of the returned intervals may have reached both leaders. The
    original leader accepts a delayed publish if it has been re-elected by the time the publish arrives (CLU-PUB-005).

    A publish can also reach two leaders if a leader steps down while a network partition is still delaying data. For a
    leader that stepped down during a partition, the interval is measured from the start of the partition.
    """
    # For each server that believes it is the leader, the time at which it was replaced.
    leading: dict[str, Nanos | None] = {}
    deposed: dict[str, Nanos] = {}
    found: list[tuple[Nanos, Nanos]] = []
    # For each server, the start of its last partition and the time until which that partition delays data.
    cuts: dict[str, tuple[Nanos, Nanos]] = {}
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
