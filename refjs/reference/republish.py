"""Sends a copy of each newly stored message to core NATS subscribers, if the stream has ``republish``."""

from dataclasses import replace

from refjs.reference.pubsub import PubSub
from refjs.reference.reading import describe_position
from refjs.reference.stream import Accepted, Stream
from refjs.reference.subjects import is_literal, is_reserved


def republish(stream: Stream, pubsub: PubSub, accepted: Accepted) -> None:
    """Publish the copy (STR-RPB-001). A duplicate or a rejected message never gets this far (STR-RPB-003)."""
    config, message = stream.config.republish, accepted.message
    if config is None or not config.dest:
        return
    subject = config.apply(message.subject)
    if subject is None or not is_literal(subject) or is_reserved(subject):  # STR-RPB-004
        return
    copy = message.with_headers(*describe_position(stream, message), ("Nats-Last-Sequence", str(accepted.previous)))
    pubsub.send(
        subject, replace(copy.without_payload() if config.headers_only else copy, subject=subject)
    )  # STR-RPB-002
