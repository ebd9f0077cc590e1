"""The limits that a stream update enforces, and the order in which it enforces them (STR-UPD-007).

The order of the limits affects the result. Applying ``max_msgs`` before ``max_msgs_per_subject`` can leave fewer
messages than the reverse order. ``Stream`` follows ``ENFORCEMENT_ORDER`` when it applies a new configuration. A leader
that first removes the excess messages incrementally (``jetstream.streams.incremental``) follows the same order, so both
methods leave the same messages.
"""

from __future__ import annotations

from enum import Enum
from typing import Final, assert_never, final

from refjs.types.config import Discard, StreamConfig


@final
class Limit(Enum):
    """A kind of limit that removes messages."""

    SIZE = "max_msgs and max_bytes"
    PER_SUBJECT = "max_msgs_per_subject"
    AGE = "max_age and per-message TTLs"


ENFORCEMENT_ORDER: Final = (Limit.SIZE, Limit.PER_SUBJECT, Limit.AGE)
"""The order in which nats-server enforces the limits."""


def is_enforced(limit: Limit, old: StreamConfig, new: StreamConfig) -> bool:
    """Return whether an update from ``old`` to ``new`` removes the messages that exceed ``limit``."""
    match limit:
        case Limit.SIZE:
            return new.discard is not Discard.NEW
        case Limit.PER_SUBJECT:  # If the limit was not lowered, every subject is already within it.
            return new.max_msgs_per_subject > 0 and not 0 < old.max_msgs_per_subject <= new.max_msgs_per_subject
        case Limit.AGE:
            return True
        case _:
            assert_never(limit)
