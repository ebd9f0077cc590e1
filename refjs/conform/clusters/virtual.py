"""Runs a cluster of refjs cores in this process, without sockets and in virtual time."""

from collections.abc import Callable, Iterable
from heapq import heappop, heappush
from typing import Final, Protocol, assert_never

from refjs.core.cluster.groups.group import Group
from refjs.core.cluster.groups.logs import META
from refjs.core.cluster.node import Node
from refjs.core.cluster.routes.events import NodeEffect, NodeEvent, PeerFound, PeerLost, PeerReceived, SendPeer
from refjs.core.cluster.routes.messages import PeerMessage
from refjs.core.engine.events import (
    CheckPassword,
    CloseConnection,
    ConnectionClosed,
    ConnectionOpened,
    DeadlineReached,
    DiskSynced,
    ReadingChanged,
    Reload,
    Send,
    SyncDisk,
)
from refjs.core.storage.memory import MemoryDisk
from refjs.core.types.log_line import LogLine
from refjs.core.types.units import MICROSECOND, MILLISECOND, SECOND, ConnId, Nanos, ServerId

EPOCH: Final[Nanos] = 1_700_000_000 * SECOND
LATENCY: Final[Nanos] = 500 * MICROSECOND
SYNC: Final[Nanos] = MILLISECOND

_Task = Callable[[], None]


class End(Protocol):
    """The client's end of a connection."""

    def receive(self, data: bytes) -> None:
        """Take the bytes that the server has sent."""

    def close(self) -> None:
        """Note that the server has closed the connection."""


class VirtualCluster:
    """Servers whose routes deliver every message in order. ``new_node`` creates the core of a starting server."""

    def __init__(self, names: Iterable[str], new_node: Callable[[str], Node]) -> None:
        self.now: Nanos = EPOCH
        self.nodes: dict[str, Node] = {}
        """The running servers."""
        self.disks = {name: MemoryDisk() for name in names}
        self.clients: dict[tuple[str, ConnId], End] = {}
        self.lines: list[tuple[str, LogLine]] = []
        self.steps = 0
        self._new_node = new_node
        self._agenda: list[tuple[Nanos, int, _Task]] = []
        self._number = 0
        self._lives: dict[str, int] = {}

    # -- servers --------------------------------------------------------------------------------------------------

    def start(self, name: str) -> Node:
        """Start a server. The other servers notice it when they receive its first status."""
        node = self.nodes[name] = self._new_node(name)
        self.step(name, DeadlineReached())
        return node

    def kill(self, name: str) -> None:
        """End a server's process without telling the other servers. Its disk stays."""
        del self.nodes[name]
        self._lives[name] = self._lives.get(name, 0) + 1
        for key in [key for key in self.clients if key[0] == name]:
            self.clients.pop(key).close()

    def stop(self, name: str) -> None:
        """Kill a server, and tell the other servers that its routes have closed."""
        self.kill(name)
        for other in list(self.nodes):
            self.step(other, PeerLost(ServerId(name)))

    def start_server_with_routes(self, name: str) -> None:
        """Start a stopped server and connect its routes."""
        others = list(self.nodes)
        self.start(name)
        for other in others:
            self.step(other, PeerFound(ServerId(name)))
            self.step(name, PeerFound(ServerId(other)))

    def freeze(self, name: str, duration: Nanos) -> None:
        """Let time pass while a server does nothing. It loses the messages that arrive meanwhile."""
        node = self.nodes.pop(name)
        self.run(duration)
        self.nodes[name] = node

    def wipe_disk(self, name: str) -> None:
        """Give an empty disk to a server that is down."""
        assert name not in self.nodes
        self.disks[name] = MemoryDisk()

    def open_client_connection(self, server: str, new_end: Callable[[ConnId], End]) -> ConnId:
        """Open a client connection to a server."""
        self._number += 1
        conn = ConnId(self._number)
        self.clients[server, conn] = new_end(conn)
        self.step(server, ConnectionOpened(conn, "10.0.0.1", 40_000))
        return conn

    def step(self, name: str, event: NodeEvent) -> None:
        """Give an event to a server, and carry out the effects."""
        self.steps += 1
        for effect in self.nodes[name].step(event, self.now):
            self._perform_effect(name, effect)

    def _perform_effect(self, name: str, effect: NodeEffect) -> None:
        match effect:
            case SendPeer():
                self._send_to_peer(name, effect.peer, effect.message)
            case Reload() | ReadingChanged():
                pass  # There is no configuration file to read again, and no socket to pause.
            case CheckPassword():
                raise AssertionError("passwords are checked within the turn")
            case SyncDisk():
                self._call_later(SYNC, self._make_event_delivery_task(name, DiskSynced(effect.ticket)))
            case Send():
                client = self.clients.get((name, effect.conn))
                if client is not None:
                    client.receive(effect.data)
            case CloseConnection():
                client = self.clients.pop((name, effect.conn), None)
                if client is not None:
                    client.close()
                    self.step(name, ConnectionClosed(effect.conn))
            case LogLine():
                self.lines.append((name, effect))
            case _:
                assert_never(effect)

    def _send_to_peer(self, source: str, target: str, message: PeerMessage) -> None:
        assert source != target, "a server has no route to itself"
        self._call_later(LATENCY, self._make_event_delivery_task(target, PeerReceived(message)))

    def _make_event_delivery_task(self, name: str, event: NodeEvent) -> _Task:
        """Return a task that gives ``event`` to a server. After a restart, the server gets only routed messages."""
        life = self._lives.get(name, 0)

        def deliver() -> None:
            if name in self.nodes and (life == self._lives.get(name, 0) or isinstance(event, PeerReceived)):
                self.step(name, event)

        return deliver

    # -- time -----------------------------------------------------------------------------------------------------

    def _call_later(self, delay: Nanos, task: _Task) -> None:
        self._number += 1
        heappush(self._agenda, (self.now + delay, self._number, task))

    def run(self, duration: Nanos) -> None:
        """Let time pass."""
        self.run_until(lambda: False, duration)

    def run_until(self, done: Callable[[], bool], timeout: Nanos = 60 * SECOND) -> bool:
        """Let time pass until ``done`` returns true. Return whether that happened within ``timeout``."""
        end = self.now + timeout
        while not done():
            due, name = min(((node.next_deadline(), name) for name, node in self.nodes.items()), default=(end + 1, ""))
            arrival = self._agenda[0][0] if self._agenda else end + 1
            if min(due, arrival) > end:
                self.now = end
                return done()
            self.now = max(self.now, min(due, arrival))
            if arrival <= due:
                heappop(self._agenda)[2]()
            else:
                self.step(name, DeadlineReached())
        return True

    # -- groups ---------------------------------------------------------------------------------------------------

    def find_raft_groups(self, part: str) -> dict[str, Group]:
        """Return each running server's Raft group whose name contains ``part``."""
        return {name: group for name, node in self.nodes.items() for group in node.groups() if part in group.name}

    def leader(self, part: str = META) -> str:
        """Return the server that can propose entries in a group, or an empty string."""
        leads = [(group.raft.term, name) for name, group in self.find_raft_groups(part).items() if group.raft.leads()]
        return max(leads, default=(0, ""))[1]

    def transfer_leadership(self, part: str, successor: str) -> None:
        """Ask a group's leader, if there is one, to transfer leadership, and wait for two seconds."""
        leader = self.leader(part)
        if leader and leader != successor:
            group = self.find_raft_groups(part)[leader]
            group.raft.transfer_leadership(ServerId(successor), self.now)
            group.schedule_processing()
            self.run(2 * SECOND)

    def check(self) -> None:
        """Assert the invariants of every running server."""
        for node in self.nodes.values():
            node.check_invariants()
