"""Which messages an ack settles, and when it updates the ack floor's ``last_active`` (CON-ACK)."""

from random import Random

import pytest

from refjs.core.consumer.consumer import Consumer, Start
from refjs.core.consumer.entries import Acknowledge, AdvanceTime, ExhaustDeliveries, InProgress, Nak, Requeue, Terminate
from refjs.core.types.config import AckPolicy, ConsumerConfig
from refjs.core.types.message import StoredMessage
from refjs.core.types.rule_set import RULES_10, RULES_11
from refjs.core.types.units import SECOND, Seq
from tests.core.consumer.delivering_consumer import consumer_at, deliver


def ack(consumer: Consumer, seq: Seq, consumer_seq: Seq, second: int) -> list[Seq]:
    """Acknowledge a message at ``second``, and return the sequences that this settles."""
    settled = consumer.apply(Acknowledge(seq, consumer_seq, second * SECOND)).removed
    consumer.check_invariants()
    return settled


def floor(consumer: Consumer) -> tuple[Seq, Seq, int]:
    """Return the ack floor and the second of the last recorded ack."""
    found = consumer.ack_floor
    return found.consumer_seq, found.stream_seq, found.last_active // SECOND


@pytest.mark.req("CON-ACK-002", "CON-ACK-016")
def test_an_explicit_ack_settles_one_message() -> None:
    """An ack releases a pending, exhausted or already settled message to the stream, but not an undelivered one."""
    consumer = consumer_at()
    deliver(consumer, 1, 2, 3)
    consumer.apply(ExhaustDeliveries(2, SECOND))
    for second, (seq, settled) in enumerate([(1, [1]), (2, [2]), (1, [1]), (4, []), (0, []), (3, [3])], 2):
        assert ack(consumer, seq, seq, second) == settled
        assert floor(consumer)[2] == second
    assert (list(consumer.unacked_seqs()), consumer.deliveries, floor(consumer)) == ([], {}, (3, 3, 7))
    assert deliver(consumer, 1, 4, 2) == [(4, 4, 1)]


@pytest.mark.req("CON-ACK-002", "CON-ACK-003")
@pytest.mark.parametrize("policy", [AckPolicy.ALL, AckPolicy.FLOW_CONTROL])
def test_ack_all_settles_every_earlier_delivery(policy: AckPolicy) -> None:
    """An ack that names another delivery changes nothing. Only flow control records an ack that lies ahead."""
    config = ConsumerConfig(name="C", ack_policy=policy, ack_wait=30 * SECOND)
    consumer = Consumer("C", config, 0, Start(1, 10, []))
    deliver(consumer, 1, 2, 3, 4)
    assert (ack(consumer, 2, 2, 2), floor(consumer)) == ([1, 2], (2, 2, 2))
    for seq, consumer_seq in ((2, 2), (1, 1), (3, 2), (4, 5), (2, 4)):
        assert (ack(consumer, seq, consumer_seq, 3), floor(consumer)) == ([], (2, 2, 2))
    heard = 4 if policy is AckPolicy.FLOW_CONTROL else 2
    assert (ack(consumer, 5, 4, 4), floor(consumer)) == ([], (2, 2, heard))
    assert (ack(consumer, 4, 4, 5), floor(consumer)) == ([3, 4], (4, 4, 5))
    assert (ack(consumer, 4, 4, 6), floor(consumer)) == ([], (4, 4, 5))


def due(consumer: Consumer) -> list[Seq]:
    consumer.check_invariants()
    return [*consumer.pending.iter_redelivery_queue()]


@pytest.mark.req("CON-ACK-005")
def test_redeliveries_after_nak_are_ordered_by_due_time() -> None:
    """A NAK applies at once or after its delay, and only to a pending message. A requeued message goes last."""
    consumer = consumer_at()
    deliver(consumer, 1, 2, 3, 4)
    for entry, expected in (
        (Nak(2, 0, SECOND), [2]),
        (Nak(1, 0, SECOND), [2, 1]),
        (Requeue(2, SECOND), [1, 2]),
        (Requeue(3, SECOND), [1, 2]),
        (Nak(9, 0, SECOND), [1, 2]),
        (InProgress(9, SECOND), [1, 2]),
        (Requeue(9, SECOND), [1, 2]),
        (Nak(3, 5 * SECOND, SECOND), [1, 2]),
        (InProgress(4, 3 * SECOND), [1, 2]),
        (AdvanceTime(6 * SECOND - 1), [1, 2]),
        (AdvanceTime(6 * SECOND), [1, 2, 3]),
        (AdvanceTime(33 * SECOND - 1), [1, 2, 3]),
        (AdvanceTime(33 * SECOND), [1, 2, 3, 4]),
    ):
        consumer.apply(entry)
        assert due(consumer) == expected, entry
    assert consumer.next_deadline() is None
    assert deliver(consumer, 3) == [(3, 5, 2)]
    assert due(consumer) == [1, 2, 4]


@pytest.mark.req("CON-ACK-004")
@pytest.mark.parametrize(("rules", "left"), [(RULES_11, []), (RULES_10, [3])])
def test_ack_all_for_a_removed_redelivery_leaves_later_acks_valid(rules: int, left: list[Seq]) -> None:
    """An entry of an earlier rule set keeps its outcome: it raises the ack floor above the delivery of message 3."""
    consumer = Consumer("C", ConsumerConfig(name="C", ack_policy=AckPolicy.ALL), 0, Start(1, 10, []))
    deliver(consumer, 1, 2, 3)
    deliver(consumer, 2)
    consumer.removed(StoredMessage(2, 0, b"s", 0, b""), 0)
    for seq, consumer_seq in ((2, 4), (3, 3)):
        consumer.apply(Acknowledge(seq, consumer_seq, SECOND, rules))
    assert list(consumer.unacked_seqs()) == left


@pytest.mark.req("CON-ACK-004")
@pytest.mark.parametrize("policy", [AckPolicy.ALL, AckPolicy.FLOW_CONTROL])
def test_ack_all_of_any_real_delivery_settles_every_message_up_to_it(policy: AckPolicy) -> None:
    """Deliveries, redeliveries, removals and acks come in any order, and no ack is ever ignored (C6)."""
    for seed in range(300):
        rng, made = Random(seed), list[tuple[Seq, Seq]]()
        consumer = Consumer("C", ConsumerConfig(name="C", ack_policy=policy), 0, Start(1, 100, []))
        for step in rng.choices(["new", "again", "remove", "exhaust", "ack"], [5, 3, 2, 1, 3], k=25):
            pending = [seq for seq, _ in consumer.pending.items()]
            if step == "new" or not pending:
                made += [each[:2] for each in deliver(consumer, consumer.next_seq)]
            elif step == "again":
                made += [each[:2] for each in deliver(consumer, rng.choice(pending))]
            elif step == "remove":
                consumer.removed(StoredMessage(rng.choice(pending), 0, b"s", 0, b""), 0)
            elif step == "exhaust":
                consumer.apply(ExhaustDeliveries(rng.choice(pending), 0))
            else:
                seq, consumer_seq = rng.choice(made)
                consumer.apply(rng.choice([Acknowledge, Terminate])(seq, consumer_seq, SECOND, RULES_11))
                assert [each for each in pending if each <= seq and each in consumer.pending] == [], seed
