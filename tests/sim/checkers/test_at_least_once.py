"""C4 waits for no delivery that a consumer does not owe, and for each that it does."""

from __future__ import annotations

from typing import Final

from sim.checkers.verdict import Kind
from sim.histories.records import AckConfirmed, Acked, ConsumerTerms, Delivered, Record, StreamTerms
from tests.sim.histories import CONSUMER, SECOND, acked, breaks, created, got, holds, published, quiet, verdict

END: Final = quiet(10 * SECOND, 60 * SECOND)
THREE: Final = (published(1, 1, 5), published(2, 2, 7), published(3, 3, 9))


def answered(seq: int, at: int) -> Record:
    """A message that a client is done with."""
    return Acked(at, "c1", CONSUMER, seq)


def test_a_consumer_gives_nothing_new_while_it_awaits_all_the_answers_that_it_may() -> None:
    """Slow clients hold it back, but not the answers that they gave, nor those to messages that are gone."""
    terms = ConsumerTerms(ack_wait=SECOND, max_ack_pending=1)
    slow = *created(CONSUMER, terms=terms), *THREE, got(1, 11), answered(1, 12), got(2, 13)
    again = got(2, 59 * SECOND, delivery=2)

    assert verdict("C4", *slow, again, END).ok
    assert verdict("C4", *slow[:-1], again, END).ok
    assert breaks(verdict("C4", *slow, again, answered(2, 14), END), Kind.LIVENESS, "v3", "never delivered")
    limited = created("S", terms=StreamTerms(max_msgs=1))
    assert breaks(verdict("C4", *limited, *slow, again, holds("n1", (3, "v3")), END), Kind.LIVENESS, "v3")


def test_a_consumer_that_has_given_up_awaits_no_answer() -> None:
    """What was delivered as often as it may be holds nothing back when its last ack wait is over."""
    terms = ConsumerTerms(ack_wait=SECOND, max_ack_pending=1, max_deliver=2)
    begun = *created(CONSUMER, terms=terms), *THREE, got(1, 11), answered(1, 12), got(2, 13)

    assert verdict("C4", *begun, got(2, 59 * SECOND, delivery=2), END).ok
    assert breaks(verdict("C4", *begun, got(2, 2 * SECOND, delivery=2), END), Kind.LIVENESS, "v3", "never delivered")


def test_a_last_delivery_may_be_lost() -> None:
    """It is missing among the consumer's deliveries; where none is, the message was due again."""
    terms = ConsumerTerms(ack_wait=SECOND, max_deliver=2)
    begun = *created(CONSUMER, terms=terms), *THREE, got(1, 11, number=1), got(2, 12, number=2), answered(3, 30)

    lost_one = [*begun, answered(2, 13), got(3, 20, number=4), END]
    assert verdict("C4", *lost_one).ok
    assert breaks(verdict("C4", *begun, answered(2, 13), got(3, 20, number=3), END), Kind.LIVENESS, "v1", "never deliv")
    assert len(verdict("C4", *begun, got(3, 20, number=4), END).findings) == 1


def test_what_was_given_up_unseen_is_pending_no_more() -> None:
    """C5 does not count a message whose last delivery was lost, but one that was delivered too seldom."""
    terms = ConsumerTerms(ack_wait=SECOND, max_deliver=2, max_ack_pending=1)
    begun = *created(CONSUMER, terms=terms), *THREE, got(1, 11, number=1), answered(2, 30)

    assert verdict("C5", *begun, got(2, 20, number=3), END).ok
    assert breaks(verdict("C5", *begun, got(2, 20, number=2), END), Kind.SAFETY, "max_ack_pending of 1")


def test_an_interest_stream_keeps_nothing_for_a_consumer_that_is_yet_to_come() -> None:
    """What came before the consumer is due where it is still there, and what came later always is."""
    there = created("S", terms=StreamTerms(retention="interest")), created(CONSUMER, at=6, terms=ConsumerTerms())
    early = *acked(1, 1, 5, 8, message_id="v1"), *acked(3, 1, 12, 13, message_id="v1", duplicate=True)
    late = acked(2, 2, 9, 10)

    assert verdict("C4", *there, early, late, got(2, 11), holds("n1")).ok
    assert breaks(verdict("C4", *there, early, late, got(2, 11), holds("n1", (1, "v1"))), Kind.LIVENESS, "v1")
    assert breaks(verdict("C4", *there, early, late, holds("n1")), Kind.LIVENESS, "v2", "never delivered")


def test_an_answer_to_all_before_stands_for_deliveries_that_were_lost() -> None:
    """Only where the consumer takes one answer for all."""
    seen = *THREE, got(1, 11), got(3, 13), answered(3, 14), END

    assert verdict("C4", *created(CONSUMER, terms=ConsumerTerms(ack_policy="all")), *seen).ok
    assert breaks(
        verdict("C4", *created(CONSUMER, terms=ConsumerTerms()), *seen), Kind.LIVENESS, "v2", "never delivered"
    )


def test_a_delivery_before_the_confirmed_ack_is_not_called_a_redelivery() -> None:
    """A reused consumer sequence makes the first delivery look late. C6 must report the real redelivery instead."""
    first = published(1, 1, 5), got(1, 10, number=1), AckConfirmed(11, "c1", CONSUMER, 1), published(2, 1, 3 * SECOND)
    again = Delivered(4 * SECOND, "c1", CONSUMER, 1, 1, "v2", 1)

    (finding,) = verdict("C6", *first, again).findings

    assert finding.endswith("at 4.000 s, the message was redelivered")
    assert breaks(verdict("C6", *first, got(2, 4 * SECOND, number=1)), Kind.SAFETY, "consumer sequence 1", "3.000 s")
