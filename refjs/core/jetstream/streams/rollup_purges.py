"""Completes the rollups of messages without interest, which take a second log entry (STR-ROL-005)."""

from typing import Final, final

from refjs.core.jetstream.streams.stream_pause import PausedStream
from refjs.core.replica.entries import GroupEntry, PublishBatch
from refjs.core.storage.log import Log
from refjs.core.stream.entries import Publish, Purge

_HEADER: Final = b"Nats-Rollup"


@final
class RollupPurges:
    """The purges that one replica has not applied yet. Followers track them too, in case the leader fails first."""

    def __init__(self, host: PausedStream) -> None:
        self._host = host
        self._unapplied: list[Purge] = []

    def anticipate(self, index: int, entry: GroupEntry) -> None:
        """Pause the stream until a proposed entry is applied, if it will need a purge.

        Otherwise, the next publish could get a place in the log between the rollup and its purge.
        """
        replica = self._host.replica
        messages = [entry] if isinstance(entry, Publish) else entry.messages if isinstance(entry, PublishBatch) else []
        rollups = [each for each in messages if each.header_size and _HEADER in each.body[: each.header_size]]
        if not all(replica.would_retain_subject(each.subject) for each in rollups):
            self._host.pause.await_entry(index)

    def add(self, purges: list[Purge], log: Log[GroupEntry]) -> None:
        """Record the purges that an applied entry needs. A leader also proposes them, and its caller applies them."""
        self._unapplied += purges
        if self._host.leading:
            for purge in purges:
                self._host.pause.await_entry(log.propose(purge))

    def take_over(self) -> None:
        """Propose the purges that the previous leader has not committed."""
        for purge in list(self._unapplied):
            self._host.propose_and_pause(purge)

    def on_purge_applied(self, purge: Purge) -> None:
        """Record that this replica has applied ``purge``."""
        self._unapplied = [each for each in self._unapplied if (each.subject, each.seq) != (purge.subject, purge.seq)]
