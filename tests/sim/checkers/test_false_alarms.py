"""Checkers pass healthy systems, and a legitimate removal never excuses an unrelated loss."""

from typing import Any, Final

import pytest

from refjs.conform.traces.run import refjs_replies_or_error
from refjs.conform.traces.trace import Request, Trace, Upload
from sim.checkers.catalogue import check_history
from sim.checkers.verdict import CheckResult, Kind
from sim.histories.history import History
from sim.histories.records import (
    AckConfirmed,
    Acked,
    Action,
    Began,
    Completed,
    ConsumerTerms,
    Delivered,
    FloorSeen,
    Invoked,
    Listed,
    Logged,
    Mark,
    Marked,
    Observed,
    Outcome,
    Placed,
    Pulled,
    PullEnded,
    Reading,
    Record,
    Requested,
    Sized,
    StreamInfoSeen,
    StreamTerms,
    Unlogged,
)
from sim.traces.clusters import as_standalone_responses
from tests.sim.histories import (
    CONSUMER,
    SECOND,
    Records,
    acked,
    created,
    got,
    history,
    holds,
    led,
    published,
    quiet,
    requested,
    unknown,
    verdict,
)

HOUR: Final = 3600 * SECOND
STREAM: Final = created("S", terms=StreamTerms())
THREE: Final = (published(1, 1, 5), published(2, 2, 7), published(3, 3, 9))


def judged(records: Records) -> CheckResult:
    """Check a history in which no consumer has to receive every message."""
    return check_history(History(records=[Began("by hand", 1, ("n1", "n2"), ("p1",)), *history(*records).records[1:]]))


def limited(operation: int = 900, at: int = 0, **terms: int | str) -> list[Record]:
    """The stream is created with ``terms``, or is updated to them if ``at`` is given."""
    action = Action.UPDATE_STREAM if at else Action.CREATE_STREAM
    asked = StreamTerms(**terms)  # type: ignore[arg-type]  # the cases name each with a value of its type
    return [
        Requested(at, "admin", operation, action, "S", stream=asked),
        Completed(at + 1, "admin", operation, Outcome.OK),
    ]


def consumer(at: int = 2, operation: int = 901, **terms: str | int) -> list[Record]:
    """The consumer is created with some ``terms``."""
    return created(CONSUMER, at=at, operation=operation, terms=ConsumerTerms(**terms))  # type: ignore[arg-type]


def taken(seq: int, at: int, number: int) -> list[Record]:
    """The consumer's ``number``-th delivery, acknowledged."""
    return [got(seq, at, number=number), Acked(at + 1, "c1", CONSUMER, seq)]


HEALTHY: Final[dict[str, Records]] = {
    "a stream is deleted": (
        STREAM, led(1, "n1", 1, group="$G/S-x"), published(1, 1, 5), requested(Action.DELETE_STREAM, "S", 10),
        quiet(20, 60 * SECOND), Listed(100, "n1", ()),
    ),
    "a stream is created anew": (
        STREAM, published(1, 1, 5), Sized(6, "n1", "S", 1, 1, 1, 9), requested(Action.DELETE_STREAM, "S", 10),
        created("S", at=20, operation=902, terms=StreamTerms()), Sized(21, "n1", "S", 0, 0, 0, 0), published(2, 1, 30),
        holds("n1", (1, "v2")),
    ),
    "a publish outlives its stream": (
        STREAM, Invoked(5, "p1", 1, "S", "v1"), requested(Action.DELETE_STREAM, "S", 10),
        created("S", at=20, operation=902, terms=StreamTerms()), Completed(30, "p1", 1, Outcome.OK, 7), holds("n1"),
    ),
    "a consumer is created anew": (
        STREAM, consumer(), published(1, 1, 5), taken(1, 10, 1), requested(Action.DELETE_CONSUMER, CONSUMER, 20),
        consumer(30, 902), taken(1, 40, 1), holds("n1", (1, "v1")),
    ),
    "a consumer of what is new is created anew": (
        STREAM, consumer(deliver_policy="new"), published(1, 1, 5), taken(1, 10, 1),
        requested(Action.DELETE_CONSUMER, CONSUMER, 20), published(2, 2, 25), consumer(30, 902, deliver_policy="new"),
        published(3, 3, 35), taken(3, 40, 1), holds("n1", (1, "v1"), (2, "v2"), (3, "v3")),
    ),
    "a limit is lowered": (
        limited(max_msgs=3), *THREE, Sized(11, "n1", "S", 1, 3, 3, 9), limited(902, 20, max_msgs=1),
        Sized(21, "n1", "S", 1, 3, 3, 9), holds("n1", (3, "v3")),
    ),
    "a limit is raised": (limited(max_msgs=1), *THREE, limited(902, 20, max_msgs=9), holds("n1", (3, "v3"))),
    "a message goes after the limit was reached": (
        limited(max_msgs=2), *THREE, requested(Action.DELETE, "S", 20, seq=2), holds("n1", (3, "v3")),
    ),
    "more replicas are refused": (
        limited(num_replicas=2),
        Requested(5, "admin", 902, Action.UPDATE_STREAM, "S", stream=StreamTerms(num_replicas=9)),
        Placed(100, "S", ("n1", "n2")),
    ),
    "a work queue has a limit": (limited(retention="workqueue", max_msgs=2), *THREE, holds("n1", (2, "v2"), (3, "v3"))),
    "an ID is used again after its window": (
        acked(1, 1, 1, 2, message_id="x"), acked(2, 2, 200 * SECOND, 201 * SECOND, message_id="x"),
        holds("n1", (1, "x"), (2, "x")),
    ),
    "a window passes by a clock that was set": (
        limited(duplicate_window=SECOND), Marked(1, Mark.STRUCK, "n1", detail="clock set by 1251 ms"),
        acked(1, 1, 5, 6, message_id="x"), acked(2, 2, 7, 8, message_id="x"), holds("n1", (1, "x"), (2, "x")),
    ),
    "a client says until the end that it is at work": (
        STREAM, consumer(ack_wait=SECOND), published(1, 1, 5), got(1, 11, number=1),
        Acked(59 * SECOND, "c1", CONSUMER, 1, "progress"), holds("n1", (1, "v1")), quiet(20, 60 * SECOND),
    ),
    "what was given up is pending no more, though its answer comes": (
        STREAM, consumer(max_deliver=2, max_ack_pending=1), published(1, 1, 5), published(2, 2, 7),
        got(1, 10, number=1), got(1, 12, delivery=2, number=2), got(2, 14, number=3),
        Acked(16, "c1", CONSUMER, 1), Acked(17, "c1", CONSUMER, 2), holds("n1", (1, "v1"), (2, "v2")),
    ),
    "a full stream refuses what is new": (
        limited(max_msgs=1, discard="new"), published(1, 1, 5), Invoked(50 * SECOND, "p1", 2, "S", "v2"),
        Completed(51 * SECOND, "p1", 2, Outcome.UNKNOWN), holds("n1", (1, "v1")), quiet(20, 60 * SECOND),
    ),
    "a window is short": (
        limited(duplicate_window=SECOND), acked(1, 1, 1, 2, message_id="x"),
        acked(2, 2, 3 * SECOND, 4 * SECOND, message_id="x"), holds("n1", (1, "x"), (2, "x")),
    ),
    "a consumer has yet to be given what came again after the window": (
        limited(duplicate_window=SECOND), consumer(), acked(1, 1, 5, 6, message_id="v1"),
        acked(2, 2, 3 * SECOND, 4 * SECOND, message_id="v1"),
        Delivered(5 * SECOND, "c1", CONSUMER, 1, 1, "v1", 1, pending=1), holds("n1", (1, "v1"), (2, "v1")),
    ),
    "one of two equal messages is gone": (
        limited(max_msgs=1), Invoked(5, "p1", 1, "S", "v"), Completed(6, "p1", 1, Outcome.OK, 1),
        Invoked(7, "p1", 2, "S", "v"), Completed(8, "p1", 2, Outcome.OK, 2), holds("n1", (2, "v")),
        StreamInfoSeen(20, "i1", "S", 10, "n1", 2, 2, 1, 9),
    ),
    "a view of an interest stream acknowledges nothing": (
        limited(retention="interest"), consumer(ordered=True), published(1, 1, 5), got(1, 6, number=1),
        Observed(100, "n1", "S", 1, "", ()),
    ),
    "a consumer without acks has delivered the message of an interest stream": (
        limited(retention="interest"), consumer(ack_policy="none"), published(1, 1, 5), got(1, 6, number=1),
        Observed(100, "n1", "S", 1, "", ()),
    ),
    "what was last was acknowledged, and is gone": (
        limited(retention="workqueue"), led(1, "n1", 1, group="$G/S-x"), published(1, 1, 5, subject="s.a"),
        Reading(20, "p1", 2, "S", "s.a"), Completed(21, "p1", 2, Outcome.OK), Observed(100, "n1", "S", 1, "", ()),
        taken(1, 10, 1),
    ),
    "one acknowledgement is for all": (
        STREAM, consumer(ack_policy="all"), *THREE, got(1, 11, number=1), got(2, 12, number=2), taken(3, 13, 3),
        FloorSeen(20, CONSUMER, "n1", 3), holds("n1", (1, "v1"), (2, "v2"), (3, "v3")),
    ),
    "a consumer gives a message up": (
        STREAM, consumer(max_deliver=1), *THREE, got(1, 11, number=1), taken(2, 12, 2), taken(3, 13, 3),
        FloorSeen(20, CONSUMER, "n1", 3), holds("n1", (1, "v1"), (2, "v2"), (3, "v3")),
    ),
    "a consumer gives up what is lost on its way": (
        STREAM, consumer(max_deliver=1), *THREE, taken(1, 11, 1), taken(3, 13, 3), FloorSeen(20, CONSUMER, "n1", 3),
        holds("n1", (1, "v1"), (2, "v2"), (3, "v3")), quiet(30, 60 * SECOND),
    ),
    "a consumer passes over what its filter keeps from it": (
        STREAM, consumer(filter_subject="s.b"), published(1, 1, 5, subject="s.a"), published(2, 2, 7, subject="s.b"),
        taken(2, 11, 1), FloorSeen(20, CONSUMER, "n1", 2), holds("n1", (1, "v1"), (2, "v2")),
    ),
    "a limit removes the first message that was new to a consumer": (
        limited(max_msgs=1), consumer(deliver_policy="new"), published(1, 1, 5), published(2, 2, 7), taken(2, 11, 1),
        holds("n1", (2, "v2")),
    ),
    "a subject's last message was removed when the next one came": (
        limited(max_msgs=1), published(1, 1, 5, subject="s.a"), published(2, 2, 7, subject="s.b"),
        published(3, 3, 9, subject="s.a", expects=0), holds("n1", (3, "v3")),
    ),
    "what a limit removes is pending no more": (
        limited(max_msgs=1), consumer(max_ack_pending=1), published(1, 1, 5), got(1, 6, number=1), published(2, 2, 7),
        got(2, 8, number=2), Acked(20, "c1", CONSUMER, 1), Acked(21, "c1", CONSUMER, 2), holds("n1", (2, "v2")),
    ),
    "a work queue keeps few messages of a subject": (
        limited(retention="workqueue", max_msgs_per_subject=1), consumer(), published(1, 1, 5), published(2, 2, 7),
        taken(2, 10, 1), AckConfirmed(20, "c1", CONSUMER, 2), holds("n1"),
    ),
    "a consumer of an interest stream has done with a part of a batch": (
        limited(retention="interest"), consumer(), Invoked(1, "p", 1, "S", "v1", batch="b"),
        Completed(5, "p", 1, Outcome.OK, 1), Invoked(1, "p", 2, "S", "v2", batch="b"),
        Completed(5, "p", 2, Outcome.OK, 2), taken(1, 10, 1),
        AckConfirmed(20, "c1", CONSUMER, 1), holds("n1", (2, "v2")),
    ),
    "a publish is stored by both of its attempts, and pushes another message out": (
        limited(max_msgs_per_subject=2, duplicate_window=1), published(1, 1, 5), Invoked(10, "p", 2, "S", "v2"),
        Completed(SECOND, "p", 2, Outcome.OK, 3, attempts=2), holds("n1", (2, "v2"), (3, "v2")),
    ),
    "a pull that others precede ends in vain": (
        STREAM, consumer(priority_policy="overflow"), Pulled(10, "c1", CONSUMER, 1, 1), published(1, 1, 20),
        PullEnded(9 * SECOND, "c1", 1, "408 Request Timeout"), quiet(1, 60 * SECOND),
    ),
    "an acknowledgement is confirmed while its consumer is deleted": (
        STREAM, consumer(), published(1, 1, 5), taken(1, 10, 1), AckConfirmed(20, "c1", CONSUMER, 1),
        requested(Action.DELETE_CONSUMER, CONSUMER, 19), Unlogged(21, "c1", CONSUMER, 1, 20),
    ),
    "a consumer was given more than it had to have, and does not answer": (
        limited(retention="interest"), consumer(), published(1, 1, 5), taken(1, 10, 1),
        AckConfirmed(20, "c1", CONSUMER, 1),
        created("S/late", at=8, operation=902, terms=ConsumerTerms(deliver_policy="last")),
        got(1, 12, number=1, consumer="S/late"),
        holds("n1", (1, "v1")), quiet(10, 60 * SECOND),
    ),
    "a message is on its way while its stream is deleted and made anew": (
        STREAM, consumer(), published(1, 1, 5), requested(Action.DELETE_STREAM, "S", 10),
        Requested(12, "admin", 902, Action.CREATE_STREAM, "S", stream=StreamTerms()), got(1, 13, number=1),
        Completed(14, "admin", 902, Outcome.OK), published(2, 1, 25), holds("n1", (1, "v2")),
    ),
    "servers leave a group one after the other": (
        Marked(5, Mark.LEFT, "n2", "g"), Marked(6, Mark.LEFT, "n3", "g"),
        Logged(7, "n1", "g", 3, 1, 9, committed=True, voters=("n1", "n2", "n3"), durable=("n1",)),
    ),
    "a message comes again after its consumer has taken it and was deleted": (
        limited(retention="workqueue"), consumer(), published(1, 1, 5), taken(1, 10, 1),
        requested(Action.DELETE_CONSUMER, CONSUMER, 20),
        acked(2, 1, 30, 31, message_id="v1", duplicate=True), Observed(100, "n1", "S", 1, "", ()),
    ),
    "a consumer waits longer before each delivery": (
        STREAM, created(CONSUMER, at=2, operation=901, terms=ConsumerTerms(ack_wait=1, backoff=(1, 40 * SECOND))),
        published(1, 1, 5), got(1, 20 * SECOND, number=1), Pulled(25 * SECOND, "c1", CONSUMER, 1, 1),
        PullEnded(35 * SECOND, "c1", 1, "408 Request Timeout"), quiet(1, 50 * SECOND),
    ),
    "a schedule fires at the very end": (
        published(1, 1, 5), unknown(2, 50),
        Observed(100, "n1", "S", 2, "b", ((1, "v1"), (2, "v2")), busy=True),
        Observed(100, "n2", "S", 1, "a", ((1, "v1"),)), quiet(1, 60 * SECOND),
    ),
    "a message comes again after a purge that kept it": (
        STREAM, published(1, 1, 5), published(2, 2, 7), Requested(10, "admin", 950, Action.PURGE, "S", keep=1),
        Completed(11, "admin", 950, Outcome.OK), Invoked(20, "p1", 3, "S", "v2"),
        Completed(21, "p1", 3, Outcome.OK, 3), holds("n1", (2, "v2"), (3, "v2")),
    ),
    "a duplicate comes after the purge": (
        limited(retention="workqueue"), acked(1, 1, 5, 6, message_id="x"), requested(Action.PURGE, "S", 10),
        acked(2, 1, 20, 21, message_id="x", duplicate=True), Observed(100, "n1", "S", 1, "", ()),
    ),
    "a consumer begins with the last message that is left": (
        STREAM, published(1, 1, 5), published(2, 2, 7), requested(Action.DELETE, "S", 10, seq=2),
        consumer(20, deliver_policy="last"), taken(1, 30, 1), holds("n1", (1, "v1")),
    ),
    "a consumer of a work queue is deleted when it has done its work": (
        limited(retention="workqueue"), consumer(), published(1, 1, 5), taken(1, 10, 1),
        requested(Action.DELETE_CONSUMER, CONSUMER, 30), Observed(100, "n1", "S", 1, "", ()),
    ),
    "a stream is deleted of which a client was told": (
        STREAM, published(1, 1, 5), StreamInfoSeen(20, "i1", "S", 19, "n1", 1, 1, 1, 50),
        requested(Action.DELETE_STREAM, "S", 30),
    ),
    "a wildcard lets through what was published on a subject that is not recorded": (
        STREAM, consumer(filter_subject="s.*"), published(1, 1, 5), published(2, 2, 7),
        Delivered(10, "c1", CONSUMER, 1, 1, "v1", 1, pending=1),
        Delivered(11, "c1", CONSUMER, 2, 1, "v2", 2, pending=0),
        holds("n1", (1, "v1"), (2, "v2")),
    ),
    "a server has no part in the stream": (published(1, 1, 5), holds("n1", (1, "v1"))),
}  # fmt: skip

ILL: Final[dict[str, tuple[str, Records]]] = {
    "lost long before its age": ("P3", (limited(max_age=HOUR), *THREE, holds("n1", (3, "v3")))),
    "lost with room for it": ("P3", (limited(max_bytes=10**9), *THREE, holds("n1", (3, "v3")))),
    "lost where new ones are refused": ("P3", (limited(max_msgs=1, discard="new"), *THREE, holds("n1", (3, "v3")))),
    "gone with another stream's name": (
        "M1",
        (STREAM, requested(Action.DELETE_STREAM, "S", 10), created("S", at=20, operation=902), Listed(100, "n1", ())),
    ),
    "delivered as another": ("P2", (STREAM, consumer(), acked(1, 1, 5, 6, message_id="x"), taken(1, 10, 1))),
    "skipped by a consumer": (
        "C1",
        (STREAM, consumer(), *THREE, taken(1, 11, 1), taken(3, 13, 2), holds("n1", (1, "v1"), (2, "v2"), (3, "v3"))),
    ),
    "expected a sequence that was not there yet": ("P7", (published(1, 1, 5), published(2, 2, 7, expects=7))),
    "expected another subject's sequence": (
        "P7",
        (published(1, 1, 5, subject="a"), published(2, 2, 7, subject="b", expects=1)),
    ),
    "still there after a purge": (
        "P11",
        (
            STREAM, published(1, 1, 5, subject="s.x"), Requested(10, "admin", 902, Action.PURGE, "S", subject="s.*"),
            Completed(11, "admin", 902, Outcome.OK), holds("n1", (1, "v1")),
        ),
    ),
    "stored twice, and again later": (
        "P6",
        (
            acked(1, 1, 1, 2, message_id="x"), acked(2, 2, 3, 4, message_id="x"),
            acked(3, 3, 200 * SECOND, 201 * SECOND, message_id="x"),
        ),
    ),
    "given up after the heal": (
        "L3",
        (Invoked(5, "p1", 1, "S", "v1"), Completed(25 * SECOND, "p1", 1, Outcome.FAIL), quiet(10, 26 * SECOND)),
    ),
}  # fmt: skip


@pytest.mark.parametrize("name", HEALTHY)
def test_healthy_history_violates_no_property(name: str) -> None:
    """No legitimate client operation, and no omission from a history, violates a property."""
    found = judged(HEALTHY[name])

    assert [verdict.findings for verdict in found.verdicts if not verdict.ok] == []


def test_deleted_consumer_need_not_receive_messages() -> None:
    """A consumer has to receive every message only while it exists."""
    there = STREAM, consumer(), published(1, 1, 5), holds("n1", (1, "v1"))

    assert not verdict("C4", *there).ok
    assert verdict("C4", *there, requested(Action.DELETE_CONSUMER, CONSUMER, 20)).ok


def test_slow_consumer_is_flagged_only_for_skipped_messages() -> None:
    """If a consumer is still working, messages after its last delivery may yet come, but earlier ones were due."""
    last = 60 * SECOND
    there = STREAM, consumer(ack_wait=SECOND), *THREE, taken(2, last - SECOND, 1)

    findings = verdict("C4", *there, quiet(last // 2, last)).findings

    assert [finding.split()[1] for finding in findings] == ["v1"]
    assert len(verdict("C4", *there, quiet(last // 2, 2 * last)).findings) > len(findings)


@pytest.mark.parametrize("name", ILL)
def test_violation_is_flagged_despite_unrelated_limits_or_deletes(name: str) -> None:
    """A loss that no request or limit explains is found, and so is one that only appears to be explained."""
    property_id, records = ILL[name]

    assert property_id in [verdict.property_id for verdict in judged(records).verdicts if verdict.kind is not Kind.OK]


def test_stream_not_found_is_excused_only_for_a_missing_stream() -> None:
    """M5 accepts "stream not found" for a malformed request only if the stream is really missing."""
    create = Request(at=0, lane="create", subject="$JS.API.STREAM.CREATE.%S", json={"name": "%S"})
    gets = [Request(at=12, lane=name, subject=f"$JS.API.STREAM.MSG.GET.%{name}") for name in "ST"]
    trace = Trace(steps=[create, *gets], end=50)
    denial: Any = [{"json": {"error": {"code": 404, "err_code": 10059}}}]
    expected = refjs_replies_or_error(trace)

    assert as_standalone_responses(trace, expected, {"S": denial, "T": denial}) == {"S": denial, "T": expected["T"]}


def test_consumer_not_found_is_excused_only_for_a_missing_consumer() -> None:
    """M5 accepts "consumer not found" for a malformed UNPIN request only if the consumer is really missing."""
    consumer: Any = {"stream_name": "%S", "config": {"durable_name": "C"}}
    steps = [
        Request(at=0, lane="stream", subject="$JS.API.STREAM.CREATE.%S", json={"name": "%S"}),
        Request(at=12, lane="consumer", subject="$JS.API.CONSUMER.CREATE.%S.C", json=consumer),
        *(Request(at=24, lane=name, subject=f"$JS.API.CONSUMER.UNPIN.%S.{name}") for name in "CD"),
    ]
    trace = Trace(steps=[*steps], end=50)
    denial: Any = [{"json": {"error": {"code": 404, "err_code": 10014}}}]
    expected = refjs_replies_or_error(trace)

    assert as_standalone_responses(trace, expected, {"C": denial, "D": denial}) == {"C": denial, "D": expected["D"]}


@pytest.mark.parametrize(
    ("heard", "kept"), [((10, 105), (10,)), ((10, 105, 200), (10, 200)), ((10, 20), (10, 20)), ((105,), (105,))]
)
def test_restore_excuses_one_surplus_create_advisory_after_it(heard: tuple[int, ...], kept: tuple[int, ...]) -> None:
    """M5 still sees a consumer's advisory that is repeated before the restore, or more than once after it."""

    def advisories(*times: int) -> Any:  # noqa: ANN401 - JSON
        return {"any": [{"at": f"@{at}", "subject": "$JS.EVENT.ADVISORY.CONSUMER.CREATED.S.C"} for at in times]}

    trace = Trace(steps=[Upload(at=100, lane="upload", archive="archive", restore="restore")], end=300)

    assert as_standalone_responses(trace, advisories(10), advisories(*heard)) == advisories(*kept)


def test_earlier_upload_does_not_excuse_the_advisory_of_a_created_consumer() -> None:
    """The consumer is created between two uploads, so only the second one can have restored it."""
    created, restored = ({"at": f"@{at}", "subject": "$JS.EVENT.ADVISORY.CONSUMER.CREATED.S.C"} for at in (50, 105))
    uploads = [Upload(at=at, lane=f"upload{at}", archive="archive", restore="restore") for at in (10, 100)]
    expected: Any = {"any": [created]}
    actual: Any = {"any": [created, restored]}

    assert as_standalone_responses(Trace(steps=[*uploads], end=300), expected, actual) == expected
