"""How a stream stores a message that is copied from another stream (STR-MIR-004, STR-SRC-013).

The origin stream has already acknowledged a copied message, so the destination stream cannot report an error to the
publisher. The destination stream ignores, rather than rejects, headers for features that it has not enabled. If the
destination stream cannot store a copied message yet, the leader pauses copying and retries later.
"""

from refjs.core.errors import table
from refjs.core.errors.table import ApiError
from refjs.core.stream.counter_sources import build_sourced_increment
from refjs.core.stream.entries import Duplicate, Publish, PublishOutcome, Refused, Stored
from refjs.core.stream.publish_headers import Conditions, parse_publish_conditions
from refjs.core.stream.stream import Stream
from refjs.core.types.config import Discard
from refjs.core.types.units import Seq


def check_can_store_copy(stream: Stream, entry: Publish, *, mirrored: bool) -> ApiError | None:
    """Return the error that currently prevents the stream from storing a copied message, or None."""
    # A rollup message can be accepted even if a ``discard: new`` stream is full.
    full = stream.config.discard is Discard.NEW
    rollup = _allowed_rollup_scope(stream, _parse_publish_headers(entry)) if full else b""
    return _check_copied_message(stream, entry, rollup, mirrored=mirrored)


def copy(
    stream: Stream, entry: Publish, seq: Seq, *, wanted: bool, remembers_id: bool = False, checked: bool = False
) -> PublishOutcome:
    """Store a message that a mirror or source has copied from its origin stream.

    For a mirror, ``seq`` is the message's sequence in the origin stream. For a source, ``seq`` is 0, because the
    message gets a new sequence. A mirror never drops a duplicate. With ``remembers_id``, it still records the message's
    ID, which counts after the mirror is promoted (STR-MIR-007). If ``checked`` is true, the stream has accepted the
    message before, so neither its ID nor a limit can reject it.
    """
    conditions = _parse_publish_headers(entry)
    rollup, msg_id = _allowed_rollup_scope(stream, conditions), b"" if conditions is None else conditions.msg_id
    if not seq:
        stream.timestamp = max(stream.timestamp, entry.timestamp)
        stream.window.forget(entry.timestamp)
        known = stream.window.find(msg_id, entry.timestamp) if msg_id else 0
        if known and not checked:
            return Duplicate(known)
    error = _check_copied_message(stream, entry, rollup, mirrored=seq != 0) if wanted and not checked else None
    if error is not None:
        return Refused(error)
    if stream.config.allow_msg_counter and wanted:
        counted = build_sourced_increment(stream.last_message_on_subject(entry.subject), entry, stream.lost_totals)
        if isinstance(counted, ApiError):
            return Refused(counted)
        entry = counted
    if seq:
        stream.store.pass_over(seq)
    stream.last_msg_id = msg_id
    if remembers_id:
        stream.window.forget(entry.timestamp)
    if msg_id and (not seq or (remembers_id and not stream.window.find(msg_id, entry.timestamp))):
        stream.window.remember(msg_id, stream.store.last_seq + 1, entry.timestamp)
    if not wanted:
        stream.remove_ended_schedule(entry)
        return stream.skip(entry.subject, entry.timestamp, rollup)
    message = stream.store.append(entry.subject, entry.header_size, entry.body, entry.timestamp, entry.location)
    previous = message.older_seq
    stream.enforce_limits(message, rollup)
    stream.remove_ended_schedule(entry)
    return Stored(message, rollup, previous)


def _parse_publish_headers(entry: Publish) -> Conditions | None:
    return parse_publish_conditions(entry.body[: entry.header_size]) if entry.header_size else None


def _allowed_rollup_scope(stream: Stream, conditions: Conditions | None) -> bytes:
    """Return the message's rollup scope, or an empty string if it has none or the stream does not allow rollups."""
    config = stream.config
    if conditions is None or not config.allow_rollup_hdrs or config.deny_purge:
        return b""
    return conditions.rollup if conditions.rollup in (b"sub", b"all") else b""


def _check_copied_message(stream: Stream, entry: Publish, rollup: bytes, *, mirrored: bool) -> ApiError | None:
    config = stream.config
    if config.sealed:
        return table.STREAM_SEALED
    if 0 <= config.max_msg_size < len(entry.body):
        return table.STREAM_MESSAGE_EXCEEDS_MAXIMUM
    if config.allow_msg_counter and not mirrored:
        counted = build_sourced_increment(stream.last_message_on_subject(entry.subject), entry, stream.lost_totals)
        if isinstance(counted, ApiError):
            return counted
    refused = stream.check_room(entry, rolls_up=rollup != b"")
    return None if refused is None else refused.error
