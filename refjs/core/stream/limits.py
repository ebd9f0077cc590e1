"""The limits that refuse a publish, and the order in which a stream update enforces the limits (STR-UPD-007).

The order in which stream limits are enforced affects which messages remain. Applying ``max_msgs`` before
``max_msgs_per_subject`` can leave fewer messages than the reverse order. ``Stream`` follows ``ENFORCEMENT_ORDER`` when
it applies a new configuration.
"""

from enum import Enum
from typing import Final, assert_never, final

from refjs.core.errors import table
from refjs.core.stream.entries import Publish, Refused
from refjs.core.stream.store import MessageStore, stored_size, stored_size_for_length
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


def find_limit_error(
    config: StreamConfig, store: MessageStore, entry: Publish, *, rolls_up: bool, in_batch: bool
) -> Refused | None:
    """Return an error if ``entry`` would exceed a limit of a ``discard: new`` stream, or None.

    If the subject is at its own limit, the subject's oldest message can be removed to make room. In a batch, the
    per-subject limit is checked last (STR-BAT-014).
    """
    chain = store.subjects.get(entry.subject) if config.max_msgs_per_subject > 0 else None
    full = chain is not None and chain.count >= config.max_msgs_per_subject
    crowded: Refused | None = None
    if full and config.discard_new_per_subject and not rolls_up:
        crowded = Refused(table.STREAM_STORE_FAILED.filled("maximum messages per subject exceeded"))
        if not in_batch:
            return crowded
    yields = chain.oldest if chain is not None and full and crowded is None else None
    if 0 < config.max_msgs <= len(store) and yields is None:
        return Refused(table.STREAM_STORE_FAILED.filled("maximum messages exceeded"))
    size = stored_size(config.storage, entry.subject, entry.header_size, entry.body)
    freed = (
        0 if yields is None else stored_size_for_length(config.storage, yields.subject, yields.header_size, yields.size)
    )
    if 0 < config.max_bytes < store.bytes + size and freed < size:
        return Refused(table.STREAM_STORE_FAILED.filled("maximum bytes exceeded"))
    return crowded
