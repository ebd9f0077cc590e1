"""Runs one scenario with many seeds, on all local cores or on a Dask cluster.

Runs are independent, so each run goes to the next idle process. The result of each run is returned as soon as the run
completes, and an interrupt does not discard completed results.
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterator, Sequence
from functools import partial
from importlib import import_module
from itertools import islice
from typing import Final

from refjs.support.bad_input import BadInputError
from refjs.support.lazy_names import missing_extra_message
from sim.analysis.waits import longest_waits
from sim.campaigns.pool import Pool
from sim.campaigns.results import Row, plan_digest, scenario_code_digest
from sim.plans.plan import Plan
from sim.scenarios.registry import scenario_named
from sim.scenarios.scenario import collect_garbage, complete, generate_plan, infrequent_gc, run, with_profile
from sim.world.releases import Release

_QUEUED_MAX: Final = 4_096
"""The number of runs that are submitted to the pool at a time, so that a large campaign starts without delay."""


class NoClusterError(BadInputError):
    """No usable Dask cluster is available for the campaign. The error message is one sentence."""


def play(name: str, seed: int, profile: Release | None = None, plan: Plan | None = None) -> Row:
    """Run one seed of the named scenario. If ``profile`` is given, the servers imitate that release.

    If ``plan`` is given, the seed determines only the random delays.
    """
    scenario = scenario_named(name)
    collect_garbage()
    chosen = generate_plan(scenario, seed) if plan is None else complete(scenario, seed, plan)
    outcome = run(scenario, seed, with_profile(chosen, profile))
    waited = longest_waits(outcome.history)
    bad = [verdict for verdict in outcome.result.verdicts if not verdict.ok]
    return Row(
        scenario=name,
        profile=profile,
        seed=seed,
        kind=outcome.result.kind,
        violated=tuple(verdict.property_id for verdict in bad),
        finding=bad[0].findings[0] if bad else "",
        fingerprint=outcome.history.fingerprint(),
        operations=len(outcome.history.records),
        simulated_ns=outcome.simulated_ns,
        cpu_seconds=outcome.cpu_seconds,
        code=scenario_code_digest(name),
        waited_ns=waited.client_ns,
        leaderless_ns=waited.leaderless_ns,
        plan=plan_digest(plan),
    )


def campaign(
    name: str,
    seeds: Sequence[int],
    *,
    profile: Release | None = None,
    jobs: int | None = None,
    scheduler: str = "",
    plan: Plan | None = None,
) -> Generator[Row, None, None]:
    """Run every seed and yield the results in completion order. Closing the generator cancels the remaining runs.

    ``profile`` is the release that the servers imitate, or None for the scenario's default. ``jobs`` is the number of
    processes, or None for one process per core. If ``scheduler`` is set, the runs execute on the Dask cluster at that
    address. Raises ``NoClusterError`` if the Dask cluster is unusable. If ``plan`` is given, every seed runs that plan.
    """
    play_seed = partial(play, name, profile=profile, plan=plan)
    if scheduler:
        try:
            cluster = import_module("sim.campaigns.dask_cluster")
        except ModuleNotFoundError as error:
            raise NoClusterError(missing_extra_message("a Dask cluster", "campaign")) from error
        try:
            yield from cluster.run_on_cluster(play_seed, seeds, scheduler)
        except ConnectionError as error:
            raise NoClusterError(str(error)) from error
    elif jobs == 1:
        with infrequent_gc():
            yield from map(play_seed, seeds)
    else:
        yield from _run_seeds_in_local_pool(play_seed, seeds, jobs)


def _run_seeds_in_local_pool(play_seed: Callable[[int], Row], seeds: Sequence[int], jobs: int | None) -> Iterator[Row]:
    remaining = iter(seeds)
    with Pool[Row](jobs) as pool:
        while True:
            for seed in islice(remaining, _QUEUED_MAX - pool.pending):
                pool.submit(partial(play_seed, seed))
            if not pool.pending:
                return
            yield pool.next_result()
