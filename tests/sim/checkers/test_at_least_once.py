"""C4 requires exactly the deliveries that a consumer owes."""

from typing import Final

from sim.checkers.verdict import Kind
from sim.histories.records import (
    AckConfirmed,
    Acked,
    ConsumerTerms,
    Delivered,
    Mark,
    Marked,
    Position,
    Record,
    StreamTerms,
)
from tests.sim.histories import CONSUMER, SECOND, acked, breaks, created, got, holds, published, quiet, verdict

END: Final = quiet(10 * SECOND, 60 * SECOND)
THREE: Final = (published(1, 1, 5), published(2, 2, 7), published(3, 3, 9))


def answered(seq: int, at: int) -> Record:
    """Return an ack of a message."""
    return Acked(at, "c1", CONSUMER, seq)


def test_consumer_at_max_ack_pending_owes_no_new_delivery() -> None:
    """Unacked messages excuse a missing delivery, but acked messages and removed messages do not."""
    terms = ConsumerTerms(ack_wait=SECOND, max_ack_pending=1)
    slow = *created(CONSUMER, terms=terms), *THREE, got(1, 11), answered(1, 12), got(2, 13)
    again = got(2, 59 * SECOND, delivery=2)

    assert verdict("C4", *slow, again, END).ok
    assert verdict("C4", *slow[:-1], again, END).ok
    assert breaks(verdict("C4", *slow, again, answered(2, 14), END), Kind.LIVENESS, "v3", "never delivered")
    limited = created("S", terms=StreamTerms(max_msgs=1))
    assert breaks(verdict("C4", *limited, *slow, again, holds("n1", (3, "v3")), END), Kind.LIVENESS, "v3")


def test_exhausted_message_does_not_count_towards_max_ack_pending() -> None:
    """A message that has reached ``max_deliver`` blocks nothing once its last ack wait has expired."""
    terms = ConsumerTerms(ack_wait=SECOND, max_ack_pending=1, max_deliver=2)
    begun = *created(CONSUMER, terms=terms), *THREE, got(1, 11), answered(1, 12), got(2, 13)

    assert verdict("C4", *begun, got(2, 59 * SECOND, delivery=2), END).ok
    assert breaks(verdict("C4", *begun, got(2, 2 * SECOND, delivery=2), END), Kind.LIVENESS, "v3", "never delivered")


def test_lost_final_delivery_is_excused_by_a_consumer_sequence_gap() -> None:
    """A gap in the consumer sequence shows that the last delivery was lost. Without a gap, a redelivery was due."""
    terms = ConsumerTerms(ack_wait=SECOND, max_deliver=2)
    begun = *created(CONSUMER, terms=terms), *THREE, got(1, 11, number=1), got(2, 12, number=2), answered(3, 30)

    lost_one = [*begun, answered(2, 13), got(3, 20, number=4), END]
    assert verdict("C4", *lost_one).ok
    assert breaks(verdict("C4", *begun, answered(2, 13), got(3, 20, number=3), END), Kind.LIVENESS, "v1", "never deliv")
    assert len(verdict("C4", *begun, got(3, 20, number=4), END).findings) == 1


def test_very_last_delivery_is_excused_only_by_a_crash_and_the_final_count() -> None:
    """No later delivery shows the gap. The consumer must have counted the delivery, and a server must have crashed."""
    begun = *created(CONSUMER, terms=ConsumerTerms(ack_wait=SECOND, max_deliver=2)), THREE[0], got(1, 11, number=1)
    begun += (Acked(12, "c1", CONSUMER, 9),)
    crash = Marked(SECOND, Mark.POWER_FAILED, "n1")
    one, two = (Position(60 * SECOND, "n1", CONSUMER, 1, 0, 1, deliveries=count) for count in (1, 2))

    assert verdict("C4", *begun, crash, two, END).ok
    assert breaks(verdict("C4", *begun, crash, one, END), Kind.LIVENESS, "v1", "never deliv")
    assert breaks(verdict("C4", *begun, two, END), Kind.LIVENESS, "v1", "never deliv")


def test_interest_stream_owes_earlier_messages_only_if_still_stored() -> None:
    """A message from before the consumer's creation is due only if it is still stored. A later one is always due."""
    there = created("S", terms=StreamTerms(retention="interest")), created(CONSUMER, at=6, terms=ConsumerTerms())
    early = *acked(1, 1, 5, 8, message_id="v1"), *acked(3, 1, 12, 13, message_id="v1", duplicate=True)
    late = acked(2, 2, 9, 10)

    assert verdict("C4", *there, early, late, got(2, 11), holds("n1")).ok
    assert breaks(verdict("C4", *there, early, late, got(2, 11), holds("n1", (1, "v1"))), Kind.LIVENESS, "v1")
    assert breaks(verdict("C4", *there, early, late, holds("n1")), Kind.LIVENESS, "v2", "never delivered")


def test_ack_all_covers_lost_deliveries_of_earlier_messages() -> None:
    """An ack covers earlier lost deliveries only under the ack policy ``all``."""
    seen = *THREE, got(1, 11), got(3, 13), answered(3, 14), END

    assert verdict("C4", *created(CONSUMER, terms=ConsumerTerms(ack_policy="all")), *seen).ok
    assert breaks(
        verdict("C4", *created(CONSUMER, terms=ConsumerTerms()), *seen), Kind.LIVENESS, "v2", "never delivered"
    )


def test_c6_accepts_a_redelivery_that_arrived_before_its_ack_wait_and_before_the_ack() -> None:
    """nats-server redelivers at once after a leaf node has reconnected, so the ack wait says nothing about the time."""
    start = *created(CONSUMER, terms=ConsumerTerms(ack_wait=30 * SECOND)), published(1, 1, 5)
    early, confirmed = got(1, SECOND, delivery=2, number=2), AckConfirmed(2 * SECOND, "c1", CONSUMER, 1)
    assert verdict("C6", *start, early, confirmed).ok
    assert not verdict("C6", *start, early, confirmed, got(1, 70 * SECOND, delivery=3, number=3)).ok


def test_c6_reports_the_real_redelivery_if_a_consumer_seq_is_reused() -> None:
    """A reused consumer sequence makes the first delivery look late. C6 must report the real redelivery instead."""
    first = published(1, 1, 5), got(1, 10, number=1), AckConfirmed(11, "c1", CONSUMER, 1), published(2, 1, 3 * SECOND)
    again = Delivered(4 * SECOND, "c1", CONSUMER, 1, 1, "v2", 1)

    (finding,) = verdict("C6", *first, again).findings

    assert finding.endswith("at 4.000 s, the message was redelivered")
    assert breaks(verdict("C6", *first, got(2, 4 * SECOND, number=1)), Kind.SAFETY, "consumer sequence 1", "3.000 s")
