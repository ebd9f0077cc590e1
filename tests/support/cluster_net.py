"""A cluster of production nodes on a network that the test controls, in virtual time and without sockets or SimPy.

Raft's messages travel as packets that a test may drop, duplicate and delay. Other messages between brokers travel in
order, unless a test drops them on purpose. Clients attach directly to their server and speak the real protocol.
"""

import json
from collections.abc import Callable
from dataclasses import replace
from typing import Any, Final
from urllib.parse import parse_qsl

from refjs.conform.clusters.virtual import EPOCH, LATENCY, SYNC, VirtualCluster
from refjs.core.account.config import SecurityConfig
from refjs.core.account.external_services import ExternalServices
from refjs.core.cluster.groups.logs import META
from refjs.core.cluster.node import Node
from refjs.core.cluster.options import ClusterOptions
from refjs.core.cluster.routes.events import NodeEffect, PeerFound, PeerReceived
from refjs.core.cluster.routes.messages import GroupMessage, PeerMessage
from refjs.core.engine.events import (
    ConnectionClosed,
    Received,
)
from refjs.core.engine.options import BrokerOptions
from refjs.core.engine.server_quota import JetStreamBounds
from refjs.core.engine.turn import TurnLimits
from refjs.core.raft.config import RaftRules
from refjs.core.raft.state import Role
from refjs.core.storage.cipher import Keyring, NoKeys
from refjs.core.storage.disk import Disk
from refjs.core.stream.store import MessageStore
from refjs.core.types.internal_sizes import DEFAULT_SIZES, Sizes
from refjs.core.types.log_line import LogLine
from refjs.core.types.rng import Rng
from refjs.core.types.units import SECOND, ConnId, Nanos, ServerId
from refjs.core.wire import client as wire
from refjs.core.wire import headers
from refjs.core.wire.client import ClientParser, MsgReceived, PingReceived
from refjs.core.wire.parser import Parser
from refjs.server.machine.crypto import LibraryCrypto

__all__ = ["EPOCH", "LATENCY", "NO_RESPONDERS", "SYNC", "Client", "ClusterNet", "Loses", "cluster", "stocked_cluster"]

NO_RESPONDERS: Final = b"NATS/1.0 503\r\n\r\n"
MILLION: Final = 1_000_000

Loses = Callable[[str, str, PeerMessage], bool]
"""Decides whether a message from one server to another is dropped."""


class Client:
    """One connection to one server. ``messages`` holds the received messages that are not responses to its requests."""

    def __init__(self, net: ClusterNet, server: str, conn: ConnId) -> None:
        self.server = server
        self.conn = conn
        self.closed = False
        self.messages: list[MsgReceived] = []
        self._net = net
        self._parser = Parser()
        self._answers = ClientParser()
        self._inbox = b"_INBOX.%b%d" % (server.encode(), conn)
        self._sid = 1
        self._asked = 0
        self._answered: dict[bytes, MsgReceived] = {}

    def open(self, user: str = "") -> None:
        options = '"verbose":false,"headers":true,"no_responders":true,"echo":true'
        self.send(wire.connect(f'{{{options},"user":"{user}","pass":"{user}"}}'.encode()))
        self.send(wire.sub(self._inbox + b".*", b"1"))

    def send(self, data: bytes) -> None:
        operations = self._parser.feed(data)
        if operations and not self.closed:
            self._net.step(self.server, Received(self.conn, operations))

    def receive(self, data: bytes) -> None:
        for event in self._answers.feed(data):
            if isinstance(event, PingReceived):
                self.send(wire.PONG)
            elif isinstance(event, MsgReceived):
                if event.subject.startswith(self._inbox):
                    self._answered.setdefault(event.subject, event)
                else:
                    self.messages.append(event)

    def close(self) -> None:
        self.closed = True

    def leave(self) -> None:
        """Close the connection from this end."""
        self.close()
        del self._net.clients[self.server, self.conn]
        self._net.step(self.server, ConnectionClosed(self.conn))

    def sub(self, subject: str, queue: str = "") -> bytes:
        """Subscribe and return the subscription's number."""
        self._sid += 1
        sid = b"%d" % self._sid
        self.send(wire.sub(subject.encode(), sid, queue.encode()))
        return sid

    def unsub(self, sid: bytes, after: int = 0) -> None:
        self.send(wire.unsub(sid, after))

    def pub(self, subject: str, payload: bytes = b"", reply: str = "") -> None:
        self.send(wire.pub(subject.encode(), payload, reply.encode()))

    def take(self) -> list[bytes]:
        """Return and clear the payloads that have arrived."""
        taken, self.messages = [message.payload for message in self.messages], []
        return taken

    # -- requests -------------------------------------------------------------------------------------------------

    def ask(self, subject: str, payload: bytes = b"", block: bytes = b"") -> bytes:
        """Send a request, and return the inbox under which ``answer`` finds the response."""
        self._asked += 1
        inbox = b"%b.%d" % (self._inbox, self._asked)
        if block:
            self.send(wire.hpub(subject.encode(), block, payload, inbox))
        else:
            self.send(wire.pub(subject.encode(), payload, inbox))
        return inbox

    def answer(self, inbox: bytes) -> MsgReceived | None:
        return self._answered.get(inbox)

    def request(
        self, subject: str, payload: bytes = b"", block: bytes = b"", timeout: Nanos = 5 * SECOND
    ) -> MsgReceived | None:
        """Send a request, and advance the clock until the response arrives or ``timeout`` expires."""
        inbox = self.ask(subject, payload, block)
        self._net.run_until(lambda: inbox in self._answered, timeout)
        return self._answered.get(inbox)

    def api(self, endpoint: str, body: object = None, timeout: Nanos = 5 * SECOND) -> Any:  # noqa: ANN401 - JSON
        """Send a request to ``$JS.API.<endpoint>``, and return the response, or None if there was none."""
        payload = b"" if body is None else json.dumps(body).encode()
        answer = self.request(f"$JS.API.{endpoint}", payload, timeout=timeout)
        return None if answer is None else json.loads(answer.payload)

    def store(self, subject: str, payload: bytes = b"", msg_id: str = "", timeout: Nanos = 5 * SECOND) -> Any:  # noqa: ANN401 - JSON
        """Publish to a stream, and return the pub ack, or None if there was none."""
        block = headers.build(b"", [(b"Nats-Msg-Id", msg_id.encode())]) if msg_id else b""
        answer = self.request(subject, payload, block, timeout)
        return None if answer is None or not answer.payload else json.loads(answer.payload)


class ClusterNet(VirtualCluster):
    """Servers ``n1``, ``n2``, ...; ``loss_ppm``, ``twice_ppm`` and ``jitter`` may be changed at any time."""

    def __init__(  # noqa: PLR0913 - what a test may choose
        self,
        size: int = 3,
        *,
        seed: int = 1,
        compact_entries: int = 10_000,
        retain_entries: int = 256,
        rules: RaftRules | None = None,
        security: SecurityConfig | None = None,
        haste: int = 1,
        tags: dict[str, list[str]] | None = None,
        keys: Keyring | None = None,
        joins: bool = False,
        turn: TurnLimits | None = None,
        sizes: Sizes = DEFAULT_SIZES,
        outside: Callable[[str], ExternalServices] | None = None,
        broker_options: dict[str, Any] | None = None,
    ) -> None:
        """Start ``size`` servers, with their election timeouts and heartbeat interval divided by ``haste``.

        With ``joins``, a server waits until it learns the cluster's initial members or is added to the cluster.
        """
        self._outside = outside
        """Returns the JWT store and the keys of a starting server. With it, servers also verify signatures."""
        self._joins = joins
        self._broker_options = broker_options or {}
        self._newcomers: list[str] = []
        self._turn = turn or TurnLimits()
        self._sizes = sizes
        self._haste = haste
        """Whether the next server to start writes a memory stream with one replica to its disk, as 0.4.0 did."""
        self.keys = keys or NoKeys()
        """The keys with which the next server to start encrypts its files."""
        self._tags = tags or {}
        self.security = security or SecurityConfig()
        """The security configuration of the next server to start."""
        self.bounds: dict[str, JetStreamBounds] = {}
        """The JetStream limits of each server, which take effect when the server next starts."""
        self.names = [f"n{number + 1}" for number in range(size)]
        super().__init__(self.names, self._create_node)
        self.loss_ppm = 0
        self.twice_ppm = 0
        self.jitter: Nanos = 0
        self.latency = LATENCY
        """The time that a message takes from one server to another, without the jitter."""
        self.loses: Loses = lambda _source, _target, _message: False
        self.cut: set[tuple[str, str]] = set()
        self.failing: dict[str, Disk] = {}
        """The disks that starting servers use instead of their own."""
        self.sent: list[tuple[str, str, PeerMessage]] = []
        self.expects_contradictions = False
        """Whether a leader may contradict a committed entry. The servers survive that, so it could hide a bug."""
        self._rng = Rng(seed)
        self._rules = rules or RaftRules()
        self._compact_entries = compact_entries
        self._retain_entries = retain_entries
        self._arrival: dict[tuple[str, str], Nanos] = {}
        for name in self.names:
            self.start(name)

    # -- servers --------------------------------------------------------------------------------------------------

    def _create_node(self, name: str) -> Node:
        me = ServerId(name)
        options = BrokerOptions(
            server_name=name,
            server_id=name,
            cluster_name="test",
            security=self.security,
            turn=self._turn,
            sizes=self._sizes,
            bounds=self.bounds.get(name, JetStreamBounds()),
        )
        options = replace(options, **self._broker_options)
        cluster = ClusterOptions(
            me,
            [ServerId(each) for each in self.names if each not in self._newcomers],
            tags=self._tags.get(name, []),
            joins=self._joins or name in self._newcomers,
            rules=self._rules,
            election_min=4 * SECOND // self._haste,
            election_max=9 * SECOND // self._haste,
            heartbeat=SECOND // self._haste,
            compact_entries=self._compact_entries,
            retain_entries=self._retain_entries,
        )
        disk = self.failing.get(name, self.disks[name])
        crypto, outside = (None, None) if self._outside is None else (LibraryCrypto(), self._outside(name))
        seed = self._rng.next64()
        return Node(
            options, cluster, disk=disk, now=self.now, seed=seed, keys=self.keys, crypto=crypto, outside=outside
        )

    def start(self, name: str) -> Node:
        node = super().start(name)
        for other in list(self.nodes):
            if other != name and {name, other} & {*self._newcomers}:
                self.step(other, PeerFound(ServerId(name)))
                self.step(name, PeerFound(ServerId(other)))
        return node

    def _perform_effect(self, name: str, effect: NodeEffect) -> None:
        if isinstance(effect, LogLine) and "contradicts the committed entry" in effect.text:
            assert self.expects_contradictions, f"committed entries must never be truncated: {effect.text}"
        super()._perform_effect(name, effect)

    def join(self) -> str:
        """Start a server under the next free name, and return the name. The server waits to be added to the cluster."""
        name = f"n{len(self.names) + 1}"
        self.names.append(name)
        self._newcomers.append(name)
        self.wipe_disk(name)
        self.start(name)
        return name

    def set_clock_back(self, by: Nanos) -> None:
        """Set the clock back while all servers are down. New messages do not queue behind those of the later time."""
        self.now -= by
        self._arrival.clear()

    def restart(self, name: str) -> Node:
        self.kill(name)
        return self.start(name)

    def reconnect(self, name: str) -> None:
        """Restart a server, closing and reopening its routes so that its peers notice at once, as with sockets."""
        self.stop(name)
        self.start_server_with_routes(name)

    def deliver(self, name: str, message: PeerMessage) -> None:
        """Deliver a message to a server as if a peer had sent it."""
        self.step(name, PeerReceived(message))

    # -- network --------------------------------------------------------------------------------------------------

    def isolate(self, name: str) -> None:
        """Cut ``name`` off from the other servers."""
        self.cut |= {pair for other in self.names for pair in ((name, other), (other, name)) if other != name}

    def heal(self) -> None:
        self.cut.clear()

    def _send_to_peer(self, source: str, target: str, message: PeerMessage) -> None:
        self.sent.append((source, target, message))
        if (source, target) in self.cut or self.loses(source, target, message):
            return
        if not isinstance(message, GroupMessage):
            arrival = max(self.now + self.latency, self._arrival.get((source, target), 0))
            self._arrival[source, target] = arrival
            self._call_later(arrival - self.now, self._make_event_delivery_task(target, PeerReceived(message)))
        elif self._rng.below(MILLION) >= self.loss_ppm:
            for _ in range(2 if self._rng.below(MILLION) < self.twice_ppm else 1):
                self._call_later(
                    self.latency + self._rng.below(self.jitter + 1),
                    self._make_event_delivery_task(target, PeerReceived(message)),
                )

    # -- clients --------------------------------------------------------------------------------------------------

    def connect(self, server: str, user: str = "") -> Client:
        """Connect a client as ``user``, whose password is the same name, and wait for its interest to propagate."""
        client = self.clients[server, self.open_client_connection(server, lambda conn: Client(self, server, conn))]
        assert isinstance(client, Client)
        client.open(user)
        self.run(2 * LATENCY)
        return client

    # -- inspection -----------------------------------------------------------------------------------------------

    def followers(self, part: str = META) -> list[str]:
        """Return the running members that are not the leader, sorted."""
        return sorted(name for name, group in self.find_raft_groups(part).items() if group.raft.role is not Role.LEADER)

    def elect(self, part: str = META, timeout: Nanos = 40 * SECOND) -> str:
        """Let time pass until the group has a leader, and return it."""
        assert self.run_until(lambda: self.leader(part) != "", timeout), f"{part} has no leader"
        return self.leader(part)

    def crown(self, name: str, part: str = META) -> None:
        """Make a member of the group its leader."""
        for _ in range(5):
            if self.elect(part) == name:
                return
            self.transfer_leadership(part, name)
        raise AssertionError(f"{name} does not come to lead {part}")

    def strand(self, part: str, *, with_leader: bool) -> str:
        """Kill all members of a group except the leader or one follower, and return the remaining member."""
        leader = self.leader(part)
        left = leader if with_leader else self.followers(part)[0]
        for name in self.names:
            if name != left:
                self.kill(name)
        return left

    def digests(self, stream: str) -> list[bytes]:
        """Return the stream's digests on all running servers that have it."""
        return [digests[stream] for node in self.nodes.values() if stream in (digests := node.stream_replica_digests())]

    def health(self, name: str, query: str = "") -> tuple[int, str]:
        """Return the status code and the error text of a server's ``/healthz``. ``query`` is a URL query string."""
        page = self.nodes[name].page("healthz", dict(parse_qsl(query)), self.now)
        assert page is not None
        return page.status, json.loads(page.text).get("error", "")

    def stored(self, name: str, stream: str, account: str = "$G") -> MessageStore | None:
        """Return the messages of a server's replica of a stream, or None if it has none."""
        jetstream = self.nodes[name].broker.jetstream
        assert jetstream is not None
        host = jetstream.streams[account].hosts.get(stream)
        return None if host is None else host.replica.stream.store


def cluster(**options: Any) -> ClusterNet:  # noqa: ANN401 - those of ClusterNet
    """Return a cluster of three with a meta leader, whose servers know of each other's interest."""
    net = ClusterNet(**options)
    net.elect()
    net.run(2 * SECOND)
    return net


def stocked_cluster() -> ClusterNet:
    """Return a cluster whose stream S holds ten messages of the subject s."""
    net = cluster()
    client = net.connect("n1")
    client.api("STREAM.CREATE.S", {"name": "S", "subjects": ["s"], "num_replicas": 3})
    for number in range(10):
        client.store("s", b"%d" % (number + 1))
    return net
