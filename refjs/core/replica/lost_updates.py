"""Keeps a stream's outdated limits from removing intact messages, if a damaged log has lost a stream update."""

from __future__ import annotations

from dataclasses import replace

from refjs.core.replica.entries import Adopt
from refjs.core.replica.metadata_entries import AssignStream
from refjs.core.replica.replica import Replica
from refjs.core.types.config import Retention
from refjs.core.types.plain import decode_stream_config


def loosen_limits_if_update_is_lost(replica: Replica, readable: list[Adopt], latest: AssignStream | None) -> None:
    """Raise each limit to its value in the next known configuration, if a lost entry may have been an update.

    ``readable`` holds the updates that the log still has, and ``latest`` is the stream's assignment in the metadata.
    No limit is lowered, because the update may have been in a later lost entry. The replica's revision stays behind, so
    it later adopts the whole configuration and enforces it.
    """
    later = [each for each in readable if each.revision > replica.revision]
    if later and later[0].revision > replica.revision + 1:
        new = decode_stream_config(later[0].config)
    elif not later and latest is not None and latest.revision > replica.revision:
        new = decode_stream_config(latest.config)
        # A restart replays the metadata, whose earlier revisions would otherwise be enforced one after the other.
        replica.revision = latest.revision - 1
    else:
        return
    old = replica.stream.config
    replica.stream.config = replace(
        old,
        max_msgs=_choose_looser_limit(old.max_msgs, new.max_msgs),
        max_bytes=_choose_looser_limit(old.max_bytes, new.max_bytes),
        max_msgs_per_subject=_choose_looser_limit(old.max_msgs_per_subject, new.max_msgs_per_subject),
        max_age=_choose_looser_limit(old.max_age, new.max_age),
        deny_delete=old.deny_delete or new.deny_delete,  # The log also holds the deletions that were refused.
        deny_purge=old.deny_purge or new.deny_purge,
        retention=Retention.LIMITS if new.retention is Retention.LIMITS else old.retention,
    )


def _choose_looser_limit(one: int, other: int) -> int:
    """Return the limit that keeps more messages. A value below 1 means unlimited."""
    return max(one, other) if one > 0 and other > 0 else min(one, other)
