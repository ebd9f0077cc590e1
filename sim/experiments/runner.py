"""Plays an experiment's plan in the scenario of ``refjs sim whatif``, together with the user's own programs."""

import asyncio
import inspect
from collections.abc import Awaitable, Callable, Generator, Iterator, Mapping, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, replace
from functools import partial
from typing import Any, Final, cast, final

import msgspec
from simpy.events import ProcessGenerator

from refjs.core.broker.broker import Broker
from refjs.core.cluster.weakening import list_stream_hosts
from refjs.core.types.units import MILLISECOND, SECOND, Nanos
from refjs.support.known_bugs import StreamUsage
from sim.app.host import AppHost, server_urls
from sim.app.real_samples import add_sampled_streams, follow_streams
from sim.app.services import service
from sim.clients.session import Caller
from sim.clients.workload import stream_config_of
from sim.deployments.deployment import Served
from sim.deployments.jetstream_cluster import JetStreamCluster
from sim.deployments.real.cluster import RealCluster
from sim.deployments.real.simulated_fleet import build_programs
from sim.experiments.client import Client
from sim.experiments.environment import ExperimentEnvironment
from sim.experiments.wiretap import StreamDirectory, Wiretap
from sim.faults.targets import Host
from sim.histories.history import History
from sim.histories.records import AppRan, Failed
from sim.histories.unknown import UNKNOWN
from sim.nats_server.builder import BuildError
from sim.plans.actions import Action, AddConsumer, AddStream, Crash, CrashService, Program
from sim.plans.plan import BadPlanError, Plan
from sim.scenarios.application import list_disabled_guarantees, weaken_servers
from sim.scenarios.playable import adapt_plan_to_simulated_time
from sim.scenarios.scenario import Cluster, Run, run
from sim.scenarios.whatif import whatif
from sim.world.network import Network
from sim.world.setup import Setup
from sim.world.world import World

CONNECTING_MS: Final = 1_000
"""How long before its first request a client connects."""
_CLEANUP_NS: Final[Nanos] = SECOND
"""How long before the end of the run the coroutines are cancelled."""
_PROGRAM: Final = ContextVar[str]("program")

type Process = Callable[[Client], Generator[Any, Any, object]]
type Coroutine = Callable[[list[str]], Awaitable[object]]


@final
@dataclass(frozen=True, slots=True)
class Programs:
    """The code of a plan's ``Program`` actions, by client."""

    processes: Mapping[str, Process]
    coroutines: Mapping[str, Coroutine]


class NotReadyError(BadPlanError):
    """The streams and consumers did not exist at the start of the experiment."""


class _ProgramError(BadPlanError):
    """Ends a run in which a program has raised an exception. ``run`` lets only this kind of error through."""


@final
class Runner:
    """One run of a plan whose streams must exist by ``startup``, and whose experiment starts at ``origin``."""

    def __init__(self, plan: Plan, startup: Nanos, origin: Nanos, programs: Programs) -> None:
        self._plan = plan
        self._startup = startup
        self._origin = origin
        self._programs = programs
        self._starts = {each.client: each.at_ms for each in plan.clients or () if isinstance(each, Program)}
        self.returned: dict[str, object] = dict.fromkeys(self._starts, UNKNOWN)
        """The return value of each program, which is ``UNKNOWN`` until it returns."""
        self.usage = StreamUsage()
        """The features that the streams of the plan and of the programs have used."""
        self._error: BaseException | None = None
        self._env: ExperimentEnvironment | None = None
        self._cluster: Served | RealCluster
        self._streams: StreamDirectory

    def play(self, *, capture: bool) -> Run:
        """Run the plan. Raise the exception of a program, or ``ValueError`` if the plan cannot be played."""
        build_servers(self._plan)
        usual = whatif()
        scenario = replace(
            usual,
            deploy=self._deploy,
            processes=tuple(partial(self._run_process, name) for name in self._programs.processes),
            guest=self._start_experiment,
            # The checkers tell messages apart by their payloads, which a user's program may repeat.
            properties=() if self._starts else usual.properties,
        )
        try:
            played = run(scenario, self._plan.seed or 0, self._plan, capture=capture)
        except _ProgramError:
            assert self._error is not None
            raise self._error from self._error.__cause__
        except NotReadyError:
            raise
        except BadPlanError as error:
            raise ValueError(str(error)) from None
        for failure in played.history.of(Failed):
            raise ValueError(f"the experiment could not be completed: {failure.findings[0]}")
        for ran in (each for each in played.history.of(AppRan) if each.outcome != "returned"):
            raise (AssertionError if ran.outcome == "assertion" else RuntimeError)(ran.detail)
        return played

    def _deploy(
        self, world: World, network: Network, history: History, setup: Setup, actions: tuple[Action, ...]
    ) -> Cluster:
        cluster = whatif().deploy(world, network, history, setup, actions)
        # Unlike a built-in client, a program can notice a stale read.
        if (self._starts or setup.without) and isinstance(cluster, JetStreamCluster):
            weaken_servers(world, cluster, list_disabled_guarantees(setup), set(), self.usage.add_replica)
        return cluster

    @contextmanager
    def _start_experiment(self, world: World, history: History, cluster: Cluster, plan: Plan) -> Iterator[None]:
        self._cluster, self._streams = cast("Served | RealCluster", cluster), StreamDirectory(history)
        for name in self._starts:
            self._cluster.admit_program(name)
        world.run_until(self._startup - CONNECTING_MS * MILLISECOND)
        for failure in history.of(Failed):  # nats-server exits if it rejects a setting.
            raise BadPlanError(f"the experiment cannot start, because {failure.findings[0]}")
        if undone := cluster.undone():
            raise NotReadyError(undone[0])
        if self._starts and isinstance(cluster, RealCluster):
            follow_streams(world, cluster, self.usage)
        world.run_until(self._origin - CONNECTING_MS * MILLISECOND)
        if self._programs.coroutines:
            self._host_coroutines(world, history, plan)
        yield
        self._note_streams(plan.clients or ())

    def _note_streams(self, actions: tuple[Action, ...]) -> None:
        """Note the planned streams, which a fault may have destroyed, and those that exist at the end."""
        consumers = [each for each in actions if isinstance(each, AddConsumer)]
        for added in (each for each in actions if isinstance(each, AddStream)):
            own = [each.config for each in consumers if each.stream == added.stream]
            self.usage.add_stream(stream_config_of(added), own)
        if isinstance(self._cluster, RealCluster):
            add_sampled_streams(self._cluster, self.usage)
            return
        for part in (self._cluster, *self._cluster.leaves.values()):
            for host in (host for broker in part.list_running_brokers() for host in list_stream_hosts(broker)):
                self.usage.add_replica(host)

    def _run_process(self, name: str, world: World, _cluster: Cluster) -> ProcessGenerator:
        yield world.timeout((self._starts[name] - CONNECTING_MS) * MILLISECOND)
        env = self._env = self._env or ExperimentEnvironment(world, self._origin, self._end_with_error)
        client = Client(world, self._cluster, self._streams, name, env)
        yield world.timeout(CONNECTING_MS * MILLISECOND)
        env.process(self._run_function(name, client))

    def _run_function(self, name: str, client: Client) -> ProcessGenerator:
        steps = self._programs.processes[name](client)
        _check_kind(name, "a generator; use `yield`", is_right=inspect.isgenerator(steps))
        self.returned[name] = yield from steps

    def _end_with_error(self, error: BaseException) -> None:
        self._error = error
        raise _ProgramError(repr(error))

    # -- coroutines ---------------------------------------------------------------------------------------------

    def _host_coroutines(self, world: World, history: History, plan: Plan) -> None:
        crashes = tuple(
            CrashService(each.at_ms, each.client, each.lasting_ms)
            for each in plan.clients or ()
            if isinstance(each, Crash) and each.client in self._programs.coroutines
        )
        host = AppHost(lambda: partial(self._run_coroutines, world), "experiment", world, self)
        ran = host.run_application(msgspec.structs.replace(plan, clients=crashes))
        history.add(ran)
        if self._error is not None:
            raise _ProgramError(ran.detail)

    async def _run_coroutines(self, world: World, _servers: list[str]) -> None:
        running = [service(name, partial(self._run_coroutine, world, name)) for name in self._programs.coroutines]
        left = self._plan.end_ms * MILLISECOND - _CLEANUP_NS - world.now
        _, unfinished = await asyncio.wait(running, timeout=left / SECOND)
        for each in unfinished:
            each.cancel()
        if unfinished:  # A coroutine may catch the cancellation, and return its result then.
            await asyncio.sleep(_CLEANUP_NS / SECOND / 2)

    async def _run_coroutine(self, world: World, name: str) -> None:
        _PROGRAM.set(name)
        await asyncio.sleep(max(0, self._starts[name] * MILLISECOND - world.now) / SECOND)
        try:
            started = self._programs.coroutines[name](server_urls(self._cluster.locations.list_servers(name, 0)))
            _check_kind(name, "a coroutine; use `async def`", is_right=inspect.isawaitable(started))
            self.returned[name] = await started
        except Exception as error:
            self._error = self._error or error
            raise

    # -- the deployment as the coroutines see it (``sim.app.host.Servers``) ---------------------------------------

    @property
    def hosts(self) -> Sequence[Host]:
        """The servers of the hub."""
        return self._cluster.hosts

    def connect(self, caller: Caller, _endpoint: str, address: str) -> Wiretap:
        """Open a recorded connection from the calling coroutine's site. At a leaf node, any address leads there."""
        name = _PROGRAM.get()
        near = self._cluster.locations.list_servers(name, 0)
        return Wiretap(self._cluster, self._streams, caller, name, address if address in near else near[0])

    def target_stream(self, stream: str) -> None:
        """Make "the leader" refer to a stream that a coroutine uses, unless the experiment has its own."""
        if not any(isinstance(each, AddStream) for each in self._plan.clients or ()):
            self._cluster.target_stream(stream)

    def list_running_brokers(self) -> list[Broker]:
        """Return the broker of each server of the hub that is not down."""
        return self._cluster.list_running_brokers()


def build_servers(plan: Plan) -> None:
    """Build the releases of nats-server that a plan runs, unless they are cached. Raise ``ValueError`` on failure."""
    if plan.is_real:
        try:
            build_programs(adapt_plan_to_simulated_time(plan)[0])
        except BuildError as error:
            raise ValueError(str(error)) from None


def _check_kind(name: str, kind: str, *, is_right: bool) -> None:
    if not is_right:
        raise TypeError(f"the function of {name} must return {kind}")
