"""Delete markers, which tell readers that the last message on a subject has expired.

Without a marker, a consumer would never learn that a key of a key-value bucket has expired.
"""

from refjs.reference.config import SECOND, StreamConfig
from refjs.reference.message import Message
from refjs.reference.time_text import format_duration


def build_marker(config: StreamConfig, expired: Message, remaining: list[Message]) -> Message | None:
    """Return the marker that replaces an expired message, or None (STR-SDM-001, STR-SDM-003).

    A marker expires too, and leaves no further marker (STR-SDM-002). The caller sets its sequence and timestamp.
    """
    is_marker = expired.header("Nats-Marker-Reason") or expired.header("KV-Operation") == "PURGE"
    if config.subject_delete_marker_ttl <= 0 or is_marker or any(m.subject == expired.subject for m in remaining):
        return None
    ttl = format_duration(config.subject_delete_marker_ttl)
    headers = ("Nats-Marker-Reason", "MaxAge"), ("Nats-TTL", ttl), ("Nats-Rollup", "sub")
    return Message(0, 0, expired.subject, b"", headers)


def raise_ttl(config: StreamConfig, message: Message) -> Message:
    """Raise a TTL that is shorter than the marker's, unless each subject holds only one message (STR-SDM-004)."""
    if 0 < message.ttl() < config.subject_delete_marker_ttl and config.max_msgs_per_subject != 1:
        raised = str(config.subject_delete_marker_ttl // SECOND)
        return message.without_headers("Nats-TTL").with_headers(("Nats-TTL", raised))
    return message
