"""The log entries that change a consumer's durable state, and their binary encoding."""

from typing import Final, assert_never, final

from refjs.core.storage.codec import CorruptData, Reader, Writer
from refjs.core.types.rule_set import ORIGINAL_RULES, RULES_11, RuleSet
from refjs.core.types.units import Nanos, Seq


@final
class Deliver:
    """Deliver the messages at ``seqs`` in the given order. One entry can mix redeliveries and new messages.

    ``revision`` identifies the consumer configuration under which the leader chose the messages. If the consumer was
    updated after the leader chose the messages, the ``Deliver`` entry has no effect. Applying an outdated ``Deliver``
    entry could skip messages that match the consumer's new filters.

    From ``RULES_11``, a delivery that no ack wait would repeat stays unconfirmed until a ``ConfirmSent`` entry covers
    it. ``repeats`` lists the unconfirmed deliveries that are sent again before ``seqs`` (CON-DLV-011).
    """

    __slots__ = ("repeats", "revision", "rules", "seqs", "timestamp")

    def __init__(
        self,
        seqs: list[Seq],
        timestamp: Nanos,
        revision: int,
        rules: RuleSet = ORIGINAL_RULES,
        repeats: list[Seq] | None = None,
    ) -> None:
        self.seqs = seqs
        self.timestamp = timestamp
        self.revision = revision
        self.rules = rules
        self.repeats = repeats or None


@final
class ConfirmSent:
    """The deliveries up to ``consumer_seq`` have reached their subscribers (CON-DLV-011). It needs ``RULES_11``."""

    __slots__ = ("consumer_seq",)

    def __init__(self, consumer_seq: Seq) -> None:
        self.consumer_seq = consumer_seq


@final
class Acknowledge:
    """A client acknowledged delivery ``consumer_seq`` of the message at ``seq`` (CON-ACK-001, CON-ACK-004).

    From ``RULES_11``, an ack that covers earlier messages keeps the ack floor below every unacknowledged delivery.
    """

    __slots__ = ("consumer_seq", "rules", "seq", "timestamp")

    def __init__(self, seq: Seq, consumer_seq: Seq, timestamp: Nanos, rules: RuleSet = ORIGINAL_RULES) -> None:
        self.seq = seq
        self.consumer_seq = consumer_seq
        self.timestamp = timestamp
        self.rules = rules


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

    __slots__ = ("consumer_seq", "rules", "seq", "timestamp")

    def __init__(self, seq: Seq, consumer_seq: Seq, timestamp: Nanos, rules: RuleSet = ORIGINAL_RULES) -> None:
        self.seq = seq
        self.consumer_seq = consumer_seq
        self.timestamp = timestamp
        self.rules = rules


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


ConsumerEntry = (
    Deliver
    | ConfirmSent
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
_DELIVER_UNCONFIRMED: Final = 14
_CONFIRM_SENT: Final = 15
_ACKNOWLEDGE_11: Final = 16
_TERMINATE_11: Final = 17

type _Brief = InProgress | ExhaustDeliveries | Requeue | Reset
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
            _write_delivery(writer, entry)
        case ConfirmSent():
            writer.u64(_CONFIRM_SENT)
            writer.u64(entry.consumer_seq)
        case Acknowledge() | Terminate():
            _write_ack(writer, entry)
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


def _write_delivery(writer: Writer, entry: Deliver) -> None:
    writer.u64(_DELIVER_UNCONFIRMED if entry.rules >= RULES_11 else _DELIVER)
    writer.u64s(entry.seqs)
    writer.i64(entry.timestamp)
    writer.u64(entry.revision)
    if entry.rules >= RULES_11:
        writer.u64s(entry.repeats or [])


def _write_ack(writer: Writer, entry: Acknowledge | Terminate) -> None:
    old, new = (_ACKNOWLEDGE, _ACKNOWLEDGE_11) if isinstance(entry, Acknowledge) else (_TERMINATE, _TERMINATE_11)
    _write_common_fields(writer, new if entry.rules >= RULES_11 else old, entry.seq, entry.timestamp)
    writer.u64(entry.consumer_seq)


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
    if kind == _DELIVER_UNCONFIRMED:
        return Deliver(reader.u64s(), reader.i64(), reader.u64(), RULES_11, reader.u64s())
    if kind == _CONFIRM_SENT:
        return ConfirmSent(reader.u64())
    return _read_entry_with_common_fields(reader, kind)


def _read_entry_with_common_fields(reader: Reader, kind: int) -> ConsumerEntry:
    seq, timestamp = reader.u64(), reader.i64()
    if kind in _BRIEF:
        return _BRIEF[kind](seq, timestamp)
    if kind == _RESET_TO_LATEST:
        return Reset(seq, timestamp, to_latest=True)
    if kind in (_ACKNOWLEDGE, _ACKNOWLEDGE_11):
        return Acknowledge(seq, reader.u64(), timestamp, ORIGINAL_RULES if kind == _ACKNOWLEDGE else RULES_11)
    if kind == _REFUSE:
        return Nak(seq, reader.i64(), timestamp)
    if kind in (_TERMINATE, _TERMINATE_11):
        return Terminate(seq, reader.u64(), timestamp, ORIGINAL_RULES if kind == _TERMINATE else RULES_11)
    if kind == _PASS_TIME:
        return AdvanceTime(timestamp)
    if kind == _SKIP:
        return Skip(seq, timestamp, reader.u64())
    raise CorruptData(f"unknown kind of consumer entry: {kind}")
