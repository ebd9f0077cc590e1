"""Coverage of scenarios: whether runs trigger a mutant, and whether a checker then kills it."""

from __future__ import annotations

from dataclasses import replace

import pytest

from refjs.stream.duplicate_window import DuplicateWindow
from sim.mutants.coverage import Counts, Survey, sampled, table
from sim.mutants.operators import mutants_of
from sim.mutants.patch import Edit, Mutant, load
from sim.mutants.probes import Probes
from sim.scenarios.registry import SCENARIOS
from sim.scenarios.scenario import generate_plan

SCENARIO = "power_cuts"


def mutant(module: str, before: str) -> Mutant:
    return next(each for each in mutants_of(module) if each.before == before)


def surveyed(faults: list[Mutant], seeds: range) -> list[Counts]:
    survey = Survey(faults, tries=len(seeds))
    for seed in seeds:
        survey.add(generate_plan(SCENARIOS[SCENARIO], seed))
    return survey.rows


@pytest.mark.long
def test_what_no_run_comes_by_differs_from_what_no_judge_sees() -> None:
    """A fault of counters changes no history of a scenario without any; one of duplicates makes a judge object."""
    found = next(each for each in load() if each.name == "duplicates are stored")
    unreached = mutants_of("refjs.stream.counter")[0]

    assert surveyed([unreached], range(1, 2)) == [Counts(unreached.name, SCENARIO, 1, 0, 0)]
    assert surveyed([found], range(1, 4))[0].by == ("P6",)


def test_a_probe_tells_of_a_fault_that_is_come_by_and_changes_nothing() -> None:
    """That of a boundary counts only where both sides are equal."""
    faults = mutants_of("refjs.stream.duplicate_window")
    appending = mutant("refjs.stream.duplicate_window", "self.ages.append(msg_id)")
    boundaries = {each.name for each in faults if each.operator == "boundary" and each.function.endswith(".find")}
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
    monkeypatch.setattr("sim.mutants.coverage._SOLO_RUNS", 0)
    module = "refjs.stream.duplicate_window"
    nothing = Edit(0, 0, b"")
    harmless = replace(mutant(module, "self.ages.append(msg_id)"), identity="harmless", edit=nothing)
    grave = next(each for each in mutants_of("refjs.stream.store") if each.before.startswith("self.bytes += "))

    rows = surveyed([grave, harmless], range(1, 2))

    assert [row.killed for row in rows] == [1, 0]


@pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning")  # The limit can expire in a finalizer.
def test_a_fault_that_never_ends_is_given_up(monkeypatch: pytest.MonkeyPatch) -> None:
    """A run that takes much longer than that of the sound core counts as one to which a judge objects."""
    monkeypatch.setattr("sim.mutants.coverage._SLOWDOWN_MAX", 0)
    monkeypatch.setattr("sim.mutants.coverage._GRACE_SECONDS", 0.001)

    assert surveyed([mutants_of("refjs.stream.duplicate_window")[0]], range(1, 2))[0].by == ("never ends",)


def test_the_table_has_two_figures_for_each_scenario() -> None:
    """Beside each fault stands how many runs went otherwise, and to how many a judge objects; the sum comes last."""
    rows = [Counts("one", "chaos", 5, 3, 1), Counts("other", "chaos", 5, 0, 0)]

    *_, first, second, last = table(rows)

    assert first.split() == ["3,", "1", "of", "5", "one"]
    assert second.split() == ["0,", "0", "of", "5", "other"]
    assert last == "chaos: of 2 mutants, 50 % are triggered and 50 % are killed"
    *_, together = table([*rows, Counts("other", "fuzz", 5, 1, 0)])
    assert together == "together: of 2 mutants, 100 % are triggered and 50 % are killed"


def test_a_sample_is_the_same_each_time() -> None:
    """So what was counted before need not be counted again."""
    names = [each.name for each in sampled(["refjs.stream.duplicate_window"], 10)]

    assert len({*names}) == len(names) == 10
    assert names == [each.name for each in sampled(["refjs.stream.duplicate_window"], 10)]
