"""Acknowledgements: what they mean, and how they are confirmed (CON-ACK-001)."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, TypeAlias, final

from refjs.account.account import Account
from refjs.api_json.delivery_requests import decode_nak_delay
from refjs.consumer.entries import Acknowledge, ConsumerEntry, InProgress, Nak, Terminate
from refjs.engine.router import Router
from refjs.jetstream.consumers.reply_subjects import AckPosition, clients_number
from refjs.replica.outcomes import GroupOutcome
from refjs.types.units import Nanos, Subject
from refjs.wire import headers

Answer: TypeAlias = Callable[[GroupOutcome], None]
"""Called with what became of an entry, where this server proposed it and still leads."""

NEXT: Final = b"+NXT"
NAK: Final = b"-NAK"
TERM: Final = b"+TERM"
PROGRESS: Final = b"+WPI"


@final
class Ack:
    """An acknowledgement understood: the entry to propose, if any, and whether the next message is asked for."""

    __slots__ = ("entry", "next")

    def __init__(self, entry: ConsumerEntry | None, *, next_: bool = False) -> None:
        self.entry = entry
        self.next = next_


def flow_control_position(block: bytes) -> AckPosition | None:
    """Return the delivery up to which an answer to a flow-control request acknowledges (CON-PSH-007)."""
    consumer_seq = clients_number(headers.get(block, b"Nats-Last-Consumer") or b"")
    seq = clients_number(headers.get(block, b"Nats-Last-Stream") or b"")
    return None if seq is None or consumer_seq is None else AckPosition(seq, consumer_seq)


def is_plain(payload: bytes) -> bool:
    """Tell whether ``payload`` says that a message was worked on, and nothing else."""
    return payload in (b"+ACK", b"", b"+OK")


def is_final_ack(payload: bytes) -> bool:
    """Tell whether ``payload`` says that a message is done with; only of one that was delivered is that confirmed."""
    return is_plain(payload) or payload.startswith(TERM)


def parse_ack(payload: bytes, position: AckPosition, timestamp: Nanos) -> Ack:
    """Return what ``payload`` says of the delivery at ``position``; unknown words change nothing (CON-ACK-001)."""
    if is_plain(payload):
        return Ack(Acknowledge(position.seq, position.consumer_seq, timestamp))
    if payload.startswith(NEXT):
        return Ack(Acknowledge(position.seq, position.consumer_seq, timestamp), next_=True)
    if payload.startswith(NAK):
        return Ack(Nak(position.seq, decode_nak_delay(payload[len(NAK) :]), timestamp))
    if payload == PROGRESS:
        return Ack(InProgress(position.seq, timestamp))
    if payload.startswith(TERM):
        return Ack(Terminate(position.seq, position.consumer_seq, timestamp))
    return Ack(None)


def confirmation(router: Router, account: Account, reply: Subject) -> Answer | None:
    """Return what confirms an ack to the client that asked for it, once it is applied (CON-ACK-002)."""
    if not reply:
        return None

    def confirm(_: GroupOutcome) -> None:
        router.post(account, reply, b"", 0, b"")

    return confirm
