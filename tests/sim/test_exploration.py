"""An exploration generates and mutates plans, and keeps those that reach new behaviour."""

import re
from itertools import islice
from pathlib import Path
from typing import Final

import pytest

from refjs.cli.main import main
from refjs.core.storage.codec import Reader
from refjs.core.types.internal_sizes import DEFAULT_SIZES
from refjs.core.types.rng import Rng
from refjs.core.types.steps import finish, sort_in_steps
from sim.checkers.verdict import Kind
from sim.clients.vector_client import vectors_expected_to_pass
from sim.conformance_pass import conformance_plans
from sim.faults import Fate, PowerFailure
from sim.histories.records import VectorPlayed
from sim.plans.actions import AddConsumer, AddStream, Backup, Burst, Delete, Play, Serving
from sim.plans.plan import Plan, check, parse_plan
from sim.plans.seed_corpus import read_seed_corpus
from sim.scenarios.plan_generator import generate_complete_plan, is_feasible_and_survivable
from sim.scenarios.registry import SCENARIOS
from sim.scenarios.scenario import generate_plan, run
from sim.search.exploration.corpus import BadCorpusError, Corpus, Entry
from sim.search.exploration.mutators import FUZZ, SHARES, apply_mutators
from sim.search.exploration.reach import list_core_functions, measure_reach, record_entered_functions
from sim.search.exploration.search import generate_plans, run_plan_with_coverage
from sim.traces.adaptation import list_recorded_traces
from sim.world.setup import Setup
from tests.compiled_core import needs_interpreted_core
from tools.corpus.sites import minimize_corpus
from tools.corpus.writer import write_seed_corpus

SEED_CORPUS: Final = read_seed_corpus()
PIECE: Final = 20
FIRST: Final = 4 * PIECE
"""This many plans of the seed corpus run without the ``slow`` mark."""


def drawn(seed: int) -> Plan:
    return generate_plan(SCENARIOS[FUZZ], seed)


@pytest.mark.long
def test_generated_plans_are_valid_and_survivable() -> None:
    """Each plan survives saving and loading, and has only faults that a cluster is guaranteed to survive."""
    for seed in range(200):
        plan = drawn(seed)

        check(plan)
        assert is_feasible_and_survivable(plan)
        assert parse_plan(plan.dump()) == plan


def test_mutated_plans_are_valid_and_survivable() -> None:
    """A plan can still be run after any number of mutations."""
    rng, plan = Rng(1), drawn(1)
    for _ in range(300):
        plan = apply_mutators(rng, plan, drawn(rng.below(50)))

        check(plan)
        assert is_feasible_and_survivable(plan)
        names = [action.client for action in plan.clients or () if isinstance(action, Serving)]
        assert len(set(names)) == len(names), "two clients of one name get each other's answers"


def test_mutated_plan_makes_no_request_that_must_be_refused() -> None:
    """A checker would blame the cluster for refusing a disallowed atomic batch or a deleted stream's backup."""
    stream = AddStream(0, "S1", config={"allow_atomic": True})
    asked = Burst(0, "b1", 5, atomic=True, stream="S1"), Backup(15_000, "x1", "S1")
    plan = Plan(10_000, 40_000, clients=(stream, *asked), setup=Setup())
    for seed in range(600):
        actions = apply_mutators(Rng(seed), plan, plan).clients or ()

        allowed = {each.stream for each in actions if isinstance(each, AddStream) and "allow_atomic" in each.config}
        assert {each.stream for each in actions if isinstance(each, Burst) and each.atomic} <= allowed
        assert not {Backup, Delete} <= {type(each) for each in actions}


def test_initial_round_has_every_trace_and_vector_once() -> None:
    """The round's plans have time for all their traces. A new exploration runs them alongside generated plans."""
    every = conformance_plans(Rng(1), list(SHARES))
    playing = [(plan, action) for plan in every for action in plan.clients or () if isinstance(action, Play)]

    assert sorted(name for _, each in playing for name in each.scripts) == sorted(
        s.name for s in list_recorded_traces()
    )
    assert len(every) - len(playing) == len(vectors_expected_to_pass())
    plan, action = playing[0]
    outcome = run(SCENARIOS[plan.scenario], 1, plan)
    assert outcome.result.kind is Kind.OK
    assert tuple(talk.vector for talk in outcome.history.of(VectorPlayed)) == action.scripts
    assert [each.examined for each in outcome.result.verdicts if each.property_id == "M5"] == [len(action.scripts)]
    first = next(generate_plans(Rng(1), Corpus(), ["traces"], (), is_new=True))
    assert first.clients is not None
    assert len(getattr(first.clients[0], "scripts", ())) > 1


def test_generator_varies_cluster_sizes_and_faults() -> None:
    """A few hundred plans include every cluster size, every kind of power failure within a write, and many faults."""
    plans = [generate_complete_plan(Rng(seed)) for seed in range(300)]
    cuts = [fault for plan in plans for fault in plan.faults if isinstance(fault, PowerFailure) and fault.writes]

    assert {plan.setup.servers for plan in plans if plan.setup} == {1, 3, 5}
    assert {fault.fate for fault in cuts} == {*Fate}
    assert len({type(fault) for plan in plans for fault in plan.faults}) > 15


def test_the_exploration_draws_the_workload_of_every_scenario() -> None:
    """A scenario is either explored itself, or an explored scenario draws all its streams, consumers and clients."""

    def outline(plan: Plan) -> set[tuple[object, ...]]:
        fields = "client", "stream", "consumer", "replicas"
        return {(type(each), *(getattr(each, name, "") for name in fields)) for each in plan.clients or ()}

    explored = ["raft_fuzz", "workloads"]
    drawable = [outline(generate_plan(SCENARIOS[name], seed)) for name in explored for seed in range(100)]

    assert SHARES.keys() >= {*explored}
    for name in SCENARIOS.keys() - SHARES.keys():
        wanted = outline(generate_plan(SCENARIOS[name], 0))
        assert any(wanted <= each for each in drawable), name


def test_generated_workloads_have_large_batches_and_inactive_thresholds() -> None:
    """Large batches go to streams with and without limits, and every plan is survivable."""
    plans = [generate_plan(SCENARIOS["workloads"], seed) for seed in range(100)]
    actions = [each for plan in plans for each in plan.clients or ()]
    streams = [each.config for each in actions if isinstance(each, AddStream) and each.stream == "BATCHES"]

    assert max(each.size for each in actions if isinstance(each, Burst) and each.atomic) == 300
    assert {"allow_atomic": True} in streams
    assert any(config.get("discard") == "new" for config in streams)
    assert any("inactive_threshold" in each.config for each in actions if isinstance(each, AddConsumer))
    for plan in plans:
        check(plan)
        assert is_feasible_and_survivable(plan)


def test_measuring_coverage_does_not_change_the_run() -> None:
    """A run has the same history whether or not its coverage is measured."""
    plan = drawn(6)

    found = run_plan_with_coverage(plan)

    assert found.plan.came_to is not None
    assert found.plan.came_to.history == run(SCENARIOS[FUZZ], 6).history.fingerprint()
    assert any("Publish > " in what for what in found.coverage)


def test_reach_counts_the_functions_that_were_called() -> None:
    """Methods, properties and generators count from their first call, and every function gets its own code back."""
    before = [each.__code__ for each in list_core_functions().values()]
    with record_entered_functions() as entered:
        reader = Reader(b"\x01\x02")
        assert (reader.u64(), reader.offset, reader.u64()) == (1, 1, 2)
        assert finish(sort_in_steps([2, 1], DEFAULT_SIZES)) == [1, 2]

    names = {name.removeprefix("refjs.core.") for name in entered}
    assert {"storage.codec.Reader.offset", "storage.codec.Reader.u64", "types.steps.sort_in_steps"} <= names
    assert (measure_reach(entered)["storage"].entered, measure_reach(entered)["raft"].entered) == (3, 0)
    assert [each.__code__ for each in list_core_functions().values()] == before


def test_corpus_keeps_only_new_coverage_and_locks_its_directory(tmp_path: Path) -> None:
    """A plan that reaches nothing new is not kept, a second exploration is refused, and a truncated line is ignored."""
    corpus = Corpus(tmp_path)
    assert [
        corpus.add_plan_if_new_coverage(drawn(seed), reached, 0.1) for seed, reached in enumerate(("ab", "b", "bc"))
    ] == [2, 0, 1]
    with pytest.raises(BadCorpusError, match="another exploration"):
        Corpus(tmp_path)
    corpus.close()
    with (tmp_path / "plans.jsonl").open("a") as file:
        file.write('{"plan":')

    again = Corpus(tmp_path)

    assert [kept.new for kept in again.entries] == [("a", "b"), ("c",)]
    assert again.add_plan_if_new_coverage(drawn(3), "abc", 0.1) == 0
    again.close()


@pytest.mark.long
@needs_interpreted_core
def test_explore_command_resumes_from_its_directory(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """An exploration ends when its budget is spent, and a second one resumes with the plans of the first."""
    budget = "--runs", "3", "--jobs", "1", "--seed", "1"
    words = ["sim", "explore", "--scenario", "raft_fuzz", *budget, "--out", str(tmp_path / "found")]

    main(words)
    first = capsys.readouterr()
    main(words)

    assert "features covered" in first.out
    assert re.search(r"functions entered: account 0 %, .*, raft [1-9]\d %", first.out)
    assert "resuming" in capsys.readouterr().err


def test_a_scenario_that_cannot_be_explored_is_refused(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """The error names the scenarios that can be explored."""
    assert main(["sim", "explore", "--scenario", "chaos", "--out", str(tmp_path)]) == 2
    assert "'chaos' cannot be explored; these can: fuzz," in capsys.readouterr().err


@pytest.mark.long
def test_new_exploration_starts_with_the_seed_corpus() -> None:
    """Valid plans of every scenario follow the seed corpus. A resumed exploration does not repeat the seed corpus."""
    corpus, first = Corpus(), read_seed_corpus()[:30]
    corpus.add_plan_if_new_coverage(drawn(1), ["something"], 0.1)

    new = list(islice(generate_plans(Rng(1), corpus, list(SHARES), first, is_new=True), 900))

    assert new[0] == first[0]
    assert [plan for plan in new if any(plan is seed for seed in first)] == first
    assert any(plan.scenario.startswith("configurations") for plan in new[:30]), "generated plans start at once"
    assert next(generate_plans(Rng(1), corpus, list(SHARES), first, is_new=False)) != first[0]
    assert {plan.scenario for plan in new if plan not in first} == SHARES.keys()
    for plan in new:
        check(plan)


def test_minimized_corpus_is_ordered_by_yield_and_drops_redundancy() -> None:
    """Each location is covered by two plans if possible. A slow plan must cover more to be ranked as high."""
    runs = [("ab", 1.0), ("abc", 0.1), ("a", 0.1), ("ab", 0.1), ("d", 9.0)]

    chosen = minimize_corpus(
        [Entry(drawn(seed), tuple(positions), seconds) for seed, (positions, seconds) in enumerate(runs)]
    )

    assert [plan.seed for plan in chosen] == [1, 3, 4]


def test_seed_corpus_round_trips(tmp_path: Path) -> None:
    """Plans are read back unchanged, although default values are not written."""
    written = [drawn(seed) for seed in range(40)]

    write_seed_corpus(written, tmp_path / "tour.jsonl")

    assert [plan.dump() for plan in read_seed_corpus(tmp_path / "tour.jsonl")] == [plan.dump() for plan in written]


@pytest.mark.parametrize(
    "begin",
    [pytest.param(at, marks=[pytest.mark.slow] if at >= FIRST else []) for at in range(0, len(SEED_CORPUS), PIECE)],
)
@pytest.mark.long
def test_seed_corpus_plans_pass_every_checker(begin: int) -> None:
    """The plans that together cover most of the core cause no violation."""
    for plan in SEED_CORPUS[begin : begin + PIECE]:
        found = run_plan_with_coverage(plan)

        assert not found.has_unexcused_violation, f"{found.finding}\n{plan.dump()}"
