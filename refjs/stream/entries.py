"""The entries of a stream: everything durable that can happen to it, and what became of it, as closed unions.

An entry carries its time as a stamp chosen by the proposer, so that applying it is a function of state and entry
alone, on whichever replica and however late (docs/decisions/0002).
"""

from __future__ import annotations

from typing import Final, TypeAlias, assert_never, final

from refjs.errors.table import ApiError
from refjs.storage.codec import CorruptData, Reader, Writer, varint, zigzag
from refjs.types.message import StoredMessage
from refjs.types.units import Nanos, Seq, Subject


@final
class Publish:
    """A message offered to the stream; whether it is stored is decided when the entry is applied.

    ``location`` is where its log keeps the entry, as ``StoredMessage.location`` has it, and no part of what the entry
    says.
    """

    __slots__ = ("body", "header_size", "location", "subject", "timestamp")

    def __init__(self, subject: Subject, header_size: int, body: bytes, timestamp: Nanos) -> None:
        self.subject = subject
        self.header_size = header_size
        self.body = body
        self.timestamp = timestamp
        self.location = 0


def made_from(entry: Publish, header_size: int, body: bytes) -> Publish:
    """Return ``entry`` with another body."""
    made = Publish(entry.subject, header_size, body, entry.timestamp)
    made.location = -abs(entry.location)
    return made


@final
class Expire:
    """Time has reached ``timestamp``: what is older than ``max_age`` goes (STR-LIM-010)."""

    __slots__ = ("timestamp",)

    def __init__(self, timestamp: Nanos) -> None:
        self.timestamp = timestamp


@final
class Purge:
    """Remove the messages that match ``subject`` (empty: any) and are below ``seq`` (0: no bound).

    The newest ``keep`` of those messages stay.
    """

    __slots__ = ("keep", "seq", "subject", "timestamp")

    def __init__(self, subject: Subject, seq: Seq, keep: int, timestamp: Nanos = 0) -> None:
        self.subject = subject
        self.seq = seq
        self.keep = keep
        self.timestamp = timestamp


@final
class PurgeRange:
    """One step of an incremental purge: remove the messages in ``[start, end)`` that match ``subject`` (empty: any).

    The step does not move consumers forward.  The ``Purge`` that follows the last step does that.
    """

    __slots__ = ("end", "start", "subject", "timestamp")

    def __init__(self, subject: Subject, start: Seq, end: Seq, timestamp: Nanos) -> None:
        self.subject = subject
        self.start = start
        self.end = end
        self.timestamp = timestamp


@final
class DeleteMessage:
    """Remove the message at ``seq``; where it ``erases``, from every disk, too (STR-MDEL-001)."""

    __slots__ = ("erases", "seq", "timestamp")

    def __init__(self, seq: Seq, timestamp: Nanos = 0, *, erases: bool = False) -> None:
        self.seq = seq
        self.timestamp = timestamp
        self.erases = erases


@final
class Fire:
    """Let the schedule at ``seq`` have its message stored; ``following`` says when it fires next (STR-SCH-005).

    ``target`` is where the message goes; empty: where the schedule says, which no transform changes.
    """

    __slots__ = ("following", "seq", "target", "timestamp")

    def __init__(self, seq: Seq, following: bytes, timestamp: Nanos, target: Subject = b"") -> None:
        self.seq = seq
        self.following = following
        self.timestamp = timestamp
        self.target = target


@final
class MessageLost:
    """The disk has lost the message at ``seq``.  The message is removed even if the configuration denies deletes."""

    __slots__ = ("seq", "timestamp")

    def __init__(self, seq: Seq, timestamp: Nanos) -> None:
        self.seq = seq
        self.timestamp = timestamp


@final
class TrimRange:
    """One step towards a lower ``max_msgs``, ``max_bytes`` or ``max_age``: remove all messages in ``[start, end)``."""

    __slots__ = ("end", "start", "timestamp")

    def __init__(self, start: Seq, end: Seq, timestamp: Nanos) -> None:
        self.start = start
        self.end = end
        self.timestamp = timestamp


@final
class TrimPerSubject:
    """One step towards a ``max_msgs_per_subject`` of ``limit``.

    For each message in ``[start, end)``, remove the oldest message of its subject if the subject is over the limit.
    """

    __slots__ = ("end", "limit", "start", "timestamp")

    def __init__(self, start: Seq, end: Seq, limit: int, timestamp: Nanos) -> None:
        self.start = start
        self.end = end
        self.limit = limit
        self.timestamp = timestamp


@final
class Configure:
    """Put ``config`` (canonical, ``types.plain``) in force, pruning what it no longer admits (STR-UPD-007)."""

    __slots__ = ("config", "timestamp")

    def __init__(self, config: bytes, timestamp: Nanos) -> None:
        self.config = config
        self.timestamp = timestamp


Removal: TypeAlias = Purge | PurgeRange | DeleteMessage | MessageLost | TrimRange | TrimPerSubject
StreamEntry: TypeAlias = Publish | Expire | Removal | Configure | Fire

_PUBLISH: Final = 1
_EXPIRE: Final = 2
_PURGE: Final = 3
_DELETE: Final = 4
_CONFIGURE: Final = 5
_FIRE: Final = 6
_MESSAGE_LOST: Final = 7
_FIRE_AT: Final = 8
_ERASE: Final = 9
_PURGE_RANGE: Final = 10
_TRIM_RANGE: Final = 11
_TRIM_PER_SUBJECT: Final = 12


def write_stream_entry(writer: Writer, entry: StreamEntry) -> None:
    """Append the canonical encoding of ``entry``."""
    match entry:
        case Publish():
            writer.u64(_PUBLISH)
            writer.blob(entry.subject)
            writer.u64(entry.header_size)
            writer.blob(entry.body)
            writer.i64(entry.timestamp)
        case Expire():
            writer.u64(_EXPIRE)
            writer.i64(entry.timestamp)
        case Purge() | PurgeRange() | DeleteMessage() | MessageLost() | TrimRange() | TrimPerSubject():
            _write_removal(writer, entry)
        case Configure():
            writer.u64(_CONFIGURE)
            writer.blob(entry.config)
            writer.i64(entry.timestamp)
        case Fire():
            writer.u64(_FIRE_AT if entry.target else _FIRE)
            writer.u64(entry.seq)
            writer.blob(entry.following)
            writer.i64(entry.timestamp)
            if entry.target:
                writer.blob(entry.target)
        case _:
            assert_never(entry)


def _write_removal(writer: Writer, entry: Removal) -> None:
    match entry:
        case Purge():
            writer.u64(_PURGE)
            writer.blob(entry.subject)
            writer.u64(entry.seq)
            writer.u64(entry.keep)
            writer.i64(entry.timestamp)
        case PurgeRange():
            writer.u64(_PURGE_RANGE)
            writer.blob(entry.subject)
            writer.u64(entry.end)
            writer.u64(0)  # The stored format has an unused field here.
            writer.i64(entry.timestamp)
            writer.u64(entry.start)
        case DeleteMessage():
            writer.u64(_ERASE if entry.erases else _DELETE)
            writer.u64(entry.seq)
            writer.i64(entry.timestamp)
        case MessageLost():
            writer.u64(_MESSAGE_LOST)
            writer.u64(entry.seq)
            writer.i64(entry.timestamp)
        case TrimRange():
            writer.u64(_TRIM_RANGE)
            writer.u64(entry.end - 1)  # Both trims store the last sequence of their range.
            writer.i64(entry.timestamp)
            writer.u64(entry.start)
        case TrimPerSubject():
            writer.u64(_TRIM_PER_SUBJECT)
            writer.u64(entry.end - 1)
            writer.i64(entry.timestamp)
            writer.u64(entry.limit)
            writer.u64(entry.start)
        case _:
            assert_never(entry)


@final
class PublishEncoder:
    """Encodes publishes as ``write_stream_entry`` does, behind ``prefix``; what many in a row share is encoded once."""

    __slots__ = ("_begin", "_end", "_prefix", "_subject", "_timestamp")

    def __init__(self, prefix: bytes) -> None:
        self._prefix = prefix
        self._subject: Subject | None = None
        self._begin = b""
        self._timestamp: Nanos = 0
        self._end = varint(0)

    def encode(self, entry: Publish) -> bytes:
        """Return the canonical encoding of ``entry``."""
        if entry.subject is not self._subject:
            writer = Writer()
            writer.u64(_PUBLISH)
            writer.blob(entry.subject)
            self._subject, self._begin = entry.subject, self._prefix + writer.done()
        if entry.timestamp != self._timestamp:
            self._timestamp, self._end = entry.timestamp, varint(zigzag(entry.timestamp))
        body = entry.body
        return b"%b%b%b%b%b" % (self._begin, varint(entry.header_size), varint(len(body)), body, self._end)


def read_stream_entry(reader: Reader) -> StreamEntry:
    """Return the entry that stands next; raise ``CorruptData`` where none does."""
    kind = reader.u64()
    if kind == _PUBLISH:
        return Publish(reader.blob(), reader.u64(), reader.blob(), reader.i64())
    if kind == _EXPIRE:
        return Expire(reader.i64())
    if kind == _CONFIGURE:
        return Configure(reader.blob(), reader.i64())
    if kind == _FIRE:
        return Fire(reader.u64(), reader.blob(), reader.i64())
    if kind == _FIRE_AT:
        return Fire(reader.u64(), reader.blob(), reader.i64(), reader.blob())
    return _read_removal(reader, kind)


def _read_removal(reader: Reader, kind: int) -> Removal:
    if kind == _PURGE:
        return Purge(reader.blob(), reader.u64(), reader.u64(), reader.i64())
    if kind == _PURGE_RANGE:
        subject, end, _unused, timestamp = reader.blob(), reader.u64(), reader.u64(), reader.i64()
        return PurgeRange(subject, reader.u64(), end, timestamp)
    if kind in {_DELETE, _ERASE}:
        return DeleteMessage(reader.u64(), reader.i64(), erases=kind == _ERASE)
    if kind == _MESSAGE_LOST:
        return MessageLost(reader.u64(), reader.i64())
    if kind == _TRIM_RANGE:
        last, timestamp = reader.u64(), reader.i64()
        return TrimRange(reader.u64(), last + 1, timestamp)
    if kind == _TRIM_PER_SUBJECT:
        last, timestamp, limit = reader.u64(), reader.i64(), reader.u64()
        return TrimPerSubject(reader.u64(), last + 1, limit, timestamp)
    raise CorruptData(f"unknown kind of stream entry: {kind}")


@final
class Stored:
    """The message was stored; ``rolled_up``, ``sub`` or ``all``, says whose place it took (STR-ROL-001).

    ``previous`` is where the subject's last message stood until then, 0 where there was none.
    """

    __slots__ = ("message", "previous", "rolled_up")

    def __init__(self, message: StoredMessage, rolled_up: bytes = b"", previous: Seq = 0) -> None:
        self.message = message
        self.rolled_up = rolled_up
        self.previous = previous


@final
class Skipped:
    """No consumer was interested: the message took ``seq`` and was not kept (STR-SEQ-002).

    It ``empties`` the stream where it was to take the place of all (STR-ROL-005).
    """

    __slots__ = ("empties", "seq")

    def __init__(self, seq: Seq, *, empties: bool = False) -> None:
        self.seq = seq
        self.empties = empties


@final
class Duplicate:
    """A message with the same ID was stored at ``seq`` inside the window (STR-DUP-001)."""

    __slots__ = ("seq",)

    def __init__(self, seq: Seq) -> None:
        self.seq = seq


@final
class Refused:
    """Nothing changed; ``error`` says why."""

    __slots__ = ("error",)

    def __init__(self, error: ApiError) -> None:
        self.error = error


@final
class Removed:
    """``count`` messages were removed; ``markers`` took the places of those that grew too old (STR-SDM-001)."""

    __slots__ = ("count", "markers")

    def __init__(self, count: int, markers: list[Stored] | None = None) -> None:
        self.count = count
        self.markers = markers or []


PublishOutcome: TypeAlias = Stored | Skipped | Duplicate | Refused
Outcome: TypeAlias = PublishOutcome | Removed
