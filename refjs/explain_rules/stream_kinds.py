"""Replaces general advice that would harm a key-value bucket, an object store or a queue."""

from typing import Final

from refjs.core.types.config import Retention, StreamConfig
from refjs.explain_rules.record import Decision

_READERS: Final = "ephemeral overlapping_consumers started_from_beginning no_consumer no_acks"
_EVICTIONS: Final = "removed_by_max_msgs removed_by_max_bytes"
_BUCKET: Final = {
    "stream_full": (
        "Raise the bucket's limit, or purge keys and compact the bucket. "
        "Keep `discard` at `new`, because `old` would drop the current values of the oldest keys."
    ),
    _EVICTIONS: "Raise the limit, and set `discard` to `new`. Otherwise the bucket drops the current values of keys.",
    "removed_by_max_msgs_per_subject": "Raise the bucket's history, which can be at most 64.",
    "removed_by_max_age": "Raise the bucket's TTL, or put each key again before it expires.",
    "removed_by_rollup": "Delete a key instead of purging it to keep its history.",
    "removed_by_purge removed_by_request": "Find the client that compacts or purges the bucket.",
    "retained kept_by_limits": "Purge the keys and compact the bucket, or give it a TTL. Keep its `limits` retention.",
    _READERS: "Each watcher has its own consumer by design. Watch only updates to skip the existing values.",
}
_OBJECT_STORE: Final = {
    "stream_full": (
        "Raise the store's limit, or delete objects. "
        "Keep `discard` at `new`, because `old` would drop chunks of stored objects and corrupt them."
    ),
    _EVICTIONS: "Raise the limit, set `discard` to `new`, and put the oldest objects again, because they lack chunks.",
    "removed_by_max_msgs_per_subject subject_full": "Remove the limit. All chunks of an object share one subject.",
    "removed_by_max_age": "Raise the store's TTL, or put each object again before it expires.",
    "removed_by_rollup removed_by_purge removed_by_request": (
        "Replacing or deleting an object removes its messages by design. Find the client that does so."
    ),
    "retained kept_by_limits": "Delete the objects, or give the store a TTL. Other limits would corrupt objects.",
    "message_size_limit payload_limit": "Put objects with a smaller chunk size, or raise the limit.",
    "same_payload": "Equal chunks are normal in an object store.",
    _READERS: "Each read of an object has its own consumer by design.",
}
_QUEUE: Final = {
    "stream_full": (
        "Let the consumers catch up, or raise the limit. "
        "Keep `discard` at `new`, because `old` would drop messages that nobody has processed."
    ),
    _EVICTIONS: (
        "Let the consumers catch up, or raise the limit. The removed messages were never acknowledged, "
        "so set `discard` to `new` to reject new messages instead."
    ),
}
_WORK_QUEUE: Final = _QUEUE | {
    "held_by_consumer": "Start or add workers for that consumer. Deleting it frees no room in a work queue.",
    "unclaimed": "Create a consumer for that subject. Purging the subject would drop work that nobody has done.",
    "shared": "A work queue gives each message to one worker by design. `interest` retention gives it to several.",
    "caught_up": "A work queue removes each acknowledged message, so no consumer can read it again.",
}


def fit_advice_to_stream(finding: Decision, config: StreamConfig) -> str:
    """Return the advice for a finding about a stream with this configuration."""
    if config.name.startswith("KV_"):
        table = _BUCKET
    elif config.name.startswith("OBJ_"):
        table = _OBJECT_STORE
    else:
        table = {Retention.WORK_QUEUE: _WORK_QUEUE, Retention.INTEREST: _QUEUE}.get(config.retention, {})
    return next((advice for causes, advice in table.items() if finding.cause in causes.split()), finding.change)
