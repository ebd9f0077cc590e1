"""How a consumer handles the removal of a message from its stream (CON-PRG)."""

import pytest

from refjs.core.consumer.consumer import Consumer
from refjs.core.consumer.entries import ExhaustDeliveries
from refjs.core.types.message import StoredMessage
from refjs.core.types.units import SECOND, Seq
from tests.core.consumer.delivering_consumer import consumer_at, deliver


def remove(consumer: Consumer, seq: Seq, *, purged: bool = False) -> tuple[Seq, Seq, int, int] | None:
    """Remove a message, and return the details of its pending delivery, if any."""
    gone = consumer.removed(StoredMessage(seq, 0, b"a", 0, b""), 9 * SECOND, purged=purged)
    consumer.check_invariants()
    return None if gone is None else (gone.seq, gone.consumer_seq, gone.deliveries, gone.pending)


@pytest.mark.req("CON-PRG-004")
def test_removed_pending_message_is_reported_and_advances_the_ack_floor() -> None:
    """A pending message is returned with the numbers of its last delivery, and the ack floor moves past it."""
    consumer = consumer_at()
    deliver(consumer, 1, 2)
    deliver(consumer, 1)
    assert remove(consumer, 1) == (1, 1, 2, 8)
    assert remove(consumer, 1) is None
    assert (consumer.ack_floor.stream_seq, consumer.ack_floor.last_active) == (1, 9 * SECOND)
    assert remove(consumer, 2) == (2, 2, 1, 8)
    assert list(consumer.unacked_seqs()) == []


@pytest.mark.req("CON-PRG-004")
def test_removed_undelivered_message_reduces_num_pending() -> None:
    """A removed message that was not yet delivered is no longer counted, and does not update ``last_active``."""
    consumer = consumer_at()
    deliver(consumer, 1)
    assert remove(consumer, 3) is None
    assert (consumer.num_pending, consumer.ack_floor.last_active) == (8, 0)


@pytest.mark.req("CON-PRG-004", "CON-ACK-012")
@pytest.mark.parametrize("purged", [False, True])
def test_removed_message_past_max_deliver_is_forgotten(*, purged: bool) -> None:
    """The message was no longer pending. Its removal updates ``last_active`` unless it was purged."""
    consumer = consumer_at()
    deliver(consumer, 1)
    consumer.apply(ExhaustDeliveries(1, SECOND))
    assert remove(consumer, 1, purged=purged) is None
    assert (list(consumer.unacked_seqs()), consumer.deliveries) == ([], {})
    assert consumer.ack_floor.last_active == (0 if purged else 9 * SECOND)
    assert consumer.num_pending == 9
