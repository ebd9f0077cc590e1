"""Gives an entry its timestamps and its rules at the moment at which it gets its place in the log.

Each stored message must be later than the one before it (STR-SEQ-005). A proposal can wait, so an earlier moment would
not give the order of the log. The leader decides, so the entries of every version apply as they always have.
"""

from __future__ import annotations

from typing import final

from refjs.core.engine.engine import Engine
from refjs.core.replica.entries import Adopt, GroupEntry, PublishBatch, RestorePart
from refjs.core.stream.copied import MIRROR, Copied
from refjs.core.stream.entries import Expire, Fire, Publish
from refjs.core.stream.store import MessageStore
from refjs.core.types.rule_set import RULES_10, RULES_12
from refjs.core.types.units import Nanos


@final
class EntryStamps:
    """The timestamps of one stream on its leader."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._latest: Nanos = 0
        """The timestamp of the last proposed message, which may not have been stored yet."""

    def stamp_messages(self, store: MessageStore, messages: list[Publish]) -> None:
        """Give rising timestamps to the messages of an entry."""
        timestamp = self._take_timestamps(store, len(messages))
        for message in messages:
            message.timestamp = timestamp
            timestamp += 1

    def stamp_entry(self, store: MessageStore, entry: GroupEntry) -> bool:
        """Complete an entry. Return whether it can store delete markers, whose number later entries must await."""
        if isinstance(entry, Copied):
            if entry.key != MIRROR:  # A mirror keeps the timestamps of its origin.
                entry.message.timestamp = self._take_timestamps(store, 1)
        elif isinstance(entry, (Publish, Fire)):
            entry.timestamp = self._take_timestamps(store, 1)
        elif isinstance(entry, PublishBatch):
            self.stamp_messages(store, entry.messages)
        elif isinstance(entry, RestorePart) and self._engine.cluster_view.rules >= RULES_12:
            entry.rules = RULES_12
        elif isinstance(entry, (Expire, Adopt)) and entry.rules >= RULES_10:  # The stream has delete markers.
            first = self._take_timestamps(store, 1)
            entry.timestamp = max(entry.timestamp, first)
            if isinstance(entry, Expire):
                entry.lead = entry.timestamp - first
            entry.rules = RULES_12 if self._engine.cluster_view.rules >= RULES_12 else entry.rules
            return True
        return False

    def _take_timestamps(self, store: MessageStore, count: int) -> Nanos:
        """Return the first of ``count`` timestamps. The clock of an earlier leader may have been ahead."""
        engine = self._engine
        first = max(engine.message_clock.take_timestamps(engine.now, count), self._latest + 1, (store.last_ts or 0) + 1)
        self._latest = first + count - 1
        return first
