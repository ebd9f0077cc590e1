"""For every property, a small history that satisfies it and one that violates it."""

from typing import Final, NamedTuple

from sim.checkers.verdict import Kind
from sim.histories.records import (
    AckConfirmed,
    Acked,
    Action,
    Completed,
    ConsumerTerms,
    Copies,
    CutBack,
    Delivered,
    Elected,
    EntriesJudged,
    FloorSeen,
    Heard,
    Invoked,
    LeaksChecked,
    Listed,
    Logged,
    Mark,
    Marked,
    Monitored,
    Observed,
    Outcome,
    Placed,
    Position,
    Promised,
    Pulled,
    PullEnded,
    Reading,
    Reanswered,
    Record,
    Sized,
    StreamInfoSeen,
    StreamTerms,
    Summed,
    Unequal,
    VectorPlayed,
    Voted,
)
from tests.sim.histories import (
    CONSUMER,
    SECOND,
    Records,
    acked,
    created,
    got,
    holds,
    led,
    log,
    published,
    quiet,
    requested,
    unknown,
)


class Case(NamedTuple):
    """A property, a history that satisfies it, a history that violates it, and words of the finding."""

    property_id: str
    good: Records
    bad: Records
    words: tuple[str, ...]
    kind: Kind = Kind.SAFETY


def sent(operation: int, seq: int) -> list[Record]:
    """One of several publishes that were in flight on one connection."""
    publish = Invoked(operation, "p1", operation, "S", f"v{operation}", connection="p1#1")
    return [publish, Completed(50, "p1", operation, Outcome.OK, seq)]


def batched(operation: int, seq: int) -> list[Record]:
    """One message of the batch ``b``."""
    member = Invoked(operation, "p1", operation, "S", f"v{operation}", batch="b")
    return [member, Completed(50, "p1", operation, Outcome.OK, seq)]


def sized(first: int, last: int, messages: int, *, at: int = 5, size: int = 10, deleted: int = 0) -> Sized:
    """The stream's counts as ``n1`` reports them."""
    return Sized(at, "n1", "S", first, last, messages, size, deleted)


def outrun(operation: int, at: int) -> list[Record]:
    """A write that was refused because another client wrote first."""
    wish = Invoked(at, "p1", operation, "S", f"v{operation}", subject="a", expects=0)
    return [wish, Completed(at + 1, "p1", operation, Outcome.FAIL)]


def done(seq: int, at: int, consumer: str = CONSUMER) -> list[Record]:
    """An acknowledgement, confirmed after 1 ns."""
    return [Acked(at, "c1", consumer, seq), AckConfirmed(at + 1, "c1", consumer, seq)]


def voters(*names: str, durable: tuple[str, ...]) -> Logged:
    """A leader's commit, by the votes of ``names``."""
    return Logged(1, "n1", "g", 9, 1, 7, committed=True, voters=names, durable=durable)


def given(seq: int, at: int, *, delivery: int = 1, pending: int | None = None, stored: int = 0) -> Delivered:
    """A delivery for the first pull request, with the server's metadata."""
    return Delivered(at, "c1", CONSUMER, seq, delivery, f"v{seq}", delivery, 1, pending, stored)


def read(at: int, seq: int) -> list[Record]:
    """A read of the last message on ``a``."""
    return [Reading(at, "c1", 800, "S", "a"), Completed(at + 1, "c1", 800, Outcome.OK, seq, value=f"v{seq}")]


def postponed(delay: int) -> list[Record]:
    """The first message, which its client naks at once with ``delay``."""
    heard = Heard(2, "c1", CONSUMER, 1, "nak", 1, delay)
    return [Pulled(0, "c1", CONSUMER, 1, 1), given(1, 1), Acked(1, "c1", CONSUMER, 1, "nak"), heard]


def told(messages: int, at: int, terms: StreamTerms | None = None) -> StreamInfoSeen:
    """The info that ``n1`` reports for a stream without gaps."""
    first = min(1, messages)
    return StreamInfoSeen(at + 1, "i1", "S", at, "n1", first, messages, messages, 10, terms=terms)


QUEUE: Final = created("S", terms=StreamTerms(retention="workqueue"))
INTEREST: Final = [*created("S", terms=StreamTerms(retention="interest")), *created(CONSUMER, operation=901)]
SILENT: Final = created(CONSUMER, terms=ConsumerTerms(ack_policy="none", ordered=True))
SMALL: Final = StreamTerms(max_msgs=5)
TAGGED: Final = created("S", terms=StreamTerms(num_replicas=2, tags=("ssd",)))
WAITED: Final = [
    *created(CONSUMER, terms=ConsumerTerms(ack_wait=SECOND)),
    *quiet(10, 60 * SECOND),
    Pulled(50 * SECOND, "c1", CONSUMER, 1, 2),
    PullEnded(53 * SECOND, "c1", 1, "408 Request Timeout"),
]

LED_BY_N1: Final = (
    led(1, "n1", 1),
    Logged(2, "n1", "g", 1, 1, 1, committed=True, voters=("n1", "n2")),
    led(3, "n1", 1, mark=Mark.DEPOSED),
)


def differs(field: str) -> Unequal:
    """Return the record of a value that differs from the reference's."""
    return Unequal(1, "n1", "g", 5, field, "3", "2", "the reference")


CASES: Final = (
    Case(
        "P1",
        [acked(1, 2, 0, 10), acked(2, 1, 5, 15)],
        [acked(1, 2, 0, 10), acked(2, 1, 11, 15)],
        ("a sequence above 2", "got sequence 1"),
    ),
    Case("P2", [acked(1, 7, 0, 1)], [acked(1, 7, 0, 1), acked(2, 7, 2, 3)], ("sequence 7", "v1", "v2")),
    Case(
        "P3",
        [acked(1, 1, 0, 1), acked(2, 2, 2, 3), requested(Action.DELETE, "S", 4, seq=1), holds("n1", (2, "v2"))],
        [acked(1, 1, 0, 1), acked(2, 2, 2, 3), holds("n1", (2, "v2"))],
        ("lost on every server (prefix)", "v1"),
    ),
    Case("P4", [unknown(1, 0), holds("n1", (1, "v1"))], [holds("n1", (1, "ghost"))], ("ghost", "no client published")),
    Case("P5", [sent(1, 1), sent(2, 2)], [sent(1, 2), sent(2, 1)], ("v2", "was sent on p1#1 after publish v1")),
    Case(
        "P6",
        [acked(1, 4, 0, 1, message_id="a"), acked(2, 4, 2, 3, message_id="a", duplicate=True)],
        [acked(1, 4, 0, 1, message_id="a"), acked(2, 5, 2, 3, message_id="a")],
        ("the same message ID", "it got sequence 5"),
    ),
    Case(
        "P7",
        [published(1, 1, 0, subject="a", expects=0), published(2, 2, 2, subject="a", expects=1)],
        [published(1, 1, 0, subject="a", expects=0), published(2, 2, 2, subject="a", expects=0)],
        ("v2", "last sequence is 0", "stored after publish v1"),
    ),
    Case(
        "P8",
        [created("S", terms=StreamTerms(max_msgs=2)), sized(1, 2, 2)],
        [created("S", terms=StreamTerms(max_msgs=2)), sized(1, 3, 3)],
        ("S on n1", "at most 2 messages", "it had 3"),
    ),
    Case("P9", [sized(1, 3, 2, deleted=1)], [sized(1, 3, 2)], ("add up to 3 sequences", "2 messages and 0 gaps")),
    Case(
        "P10",
        [batched(1, 1), batched(2, 2), holds("n1", (1, "v1"), (2, "v2"))],
        [batched(1, 1), batched(2, 2), holds("n1", (1, "v1"))],
        ("batch b of 2 messages", "n1 held 1 of them", "v2"),
    ),
    Case(
        "P11",
        [acked(1, 1, 0, 1), requested(Action.PURGE, "S", 5), holds("n1")],
        [acked(1, 1, 0, 1), requested(Action.PURGE, "S", 5), holds("n1", (1, "v1"))],
        ("n1 still held v1", "purge S"),
    ),
    Case(
        "P12",
        [Copies(9, "M", "S", is_mirror=True), holds("n1", (1, "a")), Observed(9, "n1", "M", 1, "", ((1, "a"),))],
        [Copies(9, "M", "S", is_mirror=True), holds("n1", (1, "a")), Observed(9, "n1", "M", 1, "", ((1, "b"),))],
        ("M on n1", "expected a at sequence 1", "it had b at sequence 1"),
    ),
    Case(
        "P13", [given(1, 5, stored=3), given(2, 6, stored=3)], [given(1, 5, stored=3), given(2, 6, stored=2)], ("v2",)
    ),
    Case("P14", [told(2, 5)], [told(2, 5), differs("stream info field messages")], ("field messages", "n1 had 3")),
    Case(
        "P15",
        [led(0, "n1", 1, group="G/S-1"), published(1, 1, 2, subject="a"), read(5, 1)],
        [led(0, "n1", 1, group="G/S-1"), published(1, 1, 2, subject="a"), read(5, 0)],
        ("by c1", "the value of publish v1", "found nothing"),
    ),
    Case(
        "P16",
        [LeaksChecked(9, "n1")],
        [LeaksChecked(9, "n1", ("the file a",))],
        ("n1", "held the file a"),
        Kind.LIVENESS,
    ),
    Case(
        "P17",
        [EntriesJudged(9, "n1", 2, 1)],
        [Unequal(1, "n1", "g", 5, "ack floor of c", "3", "2", "the reference"), EntriesJudged(9, "n1", 2, 1)],
        ("ack floor of c in g at log index 5", "2 as in the reference", "n1 had 3"),
    ),
    Case(
        "C1",
        [got(2, 5, number=2), got(1, 6, number=1)],
        [got(2, 5, number=1), got(1, 6, number=2)],
        ("delivery of v1", "after v2"),
    ),
    Case(
        "C2",
        [got(1, 5, number=1), got(1, 6, number=3, delivery=3)],
        [got(1, 5, number=1), got(1, 6, number=2, delivery=3)],
        ("delivery count 2 after v1", "count was 3"),
    ),
    Case(
        "C3",
        [got(1, 1), done(1, 2), FloorSeen(3, CONSUMER, "n1", 1), holds("n1", (1, "v1"))],
        [got(1, 1), done(1, 5), FloorSeen(3, CONSUMER, "n1", 1), holds("n1", (1, "v1"))],
        ("ack floor 1", "sequence 1 had not been acknowledged"),
    ),
    Case("C4", [acked(1, 1, 0, 1), got(1, 2)], [acked(1, 1, 0, 1)], ("v1", "never delivered"), Kind.LIVENESS),
    Case(
        "C5",
        [Pulled(0, "c1", CONSUMER, 1, 1), got(1, 1, pull=1), PullEnded(2, "c1", 1, "408 Request Timeout")],
        [Pulled(0, "c1", CONSUMER, 1, 2), PullEnded(2, "c1", 1, "408 Request Timeout"), got(1, 3, pull=1)],
        ("pull request 1 to S/worker by c1", "408", "v1"),
    ),
    Case("C6", [got(1, 1), done(1, 2)], [got(1, 1), done(1, 2), got(1, 9, delivery=2)], ("sequence 1", "redelivered")),
    Case(
        "C7",
        [SILENT, acked(1, 1, 0, 1), acked(2, 2, 2, 3), got(1, 4), got(2, 5), holds("n1", (1, "v1"), (2, "v2"))],
        [
            *(SILENT, acked(1, 1, 0, 1), acked(2, 2, 2, 3), acked(3, 3, 4, 5)),
            *(got(1, 6), got(3, 7), holds("n1", (1, "v1"), (2, "v2"), (3, "v3"))),
        ],
        ("delivery of v3", "skipped sequence 2"),
    ),
    Case(
        "C8",
        [differs("ack floor of c")],
        [differs("start of consumer c, num_pending")],
        ("start of consumer c, num_pending", "2 as in the reference", "n1 had 3"),
    ),
    Case(
        "C9",
        [requested(Action.PAUSE, CONSUMER, 1), requested(Action.RESUME, CONSUMER, 5), acked(1, 1, 6, 7), got(1, 8)],
        [requested(Action.PAUSE, CONSUMER, 1), acked(1, 1, 4, 5), got(1, 8, number=1)],
        ("pause of S/worker", "received v1"),
    ),
    Case(
        "C10",
        [differs("ack floor of c")],
        [differs("num_pending sent in the info of c")],
        ("num_pending sent in the info of c", "2 as in the reference", "n1 had 3"),
    ),
    Case(
        "C11",
        [created(CONSUMER), postponed(2 * SECOND), given(1, 4 * SECOND, delivery=2)],
        [created(CONSUMER), postponed(9 * SECOND), given(1, 4 * SECOND, delivery=2)],
        ("delivery of v1", "before 9.000 s", "at 4.000 s"),
    ),
    Case(
        "C12",
        [differs("ack floor of c")],
        [differs("consumer info field num_ack_pending of c")],
        ("consumer info field num_ack_pending of c", "2 as in the reference", "n1 had 3"),
    ),
    Case(
        "C13",
        [*WAITED, acked(1, 1, 49 * SECOND, 50 * SECOND), given(1, 50 * SECOND + 5), done(1, 50 * SECOND + 6)],
        [*WAITED, acked(1, 1, 49 * SECOND, 50 * SECOND)],
        (CONSUMER, "at 53.000 s, the request expired", "v1", "was available"),
    ),
    Case(
        "W1",
        [QUEUE, acked(1, 1, 2, 3), done(1, 5), Observed(9, "n1", "S", 1, "", ())],
        [QUEUE, acked(1, 1, 2, 3), Observed(9, "n1", "S", 1, "", ())],
        ("v1", "until a consumer acknowledges", "n1 was missing"),
    ),
    Case(
        "W2",
        [INTEREST, acked(1, 1, 2, 3), holds("n1", (1, "v1"))],
        [INTEREST, acked(1, 1, 2, 3), Observed(9, "n1", "S", 1, "", ())],
        ("v1", f"until {CONSUMER} acknowledges", "n1 was missing"),
    ),
    Case(
        "W3",
        [INTEREST, acked(1, 1, 2, 3), holds("n1", (1, "v1"))],
        [INTEREST, acked(1, 1, 2, 3), done(1, 5), holds("n1", (1, "v1"))],
        ("n1 still held v1", "every consumer acknowledged"),
        Kind.LIVENESS,
    ),
    Case("R1", [led(1, "n1", 1), led(2, "n2", 2)], [led(1, "n1", 3), led(2, "n2", 3)], ("n1", "n2", "term 3")),
    Case(
        "R2",
        [CutBack(1, "n1", "g", 5, 3)],
        [CutBack(1, "n1", "g", 5, 3, leading=4)],
        ("n1 in g", "leader in term 4", "truncated its log to index 5"),
    ),
    Case(
        "R3",
        [log("n1", 9, 7), log("n2", 9, 7)],
        [log("n1", 9, 7), log("n2", 9, 8)],
        ("entry 9", "earlier entries differed"),
    ),
    Case(
        "R4",
        [Elected(1, "n2", "g", 2, 9, 7, due=9, due_digest=7)],
        [Elected(1, "n2", "g", 2, 8, 6, due=9, due_digest=7)],
        ("g for term 2", "all 9 committed", "n2 became leader with only 8"),
    ),
    Case("R5", [log("n1", 9, 7), log("n2", 9, 7)], [log("n1", 9, 7), log("n2", 9, 8)], ("committed different",)),
    Case(
        "R6",
        [Voted(1, "n1", "g", 2, "n1"), Voted(2, "n1", "g", 3, "n2")],
        [Voted(1, "n1", "g", 2, "n1"), Voted(2, "n1", "g", 2, "n2")],
        ("n1 in g", "vote for n1 in term 2", "voted for n2"),
    ),
    Case(
        "R7",
        [CutBack(1, "n1", "g", 5, 5)],
        [CutBack(1, "n1", "g", 5, 6)],
        ("up to index 6", "truncated its log to index 5"),
    ),
    Case(
        "R8",
        [voters("n1", "n2", "n3", durable=("n1", "n3"))],
        [voters("n1", "n2", "n3", durable=("n3",))],
        ("n1", "3 voters", "durable on n3"),
    ),
    Case(
        "R9",
        [voters("n1", "n2", durable=("n1", "n2")), voters("n1", "n2", "n3", durable=("n1", "n2"))],
        [voters("n1", "n2", "n3", durable=("n1", "n2")), voters("n1", durable=("n1",))],
        ("two disjoint majorities",),
    ),
    Case(
        "R10",
        [Summed(1, "n1", "g", 5, "aa"), Summed(2, "n2", "g", 5, "aa", snapshot=True)],
        [Summed(1, "n1", "g", 5, "aa"), Summed(2, "n2", "g", 5, "bb", snapshot=True)],
        ("g at log index 5", "n1 (from the log)", "n2 (from a snapshot)"),
    ),
    Case(
        "R11",
        [holds("n1", (1, "a")), holds("n2")],
        [holds("n1", (1, "a")), holds("n2", (1, "b"))],
        ("a at sequence 1 as on n1", "n2 held b"),
    ),
    Case(
        "R12",
        [Position(9, "n1", "S/w", 3, 2, 3), Position(9, "n1", "S/told-to-begin-with-5", 4, 4, 3, start=5)],
        [Position(9, "n1", "S/w", 4, 2, 3, start=4)],
        ("S/w on n1", "at sequence 4", "3"),
    ),
    Case(
        "R13",
        [Voted(1, "n1", "g", 2, "n1")],
        [Voted(1, "n1", "g", 2, "n1"), Promised(1, "n1", "g", "vote", 2, 1)],
        ("n1 in g", "term 2 to be durable", "only up to term 1"),
    ),
    Case(
        "M1",
        [created("S"), Listed(9, "n1", ("S",))],
        [created("S"), Listed(9, "n1", ())],
        ("create stream S", "n1 did not list"),
    ),
    Case(
        "M2",
        [created("S"), created("S", operation=901)],
        [created("S"), created("S", operation=901, terms=StreamTerms(max_msgs=5))],
        ("different configuration", "create stream S"),
    ),
    Case(
        "M3",
        [created("S"), Placed(9, "S", ("n1",))],
        [TAGGED, Placed(9, "S", ("n1", "n2"))],
        ("n1", "lacks the required tag ssd"),
    ),
    Case(
        "M4",
        [
            created("S", terms=StreamTerms(max_msgs=5)),
            quiet(10, 60 * SECOND),
            told(0, 50 * SECOND, SMALL),
        ],
        [created("S", terms=SMALL), quiet(10, 60 * SECOND), told(0, 50 * SECOND, StreamTerms())],
        ("by i1", "requested max_msgs 5", "n1 reported max_msgs -1"),
    ),
    Case(
        "M5",
        [quiet(10, 60 * SECOND), VectorPlayed(55 * SECOND, "x1", "STR-DUP-001/1", 50 * SECOND)],
        [
            quiet(10, 60 * SECOND),
            VectorPlayed(55 * SECOND, "x1", "STR-DUP-001/1", 50 * SECOND, "", "steps[2]", "2 at json.seq", "3"),
        ],
        ("steps[2] of STR-DUP-001/1", "expected 2 at json.seq", "got 3"),
    ),
    Case(
        "M6",
        [requested(Action.DELETE_CONSUMER, CONSUMER, 4), Listed(9, "n1", ("S",))],
        [requested(Action.DELETE_CONSUMER, CONSUMER, 4), Listed(9, "n1", ("S", CONSUMER))],
        (f"delete consumer {CONSUMER}", "n1 still listed"),
    ),
    Case(
        "M7",
        [requested(Action.PURGE, "S", 1)],
        [requested(Action.PURGE, "S", 1), Reanswered(3, "admin", "{}")],
        ("by admin", "a second response", "{}"),
    ),
    Case(
        "M8",
        [requested(Action.PURGE, "S", 1), Reanswered(3, "admin", "{}")],
        [requested(Action.PURGE, "S", 1), Reanswered(3, "admin", "", "$JS.API.STREAM.PURGE.S", "stream is offline")],
        ("STREAM.PURGE.S by admin", "stream is offline", "carried the request out"),
    ),
    Case(
        "L1",
        [led(1, "n1", 1), quiet(10, 60 * SECOND)],
        [led(1, "n1", 1), Marked(2, Mark.KILLED, "n1"), quiet(10, 60 * SECOND)],
        ("g had no leader",),
        Kind.LIVENESS,
    ),
    Case(
        "L2",
        [holds("n1"), holds("n2")],
        [holds("n1", (1, "a")), holds("n2")],
        ("S on n2", "n2 was at sequence 0"),
        Kind.LIVENESS,
    ),
    Case(
        "L3",
        [quiet(10, 60 * SECOND), acked(1, 1, 50 * SECOND, 51 * SECOND), *outrun(2, 52 * SECOND)],
        [quiet(10, 60 * SECOND), unknown(1, 50 * SECOND)],
        ("v1", "without a response"),
        Kind.LIVENESS,
    ),
    Case(
        "L4",
        [led(1, "n1", 1), quiet(10, 60 * SECOND)],
        [quiet(10, 60 * SECOND), led(50 * SECOND, "n2", 9)],
        ("g for term 9", "n2 became leader"),
        Kind.LIVENESS,
    ),
    Case(
        "L5",
        [Marked(1, Mark.WIPED, "n2"), Marked(2, Mark.STARTED, "n2"), holds("n1", (1, "a")), holds("n2", (1, "a"))],
        [Marked(1, Mark.WIPED, "n2"), Marked(2, Mark.STARTED, "n2"), holds("n1", (1, "a")), holds("n2")],
        ("S on n2", "lost its disk", "at sequence 0"),
        Kind.LIVENESS,
    ),
    Case(
        "L6",
        [*LED_BY_N1, led(9 * SECOND, "n2", 2), *quiet(50 * SECOND, 90 * SECOND)],
        [*LED_BY_N1, *quiet(50 * SECOND, 90 * SECOND)],
        ("n1 and n2 were healthy and connected", "had had none"),
        Kind.LIVENESS,
    ),
    Case(
        "L7",
        [*LED_BY_N1, Monitored(SECOND, "n2", "no leader"), Monitored(9 * SECOND, "n2"), *quiet(5, 90 * SECOND)],
        [*LED_BY_N1, Monitored(SECOND, "n2", "no leader"), *quiet(5, 90 * SECOND)],
        ("/healthz of n2", "failed since 1.000 s: no leader"),
        Kind.LIVENESS,
    ),
)
