"""Plans for real clusters, and failures that are planted in them."""

from collections.abc import Callable
from contextlib import suppress

from sim.real.report import Report
from sim.real.search.findings import Finding, OnControl
from sim.real.search.trials import Trial

from refjs.core.types.release_behaviour import DEFAULT
from refjs.core.types.rng import Rng
from sim import faults as f
from sim.checkers.verdict import Kind
from sim.plans import actions as a
from sim.plans.plan import Plan, check
from sim.scenarios.harms import Harm
from sim.scenarios.playable import generate_playable_plan

NEEDED = f.LostDisk(2_000, 500, "n2"), f.Kill(3_000, 500, "n1")
LARGE = Plan(9_001, 59_001, (f.Pause(1_000, 500), *NEEDED, f.Partition(4_000, 5_000)), a.default_workload())


def generate_plans(count: int) -> list[Plan]:
    rng = Rng(1)
    return [generate_playable_plan(rng, DEFAULT, can_upgrade=True) for _ in range(count)]


def fail(plan: Plan, harm: str = "lost", kind: Kind = Kind.SAFETY) -> Trial:
    return Trial(plan, {harm: Report(Harm(harm, kind, "Harm.", ""), None, "", "")})


def investigate(
    finding: Finding | None, play: Callable[[Plan], Trial], control: Callable[[Plan], Trial] = Trial
) -> Finding:
    assert finding is not None
    rounds = finding.replay_and_shrink()
    with suppress(StopIteration):
        jobs = next(rounds)
        while True:
            jobs = rounds.send(
                [
                    control(job.plan) if isinstance(job, OnControl) else play(job)
                    for job in jobs
                    if not isinstance(job, Report)
                ]
            )
    return finding


def fail_with_needed_faults(plan: Plan) -> Trial:
    check(plan)
    return fail(plan) if set(NEEDED) <= set(plan.faults) else Trial(plan)
