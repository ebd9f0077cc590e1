"""Finds the position of each message body in an encoded Raft log entry (``storage.log_segments``).

The positions are computed from the sizes of the fields, so they must follow the encodings in ``replica.entries``,
``stream.entries`` and ``stream.copied``.
"""

from typing import Final

from refjs.core.replica.entries import GroupEntry, PublishBatch, Publishes, RestorePart
from refjs.core.storage.codec import encode_varint, zigzag_encode
from refjs.core.storage.log_segments import ENTRY_MAX, IN_ENTRY
from refjs.core.stream.copied import Copied
from refjs.core.stream.entries import Publish
from refjs.core.types.internal_sizes import Sizes

_TAG: Final = 1
"""The size of the number that identifies the kind of an entry."""
_ROW_MAX: Final = ENTRY_MAX - 64
"""The space for the messages of an entry, after the headers of the Raft entry and the row."""
_OVERHEAD: Final = 20
"""An upper bound on the size of an encoded plain publish, excluding its subject and body."""


def publish_batch_boundaries(messages: list[Publish], sizes: Sizes) -> list[int]:
    """Split plain publishes into rows whose bodies can all be referenced. Return the end position of each row."""
    ends, size, most = list[int](), 0, min(_ROW_MAX, sizes.write_bytes)
    for at, message in enumerate(messages):
        head = len(message.subject) + _OVERHEAD
        if size and (size + head > most or len(message.body) > most):
            ends.append(at)
            size = 0
        size += head + len(message.body)
    return [*ends, len(messages)]


def has_messages(entry: GroupEntry) -> bool:
    """Return whether ``entry`` holds message bodies."""
    return isinstance(entry, (Publish, Publishes, Copied, PublishBatch, RestorePart))


def count_messages(entry: GroupEntry) -> int:
    """Return the number of messages in ``entry``."""
    return (
        len(entry.messages) if isinstance(entry, (Publishes, PublishBatch, RestorePart)) else int(has_messages(entry))
    )


def set_message_locations(entry: GroupEntry, location: int, at: int, *, shares: bool) -> None:
    """Set the location of each message in ``entry``, whose encoding starts at position ``at`` of a record.

    A body that cannot be referenced gets the negated ``location`` of the record, and is copied when it leaves the
    cache. If ``shares`` is false, a body is referenced only if it is the only body in its record.
    """
    if isinstance(entry, Publish):
        _set_publish_locations([entry], location, at + _TAG)
    elif isinstance(entry, (Publishes, PublishBatch)):
        begin = at + _TAG + len(encode_varint(len(entry.messages)))
        _set_publish_locations(entry.messages, location, begin if shares else ENTRY_MAX)
    elif isinstance(entry, Copied):
        key = entry.key.encode("utf-8", "surrogatepass")
        at += (
            _encoded_blob_size(key)
            + len(encode_varint(entry.previous))
            + len(encode_varint(entry.seq))
            + _encoded_blob_size(entry.identity)
        )
        _set_publish_locations(
            [entry.message], location, at
        )  # The entry's own tag takes the place of the tag of a publish.
    elif isinstance(entry, RestorePart):
        for message in entry.messages:
            message.location = -location


def _set_publish_locations(messages: list[Publish], location: int, at: int) -> None:
    """Set the locations of publishes that are encoded one after another, starting at position ``at``."""
    high, timestamp_size = 0, 1
    for message in messages:
        at += _TAG + _encoded_blob_size(message.subject) + len(encode_varint(message.header_size))
        if at >= ENTRY_MAX or not location & IN_ENTRY:
            for each in messages:  # Reading one body would mean reading the whole of a large record.
                each.location = -location
            return
        message.location = location + at
        if message.timestamp >> 6 != high:  # The lowest six bits do not change the size.
            high, timestamp_size = message.timestamp >> 6, len(encode_varint(zigzag_encode(message.timestamp)))
        at += _encoded_blob_size(message.body) + timestamp_size


def _encoded_blob_size(blob: bytes) -> int:
    return len(encode_varint(len(blob))) + len(blob)
