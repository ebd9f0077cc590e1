"""Runs one failure with many seeds, and summarises the runs as a median and a worst case."""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from itertools import product
from math import inf
from typing import Final, Literal, final

import msgspec

from refjs.search.loop import play_each
from refjs.search.workers import Workers
from refjs.support.release_names import REFJS
from sim.histories.records import Failed
from sim.plans.plan import Plan
from sim.scenarios.scenario import collect_garbage, run
from sim.scenarios.whatif import whatif
from sim.whatif.failures import START_MS, build_failure_plan, list_failures
from sim.whatif.impact import Impact, had_acks_before_failure, measure_failure_impact
from sim.whatif.settings import BadSettingsError, Load, Server, Settings

_STARTS_MS: Final = (START_MS, 3 * START_MS, 9 * START_MS)
"""The start times to try. Split votes can delay the first election, and so the creation of the stream."""

Figure = Literal["lost", "stall_seconds", "consumer_stall_seconds", "duplicates", "stored_twice"]


@final
@dataclass(frozen=True, slots=True)
class Case:
    """One failure of one configuration, on one server."""

    failure: str
    settings: Settings
    load: Load
    server: Server
    is_optional: bool = False
    """Whether these are changed settings, which the user's servers may reject."""


@final
@dataclass(frozen=True, slots=True)
class Trial:
    """One run of a case."""

    case: Case
    seed: int
    plan: Plan
    impact: Impact
    crash: str = ""
    """How a nats-server crashed or hung by itself in this run, if one did."""


@final
class Spread[Number: (int, float)](msgspec.Struct, frozen=True):
    """The median and the largest of some values. None stands for an unbounded value: all messages, or no recovery."""

    median: Number | None
    worst: Number | None


@final
class Prediction(msgspec.Struct, frozen=True):
    """The impact of a failure over all seeds. The fields are those of ``Impact``."""

    lost: Spread[int]
    lost_seconds: Spread[float]
    stall_seconds: Spread[float]
    duplicates: Spread[int]
    stored_twice: Spread[int]
    consumer_stall_seconds: Spread[float]

    def get_median_and_worst(self, figure: Figure) -> Spread[float]:
        """Return the median and the worst case of one figure."""
        spread: Spread[float] = getattr(self, figure)
        return spread


def run_seeded_case(seeded: tuple[Case, int]) -> Trial | None:
    """Simulate a case with a seed in a worker. Return None if the case is optional and cannot be simulated."""
    try:
        return run_trial(*seeded)
    except BadSettingsError:
        if seeded[0].is_optional:
            return None
        raise


def run_trial(case: Case, seed: int) -> Trial:
    """Simulate a case once. Raise ``BadSettingsError`` if the simulated servers cannot serve its settings."""
    problem = "the clients never started"
    for start_ms in _STARTS_MS:
        collect_garbage()
        plan = build_failure_plan(
            list_failures(case.settings.layout)[case.failure],
            case.settings,
            case.load,
            case.server,
            seed,
            start_ms=start_ms,
        )
        history = run(whatif(), seed, plan).history
        failed = next(history.of(Failed), None)
        # A crash of nats-server is a result of the failure. A crash of refjs is a bug in this program.
        is_measurable = case.server.release != REFJS and all(each.what == "server" for each in history.of(Failed))
        if (failed is None or is_measurable) and had_acks_before_failure(history, plan):
            impact = measure_failure_impact(history, plan.clients or ())
            return Trial(case, seed, plan, impact, failed.findings[0] if failed else "")
        problem = failed.findings[0] if failed else problem
        if failed is not None and failed.what != "clients":
            break
    raise BadSettingsError(f"cannot simulate {case.failure} on {case.server} with seed {seed}: {problem}")


def run_trials(
    cases: Iterable[Case], seeds: range, workers: Workers[tuple[Case, int], Trial | None], advance: Callable[[], None]
) -> dict[Case, list[Trial]]:
    """Run every case with every seed. ``advance`` is called after each run.

    The result lacks an optional case that could not be simulated with every seed.
    """
    trials: dict[Case, list[Trial]] = {case: [] for case in cases}
    for trial in play_each(workers, product(trials, seeds), in_order=True):
        if trial is not None:
            trials[trial.case].append(trial)
        advance()
    return {case: found for case, found in trials.items() if len(found) == len(seeds)}


def summarise_impacts(impacts: Sequence[Impact]) -> Prediction:
    """Return the median and the worst case of each figure. An unknown loss counts only if no loss is known."""
    known = [impact for impact in impacts if impact.is_content_known] or impacts
    return Prediction(
        _median_and_worst([impact.lost for impact in known]),
        _median_and_worst([impact.lost_seconds for impact in known]),
        _median_and_worst([impact.stall_seconds for impact in impacts]),
        _median_and_worst([impact.duplicates for impact in impacts]),
        _median_and_worst([impact.stored_twice for impact in known]),
        _median_and_worst([impact.consumer_stall_seconds for impact in impacts]),
    )


def worst_trial(trials: Sequence[Trial]) -> Trial:
    """Return the run in which a server crashed, or else the one that lost the most or stalled the longest."""

    def rank_trial(trial: Trial) -> tuple[bool, float, float]:
        impact = trial.impact
        return (
            bool(trial.crash),
            figure_or_infinity(impact.lost),
            max(figure_or_infinity(impact.stall_seconds), figure_or_infinity(impact.consumer_stall_seconds)),
        )

    return max(trials, key=rank_trial)


def figure_or_infinity(value: float | None) -> float:
    """Return a figure as a number that can be compared, with infinity for an unbounded figure."""
    return inf if value is None else value


def _median_and_worst[Number: (int, float)](values: Sequence[Number | None]) -> Spread[Number]:
    ordered = sorted(values, key=figure_or_infinity)
    return Spread(ordered[len(ordered) // 2], ordered[-1])
