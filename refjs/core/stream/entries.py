"""The log entries that change a stream's durable state, and the possible results of applying each entry.

Each log entry carries a timestamp chosen by the server that proposed it. Applying a log entry gives the same result on
every replica and at any time, because the result depends only on the stream's state and the entry
(docs/decisions/0002). ``types.rule_set`` explains the attribute ``rules``.
"""

from typing import Final, assert_never, final

from refjs.core.errors.table import ApiError
from refjs.core.storage.codec import CorruptData, Reader, TimestampEncoder, Writer, encode_varint, read_blob_at
from refjs.core.stream.dialects import DIALECTS, UNNAMED
from refjs.core.types.message import StoredMessage
from refjs.core.types.rule_set import (
    ORIGINAL_RULES,
    RULES_6,
    RULES_9,
    RULES_10,
    RULES_11,
    RULES_12,
    RuleSet,
    kind_for_rules,
)
from refjs.core.types.units import Nanos, Seq, Subject


@final
class Publish:
    """A log entry for a published message. The stream accepts or rejects the message when the entry is applied.

    ``location`` is the position of the entry in its log, in the same form as ``StoredMessage.location``. The
    ``location`` attribute is not serialized with the log entry.

    From ``RULES_10``, the message removes the schedule that its headers name even if it is a copy or has no interest.
    From ``RULES_12``, it has a ``dialect`` (``stream.dialects``).
    """

    __slots__ = ("body", "dialect", "header_size", "location", "rules", "subject", "timestamp")

    def __init__(self, subject: Subject, header_size: int, body: bytes, timestamp: Nanos) -> None:
        self.subject = subject
        self.header_size = header_size
        self.body = body
        self.timestamp = timestamp
        self.location = 0
        self.rules: RuleSet = ORIGINAL_RULES
        self.dialect = UNNAMED


def with_body(entry: Publish, header_size: int, body: bytes) -> Publish:
    """Return a copy of ``entry`` with a different body."""
    made = Publish(entry.subject, header_size, body, entry.timestamp)
    made.location = -abs(entry.location)
    made.rules, made.dialect = entry.rules, entry.dialect
    return made


def with_timestamp(entry: Publish, timestamp: Nanos) -> Publish:
    """Return a copy of ``entry`` with a different timestamp."""
    made = with_body(entry, entry.header_size, entry.body)
    made.timestamp = timestamp
    return made


@final
class Expire:
    """Advance the stream's time to ``timestamp``, and remove the messages that have expired (STR-LIM-010).

    From ``RULES_12``, the delete markers begin ``lead`` before ``timestamp`` (``types.message.MessageClock``).
    """

    __slots__ = ("lead", "rules", "timestamp")

    def __init__(self, timestamp: Nanos, *, rules: RuleSet = ORIGINAL_RULES, lead: Nanos = 0) -> None:
        self.timestamp = timestamp
        self.lead = lead
        self.rules = rules


@final
class Purge:
    """Remove the messages that match ``subject`` and have a sequence below ``seq``, except for the newest ``keep``.

    An empty ``subject`` matches every message. A ``seq`` of 0 means that there is no upper bound.
    """

    __slots__ = ("keep", "seq", "subject", "timestamp")

    def __init__(self, subject: Subject, seq: Seq, keep: int, timestamp: Nanos = 0) -> None:
        self.subject = subject
        self.seq = seq
        self.keep = keep
        self.timestamp = timestamp


@final
class PurgeRange:
    """A step of a purge by 0.6.0 or earlier: remove the messages in ``[start, end)`` that match ``subject``.

    An empty ``subject`` matches every message. During an incremental purge, consumers skip past the purged messages
    only when the final ``Purge`` entry is applied.
    """

    __slots__ = ("end", "start", "subject", "timestamp")

    def __init__(self, subject: Subject, start: Seq, end: Seq, timestamp: Nanos) -> None:
        self.subject = subject
        self.start = start
        self.end = end
        self.timestamp = timestamp


@final
class DeleteMessage:
    """Remove the message at ``seq``. If ``erases`` is true, also overwrite the message on every disk (STR-MDEL-001).

    From ``RULES_6``, the stream keeps only a hash of an erased message's ID.
    """

    __slots__ = ("erases", "rules", "seq", "timestamp")

    def __init__(
        self, seq: Seq, timestamp: Nanos = 0, *, erases: bool = False, rules: RuleSet = ORIGINAL_RULES
    ) -> None:
        self.seq = seq
        self.timestamp = timestamp
        self.erases = erases
        self.rules = rules


@final
class Fire:
    """Fire the schedule at ``seq``, which stores the scheduled message (STR-SCH-005).

    ``following`` is the time at which the schedule fires next. ``target`` is the subject of the new message. If
    ``target`` is empty, no subject transform applies and the message is stored on the subject in the schedule's
    ``Nats-Schedule-Target`` header. From ``RULES_10``, the firing empties the schedule's subject even if the new
    message has no interest. Only a schedule's last firing may have that rule set.
    """

    __slots__ = ("following", "rules", "seq", "target", "timestamp")

    def __init__(
        self, seq: Seq, following: bytes, timestamp: Nanos, target: Subject = b"", *, rules: RuleSet = ORIGINAL_RULES
    ) -> None:
        self.seq = seq
        self.following = following
        self.timestamp = timestamp
        self.target = target
        self.rules = rules


@final
class MessageLost:
    """A log entry that removes the message at ``seq`` because the message cannot be read from disk.

    An unreadable message is removed even if the stream's configuration denies deletes. From ``RULES_11``, a counter
    remembers the loss of its latest total.
    """

    __slots__ = ("rules", "seq", "timestamp")

    def __init__(self, seq: Seq, timestamp: Nanos, *, rules: RuleSet = ORIGINAL_RULES) -> None:
        self.seq = seq
        self.timestamp = timestamp
        self.rules = rules


@final
class TrimRange:
    """Remove all messages in ``[start, end)``, as one step of enforcing a lowered stream limit.

    Only 0.6.0 and earlier did that. A restore uses this entry for the deleted messages of a backup.
    """

    __slots__ = ("end", "start", "timestamp")

    def __init__(self, start: Seq, end: Seq, timestamp: Nanos) -> None:
        self.start = start
        self.end = end
        self.timestamp = timestamp


@final
class TrimPerSubject:
    """A step with which 0.6.0 and earlier enforced a ``max_msgs_per_subject`` that was lowered to ``limit``.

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
    """Apply a new stream configuration, and remove the messages that exceed its limits (STR-UPD-007).

    ``config`` is in the canonical encoding of ``types.plain``.
    """

    __slots__ = ("config", "rules", "timestamp")

    def __init__(self, config: bytes, timestamp: Nanos, *, rules: RuleSet = ORIGINAL_RULES) -> None:
        self.config = config
        self.timestamp = timestamp
        self.rules = rules


Removal = Purge | PurgeRange | DeleteMessage | MessageLost | TrimRange | TrimPerSubject
type StreamEntry = Publish | Expire | Removal | Configure | Fire

_PUBLISH: Final = 1
_EXPIRE: Final = 2
_PURGE: Final = 3
_DELETE: Final = 4
_CONFIGURE: Final = 5
_FIRE: Final = 6
_FIRE_AT: Final = 8
_PURGE_RANGE: Final = 10
_TRIM_RANGE: Final = 11
_TRIM_PER_SUBJECT: Final = 12
_PUBLISH_ENDING: Final = 16
_FIRE_ENDING: Final = 17
_EXPIRE_KINDS: Final = {_EXPIRE: ORIGINAL_RULES, 14: RULES_9, 18: RULES_10, 21: RULES_12}
_CONFIGURE_KINDS: Final = {_CONFIGURE: ORIGINAL_RULES, 15: RULES_9, 19: RULES_10, 22: RULES_12}
_LOST_KINDS: Final = {7: ORIGINAL_RULES, 20: RULES_11}
_ERASE_KINDS: Final = {9: ORIGINAL_RULES, 13: RULES_6}
_FIRST_DIALECT: Final = 32
_PUBLISH_KINDS: Final = frozenset({_PUBLISH, _PUBLISH_ENDING, *range(_FIRST_DIALECT, _FIRST_DIALECT + len(DIALECTS))})
_ONE_BYTE: Final = 0x80
"""A number below this limit is encoded as one byte."""


def write_stream_entry(writer: Writer, entry: StreamEntry) -> None:
    """Append the canonical encoding of ``entry``."""
    match entry:
        case Publish():
            writer.u64(_choose_publish_kind(entry))
            writer.blob(entry.subject)
            writer.u64(entry.header_size)
            writer.blob(entry.body)
            writer.i64(entry.timestamp)
        case Expire():
            writer.u64(kind_for_rules(_EXPIRE_KINDS, entry.rules))
            writer.i64(entry.timestamp)
            if entry.rules >= RULES_12:
                writer.u64(entry.lead)
        case Purge() | PurgeRange() | DeleteMessage() | MessageLost() | TrimRange() | TrimPerSubject():
            _write_removal(writer, entry)
        case Configure():
            writer.u64(kind_for_rules(_CONFIGURE_KINDS, entry.rules))
            writer.blob(entry.config)
            writer.i64(entry.timestamp)
        case Fire():
            writer.u64(_FIRE_ENDING if entry.rules >= RULES_10 else _FIRE_AT if entry.target else _FIRE)
            writer.u64(entry.seq)
            writer.blob(entry.following)
            writer.i64(entry.timestamp)
            if entry.target or entry.rules >= RULES_10:
                writer.blob(entry.target)
        case _:
            assert_never(entry)


def _choose_publish_kind(entry: Publish) -> int:
    if entry.rules >= RULES_12:
        return _FIRST_DIALECT + entry.dialect
    return _PUBLISH_ENDING if entry.rules >= RULES_10 else _PUBLISH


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
            writer.u64(0)  # The on-disk format of a ``PurgeRange`` entry has an unused field at this position.
            writer.i64(entry.timestamp)
            writer.u64(entry.start)
        case DeleteMessage():
            writer.u64(kind_for_rules(_ERASE_KINDS, entry.rules) if entry.erases else _DELETE)
            writer.u64(entry.seq)
            writer.i64(entry.timestamp)
        case MessageLost():
            writer.u64(kind_for_rules(_LOST_KINDS, entry.rules))
            writer.u64(entry.seq)
            writer.i64(entry.timestamp)
        case TrimRange():
            writer.u64(_TRIM_RANGE)
            # On disk, ``TrimRange`` and ``TrimPerSubject`` entries store an inclusive end sequence.
            writer.u64(entry.end - 1)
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
    """A fast encoder for publishes, which produces ``prefix`` followed by the same bytes as ``write_stream_entry``.

    The subject and the part of the timestamp that consecutive publishes share are encoded only once.
    """

    __slots__ = ("_begin", "_kind", "_prefix", "_subject", "_timestamps")

    def __init__(self, prefix: bytes) -> None:
        self._prefix = prefix
        self._subject: Subject | None = None
        self._begin = b""
        self._kind = _PUBLISH
        self._timestamps = TimestampEncoder()

    def encode(self, entry: Publish) -> bytes:
        """Return the canonical encoding of ``entry``."""
        kind = _choose_publish_kind(entry) if entry.rules >= RULES_10 else _PUBLISH
        if entry.subject is not self._subject or kind != self._kind:
            self._subject, self._kind, subject = entry.subject, kind, entry.subject
            self._begin = b"%b%b%b%b" % (self._prefix, encode_varint(kind), encode_varint(len(subject)), subject)
        body = entry.body
        return b"%b%b%b%b%b" % (
            self._begin,
            encode_varint(entry.header_size),
            encode_varint(len(body)),
            body,
            self._timestamps.encode(entry.timestamp),
        )


def read_stream_entry(reader: Reader) -> StreamEntry:
    """Decode the next stream entry from ``reader``. Raise ``CorruptData`` if the bytes are not a valid entry."""
    kind = reader.u64()
    if kind in _PUBLISH_KINDS:
        publish = Publish(reader.blob(), reader.u64(), reader.blob(), reader.i64())
        if kind == _PUBLISH_ENDING:
            publish.rules = RULES_10
        elif kind != _PUBLISH:
            publish.rules, publish.dialect = RULES_12, kind - _FIRST_DIALECT
        return publish
    if kind in _EXPIRE_KINDS:
        rules = _EXPIRE_KINDS[kind]
        return Expire(reader.i64(), rules=rules, lead=reader.u64() if rules >= RULES_12 else 0)
    if kind in _CONFIGURE_KINDS:
        return Configure(reader.blob(), reader.i64(), rules=_CONFIGURE_KINDS[kind])
    if kind == _FIRE:
        return Fire(reader.u64(), reader.blob(), reader.i64())
    if kind in {_FIRE_AT, _FIRE_ENDING}:
        rules = RULES_10 if kind == _FIRE_ENDING else ORIGINAL_RULES
        return Fire(reader.u64(), reader.blob(), reader.i64(), reader.blob(), rules=rules)
    return _read_removal_entry(reader, kind)


def read_published_body(data: bytes, at: int) -> bytes | None:
    """Decode only the body of the stream entry at offset ``at``. Return None if the entry is not a ``Publish``."""
    if at + 1 < len(data) and data[at] == _PUBLISH and data[at + 1] < _ONE_BYTE:
        header_size_at = at + 2 + data[at + 1]
        if header_size_at < len(data) and data[header_size_at] < _ONE_BYTE:
            return read_blob_at(data, header_size_at + 1)
    reader = Reader(data, at)
    if reader.u64() not in _PUBLISH_KINDS:
        return None
    reader.blob()
    reader.u64()
    return reader.blob()


def _read_removal_entry(reader: Reader, kind: int) -> Removal:
    if kind == _PURGE:
        return Purge(reader.blob(), reader.u64(), reader.u64(), reader.i64())
    if kind == _PURGE_RANGE:
        subject, end, _unused, timestamp = reader.blob(), reader.u64(), reader.u64(), reader.i64()
        return PurgeRange(subject, reader.u64(), end, timestamp)
    if kind == _DELETE:
        return DeleteMessage(reader.u64(), reader.i64())
    if kind in _ERASE_KINDS:
        return DeleteMessage(reader.u64(), reader.i64(), erases=True, rules=_ERASE_KINDS[kind])
    if kind in _LOST_KINDS:
        return MessageLost(reader.u64(), reader.i64(), rules=_LOST_KINDS[kind])
    if kind == _TRIM_RANGE:
        last, timestamp = reader.u64(), reader.i64()
        return TrimRange(reader.u64(), last + 1, timestamp)
    if kind == _TRIM_PER_SUBJECT:
        last, timestamp, limit = reader.u64(), reader.i64(), reader.u64()
        return TrimPerSubject(reader.u64(), last + 1, limit, timestamp)
    raise CorruptData(f"unknown kind of stream entry: {kind}")


@final
class Stored:
    """The outcome of a publish whose message was stored.

    ``rolled_up`` is ``sub`` or ``all`` if the message was a rollup that replaced earlier messages (STR-ROL-001).
    ``previous`` is the sequence of the subject's previous message, or 0 if the subject had none.
    """

    __slots__ = ("message", "previous", "rolled_up")

    def __init__(self, message: StoredMessage, rolled_up: bytes = b"", previous: Seq = 0) -> None:
        self.message = message
        self.rolled_up = rolled_up
        self.previous = previous


@final
class Skipped:
    """The result of a publish that consumed the sequence ``seq`` but was not stored (STR-SEQ-002).

    A stream with interest retention does not store a message that no consumer is interested in. ``empties`` is true if
    the message was a rollup of the whole stream, which leaves the stream empty (STR-ROL-005). If the message was a
    rollup of its subject, ``purge`` is the entry that the leader must propose to remove the earlier messages.
    """

    __slots__ = ("empties", "purge", "seq")

    def __init__(self, seq: Seq, *, empties: bool = False, purge: Purge | None = None) -> None:
        self.seq = seq
        self.empties = empties
        self.purge = purge


@final
class Duplicate:
    """The outcome of a publish whose ID was already stored at ``seq`` within the duplicate window (STR-DUP-001)."""

    __slots__ = ("seq",)

    def __init__(self, seq: Seq) -> None:
        self.seq = seq


@final
class Refused:
    """The outcome of an entry that was rejected with ``error`` and did not change the stream."""

    __slots__ = ("error",)

    def __init__(self, error: ApiError) -> None:
        self.error = error


@final
class Removed:
    """The outcome of an entry that removed ``count`` messages.

    ``markers`` holds the subject delete markers that replaced expired messages (STR-SDM-001).
    """

    __slots__ = ("count", "markers")

    def __init__(self, count: int, markers: list[Stored] | None = None) -> None:
        self.count = count
        self.markers = markers or []


PublishOutcome = Stored | Skipped | Duplicate | Refused
Outcome = PublishOutcome | Removed
