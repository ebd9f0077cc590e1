"""Tracks server uptime, so that checkers can allow for state that is reset by a restart or by leaving a group."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, final

from refjs.types.units import MILLISECOND, Nanos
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

    def began(self, server: str, when: Nanos) -> Nanos:
        """Return when ``server`` last restarted or left a group as of time ``when``, or 0 if it never did."""
        while self._at < len(self._marks) and self._marks[self._at].at <= when:
            mark = self._marks[self._at]
            is_left = mark.mark is Mark.LEFT  # events at the same instant happened before the server left
            self._began[mark.server] = mark.at + is_left
            self._at += 1
        return self._began.get(server, 0)


def up_at_the_end(servers: Iterable[str], marks: Iterable[Marked]) -> list[str]:
    """Return the servers in ``servers`` that were running when the run ended."""
    down: set[str] = set()
    for mark in marks:
        if mark.mark in _ENDS:
            down.add(mark.server)
        elif mark.mark is Mark.STARTED:
            down.discard(mark.server)
    return [server for server in servers if server not in down]


def overtaken_and_back(marks: Iterable[Marked], stream: str, before: Nanos) -> list[tuple[Nanos, Nanos]]:
    """Return the intervals from a stream leader being replaced without noticing until that server is leader again.

    Each interval starts ``before`` nanoseconds ahead of the other server's election. A publish in such an interval may
    have been sent to both servers. The first server accepts the publish if it is leader again when the publish arrives
    (CLU-PUB-005).

    The same can happen if a leader steps down while data delayed by a partition is still in flight. The interval is
    then measured from the start of that partition.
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
