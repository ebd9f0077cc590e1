"""The reach of scenarios: whether runs come by a fault, and whether a judge then objects."""

from __future__ import annotations

from dataclasses import replace

import pytest

from refjs.stream.duplicate_window import DuplicateWindow
from sim.mutants.catalogue import MUTANTS
from sim.mutants.probes import Probes
from sim.mutants.reach import Fault, Reached, Survey, sampled, swapped, table
from sim.mutants.rules import Edit, RuleMutant, mutants_of, path_of
from sim.scenarios.registry import SCENARIOS
from sim.scenarios.scenario import draw_plan

SCENARIO = "power_cuts"


def mutant(module: str, before: str) -> RuleMutant:
    return next(each for each in mutants_of(module) if each.before == before)


def surveyed(faults: list[Fault], seeds: range) -> list[Reached]:
    survey = Survey(faults, tries=len(seeds))
    for seed in seeds:
        survey.add(draw_plan(SCENARIOS[SCENARIO], seed))
    return survey.rows


def test_a_fault_is_there_for_a_while() -> None:
    """The function that others have imported already has the fault, and is sound again afterwards."""
    window = DuplicateWindow(5)
    with swapped(mutant("refjs.stream.duplicate_window", "self.ages.append(msg_id)")):
        window.remember(b"a", 1, 0)
        assert not window.ages
    window.remember(b"b", 2, 0)

    assert [*window.ages] == [b"b"]


def test_what_no_run_comes_by_differs_from_what_no_judge_sees() -> None:
    """A fault of counters changes no history of a scenario without any; one of duplicates makes a judge object."""
    found = next(each for each in MUTANTS if each.name == "duplicates are stored")
    unreached = mutants_of("refjs.stream.counter")[0]

    assert surveyed([unreached], range(1, 2)) == [Reached(unreached.name, SCENARIO, 1, 0, 0)]
    assert surveyed([found], range(1, 4))[0].by == ("P6",)


def test_a_probe_tells_of_a_fault_that_is_come_by_and_changes_nothing() -> None:
    """That of a boundary counts only where both sides are equal."""
    faults = mutants_of("refjs.stream.duplicate_window")
    appending = mutant("refjs.stream.duplicate_window", "self.ages.append(msg_id)")
    boundaries = {each.name for each in faults if each.rule == "boundary" and each.function.endswith(".find")}
    probes, window = Probes(faults), DuplicateWindow(5)

    with probes.watching() as early:
        window.remember(b"a", 1, 0)
        assert window.find(b"a", 2) == 1
    with probes.watching() as at_the_edge:
        window.find(b"a", 5)

    assert appending.name in early - at_the_edge
    assert not boundaries & early
    assert boundaries & at_the_edge


def test_of_faults_that_share_a_run_only_the_one_at_fault_is_objected_to(monkeypatch: pytest.MonkeyPatch) -> None:
    """What a judge says of a run with several faults is laid to the one that does it alone."""
    monkeypatch.setattr("sim.mutants.reach._ALONE", 0)
    module = "refjs.stream.duplicate_window"
    nothing = Edit(path_of(module).read_bytes(), 0, 0, b"")
    harmless = replace(mutant(module, "self.ages.append(msg_id)"), identity="harmless", edit=nothing)
    grave = next(each for each in mutants_of("refjs.stream.store") if each.before.startswith("self.bytes += "))

    rows = surveyed([grave, harmless], range(1, 2))

    assert [row.objected for row in rows] == [1, 0]


def test_a_fault_that_never_ends_is_given_up(monkeypatch: pytest.MonkeyPatch) -> None:
    """A run that takes much longer than that of the sound core counts as one to which a judge objects."""
    monkeypatch.setattr("sim.mutants.reach._PATIENCE", 0)
    monkeypatch.setattr("sim.mutants.reach._SHORTEST", 0.001)

    assert surveyed([mutants_of("refjs.stream.duplicate_window")[0]], range(1, 2))[0].by == ("never ends",)


def test_the_table_has_two_figures_for_each_scenario() -> None:
    """Beside each fault stands how many runs went otherwise, and to how many a judge objects; the sum comes last."""
    rows = [Reached("one", "chaos", 5, 3, 1), Reached("other", "chaos", 5, 0, 0)]

    *_, first, second, last = table(rows)

    assert first.split() == ["3,", "1", "of", "5", "one"]
    assert second.split() == ["0,", "0", "of", "5", "other"]
    assert last == "chaos: of 2 faults 50 % are reached, and to 50 % a judge objects"
    *_, together = table([*rows, Reached("other", "anything", 5, 1, 0)])
    assert together == "together: of 2 faults 100 % are reached, and to 50 % a judge objects"


def test_a_sample_is_the_same_each_time() -> None:
    """So what was counted before need not be counted again."""
    names = [each.name for each in sampled(["refjs.stream.duplicate_window"], 10)]

    assert len({*names}) == len(names) == 10
    assert names == [each.name for each in sampled(["refjs.stream.duplicate_window"], 10)]
