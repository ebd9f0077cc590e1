"""Builds the ``nats`` command that removes a cause. A suggested value is usually twice the current one."""

import shlex
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import replace
from typing import Final, NamedTuple

from refjs.core.types.config import Retention, StreamConfig, StreamSource
from refjs.core.types.time_text import format_duration
from refjs.core.types.units import SECOND, Nanos
from refjs.explain_rules.facts import ConsumerFacts, Facts, StreamFacts, UnseenError
from refjs.explain_rules.phrases import backtick
from refjs.explain_rules.record import Decision
from refjs.support.wording import escape_non_printable

_HISTORY_MAX: Final = 64
"""Client libraries refuse a bucket with a longer history."""
_STORES: Final = ("KV_", "OBJ_")
_RESET_LEVEL: Final = 4
"""The API level from which a server can reset a consumer."""
_DELIVERIES: Final = 10
"""The suggested ``max_deliver`` for a consumer that has none."""
_SUBJECTS_MAX: Final = 5
_LATE_ACKS: Final = ("late_ack", "batch_too_large", "short_backoff", "redelivered")
_NO_CLIENT: Final = ("no_pull_request", "no_subscriber", "held_by_consumer")
_GIVES_UP_ORDER: Final = (
    "This gives up ordering: with more than one unacknowledged message, a later one can be processed first."
)


class Fix(NamedTuple):
    """Commands, one per line, and what is lost by running them."""

    command: str = ""
    caution: str = ""


def address_commands(commands: str, start: str) -> str:
    """Return one line for a shell, in which each command begins with ``start`` instead of ``nats``."""
    return start and " && ".join(start + each.removeprefix("nats") for each in commands.split("\n") if each)


def _chain(*commands: str) -> str:
    return "\n".join(commands) if all(commands) else ""


def format_command(action: str, names: list[str], *flags: str) -> str:
    """Return a ``nats`` command for a POSIX shell, or an empty string if a name cannot be shown as it is."""
    words = [*flags, "--", *names] if any(each.startswith("-") for each in names) else [*names, *flags]
    # The ``nats`` command reads further arguments from a file if an argument starts with "@".
    is_safe = all(escape_non_printable(each) == each and not each.startswith("@") for each in words)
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


def find_stream_fix(cause: str, stream: StreamFacts) -> Fix:
    """Return the fix for a cause that lies in a stream's settings."""
    config = stream.config
    if cause == "delete_markers" and config.name.startswith("KV_"):
        caution = "This removes messages: the delete markers, and the history of the deleted keys."
        return Fix(format_command("kv compact", [config.name[3:]]), caution)
    if cause == "unclaimed" and (message := stream.get_message(stream.contents.first_seq)):
        subject = message.subject.decode(errors="replace")
        names = [config.name, f"unclaimed-{message.seq}"]
        command = format_command("consumer add", names, "--pull", "--deliver=all", f"--filter={subject}", "--defaults")
        return Fix(command, "The new consumer still needs a client.")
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
    return Fix(stream_edit_command(stream, flag) if flag else "")


def free_space_command(streams: Iterable[StreamFacts], size: int) -> Fix:
    """Return the purge that frees ``size`` bytes in the largest log. A queue or a store would lose current data."""
    logs = [
        each
        for each in streams
        if each.config.retention is Retention.LIMITS
        and not (each.config.name.startswith(_STORES) or each.config.deny_purge or each.config.sealed)
    ]
    largest = max(logs, key=lambda each: each.contents.size, default=None)
    if largest is None or largest.contents.size <= max(size, 0):
        return Fix()
    contents = largest.contents
    if not (keep := contents.messages * (contents.size - size) // contents.size):
        return Fix()
    caution = (
        f"This removes the oldest {contents.messages - keep:,} messages of {backtick(largest.config.name)} for good."
    )
    return Fix(format_command("stream purge", [largest.config.name], f"--keep={keep}"), caution)


def recreate_stream_command(config: StreamConfig) -> str:
    """Return the command that creates a lost stream again, with file storage."""
    if not config.subjects or config.sources or config.name.startswith(_STORES):
        return ""
    flags = [f"--subjects={each}" for each in config.subjects]
    flags += [
        f"--retention={config.retention.value.removesuffix('queue')}",
        f"--replicas={max(config.num_replicas, 1)}",
    ]
    limits = {"max-msgs": config.max_msgs, "max-bytes": config.max_bytes}
    limits |= {"max-msgs-per-subject": config.max_msgs_per_subject}
    flags += [f"--{name}={value}" for name, value in limits.items() if value > 0]
    flags += [f"--max-age={format_duration(config.max_age)}"] if config.max_age else []
    flags += [f"--discard={config.discard.value}", "--storage=file", "--defaults"]
    return format_command("stream add", [config.name], *flags)


def recreate_consumer_command(stream: StreamFacts, consumer: ConsumerFacts) -> str:
    """Return the command that creates a lost consumer again, after its ack floor."""
    config = consumer.config
    flags = [f"--target={config.deliver_subject}" if config.deliver_subject else "--pull"]
    flags += [f"--deliver-group={config.deliver_group}"] if config.deliver_group else []
    flags += [f"--filter={each.decode()}" for each in consumer.filters]
    is_kept = stream.config.retention is not Retention.WORK_QUEUE and consumer.ack_floor <= stream.contents.last_seq
    flags += [f"--deliver={consumer.ack_floor + 1 if is_kept else 'all'}", f"--ack={config.ack_policy.value}"]
    flags += [f"--wait={format_duration(consumer.ack_wait)}"] if consumer.ack_wait else []
    return format_command("consumer add", [stream.config.name, consumer.name], *flags, "--defaults")


def replace_consumer(stream: StreamFacts, wanted: ConsumerFacts) -> Fix:
    """Return the commands that give a durable consumer a setting which cannot be edited."""
    # Without the consumer, an interest stream would remove its messages.
    if not wanted.config.durable_name or stream.config.retention is Retention.INTEREST:
        return Fix()
    removal = format_command("consumer rm", [stream.config.name, wanted.name])
    command = _chain(removal, recreate_consumer_command(stream, wanted))
    return Fix(command, command and "The settings that the second command does not name get their defaults.")


def create_origin(facts: Facts, stream: StreamFacts, source: StreamSource, domain: str) -> Fix:
    """Return the command that creates the missing origin of a mirror or a source, in its domain if it has one."""
    if (
        source.name.startswith(_STORES)
        or source.consumer
        or (domain and " --js-" in facts.format_command_start(stream.account))
    ):
        return Fix()
    subjects = [each.src for each in source.subject_transforms] or [source.filter_subject]
    if not all(subjects):
        subjects = [source.name]
        with suppress(UnseenError):
            is_plain = len(stream.origins) == 1 and not (stream.config.subjects or stream.config.subject_transform)
            copied = list(stream.message_counts_by_subject()) if is_plain and not source.subject_transforms else []
            subjects = (
                [each.decode(errors="replace") for each in copied] if 0 < len(copied) <= _SUBJECTS_MAX else subjects
            )
    flags = [f"--subjects={each}" for each in subjects] + ([f"--js-domain={domain}"] if domain else [])
    if stream.config.mirror and stream.contents.last_seq:  # A mirror ignores the sequences that it already has.
        flags.append(f"--first-sequence={stream.contents.last_seq + 1}")
    caution = "The new stream is empty, its subjects are a guess, and its other settings are the defaults."
    command = format_command("stream add", [source.name], *flags, "--defaults")
    return Fix(command, command and caution)


def _edit_consumer(stream: StreamFacts, consumer: ConsumerFacts, *flags: str) -> str:
    # The ``nats`` command edits only durable consumers.
    is_possible = consumer.config.durable_name and all(flags)
    return format_command("consumer edit", [stream.config.name, consumer.name], *flags) if is_possible else ""


def limit_delivery(facts: Facts, stream: StreamFacts, consumer: ConsumerFacts, limit: int) -> Fix:
    """Return the commands after which clients hold at most ``limit`` messages. The limit spares redeliveries."""
    command = _edit_consumer(stream, consumer, f"--max-pending={limit}")
    if not command or facts.api_level < _RESET_LEVEL:
        return Fix(command)
    reset = format_command("consumer reset", [stream.config.name, consumer.name])
    return Fix(_chain(command, reset), "The reset repeats all messages above the ack floor, even acknowledged ones.")


def _raise_ack_wait(stream: StreamFacts, consumer: ConsumerFacts) -> str:
    wait, backoff = max(2 * consumer.ack_wait, 30 * SECOND), consumer.config.backoff
    if not backoff:
        return _edit_consumer(stream, consumer, f"--wait={format_duration(wait)}")
    steps = {"steps": len(backoff), "min": format_duration(wait), "max": format_duration(max(2 * wait, *backoff))}
    flags = [f"--backoff-{name}={value}" for name, value in steps.items()]
    return _edit_consumer(stream, consumer, "--backoff=linear", *flags)


def _remove_unused_consumer(facts: Facts, stream: StreamFacts, consumer: ConsumerFacts) -> Fix:
    """Return the deletion of a consumer, unless something shows that an application needs it."""
    config = consumer.config
    may_reject_pulls = config.max_batch or config.max_expires or config.max_bytes
    has_client = config.deliver_subject and facts.find_subscriptions(stream.account, config.deliver_subject.encode())
    if stream.config.retention is Retention.WORK_QUEUE or consumer.has_reader or may_reject_pulls or has_client:
        return Fix()
    caution = "Run this only if no application needs the consumer. It loses its position"
    if stream.config.retention is Retention.INTEREST:
        caution += ", and the stream removes the messages that only it still awaits"
    return Fix(format_command("consumer rm", [stream.config.name, consumer.name]), f"{caution}.")


def _deliver_exhausted_again(facts: Facts, stream: StreamFacts, consumer: ConsumerFacts) -> Fix:
    """Raise ``max_deliver``. That alone does not bring back a message that has reached the old limit."""
    command = _edit_consumer(stream, consumer, _format_doubled_limit("--max-deliver", consumer.config.max_deliver))
    names, only_later = [stream.config.name, consumer.name], "The messages that were given up are not delivered again."
    if facts.api_level < _RESET_LEVEL:
        return Fix(command, only_later)
    if stream.config.retention is Retention.WORK_QUEUE:
        reset = format_command("consumer reset", names, f"--sequence={max(stream.contents.first_seq, 1)}")
        return Fix(_chain(command, reset), "The reset also repeats the messages that workers hold now.")
    caution = f"The reset repeats the messages above the ack floor ({consumer.ack_floor}), and forgets those below it."
    return Fix(_chain(command, format_command("consumer reset", names)), caution)


def find_consumer_fix(facts: Facts, finding: Decision, stream: StreamFacts, consumer: ConsumerFacts) -> Fix:
    """Return the fix for a cause that lies in a consumer."""
    cause, config, names = finding.cause, consumer.config, [stream.config.name, consumer.name]
    if cause == "paused":
        return Fix(format_command("consumer resume", names))
    if cause == "pinned":
        caution = "This can give up ordering: another client takes over while the pinned one may still hold messages."
        return Fix(format_command("consumer unpin", [*names, *config.priority_groups[:1]]), caution)
    if cause == "started_later":
        flags = ["--pull", "--deliver=all", *(f"--filter={each.decode()}" for each in consumer.filters), "--defaults"]
        caution = "The new consumer also delivers the messages that the application has already processed."
        return Fix(format_command("consumer add", [names[0], f"{names[1]}-all"], *flags), caution)
    if cause in _NO_CLIENT and finding.severity:
        return _remove_unused_consumer(facts, stream, consumer)
    if cause == "ahead_of_stream":
        return replace_consumer(stream, replace(consumer, ack_floor=0))
    if cause == "max_deliver":
        return _deliver_exhausted_again(facts, stream, consumer)
    # A test server's own record of a redelivery says nothing about the handler's speed.
    is_late = cause in _LATE_ACKS and (cause != "redelivered" or finding.is_inferred)
    if is_late or (cause == "short_duration" and finding.rule == "CON-ACK-010"):
        return Fix(_raise_ack_wait(stream, consumer))
    return _find_consumer_edit(finding, stream, consumer)


def _find_consumer_edit(finding: Decision, stream: StreamFacts, consumer: ConsumerFacts) -> Fix:
    cause, config = finding.cause, consumer.config
    flags, caution = [""], ""
    if cause == "max_ack_pending":
        flags = [f"--max-pending={2 * max(config.max_ack_pending, consumer.num_ack_pending)}"]
        caution = _GIVES_UP_ORDER if config.max_ack_pending == 1 else ""
    elif cause in ("never_acked", "acks_stopped") and 0 < config.max_ack_pending <= consumer.num_ack_pending:
        flags = [f"--max-pending={2 * (consumer.num_ack_pending + consumer.num_pending)}"]
        caution = "This only lets the waiting messages pass. All of them keep coming again until the client sends acks."
        caution += f" {_GIVES_UP_ORDER}" if config.max_ack_pending == 1 else ""
    elif cause in ("nak", "nak_ignores_backoff") and finding.severity and config.max_deliver <= 0:
        flags = [f"--max-deliver={max(_DELIVERIES, len(config.backoff) + 1)}"]
        caution = "The consumer then gives up a message that keeps failing, and no client processes it."
    elif cause == "filter_outside_stream" and (
        stream.config.retention is not Retention.WORK_QUEUE or len(stream.consumers) == 1
    ):
        flags = [f"--filter={each}" for each in stream.config.subjects] or flags
        caution = "The consumer then delivers all subjects of the stream. Narrow the filter if it needs only some."
    elif cause == "headers_only":
        flags = ["--no-headers-only"]
    elif cause in ("expires_when_idle", "short_duration"):
        flags = [f"--inactive-threshold={format_duration(max(2 * config.inactive_threshold, 3600 * SECOND))}"]
    return Fix(_edit_consumer(stream, consumer, *flags), caution)
