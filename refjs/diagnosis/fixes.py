"""Builds the ``nats`` command that removes a cause. A suggested value is usually twice the current one."""

from __future__ import annotations

import shlex
from typing import Final

from refjs.core.types.time_text import format_duration
from refjs.core.types.units import SECOND, Nanos
from refjs.diagnosis.facts import ConsumerFacts, StreamFacts

_HISTORY_MAX: Final = 64
"""Client libraries refuse a bucket with a longer history."""


def format_command(action: str, names: list[str], *flags: str) -> str:
    """Return a ``nats`` command for a POSIX shell, or an empty string if a name cannot be shown as it is."""
    words = [*flags, "--", *names] if any(each.startswith("-") for each in names) else [*names, *flags]
    # The ``nats`` command reads further arguments from a file if an argument starts with "@".
    is_safe = all(each.isprintable() and not each.startswith("@") for each in words)
    return f"nats {action} {shlex.join(words)}" if is_safe else ""


def stream_edit_command(stream: StreamFacts, flag: str) -> str:
    """Return the command that changes one setting of a stream."""
    return format_command("stream edit", [stream.config.name], flag)


def duplicate_window_command(stream: StreamFacts, span: Nanos) -> str:
    """Return the command that makes the duplicate window longer than ``span``, unless ``max_age`` limits the window."""
    step = max(stream.config.duplicate_window, SECOND)
    window = max(span // step + 1, 2) * step
    return "" if stream.config.max_age else stream_edit_command(stream, f"--dupe-window={format_duration(window)}")


def _format_doubled_limit(flag: str, limit: int) -> str:
    """Return the flag that doubles a limit, or an empty string if the limit is not set."""
    return f"{flag}={2 * limit}" if limit > 0 else ""


def stream_fix_command(cause: str, stream: StreamFacts) -> str:
    """Return the command for a cause that lies in a stream's settings, or an empty string."""
    config = stream.config
    if cause == "delete_markers":
        return format_command("kv compact", [config.name[3:]]) if config.name.startswith("KV_") else ""
    per_subject = _format_doubled_limit("--max-msgs-per-subject", config.max_msgs_per_subject)
    if config.name.startswith("KV_") and 2 * config.max_msgs_per_subject > _HISTORY_MAX:
        per_subject = f"--max-msgs-per-subject={_HISTORY_MAX}" if config.max_msgs_per_subject < _HISTORY_MAX else ""
    max_age = format_duration(max(2 * config.max_age, 3600 * SECOND))
    flag = {
        "removed_by_max_age": f"--max-age={max_age}" if config.max_age > 0 else "",
        "removed_by_max_msgs": _format_doubled_limit("--max-msgs", config.max_msgs),
        "removed_by_max_bytes": _format_doubled_limit("--max-bytes", config.max_bytes),
        "removed_by_max_msgs_per_subject": per_subject,
        "subject_full": per_subject,
        "message_size_limit": f"--max-msg-size={2 * config.max_msg_size}",
        "no_interest": "--retention=limits",
        "removed_by_lost_interest": "--retention=limits",
        "no_ack": "--ack",
    }.get(cause)
    return stream_edit_command(stream, flag) if flag else ""


def consumer_fix_command(cause: str, stream: StreamFacts, consumer: ConsumerFacts) -> str:
    """Return the command for a cause that lies in a consumer's settings, or an empty string."""
    config, names = consumer.config, [stream.config.name, consumer.name]
    if cause == "paused":
        return format_command("consumer resume", names)
    if cause == "pinned":
        return format_command("consumer unpin", [*names, *config.priority_groups[:1]])
    if cause == "started_later":
        flags = [f"--filter={each.decode()}" for each in consumer.filters]
        return format_command(
            "consumer add", [names[0], f"{names[1]}-all"], "--pull", "--deliver=all", *flags, "--defaults"
        )
    wait = "" if config.backoff else f"--wait={format_duration(max(2 * consumer.ack_wait, 30 * SECOND))}"
    threshold = format_duration(max(2 * config.inactive_threshold, 3600 * SECOND))
    flag = {
        "max_ack_pending": f"--max-pending={2 * config.max_ack_pending}",
        "max_deliver": _format_doubled_limit("--max-deliver", config.max_deliver),
        "late_ack": wait,
        "batch_too_large": wait,
        "short_duration": wait if 0 < consumer.ack_wait < SECOND else "",
        "headers_only": "--no-headers-only",
        "expires_when_idle": f"--inactive-threshold={threshold}",
    }.get(cause)
    # The ``nats`` command edits only durable consumers.
    return format_command("consumer edit", names, flag) if flag and config.durable_name else ""


def describe_command_risk(cause: str, consumer: ConsumerFacts | None) -> str:
    """Return a warning if the command for a cause can remove messages or give up their order."""
    if cause == "max_ack_pending" and consumer is not None and consumer.config.max_ack_pending == 1:
        return "This gives up ordering: with more than one unacknowledged message, a later one can be processed first."
    return {
        "delete_markers": "This removes messages: the delete markers, and the history of the deleted keys.",
        "pinned": "This can give up ordering: another client takes over while the pinned one may still hold messages.",
        "started_later": "The new consumer also delivers the messages that the application has already processed.",
    }.get(cause, "")
