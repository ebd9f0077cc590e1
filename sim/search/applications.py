"""Runs an application with many seeds, and shrinks the first failure. The command and the pytest marker share this."""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from functools import lru_cache, partial
from pathlib import Path
from typing import Final, NamedTuple, final

import msgspec

from refjs.core.types.guarantee import Guarantee
from refjs.sim_app.observation.timeline import LOCATION
from sim.app.entry_point import NotSimulatedError
from sim.app.host import START_MS
from sim.checkers.verdict import Kind
from sim.histories.records import AppRan
from sim.plans.plan import Plan
from sim.plans.server_choice import DEFAULT_SERVER, ServerChoice
from sim.scenarios.application import move_to_real_servers, parse_setup
from sim.scenarios.custom import load_application
from sim.scenarios.real_servers import load_server_choice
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
    server: ServerChoice = DEFAULT_SERVER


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


def first_failure(  # noqa: PLR0913 - one keyword for each option that chooses the server
    scenario: Scenario,
    seeds: Iterable[int],
    release: str | None = None,
    *,
    real: bool = False,
    checkout: str | Path | None = None,
    config: str | Path | None = None,
    seen: Observations | None = None,
) -> tuple[int, Run] | None:
    """Return the first seed that fails and its shrunk run, or None. The server is chosen as on the command line."""
    seen, server = seen or Observations(), choose_server(release, real=real, checkout=checkout, config=config)
    scenario = move_to_real_servers(scenario, server)
    if failing := seen.find_failure(map(partial(play_seed, scenario, server=server), seeds)):
        seen.shrink_failure(scenario, failing)
    return seen.failure


def choose_server(release: object, *, real: bool, checkout: object, config: object) -> ServerChoice:
    """Return the server that a caller in Python names, or raise ``BadInputError``."""
    folder, file = (None if each is None else Path(str(each)) for each in (checkout, config))
    parsed = None if release in (None, "") else parse_setup(release, ()).release
    return load_server_choice(parsed, real=real, checkout=folder, config=file)


def play_seed(
    scenario: Scenario, seed: int, *, server: ServerChoice = DEFAULT_SERVER, only_assertions: bool = False
) -> Played:
    """Run one seed. With ``only_assertions``, another exception under a fault is no failure."""
    outcome = run(scenario, seed, server.apply(generate_plan(scenario, seed)))
    failed = {each.property_id for each in outcome.result.verdicts if not each.ok}
    is_excused = only_assertions and failed == {"exception"} and bool(outcome.plan.faults or outcome.plan.clients)
    return Played(seed, list(outcome.history.of(AppRan)), is_excused, outcome if failed and not is_excused else None)


def load_and_play_seed(application: Application, seed: int, *, only_assertions: bool) -> Played:
    """Run one seed in a worker."""
    collect_garbage()
    return play_seed(load_application_once(application), seed, only_assertions=only_assertions)


@lru_cache(maxsize=1)
def load_application_once(application: Application) -> Scenario:
    """Return the application's scenario, which remembers its run without faults."""
    scenario = load_application(application.name, msgspec.json.decode(application.setup_json, type=Setup))
    return move_to_real_servers(scenario, application.server)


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
