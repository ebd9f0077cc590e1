"""The subjects on which clients answer a consumer: how they begin, and what an ack subject says of its delivery.

Each has an old and a new form (CON-DLV-001, CON-DLV-002, CON-PSH-004).
"""

from __future__ import annotations

from typing import Final, final

from refjs.engine.options import BrokerOptions
from refjs.types.digits import U64_MAX, read_u64
from refjs.types.peer_id import peer_id
from refjs.types.units import Nanos, Seq, Subject

ACK: Final = "$JS.ACK"
FLOW: Final = "$JS.FC"

_PREFIX: Final = b"$JS.ACK."
_TOKENS: Final = 9
_NUMBERS: Final = 5
_TOKENS_V2_MIN: Final = 11
_NUMBERS_AT: Final = 4
"""From there on: the how many-th delivery, the stream's sequence, the consumer's, the time, what waits."""

_LAST_TS: Final = (1 << 63) - 1
"""The latest time that can be stored; an origin elsewhere may say anything."""


@final
class AckPosition:
    """Which delivery an ack subject names."""

    __slots__ = ("consumer_seq", "seq")

    def __init__(self, seq: Seq, consumer_seq: Seq) -> None:
        self.seq = seq
        self.consumer_seq = consumer_seq


@final
class Delivered:
    """One delivery: which message, the how many-th of its consumer, stored when, and how many wait behind it."""

    __slots__ = ("consumer_seq", "pending", "seq", "ts")

    def __init__(self, seq: Seq, consumer_seq: Seq, ts: Nanos, pending: int) -> None:
        self.seq = seq
        self.consumer_seq = consumer_seq
        self.ts = ts
        self.pending = pending


def old_form(kind: str, stream: str, consumer: str) -> Subject:
    """Return how the subjects of ``kind`` begin that name stream and consumer only."""
    return f"{kind}.{stream}.{consumer}.".encode()


def new_form(kind: str, options: BrokerOptions, account: str, stream: str, consumer: str) -> Subject:
    """Return how those begin that name the domain and the account before them."""
    return f"{kind}.{options.domain or '_'}.{peer_id(account)}.{stream}.{consumer}.".encode()


def sent_form(kind: str, options: BrokerOptions, account: str, stream: str, consumer: str) -> Subject:
    """Return how those begin that clients are told to answer on; the server listens on both forms."""
    if options.new_reply_subjects:
        return new_form(kind, options, account, stream, consumer)
    return old_form(kind, stream, consumer)


def in_old_form(subject: Subject) -> Subject:
    """Return the old form of an ack subject of the new one, which may end in more tokens; empty: it is too short."""
    tokens = subject.split(b".")
    if len(tokens) < _TOKENS_V2_MIN:
        return b""
    return b".".join([*tokens[:2], *tokens[4:_TOKENS_V2_MIN]])


def is_whole(subject: Subject) -> bool:
    """Tell whether an ack subject of the old form has as many tokens as it must; else it has no receiver."""
    return subject.count(b".") == _TOKENS - 1


def parse_position(numbers: bytes) -> AckPosition | None:
    """Return the delivery that an ack subject names by its ``numbers``, which stand behind the old form."""
    tokens = numbers.split(b".")
    if len(tokens) != _NUMBERS:
        return None
    seq, consumer_seq = clients_number(tokens[1]), clients_number(tokens[2])
    return None if seq is None or consumer_seq is None else AckPosition(seq, consumer_seq)


def deliveries_of(subject: Subject) -> int:
    """Return which delivery of its message an ack subject names; it has been read by ``parse_position``."""
    return clients_number(subject.split(b".")[_NUMBERS_AT]) or 0


def clients_number(digits: bytes) -> int | None:
    """Return the number that a client wrote, cut to 64 bits, or None where it wrote none."""
    number = read_u64(digits)
    return U64_MAX if number is None and digits.isdigit() else number


def read_delivered(reply: Subject) -> Delivered | None:
    """Return what ``reply`` says of the delivery, or None where it belongs to none."""
    if not reply.startswith(_PREFIX):
        return None
    tokens = (reply if is_whole(reply) else in_old_form(reply)).split(b".")
    if len(tokens) != _TOKENS:
        return None
    seq, consumer_seq, ts, pending = tokens[_NUMBERS_AT + 1 :]
    try:
        found = Delivered(int(seq), int(consumer_seq), int(ts), int(pending))
    except ValueError:
        return None
    return found if 0 <= found.seq <= U64_MAX and -_LAST_TS <= found.ts <= _LAST_TS else None
