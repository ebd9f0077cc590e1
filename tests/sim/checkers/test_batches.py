"""P10 reports a missing member of an atomic batch unless a removal or disk damage explains it."""

from dataclasses import replace
from typing import Final

import pytest

from sim.checkers.verdict import Kind
from sim.histories.records import Action, Completed, Invoked, Mark, Marked, Observed, Outcome, Record, StreamTerms
from sim.scenarios.registry import SCENARIOS
from sim.scenarios.scenario import run
from tests.sim.histories import breaks, created, requested, verdict

# The outcome is unknown, so P3 and P4 cannot report the batch.
BATCH: Final[list[Record]] = [
    *(Invoked(10, "p1", number, "S", f"v{number}", batch="b") for number in (1, 2, 3)),
    *(Completed(20, "p1", number, Outcome.UNKNOWN) for number in (1, 2, 3)),
]
FLIPPED: Final = "bits flipped in 2 files"


def holding(*numbers: int, last_seq: int = 3) -> Observed:
    return Observed(100, "n1", "S", last_seq, "digest", tuple((number, f"v{number}") for number in numbers))


@pytest.mark.parametrize(
    ("terms", "held"),
    [
        (StreamTerms(max_bytes=500, discard="new"), holding(1, 2, last_seq=2)),
        (StreamTerms(max_msgs=2, discard="new"), holding(2, 3)),
        (StreamTerms(max_msgs=100), holding(2, 3)),
        (StreamTerms(max_msgs=2), holding(1, 3)),
        (StreamTerms(max_age=1), holding(1, 2)),
        (StreamTerms(max_msgs_per_subject=2), holding(1, 3)),
        (StreamTerms(retention="workqueue"), holding(1, 2, last_seq=2)),
        (StreamTerms(retention="interest"), Observed(100, "n1", "S", 3, "digest", ((1, "v1"), (2, "v2"), (3, "x")))),
        (StreamTerms(max_msgs=2), Observed(100, "n1", "S", 2, "digest", ((1, "v2"), (2, "v3")))),
    ],
)
def test_missing_batch_message_not_explained_by_a_limit_is_flagged(terms: StreamTerms, held: Observed) -> None:
    """A limit removes only the oldest messages, and never frees a sequence."""
    assert breaks(verdict("P10", created("S", terms=terms), BATCH, held), Kind.SAFETY, "was missing")


@pytest.mark.parametrize(
    ("terms", "held"),
    [
        (StreamTerms(max_msgs=2), holding(2, 3)),
        (StreamTerms(max_bytes=500), holding(3)),
        (StreamTerms(max_age=1), holding(3)),
        (StreamTerms(max_msgs_per_subject=2), holding(2, 3)),
        (StreamTerms(retention="workqueue"), holding(1, 3)),
    ],
)
def test_batch_message_removed_by_a_limit_or_an_ack_is_allowed(terms: StreamTerms, held: Observed) -> None:
    """Normal retention can leave a part of a batch."""
    assert verdict("P10", created("S", terms=terms), BATCH, held).ok


def test_a_message_deletion_explains_only_the_deleted_member() -> None:
    """One deletion does not switch P10 off for the stream."""
    deletion = requested(Action.DELETE, "S", 30, seq=2)

    assert verdict("P10", BATCH, deletion, holding(1, 3)).ok
    assert not verdict("P10", BATCH, deletion, holding(1)).ok


def test_an_interleaved_batch_in_a_limited_stream_is_a_violation() -> None:
    """No removal can move a message to another sequence."""
    held = Observed(100, "n1", "S", 4, "digest", ((1, "v1"), (2, "x"), (3, "v2"), (4, "v3")))

    assert breaks(verdict("P10", created("S", terms=StreamTerms(max_msgs=9)), BATCH, held), Kind.SAFETY, "consecutive")


@pytest.mark.parametrize(
    ("replicas", "marks", "is_allowed"),
    [
        (1, [Marked(30, Mark.STRUCK, "n1", detail=FLIPPED)], True),
        (1, [Marked(5, Mark.STRUCK, "n1", detail=FLIPPED)], False),
        (1, [Marked(30, Mark.STRUCK, "n2", detail=FLIPPED)], False),
        (1, [Marked(30, Mark.STRUCK, "n1", detail="slow disk")], False),
        (1, [Marked(30, Mark.WIPED, "n1")], False),
        (3, [Marked(30, Mark.STRUCK, "n1", detail=FLIPPED)], False),
        (
            3,
            [Marked(5, Mark.LED, "n2", "$G/S-1"), Marked(30, Mark.STRUCK, "n1", detail=FLIPPED)],
            False,
        ),
        (
            3,
            [
                Marked(5, Mark.LED, "n2", "$G/S-1"),
                Marked(30, Mark.STRUCK, "n1", detail=FLIPPED),
                Marked(40, Mark.WIPED, "n2"),
            ],
            True,
        ),
    ],
)
def test_damage_excuses_a_missing_message_only_if_it_can_hit_every_copy(
    replicas: int, marks: list[Marked], *, is_allowed: bool
) -> None:
    """The damage must follow the batch, and must leave no intact quorum."""
    stream = created("S", terms=StreamTerms(num_replicas=replicas))

    assert verdict("P10", stream, BATCH, marks, holding(1, 3)).ok is is_allowed


def test_disk_damage_to_a_batch_on_a_single_replica_is_excused() -> None:
    """Misdirected writes destroy some members on a single server, and P10 is still checked."""
    (found,) = (
        each
        for each in run(replace(SCENARIOS["corruption"], draw_sizes=None), 611).result.verdicts
        if each.property_id == "P10"
    )

    assert found.ok
    assert found.examined
