"""Parsing and confirmation of the acknowledgements that clients send (CON-ACK-001)."""

from collections.abc import Callable
from typing import Final, final

from refjs.core.account.account import Account
from refjs.core.api_json.delivery_requests import decode_nak_delay
from refjs.core.consumer.entries import Acknowledge, ConsumerEntry, InProgress, Nak, Terminate
from refjs.core.engine.router import Router
from refjs.core.jetstream.consumers.reply_subjects import AckPosition, parse_clamped_number
from refjs.core.replica.outcomes import GroupOutcome
from refjs.core.types.rule_set import LATEST_RULES, RuleSet
from refjs.core.types.units import Nanos, Subject
from refjs.core.wire import headers

Answer = Callable[[GroupOutcome], None]
"""A callback that receives the result of a log entry, if this server proposed the entry and is still the leader."""

NEXT: Final = b"+NXT"
NAK: Final = b"-NAK"
TERM: Final = b"+TERM"
PROGRESS: Final = b"+WPI"


@final
class Ack:
    """A parsed acknowledgement, with its log entry (if any) and whether the client requested another message."""

    __slots__ = ("entry", "next")

    def __init__(self, entry: ConsumerEntry | None, *, next_: bool = False) -> None:
        self.entry = entry
        self.next = next_


def parse_flow_control_ack(block: bytes) -> AckPosition | None:
    """Return the last delivery that a flow control response acknowledges, or None (CON-PSH-007)."""
    consumer_seq = parse_clamped_number(headers.get(block, b"Nats-Last-Consumer") or b"")
    seq = parse_clamped_number(headers.get(block, b"Nats-Last-Stream") or b"")
    return None if seq is None or consumer_seq is None else AckPosition(seq, consumer_seq)


def is_plain_ack(payload: bytes) -> bool:
    """Return whether ``payload`` is a plain positive acknowledgement."""
    return payload in (b"+ACK", b"", b"+OK")


def is_ack_or_term(payload: bytes) -> bool:
    """Return whether ``payload`` is a plain ack or ``+TERM``.

    The server replies to a plain ack or a ``+TERM`` only if the consumer has already delivered the message.
    """
    return is_plain_ack(payload) or payload.startswith(TERM)


def ack_payload_to_log_entry(
    payload: bytes, position: AckPosition, timestamp: Nanos, rules: RuleSet = LATEST_RULES
) -> Ack:
    """Convert an ack payload to a consumer log entry. An unknown ack payload produces no log entry (CON-ACK-001)."""
    if is_plain_ack(payload):
        return Ack(Acknowledge(position.seq, position.consumer_seq, timestamp, rules))
    if payload.startswith(NEXT):
        return Ack(Acknowledge(position.seq, position.consumer_seq, timestamp, rules), next_=True)
    if payload.startswith(NAK):
        return Ack(Nak(position.seq, decode_nak_delay(payload[len(NAK) :]), timestamp))
    if payload == PROGRESS:
        return Ack(InProgress(position.seq, timestamp))
    if payload.startswith(TERM):
        return Ack(Terminate(position.seq, position.consumer_seq, timestamp, rules))
    return Ack(None)


def confirmation(router: Router, account: Account, reply: Subject) -> Answer | None:
    """Return a callback that replies to the client after its ack is applied (CON-ACK-002).

    Return None if the ack has no reply subject.
    """
    if not reply:
        return None

    def confirm(_: GroupOutcome) -> None:
        router.post(account, reply, b"", 0, b"")

    return confirm
