"""A hub cluster, a leaf cluster and standalone leaf nodes, whose clients subscribe and publish at random."""

from functools import partial
from typing import Final, final

from refjs.core.broker.leafnodes.loop_detection import ERROR_TEXT
from refjs.core.types.units import MILLISECOND, SECOND, Nanos
from refjs.core.wire import client as wire
from refjs.core.wire.client import ClientParser, MsgReceived, PingReceived
from sim.checkers.verdict import Finding, format_violation
from sim.deployments.leafnodes.deliveries import DeliveryChecker, Published, Subscriber
from sim.deployments.leafnodes.hosts import SiteHosts
from sim.deployments.leafnodes.servers import SiteServer
from sim.deployments.routes import RoutePort
from sim.histories.history import History
from sim.histories.records import Quieted
from sim.histories.scenario_checks import CrossingsChecked
from sim.plans.actions import Action
from sim.plans.plan import BadPlanError
from sim.world.network import MILLION, Network
from sim.world.server import ProcessState
from sim.world.setup import Setup
from sim.world.world import World

CLUSTER_SIZE: Final = 3
RECOVERY_NS: Final[Nanos] = 10 * SECOND
"""The time after the last fault in which stale connections must be replaced and all interest must be known."""
_SUBJECTS: Final = ("work.a", "work.b", "work.c")
_QUEUES: Final = ("", "", "q")
_PAUSE_MAX: Final[Nanos] = 60 * MILLISECOND
_CHANGE_ONE_IN: Final = 4
_SUBSCRIPTIONS_MAX: Final = 3
_FINDINGS_MAX: Final = 20


@final
class _Client:
    """The client that is attached to one server. It loses its subscriptions when the server stops."""

    def __init__(self, world: World, server: SiteServer, checker: DeliveryChecker) -> None:
        self.server = server
        self.subscribed: dict[int, Subscriber] = {}
        self._world = world
        self._checker = checker
        self._all: list[Subscriber] = []
        self._parser = ClientParser()
        server.on_start, server.on_client_data = self._connect, self._check_deliveries_and_answer_pings

    def _connect(self) -> None:
        self.subscribed, self._parser = {}, ClientParser()
        self.server.receive_client_data(wire.connect(b'{"verbose":false,"echo":true}'))

    def _check_deliveries_and_answer_pings(self, data: bytes) -> None:
        for event in self._parser.feed(data):
            if isinstance(event, MsgReceived):
                self._checker.check_delivery(
                    int(event.payload), self._all[int(event.sid)], self.server.leaves.hub_connections
                )
            elif isinstance(event, PingReceived):
                self._world.after(0, partial(self.server.receive_client_data, wire.PONG))

    def subscribe(self, subject: str, queue: str) -> None:
        sid = len(self._all)
        self._all.append(Subscriber(self.server.name, self.server.cluster, sid, subject, queue))
        self.subscribed[sid] = self._all[sid]
        self.server.receive_client_data(wire.sub(subject.encode(), b"%d" % sid, queue.encode()))

    def unsubscribe(self, sid: int) -> None:
        del self.subscribed[sid]
        self.server.receive_client_data(wire.unsub(b"%d" % sid))

    def publish(self, subject: str) -> Published:
        message = self._checker.register_publish(self.server.name, self.server.cluster, subject)
        self.server.receive_client_data(wire.pub(subject.encode(), b"%d" % message.number))
        return message


@final
class LeafDeployment(SiteHosts):
    """The first three servers are the hub, the next three are a leaf cluster, and the others are standalone leaves."""

    def __init__(
        self, world: World, network: Network, history: History, setup: Setup, actions: tuple[Action, ...]
    ) -> None:
        if actions:
            raise BadPlanError("this scenario has its own clients; remove the clients from the plan")
        self.checker = DeliveryChecker(lambda: world.now)
        self._world = world
        self._history = history
        self._rng = world.stream("clients")
        self._servers: dict[str, SiteServer] = {}
        ports: dict[str, RoutePort] = {}
        for index, name in enumerate(setup.server_names):
            cluster = ("hub", "leaf", name)[min(index // CLUSTER_SIZE, 2)]
            self._servers[name] = SiteServer(world, network, name, cluster, ports)
        servers = list(self._servers.values())
        super().__init__(servers)
        for server in servers:
            server.peers = [each for each in servers if each.cluster == server.cluster and each is not server]
            server.leaves.hubs = [] if server.cluster == "hub" else [hub.leaves for hub in servers[:CLUSTER_SIZE]]
        self._clients = [_Client(world, server, self.checker) for server in servers]
        self._is_finished = False
        self._has_recovered = False

    # -- the run (``sim.scenarios.scenario.Cluster``) -------------------------------------------------------------

    def start(self) -> None:
        """Start the servers and the clients."""
        for server in self._servers.values():
            server.host.start()
        self._run_random_action()

    def _run_random_action(self) -> None:
        if self._is_finished:
            return
        rng = self._rng
        client, subject = self._clients[rng.below(len(self._clients))], _SUBJECTS[rng.below(len(_SUBJECTS))]
        if client.server.host.life is not ProcessState.RUNNING:
            pass
        elif rng.below(_CHANGE_ONE_IN):
            client.publish(subject)
        elif rng.below(_SUBSCRIPTIONS_MAX) < len(client.subscribed):
            client.unsubscribe(list(client.subscribed)[rng.below(len(client.subscribed))])
        else:
            client.subscribe(subject, _QUEUES[rng.below(len(_QUEUES))])
        self._world.after(1 + rng.below(_PAUSE_MAX), self._run_random_action)

    def finish(self) -> None:
        """Stop the random actions. If the servers have had time to recover, require complete delivery."""
        self._is_finished = True
        quieted = next(self._history.of(Quieted), None)
        if quieted is not None and self._world.now - quieted.at >= RECOVERY_NS:
            self._world.after(SECOND, self._publish_probes)

    def _publish_probes(self) -> None:
        probes = [client.publish(subject) for client in self._clients for subject in _SUBJECTS]
        self._world.after(SECOND, partial(self._check_probes_and_unsubscribe, probes))

    def _check_probes_and_unsubscribe(self, probes: list[Published]) -> None:
        self.checker.require_delivery(probes, [each for client in self._clients for each in client.subscribed.values()])
        for client in self._clients:
            for sid in list(client.subscribed):
                client.unsubscribe(sid)
        self._has_recovered = True

    def observe(self) -> None:
        """Record the violations, including false loop errors and interest that has outlived its subscribers."""
        findings: list[Finding] = []
        now = self._world.now
        for name, server in self._servers.items():
            if any(ERROR_TEXT in line for line in server.log):
                expected, actual = "no loop because the servers form a tree", f"{name} had reported a loop"
                findings.append(
                    format_violation(now, f"leaf node connection of {name}", expected=expected, actual=actual)
                )
            if self._has_recovered and server.node is not None:
                account = server.node.broker.accounts.default
                left = [subject for subject in _SUBJECTS if account.has_interest(subject.encode())]
                expected, actual = "no interest without a subscriber", f"{name} still had interest"
                findings += [
                    format_violation(now, f"unsubscribe from {each}", expected=expected, actual=actual) for each in left
                ]
        findings += self.checker.violations[:_FINDINGS_MAX]
        self._history.add(CrossingsChecked(self._world.now, self.checker.crossings, tuple(findings)))

    def unseed(self) -> int:
        """Return a checksum of the servers' random numbers and of the deliveries."""
        return (self.checker.crossings + sum(each.rng.below(MILLION) for each in self._servers.values())) % MILLION
