"""An ambush waits for its cue, hits the chosen servers the given number of times, and leaves no lasting effect."""

import pytest

from refjs.core.types.units import MILLISECOND
from sim import SCENARIOS, Plan, run
from sim.checkers.verdict import Kind
from sim.faults import (
    Ambush,
    Blow,
    Cue,
    Fate,
    Fault,
    Kill,
    LostDisk,
    Partition,
    PowerFailure,
    Reshape,
    StepDown,
    Victim,
)
from sim.histories.records import Mark, Marked
from sim.plans.actions import AddStream, Delete, Publish, appending
from sim.scenarios.scenario import Run
from sim.world.setup import Setup

HEAL = 6_000
BAIT: dict[Cue, tuple[Fault, ...]] = {
    Cue.STARTS: (LostDisk(2_000, 100, "n1"),),
    Cue.TRUNCATES_A_FILE: (PowerFailure(2_000, 100, ("n1", "n2", "n3"), Fate.TORN, 1),),
    Cue.CAMPAIGNS: (Partition(2_000, 1_500),),
    Cue.VOTES: (Partition(2_000, 1_500),),
    Cue.WINS: (Partition(2_000, 1_500),),
    Cue.CUTS_ITS_LOG: (Partition(2_000, 1_500),),
    Cue.HANDS_OVER: (StepDown(2_000, 300, 100),),
    Cue.CHANGES_MEMBERS: (Reshape(2_000, 1_000, ("n1", "n2")),),
    Cue.REJECTS_ENTRIES: (LostDisk(2_000, 100, "n1"),),
    Cue.REFILLS_ITS_LOG: (LostDisk(2_000, 100, "n1"),),
    Cue.SENDS_A_SNAPSHOT: (LostDisk(3_000, 100, "n1"),),
    Cue.HOLDS_PART_OF_A_SNAPSHOT: (LostDisk(3_000, 100, "n1"),),
    Cue.INSTALLS_A_SNAPSHOT: (LostDisk(3_000, 100, "n1"),),
}
OF_FILES = Cue.CREATES_A_FILE, Cue.REMOVES_A_FILE
"""Raft alone never creates or removes files in this way."""
OF_STREAMS = Cue.REMOVES_IN_STEPS, Cue.PAUSES_A_STREAM, Cue.PAUSES_IN_AN_ENTRY
"""A bare Raft group has no stream. tests/sim/mutants/test_long_operations.py covers these cues."""
OF_SNAPSHOTS = {
    Cue.COMPACTS_ITS_LOG,
    Cue.REPLACES_A_FILE,
    Cue.SENDS_A_SNAPSHOT,
    Cue.HOLDS_PART_OF_A_SNAPSHOT,
    Cue.INSTALLS_A_SNAPSHOT,
}


def ran(*faults: Fault, seed: int = 1, entries: int = 1_000) -> Run:
    clients = appending(publishers=2, every_ms=50, count=100)
    return run(SCENARIOS["raft_fuzz"], seed, Plan(HEAL, 15_000, faults, clients, Setup(snapshot_entries=entries)))


def marked(outcome: Run, *marks: Mark) -> list[Marked]:
    return [each for each in outcome.history.of(Marked) if each.mark in marks]


@pytest.mark.parametrize("cue", OF_FILES)
def test_file_create_and_remove_trigger_a_fault_on_a_standalone_server(cue: Cue) -> None:
    """A stream's files are created and removed together with the stream."""
    clients = AddStream(500, replicas=1), Publish(0, "p1", 3, 10), Delete(1_000)
    plan = Plan(2_000, 9_000, (Ambush(400, 1_500, cue, down_ms=10),), clients, Setup(1))
    outcome = run(SCENARIOS["fuzz"], 1, plan)

    assert len(marked(outcome, Mark.KILLED)) == 1
    assert outcome.result.kind is Kind.OK


@pytest.mark.parametrize("cue", [cue for cue in Cue if cue not in OF_FILES + OF_STREAMS])
@pytest.mark.long
def test_every_raft_event_can_trigger_a_fault(cue: Cue) -> None:
    """Each cue fires under faults that provoke it. Timers and sizes depend on the seed, so several seeds are tried."""
    ambush, entries = Ambush(1_900, 4_000, cue, Blow.KILL, down_ms=100), 10 if cue in OF_SNAPSHOTS else 1_000
    runs = (ran(*BAIT.get(cue, ()), ambush, seed=seed, entries=entries) for seed in range(8))
    outcome = next(each for each in runs if marked(each, Mark.KILLED))

    assert outcome.result.kind is Kind.OK


def test_fault_whose_trigger_never_fires_changes_nothing() -> None:
    """No server campaigns in a group without faults."""
    calm, ambushed = ran(), ran(Ambush(2_000, 3_000, Cue.CAMPAIGNS))

    assert calm.history.records[1:-1] == ambushed.history.records[1:-1]


@pytest.mark.parametrize("late_ms", [0, 7])
def test_election_winners_are_killed_as_they_win(late_ms: int) -> None:
    """The first two winners are killed, and later ones are not."""
    outcome = ran(Ambush(0, HEAL, Cue.WINS, down_ms=10, times=2, late_ms=late_ms))
    led, killed = marked(outcome, Mark.LED), marked(outcome, Mark.KILLED)

    assert [(each.server, each.at) for each in killed] == [(e.server, e.at + late_ms * MILLISECOND) for e in led[:2]]
    assert [each.at for each in marked(outcome, Mark.STARTED)][-2:] == [each.at + 10 * MILLISECOND for each in killed]


def test_skip_option_ignores_the_first_trigger() -> None:
    """The first leader lives until a timed kill, and the ambush hits the second one."""
    outcome = ran(Ambush(0, HEAL, Cue.WINS, Blow.PAUSE, skip=1), Kill(2_000, 100))

    assert [each.at for each in marked(outcome, Mark.PAUSED)] == [marked(outcome, Mark.LED)[1].at]


@pytest.mark.parametrize(
    ("victim", "others", "itself"),
    [(Victim.ITSELF, 0, 1), (Victim.LEADER, 0, 1), (Victim.OTHERS, 2, 0), (Victim.ALL, 2, 1)],
)
@pytest.mark.parametrize(
    ("blow", "mark"),
    [
        (Blow.KILL, Mark.KILLED),
        (Blow.SHUTDOWN, Mark.KILLED),
        (Blow.POWER_FAILURE, Mark.POWER_FAILED),
        (Blow.PARTITION, Mark.CUT),
        (Blow.PAUSE, Mark.PAUSED),
    ],
)
def test_triggered_fault_hits_the_chosen_servers(
    blow: Blow, mark: Mark, victim: Victim, others: int, itself: int
) -> None:
    """The fault hits exactly its victims, and ends at the heal whatever its duration."""
    outcome = ran(Ambush(0, 60_000, Cue.WINS, blow, victim, down_ms=60_000))
    winner, struck = marked(outcome, Mark.LED)[0].server, [each.server for each in marked(outcome, mark)]

    assert (len(set(struck) - {winner}), struck.count(winner)) == (others, itself)
    assert outcome.result.kind is Kind.OK


def test_power_fails_within_the_step_that_triggered_it() -> None:
    """The write that was to replace a file is the server's last write."""
    whole = ran(Ambush(1_000, 4_000, Cue.REPLACES_A_FILE, Blow.KILL), entries=10)
    cut = ran(Ambush(1_000, 4_000, Cue.REPLACES_A_FILE, Blow.POWER_FAILURE, writes=1), entries=10)
    (killed,), (failed,) = marked(whole, Mark.KILLED), marked(cut, Mark.POWER_FAILED)

    assert (failed.server, failed.at) == (killed.server, killed.at)
    assert failed.detail != "0 writes lost"
    assert cut.result.kind is Kind.OK


def test_reshape_accepts_members_in_any_order_and_repeated() -> None:
    """The members of a reshape may be listed in any order, and more than once."""
    assert ran(Reshape(2_000, 2_000, ("n3", "n1", "n3"))).result.kind is Kind.OK
