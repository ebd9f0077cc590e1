"""A backup restores everything in a stream, however its bytes are split."""

from typing import Final

import pytest
from hypothesis import given
from hypothesis import strategies as st

from refjs.core.consumer.entries import Acknowledge, Deliver
from refjs.core.engine.options import FlowLimits
from refjs.core.jetstream.backups.backup_reader import BackupReader
from refjs.core.jetstream.backups.backup_writer import BackupWriter
from refjs.core.replica.entries import CreateConsumer, ForConsumer, GroupCodec
from refjs.core.replica.replica import Replica
from refjs.core.storage.crc32c import crc32c
from refjs.core.storage.s2 import NO_COMPRESSION
from refjs.core.stream.entries import DeleteMessage, Publish
from refjs.core.types.config import AckPolicy, ConsumerConfig, StreamConfig
from refjs.core.types.plain import encode_config
from refjs.core.types.release_behaviour import DEFAULT
from refjs.core.types.units import SECOND

CONFIG: Final = StreamConfig(name="S", subjects=[">"], duplicate_window=SECOND)
CODEC: Final = GroupCodec()


@given(st.binary(max_size=5000))
def test_crc32c_matches_the_bitwise_definition(data: bytes) -> None:
    """The fast checksum equals the bit-by-bit definition."""
    register = 0xFFFF_FFFF
    for byte in data:
        register ^= byte
        for _ in range(8):
            register = register >> 1 ^ (0x82F63B78 if register & 1 else 0)
    assert crc32c(data) == register ^ 0xFFFF_FFFF


def _replica(messages: list[tuple[bytes, bytes]], deleted: list[int], taken: int, acked: list[int]) -> Replica:
    replica = Replica(CONFIG, 0, DEFAULT)
    config = ConsumerConfig(name="C", ack_policy=AckPolicy.EXPLICIT, ack_wait=SECOND, max_ack_pending=1000)
    replica.apply(CreateConsumer("C", encode_config(config), 0))
    for number, (subject, payload) in enumerate(messages):
        replica.apply(Publish(subject, 0, payload, number * SECOND))
    seqs = list(range(1, min(taken, len(messages)) + 1))
    replica.apply(ForConsumer("C", Deliver(seqs, 0, 0)))
    for seq in acked:
        replica.apply(ForConsumer("C", Acknowledge(seq, seq, 0)))
    for seq in deleted:
        replica.apply(DeleteMessage(seq))
    return replica


@pytest.mark.req("STR-RST-003")
@given(
    st.lists(st.tuples(st.sampled_from([b"a", b"b.c"]), st.binary(max_size=40)), max_size=8),
    st.lists(st.integers(1, 8), max_size=4, unique=True),
    st.integers(0, 8),
    st.lists(st.integers(1, 8), max_size=4),
    st.integers(1, 200),
)
def test_restore_reproduces_messages_and_consumer_state(
    messages: list[tuple[bytes, bytes]], deleted: list[int], taken: int, acked: list[int], step: int
) -> None:
    """Messages, sequences and consumer positions are restored, even when the entries pass through the log codec."""
    old = _replica(messages, deleted, taken, acked)
    writer = BackupWriter(old, old.stream.state(), 0, NO_COMPRESSION, consumers=True)
    data = b"".join(iter(writer.encode_next_chunk, b""))
    reader = BackupReader(CONFIG, DEFAULT)
    for at in range(0, len(data), step):
        reader.add_chunk(data[at : at + step], FlowLimits().held_bytes)
        assert reader.take_entries(100 * SECOND) == []
    reader.end()
    assert reader.fault == ""
    new = Replica(CONFIG, 0, DEFAULT)
    new.apply(CODEC.decode(CODEC.encode(reader.build_final_restore_entry(new.stream.store, 100 * SECOND))))
    new.check_invariants()
    assert _shown(new) == _shown(old)


def _shown(replica: Replica) -> object:
    store, consumer = replica.stream.store, replica.consumers["C"]
    messages = [(each.seq, each.ts, each.subject, each.body) for each in store.messages()]
    delivered, floor = consumer.delivered, consumer.ack_floor
    return (
        (store.first_seq or 1, store.last_seq, messages),
        (delivered.consumer_seq, delivered.stream_seq, floor.consumer_seq, floor.stream_seq),
        (consumer.num_pending, [(seq, pending.consumer_seq) for seq, pending in consumer.pending.items()]),
    )
