"""Coverage of scenarios: whether runs trigger a mutant, and whether a checker then kills it."""

from dataclasses import replace

import pytest

from refjs.core.stream.duplicate_window import DuplicateWindow
from sim.scenarios.registry import SCENARIOS
from sim.scenarios.scenario import generate_plan
from tests.compiled_core import needs_interpreted_core
from tools.mutants.coverage import Counts, Survey, format_coverage_table, sample_mutants
from tools.mutants.operators import generate_module_mutants
from tools.mutants.patch import Edit, Mutant, load_patch_mutants
from tools.mutants.probes import Probes

pytestmark = needs_interpreted_core

SCENARIO = "power_cuts"


def mutant(module: str, before: str) -> Mutant:
    return next(each for each in generate_module_mutants(module) if each.before == before)


def surveyed(faults: list[Mutant], seeds: range) -> list[Counts]:
    survey = Survey(faults, tries=len(seeds))
    for seed in seeds:
        survey.run_and_count_plan(generate_plan(SCENARIOS[SCENARIO], seed))
    return survey.mutant_counts


@pytest.mark.long
def test_unreached_mutant_is_distinguished_from_a_killed_one() -> None:
    """A counter mutant has no effect in a scenario without counters, but a deduplication mutant is killed."""
    found = next(each for each in load_patch_mutants() if each.name == "duplicates are stored")
    unreached = generate_module_mutants("refjs.core.stream.counter")[0]

    assert surveyed([unreached], range(1, 2)) == [Counts(unreached.name, SCENARIO, 1, 0, 0)]
    assert surveyed([found], range(1, 4))[0].by == ("P17", "P6")


def test_probes_record_reached_mutants_without_changing_behaviour() -> None:
    """A boundary mutant counts as reached only if both sides of its comparison are equal."""
    faults = generate_module_mutants("refjs.core.stream.duplicate_window")
    appending = mutant("refjs.core.stream.duplicate_window", "self.ages.append(msg_id)")
    boundaries = {each.name for each in faults if each.operator == "boundary" and each.function.endswith(".find")}
    probes, window = Probes(faults), DuplicateWindow(5)

    with probes.install_temporarily() as early:
        window.remember(b"a", 1, 0)
        assert window.find(b"a", 2) == 1
    with probes.install_temporarily() as at_the_edge:
        window.find(b"a", 5)

    assert appending.name in early - at_the_edge
    assert not boundaries & early
    assert boundaries & at_the_edge


def test_only_the_harmful_one_of_combined_mutants_is_killed(monkeypatch: pytest.MonkeyPatch) -> None:
    """A violation in a run with several mutants is attributed to the mutant that causes it alone."""
    monkeypatch.setattr("tools.mutants.coverage._SOLO_RUNS", 0)
    module = "refjs.core.stream.duplicate_window"
    nothing = Edit(0, 0, b"")
    harmless = replace(mutant(module, "self.ages.append(msg_id)"), identity="harmless", edit=nothing)
    grave = next(
        each for each in generate_module_mutants("refjs.core.stream.store") if each.before.startswith("self.bytes += ")
    )

    rows = surveyed([grave, harmless], range(1, 2))

    assert [row.killed for row in rows] == [1, 0]


@pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning")  # The limit can expire in a finalizer.
def test_mutant_that_hangs_is_killed_by_a_timeout(monkeypatch: pytest.MonkeyPatch) -> None:
    """A run that takes much longer than it does without the mutant counts as a kill."""
    monkeypatch.setattr("tools.mutants.coverage._SLOWDOWN_MAX", 0)
    monkeypatch.setattr("tools.mutants.coverage._GRACE_SECONDS", 0.001)

    assert surveyed([generate_module_mutants("refjs.core.stream.duplicate_window")[0]], range(1, 2))[0].by == (
        "never ends",
    )


def test_table_shows_triggered_and_killed_counts_per_scenario() -> None:
    """Each mutant's row counts the runs that it changed and the runs that killed it. The totals come last."""
    rows = [Counts("one", "chaos", 5, 3, 1), Counts("other", "chaos", 5, 0, 0)]

    *_, first, second, last = format_coverage_table(rows)

    assert first.split() == ["3,", "1", "of", "5", "one"]
    assert second.split() == ["0,", "0", "of", "5", "other"]
    assert last == "chaos: of 2 mutants, 50 % are triggered and 50 % are killed"
    *_, together = format_coverage_table([*rows, Counts("other", "fuzz", 5, 1, 0)])
    assert together == "together: of 2 mutants, 100 % are triggered and 50 % are killed"


def test_a_sample_is_the_same_each_time() -> None:
    """A stable sample allows earlier results to be reused."""
    names = [each.name for each in sample_mutants(["refjs.core.stream.duplicate_window"], 10)]

    assert len({*names}) == len(names) == 10
    assert names == [each.name for each in sample_mutants(["refjs.core.stream.duplicate_window"], 10)]
