"""The final contents of a stream and the positions of its consumers are checked against the requests."""

from __future__ import annotations

from sim.checkers.verdict import Kind
from sim.histories.records import (
    Acked,
    Action,
    Completed,
    ConsumerInfoSeen,
    ConsumerTerms,
    Invoked,
    Mark,
    Marked,
    Outcome,
    Pulled,
    Record,
    Requested,
    Sized,
    StreamInfoSeen,
    StreamTerms,
    VectorPlayed,
)
from tests.sim.checkers.test_each_checker import done
from tests.sim.histories import CONSUMER, SECOND, acked, breaks, created, got, holds, led, published, quiet, verdict

FIVE = [each for seq in range(1, 6) for each in published(seq, seq, 2 * seq, subject="a" if seq % 2 else "b")]
"""Five messages. The odd ones are on ``a``, and the even ones on ``b``."""


def purged(*, seq: int = 0, keep: int = 0, subject: str = "") -> list[Record]:
    """A partial purge of the stream after all five messages were stored."""
    asked = Requested(20, "admin", 950, Action.PURGE, "S", seq=seq, subject=subject, keep=keep)
    return [asked, Completed(21, "admin", 950, Outcome.OK)]


def held(*seqs: int) -> Record:
    """The final state of a server that holds some of the five messages."""
    return holds("n1", *((seq, f"v{seq}") for seq in seqs), digest="")


def test_purge_removing_messages_it_should_keep_is_flagged() -> None:
    """A purge does not excuse the loss of the newest ``keep`` messages, or of messages on other subjects."""
    purge = purged(keep=2, subject="a")

    assert verdict("P3", *FIVE, purge, held(2, 3, 4, 5)).ok
    assert breaks(verdict("P3", *FIVE, purge, held(2, 4, 5)), Kind.SAFETY, "v3", "lost")
    assert breaks(verdict("P3", *FIVE, purge, held(3, 4, 5)), Kind.SAFETY, "v2", "lost")


def test_purge_leaving_more_than_keep_is_flagged() -> None:
    """At most ``keep`` of the earlier messages may remain."""
    purge = purged(keep=2, subject="a")

    assert verdict("P11", *FIVE, purge, held(2, 3, 4, 5)).ok
    assert breaks(
        verdict("P11", *FIVE, purge, held(1, 2, 3, 4, 5)), Kind.SAFETY, "n1 still held v1", "at most 2 earlier"
    )


def test_purge_by_sequence_must_stop_exactly_at_that_sequence() -> None:
    """The message at the given sequence stays, and all earlier messages on the subject are removed."""
    purge = purged(seq=3, subject="a")

    assert verdict("P3", *FIVE, purge, held(2, 3, 4, 5)).ok
    assert verdict("P11", *FIVE, purge, held(2, 3, 4, 5)).ok
    assert breaks(verdict("P3", *FIVE, purge, held(2, 4, 5)), Kind.SAFETY, "v3", "lost")
    assert breaks(verdict("P11", *FIVE, purge, held(1, 2, 3, 4, 5)), Kind.SAFETY, "v1")


def test_max_msgs_per_subject_excuses_only_the_oldest_messages() -> None:
    """The limit excuses a message only if enough later ones came on its subject, whatever became of those."""
    terms = created("S", terms=StreamTerms(max_msgs_per_subject=2))

    assert verdict("P3", terms, *FIVE, held(2, 3, 4, 5)).ok
    assert breaks(verdict("P3", terms, *FIVE, held(2, 4, 5)), Kind.SAFETY, "v3", "lost")


def test_stream_info_exceeding_its_own_limit_is_flagged() -> None:
    """Stream info that reports a limit must not report more messages than that limit allows."""
    limited = StreamTerms(max_msgs_per_subject=2)
    good, bad = (
        StreamInfoSeen(9, "i1", "S", 8, "n1", 1, 5, messages, 50, subjects=2, terms=limited) for messages in (4, 5)
    )

    assert verdict("P8", good).ok
    assert breaks(
        verdict("P8", bad), Kind.SAFETY, "by i1", "n1 reported 5 messages on 2 subjects", "2 messages per subject"
    )


def test_equal_messages_with_different_byte_counts_are_flagged() -> None:
    """Two servers that hold the same messages count the same bytes."""
    one, same, other = (Sized(9, server, "S", 1, 3, 3, size) for server, size in (("n1", 90), ("n2", 90), ("n2", 80)))

    assert verdict("P9", one, same).ok
    assert breaks(verdict("P9", one, other), Kind.SAFETY, "S on n2", "expected 90 bytes", "had 80 bytes")


def test_message_kept_beyond_max_age_is_flagged() -> None:
    """Once there has been a leader for a while, no server may hold a message older than ``max_age``."""
    calm = quiet(10 * SECOND, 60 * SECOND)
    short, long = (created("S", terms=StreamTerms(max_age=age * SECOND)) for age in (5, 300))
    late = holds("n1", (1, "v1"))
    at_the_end = type(late)(60 * SECOND, late.server, late.stream, late.last_seq, late.digest, late.messages)

    assert verdict("P8", long, *FIVE, at_the_end, *calm).ok
    assert breaks(
        verdict("P8", short, *FIVE, at_the_end, *calm),
        Kind.SAFETY,
        "v1",
        "n1 still held",
        "max_age of S, which is 5.000 s",
    )


def test_ack_floor_or_ack_pending_that_is_too_low_is_flagged() -> None:
    """An ack floor that lags behind confirmed acks is flagged, and so is a delivery that is given up too early."""
    begun = [*created(CONSUMER, terms=ConsumerTerms(max_deliver=3)), got(1, 5, number=1), got(2, 6, number=2)]
    stands = {name: (2, 2, floor, 0, open_) for name, floor, open_ in (("good", 1, 1), ("low", 0, 1), ("gone", 1, 0))}
    reported = {name: ConsumerInfoSeen(11, "i1", CONSUMER, 10, "n1", *position) for name, position in stands.items()}

    assert verdict("C12", *begun, *done(1, 7), reported["good"]).ok
    assert breaks(verdict("C12", *begun, *done(1, 7), reported["low"]), Kind.SAFETY, "reported 0", "at least 1")
    assert breaks(verdict("C12", *begun, *done(1, 7), reported["gone"]), Kind.SAFETY, "num_ack_pending 1", "reported 0")


def test_late_ack_after_max_deliver_keeps_ack_floor() -> None:
    """A late ack need not move the floor, because the message has had its last delivery and was given up."""
    terms = ConsumerTerms(max_deliver=2, ack_wait=5 * SECOND)
    begun = [*created(CONSUMER, terms=terms), got(1, 5, number=1), got(2, 6, number=2), *done(2, 7)]
    again = got(1, 5 * SECOND, number=3, delivery=2)
    refused, clock = Acked(6 * SECOND, "c1", CONSUMER, 1, "nak"), Marked(8, Mark.STRUCK, "n1", detail="clock set")
    in_time, late = done(1, 7 * SECOND), done(1, 12 * SECOND)
    reported = {last: ConsumerInfoSeen(20 * SECOND, "i1", CONSUMER, 19 * SECOND, "n1", 2, last) for last in (2, 3)}

    assert verdict("C12", *begun, again, *late, reported[3]).ok
    assert verdict("C12", *begun, again, refused, *in_time, reported[3]).ok
    assert verdict("C12", *begun, clock, again, *in_time, reported[3]).ok
    assert breaks(verdict("C12", *begun, again, *in_time, reported[3]), Kind.SAFETY, "reported 0", "at least 2")
    assert breaks(verdict("C12", *begun, *late, reported[2]), Kind.SAFETY, "reported 0", "at least 2")


def test_delivery_beyond_max_deliver_is_flagged() -> None:
    """A delivery after the last one that ``max_deliver`` allows violates C5."""
    terms = created(CONSUMER, terms=ConsumerTerms(max_deliver=2))
    again = got(1, 9, number=2, delivery=2)

    assert verdict("C5", *terms, got(1, 5, number=1), again).ok
    assert breaks(verdict("C5", *terms, again, got(1, 12, number=3, delivery=3)), Kind.SAFETY, "v1", "max_deliver 2")


def test_max_msgs_refusal_by_a_stream_that_is_not_full_is_flagged() -> None:
    """A refusal for too many messages is accepted only if the stream can have been full."""
    refused: list[Record] = [
        Invoked(30, "p1", 9, "S", "v9"),
        Completed(31, "p1", 9, Outcome.FAIL, error="maximum messages exceeded"),
    ]
    full, large = (created("S", terms=StreamTerms(max_msgs=most, discard="new")) for most in (5, 6))

    assert verdict("P14", *full, *FIVE, *refused).ok
    assert breaks(verdict("P14", *large, *FIVE, *refused), Kind.SAFETY, "v9", "max_msgs of 6", "had at most 5")


def test_duplicate_ack_after_the_window_is_flagged() -> None:
    """A publish with the ID of a message that is older than the duplicate window is not a duplicate."""
    terms = created("S", terms=StreamTerms(duplicate_window=SECOND))
    first = acked(1, 1, 0, 1, message_id="a")

    assert verdict("P6", *terms, *first, *acked(2, 1, SECOND, SECOND + 1, message_id="a", duplicate=True)).ok
    late = acked(2, 1, 4 * SECOND, 4 * SECOND + 1, message_id="a", duplicate=True)
    assert breaks(verdict("P6", *terms, *first, *late), Kind.SAFETY, "as a duplicate", "window of publish a")


def test_interest_stream_keeping_an_unwanted_message_is_flagged() -> None:
    """A message from before the first consumer, or outside its filter, must not be stored."""
    stream = created("S", terms=StreamTerms(retention="interest"))
    consumer = created(CONSUMER, at=5, terms=ConsumerTerms(filter_subject="b"))
    last = published(9, 6, 30, subject="b")

    assert verdict("W2", *stream, *consumer, *FIVE, *last, holds("n1", (4, "v4"), (6, "v9"))).ok
    early = verdict("W2", *stream, *consumer, *FIVE, *last, holds("n1", (1, "v1"), (4, "v4"), (6, "v9")))
    assert breaks(early, Kind.SAFETY, "v1", "n1 held it", "no consumer of S was interested")


def test_replaced_leader_may_report_stale_consumer_info() -> None:
    """A replaced leader's info may be as old as its leadership, even if its successor is down."""
    begun = [*created(CONSUMER, terms=ConsumerTerms()), led(2, "n1", 1, group="G/S-1"), got(1, 5, number=1)]
    late = [*done(1, 7), ConsumerInfoSeen(11, "i1", CONSUMER, 10, "n1", 1, 1, 0, 0, 1)]
    overtaken = [led(6, "n2", 2, group="G/S-1"), Marked(9, Mark.POWER_FAILED, "n2")]

    assert not verdict("C12", *begun, *late).ok
    assert verdict("C12", *begun, overtaken[0], *late[:2], overtaken[1], late[2]).ok


def test_no_delivery_is_required_without_a_waiting_pull() -> None:
    """A client whose last pull was filled is still working, so later messages can wait for its next pull."""
    begun = [*created(CONSUMER), *acked(1, 1, 0, 1), *acked(2, 2, 2, 3), got(1, 5, pull=1), *quiet(10, 60 * SECOND)]

    assert verdict("C4", *begun, Pulled(4, "c1", CONSUMER, 1, 1)).ok
    assert breaks(verdict("C4", *begun, Pulled(4, "c1", CONSUMER, 1, 2)), Kind.LIVENESS, "v2", "never delivered")


def test_retried_publish_may_count_twice_in_num_pending() -> None:
    """A publish whose first ack was lost for longer than the duplicate window counts once for each attempt."""
    begun = [*created(CONSUMER), *published(1, 1, 5), Invoked(7, "p1", 2, "S", "v2")]
    reported = ConsumerInfoSeen(20, "i1", CONSUMER, 15, "n1", 1, 1, 1, 2)

    assert verdict("C10", *begun, Completed(9, "p1", 2, Outcome.OK, 3, attempts=2), reported).ok
    assert breaks(
        verdict("C10", *begun, Completed(9, "p1", 2, Outcome.OK, 3), reported), Kind.SAFETY, "num_pending", "reported 2"
    )


def test_vector_failures_are_ignored_after_clock_faults() -> None:
    """Expiry and lookups by time depend on clocks, so a vector may get other responses if the clocks were wrong."""
    wrong = Marked(1, Mark.STRUCK, "n1", detail="clock drifts by 200000 ppm")
    reported = VectorPlayed(90 * SECOND, "x1", "STR-LIM-010/1", 80 * SECOND, "", "steps[5]", "0", "1")

    assert verdict("M5", wrong, quiet(2, 99 * SECOND), reported).ok
    assert breaks(verdict("M5", quiet(2, 99 * SECOND), reported), Kind.SAFETY, "STR-LIM-010/1", "steps[5]")
