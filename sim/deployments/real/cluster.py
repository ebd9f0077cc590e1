"""A deployment of real server processes, on which the simulator's faults and clients act."""

from collections.abc import Callable, Iterable, Sequence
from typing import Any, Final, final

import msgspec

from refjs.core.account.config import GLOBAL
from refjs.core.broker.broker import Broker
from refjs.core.errors import table
from refjs.core.raft.messages import Members
from refjs.core.types.peer_id import peer_id
from refjs.core.types.units import Nanos, ServerId
from sim.clients.application import Application
from sim.clients.session import Caller
from sim.clients.workload import Workload
from sim.deployments.console import Console
from sim.deployments.real.configuration import OPERATOR_USER
from sim.deployments.real.final_state import FinalState
from sim.deployments.real.fleet import Fleet, Machine
from sim.deployments.real.monitoring import Monitor, request_health
from sim.faults import Ambush
from sim.faults.targets import Reply
from sim.histories.file_change import FileChange
from sim.histories.history import History
from sim.histories.records import Copies, Failed, Mark, Marked, Outcome, Record
from sim.plans.actions import Action, AddStream, Send
from sim.plans.plan import Plan
from sim.world.scheduler import Line
from sim.world.settings import AccountSettings, Settings

_REPLICAS_MAX: Final = 5
_NO_PEERS: Final = "no suitable peers"


@final
class RealCluster:
    """Implements ``Cluster`` and ``Operated`` for a fleet of real servers."""

    def __init__(self, fleet: Fleet[Any], history: History, plan: Plan) -> None:
        self.history = history
        self.locations = fleet.locations
        self.monitor = Monitor(fleet, history)
        names, actions = fleet.setup.server_names, _allow_direct_gets(plan.clients or ())
        app = Application(fleet.loop, self, history, names, epoch_ns=fleet.epoch_ns, locations=fleet.locations)
        self.workload = Workload(app, actions)
        self.leaves = {name: RealLeaf(self, fleet.all[name]) for name in fleet.setup.leaf_node_names}
        self._fleet: Fleet[Machine] = fleet
        self._notes: list[str] = []
        self._refusals: dict[str, str] = {}
        """The last error of each kind of operator request, or an empty string if one such request succeeded."""
        self._awaited = sorted({fault.cue for fault in plan.faults if isinstance(fault, Ambush)})
        self._file_changes: dict[tuple[Nanos, str], list[FileChange]] = {}
        """The damage that faults have done, by time and server."""
        self._console = Console(app, self.connect, f',"user":"{OPERATOR_USER}"'.encode())
        self._evacuating: set[tuple[str, int]] = set()
        """The processes that are being decommissioned, by server name and generation."""
        self._backends = {name: [name] for name in fleet.all}
        """The servers behind each address that clients connect to, in round-robin order."""
        self._unknown_by_name: set[str] = set()
        self._lines: list[Line] = []
        self._is_over = False

    def list_notes(self) -> list[str]:
        """Return the remarks that help to interpret the result."""
        refused = [f"the request {request} never succeeded: {why}" for request, why in self._refusals.items() if why]
        unseen = [cue for cue in self._awaited if cue not in self._fleet.cues.seen]
        return [
            *self._notes,
            *refused,
            *(f"no server was seen to do `{cue}`, which an ambush awaits" for cue in unseen),
        ]

    def _note_file_changes(self, host: Machine) -> None:
        changes = self._file_changes
        host.files.on_change = lambda each: changes.setdefault((self.history.now, host.name), []).append(each)

    def _record_exit(self, host: Machine, report: str) -> None:
        """Record that a server has ended by itself. It may do so if its files are corrupted or its disk is full."""
        if host.files.is_damaged:
            self._notes.append(f"after its files were corrupted, {report}")
        elif host.disk.full and "no space left on device" in report:
            self._notes.append(f"while its disk was full, {report}")
        elif not host.is_retiring:
            self.history.add(Failed(self.history.now, "server", (report,)))
        self.history.mark(Mark.KILLED, host.name, detail="exited")
        host.kill()

    # -- ``Cluster``

    @property
    def consumers(self) -> tuple[str, ...]:
        """The names of the consumers that have at least one worker."""
        return self.workload.consumers

    def start(self) -> None:
        """Start the servers that are not running yet, the monitoring and the clients."""
        for host in self._fleet.remaining_hosts:
            self._note_file_changes(host)
            host.start()
        self._fleet.on_election = self.monitor.sample_soon
        self._fleet.supervise(self._record_exit)
        self.monitor.start_sampling()
        self.workload.start(self._fleet.forming_ns)

    def finish(self) -> None:
        """Stop publishers from sending new messages. Workers keep running."""
        self.workload.stop_publishers()

    def undone(self) -> list[str]:
        """Describe the create and update requests that never succeeded.

        A server may give up JetStream if its files are damaged. A stream that needs it then only gets a note.
        """
        undone = self.workload.describe_unfinished_setup()
        if undone and _NO_PEERS in undone[0] and any(host.files.is_damaged for host in self._fleet.all.values()):
            self._notes.append(f"after files were corrupted, {undone[0]}")
            return []
        return undone

    def unseed(self) -> int:
        """Return 0, because real servers do not show their random numbers."""
        return 0

    def observe(self) -> None:
        """End the run, and record every replica. Reading them takes time, in which nothing else is recorded."""
        self._is_over = self.monitor.is_stopped = True
        for line in self._lines:
            line.close_without_callback()
        end, streams, records = self.history.now, self.workload.streams, self.history.records
        self.history.records = []
        for report in self._fleet.end_run():
            self.history.add(Failed(end, "server", (report,)))
        final_state = FinalState(self._fleet, end)
        final = final_state.collect_records(added.stream for added in streams)
        self._notes += final_state.notes
        crashes = [msgspec.structs.replace(each, at=end) for each in self.history.of(Failed) if each.what == "server"]
        copies = _list_copies(end, streams) if final else []
        self.history.records = [*map(self._add_file_changes, records), *copies, *final, *crashes]

    def _add_file_changes(self, record: Record) -> Record:
        if isinstance(record, Marked) and record.mark is Mark.STRUCK:
            return msgspec.structs.replace(record, files=tuple(self._file_changes.pop((record.at, record.server), ())))
        return record

    # -- for clients and applications

    def dial(self, caller: Caller, server: str) -> Line:
        """Open a connection from a client to one of the servers at the given address."""
        return self.connect(caller, caller.name, server)

    def connect(self, caller: Caller, endpoint: str, address: str) -> Line:
        """Open a connection for ``caller`` from the network endpoint ``endpoint``."""
        server, *others = self._backends[address]
        self._backends[address] = [*others, server]
        self._lines.append(line := self._fleet.connect(caller, endpoint, server))
        if self._is_over:
            line.close_without_callback()
        return line

    def target_stream(self, stream: str) -> None:
        """Make "the leader" in later faults refer to the leader of ``stream``."""
        self.workload.stream = stream

    def admit_program(self, client: str) -> None:
        """Accept the plan's ``Program`` action of ``client``, because the scenario has its code."""
        self.workload.programs.add(client)

    def list_running_brokers(self) -> list[Broker]:
        """Return no brokers, because the state of a real server is known only from its answers."""
        return []

    # -- ``Deployment``

    @property
    def hosts(self) -> Sequence[Machine]:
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
        """Change a server's settings. It reloads those of the account, and reads the others at its next start."""
        self._fleet.configuration.change(server, settings)
        if isinstance(settings, AccountSettings) and self._fleet.configuration.account != GLOBAL:
            self._fleet.all[server].reload()

    def reinstall(self, server: str, release: str) -> None:
        """Make a stopped server run another release from its next start."""
        self._fleet.reinstall(server, release)

    # -- ``Operated``

    def add_server(self, instead_of: str) -> Machine:
        """Add a server, which clients reach through the address of ``instead_of`` or another address that they know."""
        host, gone = self._fleet.add_stopped_server(), self._fleet.gone
        if instead_of and instead_of not in gone:
            self._evacuating.add((instead_of, self._fleet.all[instead_of].generation))
        elif instead_of:
            self._fleet.reuse_address(instead_of)
        shared = [backends for backends in self._backends.values() if instead_of in backends]
        of_hub = [self._backends[each] for each in self._fleet.setup.server_names]
        backends = shared[0] if shared else min(of_hub, key=len)
        backends[:] = [host.name, *(each for each in backends if each not in gone)]
        self._note_file_changes(host)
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
        request = request.replace(f".{GLOBAL}.", f".{self._fleet.configuration.account}.")
        peer = str(body.get("peer")) if request == "SERVER.REMOVE" else ""
        if peer in self._unknown_by_name:
            body = body | {"peer_id": peer_id(peer)}

        def note(reply: Reply) -> None:
            if peer and reply.error == table.CLUSTER_SERVER_NOT_MEMBER.text:
                self._unknown_by_name.add(peer)
            if self._refusals.get(request) != "":
                self._refusals[request] = "" if reply.outcome is Outcome.OK else reply.error
            heard(reply)

        self._console.request_once(request, body, note)

    def probe_readiness(self, server: str, heard: Callable[[bool], None]) -> None:
        """Tell ``heard`` whether a running server's ``/healthz`` succeeds."""
        request_health(self._fleet, self._fleet.all[server], heard)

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

    def __init__(self, hub: RealCluster, host: Machine) -> None:
        self.hosts: Sequence[Machine] = [host]
        self._hub = hub

    def observe(self) -> None:
        """Do nothing, because the hub also reads its leaf nodes."""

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


def _list_copies(end: Nanos, streams: Iterable[AddStream]) -> list[Record]:
    copying = (each for each in streams if each.mirror or each.sources)
    return [Copies(end, each.stream, each.mirror or each.sources[0], bool(each.mirror)) for each in copying]


def _allow_direct_gets(actions: tuple[Action, ...]) -> tuple[Action, ...]:
    """Return the actions with ``allow_direct`` enabled on new streams, so that each replica can be read at the end.

    The origin of a mirror gets the setting only at the end, because the mirror would otherwise answer in its place.
    """
    origins = {action.mirror for action in actions if isinstance(action, AddStream)}
    return tuple(
        msgspec.structs.replace(action, config={"allow_direct": True} | action.config)
        if isinstance(action, AddStream | Send) and action.stream not in origins
        else action
        for action in actions
    )
