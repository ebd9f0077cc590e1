"""Building and parsing of the reply subjects for acks and for flow control.

The old (v1) format of an ack or flow control subject contains the stream and consumer names. The new (v2) format of
these subjects also contains the JetStream domain and a hash of the account name (CON-DLV-001, CON-DLV-002,
CON-PSH-004).
"""

from typing import Final, final

from refjs.core.engine.options import BrokerOptions
from refjs.core.types.digits import U64_MAX, parse_u64
from refjs.core.types.peer_id import peer_id
from refjs.core.types.units import Nanos, Seq, Subject

ACK: Final = "$JS.ACK"
FLOW: Final = "$JS.FC"

_PREFIX: Final = b"$JS.ACK."
_TOKENS: Final = 9
_NUMBERS: Final = 5
_TOKENS_V2_MIN: Final = 11
_NUMBERS_AT: Final = 4
"""The index of the first numeric token in an ack subject of the old (v1) format.

The numeric tokens of an ack subject are the delivery count, the stream sequence, the consumer sequence, the timestamp
and the pending count.
"""

_LAST_TS: Final = (1 << 63) - 1
"""The largest timestamp that can be stored.

The timestamp in an ack subject from a remote server is untrusted and can exceed this limit.
"""


@final
class AckPosition:
    """The stream sequence and the consumer sequence in an ack subject."""

    __slots__ = ("consumer_seq", "seq")

    def __init__(self, seq: Seq, consumer_seq: Seq) -> None:
        self.seq = seq
        self.consumer_seq = consumer_seq


@final
class Delivered:
    """The stream sequence, consumer sequence, timestamp and pending count in the ack subject of a delivery."""

    __slots__ = ("consumer_seq", "pending", "seq", "ts")

    def __init__(self, seq: Seq, consumer_seq: Seq, ts: Nanos, pending: int) -> None:
        self.seq = seq
        self.consumer_seq = consumer_seq
        self.ts = ts
        self.pending = pending


def v1_prefix(kind: str, stream: str, consumer: str) -> Subject:
    """Return the prefix of a v1 ack or flow control subject, which contains the stream and consumer names."""
    return f"{kind}.{stream}.{consumer}.".encode()


def v2_prefix(kind: str, options: BrokerOptions, account: str, stream: str, consumer: str) -> Subject:
    """Return the prefix of a v2 ack or flow control subject, which adds the domain and the account hash."""
    return f"{kind}.{options.domain or '_'}.{peer_id(account)}.{stream}.{consumer}.".encode()


def outgoing_prefix(kind: str, options: BrokerOptions, account: str, stream: str, consumer: str) -> Subject:
    """Return the prefix of the ack or flow control subjects that the server sends to clients.

    The server accepts replies in both the v1 and the v2 subject format, regardless of the format that it sends.
    """
    if options.new_reply_subjects:
        return v2_prefix(kind, options, account, stream, consumer)
    return v1_prefix(kind, stream, consumer)


def to_v1_subject(subject: Subject) -> Subject:
    """Convert an ack subject from the v2 format to the v1 format, and drop any extra tokens at the end.

    Return empty bytes if the ack subject has too few tokens.
    """
    tokens = subject.split(b".")
    if len(tokens) < _TOKENS_V2_MIN:
        return b""
    return b".".join([*tokens[:2], *tokens[4:_TOKENS_V2_MIN]])


def has_all_ack_tokens(subject: Subject) -> bool:
    """Return whether an ack subject in the v1 format has the right number of tokens.

    If an ack subject has the wrong number of tokens, the server behaves as if the subject had no subscriber.
    """
    return subject.count(b".") == _TOKENS - 1


def parse_ack_numeric_tokens(numbers: bytes) -> AckPosition | None:
    """Parse the numeric tokens at the end of an ack subject, or return None if the tokens are invalid."""
    tokens = numbers.split(b".")
    if len(tokens) != _NUMBERS:
        return None
    seq, consumer_seq = parse_clamped_number(tokens[1]), parse_clamped_number(tokens[2])
    return None if seq is None or consumer_seq is None else AckPosition(seq, consumer_seq)


def delivery_count_of(subject: Subject) -> int:
    """Return the delivery count in an ack subject that ``parse_ack_numeric_tokens`` has already accepted."""
    return parse_clamped_number(subject.split(b".")[_NUMBERS_AT]) or 0


def parse_clamped_number(digits: bytes) -> int | None:
    """Parse a decimal number from a client and clamp it to 64 bits. Return None if the text is not a number."""
    number = parse_u64(digits)
    return U64_MAX if number is None and digits.isdigit() else number


def parse_ack_subject(reply: Subject) -> Delivered | None:
    """Parse the reply subject of a delivered message, or return None if it is not a valid ack subject."""
    if not reply.startswith(_PREFIX):
        return None
    tokens = (reply if has_all_ack_tokens(reply) else to_v1_subject(reply)).split(b".")
    if len(tokens) != _TOKENS:
        return None
    seq, consumer_seq, ts, pending = tokens[_NUMBERS_AT + 1 :]
    try:
        found = Delivered(int(seq), int(consumer_seq), int(ts), int(pending))
    except ValueError:
        return None
    return found if 0 <= found.seq <= U64_MAX and -_LAST_TS <= found.ts <= _LAST_TS else None
