"""The limits that a stream update enforces, and the order in which it enforces them (STR-UPD-007).

The order in which stream limits are enforced affects which messages remain. Applying ``max_msgs`` before
``max_msgs_per_subject`` can leave fewer messages than the reverse order. ``Stream`` follows ``ENFORCEMENT_ORDER`` when
it applies a new configuration. A leader that removes excess messages in steps (``jetstream.streams.incremental``) also
follows ``ENFORCEMENT_ORDER``, so the same messages remain as after a single-step update.
"""

from __future__ import annotations

from enum import Enum
from typing import Final, assert_never, final

from refjs.core.types.config import Discard, StreamConfig


@final
class Limit(Enum):
    """A kind of stream limit that is enforced by removing messages."""

    SIZE = "max_msgs and max_bytes"
    PER_SUBJECT = "max_msgs_per_subject"
    AGE = "max_age and per-message TTLs"


ENFORCEMENT_ORDER: Final = (Limit.SIZE, Limit.PER_SUBJECT, Limit.AGE)
"""The order in which nats-server enforces the limits of a stream after a configuration update."""


def is_enforced(limit: Limit, old: StreamConfig, new: StreamConfig) -> bool:
    """Return whether an update from ``old`` to ``new`` removes the messages that exceed ``limit``."""
    match limit:
        case Limit.SIZE:
            return new.discard is not Discard.NEW
        case Limit.PER_SUBJECT:  # Unless ``max_msgs_per_subject`` was lowered, no subject can exceed the limit.
            return new.max_msgs_per_subject > 0 and not 0 < old.max_msgs_per_subject <= new.max_msgs_per_subject
        case Limit.AGE:
            return True
        case _:
            assert_never(limit)
