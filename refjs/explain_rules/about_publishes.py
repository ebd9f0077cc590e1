"""The rules for the states and settings of a stream that make a publish fail."""

from refjs.core.types.config import Discard
from refjs.core.wire import headers
from refjs.explain_rules.about_removals import find_reached_limit, is_delete_marker
from refjs.explain_rules.advice import SUBJECT_SEQUENCE
from refjs.explain_rules.facts import Facts, StreamFacts
from refjs.explain_rules.fixes import stream_edit_command
from refjs.explain_rules.phrases import backtick, describe_duration, join_first_few
from refjs.explain_rules.record import Decision
from refjs.support.wording import format_count


def explain_full_stream(stream: StreamFacts) -> list[Decision]:
    """Return the limit at which a stream rejects new messages, if it is reached."""
    config, limit = stream.config, find_reached_limit(stream)
    if limit is None or config.discard is not Discard.NEW or config.sealed:
        return []
    said = (
        f"Stream {backtick(config.name)} rejects new messages: `{limit[0]}` ({limit[1]:,}) is reached, "
        "and `discard` is `new`."
    )
    found = Decision("stream_full", said, "STR-LIM-004", "Raise the limit, remove messages, or set `discard` to `old`.")
    found.evidence = f"It holds {format_count(stream.contents.messages, 'message')} in {stream.contents.size:,} bytes."
    found.is_inferred = limit[0] == "max_bytes"  # A small message may still fit.
    found.command = stream_edit_command(stream, f"--{limit[0].replace('_', '-')}={2 * limit[1]}")
    return [found]


def explain_denied_publish(facts: Facts, subject: bytes) -> list[Decision]:
    """Return the finding that the login of the examination may not publish on ``subject``."""
    if not subject or facts.may_publish(subject):
        return []
    said = (
        f"An application that uses this login may not publish to {backtick(subject)}, so the server drops the message."
    )
    change = "Allow the subject in the user's publish permissions. If the application has another login, ask with that."
    seen = "The server reports the permissions of this login, and they exclude the subject."
    return [Decision("permission_denied", said, "PRO-PRM-002", change).mark_as_inferred(seen)]


def explain_rejecting_settings(stream: StreamFacts, max_payload: int) -> list[Decision]:
    """Return the settings under which a publisher gets an error or no response."""
    config, name, found = stream.config, backtick(stream.config.name), []
    if config.sealed:
        said = f"Stream {name} is sealed, so it rejects every publish."
        found.append(
            Decision("sealed", said, "STR-PUB-007", "A sealed stream can never change. Publish to another stream.")
        )
    if config.no_ack:
        said = (
            f"Stream {name} has `no_ack`, so it stores a message without sending a publish ack, "
            "and the publisher times out."
        )
        found.append(Decision("no_ack", said, "STR-PUB-001", "Turn `no_ack` off, or publish without waiting."))
    if stream.origins and not config.subjects:
        origins = join_first_few(backtick(each.source.name) for each in stream.origins)
        said = f"Stream {name} has no subjects and accepts no publishes. It only copies from {origins}."
        found.append(Decision("read_only_mirror", said, "STR-PUB-001", "Publish to the origin."))
    if config.max_msg_size > max_payload > 0:
        said = (
            f"The server's `max_payload` ({max_payload:,} bytes) limits every message, although stream {name} has a "
            "larger `max_msg_size`. Most client libraries refuse a larger message without sending it."
        )
        found.append(Decision("payload_limit", said, "PRO-OPS-013", "Raise `max_payload`, or use an object store."))
    elif config.max_msg_size > 0:
        said = (
            f"Stream {name} rejects a message that exceeds its `max_msg_size` ({config.max_msg_size:,} bytes with "
            "headers)."
        )
        found.append(Decision("message_size_limit", said, "STR-PUB-007", "Send a smaller message, or raise the limit."))
    return found


def explain_stored_msg_conflicts(stream: StreamFacts) -> list[Decision]:
    """Return the ways in which stored messages prevent new ones."""
    config, name, found = stream.config, backtick(stream.config.name), []
    limit = config.max_msgs_per_subject
    if config.discard_new_per_subject and (
        full := [each for each, count in stream.message_counts_by_subject().items() if count >= limit]
    ):
        said = (
            f"Stream {name} rejects messages on {join_first_few(map(backtick, full))}: "
            f"`max_msgs_per_subject` ({limit:,}) is "
            "reached, and `discard_new_per_subject` is set."
        )
        found.append(
            Decision("subject_full", said, "STR-LIM-004", "Remove the subject's messages, or raise the limit.")
        )
    if ids := [msg_id for each in stream.newest_messages if (msg_id := headers.get(each.headers, b"Nats-Msg-Id"))]:
        said = (
            f"Stream {name} drops a publish that reuses a `Nats-Msg-Id` within "
            f"{describe_duration(config.duplicate_window)}, even if its subject or payload differs."
        )
        seen = f"Publishers set IDs, such as {backtick(ids[-1])}."
        found.append(
            Decision("deduplicates", said, "STR-DUP-001", "Give each distinct message its own ID.").mark_as_inferred(
                seen
            )
        )
    return found


def explain_key_state(stream: StreamFacts, subject: bytes) -> list[Decision]:
    """Return the state of a key, or of a subject whose publishers expect a sequence."""
    last = stream.find_last_on_subject(subject)
    if last is None or not (subject.startswith(b"$KV.") or b"Nats-Expected-Last" in last.headers):
        return []
    said = (
        f"The last sequence on {backtick(subject)} is {last.seq}. "
        "A create, or an update that expects another sequence, "
        "is rejected."
    )
    change = "Read the current revision, and retry."
    if not subject.startswith(b"$KV.") and headers.has_header(last.headers, b"Nats-Expected-Last-Subject-Sequence"):
        change = f"Expect sequence {last.seq}. {SUBJECT_SEQUENCE}"
    found = [Decision("key_exists", said, "STR-EXP-003", change, last.at)]
    if is_delete_marker(last):
        said = f"A client deleted the key {backtick(subject)}. The stream keeps a delete marker as message {last.seq}."
        found.append(
            Decision(
                "key_deleted",
                said,
                "STR-LIM-003",
                "Put the key again, or compact the bucket to remove the marker.",
                last.at,
            )
        )
    return found
