"""The final contents of a stream and the positions of its consumers are checked against the requests."""

from sim.checkers.verdict import Kind
from sim.histories.records import (
    Action,
    Completed,
    ConsumerTerms,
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
from tests.sim.histories import CONSUMER, SECOND, acked, breaks, created, got, holds, published, quiet, verdict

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


def test_delivery_beyond_max_deliver_is_flagged() -> None:
    """A delivery after the last one that ``max_deliver`` allows violates C5."""
    terms = created(CONSUMER, terms=ConsumerTerms(max_deliver=2))
    again = got(1, 9, number=2, delivery=2)

    assert verdict("C5", *terms, got(1, 5, number=1), again).ok
    assert breaks(verdict("C5", *terms, again, got(1, 12, number=3, delivery=3)), Kind.SAFETY, "v1", "max_deliver 2")


def test_no_delivery_is_required_without_a_waiting_pull() -> None:
    """A client whose last pull was filled is still working, so later messages can wait for its next pull."""
    begun = [*created(CONSUMER), *acked(1, 1, 0, 1), *acked(2, 2, 2, 3), got(1, 5, pull=1), *quiet(10, 60 * SECOND)]

    assert verdict("C4", *begun, Pulled(4, "c1", CONSUMER, 1, 1)).ok
    assert breaks(verdict("C4", *begun, Pulled(4, "c1", CONSUMER, 1, 2)), Kind.LIVENESS, "v2", "never delivered")


def test_vector_failures_are_ignored_after_clock_faults() -> None:
    """Expiry and lookups by time depend on clocks, so a vector may get other responses if the clocks were wrong."""
    wrong = Marked(1, Mark.STRUCK, "n1", detail="clock drifts by 200000 ppm")
    reported = VectorPlayed(90 * SECOND, "x1", "STR-LIM-010/1", 80 * SECOND, "", "steps[5]", "0", "1")

    assert verdict("M5", wrong, quiet(2, 99 * SECOND), reported).ok
    assert breaks(verdict("M5", quiet(2, 99 * SECOND), reported), Kind.SAFETY, "STR-LIM-010/1", "steps[5]")
