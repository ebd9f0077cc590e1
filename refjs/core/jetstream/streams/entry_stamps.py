"""Gives an entry its timestamps and its rules at the moment at which it gets its place in the log.

Each stored message must be later than the one before it (STR-SEQ-005). A proposal can wait, so an earlier moment would
not give the order of the log. The leader decides, so the entries of every version apply as they always have.
"""

from refjs.core.jetstream.streams.rare_entries import ServedStream
from refjs.core.replica.entries import Adopt, GroupEntry, PublishBatch, RestorePart
from refjs.core.stream.copied import MIRROR, Copied
from refjs.core.stream.entries import Expire, Fire, Publish
from refjs.core.types.rule_set import RULES_10, RULES_12


def stamp_entry(host: ServedStream, entry: GroupEntry) -> bool:
    """Complete an entry. Return whether it can store delete markers, whose number later entries must await."""
    if isinstance(entry, Copied):
        if entry.key != MIRROR:  # A mirror keeps the timestamps of its origin.
            entry.message.timestamp = host.take_timestamps(1)
    elif isinstance(entry, (Publish, Fire)):
        entry.timestamp = host.take_timestamps(1)
    elif isinstance(entry, PublishBatch):
        for timestamp, message in enumerate(entry.messages, host.take_timestamps(len(entry.messages))):
            message.timestamp = timestamp
    elif isinstance(entry, RestorePart) and host.engine.cluster_view.rules >= RULES_12:
        entry.rules = RULES_12
    elif isinstance(entry, (Expire, Adopt)) and entry.rules >= RULES_10:  # The stream has delete markers.
        first = host.take_timestamps(1)
        entry.timestamp = max(entry.timestamp, first)
        if host.engine.cluster_view.rules >= RULES_12:
            entry.rules = RULES_12
            if isinstance(entry, Expire):
                entry.lead = entry.timestamp - first
        return True
    return False
