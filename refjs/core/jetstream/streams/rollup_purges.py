"""Completes the rollups of messages without interest, which take a second log entry (STR-ROL-005)."""

from __future__ import annotations

from typing import final

from refjs.core.jetstream.read_gate import ROLLUP
from refjs.core.jetstream.streams.incremental import SweptStream
from refjs.core.replica.entries import GroupEntry
from refjs.core.storage.log import Log
from refjs.core.stream.entries import Purge


@final
class RollupPurges:
    """The purges that one replica has not applied yet. Followers track them too, in case the leader fails first."""

    def __init__(self, host: SweptStream) -> None:
        self._host = host
        self._unapplied: list[Purge] = []

    def add(self, purges: list[Purge], log: Log[GroupEntry]) -> None:
        """Record the purges that an applied entry needs. A leader also proposes them, and its caller applies them."""
        self._unapplied += purges
        if self._host.leading:
            for purge in purges:
                self._host.gate.close(ROLLUP, purge.seq)
                log.propose(purge)

    def take_over(self) -> None:
        """Propose the purges that the previous leader has not committed."""
        for purge in list(self._unapplied):
            self._host.gate.close(ROLLUP, purge.seq)
            self._host.propose(purge)

    def on_purge_applied(self, purge: Purge) -> None:
        """Record that this replica has applied ``purge``."""
        self._unapplied = [each for each in self._unapplied if (each.subject, each.seq) != (purge.subject, purge.seq)]
        if not self._unapplied:
            self._host.gate.open(ROLLUP)
