"""Classifies the messages between a test server and its clients by kind, stream and consumer."""

from typing import Final, NamedTuple

from refjs.core.jetstream.consumers.reply_subjects import has_all_ack_tokens, parse_clamped_number, to_v1_subject
from refjs.core.types.units import Seq, Subject

_ACK: Final = b"$JS.ACK."
_VERBS_WITH_OBJECT: Final = frozenset((b"MSG", b"LEADER", b"PEER", b"DURABLE"))
"""The API verbs that consist of two tokens, such as ``MSG.GET``."""


class Traffic(NamedTuple):
    """One message. ``kind`` is publish, ack, pull, api, delivery or reply. An unknown field is empty."""

    kind: str
    subject: Subject
    stream: str = ""
    consumer: str = ""
    seq: Seq = 0
    """The stream sequence of a delivered or acknowledged message."""


def classify_inbound(subject: Subject) -> Traffic:
    """Classify a message that a client has published. The stream of a plain publish is not looked up."""
    if subject.startswith(_ACK):
        return _classify_by_ack_subject("ack", subject, subject)
    if subject.startswith(b"$JS."):
        tokens = subject.split(b".")
        if b"API" in tokens[1:3]:  # A domain may precede ``API``.
            return _classify_api_request(subject, tokens[tokens.index(b"API") + 1 :])
    return Traffic("publish", subject)


def classify_outbound(subject: Subject, reply: Subject) -> Traffic:
    """Classify a message that the server sends to a client."""
    if reply.startswith(_ACK):
        return _classify_by_ack_subject("delivery", subject, reply)
    return Traffic("reply" if subject.startswith(b"_INBOX.") else "delivery", subject)


def _classify_by_ack_subject(kind: str, subject: Subject, ack: Subject) -> Traffic:
    old = ack if has_all_ack_tokens(ack) else to_v1_subject(ack)
    if not old:
        return Traffic(kind, subject)
    _, _, stream, consumer, _, seq, *_ = old.split(b".")
    return Traffic(
        kind, subject, _decode_subject_token(stream), _decode_subject_token(consumer), parse_clamped_number(seq) or 0
    )


def _classify_api_request(subject: Subject, tokens: list[bytes]) -> Traffic:
    padded = tokens + [b""] * 5
    group, verb, names = padded[0], padded[1], padded[2:]
    if group not in (b"STREAM", b"CONSUMER", b"DIRECT"):
        return Traffic("api", subject)
    is_pull = (group, verb, names[0]) == (b"CONSUMER", b"MSG", b"NEXT")
    stream, consumer, *_ = names[1:] if verb in _VERBS_WITH_OBJECT else names
    return Traffic(
        "pull" if is_pull else "api",
        subject,
        _decode_subject_token(stream),
        _decode_subject_token(consumer) if group == b"CONSUMER" else "",
    )


def _decode_subject_token(token: bytes) -> str:
    return token.decode(errors="replace")
