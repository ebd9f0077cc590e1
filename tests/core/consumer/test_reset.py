"""A consumer reset starts delivery afresh, whatever was in flight (CON-RST)."""

import pytest

from refjs.core.consumer.consumer import Applied, Consumer, Start
from refjs.core.consumer.entries import Acknowledge, AdvanceTime, ExhaustDeliveries, Nak, Reset, Skip
from refjs.core.types.config import AckPolicy, ConsumerConfig
from refjs.core.types.units import SECOND, Seq
from tests.core.consumer.delivering_consumer import consumer_at, deliver


@pytest.mark.req("CON-RST-001")
def test_reset_clears_pending_messages_and_delivery_counts() -> None:
    """Pending, due and exhausted messages are not redelivered, but are delivered again as if for the first time."""
    consumer = consumer_at()
    deliver(consumer, 1, 2, 3, 4)
    deliver(consumer, 2)
    consumer.apply(Nak(3, 0, SECOND))
    consumer.apply(ExhaustDeliveries(4, SECOND))
    before = consumer.revision
    consumer.apply(Reset(1, SECOND))
    consumer.check_invariants()
    assert (len(consumer.pending), consumer.pending.redelivery_queue_length(), consumer.next_deadline()) == (0, 0, None)
    assert (list(consumer.unacked_seqs()), consumer.deliveries) == ([], {})
    late = consumer.apply(AdvanceTime(100 * SECOND))
    assert (late.deliveries, late.removed, late.exhausted) == ([], [], [])
    assert deliver(consumer, 1, revision=before) == []  # this delivery was chosen before the reset
    assert deliver(consumer, 1, 2, 3, 4) == [(seq, seq, 1) for seq in (1, 2, 3, 4)]
    assert (consumer.ack_floor.consumer_seq, consumer.ack_floor.stream_seq) == (0, 0)


@pytest.mark.req("CON-RST-003")
@pytest.mark.parametrize(("seq", "settled"), [(1, []), (3, [2]), (9, [2])])
def test_ack_from_before_a_reset_counts_only_below_the_new_start(seq: Seq, settled: list[Seq]) -> None:
    """An old ack settles a message below the next sequence, but not one that will be delivered again."""
    consumer = consumer_at()
    deliver(consumer, 1, 2, 3)
    consumer.apply(Reset(seq, SECOND))
    applied: Applied = consumer.apply(Acknowledge(2, 2, SECOND))
    assert applied.removed == settled
    consumer.check_invariants()
    assert (consumer.delivered.consumer_seq, consumer.delivered.stream_seq) == (0, seq - 1)
    assert (consumer.ack_floor.consumer_seq, consumer.ack_floor.stream_seq) == (0, seq - 1)


@pytest.mark.req("CON-RST-001")
@pytest.mark.parametrize(
    ("delivered", "acked", "given_up", "begins"),
    [
        ([], [], [], 5),
        ([5, 6, 7], [], [], 5),
        ([5, 6, 7], [5], [], 6),
        ([5, 6, 7], [6], [], 5),
        ([5, 7, 9], [5], [], 7),
        ([7, 9], [], [], 5),
        ([5, 6, 7], [5, 6, 7], [], 8),
        ([5, 6, 7], [], [5], 6),
        ([5, 7, 9], [5], [7], 9),
        ([5, 6, 7], [], [5, 6, 7], 8),
    ],
)
def test_reset_without_a_sequence_starts_after_the_settled_messages(
    delivered: list[Seq], acked: list[Seq], given_up: list[Seq], begins: Seq
) -> None:
    """Delivery resumes at the first unacknowledged message. An exhausted message does not hold the start back."""
    consumer = consumer_at(5)
    deliver(consumer, *delivered)
    for seq in acked:
        consumer.apply(Acknowledge(seq, delivered.index(seq) + 1, SECOND))
    for seq in given_up:
        consumer.apply(ExhaustDeliveries(seq, SECOND))
    consumer.apply(Reset(0, SECOND))
    assert (consumer.next_seq, consumer.delivered.stream_seq, consumer.ack_floor.stream_seq) == (
        begins,
        begins - 1,
        begins - 1,
    )


@pytest.mark.req("CON-RST-001", "CON-POS-014")
def test_reset_before_any_delivery_rewinds_past_skipped_messages() -> None:
    """If nothing has been delivered, a reset returns the consumer to its original start."""
    consumer = consumer_at(1)
    consumer.apply(Skip(7, SECOND, consumer.revision))
    assert consumer.next_seq == 7
    consumer.apply(Reset(0, SECOND))
    assert consumer.next_seq == 1


@pytest.mark.req("CON-RST-001")
def test_reset_drops_the_last_per_subject_start_list() -> None:
    """A consumer that started with the last message of each subject delivers every message after a reset."""
    config = ConsumerConfig(name="C", ack_policy=AckPolicy.EXPLICIT, ack_wait=30 * SECOND)
    consumer = Consumer("C", config, 0, Start(10, 2, [2, 5]))
    consumer.apply(Reset(0, SECOND))
    assert [deliver(consumer, seq) for seq in (2, 3)] == [[(2, 1, 1)], [(3, 2, 1)]]
    assert consumer.next_seq == 4
