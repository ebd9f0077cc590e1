"""Finds the mistakes in a client's acks, most of which the server accepts or ignores without a word."""

from typing import NamedTuple

from refjs.core.api_json.delivery_requests import decode_nak_delay
from refjs.core.jetstream.consumers import acks
from refjs.core.jetstream.consumers.reply_subjects import (
    AckPosition,
    has_all_ack_tokens,
    parse_clamped_number,
    to_v1_subject,
)
from refjs.core.types.config import AckPolicy
from refjs.core.types.message import Message
from refjs.core.types.units import Nanos, Seq
from refjs.explain_rules.advice import ACK_SOONER, fit_advice_to_consumer
from refjs.explain_rules.phrases import backtick, describe_duration
from refjs.explain_rules.record import Decision, Record, single_seq_ranges
from refjs.explain_rules.servers import Servers


class AckSubject(NamedTuple):
    """The parts of an ack subject that identify one delivery. ``delivery`` is 1 for the first delivery."""

    stream: str
    consumer: str
    delivery: int
    seq: Seq


def parse_ack_subject(subject: bytes) -> AckSubject | None:
    """Parse an ack subject in either format, or return None if the subject is malformed."""
    whole = subject if has_all_ack_tokens(subject) else to_v1_subject(subject)
    if not whole:
        return None
    _, _, stream, consumer, *numbers = whole.split(b".")
    delivery, seq = parse_clamped_number(numbers[0]), parse_clamped_number(numbers[1])
    if delivery is None or seq is None:
        return None
    return AckSubject(stream.decode(errors="replace"), consumer.decode(errors="replace"), delivery, seq)


def find_ack_mistakes(record: Record, servers: Servers, account: str, message: Message, now: Nanos) -> list[Decision]:
    """Return the mistake in an ack as a list with one element, or an empty list if the ack is correct."""
    ack = parse_ack_subject(message.subject)
    if ack is None:
        said = f"The ack on {backtick(message.subject)} was ignored, because its subject is malformed."
        return [Decision("malformed_ack", said, "CON-DLV-001", "Send the ack to the unchanged reply subject.")]
    payload = message.payload()
    mistake = check_ack_payload(ack, payload) or _explain_wrong_ack_target(servers, account, ack)
    if mistake is None and acks.is_ack_or_term(payload):
        mistake = _explain_ack_timing_mistake(record, account, ack, now)
        view = servers.stream(account, ack.stream) if mistake else None
        if mistake and view and view.host and (consumer := view.host.replica.consumers.get(ack.consumer)):
            mistake.change = fit_advice_to_consumer(mistake.change, consumer.config)
    if mistake is None:
        return []
    mistake.stream, mistake.consumer, mistake.seqs = ack.stream, ack.consumer, single_seq_ranges(ack.seq)
    return [mistake]


def check_ack_payload(ack: AckSubject, payload: bytes) -> Decision | None:
    """Return the mistake in the payload of an ack, if it has one."""
    if acks.ack_payload_to_log_entry(payload, AckPosition(ack.seq, 0), 0).entry is None:
        said = f"The ack of message {ack.seq} was ignored, because its payload is not a known kind of ack."
        return Decision("malformed_ack", said, "CON-ACK-001", "Send exactly `+ACK`, `-NAK`, `+WPI` or `+TERM`.")
    delay = payload.removeprefix(acks.NAK).strip()
    if payload.startswith(acks.NAK) and delay and not decode_nak_delay(delay):
        said = f"The delay in the nak of message {ack.seq} could not be parsed, so the message was due immediately."
        return Decision("malformed_ack", said, "CON-ACK-005", 'Send `-NAK 30s` or `-NAK {"delay":30000000000}`.')
    return None


def _explain_wrong_ack_target(servers: Servers, account: str, ack: AckSubject) -> Decision | None:
    view = servers.stream(account, ack.stream)
    if view is None or view.host is None or not view.host.leading:  # The consumer may exist elsewhere.
        return None
    consumer, name = view.host.replica.consumers.get(ack.consumer), backtick(ack.consumer)
    if consumer is None:
        said = f"The ack of message {ack.seq} was ignored, because consumer {name} no longer exists."
        return Decision("ack_without_consumer", said, "CON-DLV-001", "Explain the consumer to see why it was deleted.")
    if consumer.config.ack_policy is AckPolicy.NONE:
        said = f"The ack of message {ack.seq} had no effect, because consumer {name} has the ack policy `none`."
        return Decision("needless_ack", said, "CON-DLV-004", "Create the consumer with the ack policy `explicit`.")
    return None


def _explain_ack_timing_mistake(record: Record, account: str, ack: AckSubject, now: Nanos) -> Decision | None:
    delivery = record.deliveries.get((account, ack.stream, ack.consumer, ack.seq))
    if delivery is None:
        return None
    if ack.delivery < delivery.count and not delivery.follows_nak:
        took = (
            f" {describe_duration(now - delivery.previous_at)} after its delivery,"
            if ack.delivery + 1 == delivery.count
            else ""
        )
        said = f"The ack of message {ack.seq} arrived{took} after the server had already sent the message again."
        if delivery.ack_wait:
            said += f" The ack wait is {describe_duration(delivery.ack_wait)}."
        return Decision("late_ack", said, "CON-ACK-010", ACK_SOONER)
    if not delivery.is_acked and delivery.nak_delay is None and 0 < delivery.deadline < now:
        said = (
            f"The ack of message {ack.seq} arrived {describe_duration(now - delivery.deadline)} after the ack "
            "wait had expired. "
            "It was accepted, but a waiting client would have received the message again."
        )
        return Decision("late_ack", said, "CON-ACK-014", ACK_SOONER)
    return None
