"""Merges the events queued for a busy or paused server, just as a real server reads all available socket data."""

from collections import deque
from collections.abc import Sequence
from itertools import takewhile

from refjs.core.cluster.routes.events import PeersReceived, SyncsDone
from refjs.core.engine.events import DeadlineReached, DiskSynced, Received
from sim.deployments.routes import MemberEvent


def pop_merged_event(waiting: deque[MemberEvent]) -> MemberEvent:
    """Dequeue the first event, and merge into it all later events of the same kind that can safely be reordered."""
    first = waiting.popleft()
    if isinstance(first, PeersReceived):
        arrivals = [each for each in _leading_reorderable_events(waiting) if isinstance(each, PeersReceived)]
        _remove_events(waiting, arrivals)
        return PeersReceived([message for each in (first, *arrivals) for message in each.messages])
    if isinstance(first, DiskSynced):
        syncs = [each for each in _leading_reorderable_events(waiting) if isinstance(each, DiskSynced)]
        _remove_events(waiting, syncs)
        return SyncsDone([each.ticket for each in (first, *syncs)])
    if isinstance(first, Received):
        reads = [
            each
            for each in _leading_reorderable_events(waiting)
            if isinstance(each, Received) and each.conn == first.conn
        ]
        _remove_events(waiting, reads)
        return Received(first.conn, [operation for each in (first, *reads) for operation in each.operations])
    return first


def _leading_reorderable_events(waiting: deque[MemberEvent]) -> list[MemberEvent]:
    """Return the queued events up to the first one that cannot be reordered, such as a connection close."""
    usual = PeersReceived, DiskSynced, Received, DeadlineReached
    return list(takewhile(lambda event: isinstance(event, usual), waiting))


def _remove_events(waiting: deque[MemberEvent], taken: Sequence[MemberEvent]) -> None:
    gone = {id(event) for event in taken}
    left = [event for event in waiting if id(event) not in gone]
    waiting.clear()
    waiting.extend(left)
