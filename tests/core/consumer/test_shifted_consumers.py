"""A consumer does not depend on where its stream starts, and a new configuration applies to earlier deliveries."""

from random import Random

import pytest

from refjs.core.consumer.consumer import Applied, Consumer, Start
from refjs.core.consumer.entries import (
    Acknowledge,
    AcknowledgeEach,
    AdvanceTime,
    ConsumerEntry,
    Deliver,
    ExhaustDeliveries,
    InProgress,
    Nak,
    Reconfigure,
    Requeue,
    Reset,
    Skip,
    Terminate,
)
from refjs.core.types.config import AckPolicy, ConsumerConfig
from refjs.core.types.message import StoredMessage
from refjs.core.types.plain import encode_config
from refjs.core.types.units import SECOND

SHIFT = 1_000
"""The offset of the second stream's sequences."""


def consumer_of(config: ConsumerConfig, before: int) -> Consumer:
    """Return a consumer of a stream that starts after sequence ``before``."""
    return Consumer("C", config, 0, Start(before + 1, 500, []))


def drawn(rng: Random, consumer: Consumer, now: int) -> ConsumerEntry:
    """Return a random entry for ``consumer``, whose stream starts at sequence 1."""
    seqs = [seq for seq, _ in consumer.pending.items()] or [1]
    seq = rng.choice([*seqs, *consumer.exhausted, consumer.next_seq])
    known = consumer.pending.get(seq)
    consumer_seq = known.consumer_seq if known else rng.randint(0, 9)
    following = [*range(consumer.next_seq, consumer.next_seq + 3)]
    choices: list[ConsumerEntry] = [
        Deliver(following, now, consumer.revision),
        Deliver(following[:1], now, consumer.revision),
        Deliver([*consumer.pending.iter_redelivery_queue()][:2], now, consumer.revision),
        Deliver(following, now, consumer.revision - 1),
        Acknowledge(seq, consumer_seq, now),
        Terminate(seq, consumer_seq, now),
        AcknowledgeEach(seqs[:2], now),
        Nak(seq, rng.choice([0, SECOND]), now),
        Requeue(seq, now),
        InProgress(seq, now),
        AdvanceTime(now),
        ExhaustDeliveries(seq, now),
        Reset(rng.choice([0, seq]), now),
    ]
    return rng.choices(choices, [4] * 12 + [1])[0]


def shifted(entry: ConsumerEntry) -> ConsumerEntry:
    """Return the equivalent entry for the consumer of the second stream."""
    match entry:
        case Deliver():
            return Deliver([seq + SHIFT for seq in entry.seqs], entry.timestamp, entry.revision)
        case AcknowledgeEach():
            return AcknowledgeEach([seq + SHIFT for seq in entry.seqs], entry.timestamp)
        case Acknowledge():
            return Acknowledge(entry.seq + SHIFT, entry.consumer_seq, entry.timestamp)
        case Terminate():
            return Terminate(entry.seq + SHIFT, entry.consumer_seq, entry.timestamp)
        case Nak():
            return Nak(entry.seq + SHIFT, entry.delay, entry.timestamp)
        case Requeue():
            return Requeue(entry.seq + SHIFT, entry.timestamp)
        case InProgress():
            return InProgress(entry.seq + SHIFT, entry.timestamp)
        case ExhaustDeliveries():
            return ExhaustDeliveries(entry.seq + SHIFT, entry.timestamp)
        case Reset():
            return Reset(entry.seq + SHIFT if entry.seq else 0, entry.timestamp)
        case AdvanceTime() | Skip() | Reconfigure():
            return entry


def told(applied: Applied, before: int) -> object:
    """Return the result of an entry, with sequences shifted as if the stream started at 1."""
    deliveries = [(each.seq - before, each.consumer_seq, each.deliveries, each.pending) for each in applied.deliveries]
    return deliveries, [seq - before for seq in applied.removed], [seq - before for seq in applied.exhausted]


def state_of(consumer: Consumer, before: int) -> object:
    """Return the visible state of a consumer, with sequences shifted as if the stream started at 1."""
    counts = [
        (info.consumer_seq, info.stream_seq - before, info.last_active)
        for info in (consumer.delivered, consumer.ack_floor)
    ]
    pending = [(seq - before, each.consumer_seq, each.deadline) for seq, each in consumer.pending.items()]
    due = [seq - before for seq in consumer.pending.iter_redelivery_queue()]
    outstanding = [seq - before for seq in consumer.unacked_seqs()]
    return counts, pending, due, outstanding, consumer.num_pending, consumer.next_seq - before, consumer.next_deadline()


@pytest.mark.parametrize("seed", range(8))
@pytest.mark.parametrize("policy", [AckPolicy.EXPLICIT, AckPolicy.ALL, AckPolicy.NONE, AckPolicy.FLOW_CONTROL])
def test_consumer_behaviour_is_independent_of_the_first_sequence(policy: AckPolicy, seed: int) -> None:
    """Two consumers that get the same entries behave the same, apart from the offset of their stream sequences."""
    rng = Random(f"{policy} {seed}")
    config = ConsumerConfig(name="C", ack_policy=policy, ack_wait=5 * SECOND, max_deliver=rng.choice([-1, 1, 2, 3]))
    low, high, now = consumer_of(config, 0), consumer_of(config, SHIFT), 0
    times: dict[int, int] = {}
    for _ in range(120):
        now += rng.choice([0, SECOND, 4 * SECOND])
        if rng.random() < 0.1:
            seq = rng.choice([*low.unacked_seqs(), low.next_seq, low.next_seq + 1])
            gone = [
                consumer.removed(StoredMessage(seq + before, 0, b"a", 0, b""), now)
                for consumer, before in ((low, 0), (high, SHIFT))
            ]
            first, second = [
                each and (each.seq - before, each.consumer_seq, each.deliveries, each.pending)
                for each, before in zip(gone, (0, SHIFT), strict=True)
            ]
            assert first == second
        else:
            entry = drawn(rng, low, now)
            applied = low.apply(entry)
            assert told(applied, 0) == told(high.apply(shifted(entry)), SHIFT)
            times.update({each.seq: each.deliveries for each in applied.deliveries})
            assert all(low.deliveries[seq] == times[seq] for seq in applied.exhausted)
        assert state_of(low, 0) == state_of(high, SHIFT)
        low.check_invariants()


@pytest.mark.req("CON-CFG-034")
@pytest.mark.parametrize("seed", range(20))
def test_updated_ack_wait_counts_from_the_last_delivery(seed: int) -> None:
    """After an update, each ack deadline is as if the new configuration had applied at the last delivery."""
    rng = Random(seed)

    def config() -> ConsumerConfig:
        backoff = [rng.randint(1, 9) * SECOND for _ in range(rng.choice([0, 1, 3]))]
        return ConsumerConfig(
            name="C", ack_policy=AckPolicy.EXPLICIT, ack_wait=rng.randint(1, 9) * SECOND, backoff=backoff
        )

    consumer = consumer_of(config(), 0)
    delivered: dict[int, tuple[int, int]] = {}
    for now in range(SECOND, 12 * SECOND, SECOND):
        seqs = rng.sample([*delivered, consumer.next_seq], min(2, len(delivered) + 1))
        for seq in sorted(seqs):
            consumer.apply(Deliver([seq], now, consumer.revision))
            delivered[seq] = now, delivered.get(seq, (0, 0))[1] + 1
    new = config()
    consumer.apply(Reconfigure(encode_config(new)))
    waits = new.backoff or [new.ack_wait]
    wanted = {seq: waits[min(count, len(waits)) - 1] for seq, (_, count) in delivered.items()}
    found = {seq: each.deadline for seq, each in consumer.pending.items()}
    assert found == {seq: at + wanted[seq] for seq, (at, _) in delivered.items()}

    for seq in delivered:
        consumer.apply(InProgress(seq, 50 * SECOND))
    assert {seq: each.deadline - 50 * SECOND for seq, each in consumer.pending.items()} == wanted
    for seq in delivered:
        consumer.apply(Nak(seq, 1, 60 * SECOND))
    found = {seq: each.deadline - 60 * SECOND for seq, each in consumer.pending.items()}
    assert found == {seq: wait - waits[0] + 1 for seq, wait in wanted.items()}


@pytest.mark.req("CON-POS-014")
def test_skip_applies_only_to_a_consumer_without_deliveries_or_resets() -> None:
    """Sequences that were scanned without a match are skipped, unless the consumer was reset or has delivered since."""
    config = ConsumerConfig(name="C", ack_policy=AckPolicy.EXPLICIT, ack_wait=SECOND)
    for revision, deliver, begins in ((0, False, 9), (1, False, 1), (0, True, 2)):
        consumer = consumer_of(config, 0)
        if deliver:
            consumer.apply(Deliver([1], SECOND, 0))
        consumer.apply(Skip(9, SECOND, revision))
        assert (consumer.next_seq, consumer.delivered.stream_seq) == (begins, begins - 1)
        consumer.apply(Skip(5, SECOND, revision))
        assert consumer.next_seq == begins


def test_deleted_and_purged_messages_are_no_longer_pending() -> None:
    """Deleted and purged messages are no longer pending, and the remaining messages still are."""
    rng = Random(1)
    for _ in range(50):
        config = ConsumerConfig(name="C", ack_policy=AckPolicy.EXPLICIT, ack_wait=SECOND)
        consumer = Consumer("C", config, 0, Start(6, 7, [2, 4]))  # 2 and 4 first, then 6 to 10
        stored = {2, 4, 6, 7, 8, 9, 10}
        delivered = sorted(stored)[: rng.randint(0, 5)]
        consumer.apply(Deliver(delivered, SECOND, 0))
        for seq in delivered[:1]:
            consumer.apply(Acknowledge(seq, 1, SECOND))
        owed = stored - {*delivered[:1]}
        for seq in rng.sample(sorted(stored), 3):
            consumer.removed(StoredMessage(seq, 0, b"a", 0, b""), SECOND)
            owed.discard(seq)
            stored.discard(seq)
        consumer.stored(StoredMessage(11, 0, b"a", 0, b""))
        owed.add(11)
        assert [
            seq for seq in [*sorted(stored), 11] if consumer.needs_message(StoredMessage(seq, 0, b"a", 0, b""))
        ] == sorted(owed)
        assert consumer.num_pending == len(owed - {*delivered})
        consumer.check_invariants()
        for seq in [*owed]:
            consumer.removed(StoredMessage(seq, 0, b"a", 0, b""), SECOND)
        assert consumer.num_pending == 0
        consumer.purged(20)
        assert (consumer.next_seq, consumer.delivered.stream_seq, consumer.ack_floor.stream_seq) == (20, 19, 19)


@pytest.mark.req("CON-ACK-012")
@pytest.mark.parametrize("limit", [-1, 0, 1, 2, 3])
def test_message_is_exhausted_only_at_a_positive_max_deliver(limit: int) -> None:
    """A message is delivered up to ``max_deliver`` times, and indefinitely if there is no limit."""
    config = ConsumerConfig(name="C", ack_policy=AckPolicy.EXPLICIT, ack_wait=SECOND, max_deliver=limit)
    consumer = consumer_of(config, 0)
    for count in range(1, 6):
        consumer.apply(Deliver([1], count, 0))
        assert consumer.is_exhausted(1) == (0 < limit <= count)
