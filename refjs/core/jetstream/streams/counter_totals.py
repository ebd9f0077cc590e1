"""Checks that a counter's latest total can be read, before an increment is added to it."""

from __future__ import annotations

from refjs.core.engine.engine import Engine
from refjs.core.errors import table
from refjs.core.errors.table import ApiError
from refjs.core.jetstream.consumers.consumer_host import StreamGroup
from refjs.core.replica.metadata_entries import AssignStream
from refjs.core.replica.replica import Replica
from refjs.core.storage.body_store import UnreadableMessage
from refjs.core.stream.stream import Stream
from refjs.core.types.log_line import Level
from refjs.core.types.message import LostMessage
from refjs.core.types.units import Subject


def check_total_readable(engine: Engine, stream: Stream, subject: Subject) -> ApiError | None:
    """Return the error for an increment whose total the disk fails to read, or None."""
    try:
        _find_lost_total(stream, subject)
    except UnreadableMessage as error:
        engine.hooks.await_message(error)
        return table.STREAM_STORE_FAILED.filled("the disk cannot read the counter")
    return None


def report_total_if_lost(group: StreamGroup, assignment: AssignStream, subject: Subject) -> bool:
    """Report a counter's latest total if it is damaged and no other replica can have it. Return whether it was."""
    loss = _find_lost_total(group.replica.stream, subject)
    if loss is None or len(assignment.replica_servers()) > 1:
        return False
    group.remove_unreadable_message(loss)
    return True


def keep_if_latest_total(engine: Engine, replica: Replica, assignment: AssignStream, loss: LostMessage) -> bool:
    """Return whether a damaged message stays in its stream, so that its counter cannot continue from an older total.

    A total that a consumer has yet to deliver is not kept, because it would block that consumer.
    """
    stream, seq = replica.stream, loss.seq
    message = stream.store.get(seq) if stream.config.allow_msg_counter else None
    latest = None if message is None else stream.last_message_on_subject(message.subject)
    if latest is None or latest.seq != seq:
        return False
    if any(each.next_seq <= seq or seq in each.pending for each in replica.consumers.values()):
        stream.lost = [each for each in stream.lost if each != seq]  # The removal lists it again.
        return False
    if seq not in stream.lost:
        stream.count_lost([seq])
    advice = f"the counter {latest.subject.decode(errors='replace')!r} refuses increments until you delete that message"
    engine.log_rate_limited(Level.ERROR, f"JetStream stream {assignment.log_label}: {loss}; {advice}")
    return True


def _find_lost_total(stream: Stream, subject: Subject) -> LostMessage | None:
    total = stream.last_message_on_subject(subject)
    return None if total is None else total.find_loss()
