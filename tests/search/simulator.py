"""Judges a trace in the simulator, which adds replicas and faults and compares the result with a standalone core."""

import re
from itertools import groupby
from operator import attrgetter
from typing import Final

from msgspec.structs import replace

from refjs.conform.traces.trace import Trace, is_server_config_step
from refjs.core.types.rng import Rng
from sim.histories.records import Mark, Marked, VectorPlayed
from sim.plans.actions import Ending, Play
from sim.plans.plan import Plan
from sim.scenarios.fuzz import single_trace_plan
from sim.scenarios.registry import SCENARIOS
from sim.scenarios.scenario import Run, run
from sim.traces.clusters import adapt_trace_to_cluster, comparable_step_indexes
from sim.traces.steps import select_steps, trace_as_dict
from sim.world.choices import pick_one
from tests.search.judge import Judge, Verdict

_DEPLOYMENTS: Final = {(1, 1): "standalone", (3, 1): "1 replica", (3, 3): "3 replicas", (5, 5): "5 replicas"}
"""The name of each number of servers and replicas."""
_DRAWN: Final = ((1, 1), (1, 1), (3, 1), (3, 3), (3, 3), (3, 3), (3, 3), (5, 5))
_FAULTS: Final = {
    Ending.KILL: "all servers killed",
    Ending.POWER: "power failure",
    Ending.LOST_DISK: "lost disk",
    Ending.KILL_LEADER: "leader killed",
    Ending.STEP_DOWN: "leader steps down",
}
FEATURES: Final = frozenset({*_DEPLOYMENTS.values(), *_FAULTS.values()})
"""Every feature that this judge can add to a trace."""

_NAME: Final = "trace.json"
_BEGIN_MS: Final = 2_500
"""The time from which the checkers expect a cluster with shortened election timeouts to have a leader."""
_TIMEOUTS_MS: Final = 120_000
_STOPS: Final = (Mark.KILLED, Mark.POWER_FAILED, Mark.WIPED)
_NUMBER: Final = re.compile(r"\d+")


def plan_for(trace: Trace, seed: int, size: tuple[int, int], ending: Ending, faults: int) -> Plan:
    """Return a plan that plays ``trace`` with ``size`` servers and replicas, and with up to ``faults`` faults."""
    playing = Play(_BEGIN_MS, "x1", (_NAME,), size[1], faults, ending, traces={_NAME: trace_as_dict(trace)})
    return single_trace_plan(playing, size[0], pick_one(Rng(seed), (3, 10, 100)), spare_ms=0)


def choose_plan(trace: Trace, seed: int) -> Plan:
    """Return the plan with which ``decide`` plays ``trace``. The seed alone chooses the deployment and the faults."""
    rng = Rng(seed)
    size = pick_one(rng, _DRAWN)
    ending = pick_one(rng, tuple(Ending) if size[1] > 1 else (Ending.KILL, Ending.POWER))
    return plan_for(trace, rng.next64(), size, ending, pick_one(rng, (0, 1, 2, 3)))


def decide(trace: Trace, seed: int) -> Verdict:
    """Play ``trace`` with the deployment and the faults that ``seed`` chooses."""
    return judge_plan(trace, choose_plan(trace, seed), seed)


def judge_plan(trace: Trace, plan: Plan, seed: int) -> Verdict:
    """Run a plan that ``plan_for`` has made for ``trace``, and return the verdict."""
    done = run(SCENARIOS["traces"], seed, plan)
    if next(done.history.of(VectorPlayed), None) is None:  # Idle time is expensive, so few runs get time for timeouts.
        done = run(SCENARIOS["traces"], seed, replace(plan, end_ms=plan.end_ms + _TIMEOUTS_MS))
    (action,) = plan.clients or ()
    assert isinstance(action, Play)
    assert plan.setup is not None
    talk = next(done.history.of(VectorPlayed), None)
    numbers = [] if talk is None else [n for n in range(1, len(trace.steps) + 1) if n not in talk.skipped]
    judged = select_steps(trace, numbers)
    judged = judged if plan.setup.servers == 1 else adapt_trace_to_cluster(judged, action.replicas)
    features = frozenset({_DEPLOYMENTS[plan.setup.servers, action.replicas], *_injected(done, trace)})
    violated = next((each for each in done.result.verdicts if not each.ok), None)
    if violated is not None:
        place = talk.place if talk is not None and violated.property_id == "M5" else ""
        kind = f"{violated.property_id} {_NUMBER.sub('', place)}".strip()
        return Verdict(judged, f"{violated.property_id}: {violated.findings[0]}", kind, features)
    if talk is None and _has_comparable_steps(trace, plan):
        failure = "The trace did not finish, because responses are missing."
        return Verdict(judged, failure, "unfinished", features)
    return Verdict(judged, features=features)


def _has_comparable_steps(trace: Trace, plan: Plan) -> bool:
    (action,) = plan.clients or ()
    assert isinstance(action, Play)
    is_standalone = len(plan.server_names) == 1
    return bool(
        trace.steps if is_standalone else comparable_step_indexes(trace, action.replicas, has_exact_clocks=True)
    )


def _injected(done: Run, trace: Trace) -> list[str]:
    """Return the faults that happened. A trace may have no point at which the planned fault can be compared."""
    marks = list(done.history.of(Marked))
    stops = [[*group] for _, group in groupby((each for each in marks if each.mark in _STOPS), attrgetter("at"))]
    happened: set[Ending] = set()
    for stop in (
        stops[1:] if any(map(is_server_config_step, trace.steps[:1])) else stops
    ):  # The first set-up has nothing to lose.
        kinds = {each.mark for each in stop}
        killed = Ending.KILL if len(stop) == len(done.plan.server_names) else Ending.KILL_LEADER
        happened.add(
            Ending.LOST_DISK if Mark.WIPED in kinds else Ending.POWER if Mark.POWER_FAILED in kinds else killed
        )
    deposed = {(each.group, each.term + 1) for each in marks if each.mark is Mark.DEPOSED}
    if any((each.group, each.term) in deposed for each in marks if each.mark is Mark.LED):
        happened.add(Ending.STEP_DOWN)
    return [_FAULTS[each] for each in happened]


JUDGE: Final = Judge("simulator", {}, decide)
