"""The scenario that runs a user's application, with faults that are timed to hit the application's own requests."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractContextManager
from functools import cache
from typing import Final

from refjs.types.rng import Rng
from refjs.types.units import MILLISECOND
from sim.app.host import START_MS, AppHost, Main
from sim.cluster.jetstream_cluster import JetStreamCluster
from sim.faults import LEADER, Fault, Kill, Partition, Pause, PowerFailure, StepDown
from sim.histories.history import History
from sim.histories.records import AppRan
from sim.plans.actions import Action, CrashService
from sim.plans.plan import Plan
from sim.scenarios.scenario import Cluster, Scenario, run
from sim.world.network import Network
from sim.world.setup import Setup
from sim.world.world import World

_SETTLE_MS: Final = 1_000
_FAULTS_MAX: Final = 3


def application(name: str, load: Callable[[], Main], file: str) -> Scenario:
    """Return the scenario for the application that ``load`` returns. ``load`` is called once for each run."""

    def host(world: World, history: History, cluster: Cluster, plan: Plan) -> AbstractContextManager[None]:
        return AppHost(load, file, world, history, cluster).running(plan)

    @cache
    def rehearsal() -> AppRan | None:
        """Run the application without faults, to learn when it is busy and which services it has."""
        return next(run(scenario, 0, Plan(START_MS, START_MS + _SETTLE_MS)).history.of(AppRan), None)

    def plan(rng: Rng, servers: tuple[str, ...]) -> Plan:
        ran = rehearsal()
        if ran is None or not ran.events:
            return Plan(START_MS, START_MS + _SETTLE_MS)
        return _generate_plan(rng, servers, [each.at // MILLISECOND for each in ran.events], ran.services)

    question = "The application runs while servers fail. Do its assertions hold?"
    scenario = Scenario(name, question, _deploy_cluster, plan, clients=(), properties=(), guest=host)
    return scenario


def _deploy_cluster(
    world: World, network: Network, history: History, setup: Setup, _actions: tuple[Action, ...]
) -> Cluster:
    return JetStreamCluster(world, network, history, setup, ())


def _generate_plan(rng: Rng, servers: tuple[str, ...], busy: list[int], services: tuple[str, ...]) -> Plan:
    """Return up to three faults that do not overlap, so that a stream with three replicas survives them."""
    faults: list[Fault] = []
    crashes: list[Action] = []
    at = busy[rng.below(len(busy))] + rng.below(8)
    for _ in range(1 + rng.below(_FAULTS_MAX)):
        lasting = rng.between(200, 12_000)
        if services and rng.below(3) == 0:
            lasting //= 4
            crashes.append(CrashService(at, services[rng.below(len(services))], lasting))
        else:
            target = LEADER if rng.below(3) else servers[rng.below(len(servers))]
            faults.append(_generate_fault(rng, at, lasting, target))
        at += lasting + rng.between(100, 8_000)
    return Plan(at, at + _SETTLE_MS, tuple(faults), tuple(crashes))


def _generate_fault(rng: Rng, at: int, lasting: int, target: str) -> Fault:
    choices: tuple[Fault, ...] = (
        Kill(at, lasting, target),
        Kill(at, lasting, target),
        PowerFailure(at, lasting, (target,)),
        Partition(at, lasting, (target,)),
        Pause(at, lasting, target),
        StepDown(at, lasting),
    )
    return choices[rng.below(len(choices))]
