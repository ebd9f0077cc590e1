"""Runs an application with many seeds, and shrinks the first failure. The command and the pytest marker share this."""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from functools import lru_cache, partial
from typing import Final, NamedTuple, final

import msgspec

from refjs.core.types.guarantee import Guarantee
from refjs.sim_app.observation.timeline import LOCATION
from sim.app.entry_point import NotSimulatedError
from sim.app.host import START_MS
from sim.checkers.verdict import Kind
from sim.histories.records import AppRan
from sim.plans.plan import Plan
from sim.scenarios.custom import load_application
from sim.scenarios.scenario import Run, Scenario, collect_garbage, generate_plan, run
from sim.search.shrinking import shrink
from sim.world.setup import Setup

SHRINK_RUNS_MAX: Final = 40


class Played(NamedTuple):
    """The result of one seed. Only a failure has its whole run."""

    seed: int
    ran: list[AppRan]
    ended_early: bool = False
    """Whether ``only_assertions`` excused an exception."""
    failing: Run | None = None


class Application(NamedTuple):
    """What a worker needs to load an application. It loads the file again for each ``search_id``."""

    name: str
    setup_json: bytes
    search_id: int


@final
@dataclass
class Observations:
    """What a search has seen so far."""

    used_guarantees: set[Guarantee] = field(default_factory=set)
    known_bugs: dict[str, None] = field(default_factory=dict)
    """An ordered set."""
    remarks: dict[str, list[int]] = field(default_factory=dict)
    """The seeds in which each suspicious thing happened."""
    passed: int = 0
    ended_early: int = 0
    failure: tuple[int, Run] | None = None
    """The first seed that fails, and its smallest run."""

    def find_failure(self, seeds: Iterable[Played], advance: Callable[[], None] = lambda: None) -> Run | None:
        """Record the seeds up to the first one that fails, and return its run."""
        for played in seeds:
            if played.failing is not None:
                return played.failing
            for ran in played.ran:
                self.used_guarantees.update(ran.used_guarantees)
                self.known_bugs |= dict.fromkeys(ran.known_bugs)
                if ran.detail:
                    remark = f"main raised {ran.detail}" if played.ended_early else ran.detail
                    self.remarks.setdefault(remark, []).append(played.seed)
            self.passed, self.ended_early = self.passed + 1, self.ended_early + played.ended_early
            advance()
        return None

    def shrink_failure(self, scenario: Scenario, failing: Run) -> None:
        """Set ``failure``, and keep it up to date while the run is shrunk."""
        _check_first_run_still_passes(scenario)
        self.failure = failing.seed, failing
        for smaller in _shrink_failing_run(scenario, failing):
            self.failure = failing.seed, smaller


def first_failure(
    scenario: Scenario, seeds: Iterable[int], release: str | None = None, *, seen: Observations | None = None
) -> tuple[int, Run] | None:
    """Return the first seed that fails and its shrunk run, or None."""
    seen = seen or Observations()
    if failing := seen.find_failure(map(partial(play_seed, scenario, release=release), seeds)):
        seen.shrink_failure(scenario, failing)
    return seen.failure


def play_seed(scenario: Scenario, seed: int, *, release: str | None, only_assertions: bool = False) -> Played:
    """Run one seed. With ``only_assertions``, another exception under a fault is no failure."""
    outcome = run(scenario, seed, generate_plan(scenario, seed, release))
    failed = {each.property_id for each in outcome.result.verdicts if not each.ok}
    is_excused = only_assertions and failed == {"exception"} and bool(outcome.plan.faults or outcome.plan.clients)
    return Played(seed, list(outcome.history.of(AppRan)), is_excused, outcome if failed and not is_excused else None)


def load_and_play_seed(application: Application, seed: int, *, only_assertions: bool) -> Played:
    """Run one seed in a worker."""
    collect_garbage()
    scenario = load_application_once(application)
    return play_seed(scenario, seed, release=scenario.setup.release or None, only_assertions=only_assertions)


@lru_cache(maxsize=1)
def load_application_once(application: Application) -> Scenario:
    """Return the application's scenario, which remembers its run without faults."""
    return load_application(application.name, msgspec.json.decode(application.setup_json, type=Setup))


def _check_first_run_still_passes(scenario: Scenario) -> None:
    """Raise an error if the first run no longer passes, because the failure is then the effect of earlier runs."""
    first = None if scenario.rehearsal is None else scenario.rehearsal()
    if first is not None and first.result.kind is Kind.OK:
        for ran in run(scenario, first.seed, first.plan).history.of(AppRan):
            if ran.outcome != "returned":
                advice = "reset its files and other lasting state when it starts"
                raise NotSimulatedError(f"the application passes only its first run ({ran.detail}); {advice}")


def _find_exception_locations(outcome: Run) -> list[str]:
    """Return the file and line of the unhandled exception that ended a run, if any. Assertions do not count."""
    if all(each.ok for each in outcome.result.verdicts if each.property_id == "exception"):
        return []
    return [location for ran in outcome.history.of(AppRan) for location in LOCATION.findall(ran.detail)]


def _shrink_failing_run(scenario: Scenario, failing: Run) -> Iterator[Run]:
    runs = 0
    if not failing.plan.faults and not failing.plan.clients:
        return

    def play(plan: Plan) -> Run:
        # A fault before the application's start would break the cluster's first election, which is another failure.
        if scenario.rehearsal is not None and any(each.at_ms < START_MS for each in plan.faults):
            return scenario.rehearsal()
        outcome = run(scenario, plan.seed or 0, plan)
        # A fault that has moved can hit another request, which is another failure too.
        if scenario.rehearsal is not None and _find_exception_locations(outcome) != _find_exception_locations(failing):
            return scenario.rehearsal()
        return outcome

    steps = shrink(failing, play, is_over=lambda: runs >= SHRINK_RUNS_MAX)
    for progress in steps:
        runs = progress.runs
        yield progress.best
