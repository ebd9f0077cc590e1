"""The nemesis injects a plan's faults, and heals each fault when it expires or at ``heal_ms``."""

from collections.abc import Sequence
from functools import partial
from typing import final

from simpy.events import ProcessGenerator

from refjs.core.types.units import MILLISECOND
from sim.faults import Fault
from sim.faults.targets import Deployment, FaultContext, Operated, Operation
from sim.histories.history import History
from sim.histories.records import Quieted
from sim.plans.locations import Locations
from sim.plans.plan import BadPlanError, Plan
from sim.world.network import Network
from sim.world.settings import AccountSettings
from sim.world.setup import Setup
from sim.world.world import World

__all__ = ["Deployment", "Nemesis"]


@final
class Nemesis:
    """Runs each fault of a plan as a SimPy process."""

    __slots__ = ("_context", "_heal", "_world")

    def __init__(
        self,
        world: World,
        network: Network,
        history: History,
        deployment: Deployment,
        leaves: Sequence[Deployment] = (),
    ) -> None:
        step_ns = min(host.step_ns for host in deployment.hosts)
        self._context = FaultContext(
            world, network, history, deployment, world.stream("nemesis"), network.weather, step_ns, leaves=leaves
        )
        self._world = world
        self._heal = self._world.event()

    def schedule_faults(self, plan: Plan) -> None:
        """Schedule the plan's faults, or raise ``BadPlanError`` if the deployment does not support one of them."""
        deployment, setup = self._context.deployment, plan.setup or Setup()
        self._context.sites = Locations(setup, plan.clients or ()).sites
        self._context.start_up_ns = setup.start_up_ms * MILLISECOND
        if setup.limited_from_ms:
            self._context.network.is_limited = False
            self._world.at(setup.limited_from_ms * MILLISECOND, partial(self._limit_bandwidth, setup))
        else:
            self._limit_bandwidth(setup)
        for fault in plan.faults:
            if isinstance(fault, Operation) and not isinstance(deployment, Operated):
                raise BadPlanError(f"the fault at {fault.at_ms} ms needs a cluster of JetStream servers")
        if any(fault.needs_accounts() for fault in plan.faults):
            for host in deployment.hosts:
                deployment.configure(host.name, AccountSettings())
        self._world.process(self._run_plan(plan))

    def _limit_bandwidth(self, setup: Setup) -> None:
        self._context.network.is_limited, self._context.disk_bytes_per_second = True, setup.disk_bytes_per_second
        for host in self._context.hosts:
            self._context.limit_disk(host)

    def _run_plan(self, plan: Plan) -> ProcessGenerator:
        faults = [self._world.process(self._inject_and_heal_fault(fault)) for fault in plan.faults]
        yield self._world.timeout(plan.heal_ms * MILLISECOND)
        self._heal.succeed()
        yield self._world.all_of(faults)
        self._context.is_over = True
        for host in self._context.hosts:
            self._context.start(host)
        while self._context.owed:
            self._context.owed[0]()
        self._context.history.add(Quieted(self._world.now))

    def _inject_and_heal_fault(self, fault: Fault) -> ProcessGenerator:
        """Inject a fault at its start time, and heal it when it expires or the fault phase ends."""
        yield self._world.timeout(fault.at_ms * MILLISECOND) | self._heal
        if not self._heal.triggered:
            heal = fault.inject(self._context)
            yield self._world.timeout(fault.lasting_ms * MILLISECOND) | self._heal
            heal()
