"""Measures a run's longest client wait and longest period without a leader, for campaign results."""

from typing import Final, NamedTuple, final

from refjs.core.types.units import Nanos
from sim.histories.history import History
from sim.histories.records import Action, Completed, Ended, Invoked, Mark, Marked, Requested

_DOWN: Final = (Mark.KILLED, Mark.POWER_FAILED)


class Waits(NamedTuple):
    """The longest client wait and the longest leaderless period in a run."""

    client_ns: Nanos
    """The longest time from a publish until its response, the client giving up, or the end of the run."""
    leaderless_ns: Nanos | None
    """The longest time that any group had no leader, or None if no leader was recorded."""


@final
class _Leaders:
    """Tracks the leaders of each Raft group through a history's events. A paused leader does not count as a leader."""

    def __init__(self) -> None:
        self.leading: dict[str, set[str]] = {}
        self.paused: set[str] = set()
        self.since: dict[str, Nanos] = {}
        """For each leaderless group, the time at which it lost its leader."""
        self.longest: Nanos = 0

    def update_from_event(self, mark: Marked) -> None:
        """Update the tracked leaders from one event, such as an election, a crash or a pause."""
        if mark.mark is Mark.LED:
            self.leading.setdefault(mark.group, set()).add(mark.server)
        elif mark.mark is Mark.DEPOSED:
            self.leading.setdefault(mark.group, set()).discard(mark.server)
        elif mark.mark in _DOWN:
            self.paused.discard(mark.server)
            for servers in self.leading.values():
                servers.discard(mark.server)
        elif mark.mark is Mark.PAUSED:
            self.paused.add(mark.server)
        elif mark.mark is Mark.RESUMED:
            self.paused.discard(mark.server)
        else:
            return
        for group, servers in self.leading.items():
            if servers <= self.paused:
                self.since.setdefault(group, mark.at)
            elif group in self.since:
                self.longest = max(self.longest, mark.at - self.since.pop(group))


def longest_waits(history: History) -> Waits:
    """Return a run's longest wait for a publish response and its longest time without a leader.

    Both durations are computed in one pass over the history. A deleted stream does not count as leaderless.
    """
    begun: dict[int, Nanos] = {}
    deleted: list[str] = []
    leaders, client_ns, ended_at = _Leaders(), 0, 0
    for record in history.records:
        if isinstance(record, Invoked):
            begun[record.operation] = record.at
        elif isinstance(record, Completed):
            client_ns = max(client_ns, record.at - begun.pop(record.operation, record.at))
        elif isinstance(record, Marked):
            leaders.update_from_event(record)
        elif isinstance(record, Requested) and record.action is Action.DELETE_STREAM:
            deleted.append(f"/{record.target}-")
        elif isinstance(record, Ended):
            ended_at = record.at
    client_ns = max([client_ns, *(ended_at - at for at in begun.values())])
    open_ended = [
        ended_at - at for group, at in leaders.since.items() if not any(stream in group for stream in deleted)
    ]
    return Waits(client_ns, max([leaders.longest, *open_ended]) if leaders.leading else None)
