"""The real servers of one run, however they are run."""

from abc import ABC, abstractmethod
from collections.abc import Callable
from contextlib import AbstractContextManager
from typing import Final, Protocol

from refjs.core.types.units import Nanos
from sim.clients.session import Caller
from sim.deployments.real.configuration import Configuration
from sim.deployments.real.route_cues import RouteCues
from sim.faults.store_folder import StoreFolder
from sim.faults.targets import Host
from sim.plans.locations import Locations
from sim.plans.plan import Plan
from sim.world.network import Network
from sim.world.scheduler import Line, Scheduler
from sim.world.setup import Setup, server_name

END_OF_RUN: Final = b"The test has ended. It now closes all routes to read the replicas.\n"
"""A line for the servers' logs, because the servers warn about the closed routes."""


class Machine(Host, Protocol):
    """One real server."""

    @property
    def generation(self) -> int:
        """The number of times that the process has ended."""

    @property
    def is_retiring(self) -> bool:
        """Whether the process is in lame duck mode, and may therefore exit."""

    @property
    def files(self) -> StoreFolder:
        """The server's store."""

    def enter_lame_duck_mode(self) -> None:
        """Put the server into lame duck mode."""

    def reload(self) -> None:
        """Make a running server read its current configuration."""


class EventLoop(Scheduler, Protocol):
    """The scheduler of a run, which its owner can also run."""

    def run_until(self, when: Nanos, *, unless: Callable[[], bool] = ...) -> None:
        """Process events until time ``when`` or until ``unless()`` is true."""


class Fleet[M: Machine](ABC):
    """The servers and the leaf nodes of a plan, whose connections pass through ``network``."""

    sample_ns: Nanos
    """The interval at which the servers are asked for their leaders."""
    forming_ns: Nanos = 0
    """The time after the start of a plan by which the servers have usually elected a meta leader."""
    loop: EventLoop
    epoch_ns: Nanos
    """The wall-clock time at the start of the run."""

    def __init__(self, plan: Plan, network: Network) -> None:
        self.setup = plan.setup or Setup()
        self.network = network
        self.is_cluster = len(plan.server_names) > 1
        self.locations = Locations(self.setup, plan.clients or ())
        self.configuration = Configuration(plan)
        self.cues = RouteCues(network.world.cues)
        self.all: dict[str, M] = {}
        """The servers and the leaf nodes."""
        self.gone: set[str] = set()
        """The servers that are permanently down."""
        self.on_election: Callable[[], None] = lambda: None
        """Is called when a server's log suggests that a leader has changed."""
        for _ in range(self.setup.servers):
            self.add_stopped_server()
        for name in self.setup.leaf_node_names:
            self.all[name] = self.create_host(name)

    @property
    def remaining_hosts(self) -> list[M]:
        """The servers and leaf nodes that are not permanently down."""
        return [host for name, host in self.all.items() if name not in self.gone]

    @property
    def hub_hosts(self) -> list[M]:
        """The remaining servers that are not leaf nodes."""
        return [host for host in self.remaining_hosts if host.name not in self.setup.leaf_node_names]

    def reuse_address(self, server: str) -> None:
        """Let a new machine reset the connections that a failed one has left open. A killed process leaves none."""

    def add_stopped_server(self) -> M:
        """Add a stopped server with the next free name."""
        name = server_name(len(self.all.keys() - self.setup.leaf_node_names) + 1)
        host = self.all[name] = self.create_host(name)
        return host

    @abstractmethod
    def create_host(self, name: str) -> M:
        """Return a new, stopped server."""

    @abstractmethod
    def reinstall(self, server: str, release: str) -> None:
        """Make a stopped server run another release from its next start."""

    @abstractmethod
    def supervise(self, on_exit: Callable[[M, str], None]) -> None:
        """From now on, call ``on_exit`` with each server that ends by itself, and a description."""

    @abstractmethod
    def end_run(self) -> list[str]:
        """Write ``END_OF_RUN`` to the logs, and describe each server that hangs."""

    @abstractmethod
    def collect_files(self) -> dict[str, bytes]:
        """Return each server's log and its last configuration, by file name."""

    @abstractmethod
    def connect(self, caller: Caller, endpoint: str, server: str) -> Line:
        """Open a client connection from a network endpoint."""

    @abstractmethod
    def connect_directly(self, caller: Caller, server: str, *, to_monitoring: bool = False) -> Line:
        """Open a connection that no fault affects."""

    @abstractmethod
    def block_all_routes(self) -> AbstractContextManager[None]:
        """Close all connections between servers, and refuse new ones inside the ``with`` block."""
