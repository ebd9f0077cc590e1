"""Runs one scenario with many seeds. Runs are independent, so each goes to the next idle worker."""

from collections.abc import Generator, Iterable
from functools import partial

from refjs.search.loop import play_each
from sim.analysis.waits import longest_waits
from sim.plans.plan import Plan
from sim.scenarios.registry import scenario_named
from sim.scenarios.scenario import collect_garbage, complete, generate_plan, run, with_release
from sim.search.campaigns.results import Row, plan_digest, scenario_code_digest
from sim.search.workers import open_workers


def play(name: str, seed: int, release: str | None = None, plan: Plan | None = None) -> Row:
    """Run one seed of the named scenario. If ``release`` is given, the servers imitate that release.

    If ``plan`` is given, the seed determines only the random delays.
    """
    scenario = scenario_named(name)
    collect_garbage()
    chosen = generate_plan(scenario, seed) if plan is None else complete(scenario, seed, plan)
    outcome = run(scenario, seed, with_release(chosen, release))
    waited = longest_waits(outcome.history)
    bad = [verdict for verdict in outcome.result.verdicts if not verdict.ok]
    return Row(
        scenario=name,
        release=release,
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
    seeds: Iterable[int],
    *,
    release: str | None = None,
    jobs: int | None = None,
    scheduler: str = "",
    plan: Plan | None = None,
) -> Generator[Row]:
    """Run every seed and yield the results in completion order. Closing the generator cancels the remaining runs.

    ``release`` is the release that the servers imitate, or None for the scenario's default. ``jobs`` is the number of
    processes, or None for one process per core. If ``scheduler`` is set, the runs execute on the Dask cluster at that
    address. Raises ``ClusterError`` if the Dask cluster is unusable. If ``plan`` is given, every seed runs that plan.
    """
    with open_workers(partial(play, name, release=release, plan=plan), jobs, scheduler) as workers:
        yield from play_each(workers, seeds)
