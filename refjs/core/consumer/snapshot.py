"""The canonical encoding of a consumer's state, used for snapshots, state digests and copies."""

from collections import OrderedDict
from collections.abc import Collection
from typing import Final

from refjs.core.consumer.consumer import Consumer, Delivery, Start
from refjs.core.storage.codec import Reader, Writer
from refjs.core.types.internal_sizes import DEFAULT_SIZES, Sizes
from refjs.core.types.plain import decode_consumer_config
from refjs.core.types.records import SequenceInfo
from refjs.core.types.steps import Steps, finish, sort_in_steps, split_into_chunks
from refjs.core.types.units import Seq

_CONSUMER_WORK: Final = 8
"""The work of encoding a consumer without deliveries."""


def write_consumer(writer: Writer, consumer: Consumer) -> None:
    """Append the canonical encoding of ``consumer``."""
    finish(write_consumer_in_steps(writer, consumer, DEFAULT_SIZES))


def write_consumer_in_steps(writer: Writer, consumer: Consumer, sizes: Sizes) -> Steps[None]:
    """Do what ``write_consumer`` does."""
    if consumer.unconfirmed:  # An empty name introduces them, so that other consumers keep the encoding of format 10.
        writer.text("")
        writer.u64(len(consumer.unconfirmed))
        for each in consumer.unconfirmed.values():
            writer.u64(each.seq)
            writer.u64(each.consumer_seq)
            writer.u64(each.deliveries)
            yield 1
    writer.text(consumer.name)
    writer.blob(consumer.encode_config())
    writer.i64(consumer.created)
    writer.i64(consumer.timestamp)
    writer.u64(consumer.revision)
    writer.u64(consumer.next_seq)
    yield from _write_seqs(writer, consumer.first, sizes)
    _write_sequence_info(writer, consumer.delivered)
    _write_sequence_info(writer, consumer.ack_floor)
    writer.u64(consumer.num_pending)
    writer.u64(len(consumer.pending))
    for seq, pending in consumer.pending.items():
        writer.u64(seq)
        writer.u64(pending.consumer_seq)
        writer.i64(pending.deadline)
        yield 1
    yield from _write_seqs(writer, list(consumer.pending.iter_redelivery_queue()), sizes)
    writer.u64(len(consumer.deliveries))
    for seq in (yield from sort_in_steps(list(consumer.deliveries), sizes)):
        writer.u64(seq)
        writer.u64(consumer.deliveries[seq])
        yield 1
    exhausted = yield from sort_in_steps(list(consumer.exhausted), sizes)
    yield from _write_seqs(writer, exhausted, sizes)
    yield _CONSUMER_WORK


def _write_seqs(writer: Writer, seqs: Collection[Seq], sizes: Sizes) -> Steps[None]:
    writer.u64(len(seqs))
    for chunk in split_into_chunks(seqs, sizes.chunk):
        for seq in chunk:
            writer.u64(seq)
        yield 2


def read_consumer(reader: Reader) -> Consumer:
    """Decode a consumer that ``write_consumer`` encoded."""
    name = reader.text()
    unconfirmed = [] if name else [_read_delivery(reader) for _ in range(reader.count())]
    name = name or reader.text()
    config = decode_consumer_config(reader.blob())
    created, timestamp, revision, next_seq = reader.i64(), reader.i64(), reader.u64(), reader.u64()
    consumer = Consumer(name, config, created, Start(next_seq, 0, []))
    consumer.timestamp = timestamp
    consumer.revision = revision
    consumer.first = OrderedDict.fromkeys(reader.u64s())
    consumer.delivered = _read_sequence_info(reader)
    consumer.ack_floor = _read_sequence_info(reader)
    consumer.num_pending = reader.u64()
    for _ in range(reader.count()):
        consumer.pending.add(reader.u64(), reader.u64(), reader.i64())
    for seq in reader.u64s():
        consumer.pending.queue(seq)
    for _ in range(reader.count()):
        seq = reader.u64()
        consumer.deliveries[seq] = reader.u64()
    consumer.exhausted = dict.fromkeys(reader.u64s())
    consumer.unconfirmed = {each.seq: each for each in unconfirmed}
    return consumer


def _read_delivery(reader: Reader) -> Delivery:
    return Delivery(reader.u64(), reader.u64(), reader.u64(), 0)


def _write_sequence_info(writer: Writer, position: SequenceInfo) -> None:
    writer.u64(position.consumer_seq)
    writer.u64(position.stream_seq)
    writer.i64(position.last_active)


def _read_sequence_info(reader: Reader) -> SequenceInfo:
    return SequenceInfo(reader.u64(), reader.u64(), reader.i64())
