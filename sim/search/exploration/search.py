"""The fuzzing loop, which mutates the plans that added coverage and shrinks the failures."""

import re
from collections import deque
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from contextlib import nullcontext
from dataclasses import replace as replace_record
from functools import partial
from heapq import heappop, heappush
from itertools import islice
from typing import Final, final

import msgspec
from msgspec.structs import replace

from refjs import __version__
from refjs.core.types.rng import Rng
from refjs.search.loop import Loop, Task
from refjs.search.workers import STOP_REQUESTED
from refjs.support.core_build import COMPILED
from sim.checkers.verdict import Kind
from sim.conformance_pass import conformance_plans
from sim.plans.actions import Play
from sim.plans.conditions import list_fault_kinds_and_features
from sim.plans.plan import Plan, RecordedResult
from sim.scenarios.harms import Harm, find_harms
from sim.scenarios.registry import scenario_named
from sim.scenarios.scenario import Run, collect_garbage, complete, measure_cpu_seconds, run
from sim.search.exploration.corpus import Corpus
from sim.search.exploration.features import Features
from sim.search.exploration.mutators import FUZZ, generate_random_plan, mutate_plan
from sim.search.exploration.reach import record_entered_functions
from sim.search.shrinking import Failure, shrink
from sim.search.workers import open_workers
from sim.world.choices import pick_one
from sim.world.setup import Setup

SHRINK_SECONDS: Final = 60.0
"""The CPU time limit for shrinking one plan."""
_WAYS: Final = 3
"""The number of ways to get the next plan to run.

The fuzzer can mutate a plan from the seed corpus, mutate a plan that it found earlier, or generate a new plan.
"""
_SEED_SHARE, _PASS_SHARE, _GENERATED_SHARE = 45, 15, 40
"""The percentages of a new session's CPU time, until the seed corpus and the conformance pass have run."""
_DETAILS: Final = re.compile(r"\([^)]*\)|\b[a-z]+\d+\S*|[\d.,]+")


@final
class Execution(msgspec.Struct, frozen=True):
    """The outcome and the coverage of one run."""

    plan: Plan
    kind: Kind
    coverage: frozenset[str] = frozenset()
    finding: str = ""
    cpu_seconds: float = 0.0
    new: int = 0
    """The number of coverage features that no earlier run had covered."""
    is_new_failure: bool = False
    """Whether no earlier run failed in a similar way. A shrunk run is compared only with other shrunk runs."""
    shrunk_from: str = ""
    """If this run is the result of shrinking, the ``failure_signature`` of the original run."""
    harm: str = ""
    """The name of the worst harm, if nats-server has failed."""

    @property
    def violated_properties(self) -> tuple[str, ...]:
        """The properties that the run violated."""
        return self.plan.came_to.violated if self.plan.came_to is not None else ()

    @property
    def has_unexcused_violation(self) -> bool:
        """Whether a checker reported a violation, other than data loss from faults that no cluster could survive."""
        return self.kind not in (Kind.OK, Kind.ALLOWED_LOSS)

    @property
    def failure_signature(self) -> str:
        """A key for the failure: the symptom, and the conditions of the plan."""
        return f"{self.symptom} {sorted(self.conditions)}"

    @property
    def symptom(self) -> str:
        """The harm, or else the text of the first violation with names and numbers removed."""
        return self.harm or f"{self.violated_properties[:1]}: {_DETAILS.sub('', self.finding)[:90]}"

    @property
    def conditions(self) -> frozenset[str]:
        """The plan's kinds of fault and features, which tell the many causes of one harm apart."""
        return list_fault_kinds_and_features(self.plan) if self.harm else frozenset()

    def explains(self, other: Execution) -> bool:
        """Return whether ``other`` has the same symptom under all of this run's conditions."""
        return self.symptom == other.symptom and self.conditions <= other.conditions


type _Work = Task[Callable[[], Execution], Execution, None]


def run_plan_with_coverage(plan: Plan) -> Execution:
    """Run a plan and collect its coverage features, which include the functions that it has entered."""
    collect_garbage()
    features = Features()
    scenario = scenario_named(plan.scenario or FUZZ)
    scenario = replace_record(scenario, deploy=features.wrap_deploy_for_coverage(scenario.deploy))
    with nullcontext(set[str]()) if COMPILED else record_entered_functions() as entered:
        outcome = run(scenario, plan.seed or 0, plan)
    return _summarize_run(outcome, features.collect_features(outcome.history) | entered)


def run_real_plan(plan: Plan) -> Execution:
    """Run a plan on nats-server, whose coverage is unknown."""
    collect_garbage()
    return _summarize_run(_rerun_plan(plan), frozenset())


def shrink_plan(plan: Plan) -> Execution:
    """Return the smallest plan found within ``SHRINK_SECONDS`` that fails in the same way as ``plan``."""
    until, failing = measure_cpu_seconds() + SHRINK_SECONDS, _rerun_plan(plan)
    harm = _find_worst_harm(failing)
    failure = harm and Failure(failing.result.kind, harm.property_id)
    steps = shrink(
        failing, _rerun_plan, failure, is_over=lambda: measure_cpu_seconds() > until or STOP_REQUESTED.is_set()
    )
    return _summarize_run(deque(steps, maxlen=1)[0].best, frozenset())


def generate_plans(
    rng: Rng, corpus: Corpus, scenarios: Sequence[str], seeds: Sequence[Plan], *, is_new: bool
) -> Iterator[Plan]:
    """Yield an endless sequence of plans to run.

    A new fuzzing session takes turns between the seed corpus, the plans from ``sim.conformance_pass`` and generated
    plans, so that even a short session covers all three. The turns follow the plans' estimated CPU time, so the
    sequence does not depend on the machine's speed.
    """
    known = [plan for plan in seeds if plan.scenario in scenarios]
    sources = [(_GENERATED_SHARE, _generate_new_and_mutated_plans(rng, corpus, scenarios, known))]
    if is_new:
        sources = [(_SEED_SHARE, iter(known)), (_PASS_SHARE, _yield_conformance_plans(rng, scenarios)), *sources]
    turns = [(0.0, number) for number in range(len(sources))]
    while True:
        used, number = heappop(turns)
        share, source = sources[number]
        for plan in islice(source, 1):
            yield plan
            heappush(turns, (used + _estimated_cpu_seconds(plan) / share, number))


def _yield_conformance_plans(rng: Rng, scenarios: Sequence[str]) -> Iterator[Plan]:
    yield from conformance_plans(rng, scenarios)


def _generate_new_and_mutated_plans(
    rng: Rng, corpus: Corpus, scenarios: Sequence[str], known: Sequence[Plan]
) -> Iterator[Plan]:
    """Yield new plans, mutations of the seed corpus, and mutations of the plans that covered rare features."""
    while True:
        plan = generate_random_plan(rng, scenarios)
        like = [each for each in known if each.scenario == plan.scenario]
        way = rng.below(_WAYS)
        if way == 0 and like:
            plan = mutate_plan(rng, pick_one(rng, like), pick_one(rng, like))
        elif way == 1 and plan.scenario in corpus.scenarios:
            plan = mutate_plan(
                rng, corpus.choose_plan_by_rarity(rng, plan.scenario), corpus.choose_plan_by_rarity(rng, plan.scenario)
            )
        yield plan


def _estimated_cpu_seconds(plan: Plan) -> float:
    """Return a rough estimate of the CPU time that a plan needs on the interpreted core."""
    counts = [len(action.scripts) for action in plan.clients or () if isinstance(action, Play)]
    servers = (plan.setup or Setup()).servers
    if counts or plan.scenario == "vectors":
        return 0.02 * servers * (1 + sum(counts) / 2)
    return (0.1 if plan.scenario == "raft_fuzz" else 0.25) * servers


def explore(
    corpus: Corpus,
    generated: Iterable[Plan],
    *,
    jobs: int | None = None,
    scheduler: str = "",
    playing: Callable[[Plan], Execution] = run_plan_with_coverage,
    shrinks: bool = True,
) -> Generator[Execution]:
    """Yield each run as it finishes. If ``shrinks`` is true, also yield a shrunk version of each new failure.

    Closing the generator ends the exploration. ``jobs`` and ``scheduler`` select the workers.
    """
    failures = _Failures(corpus, playing, shrinks=shrinks)
    with open_workers(_do_work, jobs, scheduler) as workers:
        for tasks in (failures.interleave_shrinking(generated), failures.shrink_the_rest()):
            for _ in Loop(workers).take_turns(tasks):
                while failures.finished:
                    yield failures.finished.popleft()


@final
class _Failures:
    """Tells new failures from known ones, and gives shrinking at most half of the time while there are new plans."""

    def __init__(self, corpus: Corpus, playing: Callable[[Plan], Execution], *, shrinks: bool) -> None:
        self.finished = deque[Execution]()
        self._corpus = corpus
        self._playing = playing
        self._shrinks = shrinks
        self._found: list[Execution] = []
        self._unshrunk: list[Execution] = []
        self._shrunk: list[Execution] = []
        self._symptoms: set[str] = set()
        """The symptoms whose shrinking has begun."""
        self._spare_seconds = 0.0

    def interleave_shrinking(self, plans: Iterable[Plan]) -> Iterator[_Work]:
        """Yield a task for each plan, and between them tasks that shrink failures."""
        for plan in plans:
            yield self._play_plan(plan)
            if self._unshrunk and self._spare_seconds >= 0:
                yield self._shrink_next_failure()

    def shrink_the_rest(self) -> Iterator[_Work]:
        """Shrink one plan for each symptom that has no shrunk plan. Shrinking them all could take an hour."""
        while self._unshrunk:
            yield self._shrink_next_failure(only_new_symptom=True)

    def _play_plan(self, plan: Plan) -> _Work:
        (played,) = yield [partial(self._playing, plan)]
        self._spare_seconds += played.cpu_seconds
        new = self._corpus.add_plan_if_new_coverage(played.plan, played.coverage, played.cpu_seconds)
        known = (*self._found, *self._shrunk)
        is_new_failure = played.has_unexcused_violation and not any(each.explains(played) for each in known)
        self.finished.append(replace(played, new=new, is_new_failure=is_new_failure))
        if is_new_failure:
            self._found.append(played)
            self._unshrunk += [played] if self._shrinks else []

    def _shrink_next_failure(self, *, only_new_symptom: bool = False) -> _Work:
        """Start with a new symptom and few conditions, because its smallest plan may explain the others."""
        failing = min(self._unshrunk, key=lambda each: (each.symptom in self._symptoms, len(each.conditions)))
        self._unshrunk.remove(failing)
        smallest = next((each for each in self._shrunk if each.explains(failing)), None)
        if smallest is None:
            if only_new_symptom and failing.symptom in self._symptoms:
                return
            self._symptoms.add(failing.symptom)
            self._spare_seconds -= SHRINK_SECONDS
            (smallest,) = yield [partial(shrink_plan, failing.plan)]
        is_new_failure = not any(each.explains(smallest) for each in self._shrunk)
        self._shrunk.append(smallest)
        self.finished.append(replace(smallest, shrunk_from=failing.failure_signature, is_new_failure=is_new_failure))


def _do_work(work: Callable[[], Execution]) -> Execution:
    return work()


def _rerun_plan(plan: Plan) -> Run:
    return run(scenario_named(plan.scenario), plan.seed or 0, plan)


def _summarize_run(outcome: Run, coverage: frozenset[str]) -> Execution:
    result = outcome.result
    bad = [verdict for verdict in result.verdicts if verdict.kind is result.kind and not verdict.ok]
    violated = tuple(verdict.property_id for verdict in bad)
    plan = complete(scenario_named(outcome.scenario), outcome.seed, outcome.plan)
    plan = replace(plan, came_to=RecordedResult(result.kind, outcome.history.fingerprint(), violated, __version__))
    summary = Execution(plan, result.kind, coverage, bad[0].findings[0] if bad else "", outcome.cpu_seconds)
    harm = _find_worst_harm(outcome)
    return summary if harm is None else replace(summary, harm=harm.name, finding=harm.example.partition(": ")[2])


def _find_worst_harm(outcome: Run) -> Harm | None:
    """Return the harm that has caused the verdict on a run of nats-server."""
    if not outcome.plan.is_real:
        return None
    return next(
        (each for each in find_harms(outcome.history, outcome.result) if each.kind is outcome.result.kind), None
    )
