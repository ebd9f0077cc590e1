"""Translates the core's settings, messages and replicas into the terms of ``refjs.reference``."""

from __future__ import annotations

from dataclasses import fields
from typing import TYPE_CHECKING, Any

from refjs.core.consumer.consumer import Consumer
from refjs.core.replica.replica import Replica
from refjs.core.stream.duplicate_window import is_hashed_msg_id
from refjs.core.stream.entries import Publish
from refjs.core.types import config as core
from refjs.core.types.message import Message as WireMessage
from refjs.core.types.message import StoredMessage
from refjs.reference.config import ConsumerConfig, ConsumerLimits, Republish, Source, StreamConfig
from refjs.reference.consumer import AckPending, SequencePair
from refjs.reference.message import Message
from refjs.reference.transform import Transform
from sim.checkers.reference.model import ModelConsumer, ModelStream, UnmodelledError

if TYPE_CHECKING:
    from _typeshed import DataclassInstance


def _copy_shared_fields(record: object, kind: type[DataclassInstance], **converted: object) -> dict[str, Any]:
    """Return the values of ``record`` for the fields of ``kind``. Both name their fields as the API does."""
    values = {each.name: getattr(record, each.name) for each in fields(kind) if hasattr(record, each.name)}
    return {name: tuple(value) if isinstance(value, list) else value for name, value in (values | converted).items()}


def _convert_source(source: core.StreamSource) -> Source:
    transforms = tuple(Transform(each.src, each.dest) for each in source.subject_transforms)
    return Source(**_copy_shared_fields(source, Source, subject_transforms=transforms))


def convert_stream_config(config: core.StreamConfig) -> StreamConfig:
    """Return the settings of a stream."""
    transform, republish = config.subject_transform, config.republish
    nested = {
        "subject_transform": None if transform is None else Transform(transform.src, transform.dest),
        "republish": None if republish is None else Republish(**_copy_shared_fields(republish, Republish)),
        "consumer_limits": ConsumerLimits(**_copy_shared_fields(config.consumer_limits, ConsumerLimits)),
        "mirror": None if config.mirror is None else _convert_source(config.mirror),
        "sources": tuple(map(_convert_source, config.sources)),
    }
    return StreamConfig(**_copy_shared_fields(config, StreamConfig, **nested))


def convert_consumer_config(config: core.ConsumerConfig) -> ConsumerConfig:
    """Return the settings of a consumer."""
    return ConsumerConfig(**_copy_shared_fields(config, ConsumerConfig, durable=bool(config.durable_name)))


def convert_message(seq: int, timestamp: int, source: Publish | StoredMessage | WireMessage) -> Message:
    """Return a message. The reference knows only subjects in UTF-8 and headers in their usual layout."""
    body = source.body
    block = body[: source.header_size]
    lines = [line.partition(": ") for line in block.decode(errors="replace").split("\r\n")[1:-2]]
    subject = source.subject.decode(errors="replace")
    message = Message(seq, timestamp, subject, body[len(block) :], tuple((name, value) for name, _, value in lines))
    if message.header_block() != block or subject.encode() != source.subject:
        raise UnmodelledError("an unusual subject or header block")
    return message


def convert_replica(replica: Replica) -> tuple[ModelStream, dict[str, ModelConsumer]]:
    """Return a stream and consumers that have the state of ``replica``."""
    known, store = replica.stream, replica.stream.store
    ids = list(known.window.items())
    if known.lost_totals.seqs or any(map(is_hashed_msg_id, [known.last_msg_id, *(each for each, _ in ids)])):
        raise UnmodelledError("a lost total or an erased message ID")
    stream = ModelStream(convert_stream_config(known.config))
    stream.messages = [convert_message(each.seq, each.ts, each) for each in store.messages()]
    stream.last_seq, stream.is_new = store.last_seq, store.first_seq == 0
    stream.last_msg_id = known.last_msg_id.decode(errors="replace")
    stream.recent = [
        Message(seq, timestamp, "", b"", (("Nats-Msg-Id", msg_id.decode(errors="replace")),))
        for msg_id, (timestamp, seq) in sorted(ids, key=lambda each: each[1])
    ]
    stream.used_ids = {each.header("Nats-Msg-Id") for each in stream.recent}
    return stream, {name: _convert_consumer(each, stream) for name, each in replica.consumers.items()}


def _convert_consumer(known: Consumer, stream: ModelStream) -> ModelConsumer:
    consumer = ModelConsumer(known.name, convert_consumer_config(known.config), stream, known.timestamp)
    consumer.initial, consumer.next_seq, consumer.revision = list(known.first), known.next_seq, known.revision
    consumer.delivered = SequencePair(known.delivered.consumer_seq, known.delivered.stream_seq)
    consumer.ack_floor = SequencePair(known.ack_floor.consumer_seq, known.ack_floor.stream_seq)
    consumer.ack_pending = {
        seq: AckPending(each.consumer_seq, known.deliveries.get(seq, 1), each.deadline)
        for seq, each in known.pending.items()
    }
    consumer.redelivery_queue = list(known.pending.iter_redelivery_queue())
    consumer.exhausted = set(known.exhausted)
    consumer.unconfirmed = {seq: each.consumer_seq for seq, each in known.unconfirmed.items()}
    return consumer
