"""Runs one scenario with many seeds. Runs are independent, so each goes to the next idle worker."""

from collections.abc import Generator, Iterable
from functools import partial

from refjs.search.loop import play_each
from sim.analysis.waits import longest_waits
from sim.plans.plan import Plan
from sim.plans.server_choice import DEFAULT_SERVER, ServerChoice
from sim.scenarios.registry import scenario_named
from sim.scenarios.scenario import Scenario, collect_garbage, complete, generate_plan, run
from sim.search.campaigns.results import Row, config_digest, plan_digest, scenario_code_digest
from sim.search.workers import open_workers


def prepare_plan(scenario: Scenario, seed: int, server: ServerChoice, plan: Plan | None) -> Plan:
    """Return the plan of one seed. If ``plan`` is given, the seed determines only the random delays."""
    return server.apply(generate_plan(scenario, seed) if plan is None else complete(scenario, seed, plan))


def play(name: str, seed: int, server: ServerChoice = DEFAULT_SERVER, plan: Plan | None = None) -> Row:
    """Run one seed of the named scenario."""
    scenario = scenario_named(name)
    collect_garbage()
    outcome = run(scenario, seed, prepare_plan(scenario, seed, server, plan))
    waited = longest_waits(outcome.history)
    bad = [verdict for verdict in outcome.result.verdicts if not verdict.ok]
    return Row(
        scenario=name,
        release=server.release,
        seed=seed,
        kind=outcome.result.kind,
        violated=tuple(verdict.property_id for verdict in bad),
        finding=bad[0].findings[0] if bad else "",
        fingerprint=outcome.history.fingerprint(),
        operations=len(outcome.history.records),
        simulated_ns=outcome.simulated_ns,
        cpu_seconds=outcome.cpu_seconds,
        code=scenario_code_digest(name, server, plan),
        waited_ns=waited.client_ns,
        leaderless_ns=waited.leaderless_ns,
        plan=plan_digest(plan),
        server=outcome.server,
        real=server.real,
        checkout=server.checkout,
        config=config_digest(server),
    )


def campaign(
    name: str,
    seeds: Iterable[int],
    *,
    server: ServerChoice = DEFAULT_SERVER,
    jobs: int | None = None,
    scheduler: str = "",
    plan: Plan | None = None,
) -> Generator[Row]:
    """Run every seed and yield the results in completion order. Closing the generator cancels the remaining runs.

    ``jobs`` is the number of processes, or None for one process per core. If ``scheduler`` is set, the runs execute on
    the Dask cluster at that address. Raises ``ClusterError`` if the Dask cluster is unusable. If ``plan`` is given,
    every seed runs that plan.
    """
    with open_workers(partial(play, name, server=server, plan=plan), jobs, scheduler) as workers:
        yield from play_each(workers, seeds)
