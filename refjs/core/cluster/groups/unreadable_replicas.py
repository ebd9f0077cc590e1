"""Decides when a replica stops waiting for files that its disk cannot read, and is restored from the other replicas.

All servers can share one outage, for example of a network file system. If each replica then gave up its files, none
would be left to restore the others. A replica therefore gives up only if the others serve the stream without it.
"""

from typing import Final, final

from refjs.core.storage.disk import Disk
from refjs.core.storage.disk_probe import is_store_readable
from refjs.core.types.units import SECOND, Nanos

_PATIENCE: Final[Nanos] = 10 * SECOND
"""How long a leader must outlast the closing of this replica. A leader without a quorum steps down sooner."""


@final
class UnreadableReplicas:
    """The local replicas that a read error has closed, by group name."""

    def __init__(self, disk: Disk) -> None:
        self._disk = disk
        self._failing_since: dict[str, Nanos] = {}
        self._leader_heard_at: dict[str, Nanos] = {}
        self._repairable: set[str] = set()

    def record_closing(self, group: str, now: Nanos) -> None:
        """Record that a read error has closed a replica, or has kept it from being opened."""
        self._failing_since.setdefault(group, now)

    def record_leader_contact(self, group: str, now: Nanos) -> None:
        """Record that a leader has sent entries or a heartbeat to a replica that is not open."""
        if group in self._failing_since:
            self._leader_heard_at[group] = now

    def decide_repair(self, group: str, now: Nanos) -> None:
        """Decide whether the files of a replica that is about to be opened count as damaged if they cannot be read."""
        since = self._failing_since.get(group)
        if since is None:
            return
        self._repairable.discard(group)
        heard_at = self._leader_heard_at.pop(group, since)
        if not is_store_readable(self._disk):  # A repair cannot help while the whole disk fails.
            self._failing_since[group] = now
        elif heard_at - since >= _PATIENCE:
            self._repairable.add(group)

    def is_repairable(self, group: str) -> bool:
        """Return the latest decision of ``decide_repair``."""
        return group in self._repairable

    def forget_group(self, group: str) -> None:
        """Record that a replica's reads succeed again, or that it was removed."""
        self._failing_since.pop(group, None)
        self._leader_heard_at.pop(group, None)
        self._repairable.discard(group)
