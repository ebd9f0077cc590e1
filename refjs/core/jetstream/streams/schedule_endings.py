"""Marks the log entries that end a schedule, if every server can apply the marked form (STR-SCH-010)."""

from __future__ import annotations

from refjs.core.engine.engine import Engine
from refjs.core.stream.entries import Publish
from refjs.core.stream.schedules import cancelled_schedule_subject
from refjs.core.types.capability import Capability


def mark_if_ends_schedule(engine: Engine, message: Publish) -> None:
    """Set ``ends_schedule`` on a message that is about to be proposed, if its headers end a schedule."""
    if message.header_size and cancelled_schedule_subject(message.body[: message.header_size]):
        message.ends_schedule = can_mark_schedule_endings(engine)


def can_mark_schedule_endings(engine: Engine) -> bool:
    """Return whether an entry may have ``ends_schedule``."""
    # The question covers every server, because the stream may get a replica on an older one during an upgrade.
    return engine.profile.schedules and engine.cluster_view.all_understand(Capability.STORE_FORMAT_10)
