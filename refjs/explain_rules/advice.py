"""For the common errors: the rule that produces each error, and what a client can change to avoid it."""

from typing import Final

from refjs.core.types.config import ConsumerConfig, Retention, StreamConfig

ACK_SOONER: Final = (
    "Raise `ack_wait`, or send in-progress acks while the handler runs. The ack wait also runs in the client's buffer, "
    "so lower `max_ack_pending` for a push consumer, or the batch size for a pull consumer."
)
SUBJECT_SEQUENCE: Final = (
    "`Nats-Expected-Last-Subject-Sequence` takes the stream sequence of the subject's last message, not a count."
)
_LIMIT: Final = "Raise the limit, consume or purge messages, or set `discard` to `old`."
_API_ERRORS: Final = {
    10002: ("STR-LIM-012", "Raise the account's storage limit, or remove messages."),
    10012: ("CON-CFG-034", "Some settings cannot be updated. Delete the consumer and create it again."),
    10013: ("CON-CFG-034", "Use another name, or request the same configuration as the existing consumer."),
    10014: ("CON-API-011", "Create the consumer first. Explain the consumer to see whether it was deleted."),
    10023: ("STR-LIM-012", "Raise the server's storage limit, or remove messages."),
    10054: ("STR-PUB-007", "Send a smaller message, or raise the stream's `max_msg_size`. Headers count too."),
    10058: ("STR-CRT-003", "Update the existing stream, or request exactly its configuration."),
    10059: ("STR-INF-001", "Create the stream first, in the same account. Stream names are case-sensitive."),
    10060: ("STR-EXP-001", "Correct or remove the `Nats-Expected-Stream` header."),
    10065: ("STR-CRT-005", "Only one stream can capture a subject. Use a source to copy messages to a second stream."),
    10071: (
        "STR-EXP-003",
        f"Read the current sequence or the key's revision, and retry. {SUBJECT_SEQUENCE}",
    ),
    10077: ("STR-LIM-004", _LIMIT),
    10098: ("STR-RET-002", "Set the consumer's ack policy to `explicit`."),
    10099: (
        "STR-RET-002",
        "A work queue allows one consumer per subject. Let all workers share the existing consumer.",
    ),
    10100: (
        "STR-RET-002",
        "A work queue allows one consumer per subject. Share that consumer, or use disjoint filters.",
    ),
    10101: ("STR-RET-002", "A consumer of a work queue must use the deliver policy `all`."),
    10109: ("STR-PUB-007", "A sealed stream can never change. Publish to another stream."),
    10111: ("STR-ROL-002", "Set `allow_rollup_hdrs` on the stream, and do not set `deny_purge`."),
    10148: ("CON-CFG-034", "Update the existing consumer, or request exactly its configuration."),
    10165: ("STR-TTL-002", "Use a TTL of at least one second, such as `Nats-TTL: 5s`."),
    10166: ("STR-TTL-001", "Set `allow_msg_ttl` on the stream."),
}

_PROTOCOL_ERRORS: Final = {
    "Permissions Violation for Publish": ("PRO-PRM-002", "Allow the user to publish on this subject."),
    "Permissions Violation for Subscription": ("PRO-PRM-003", "Allow the user to subscribe to this subject."),
    "Maximum Payload": ("PRO-OPS-013", "Send a smaller message, or raise `max_payload`. Headers count too."),
    "maximum control line": ("PRO-OPS-012", "Use a shorter subject, or raise `max_control_line`."),
    "maximum subscriptions": ("PRO-LIV-004", "Remove unused subscriptions, or raise `max_subscriptions`."),
    "Authorization Violation": ("PRO-CON-004", "Connect with valid credentials."),
    "Stale Connection": ("PRO-LIV-001", "Answer each PING. A blocked event loop often prevents that."),
    "Slow Consumer": (
        "PRO-LIV-002",
        (
            "Read faster, or ask for fewer bytes at once than the server's `max_pending`: "
            "lower `max_bytes` or the batch of a pull request, or `max_ack_pending` of a push consumer."
        ),
    ),
    "Unknown Protocol": ("PRO-OPS-011", "Check that each payload has the size that its PUB line declares."),
}

_PULL_STATUSES: Final = {
    "MaxRequestBatch": ("CON-PUL-003", "Request fewer messages, or raise the consumer's `max_batch`."),
    "MaxRequestExpires": ("CON-PUL-003", "Use a shorter `expires`, or raise the consumer's `max_expires`."),
    "MaxRequestMaxBytes": ("CON-PUL-003", "Request fewer bytes, or raise the consumer's `max_bytes`."),
    "MaxWaiting": (
        "CON-PUL-011",
        "Keep fewer pull requests open, or recreate the consumer with a higher `max_waiting`.",
    ),
    "Size Exceeds MaxBytes": (
        "CON-PUL-009",
        "Raise the request's `max_bytes`. The consumer cannot advance until a request has room for the next message.",
    ),
    "push based": ("CON-PUL-003", "Subscribe to the consumer's `deliver_subject`, or create a pull consumer."),
    "Pin-Id": ("CON-PRI-003", "Another client is pinned. Send the next request without an `id`."),
    "Bad Request": ("CON-PUL-003", "Correct the pull request."),
}


def advice_for_api_error(err_code: int) -> tuple[str, str]:
    """Return the rule and the advice for a JetStream error code."""
    return _API_ERRORS.get(err_code, ("ERR-GEN-003", "Change the request or the configuration that the error names."))


def advice_for_nak(config: ConsumerConfig) -> str:
    """Return the advice for naks that cause immediate redeliveries."""
    if config.max_deliver > 0:
        return "Send the nak with a delay, or terminate a message that cannot succeed."
    return "Send the nak with a delay, terminate a message that cannot succeed, or set `max_deliver`."


def fit_advice_to_consumer(advice: str, config: ConsumerConfig) -> str:
    """Return advice that names the setting in force. The first ``backoff`` value replaces ``ack_wait``."""
    return advice.replace("`ack_wait`", "the first `backoff` value") if config.backoff else advice


def advice_for_eviction(config: StreamConfig) -> str:
    """Return the advice for a stream that removes old messages to make room."""
    change = "Raise the limit, or set `discard` to `new` to reject new messages instead."
    if config.retention is Retention.LIMITS:
        change += (
            " Under `limits` retention, acks free no room, so the full stream would reject publishes until messages "
            "expire or are deleted. With `interest` or `workqueue` retention, acks remove messages."
        )
    return change


def advice_for_protocol_error(text: str) -> tuple[str, str]:
    """Return the rule and the advice for the text of an ``-ERR`` or for the reason why a connection closed."""
    return next((found for part, found in _PROTOCOL_ERRORS.items() if part in text), ("PRO-OPS-015", ""))


def advice_for_pull_status(status: str) -> tuple[str, str] | None:
    """Return the rule and the advice if ``status`` rejects a pull request, or None if the status is routine."""
    return next((found for part, found in _PULL_STATUSES.items() if part in status), None)
