"""Type aliases for the core's units and identifiers.

Quantities are plain aliases, and all times and durations are in nanoseconds. Identifiers use ``NewType`` so that the
type checker catches mix-ups between them.
"""

from typing import Final, NewType

Nanos = int
"""A point in time (since the Unix epoch, UTC) or a duration, in nanoseconds."""

Seq = int
"""A stream or consumer sequence number. Sequences start at 1, and 0 means no sequence."""

Subject = bytes
"""A subject in its wire format: opaque bytes, with tokens separated by dots (PRO-SUB-004)."""

ConnId = NewType("ConnId", int)
"""The ID of a client connection, which monitoring shows as ``cid`` and INFO shows as ``client_id``."""

ServerId = NewType("ServerId", str)
"""The identifier of a cluster server, which is its server name."""

MICROSECOND: Final = 1_000
MILLISECOND: Final = 1_000_000
SECOND: Final = 1_000_000_000
MINUTE: Final = 60 * SECOND
HOUR: Final = 60 * MINUTE


def next_beat(now: Nanos, interval: Nanos) -> Nanos:
    """Return the first multiple of ``interval`` after ``now``, so that periodic tasks run at the same time."""
    return now - now % interval + interval
