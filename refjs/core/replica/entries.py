"""The log entries of a stream's replication group, which cover both the stream and its consumers.

A stream and its consumers share one log (docs/decisions/0003). Because of the shared log, a consumer can never be ahead
of its stream (R12), and every replica makes retention decisions at the same log position.
"""

from typing import Final, assert_never, final

from refjs.core.consumer.entries import ConsumerEntry, read_consumer_entry, write_consumer_entry
from refjs.core.storage.codec import CorruptData, Reader, Writer, encode_varint
from refjs.core.stream.copied import Copied, PassOver, read_copied_entry, write_copied_entry
from refjs.core.stream.entries import (
    Configure,
    DeleteMessage,
    Expire,
    Fire,
    MessageLost,
    Publish,
    PublishEncoder,
    Purge,
    PurgeRange,
    Removal,
    TrimPerSubject,
    TrimRange,
    read_published_body,
    read_stream_entry,
    write_stream_entry,
)
from refjs.core.stream.snapshot import read_message, write_message
from refjs.core.types.message import StoredMessage
from refjs.core.types.rule_set import (
    ORIGINAL_RULES,
    RULES_7,
    RULES_8,
    RULES_9,
    RULES_10,
    RULES_11,
    RULES_12,
    RuleSet,
    kind_for_rules,
)
from refjs.core.types.units import Nanos, Seq


@final
class Adopt:
    """A log entry that applies a new ``revision`` of the stream's configuration from the cluster metadata.

    The first ``Adopt`` entry in a log creates the stream. ``config`` is in the canonical encoding of ``types.plain``.
    An ``Adopt`` entry has no effect unless its revision is newer than the stream's current revision.
    """

    __slots__ = ("config", "revision", "rules", "timestamp")

    def __init__(self, config: bytes, revision: int, timestamp: Nanos, *, rules: RuleSet = ORIGINAL_RULES) -> None:
        self.config = config
        self.revision = revision
        self.timestamp = timestamp
        self.rules = rules


@final
class PublishBatch:
    """An atomic batch of messages, which are stored together or not at all (STR-BAT-006).

    From ``RULES_7``, a rollup is accepted on a full subject.
    """

    __slots__ = ("messages", "rules")

    def __init__(self, messages: list[Publish], *, rules: RuleSet = ORIGINAL_RULES) -> None:
        self.messages = messages
        self.rules = rules


@final
class Publishes:
    """Consecutive publishes that share one log entry. Each message is stored or rejected independently."""

    __slots__ = ("messages",)

    def __init__(self, messages: list[Publish]) -> None:
        self.messages = messages


@final
class RestorePart:
    """A log entry that holds one part of a backup from which a stream is being restored (STR-RST-003).

    All parts of the backup are applied before the first ``Adopt`` entry creates the stream. The restored messages are
    stored unchanged, and the stream's sequence continues after ``last_seq``. ``consumers`` holds the encoded state of
    each consumer in the backup (``consumer.snapshot``). The ``num_pending`` of each restored consumer is recomputed.
    ``more`` is true if another part of the backup follows. If the server stops before the last part of the backup is
    applied, the stream is created empty. From ``RULES_12``, the stream notes when it made its last copies.
    """

    __slots__ = ("consumers", "last_seq", "messages", "more", "rules", "timestamp")

    def __init__(
        self, messages: list[StoredMessage], last_seq: Seq, consumers: list[bytes], timestamp: Nanos, *, more: bool
    ) -> None:
        self.messages = messages
        self.last_seq = last_seq
        self.consumers = consumers
        self.timestamp = timestamp
        self.more = more
        self.rules: RuleSet = ORIGINAL_RULES


@final
class CreateConsumer:
    """Create a consumer, or update its configuration if the consumer ``name`` already exists."""

    __slots__ = ("config", "name", "timestamp")

    def __init__(self, name: str, config: bytes, timestamp: Nanos) -> None:
        self.name = name
        self.config = config
        self.timestamp = timestamp


@final
class DeleteConsumer:
    """Delete the consumer ``name``.

    With ``keeps_messages``, an interest stream keeps the messages that the consumer had not acknowledged (CON-CFG-024).
    """

    __slots__ = ("keeps_messages", "name")

    def __init__(self, name: str, *, keeps_messages: bool = False) -> None:
        self.name = name
        self.keeps_messages = keeps_messages


@final
class ReleaseForConsumer:
    """A step with which 0.6.0 deleted a consumer: remove the messages in ``[start, end)`` that no other consumer needs.

    A ``DeleteConsumer`` entry follows. With an empty ``name``, the entry removes what no consumer at all needs.
    """

    __slots__ = ("end", "name", "start")

    def __init__(self, name: str, start: Seq, end: Seq) -> None:
        self.name = name
        self.start = start
        self.end = end


@final
class RemoveUnneeded:
    """Remove the messages in ``[start, end)`` that no consumer needs."""

    __slots__ = ("end", "start")

    def __init__(self, start: Seq, end: Seq) -> None:
        self.start = start
        self.end = end


@final
class BeginRemoval:
    """Records that the leader has begun a removal that ends with the entry ``last`` (``streams.removals``).

    The replica remembers ``last`` until it has applied an equal entry, so that the next leader finishes the removal.
    It needs ``RULES_11``.
    """

    __slots__ = ("last",)

    def __init__(self, last: LongRemoval) -> None:
        self.last = last


@final
class ForConsumer:
    """A log entry that applies to the consumer ``name``."""

    __slots__ = ("entry", "name")

    def __init__(self, name: str, entry: ConsumerEntry) -> None:
        self.name = name
        self.entry = entry


type LongRemoval = Purge | DeleteConsumer | RemoveUnneeded | Adopt

RareEntry = (
    PublishBatch
    | BeginRemoval
    | CreateConsumer
    | DeleteConsumer
    | ReleaseForConsumer
    | RemoveUnneeded
    | Expire
    | Removal
    | Configure
    | Adopt
    | RestorePart
    | Fire
    | PassOver
)
"""The infrequent kinds of log entry, as opposed to the kinds that occur once per message."""
_OtherEntry = Publish | ForConsumer | Copied | RareEntry
GroupEntry = _OtherEntry | Publishes

_STREAM: Final = 1
_CREATE_CONSUMER: Final = 2
_DELETE_CONSUMER: Final = 3
_FOR_CONSUMER: Final = 4
_ADOPT: Final = 5
_COPIED: Final = 8
_PUBLISHES: Final = 10
_RELEASE_FOR_CONSUMER: Final = 11
_REMOVE_UNNEEDED: Final = 12
_FORGET_CONSUMER: Final = 13
_MIRRORED_WITH_ID: Final = 15
_COPIED_ENDING: Final = 17
_MIRRORED_ENDING_WITH_ID: Final = 18
_BEGIN_REMOVAL: Final = 20
_ADOPT_KINDS: Final = {_ADOPT: ORIGINAL_RULES, 16: RULES_9, 19: RULES_10, 22: RULES_12}
_RESTORE_KINDS: Final = {7: ORIGINAL_RULES, 23: RULES_12}
_PASS_OVER_KINDS: Final = {9: ORIGINAL_RULES, 21: RULES_11}
_BATCH_KINDS: Final = {6: ORIGINAL_RULES, 14: RULES_7}


@final
class GroupCodec:
    """Encodes and decodes a group's entries, for logs that store or replicate them."""

    def __init__(self) -> None:
        self.publishes = PublishEncoder(encode_varint(_STREAM))
        """A faster encoder for publish entries, which make up nearly all of a stream's log."""
        self._in_a_row = PublishEncoder(b"")

    def encode(self, entry: GroupEntry) -> bytes:
        """Return the canonical encoding of ``entry``."""
        if isinstance(entry, Publish):
            return self.publishes.encode(entry)
        if isinstance(entry, Publishes):
            encoded = [self._in_a_row.encode(message) for message in entry.messages]
            return b"".join([encode_varint(_PUBLISHES), encode_varint(len(encoded)), *encoded])
        writer = Writer()
        _write_uncommon_entry(writer, entry)
        return writer.to_bytes()

    def decode(self, data: bytes) -> GroupEntry:
        """Decode the entry in ``data``. Raise ``CorruptData`` if the bytes are not a valid entry."""
        reader = Reader(data)
        entry = _read_entry(reader)
        reader.end()
        return entry


def body_of_encoded_publish(data: bytes, at: int) -> bytes | None:
    """Return the body of the entry that is encoded at offset ``at``, or None if the entry is not a ``Publish``."""
    return read_published_body(data, at + 1) if at < len(data) and data[at] == _STREAM else None


def _write_uncommon_entry(writer: Writer, entry: _OtherEntry) -> None:
    """Append the encoding of an entry that has no fast path."""
    match entry:
        case (
            Publish()
            | Expire()
            | Configure()
            | Fire()
            | Purge()
            | PurgeRange()
            | DeleteMessage()
            | MessageLost()
            | TrimRange()
            | TrimPerSubject()
        ):
            writer.u64(_STREAM)
            write_stream_entry(writer, entry)
        case PublishBatch():
            writer.u64(kind_for_rules(_BATCH_KINDS, entry.rules))
            writer.u64(len(entry.messages))
            for message in entry.messages:
                write_stream_entry(writer, message)
        case Adopt():
            writer.u64(kind_for_rules(_ADOPT_KINDS, entry.rules))
            writer.blob(entry.config)
            writer.u64(entry.revision)
            writer.i64(entry.timestamp)
        case RestorePart():
            _write_restore_part(writer, entry)
        case CreateConsumer():
            writer.u64(_CREATE_CONSUMER)
            writer.text(entry.name)
            writer.blob(entry.config)
            writer.i64(entry.timestamp)
        case DeleteConsumer() | ReleaseForConsumer() | RemoveUnneeded() | BeginRemoval():
            _write_removal(writer, entry)
        case ForConsumer():
            writer.u64(_FOR_CONSUMER)
            writer.text(entry.name)
            write_consumer_entry(writer, entry.entry)
        case Copied():
            writer.u64(_choose_copied_entry_type_tag(entry))
            write_copied_entry(writer, entry)
        case PassOver():
            writer.u64(kind_for_rules(_PASS_OVER_KINDS, entry.rules))
            writer.u64(entry.seq)
        case _:
            assert_never(entry)


def _choose_copied_entry_type_tag(entry: Copied) -> int:
    if entry.message.rules >= RULES_10:
        return _MIRRORED_ENDING_WITH_ID if entry.rules >= RULES_8 else _COPIED_ENDING
    return _MIRRORED_WITH_ID if entry.rules >= RULES_8 else _COPIED


def _write_removal(writer: Writer, entry: DeleteConsumer | ReleaseForConsumer | RemoveUnneeded | BeginRemoval) -> None:
    match entry:
        case BeginRemoval():
            writer.u64(_BEGIN_REMOVAL)
            writer.blob(encode_long_removal(entry.last))
        case DeleteConsumer():
            writer.u64(_FORGET_CONSUMER if entry.keeps_messages else _DELETE_CONSUMER)
            writer.text(entry.name)
        case ReleaseForConsumer():
            writer.u64(_RELEASE_FOR_CONSUMER)
            writer.text(entry.name)
            writer.u64(entry.end)
            writer.u64(entry.start)
        case RemoveUnneeded():
            writer.u64(_REMOVE_UNNEEDED)
            writer.u64(entry.end)
            writer.u64(entry.start)
        case _:
            assert_never(entry)


def _write_restore_part(writer: Writer, entry: RestorePart) -> None:
    writer.u64(kind_for_rules(_RESTORE_KINDS, entry.rules))
    writer.u64(len(entry.messages))
    for message in entry.messages:
        write_message(writer, message)
    writer.u64(entry.last_seq)
    writer.write_blob_list(entry.consumers)
    writer.i64(entry.timestamp)
    writer.write_bool(entry.more)


def _read_entry(reader: Reader) -> GroupEntry:
    kind = reader.u64()
    if kind == _STREAM:
        return read_stream_entry(reader)
    if kind == _CREATE_CONSUMER:
        return CreateConsumer(reader.text(), reader.blob(), reader.i64())
    if kind in {_DELETE_CONSUMER, _FORGET_CONSUMER, _RELEASE_FOR_CONSUMER, _REMOVE_UNNEEDED, _BEGIN_REMOVAL}:
        return _read_removal_entry(reader, kind)
    if kind == _FOR_CONSUMER:
        return ForConsumer(reader.text(), read_consumer_entry(reader))
    if kind in _ADOPT_KINDS:
        return Adopt(reader.blob(), reader.u64(), reader.i64(), rules=_ADOPT_KINDS[kind])
    if kind in _BATCH_KINDS:
        batch = [_read_publish(reader) for _ in range(reader.count())]
        return PublishBatch(batch, rules=_BATCH_KINDS[kind])
    if kind == _PUBLISHES:
        return Publishes([_read_publish(reader) for _ in range(reader.count())])
    if kind in _RESTORE_KINDS:
        messages = [read_message(reader) for _ in range(reader.count())]
        part = RestorePart(messages, reader.u64(), reader.read_blob_list(), reader.i64(), more=reader.read_bool())
        part.rules = _RESTORE_KINDS[kind]
        return part
    if kind in {_COPIED, _MIRRORED_WITH_ID, _COPIED_ENDING, _MIRRORED_ENDING_WITH_ID}:
        copied = read_copied_entry(reader)
        copied.rules = RULES_8 if kind in (_MIRRORED_WITH_ID, _MIRRORED_ENDING_WITH_ID) else ORIGINAL_RULES
        copied.message.rules = RULES_10 if kind in (_COPIED_ENDING, _MIRRORED_ENDING_WITH_ID) else ORIGINAL_RULES
        return copied
    if kind in _PASS_OVER_KINDS:
        return PassOver(reader.u64(), _PASS_OVER_KINDS[kind])
    raise CorruptData(f"unknown kind of group entry: {kind}")


def _read_removal_entry(
    reader: Reader, kind: int
) -> DeleteConsumer | ReleaseForConsumer | RemoveUnneeded | BeginRemoval:
    if kind == _BEGIN_REMOVAL:
        return BeginRemoval(decode_long_removal(reader.blob()))
    if kind in {_DELETE_CONSUMER, _FORGET_CONSUMER}:
        return DeleteConsumer(reader.text(), keeps_messages=kind == _FORGET_CONSUMER)
    if kind == _RELEASE_FOR_CONSUMER:
        name, end = reader.text(), reader.u64()
        return ReleaseForConsumer(name, reader.u64(), end)
    end = reader.u64()
    return RemoveUnneeded(reader.u64(), end)


def encode_long_removal(entry: LongRemoval) -> bytes:
    """Return the canonical encoding of ``entry``."""
    writer = Writer()
    _write_uncommon_entry(writer, entry)
    return writer.to_bytes()


def decode_long_removal(data: bytes) -> LongRemoval:
    """Decode the result of ``encode_long_removal``. Raise ``CorruptData`` if the bytes are another entry."""
    reader = Reader(data)
    entry = None if Reader(data).u64() == _BEGIN_REMOVAL else _read_entry(reader)
    if not isinstance(entry, (Purge, DeleteConsumer, RemoveUnneeded, Adopt)):
        raise CorruptData("the beginning of a removal names an entry that is not a removal")
    reader.end()
    return entry


def _read_publish(reader: Reader) -> Publish:
    entry = read_stream_entry(reader)
    if not isinstance(entry, Publish):
        raise CorruptData("a batch contains an entry that is not a publish")
    return entry
