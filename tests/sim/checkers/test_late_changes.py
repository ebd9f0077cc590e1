"""Checkers allow the effects of late updates, recreated streams, lost groups and expired consumers, and no more."""

from dataclasses import replace
from typing import Final

from sim.checkers.verdict import Kind
from sim.histories.records import (
    Action,
    Completed,
    ConsumerInfoSeen,
    ConsumerTerms,
    Invoked,
    Logged,
    Mark,
    Marked,
    Outcome,
    Record,
    Requested,
    StreamInfoSeen,
    StreamTerms,
)
from sim.plans.actions import AddConsumer, AddStream
from sim.plans.plan import Plan
from sim.scenarios.registry import SCENARIOS
from sim.scenarios.scenario import run
from sim.world.setup import Setup
from tests.sim.histories import CONSUMER, SECOND, acked, created, quiet, requested, unknown, verdict

HEALED: Final = quiet(10, 200 * SECOND)


def test_old_stream_config_is_allowed_until_the_update_is_confirmed() -> None:
    """M4 allows either configuration while a client retries the update, and only the new one afterwards."""

    def judged(at: int, replicas: int) -> bool:
        update: list[Record] = [
            Requested(5, "admin", 1, Action.UPDATE_STREAM, "S", stream=StreamTerms(num_replicas=5)),
            Completed(50 * SECOND, "admin", 1, Outcome.OK, attempts=3),
        ]
        info = StreamInfoSeen(at + 1, "i1", "S", at, "n1", 0, 0, 0, 0, terms=StreamTerms(num_replicas=replicas))
        return verdict("M4", created("S", terms=StreamTerms(num_replicas=3)), update, info, HEALED).ok

    assert [judged(49 * SECOND, replicas) for replicas in (1, 3, 5)] == [False, True, True]
    assert [judged(51 * SECOND, replicas) for replicas in (1, 3, 5)] == [False, False, True]


def test_old_consumer_config_is_allowed_until_the_update_is_confirmed() -> None:
    """M4 treats a late consumer update like a late stream update."""

    def judged(at: int, most: int) -> bool:
        update: list[Record] = [
            Requested(5, "admin", 1, Action.CREATE_CONSUMER, CONSUMER, consumer=ConsumerTerms(max_deliver=5)),
            Completed(50 * SECOND, "admin", 1, Outcome.OK),
        ]
        info = ConsumerInfoSeen(at + 1, "i1", CONSUMER, at, "n1", terms=ConsumerTerms(max_deliver=most))
        return verdict("M4", created(CONSUMER, terms=ConsumerTerms(max_deliver=3)), update, info, HEALED).ok

    assert [judged(49 * SECOND, most) for most in (1, 3, 5)] == [False, True, True]
    assert [judged(51 * SECOND, most) for most in (1, 3, 5)] == [False, False, True]


DELETED: Final = requested(Action.DELETE_STREAM, "S", 50 * SECOND)
RECREATED: Final = created("S", at=52 * SECOND, operation=901)


def test_a_publish_that_a_recreated_stream_acknowledges_counts_as_answered() -> None:
    """L3 needs only a response, although the checkers cannot know which stream holds the message."""
    invoked, completed = acked(1, 1, 49 * SECOND, 70 * SECOND)

    assert verdict("L3", created("S"), invoked, DELETED, RECREATED, completed, HEALED).ok


def test_a_publish_may_fail_only_while_its_stream_is_deleted() -> None:
    """L3 still reports failures before the deletion or after the recreation, and a publish that hangs."""
    assert verdict("L3", created("S"), DELETED, unknown(1, 51 * SECOND), RECREATED, HEALED).ok
    assert not verdict("L3", created("S"), DELETED, RECREATED, unknown(1, 53 * SECOND), HEALED).ok
    assert not verdict("L3", created("S"), unknown(1, 49 * SECOND), DELETED, RECREATED, HEALED).ok
    assert not verdict("L3", created("S"), DELETED, Invoked(51 * SECOND, "p1", 1, "S", "v1"), RECREATED, HEALED).ok


def committed(at: int, index: int, *voters: str) -> Logged:
    return Logged(at, "n1", "g", index, 1, 7, committed=True, voters=voters, durable=voters)


def test_a_membership_may_jump_only_after_every_voter_has_lost_its_disk() -> None:
    """R9 still applies before the loss, after a partial loss, and within the new log."""
    alone, three = committed(10, 1, "n1"), committed(30, 5, "n1", "n2", "n3")
    wiped = Marked(20, Mark.WIPED, "n1")

    assert verdict("R9", alone, wiped, three).ok
    assert not verdict("R9", Marked(5, Mark.WIPED, "n1"), alone, three).ok
    assert not verdict("R9", alone, Marked(20, Mark.WIPED, "n2"), three).ok
    assert not verdict("R9", alone, wiped, committed(25, 2, "n1"), three).ok
    assert not verdict("R9", committed(10, 1, "n1", "n2", "n3"), wiped, committed(30, 5, "n3", "n4", "n5")).ok


def test_a_stream_that_is_scaled_up_after_its_only_disk_is_lost_passes() -> None:
    """The new replicas start a new log, and R9 is still checked."""
    (found,) = (
        each
        for each in run(replace(SCENARIOS["corruption"], draw_sizes=None), 628).result.verdicts
        if each.property_id == "R9"
    )

    assert found.ok
    assert found.examined


def test_a_consumer_that_nobody_polls_may_expire() -> None:
    """M1 does not require a consumer to outlive its ``inactive_threshold``."""
    clients = AddStream(0), AddConsumer(0, config={"inactive_threshold": 2 * SECOND})

    assert run(SCENARIOS["fuzz"], 1, Plan(1, 9_000, (), clients, Setup(quicker=8))).result.kind is Kind.OK
