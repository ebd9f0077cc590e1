"""The headers and timestamps of subject delete markers (STR-SDM)."""

from typing import Final

from refjs.core.stream.entries import Configure, Expire
from refjs.core.types.rule_set import RULES_9, RULES_12, RuleSet
from refjs.core.types.time_text import format_duration
from refjs.core.types.units import Nanos
from refjs.core.wire.headers import build, get, has_header

_REASON: Final = b"Nats-Marker-Reason"


def is_delete_marker(block: bytes, rules: RuleSet) -> bool:
    """Return whether the headers belong to a delete marker or a key-value purge marker (STR-SDM-003)."""
    has_reason = bool(get(block, _REASON)) if rules >= RULES_9 else has_header(block, _REASON)
    return has_reason or get(block, b"KV-Operation") == b"PURGE"


def choose_marker_timestamp(entry: Expire | Configure, last: Nanos | None) -> Nanos:
    """Return the timestamp of a marker that ``entry`` stores after a message of the time ``last`` (STR-SEQ-005)."""
    if entry.rules < RULES_12:
        return entry.timestamp
    return max(entry.timestamp - (entry.lead if isinstance(entry, Expire) else 0), (last or 0) + 1)


def build_marker_headers(ttl: Nanos) -> bytes:
    """Return the headers of the marker for an expired message (STR-SDM-001)."""
    return build(b"", [(_REASON, b"MaxAge"), (b"Nats-TTL", format_duration(ttl).encode()), (b"Nats-Rollup", b"sub")])
