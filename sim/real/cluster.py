"""A deployment of real server processes, on which the simulator's faults and clients act."""

from collections.abc import Callable, Sequence
from typing import Final, final

from refjs.core.errors import table
from refjs.core.raft.messages import Members
from refjs.core.types.peer_id import peer_id
from refjs.core.types.units import MILLISECOND, Nanos, ServerId
from refjs.testing.sockets import LOOPBACK
from sim.clients.application import Application
from sim.clients.real_time import Live, LiveLine
from sim.clients.session import Caller
from sim.clients.workload import Workload
from sim.deployments.console import Console
from sim.faults.targets import Reply
from sim.histories.file_change import FileChange
from sim.histories.history import History
from sim.histories.records import Failed, Mark, Outcome
from sim.plans.actions import Action
from sim.plans.locations import Locations
from sim.real.fleet import Fleet
from sim.real.monitoring import Monitor
from sim.real.playable import with_allow_direct
from sim.real.processes import RealHost
from sim.world.settings import ServerSettings, Settings

_REPLICAS_MAX: Final = 5
_SUPERVISE_NS: Final[Nanos] = 100 * MILLISECOND


@final
class RealCluster:
    """Implements ``Deployment`` and ``Operated`` for a fleet of real servers."""

    def __init__(self, live: Live, history: History, fleet: Fleet, actions: tuple[Action, ...]) -> None:
        self.notes: list[str] = []
        self.refusals: dict[str, str] = {}
        """The last error of each kind of operator request, or an empty string if one such request succeeded."""
        self.monitor = Monitor(live, history, is_cluster=fleet.is_cluster)
        app = Application(
            live,
            self,
            history,
            fleet.setup.server_names,
            epoch_ns=live.epoch_ns,
            locations=Locations(fleet.setup, actions),
        )
        self.workload = Workload(app, with_allow_direct(actions))
        self.file_changes: dict[tuple[Nanos, str], list[FileChange]] = {}
        """The damage that faults have done, by time and server."""
        self._live = live
        self._history = history
        self._fleet = fleet
        self._console = Console(app, self._connect_to_next_backend)
        self._evacuating: set[tuple[str, int]] = set()
        """The processes that are being decommissioned, by server name and generation."""
        self._backends = {name: [name] for name in fleet.all}
        """The servers behind each address that clients connect to, in round-robin order."""
        self.leaves = [RealLeaf(self, fleet.all[name]) for name in fleet.setup.leaf_node_names]
        self._unknown_by_name: set[str] = set()
        self._lines: list[LiveLine] = []
        self._is_over = False

    def start_clients_and_monitoring(self) -> None:
        """Start the clients and the monitoring. The servers are already running."""
        for host in self._fleet.remaining_hosts:
            self._start_monitoring_server(host)
        self.workload.start()
        self._probe_and_record_exits()

    def stop_clients_and_monitoring(self) -> None:
        """Disconnect the clients for good, and stop the monitoring."""
        self._probe_and_record_exits()
        self._is_over = self.monitor.is_stopped = True
        for line in self._lines:
            line.close_without_callback()

    def dial(self, caller: Caller, server: str) -> LiveLine:
        """Open a connection from a client to one of the servers at the given address."""
        return self._connect_to_next_backend(caller, caller.name, server)

    def _start_monitoring_server(self, host: RealHost) -> None:
        self.monitor.start_sampling(host)
        host.files.on_change = lambda each: self.file_changes.setdefault((self._live.now, host.name), []).append(each)

    def _connect_to_next_backend(self, caller: Caller, endpoint: str, address: str) -> LiveLine:
        server, *others = self._backends[address]
        self._backends[address] = [*others, server]
        network, port = self._fleet.network, self._fleet.all[server].ports.client
        pipes = network.pipe(endpoint, server), network.pipe(server, endpoint)
        line = LiveLine(self._live, caller, server, (LOOPBACK, port), pipes)
        self._lines.append(line)
        if self._is_over:
            line.close_without_callback()
        elif self._fleet.is_starting(self._fleet.all[server]):
            # The checkers expect a server to be down or serving, but a real one may listen early.
            line.close_as_refused()
        return line

    def _probe_and_record_exits(self) -> None:
        """Probe starting servers, and record each exit. A server may stop if it finds its files corrupted."""
        if self._is_over:
            return
        for host in self._fleet.remaining_hosts:
            self._fleet.probe_until_greeting(self._live, host)
            if report := host.describe_process_exit():
                if host.files.is_damaged:
                    self.notes.append(f"after its files were corrupted, {report}")
                elif not host.is_retiring:
                    self._history.add(Failed(self._live.now, "server", (report,)))
                self._history.mark(Mark.KILLED, host.name, detail="exited")
                host.kill()
        self._live.after(_SUPERVISE_NS, self._probe_and_record_exits)

    # -- ``Deployment``

    @property
    def hosts(self) -> Sequence[RealHost]:
        """The servers that are not permanently down, without the leaf nodes."""
        return self._fleet.hub_hosts

    @property
    def clients(self) -> Sequence[str]:
        """The network endpoints of the clients."""
        return self.workload.endpoints

    def leader(self) -> str | None:
        """Return the leader of the first stream as of the last sample."""
        return self.monitor.current_leader(self.workload.stream)

    def step_down(self) -> None:
        """Ask the stream's leader to step down."""
        self.workload.request_leader_step_down()

    def reshape(self, members: tuple[str, ...]) -> None:
        """Scale the stream to ``len(members)`` replicas. The cluster chooses the servers."""
        self.workload.request_replica_count(self.workload.stream, min(len(members), _REPLICAS_MAX))

    def retire(self, server: str) -> None:
        """Put a server into lame duck mode. A real server soon exits then, so an evacuation must finish first."""
        host = self._fleet.all[server]
        if (server, host.generation) not in self._evacuating or not self.keeps(server):
            host.enter_lame_duck_mode()

    def configure(self, server: str, settings: Settings) -> None:
        """Change a server's settings from its next start. ``playable`` removes the faults that change accounts."""
        if isinstance(settings, ServerSettings):
            self._fleet.settings[server] = settings

    def reinstall(self, server: str, release: str) -> None:
        """Switch to the command for upgrades, or back to the first command if the plan started with ``release``."""
        installation, is_rollback = self._fleet.installation, release == self._fleet.setup.release
        self._fleet.all[server].command = installation.start if is_rollback else installation.upgrade_to

    # -- ``Operated``

    def add_server(self, instead_of: str) -> RealHost:
        """Add a server, which clients reach through the address of ``instead_of`` or another address that they know."""
        host, gone = self._fleet.add_stopped_server(), self._fleet.gone
        if instead_of and instead_of not in gone:
            self._evacuating.add((instead_of, self._fleet.all[instead_of].generation))
        shared = [backends for backends in self._backends.values() if instead_of in backends]
        of_hub = [self._backends[each] for each in self._fleet.setup.server_names]
        backends = shared[0] if shared else min(of_hub, key=len)
        backends[:] = [host.name, *(each for each in backends if each not in gone)]
        self._start_monitoring_server(host)
        return host

    def give_up(self, server: str) -> None:
        """Remove a stopped server permanently."""
        self._fleet.gone.add(server)
        self.monitor.streams.pop(server, None)
        for backends in self._backends.values():
            if server in backends and len(backends) > 1:
                backends.remove(server)

    def ask(self, request: str, body: dict[str, object], heard: Callable[[Reply], None]) -> None:
        """Send an API request as the operator.

        A restarted nats-server does not know the name of a peer that has been down since. If it therefore refuses to
        remove that peer, the next request also gives the peer's ID.
        """
        peer = str(body.get("peer")) if request == "SERVER.REMOVE" else ""
        if peer in self._unknown_by_name:
            body = body | {"peer_id": peer_id(peer)}

        def note(reply: Reply) -> None:
            if peer and reply.error == table.CLUSTER_SERVER_NOT_MEMBER.text:
                self._unknown_by_name.add(peer)
            if self.refusals.get(request) != "":
                self.refusals[request] = "" if reply.outcome is Outcome.OK else reply.error
            heard(reply)

        self._console.request_once(request, body, note)

    def members(self) -> Members:
        """Return the members that the metadata leader reports, or no members if there is no leader."""
        return Members(tuple(map(ServerId, self.monitor.members)) if self.monitor.current_leader() else ())

    def keeps(self, server: str) -> bool:
        """Return whether the server has a replica, or is named as a peer of any stream."""
        reported = self.monitor.streams
        named = (server in each.cluster.member_names([server]) for held in reported.values() for each in held.values())
        return bool(reported.get(server)) or any(named)

    def quorum_left(self) -> int:
        """Return a majority of the surviving members if most members are permanently down, and 0 otherwise."""
        members = self.monitor.members
        left = len(set(members) - self._fleet.gone)
        return left // 2 + 1 if 0 < 2 * left <= len(members) and not self.monitor.current_leader() else 0


@final
class RealLeaf:
    """Implements ``Deployment`` for one real leaf node of ``hub``."""

    clients: Final[tuple[str, ...]] = ()

    def __init__(self, hub: RealCluster, host: RealHost) -> None:
        self.hosts: Sequence[RealHost] = [host]
        self._hub = hub

    def leader(self) -> str | None:
        """Return the leaf node's name, because it leads all its streams."""
        return self.hosts[0].name

    def step_down(self) -> None:
        """Do nothing, because a leaf node has no peers."""

    def reshape(self, members: tuple[str, ...]) -> None:
        """Do nothing, because a leaf node has no peers."""

    def retire(self, server: str) -> None:
        """Put the leaf node into lame duck mode."""
        self._hub.retire(server)

    def configure(self, server: str, settings: Settings) -> None:
        """Change the leaf node's settings from its next start."""
        self._hub.configure(server, settings)

    def reinstall(self, server: str, release: str) -> None:
        """Switch the leaf node to the command for ``release``."""
        self._hub.reinstall(server, release)
