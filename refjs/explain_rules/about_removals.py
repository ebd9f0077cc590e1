"""The rules for why a stream has removed a message, and why it keeps one."""

from refjs.core.types.config import Discard, Retention
from refjs.core.types.units import Seq
from refjs.core.wire import headers
from refjs.explain_rules.about_blockers import PATIENCE
from refjs.explain_rules.advice import advice_for_eviction
from refjs.explain_rules.causes import Severity
from refjs.explain_rules.facts import Facts, MessageFacts, StreamFacts
from refjs.explain_rules.phrases import backtick, describe_duration, join_first_few
from refjs.explain_rules.record import Decision
from refjs.support.wording import format_count


def find_reached_limit(stream: StreamFacts) -> tuple[str, int] | None:
    """Return the name and the value of the limit that leaves no room for another message of the average size."""
    config, contents = stream.config, stream.contents
    if 0 < config.max_msgs <= contents.messages:
        return "max_msgs", config.max_msgs
    if contents.messages and 0 < config.max_bytes <= contents.size + contents.size // contents.messages:
        return "max_bytes", config.max_bytes
    return None


def infer_removal_reason(facts: Facts, stream: StreamFacts, seq: Seq = 0) -> list[Decision]:
    """Return the likely reason why the message at ``seq``, or any message, is gone, judging by the stream's state."""
    config, contents = stream.config, stream.contents
    total = contents.last_seq - max(config.first_seq - 1, 0)
    if contents.messages >= total:
        return []
    is_oldest = seq < contents.first_seq if seq else contents.first_seq > max(config.first_seq, 1)
    cause, why, rule, change = _infer_removal_by_limit(facts, stream, is_oldest=is_oldest) or _infer_non_limit_removal(
        stream, total, is_oldest=is_oldest
    )
    said = f"Stream {backtick(config.name)} removed {f'message {seq}' if seq else 'messages'} {why}."
    seen = f"It holds {contents.messages:,} of the {format_count(total, 'message')} that it has accepted."
    return [Decision(cause, said, rule, change).mark_as_inferred(seen)]


def _infer_removal_by_limit(facts: Facts, stream: StreamFacts, *, is_oldest: bool) -> tuple[str, str, str, str] | None:
    config = stream.config
    if is_oldest and config.discard is Discard.OLD and (limit := find_reached_limit(stream)):
        rule = "STR-LIM-001" if limit[0] == "max_msgs" else "STR-LIM-002"
        why = f"to make room, because `{limit[0]}` ({limit[1]:,}) is reached"
        return f"removed_by_{limit[0]}", why, rule, advice_for_eviction(config)
    if is_oldest and 0 < config.max_age <= facts.now() - stream.created:
        why = f"by `max_age` ({describe_duration(config.max_age)}), which applies even to unacknowledged messages"
        if config.name.startswith("KV_") and not config.subject_delete_marker_ttl:
            why += ". Watchers get no update, because the bucket has no `subject_delete_marker_ttl`"
        return "removed_by_max_age", why, "STR-LIM-010", "Raise `max_age`, or set it to 0."
    if config.allow_rollup_hdrs and any(
        headers.has_header(each.headers, b"Nats-Rollup") for each in stream.newest_messages
    ):
        return (
            "removed_by_rollup",
            "for a message with a `Nats-Rollup` header",
            "STR-ROL-001",
            "Publish without that header.",
        )
    if config.max_msgs_per_subject > 0 and config.max_msgs_per_subject in stream.message_counts_by_subject().values():
        why = (
            f"by `max_msgs_per_subject` ({config.max_msgs_per_subject:,}), "
            "which keeps only the newest ones of a subject"
        )
        return (
            "removed_by_max_msgs_per_subject",
            why,
            "STR-LIM-003",
            "Raise the limit. In a key-value bucket it is the history.",
        )
    return None


def _infer_non_limit_removal(stream: StreamFacts, total: int, *, is_oldest: bool) -> tuple[str, str, str, str]:
    config = stream.config
    if (
        config.retention is Retention.INTEREST
        and sum(each.deliveries for each in stream.consumers.values()) < total - stream.contents.messages
    ):
        why = (
            "because it has `interest` retention, "
            "and no matching consumer existed at the publish or remained afterwards"
        )
        return (
            "no_interest",
            why,
            "STR-RET-005",
            "Create a durable consumer before publishing, or use `limits` retention.",
        )
    if config.retention is not Retention.LIMITS:
        why = f"after an ack or a termination, because it has `{config.retention.value}` retention"
        return "removed_by_consumed", why, "STR-RET-001", "Use `limits` retention to keep messages."
    if config.allow_msg_ttl:
        return "removed_by_ttl", "by the `Nats-TTL` header", "STR-TTL-001", "Publish with a longer TTL."
    if config.mirror is not None:
        return (
            "origin_partial",
            "or never copied them, because a mirror keeps its origin's sequences",
            "STR-MIR-006",
            "Explain the origin.",
        )
    why = "on request, because no current limit explains the removal"
    if is_oldest:
        return "removed_by_purge", why, "STR-PRG-001", "Find the client that purges the stream, or set `deny_purge`."
    return "removed_by_request", why, "STR-MDEL-001", "Set `deny_delete` to forbid such requests."


def explain_retention(stream: StreamFacts, holds: str) -> Decision:
    """Return how long a stream keeps messages. ``holds`` is the predicate of the first sentence."""
    config = stream.config
    said = f"Stream {backtick(config.name)} {holds}. "
    if config.retention is not Retention.LIMITS:
        is_queue = config.retention is Retention.WORK_QUEUE
        said += f"It keeps a message until {'a consumer' if is_queue else 'every interested consumer'} acknowledges it."
        return Decision("retained", said, "STR-RET-001" if is_queue else "STR-RET-005", "Acknowledge the message.")
    said += "With `limits` retention, an ack removes nothing. "
    limits = [f"`max_age` ({describe_duration(config.max_age)})"] if config.max_age else []
    sizes = {
        "max_msgs": config.max_msgs,
        "max_bytes": config.max_bytes,
        "max_msgs_per_subject": config.max_msgs_per_subject,
    }
    limits += [f"`{name}` ({value:,})" for name, value in sizes.items() if value > 0]
    said += f"Messages stay until {' or '.join(limits)} is reached." if limits else "The stream has no limit."
    return Decision("retained", said, "STR-LIM-001", "Set a limit, or use `workqueue` or `interest` retention.")


def explain_retaining_consumers(facts: Facts, stream: StreamFacts, seq: Seq = 0) -> list[Decision]:
    """Return which consumers make a work queue or an interest stream keep the message at ``seq``, or its oldest one."""
    config, name = stream.config, backtick(stream.config.name)
    if config.retention is Retention.LIMITS or not stream.contents.messages:
        return []
    if (message := stream.get_message(seq or stream.contents.first_seq)) is None:
        return []
    age = facts.now() - message.at
    seen = f"The message was stored {describe_duration(age)} ago."
    wanting = [each for each in stream.consumers.values() if each.filter_matches_subject(message.subject)]
    if not wanting:
        said = (
            f"Stream {name} keeps message {message.seq}, "
            f"because no consumer matches {backtick(message.subject)} and can acknowledge it."
        )
        change, level = (
            "Create a consumer for that subject, or purge the subject.",
            None if age > PATIENCE else Severity.NOTE,
        )
        return [Decision("unclaimed", said, "STR-RET-001", change, evidence=seen, level=level)]
    holders = [each for each in wanting if each.ack_floor < message.seq and (each.num_pending or each.num_ack_pending)]
    if not holders:
        return []
    slowest = max(holders, key=lambda each: each.idle_for)
    state = "has delivered it but received no ack" if slowest.position >= message.seq else "has not delivered it"
    said = (
        f"Stream {name} has `{config.retention.value}` retention and keeps message {message.seq}, "
        f"because consumer {backtick(slowest.name)} {state}."
    )
    if finished := len(wanting) - len(holders):
        said += f" The acks for {format_count(finished, 'other consumer')} are not enough."
    is_abandoned = finished and not slowest.has_reader and min(age, slowest.idle_for) > max(PATIENCE, slowest.ack_wait)
    change = "Acknowledge the message through that consumer, or delete the consumer if no application needs it."
    found = Decision("held_by_consumer", said, "STR-RET-005", change, consumer=slowest.name, evidence=seen)
    if config.retention is Retention.INTEREST:
        found.caution = "Deleting the consumer removes the messages that only it still awaits."
    found.level = None if is_abandoned else Severity.NOTE
    return [found]


def is_delete_marker(message: MessageFacts) -> bool:
    """Return whether a message marks a key as deleted or purged."""
    return headers.get(message.headers, b"KV-Operation") in (b"DEL", b"PURGE")


def explain_kept_messages(facts: Facts, stream: StreamFacts) -> list[Decision]:
    """Return why a stream with ``limits`` retention keeps messages that a user expects to be gone."""
    config, name = stream.config, backtick(stream.config.name)
    if config.retention is not Retention.LIMITS or not stream.contents.messages:
        return []
    kept = explain_retention(stream, f"holds {format_count(stream.contents.messages, 'message')}")
    kept.cause = "kept_by_limits"
    kept.evidence = f"The oldest message was stored {describe_duration(facts.now() - stream.contents.first_at)} ago."
    if not stream.origins:
        return [kept]
    origins = join_first_few(backtick(each.source.name) for each in stream.origins)
    said = (
        f"Stream {name} keeps its own copies. An ack, a deletion, a purge or a limit in {origins} does not remove them."
    )
    return [Decision("kept_by_copy", said, "STR-MIR-006", "Set limits on this stream, or purge it too."), kept]


def explain_non_expiring_messages(stream: StreamFacts) -> list[Decision]:
    """Return the newest messages that stay because they are delete markers or have no TTL."""
    name, found = backtick(stream.config.name), []
    if markers := [each.seq for each in stream.newest_messages if is_delete_marker(each)]:
        said = (
            "Deleting or purging a key adds a marker, "
            f"which stream {name} keeps as a message ({join_first_few(markers)})."
        )
        found.append(Decision("delete_markers", said, "STR-LIM-003", "Compact the bucket, or give it a TTL."))
    lasting = [each.seq for each in stream.newest_messages if not headers.has_header(each.headers, b"Nats-TTL")]
    if stream.config.allow_msg_ttl and not stream.config.max_age and lasting and not markers:
        said = (
            f"Stream {name} holds messages without a `Nats-TTL` header ({join_first_few(lasting)}), "
            "which never expire. "
            "A message does not inherit the TTL of an earlier message on its subject."
        )
        found.append(Decision("no_ttl", said, "STR-TTL-001", "Send the header with every update."))
    return found
