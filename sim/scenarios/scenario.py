"""What a scenario is, and how one run of it goes: build the world, let the plan happen, heal, wait, observe, judge."""

from __future__ import annotations

import gc
from bdb import BdbQuit
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from dataclasses import dataclass, field
from time import process_time
from traceback import extract_tb
from typing import Final, Protocol, TypeAlias, final

import msgspec

from refjs.types.rng import Rng
from refjs.types.units import MICROSECOND, MILLISECOND, SECOND, Nanos
from sim.checkers.catalogue import PROPERTY_IDS
from sim.checkers.verdict import CheckResult
from sim.cluster.profiles import PROFILES
from sim.faults import Upgrade
from sim.histories.history import History
from sim.histories.records import Began, Ended, Failed
from sim.plans.actions import ADMINISTRATOR, Action, clients_of, usual
from sim.plans.nemesis import Deployment, Nemesis
from sim.plans.plan import BadPlanError, Plan, check
from sim.scenarios.run_checks import CustomChecker, check_run
from sim.world.capture import Capture
from sim.world.network import Network
from sim.world.releases import Release
from sim.world.setup import Setup
from sim.world.topology import build
from sim.world.world import StuckError, World

DRAIN_NS: Final[Nanos] = 5 * SECOND
"""How long before the end the clients stop, so that what is under way can arrive."""

COLLECTIONS: Final = (200_000, 20, 100)
"""When garbage is looked for (``gc.set_threshold``) while a run is under way."""


class Cluster(Deployment, Protocol):
    """A deployment that a scenario can run: it also starts, stops its clients, and says what it holds."""

    @property
    def consumers(self) -> tuple[str, ...]:
        """The consumers that must receive everything, as ``stream/consumer``."""

    def start(self) -> None:
        """Start the servers and, a little later, the clients."""

    def finish(self) -> None:
        """Let the clients begin nothing new."""

    def observe(self) -> None:
        """Record what every live server holds."""

    def undone(self) -> list[str]:
        """Return what the plan's clients asked for and never got, so that others could not begin."""

    def unseed(self) -> int:
        """Draw once more from every server's randomness: differing draws betray a run that is not deterministic."""


Deploy: TypeAlias = Callable[[World, Network, History, Setup, tuple[Action, ...]], Cluster]
Planner: TypeAlias = Callable[[Rng, tuple[str, ...]], Plan]


@final
@dataclass(frozen=True, slots=True)
class Scenario:
    """A question, its cluster, how the seed draws the faults, what clients do, and which properties must hold."""

    name: str
    question: str
    deploy: Deploy
    plan: Planner
    clients: tuple[Action, ...] = usual()
    setup: Setup = field(default_factory=Setup)
    properties: tuple[str, ...] = tuple(name for name in PROPERTY_IDS if name != "P12")  # which is about copies
    checkers: tuple[CustomChecker, ...] = ()
    """Properties of the scenario alone, behind those of the catalogue."""
    only_of_groups: frozenset[str] = frozenset()
    """Properties that one server does not promise that is alone."""
    within: Callable[[], AbstractContextManager[None]] = nullcontext
    """What holds for the whole process while a run is under way."""


@final
@dataclass(frozen=True, slots=True)
class Run:
    """One run: what was done to the cluster, what was recorded, what the judges say, and how fast it went."""

    scenario: str
    seed: int
    plan: Plan
    history: History
    result: CheckResult
    simulated_ns: Nanos
    cpu_seconds: float

    @property
    def judgement(self) -> CheckResult:
        """The name of ``result`` up to version 0.2.0."""
        return self.result

    @property
    def speed(self) -> float:
        """Simulated seconds per second of one processor."""
        return self.simulated_ns / SECOND / self.cpu_seconds


def generate_plan(scenario: Scenario, seed: int, profile: Release | None = None) -> Plan:
    """Return the plan that the seed draws; only the seed and the scenario decide it, but for the servers' profile."""
    plan = complete(scenario, seed, scenario.plan(World(seed).stream("plan"), scenario.setup.server_names))
    return with_profile(plan, profile)


draw_plan: Final = generate_plan
"""The name of ``generate_plan`` up to version 0.2.0."""


def with_profile(plan: Plan, profile: Release | None) -> Plan:
    """Return a plan whose servers follow the rules of a release; None leaves them as they are."""
    if profile is None:
        return plan
    setup = msgspec.structs.replace(plan.setup or Setup(), profile=profile)
    return msgspec.structs.replace(plan, setup=setup, came_to=None)


def complete(scenario: Scenario, seed: int, plan: Plan) -> Plan:
    """Return the plan with everything that it leaves to the scenario; what it says itself stands, but for the seed."""
    return msgspec.structs.replace(
        plan,
        scenario=scenario.name,
        seed=seed,
        setup=scenario.setup if plan.setup is None else plan.setup,
        clients=scenario.clients if plan.clients is None else plan.clients,
        came_to=None,
    )


def run(scenario: Scenario, seed: int, plan: Plan | None = None, *, capture: bool = False, film: bool = False) -> Run:
    """Run a scenario with a given plan, or with the one the seed draws; raise ``BadPlanError`` if it does not fit.

    ``capture`` also records the messages and log positions that pictures need, without changing the history.
    ``film`` is its name up to version 0.2.0.
    """
    plan = generate_plan(scenario, seed) if plan is None else complete(scenario, seed, plan)
    check(plan)
    started = process_time()
    world = World(seed)
    history = History(world, capture=Capture(world) if capture or film else None)
    try:
        with infrequent_gc(), scenario.within():
            _play(scenario, world, history, plan)
    except (BadPlanError, BdbQuit):  # the second is how a debugger ends what it stopped
        raise
    except StuckError as error:
        history.add(Failed(world.now, "time", (str(error),)))
    except Exception as error:  # noqa: BLE001 - whatever the core raises is a finding, and ends this run only
        history.add(Failed(world.now, "core", (_where(error),)))
    history = history.detached()
    spent = process_time() - started
    result = check_run(history, promised(scenario, plan), scenario.checkers)
    return Run(scenario.name, seed, plan, history, result, world.now, spent)


def promised(scenario: Scenario, plan: Plan) -> tuple[str, ...]:
    """Return the properties to judge: of releases that acknowledge before the disk has it, only what comes of that."""
    setup = plan.setup or scenario.setup
    first, properties = setup.profile, scenario.properties
    if setup.servers == 1:
        properties = tuple(each for each in properties if each not in scenario.only_of_groups)
    releases = {first or Release.SAFE, *(fault.profile for fault in plan.faults if isinstance(fault, Upgrade))}
    careless = any(PROFILES[release].rules.ack_before_sync for release in releases)
    return tuple(each for each in properties if each not in {"R8", "R13"} or not careless)


@contextmanager
def infrequent_gc() -> Iterator[None]:
    """Look for garbage seldom, which else takes a fifth of the time: little of it is for the collector alone.

    A campaign does it around all of its runs: the end of this looks through everything that is left of the last.
    """
    usual = gc.get_threshold()
    gc.set_threshold(*COLLECTIONS)
    try:
        yield
    finally:
        gc.set_threshold(*usual)


def collect_garbage() -> None:
    """Free what a run has left; a campaign calls it between its runs, when the last one is not used any more.

    The servers of a run hold one another, and the collector finds them at half the cost while nothing else is new.
    """
    gc.collect(0)


def _where(error: Exception) -> str:
    """Return what was raised, and where: SimPy raises it anew on behalf of a process."""
    origin: BaseException = error
    while origin.__cause__ is not None and origin.__cause__.__traceback__ is not None:
        origin = origin.__cause__
    frame = extract_tb(origin.__traceback__)[-1]
    file = frame.filename.rpartition("/")[2]
    return f"{type(error).__name__}: {error} ({file}:{frame.lineno}, in {frame.name})"


def _play(scenario: Scenario, world: World, history: History, plan: Plan) -> None:
    """Let the plan happen."""
    setup, actions = plan.setup or Setup(), plan.clients or ()
    endpoints = (ADMINISTRATOR, *clients_of(actions))
    topology = build(setup.shape, plan.server_names, endpoints, setup.latency_ns)
    network = Network(world, topology, setup.weather)
    cluster = scenario.deploy(world, network, history, setup, actions)
    for host in cluster.hosts:
        host.step_ns = setup.step_us * MICROSECOND
    cast = setup.server_names, endpoints[1:], cluster.consumers
    history.add(Began(scenario.name, world.seed, *cast, plan=plan.as_data(), tags=plan.tags()))
    Nemesis(world, network, history, cluster).follow(plan)
    cluster.start()
    end = plan.end_ms * MILLISECOND
    world.run_until(max(end - DRAIN_NS, plan.heal_ms * MILLISECOND + 1))
    cluster.finish()
    world.run_until(end)
    cluster.observe()
    undone = cluster.undone()
    if undone:
        history.add(Failed(world.now, "clients", tuple(undone)))
    history.add(Ended(world.now, world.actions, cluster.unseed()))
    for host in cluster.hosts:
        host.kill()  # which frees most of what it holds
