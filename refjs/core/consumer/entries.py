"""The log entries that change a consumer's durable state, and their binary encoding."""

from __future__ import annotations

from typing import Final, TypeAlias, assert_never, final

from refjs.core.storage.codec import CorruptData, Reader, Writer
from refjs.core.types.units import Nanos, Seq


@final
class Deliver:
    """Deliver the messages at ``seqs`` in the given order. One entry can mix redeliveries and new messages.

    ``revision`` identifies the consumer configuration under which the leader chose the messages. If the consumer was
    updated after the leader chose the messages, the ``Deliver`` entry has no effect. Applying an outdated ``Deliver``
    entry could skip messages that match the consumer's new filters.
    """

    __slots__ = ("revision", "seqs", "timestamp")

    def __init__(self, seqs: list[Seq], timestamp: Nanos, revision: int) -> None:
        self.seqs = seqs
        self.timestamp = timestamp
        self.revision = revision


@final
class Acknowledge:
    """A client acknowledged delivery ``consumer_seq`` of the message at ``seq`` (CON-ACK-001, CON-ACK-004)."""

    __slots__ = ("consumer_seq", "seq", "timestamp")

    def __init__(self, seq: Seq, consumer_seq: Seq, timestamp: Nanos) -> None:
        self.seq = seq
        self.consumer_seq = consumer_seq
        self.timestamp = timestamp


@final
class AcknowledgeEach:
    """A batch of explicit acks, equivalent to one ``Acknowledge`` entry for each sequence in ``seqs``."""

    __slots__ = ("seqs", "timestamp")

    def __init__(self, seqs: list[Seq], timestamp: Nanos) -> None:
        self.seqs = seqs
        self.timestamp = timestamp


@final
class Nak:
    """A client sent ``-NAK`` to request a redelivery of the message at ``seq`` after ``delay`` ns (CON-ACK-005)."""

    __slots__ = ("delay", "seq", "timestamp")

    def __init__(self, seq: Seq, delay: Nanos, timestamp: Nanos) -> None:
        self.seq = seq
        self.delay = delay
        self.timestamp = timestamp


@final
class InProgress:
    """A client sent ``+WPI`` to restart the ack timer of the message at ``seq`` (CON-ACK-007)."""

    __slots__ = ("seq", "timestamp")

    def __init__(self, seq: Seq, timestamp: Nanos) -> None:
        self.seq = seq
        self.timestamp = timestamp


@final
class Terminate:
    """A client sent ``+TERM`` to stop all redeliveries of the message at ``seq`` (CON-ACK-008)."""

    __slots__ = ("consumer_seq", "seq", "timestamp")

    def __init__(self, seq: Seq, consumer_seq: Seq, timestamp: Nanos) -> None:
        self.seq = seq
        self.consumer_seq = consumer_seq
        self.timestamp = timestamp


@final
class AdvanceTime:
    """Advance the consumer's clock, and queue the messages whose ack wait has ended for redelivery (CON-ACK-010)."""

    __slots__ = ("timestamp",)

    def __init__(self, timestamp: Nanos) -> None:
        self.timestamp = timestamp


@final
class ExhaustDeliveries:
    """The message at ``seq`` was delivered ``max_deliver`` times without an acknowledgement (CON-ACK-012)."""

    __slots__ = ("seq", "timestamp")

    def __init__(self, seq: Seq, timestamp: Nanos) -> None:
        self.seq = seq
        self.timestamp = timestamp


@final
class Requeue:
    """Move a message to the back of the redelivery queue because no waiting request can take it (CON-DLV-010)."""

    __slots__ = ("seq", "timestamp")

    def __init__(self, seq: Seq, timestamp: Nanos) -> None:
        self.seq = seq
        self.timestamp = timestamp


@final
class Skip:
    """Move the consumer to ``seq`` because no earlier message matches its filters (CON-POS-014).

    A ``Skip`` entry has no effect if the consumer was updated or reset after the entry was proposed.
    """

    __slots__ = ("revision", "seq", "timestamp")

    def __init__(self, seq: Seq, timestamp: Nanos, revision: int) -> None:
        self.seq = seq
        self.timestamp = timestamp
        self.revision = revision


@final
class Reset:
    """Forget all deliveries and restart the consumer at ``seq`` (CON-RST-001).

    If ``seq`` is 0, the consumer restarts after its ack floor. With ``to_latest``, the consumer also skips each stored
    message that is not the last on its subject.
    """

    __slots__ = ("seq", "timestamp", "to_latest")

    def __init__(self, seq: Seq, timestamp: Nanos, *, to_latest: bool = False) -> None:
        self.seq = seq
        self.timestamp = timestamp
        self.to_latest = to_latest


@final
class Reconfigure:
    """Replace the consumer's configuration (CON-CFG-034). ``config`` uses the encoding of ``types.plain``."""

    __slots__ = ("config",)

    def __init__(self, config: bytes) -> None:
        self.config = config


ConsumerEntry: TypeAlias = (
    Deliver
    | Acknowledge
    | AcknowledgeEach
    | Nak
    | InProgress
    | Terminate
    | AdvanceTime
    | ExhaustDeliveries
    | Requeue
    | Skip
    | Reset
    | Reconfigure
)

_DELIVER: Final = 1
_ACKNOWLEDGE: Final = 2
_REFUSE: Final = 3
_EXTEND: Final = 4
_TERMINATE: Final = 5
_PASS_TIME: Final = 6
_GIVE_UP: Final = 7
_RECONFIGURE: Final = 8
_SKIP: Final = 9
_RESET: Final = 10
_ACKNOWLEDGE_EACH: Final = 11
_PUT_BACK: Final = 12
_RESET_TO_LATEST: Final = 13

_Brief: TypeAlias = InProgress | ExhaustDeliveries | Requeue | Reset
"""The entry types that contain only a sequence and a timestamp."""

_BRIEF: Final[dict[int, type[_Brief]]] = {
    _EXTEND: InProgress,
    _GIVE_UP: ExhaustDeliveries,
    _PUT_BACK: Requeue,
    _RESET: Reset,
}
_KIND_OF_BRIEF: Final[dict[type[_Brief], int]] = {entry: kind for kind, entry in _BRIEF.items()}


def write_consumer_entry(writer: Writer, entry: ConsumerEntry) -> None:
    """Append the canonical encoding of ``entry``."""
    match entry:
        case Deliver():
            writer.u64(_DELIVER)
            writer.u64s(entry.seqs)
            writer.i64(entry.timestamp)
            writer.u64(entry.revision)
        case Acknowledge():
            _write_common_fields(writer, _ACKNOWLEDGE, entry.seq, entry.timestamp)
            writer.u64(entry.consumer_seq)
        case AcknowledgeEach():
            writer.u64(_ACKNOWLEDGE_EACH)
            writer.u64s(entry.seqs)
            writer.i64(entry.timestamp)
        case Nak():
            _write_common_fields(writer, _REFUSE, entry.seq, entry.timestamp)
            writer.i64(entry.delay)
        case Reset() if entry.to_latest:
            _write_common_fields(writer, _RESET_TO_LATEST, entry.seq, entry.timestamp)
        case InProgress() | ExhaustDeliveries() | Requeue() | Reset():
            _write_common_fields(writer, _KIND_OF_BRIEF[type(entry)], entry.seq, entry.timestamp)
        case Terminate():
            _write_common_fields(writer, _TERMINATE, entry.seq, entry.timestamp)
            writer.u64(entry.consumer_seq)
        case AdvanceTime():
            _write_common_fields(writer, _PASS_TIME, 0, entry.timestamp)
        case Skip():
            _write_common_fields(writer, _SKIP, entry.seq, entry.timestamp)
            writer.u64(entry.revision)
        case Reconfigure():
            writer.u64(_RECONFIGURE)
            writer.blob(entry.config)
        case _:
            assert_never(entry)


def _write_common_fields(writer: Writer, kind: int, seq: Seq, timestamp: Nanos) -> None:
    writer.u64(kind)
    writer.u64(seq)
    writer.i64(timestamp)


def read_consumer_entry(reader: Reader) -> ConsumerEntry:
    """Decode the next consumer entry. Raise ``CorruptData`` if the bytes are not a valid entry."""
    kind = reader.u64()
    if kind == _DELIVER:
        return Deliver(reader.u64s(), reader.i64(), reader.u64())
    if kind == _ACKNOWLEDGE_EACH:
        return AcknowledgeEach(reader.u64s(), reader.i64())
    if kind == _RECONFIGURE:
        return Reconfigure(reader.blob())
    seq, timestamp = reader.u64(), reader.i64()
    if kind in _BRIEF:
        return _BRIEF[kind](seq, timestamp)
    if kind == _RESET_TO_LATEST:
        return Reset(seq, timestamp, to_latest=True)
    if kind == _ACKNOWLEDGE:
        return Acknowledge(seq, reader.u64(), timestamp)
    if kind == _REFUSE:
        return Nak(seq, reader.i64(), timestamp)
    if kind == _TERMINATE:
        return Terminate(seq, reader.u64(), timestamp)
    if kind == _PASS_TIME:
        return AdvanceTime(timestamp)
    if kind == _SKIP:
        return Skip(seq, timestamp, reader.u64())
    raise CorruptData(f"unknown kind of consumer entry: {kind}")
