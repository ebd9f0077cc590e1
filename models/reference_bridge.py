"""Conversions between ``refjs.reference`` and the core, for the models and tests that compare them."""

from refjs import reference
from refjs.core.stream.entries import Duplicate, Outcome, Publish, Refused, Removed, Skipped, Stored
from refjs.core.types.config import (
    AckPolicy,
    ConsumerConfig,
    DeliverPolicy,
    Discard,
    Retention,
    StorageKind,
    StreamConfig,
)
from refjs.reference.message import Message

Reply = reference.PubAck | reference.ApiError | int
"""A reply from the reference model, which is a publish ack, an error, or the number of messages removed."""


def to_core_config(config: reference.StreamConfig) -> StreamConfig:
    """Convert a stream configuration of the reference model to the core's ``StreamConfig``."""
    return StreamConfig(
        name=config.name,
        subjects=[">"],
        retention=Retention(config.retention),
        max_msgs=config.max_msgs,
        max_bytes=config.max_bytes,
        max_age=config.max_age,
        max_msgs_per_subject=config.max_msgs_per_subject,
        max_msg_size=config.max_msg_size,
        discard=Discard(config.discard),
        discard_new_per_subject=config.discard_new_per_subject,
        storage=StorageKind(config.storage),
        duplicate_window=config.window(),
        first_seq=config.first_seq,
        allow_rollup_hdrs=config.allow_rollup_hdrs,
        allow_msg_ttl=config.allow_msg_ttl,
        deny_delete=config.deny_delete,
        deny_purge=config.deny_purge,
        sealed=config.sealed,
    )


def to_core_consumer_config(config: reference.ConsumerConfig) -> ConsumerConfig:
    """Convert the start position, the filters and the ack settings of a consumer. No default is filled in."""
    return ConsumerConfig(
        deliver_policy=DeliverPolicy(config.deliver_policy),
        opt_start_seq=config.opt_start_seq,
        opt_start_time=config.opt_start_time,
        filter_subject=config.filter_subject,
        filter_subjects=list(config.filter_subjects),
        ack_policy=AckPolicy(config.ack_policy),
        ack_wait=config.ack_wait,
        backoff=list(config.backoff),
        max_deliver=config.max_deliver,
        max_ack_pending=config.max_ack_pending,
    )


def to_publish_entry(message: Message) -> Publish:
    """Return the log entry that publishes ``message`` in the core."""
    block = message.header_block()
    return Publish(message.subject.encode(), len(block), block + message.payload, message.timestamp)


def to_reference_reply(outcome: Outcome) -> Reply:
    """Convert the outcome of a stream operation in the core to the reply type of the reference model."""
    match outcome:
        case Stored():
            return reference.PubAck(outcome.message.seq)
        case Skipped():
            return reference.PubAck(outcome.seq)
        case Duplicate():
            return reference.PubAck(outcome.seq, duplicate=True)
        case Removed():
            return outcome.count
        case Refused():
            return reference.ApiError(outcome.error.code, outcome.error.text)


def stream_fingerprint(stream: reference.Stream) -> tuple[object, ...]:
    """Return a hashable value that is equal for two reference streams only if they behave identically."""
    ids = tuple((message.header("Nats-Msg-Id"), message.seq, message.timestamp) for message in stream.recent)
    return (stream.config, tuple(stream.messages), stream.first_seq, stream.last_seq, ids, stream.last_msg_id)
