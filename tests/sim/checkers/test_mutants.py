"""Seeded faults are found by the judges, and leave the core as it was."""

from __future__ import annotations

from inspect import Parameter, signature

import pytest

from refjs.raft.quorum import Membership
from sim.checkers.verdict import Kind
from sim.faults import Kill, LostDisk
from sim.mutants.catalogue import MUTANTS
from sim.mutants.search import Hunt, attempt, hunt
from sim.mutants.seeding import Mutant, planted
from sim.mutants.table import table
from sim.plans.actions import Ids, Publish
from sim.plans.plan import Plan
from sim.scenarios.registry import SCENARIOS
from sim.scenarios.scenario import run
from sim.scenarios.shrink import size

BY_NAME = {mutant.name: mutant for mutant in MUTANTS}
SAMPLE = {
    "entries acknowledged before they are durable": "R8",
    "half is a quorum": "R8",
    "a candidate tells its own vote at once": "R13",
    "a snapshot lacks its last entry": "R10",
    "ballot forgotten by a restart": "R6",
    "no heartbeats": "L4",
    "a leader withdraws entries": "R2",
    "members change at once": "R9",
    "a candidate tries once": "L3",
    "an erased message is only removed": "P16",
}
"""Faults that the first seeds show, and a judge that must object."""


@pytest.mark.parametrize("name", SAMPLE)
def test_a_seeded_fault_is_found(name: str) -> None:
    """A few runs with the fault in the core are enough for its judge, and a small plan is enough to see it again."""
    found = hunt(BY_NAME[name], seeds=3, patience=1.0)

    assert SAMPLE[name] in found.found_by
    assert found.smallest is not None
    assert size(found.smallest) < size(attempt(BY_NAME[name], found.seed).plan)
    again = attempt(BY_NAME[name], found.smallest.seed or 0, found.smallest)
    assert not all(verdict.ok for verdict in again.judgement.verdicts)


def test_every_fault_takes_what_the_sound_function_takes() -> None:
    """None is found because it breaks down when it is called, since the function that it replaces has changed."""
    for mutant in MUTANTS:
        if mutant.owner is None or mutant.change is None:
            continue
        found = vars(mutant.owner)[mutant.attribute]
        sound = getattr(found, "fget", None) or getattr(found, "__func__", None) or found
        taken = signature(sound).parameters.values()
        named = {each.name: each for each in taken if each.kind is Parameter.KEYWORD_ONLY}
        signature(mutant.change(sound)).bind(*[each for each in taken if each.name not in named], **named)


def test_what_the_sound_core_cannot_help_does_not_count() -> None:
    """A judge who objects to the same run without the fault has not found the fault."""
    harmless = Mutant("nothing", "the core is as it was")
    lost = tuple(LostDisk(25_000, 1_000, server) for server in ("n1", "n2", "n3"))
    plan = Plan(30_000, 60_000, lost, (Publish(20_000, "p1", 4, ids=Ids.NONE),))

    assert run(SCENARIOS["raft_group"], 2, plan).judgement.kind is Kind.ALLOWED_LOSS
    assert attempt(harmless, 2, plan).judgement.kind is Kind.OK


def test_a_fault_is_gone_afterwards() -> None:
    """Outside its block the core is what it was."""
    sound = vars(Membership)["majority"]
    with planted(BY_NAME["half is a quorum"]):
        assert vars(Membership)["majority"] is not sound

    assert vars(Membership)["majority"] is sound


def test_each_fault_has_a_name_of_its_own() -> None:
    """Results are kept by name."""
    assert len(BY_NAME) == len(MUTANTS) >= 30


def test_the_table_names_what_nobody_found() -> None:
    """A fault that was not found, and judges that no fault has proven, stand in the table as such."""
    mutants = [Mutant("one", "a"), Mutant("two", "b"), Mutant("three", "c")]
    small = Plan(1_000, 2_500, (Kill(500, 100),), (Publish(0, "p1", 4),))
    found = Hunt("one", ("P1",), "x", 0, 1, 0.5, small, 3.25)
    page = table(mutants, {"one": found, "two": Hunt("two", (), "", 0, 9, 4.0)})

    assert "| one | a | P1 | 1 | 0.5 | 1 | 4 | 2.5 | 3.2 |" in page
    assert "| two | b | **nobody** | 9 | 4.0 | - | - | - | - |" in page
    assert "1 of 2 faults were found; 1 more" in page
    assert "Unproven: P2, P3" in page
