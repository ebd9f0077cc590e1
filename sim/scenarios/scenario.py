"""Defines ``Scenario`` and executes one run: build the cluster, inject and heal faults, then check the history."""

import gc
import os
from bdb import BdbQuit
from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, closing, contextmanager, nullcontext
from dataclasses import dataclass, field
from pathlib import Path
from time import process_time
from typing import Final, Protocol, TypeIs, cast, final

import msgspec
from simpy.events import ProcessGenerator

from refjs.core.types.rng import Rng
from refjs.core.types.units import MICROSECOND, MILLISECOND, SECOND, Nanos
from refjs.support.release_names import REFJS
from sim.checkers.catalogue import PROPERTY_IDS
from sim.checkers.verdict import CheckResult
from sim.deployments.deployment import Served
from sim.deployments.profiles import ServerProfiles, build_profile
from sim.deployments.standalone_server import StandaloneServer
from sim.faults import Reconfigure, Upgrade
from sim.histories.history import History
from sim.histories.records import Began, Ended, Failed
from sim.plans.actions import Action, CrashService, client_names, default_workload
from sim.plans.locations import Locations
from sim.plans.nemesis import Deployment, Nemesis
from sim.plans.plan import BadPlanError, Plan, check, with_trace_files
from sim.plans.server_choice import ServerChoice, describe_planned_server, describe_server
from sim.scenarios.crashes import record_from_exception
from sim.scenarios.harms import HARMFUL, keep_harmful_violations
from sim.scenarios.run_checks import CustomChecker, check_run
from sim.scenarios.survivable_faults import assess_survivability
from sim.scenarios.watchdog import raise_if_stalled
from sim.world.capture import Capture
from sim.world.network import Network
from sim.world.setup import Setup
from sim.world.world import StuckError, World
lazy from sim.deployments.real.cluster import RealCluster
lazy from sim.deployments.real.simulated_fleet import SimulatedFleet, build_programs
lazy from sim.scenarios.playable import adapt_plan_to_simulated_time, check_playable

DRAIN_NS: Final[Nanos] = 5 * SECOND
"""How long before the end of a run the clients stop, so that in-flight messages can arrive."""

COLLECTIONS: Final = (200_000, 20, 100)
"""The garbage collector thresholds (``gc.set_threshold``) that apply during a run."""


class Cluster(Deployment, Protocol):
    """The interface through which a scenario starts, stops and inspects its servers and clients."""

    @property
    def consumers(self) -> tuple[str, ...]:
        """The consumers that must receive every message, in the form ``stream/consumer``."""

    def start(self) -> None:
        """Start the servers, and start the clients shortly afterwards."""

    def finish(self) -> None:
        """Stop the clients from starting new operations."""

    def observe(self) -> None:
        """Record the state of every running server in the history."""

    def undone(self) -> list[str]:
        """Return the setup requests that never succeeded and therefore blocked other client actions."""

    def unseed(self) -> int:
        """Return a checksum of the next random number of every server.

        If two runs with the same seed end with different checksums, the simulation is not deterministic.
        """


Deploy = Callable[[World, Network, History, Setup, tuple[Action, ...]], Cluster]
Guest = Callable[[World, History, Cluster, Plan], AbstractContextManager[None]]
Process = Callable[[World, Cluster], ProcessGenerator]
Planner = Callable[[Rng, tuple[str, ...]], Plan]


@final
@dataclass(frozen=True, slots=True)
class Scenario:
    """A simulation test, consisting of a cluster, a fault generator, a workload and the properties to check."""

    name: str
    question: str
    deploy: Deploy
    plan: Planner
    clients: tuple[Action, ...] = default_workload()
    setup: Setup = field(default_factory=Setup)
    properties: tuple[str, ...] = tuple(PROPERTY_IDS)
    checkers: tuple[CustomChecker, ...] = ()
    """Additional checkers for this scenario, which run after the built-in checkers."""
    processes: tuple[Process, ...] = field(default=(), kw_only=True)
    """Additional SimPy processes, which start with each run."""
    only_of_groups: frozenset[str] = frozenset()
    """The properties that are not checked if the plan has only one server."""
    guest: Guest | None = None
    """Returns a context manager that runs a user's application while the plan is played."""
    only_if_survivable: frozenset[str] = frozenset()
    """The properties that are not checked if the plan's faults go beyond the durability guarantee."""
    rehearsal: Callable[[], Run] | None = None
    """Returns the first run of a user's application, which has no faults."""
    draw_sizes: Callable[[Rng, Plan], Plan] | None = None
    """Returns a generated plan with random sizes. Its random stream is not the one from which the plan is drawn."""


@final
@dataclass(frozen=True, slots=True)
class Run:
    """The outcome of one run, including its plan, history, check result and timing."""

    scenario: str
    seed: int
    plan: Plan
    history: History
    result: CheckResult
    simulated_ns: Nanos
    cpu_seconds: float
    files: Mapping[str, bytes] = field(default_factory=dict, repr=False)
    """The log and the last configuration of each real server, under names such as ``n1.log`` and ``n1.conf``."""
    notes: tuple[str, ...] = ()
    """Remarks on a run of real servers, such as the steps that they could not play."""

    @property
    def server(self) -> str:
        """Which server ran, such as ``nats-server 2.15.4`` or ``an imitation of nats-server 2.15.4``."""
        return describe_server(self.history)

    @property
    def speed(self) -> float:
        """The simulation speed, in simulated seconds per CPU second."""
        return self.simulated_ns / SECOND / self.cpu_seconds


def generate_plan(scenario: Scenario, seed: int, release: str | None = None) -> Plan:
    """Generate a scenario's plan from a seed. ``release`` selects the release that the servers imitate."""
    plan = complete(scenario, seed, scenario.plan(World(seed).stream("plan"), scenario.setup.server_names))
    if scenario.draw_sizes is not None:
        plan = scenario.draw_sizes(World(seed).stream("sizes"), plan)
    return ServerChoice(release).apply(plan)


def complete(scenario: Scenario, seed: int, plan: Plan) -> Plan:
    """Fill in a plan's missing setup and clients from the scenario, and set the plan's scenario name and seed.

    Trace files that the plan names but does not contain are read from the current directory.
    """
    plan = with_trace_files(plan, Path())
    return msgspec.structs.replace(
        plan,
        scenario=scenario.name,
        seed=seed,
        setup=scenario.setup if plan.setup is None else plan.setup,
        clients=scenario.clients if plan.clients is None else plan.clients,
        came_to=None,
    )


def run(scenario: Scenario, seed: int, plan: Plan | None = None, *, capture: bool = False) -> Run:
    """Run a scenario with the given plan, or with a plan generated from the seed.

    Raises ``BadPlanError`` if the plan is not valid for the scenario. ``capture`` also records the messages and log
    positions that diagrams need, without changing the history.
    """
    plan = generate_plan(scenario, seed) if plan is None else complete(scenario, seed, plan)
    check(plan)
    if (
        scenario.guest is None
        and plan.setup is not None
        and (plan.setup.without or plan.setup.stop_after_ms or plan.setup.stall_after_ms or plan.setup.arguments)
    ):
        raise BadPlanError(
            "the settings without, stop_after_ms, stall_after_ms and arguments apply only to an application;"
            " remove them"
        )
    setup, files, notes = plan.setup or Setup(), dict[str, bytes](), list[str]()
    if setup.real:
        plan, not_played = adapt_plan_to_simulated_time(plan)
        check_playable(scenario.name, plan, has_programs=scenario.guest is not None)
        notes += [f"not played as written: {each}" for each in not_played]
        build_programs(plan)  # before the clock starts
    elif setup.checkout or setup.config or setup.supercluster or setup.written_back_ms:
        names = "checkout, config, supercluster and written_back_ms"
        raise BadPlanError(f"the settings {names} apply only to real servers; add --real")
    started = measure_cpu_seconds()
    world = World(seed)
    history = History(world, capture=Capture(world) if capture else None)
    # A user's application may compute for as long as it likes.
    watchdog = raise_if_stalled(world, len(plan.server_names)) if scenario.guest is None else nullcontext()
    try:
        with infrequent_gc(), watchdog:
            if setup.real:
                _execute_on_real_servers(scenario, world, history, plan, files, notes)
            else:
                _execute_plan(scenario, world, history, plan, deploy(scenario, world, history, plan))
    except BadPlanError, BdbQuit:  # A debugger raises BdbQuit when the user quits.
        raise
    except StuckError as error:
        history.add(Failed(world.now, "time", (str(error),), record_from_exception(world.now, error).request))
    except Exception as error:
        if setup.real and isinstance(error, OSError):  # This machine has no room for the servers.
            raise
        crash = record_from_exception(world.now, error)
        history.add(
            crash if scenario.guest is None and not setup.real else msgspec.structs.replace(crash, what="simulator")
        )
    history = history.detached()
    spent = measure_cpu_seconds() - started
    ended = next((each.at for each in history.of(Ended)), world.now)
    result = check_plan(history, scenario, plan)
    return Run(scenario.name, seed, plan, history, result, ended, spent, files, tuple(notes))


def measure_cpu_seconds() -> float:
    """Return the CPU time of this process, and of the real servers that have ended."""
    times = os.times()
    return process_time() + times.children_user + times.children_system


def check_plan(history: History, scenario: Scenario, plan: Plan) -> CheckResult:
    """Check the history of a plan. nats-server is judged only by the guarantees that any JetStream server must give."""
    properties = promised(scenario, plan)
    if plan.is_real:
        properties = tuple(each for each in properties if each in HARMFUL)
    result = check_run(history, properties, scenario.checkers, expects_emptied_streams=not scenario.clients)
    return keep_harmful_violations(history, result) if plan.is_real and properties else result


def promised(scenario: Scenario, plan: Plan) -> tuple[str, ...]:
    """Return the properties to check for a plan.

    The durability properties R8 and R13 are skipped if the servers acknowledge before fsync, by release or setting. A
    run with early acknowledgements then fails only if they cause real harm, such as lost messages. The time
    limits of L6 apply only to refjs's own elections, and to clients that can reach the whole cluster.
    """
    setup = plan.setup or scenario.setup
    first, properties = setup.release, scenario.properties
    if setup.servers == 1:
        properties = tuple(each for each in properties if each not in scenario.only_of_groups)
    if scenario.only_if_survivable and not assess_survivability(plan, setup).survivable:
        properties = tuple(each for each in properties if each not in scenario.only_if_survivable)
    releases = {first or REFJS, *(fault.release for fault in plan.faults if isinstance(fault, Upgrade))}
    if releases != {REFJS} or setup.leaf_nodes or any(site.clients for site in setup.sites):
        properties = tuple(each for each in properties if each != "L6")
    changes = (fault.sync_interval_ms * MILLISECOND for fault in plan.faults if isinstance(fault, Reconfigure))
    intervals = {setup.sync_interval_ns, *filter(None, changes)}
    profiles = (build_profile(release).configured(interval) for release in releases for interval in intervals)
    careless = any(profile.rules.ack_before_sync for profile in profiles)
    careless = careless or (setup.servers == 1 and bool(setup.sync_interval_ns))
    return tuple(each for each in properties if each not in {"R8", "R13"} or not careless)


@contextmanager
def infrequent_gc() -> Iterator[None]:
    """Run the garbage collector less often, because it would otherwise take a fifth of the run time.

    Reference counting frees most objects without the garbage collector. A campaign wraps all its runs in a single
    ``infrequent_gc`` block, because leaving the block makes the collector scan every object left by the last run.
    """
    usual = gc.get_threshold()
    gc.set_threshold(*COLLECTIONS)
    try:
        yield
    finally:
        gc.set_threshold(*usual)


def collect_garbage() -> None:
    """Free the objects of the previous run. Campaigns call this function between runs.

    The simulated servers form reference cycles, which only the garbage collector can free. Collecting the cycles
    between runs takes half as long as collecting them after the next run has allocated new objects.
    """
    gc.collect(0)


def deploy(scenario: Scenario, world: World, history: History, plan: Plan) -> tuple[Network, Cluster]:
    """Build the network and the servers of a plan without starting them."""
    setup, actions = plan.setup or Setup(), plan.clients or ()
    network = Network(world, Locations(setup, actions).build_topology(plan.server_names), setup.weather)
    cluster = scenario.deploy(world, network, history, setup, actions)
    profiles: ServerProfiles | None = getattr(cluster, "profiles", None)
    history.ran_on = describe_planned_server(plan, REFJS if profiles is None else profiles["n1"].release)
    for name in setup.leaf_node_names:
        if not _is_served(cluster):
            raise BadPlanError("this scenario has no JetStream servers that could be a hub; remove `leaf_nodes`")
        cluster.attach_leaf_node(StandaloneServer(world, network, history, setup, (), leaf_node=name))
    return network, cluster


def _is_served(cluster: object) -> TypeIs[Served]:
    """Compiled classes share the cache of their abstract base, so after ``isinstance``, each would pass for any."""
    return Served in type(cluster).__mro__


def _execute_on_real_servers(
    scenario: Scenario, world: World, history: History, plan: Plan, files: dict[str, bytes], notes: list[str]
) -> None:
    """Execute the plan on nats-server, and add to ``files`` and ``notes``."""
    setup = plan.setup or Setup()
    network = Network(world, Locations(setup, plan.clients or ()).build_topology(plan.server_names), setup.weather)
    with closing(SimulatedFleet(plan, network, history.capture)) as fleet:
        # A guest crashes its own services. Without one, the workload refuses these actions.
        actions = tuple(each for each in plan.clients or () if not (scenario.guest and isinstance(each, CrashService)))
        cluster = RealCluster(fleet, history, msgspec.structs.replace(plan, clients=actions))
        try:
            _execute_plan(scenario, world, history, plan, (network, cluster))
        finally:
            files |= fleet.collect_files()
            notes += cluster.list_notes()


def _execute_plan(
    scenario: Scenario, world: World, history: History, plan: Plan, deployed: tuple[Network, Cluster]
) -> None:
    """Execute the plan and record its history."""
    setup, (network, cluster) = plan.setup or Setup(), deployed
    leaves = [cast("Cluster", each) for each in cast("Served", cluster).leaves.values()] if setup.leaf_nodes else []
    for host in (host for part in (cluster, *leaves) for host in part.hosts):
        host.step_ns = setup.step_us * MICROSECOND
    names = setup.server_names + setup.leaf_node_names, client_names(plan.clients or ()), cluster.consumers
    history.add(Began(scenario.name, world.seed, *names, plan=plan.as_data(), tags=plan.tags(), real=setup.real))
    Nemesis(world, network, history, cluster, leaves).schedule_faults(plan)
    cluster.start()
    for process in scenario.processes:
        world.process(process(world, cluster))
    end = plan.end_ms * MILLISECOND
    with nullcontext() if scenario.guest is None else scenario.guest(world, history, cluster, plan):
        world.run_until(max(end - DRAIN_NS, plan.heal_ms * MILLISECOND + 1))
        cluster.finish()
        world.run_until(end)
    ended, undone = world.now, cluster.undone()
    for part in (cluster, *leaves):
        part.observe()
    if undone:
        history.add(Failed(ended, "clients", tuple(undone)))
    history.add(Ended(ended, world.actions, cluster.unseed()))
    recorded = len(history.records)
    for host in (host for part in (cluster, *leaves) for host in part.hosts):
        host.kill()  # Killing a server frees most of its memory.
    del history.records[recorded:]
