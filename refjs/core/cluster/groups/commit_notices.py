"""Tells the followers of a quiet group about a commit before the next heartbeat, so that their state is current."""

from __future__ import annotations

from typing import Final, final

from refjs.core.cluster.groups.group import Group
from refjs.core.engine.timers import FAR
from refjs.core.types.units import MILLISECOND, Nanos

_DELAY: Final = 15 * MILLISECOND
"""How long the followers of a stream may be unaware of a commit. In a busy stream, the next entry comes sooner."""


@final
class CommitNotices:
    """The groups whose followers get the commit index at the time ``due``, in one write for each route."""

    def __init__(self) -> None:
        self._groups: dict[Group, None] = {}
        self.due: Nanos = FAR

    def plan_notice(self, group: Group, now: Nanos) -> None:
        """Remember a group if this server leads it, and a follower does not know of the latest commit."""
        if group.raft.owes_commit_notice():
            if not self._groups:
                self.due = now + _DELAY
            self._groups[group] = None

    def send_notices(self) -> None:
        """Send the planned notices that are still needed."""
        groups, self._groups, self.due = self._groups, {}, FAR
        for group in groups:
            if not group.dropped and group.raft.announce_commit():
                group.schedule_processing()
