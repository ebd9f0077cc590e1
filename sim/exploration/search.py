"""The search: plans that reached something new are changed and run, on all cores, for as long as one likes."""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Callable, Generator, Iterator, Sequence
from concurrent.futures import FIRST_COMPLETED, Future, ProcessPoolExecutor, wait
from dataclasses import replace as replace_record
from itertools import islice
from multiprocessing import get_context
from os import cpu_count
from time import process_time
from typing import Final, final

import msgspec
from msgspec.structs import replace

from refjs.core_build import COMPILED
from refjs.types.rng import Rng
from sim.checkers.verdict import Kind
from sim.exploration.changes import ANYTHING, SHARES, fresh, varied
from sim.exploration.corpus import Corpus
from sim.exploration.reach import Reach
from sim.plans.plan import CameTo, Plan
from sim.rounds import the_round
from sim.scenarios.campaign import begin_process, interrupts_held, interrupts_ignored
from sim.scenarios.drawn_fields import one
from sim.scenarios.registry import scenario_named
from sim.scenarios.scenario import Run, clear_away, complete, run
from sim.scenarios.shrink import shrink

PATIENCE_SECONDS: Final = 60.0
"""How long one processor may take to make a plan small."""
_WAYS: Final = 3
"""So many ways a plan may come about: of one of the tour, of one that was kept, or anew."""
_AHEAD: Final = 4
"""So many plans wait for each process."""
_DETAILS: Final = re.compile(r"\b[a-z]+\d+\S*|[\d.,]+")


@final
class Found(msgspec.Struct, frozen=True):
    """What a run came to."""

    plan: Plan
    kind: Kind
    reached: frozenset[str] = frozenset()
    finding: str = ""
    cpu_seconds: float = 0.0
    new: int = 0
    """How much it reached that no run had reached before."""
    is_new_failure: bool = False
    """Whether a judge objects as to no run before; then the plan is made small, too."""
    is_smallest: bool = False
    """Whether this is what another run was made small to."""

    @property
    def violated(self) -> tuple[str, ...]:
        """The properties that do not hold."""
        return self.plan.came_to.violated if self.plan.came_to is not None else ()

    @property
    def failed(self) -> bool:
        """Whether a judge objects; an allowed loss is no failure."""
        return self.kind not in (Kind.OK, Kind.ALLOWED_LOSS)

    @property
    def signature(self) -> str:
        """What failures of one cause have in common."""
        return f"{self.violated[:1]}: {_DETAILS.sub('', self.finding)[:60]}"


def play(plan: Plan) -> Found:
    """Run a plan, and see what it reaches."""
    clear_away()
    reach = Reach()
    scenario = scenario_named(plan.scenario or ANYTHING)
    outcome = run(replace_record(scenario, deploy=reach.watching(scenario.deploy)), plan.seed or 0, plan)
    return _found(outcome, reach.reached(outcome.history))


def smallest(plan: Plan) -> Found:
    """Return the smallest plan that fails as this one does, as far as one is found in time."""
    until = process_time() + PATIENCE_SECONDS
    (last,) = deque(shrink(_again(plan), _again, is_over=lambda: process_time() > until), maxlen=1)
    return replace(_found(last.best, frozenset()), is_smallest=True)


def runnable() -> list[str]:
    """Return the scenarios that can be explored with this core: a compiled one has no small sizes."""
    return [name for name in SHARES if not (COMPILED and name.endswith("_small"))]


def plans(rng: Rng, corpus: Corpus, scenarios: Sequence[str], tour: Sequence[Plan], *, is_new: bool) -> Iterator[Plan]:
    """Yield the plans to run, without an end.

    An exploration that ``is_new`` begins with those of the ``tour``; then every other one is of the round.
    """
    known = [plan for plan in tour if plan.scenario in scenarios]
    yield from known if is_new else ()
    of_the_round = iter(the_round(rng, scenarios) if is_new else ())
    while True:
        yield from islice(of_the_round, 1)
        plan = fresh(rng, scenarios)
        like = [each for each in known if each.scenario == plan.scenario]
        way = rng.below(_WAYS)
        if way == 0 and like:
            plan = varied(rng, one(rng, like), one(rng, like))
        elif way == 1 and plan.scenario in corpus.scenarios:
            plan = varied(rng, corpus.choose(rng, plan.scenario), corpus.choose(rng, plan.scenario))
        yield plan


def explore(
    corpus: Corpus,
    drawn: Iterator[Plan],
    *,
    jobs: int | None = None,
    playing: Callable[[Plan], Found] = play,
    shrinks: bool = True,
) -> Generator[Found, None, None]:
    """Yield each run as it ends, and, where it ``shrinks``, each failure of a new kind once more when it is small.

    Closing the generator ends it.  ``jobs`` None is a process for each core.
    """
    known: set[str] = set()
    pool = ProcessPoolExecutor(jobs, mp_context=get_context("spawn"), initializer=begin_process)
    try:
        with interrupts_held():
            tasks = {_submitted(pool, playing, next(drawn)) for _ in range(_AHEAD * _processes(jobs))}
        while True:
            done, tasks = wait(tasks, return_when=FIRST_COMPLETED)
            for task in done:
                found = msgspec.json.decode(task.result(), type=Found)
                if not found.is_smallest:
                    found = replace(found, new=corpus.add(found.plan, found.reached, found.cpu_seconds))
                    tasks.add(_submitted(pool, playing, next(drawn)))
                    if found.failed and found.signature not in known:
                        known.add(found.signature)
                        found = replace(found, is_new_failure=True)
                        tasks.update([_submitted(pool, smallest, found.plan)] if shrinks else [])
                yield found
    finally:
        with interrupts_ignored():
            pool.shutdown(cancel_futures=True)


def _again(plan: Plan) -> Run:
    return run(scenario_named(plan.scenario), plan.seed or 0, plan)


def _found(outcome: Run, reached: frozenset[str]) -> Found:
    judgement = outcome.judgement
    bad = [verdict for verdict in judgement.verdicts if verdict.kind is judgement.kind and not verdict.ok]
    violated = tuple(verdict.property_id for verdict in bad)
    plan = complete(scenario_named(outcome.scenario), outcome.seed, outcome.plan)
    plan = replace(plan, came_to=CameTo(judgement.kind, outcome.history.fingerprint(), violated))
    return Found(plan, judgement.kind, reached, bad[0].findings[0] if bad else "", outcome.cpu_seconds)


def _processes(jobs: int | None) -> int:
    return jobs or cpu_count() or 1


def _submitted(pool: ProcessPoolExecutor, work: Callable[[Plan], Found], plan: Plan) -> Future[bytes]:
    return pool.submit(_encoded, work, msgspec.json.encode(plan))


def _encoded(work: Callable[[Plan], Found], plan: bytes) -> bytes:
    return msgspec.json.encode(work(msgspec.json.decode(plan, type=Plan)))
