"""Applies the updates of a stream's configuration one after the other, because each may remove messages in steps.

If an update could overtake an earlier one, readers would see a part of the earlier update's removal (STR-LIM-015).
"""

from __future__ import annotations

from collections import deque
from functools import partial
from typing import final

from refjs.core.jetstream.streams.incremental import SweptStream, trim_before_update
from refjs.core.replica.entries import Adopt


@final
class StreamUpdates:
    """The updates that a leader has not proposed yet. The first one is removing its messages."""

    def __init__(self, host: SweptStream) -> None:
        self._host = host
        self._waiting: deque[Adopt] = deque()
        self._abandoned = 0

    def add(self, update: Adopt) -> None:
        """Propose ``update`` after the earlier updates and after its own steps."""
        if self._abandoned != self._host.gate.abandoned:  # The waiting updates belong to an earlier term.
            self._abandoned, self._waiting = self._host.gate.abandoned, deque()
        if not self._waiting or self._waiting[-1].revision < update.revision:
            self._waiting.append(update)
            if len(self._waiting) == 1:
                self._begin_first()

    def _begin_first(self) -> None:
        trim_before_update(self._host, self._waiting[0], partial(self._propose_first, self._abandoned))

    def _propose_first(self, abandoned: int) -> None:
        host = self._host
        if abandoned == host.gate.abandoned:
            update, has_next = self._waiting.popleft(), len(self._waiting) > 0
            host.propose(Adopt(update.config, update.revision, host.timestamp(), rules=update.rules))
            if has_next and abandoned == host.gate.abandoned:
                self._begin_first()
