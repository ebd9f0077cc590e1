"""A hub with a replicated stream, and a leaf node with a stream of its own, all with small limits."""

import json
from collections.abc import Callable, Generator
from dataclasses import replace
from typing import Any, Final, final

from simpy import Event

from refjs.core.engine.options import BrokerOptions, FlowLimits
from refjs.core.types.units import MILLISECOND, SECOND, Nanos
from sim.checkers.verdict import Finding, format_violation
from sim.deployments.flow.client import FlowClient
from sim.deployments.leafnodes.servers import SiteServer
from sim.deployments.routes import RoutePort
from sim.world.choices import pick_one
from sim.world.network import Network

type Steps[T] = Generator[Event, None, T]

MAX_PAYLOAD: Final = 8 << 10
_HUB_SIZE: Final = 3
_CLOSED: Final = "Leafnode connection closed"
_POLL_INTERVAL: Final[Nanos] = 5 * MILLISECOND
_SETUP_TIMEOUT: Final[Nanos] = 30 * SECOND


class BrokenRuleError(Exception):
    """A server has broken a rule of flow control."""

    def __init__(self, finding: Finding) -> None:
        super().__init__(finding)
        self.finding = finding


@final
class FlowSite:
    """Three servers are the hub, and the next is its leaf node. The clients run on the machine of the last server."""

    def __init__(self, network: Network, names: tuple[str, ...]) -> None:
        self.world, self.network = network.world, network
        self.rng = rng = self.world.stream("flow")
        network.socket_bytes = pick_one(rng, (2 << 10, 8 << 10, 32 << 10))
        self.backlog_bytes = pick_one(rng, (4 << 10, 16 << 10))
        self.held_bytes = pick_one(rng, (128 << 10, 256 << 10))
        self.checks = 0
        ports: dict[str, RoutePort] = {}
        self.servers = [
            SiteServer(self.world, network, name, "hub" if index < _HUB_SIZE else name, ports)
            for index, name in enumerate(names)
        ]
        self.hub, self.leaf = self.servers[:_HUB_SIZE], self.servers[_HUB_SIZE]
        for server in self.hub:
            server.peers = [each for each in self.hub if each is not server]
        for server in self.servers[: _HUB_SIZE + 1]:
            server.adjust_options = self._shrink_limits
        self.leaf_hub = pick_one(rng, self.hub)
        """The server to which the leaf node is connected."""
        self.leaf.leaves.hubs = [self.leaf_hub.leaves]
        self.leader, self.followers = self.hub[0], self.hub[1:]
        """The servers that lead and follow the stream ``HUB``."""
        self._clients = 0
        self._opened: dict[str, int] = {}

    def _shrink_limits(self, options: BrokerOptions) -> None:
        options.jetstream, options.max_payload = True, MAX_PAYLOAD
        options.domain = "hub" if options.cluster_name == "hub" else "leaf"
        options.sizes = replace(options.sizes, backlog_bytes=self.backlog_bytes)
        options.turn = replace(options.turn, size=self.backlog_bytes)
        options.flow = FlowLimits(
            max_pending=self.held_bytes, held_bytes=self.held_bytes, held_during_login=self.held_bytes
        )

    def connect(self, server: SiteServer) -> FlowClient:
        """Return a new client of ``server``."""
        self._clients += 1
        return FlowClient(self.network, f"c{self._clients}", self.servers[-1].name, server)

    def create_streams(self) -> Steps[None]:
        """Create the streams ``HUB`` and ``LEAF``, which store the subjects below their names."""
        for name, server, replicas in (("HUB", self.leader, _HUB_SIZE), ("LEAF", self.leaf, 1)):
            config = {"name": name, "subjects": [f"{name}.>"], "num_replicas": replicas}
            config |= {"allow_direct": True, "allow_atomic": True}
            client, deadline, reply = self.connect(server), self.world.now + _SETUP_TIMEOUT, dict[str, Any]()
            while "config" not in reply:
                self.require(self.world.now < deadline, f"creation of {name}", "a stream", f"the reply was {reply}")
                (inbox,) = client.send_requests(f"$JS.API.STREAM.CREATE.{name}", [json.dumps(config).encode()])
                yield self.world.timeout(SECOND)
                reply = client.read_reply(inbox)
            if name == "HUB":
                self.leader = next(each for each in self.hub if each.name == reply["cluster"]["leader"])
        self.followers = [each for each in self.hub if each is not self.leader]
        yield self.world.timeout(SECOND)
        self._opened = self.count_links()

    def require(self, holds: bool, request: str, expected: str, actual: str) -> None:  # noqa: FBT001 - a condition
        """Count a check, and raise ``BrokenRuleError`` if it has failed."""
        self.checks += 1
        if not holds:
            raise BrokenRuleError(format_violation(self.world.now, request, expected=expected, actual=actual))

    def wait_until(self, condition: Callable[[], bool], timeout: Nanos) -> Steps[bool]:
        """Wait for ``condition``, and return whether it has become true in time."""
        deadline = self.world.now + timeout
        while not condition() and self.world.now < deadline:
            yield self.world.timeout(_POLL_INTERVAL)
        return condition()

    def request(
        self, client: FlowClient, subject: str, body: bytes, timeout: Nanos, headers: bytes = b""
    ) -> Steps[dict[str, Any]]:
        """Send a request that must be answered within ``timeout``, and return the JSON of the reply."""
        (inbox,) = client.send_requests(subject, [body], headers)
        is_answered = yield from self.wait_until(lambda: inbox in client.replies, timeout)
        expected = f"a reply within {timeout // MILLISECOND} ms"
        self.require(is_answered, f"request on {subject} to {client.server.name}", expected, "there was none")
        return client.read_reply(inbox)

    def publish(self, client: FlowClient, subject: str, body: bytes, timeout: Nanos) -> Steps[None]:
        """Publish a message that must be acknowledged within ``timeout``."""
        ack = yield from self.request(client, subject, body, timeout)
        self.require("error" not in ack and "seq" in ack, f"publish on {subject}", "an ack", f"the reply was {ack}")

    def count_links(self) -> dict[str, int]:
        """Return how many routes or hub connections each server has opened so far."""
        return {each.name: each.route_port.opened + each.leaves.hub_connections for each in self.servers}

    def require_open_links(self) -> None:
        """Require that every link is open, and that none has been replaced since the streams were created."""
        opened, closed = self.count_links(), [line for each in self.servers for line in each.log if _CLOSED in line]
        actual = f"the servers had opened {opened} instead of {self._opened}, and logged {closed}"
        self.require(opened == self._opened and not closed, "links", "each to stay open", actual)

    def require_bounded_buffers(self, limit: int) -> None:
        """Require that no write buffer has exceeded ``limit`` by more than one read and its replies can add."""
        for server in self.servers:
            size, slack = server.reports.largest, self.network.socket_bytes + 2 * (self.backlog_bytes + MAX_PAYLOAD)
            expected = f"at most {limit + slack} bytes"
            self.require(size <= limit + slack, f"write buffers of {server.name}", expected, f"one had held {size}")
