"""For every property: a small history that satisfies it, one that violates it, and the checker's finding."""

import pytest
from msgspec.structs import replace

from sim.checkers.catalogue import PROPERTY_IDS, check_history
from sim.checkers.evidence import Bounds, collect
from sim.checkers.leadership import check_publishes_after_heal
from sim.checkers.verdict import Kind
from sim.histories.records import (
    Action,
    ConsumerTerms,
    FloorSeen,
    Mark,
    Marked,
    Monitored,
    Pulled,
    PullEnded,
    Record,
    StreamInfoSeen,
    StreamTerms,
    Unequal,
)
from sim.plans.plan import Plan
from sim.world.setup import Setup
from tests.sim.checkers.property_cases import CASES, INTEREST, WAITED, Case, done, given
from tests.sim.histories import (
    CONSUMER,
    SECOND,
    acked,
    created,
    got,
    history,
    holds,
    quiet,
    requested,
    verdict,
)


@pytest.mark.parametrize("case", CASES, ids=lambda case: case.property_id)
def test_each_checker_passes_a_good_history_and_flags_a_bad_one(case: Case) -> None:
    """Every checker passes the good history, and describes what is wrong with the bad one."""
    good, bad = verdict(case.property_id, *case.good), verdict(case.property_id, *case.bad)

    assert good.findings == ()
    assert bad.kind is case.kind
    assert [word for word in case.words if word not in bad.findings[0]] == []


@pytest.mark.parametrize(("policy", "kind"), [("last", Kind.OK), ("last_per_subject", Kind.OK), ("new", Kind.LIVENESS)])
def test_acked_message_may_stay_for_a_later_consumer_that_starts_before_it(policy: str, kind: Kind) -> None:
    """A consumer with the deliver policy ``last`` can need a message that was published before its creation."""
    later = created("S/slow", terms=ConsumerTerms(deliver_policy=policy), operation=902)
    later = [replace(each, at=4) for each in later]
    assert verdict("W3", INTEREST, acked(1, 1, 2, 3), later, done(1, 5), holds("n1", (1, "v1"))).kind is kind


def test_total_of_jsz_that_differs_from_the_streams_is_flagged() -> None:
    """A wrong total counts even during a fault."""
    (finding,) = verdict("L7", Monitored(1, "n1", "no leader", (("messages", 5, 4),))).findings
    assert "/jsz of n1: expected 5 messages" in finding


def test_field_differing_between_replicas_or_snapshots_is_flagged() -> None:
    """A field that differs between two servers, or that a snapshot does not restore, violates R10."""
    found = Unequal(1, "n1", "g", 5, "ack floor of c", "3", "2")

    assert verdict("R10", found).findings == (
        (
            "ack floor of c in g at log index 5: expected 3 as in the memory of n1, "
            "but at 0.000 s, its own snapshot restored 2"
        ),
    )
    assert verdict("R10", replace(found, other="n2")).findings == (
        "ack floor of c in g at log index 5: expected 2 as on n2, but at 0.000 s, n1 had 3",
    )


def test_reported_first_message_older_than_max_age_is_flagged() -> None:
    """A stream with ``max_age`` may report an expired first message only for a short grace period."""
    terms = created("S", terms=StreamTerms(max_age=3 * SECOND))

    def findings(stored: int) -> tuple[str, ...]:
        seen = StreamInfoSeen(50 * SECOND, "i1", "S", 50 * SECOND, "n1", 1, 1, 1, 10, first_stored=stored)
        return verdict("P8", terms, quiet(10, 60 * SECOND), seen).findings

    assert findings(46 * SECOND) == ()
    assert findings(44 * SECOND) == (
        (
            "info request for stream S by i1 (sent at 50.000 s): expected no message older than the max_age of "
            "3.000 s, but at 50.000 s, n1 reported a first message from 44.000 s"
        ),
    )


def test_consumer_info_omitting_a_waiting_pull_is_flagged() -> None:
    """A server must report each pull request that has waited for a while and is still waiting."""
    reported = [FloorSeen(52 * SECOND, CONSUMER, "n1", 0, waiting=waiting) for waiting in (0, 1)]

    assert verdict("C5", *WAITED, reported[1]).ok
    assert verdict("C5", *WAITED, reported[0]).findings == (
        f"info request for consumer {CONSUMER}: expected at least 1 waiting pull, but at 52.000 s, n1 reported 0",
    )


def test_pull_expiring_while_a_redelivery_is_due_is_flagged() -> None:
    """A message whose ack wait has expired must go to the waiting pull request, if it may be redelivered."""
    delivered = acked(1, 1, 48 * SECOND, 49 * SECOND), given(1, 50 * SECOND + 5)
    again = given(1, 51 * SECOND + 9, delivery=2)

    assert verdict("C13", *WAITED, *delivered, again, done(1, 51 * SECOND + 10)).ok
    assert verdict("C13", *WAITED, *delivered).findings == (
        (
            f"pull request to {CONSUMER}: expected a message because v1 (sequence 1) had been due "
            "for redelivery since 51.000 s, but at 53.000 s, the request expired"
        ),
    )


def test_pull_without_messages_or_a_final_status_is_flagged() -> None:
    """A client pulls again after its own timeout. A pull that was neither filled nor ended by then violates L3."""
    pulls = [Pulled(at * SECOND, "c1", CONSUMER, number, 2) for number, at in enumerate((50, 54), start=1)]
    records = *quiet(10, 60 * SECOND), *pulls, got(1, 51 * SECOND, pull=1)
    bounds = Bounds(pull_ns=4 * SECOND)

    def findings(*more: Record) -> tuple[str, ...]:
        return check_history(history(*records, *more), properties=["L3"], bounds=bounds).verdicts[0].findings

    assert findings(PullEnded(53 * SECOND, "c1", 1, "408 Request Timeout")) == ()
    assert findings() == (
        (
            "pull request 1 to S/worker by c1 (sent at 50.000 s): expected 2 messages or a final status, "
            "but at 54.000 s, the client gave up with 1 message and no status"
        ),
    )


@pytest.mark.parametrize("lacking", ["", "deletion", "dead server", "open route"])
def test_unanswered_pull_is_excused_only_if_a_dead_server_may_have_received_it(lacking: str) -> None:
    """The consumer must have been deleted, and a server must be gone without closing its routes."""
    pulls = [Pulled(at * SECOND, "c1", CONSUMER, number, 2) for number, at in enumerate((50, 54), start=1)]
    deletion = [] if lacking == "deletion" else requested(Action.DELETE_CONSUMER, CONSUMER, 40 * SECOND)
    gone = [] if lacking == "dead server" else [Marked(5, Mark.GONE, "n2")]
    evidence = collect(history(gone, quiet(10, 60 * SECOND), deletion, pulls), Bounds(pull_ns=4 * SECOND))
    evidence.plan = Plan(1, 60_000, setup=Setup(routes_end=lacking == "open route"))
    assert len(check_publishes_after_heal(evidence).findings) == bool(lacking)


def test_slow_consumer_info_is_flagged_unless_a_server_failed() -> None:
    """Without faults, a response must come soon. After a fault, it may take until there are leaders again."""
    records = [*created(CONSUMER), FloorSeen(2 * SECOND, CONSUMER, "n1", 0), FloorSeen(9 * SECOND, CONSUMER, "n1", 0)]
    killed = Marked(4 * SECOND, Mark.KILLED, "n2")

    def findings(*more: Record) -> tuple[str, ...]:
        whole = history(*records, *more, quiet(9 * SECOND, 10 * SECOND))
        return check_history(whole, properties=["L3"], bounds=Bounds(floor_ns=2 * SECOND)).verdicts[0].findings

    assert findings(killed) == ()
    assert findings() == (
        (
            f"info requests for consumer {CONSUMER}: expected a response every 2.000 s, "
            "but at 9.000 s, there had been no response since 2.000 s"
        ),
    )


def test_every_property_has_a_test_case() -> None:
    """There is a case for every property against which histories are checked."""
    assert [case.property_id for case in CASES] == list(PROPERTY_IDS)
