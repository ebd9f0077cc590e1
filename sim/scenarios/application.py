"""The scenario that runs a user's application, with faults that are timed to hit the application's own requests."""

from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from functools import cache, partial
from typing import Final, final

from msgspec.structs import replace

from refjs.core.cluster.weakening import Weakening
from refjs.core.jetstream.streams.stream_host import StreamHost
from refjs.core.types.guarantee import Guarantee
from refjs.core.types.rng import Rng
from refjs.core.types.units import MILLISECOND
from refjs.sim_app.observation.stalls import STALL_AFTER, Conduct, has_suspect, judge_stalls
from refjs.support.bad_input import BadInputError
from refjs.support.known_bugs import StreamUsage
from refjs.support.release_names import NEWEST, REFJS, choose_tested_release, list_missing_guarantees
from sim.app.entry_point import Main
from sim.app.host import START_MS, AppHost
from sim.app.real_samples import add_current_streams, follow_streams, list_unserved_consumers
from sim.deployments.jetstream_cluster import JetStreamCluster
from sim.deployments.profiles import SAFE, build_profile
from sim.deployments.real.cluster import RealCluster
from sim.faults import LEADER, Fault, Kill, Partition, Pause, PowerFailure, StepDown
from sim.histories.history import History
from sim.histories.records import AppEvent, AppRan
from sim.nats_server.builder import read_checkout_release
from sim.plans.actions import Action, CrashService
from sim.plans.plan import Plan
from sim.plans.server_choice import ServerChoice
from sim.scenarios.real_servers import build_planned_servers
from sim.scenarios.scenario import Cluster, Guest, Run, Scenario, run
from sim.world.network import Network
from sim.world.server import ProcessState
from sim.world.setup import Setup
from sim.world.world import World

_SETTLE_MS: Final = 1_000
_FAULTS_MAX: Final = 3
_NO_FAULTS: Final = Plan(START_MS, START_MS + _SETTLE_MS)
_WRITES: Final = {"publishes": 4, "acknowledges": 3, "naks": 1, "terminates": 1}
"""The first word of each event that changes a stream or a consumer, and its weight when a moment is chosen."""


@final
class _Noticed:
    """What the servers of the current run have noticed about the application."""

    def __init__(self) -> None:
        self.used: set[Guarantee] = set()
        self.usage = StreamUsage()

    def add_replica(self, host: StreamHost) -> None:
        self.usage.add_replica(host)


@final
@dataclass(frozen=True, slots=True)
class _Guest:
    """The guest of an application's scenario. ``rebuild`` returns that scenario for another setup."""

    host: Guest
    rebuild: Callable[[Setup], Scenario]

    def __call__(self, world: World, history: History, cluster: Cluster, plan: Plan) -> AbstractContextManager[None]:
        return self.host(world, history, cluster, plan)


def build_application_scenario(name: str, load: Callable[[], Main], file: str, setup: Setup | None = None) -> Scenario:
    """Return the scenario for the application that ``load`` returns. ``load`` is called once for each run.

    Without ``setup``, the servers imitate the newest nats-server.
    """
    noticed = _Noticed()
    healthy: dict[tuple[int, str], list[Conduct]] = {}  # the last run without faults, by its seed and setup

    @contextmanager
    def host(world: World, history: History, cluster: Cluster, plan: Plan) -> Iterator[None]:
        assert isinstance(cluster, JetStreamCluster | RealCluster)
        noticed.used.clear()
        noticed.usage = StreamUsage()
        app, key = AppHost(load, file, world, cluster), (world.seed, repr(plan.setup))
        if isinstance(cluster, RealCluster):
            ran = _run_on_real_servers(app, world, cluster, plan, noticed.usage)
        else:
            ran = replace(app.run_application(plan), used_guarantees=tuple(sorted(noticed.used)))
        ran = replace(ran, known_bugs=tuple(noticed.usage.list_known_bugs((plan.setup or Setup()).release or REFJS)))
        limit = (plan.setup or Setup()).stall_after_ms * MILLISECOND or STALL_AFTER
        if not plan.faults and not plan.clients:
            healthy.clear()
            healthy.update({key: app.conduct} if ran.outcome == "returned" else {})
        elif ran.outcome != "assertion" and has_suspect(app.conduct, limit):
            if key not in healthy:  # With the same seed, the application makes the same random choices.
                run(scenario, world.seed, replace(_NO_FAULTS, setup=plan.setup, clients=()))
            stall, doubt = judge_stalls(app.conduct, [healthy[key]] if key in healthy else [], limit)
            ran = replace(ran, stall=stall, detail=ran.detail or doubt)
        history.add(ran)
        yield

    @cache
    def rehearse() -> Run:
        """Run the application without faults, to learn when it is busy and which services it has."""
        return run(scenario, 0, _NO_FAULTS)

    def plan(rng: Rng, servers: tuple[str, ...]) -> Plan:
        ran = next(rehearse().history.of(AppRan), None)
        if ran is None or not ran.events or ran.outcome != "returned":
            return _NO_FAULTS
        return _generate_plan(rng, servers, _choose_event_times(rng, ran.events), ran.services)

    question = "The application runs while servers fail. Do its assertions hold?"
    deploy, setup = partial(_deploy_cluster, noticed), setup or Setup(release=NEWEST)
    rebuild = partial(build_application_scenario, name, load, file)
    scenario = Scenario(name, question, deploy, plan, (), setup, (), guest=_Guest(host, rebuild), rehearsal=rehearse)
    return scenario


def _run_on_real_servers(app: AppHost, world: World, cluster: RealCluster, plan: Plan, usage: StreamUsage) -> AppRan:
    app.list_unserved_consumers = partial(list_unserved_consumers, cluster)
    follow_streams(world, cluster, usage)
    ran = app.run_application(plan)
    add_current_streams(world, cluster, usage)
    return replace(ran, at=world.now)


def move_to_real_servers(scenario: Scenario, server: ServerChoice) -> Scenario:
    """Return an application's scenario on the chosen real servers, which are built now. Any other stays as it is.

    The faults are timed by a run without faults, so that run needs the same servers.
    """
    if not isinstance(scenario.guest, _Guest) or not (server.real or server.config):
        return scenario
    moved = scenario.guest.rebuild(_choose_real_setup(scenario.setup, server))
    build_planned_servers(moved, replace(_NO_FAULTS, setup=moved.setup, clients=()))
    return moved


def _choose_real_setup(setup: Setup, server: ServerChoice) -> Setup:
    """Return an application's setup on the chosen real servers, or raise ``BadInputError``."""
    if setup.without:
        raise BadInputError("only refjs has guarantees to switch off, so `without` does not apply to real servers")
    setup = server.apply(replace(_NO_FAULTS, setup=setup)).setup or setup
    if not setup.real:
        raise BadInputError("only real servers read a configuration file; also choose `real` or a checkout")
    return replace(setup, release=read_checkout_release(setup.checkout)) if setup.checkout else setup


def parse_setup(release: object, without: Iterable[object]) -> Setup:
    """Return the setup for a release's name and the names of guarantees, which may be separated by commas."""
    names = [name.strip() for each in without for name in str(each).split(",")]
    for name in set(names) - set(Guarantee):
        raise BadInputError(f"there is no guarantee {name!r}; use one of {', '.join(Guarantee)}")
    lacks = tuple(map(Guarantee, names))
    try:
        return Setup(release=choose_tested_release(release, lacks), without=lacks)
    except ValueError as error:
        raise BadInputError(str(error)) from None


def list_disabled_guarantees(setup: Setup) -> tuple[Guarantee, ...]:
    """Return the guarantees that an application does not get. A stored plan without a release ran on refjs."""
    return list_missing_guarantees(setup.release or REFJS, setup.without)


def _deploy_cluster(
    noticed: _Noticed, world: World, network: Network, history: History, setup: Setup, _actions: tuple[Action, ...]
) -> Cluster:
    profile = SAFE
    if setup.release in ("", REFJS) and Guarantee.SYNCED_ACKS in setup.without:
        setup, profile = replace(setup, release=""), build_profile(NEWEST)
    cluster = JetStreamCluster(world, network, history, setup, (), profile=profile)
    weaken_servers(world, cluster, list_disabled_guarantees(setup), noticed.used, noticed.add_replica)
    return cluster


def weaken_servers(
    world: World,
    cluster: JetStreamCluster,
    without: tuple[Guarantee, ...],
    used: set[Guarantee],
    note_stream: Callable[[StreamHost], None] | None = None,
) -> None:
    """Switch guarantees off before the servers start. ``used`` collects those whose absence had an effect."""
    hosts = {each.name: each for each in cluster.hosts}
    for name in hosts:
        weakening = Weakening(without, used, world.stream(f"weakening {name}"))
        weakening.is_paused = lambda peer: peer in hosts and hosts[peer].life is ProcessState.PAUSED
        weakening.note_stream = note_stream
        cluster.weaken(name, weakening)


def _choose_event_times(rng: Rng, events: tuple[AppEvent, ...]) -> list[int]:
    """Return the times of one kind of event. Reads after the last write are rarely chosen, as they only verify."""
    verbs = [each.text.partition(" ")[0] for each in events]
    writes = [index for index, verb in enumerate(verbs) if verb in _WRITES]
    end = writes[-1] + 1 if writes and rng.below(10) else len(events)
    kinds = [verb for verb in dict.fromkeys(verbs[:end]) for _ in range(_WRITES.get(verb, 1))]
    kind = kinds[rng.below(len(kinds))]
    return [events[index].at // MILLISECOND for index in range(end) if verbs[index] == kind]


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
