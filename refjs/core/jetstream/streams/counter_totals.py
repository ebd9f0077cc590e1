"""Checks that a counter's latest total can be read, before an increment is added to it."""

from refjs.core.engine.engine import Engine
from refjs.core.errors import table
from refjs.core.errors.table import ApiError
from refjs.core.jetstream.consumers.consumer_host import StreamGroup
from refjs.core.replica.metadata_entries import AssignStream
from refjs.core.storage.body_store import UnreadableMessage
from refjs.core.stream.lost_totals import describe_lost_total
from refjs.core.stream.stream import Stream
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


def remove_total_if_lost(group: StreamGroup, assignment: AssignStream, subject: Subject) -> ApiError | None:
    """Remove a counter's latest total if it is damaged and has no replica, and return the error for the increment."""
    loss = _find_lost_total(group.replica.stream, subject)
    if loss is None or len(assignment.replica_servers()) > 1:
        return None
    group.remove_unreadable_message(loss)
    return describe_lost_total(loss.seq, subject)


def _find_lost_total(stream: Stream, subject: Subject) -> LostMessage | None:
    total = stream.last_message_on_subject(subject)
    return None if total is None else total.find_loss()
