"""One broker among real sockets: feeds it what arrives, does what it asks, wakes it at its deadline.

Everything happens on one event loop, so a turn (one event into the broker, its effects out) is never interrupted.
What the broker can do wrong is a bug and ends the process; what a peer can do wrong ends that peer's connection.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, Final, Protocol, TypeVar, assert_never, final

from refjs.cluster.events import NodeEffect, NodeEvent, SendPeer, SyncsDone
from refjs.engine.events import (
    CheckPassword,
    CloseConnection,
    ConnectionClosed,
    DeadlineReached,
    DiskFailed,
    DiskSynced,
    Effect,
    Event,
    JetStreamSwitched,
    LeafReceived,
    PasswordChecked,
    Received,
    Reload,
    Reloaded,
    Send,
    Stopping,
    SyncDisk,
)
from refjs.server.client_connection import ClientConnection
from refjs.server.connection import SocketConnection
from refjs.server.log import protocol_trace
from refjs.server.log.logs import Log
from refjs.server.machine.clock import Clock
from refjs.server.machine.descriptors import room_for_connections
from refjs.server.machine.password_pool import PasswordPool
from refjs.server.machine.sync_thread import SyncThread
from refjs.server.options import Limits
from refjs.storage.cipher import Keyring
from refjs.storage.disk import DiskError
from refjs.types.log_line import LogLine
from refjs.types.units import SECOND, ConnId, Nanos
from refjs.wire.operations import Pong

if TYPE_CHECKING:
    from refjs.broker.monitoring.pages import Answer
    from refjs.cluster import node as cluster
    from refjs.server.machine.files import FileDisk

E = TypeVar("E")


class Machine(Protocol):
    """What this edge needs of ``refjs.broker.broker.Broker``, and of ``refjs.cluster.node.EventLoop``."""

    @property
    def max_payload(self) -> int:
        """The largest message a client may publish, in bytes."""

    def step(self, event: Event, now: Nanos) -> Sequence[NodeEffect]:
        """Take one event and return what is to be done."""

    def next_deadline(self) -> Nanos | None:
        """Return when ``DeadlineReached`` is due."""

    def page(self, name: str, query: Mapping[str, str], now: Nanos) -> Answer | None:
        """Return a monitoring page."""

    def label(self, conn: ConnId) -> str:
        """Return how log lines call a connection, empty for one that is not known."""


class Peers(Protocol):
    """The other servers of the cluster, as far as they can be reached."""

    def send_to_peers(self, effects: Sequence[NodeEffect]) -> Sequence[Effect]:
        """Write what a turn has for other servers, and return the rest."""


_OK: Final = 200
NO_FILE: Final = "can only reload config when a file is provided using -c or --config"
"""Why there is nothing to read again."""

_SHUTDOWN: Final = "Server Shutdown"


async def no_file() -> str:
    """Stand in for a reload where there is nothing to read."""
    return NO_FILE


@final
class EventLoop:
    """Drives one broker; ``on_failure`` is called, once, with the bug that ends it."""

    def __init__(
        self,
        broker: Machine,
        *,
        clock: Clock,
        log: Log,
        disk: FileDisk | None,
        on_failure: Callable[[Exception], None],
        limits: Limits | None = None,
    ) -> None:
        self.broker = broker
        self.limits = limits if limits is not None else Limits()
        self.clock = clock
        self.log = log
        self.stalled_clients = 0
        self.congested = False
        self.stalls = True
        self.reload: Callable[[], Awaitable[str]] = no_file
        """Reads the configuration again; returns why it was not taken, or an empty text."""
        self._reloads: set[asyncio.Task[None]] = set()
        self.met: Callable[[], object] = lambda: None
        """Called after the first connection was greeted."""
        self.left: Callable[[], None] = lambda: None
        """Called when the broker has let go of a connection."""
        self.tracer = protocol_trace.Tracer(log) if log.tracing else None
        self.passwords = PasswordPool()
        self._syncs = SyncThread()
        self._disk = disk
        self._on_failure = on_failure
        self._failed = False
        self._loop = asyncio.get_running_loop()
        self._tasks: dict[ConnId, SocketConnection] = {}
        self._leaving: deque[ConnectionClosed] = deque()
        self.takes_leafs = False
        """Whether leaf nodes may come by WebSocket as well: there is a listener for them."""
        self._room = room_for_connections()
        self._last_id = 0
        self.cluster: cluster.Node | None = None
        """The same as ``broker``, where it is one of several."""
        self.peers: Peers | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._armed_for: Nanos = 0
        self._is_syncing = False
        self._unsynced: list[int] = []
        """The tickets of syncs that wait until the one that runs is over."""

    @property
    def max_payload(self) -> int:
        """The largest message a client may publish, in bytes."""
        return self.broker.max_payload

    def reconfigure(self, limits: Limits, *, stalls: bool, tracer: protocol_trace.Tracer | None) -> None:
        """Hold every connection to ``limits``, and trace with ``tracer``, if at all."""
        before, self.limits = self.limits, limits
        self.stalls = stalls
        self.tracer = tracer
        if limits != before:
            for conversation in self._tasks.values():
                conversation.limit(limits)

    def pending(self, conn: ConnId) -> int:
        """Return how many bytes wait for a connection to take them."""
        conversation = self._tasks.get(conn)
        return 0 if conversation is None else conversation.pending()

    def look(self, name: str, query: Mapping[str, str]) -> Answer | None:
        """Return a monitoring page; where it is an error, the log may say so as well."""
        answer = self.broker.page(name, query, self.clock.now())
        if answer is not None and answer.status != _OK:
            self.turn(DeadlineReached())
        return answer

    def label(self, conn: ConnId) -> str:
        """Return how log lines call a connection that the broker knows."""
        return self.broker.label(conn)

    def accept(self) -> ClientConnection:
        """Return the protocol of a connection that is about to be made."""
        return ClientConnection(self)

    def has_room(self) -> bool:
        """Tell whether one more connection leaves the store the files that it needs."""
        return len(self._tasks) < self._room

    @property
    def bootstrapped(self) -> bool:
        """Whether this server is a member of a JetStream cluster, or was."""
        return self.cluster is not None and self.cluster.bootstrapped

    def hear(self, event: NodeEvent) -> None:
        """Give a server of a cluster one event, which may be about the others, and do what it asks."""
        assert self.cluster is not None, "only who has others hears of them"
        self._do(self.cluster.step, event)

    def turn(self, event: Event) -> None:
        """Give the broker one event and do what it asks."""
        self._do(self.broker.step, event)

    def _do(self, step: Callable[[E, Nanos], Sequence[NodeEffect]], event: E) -> None:
        if self._failed:
            return
        now = self.clock.now()
        self.congested = False
        try:
            effects = step(event, now)
            for effect in effects if self.peers is None else self.peers.send_to_peers(effects):
                if isinstance(effect, Send):  # as most are
                    conversation = self._tasks.get(effect.conn)
                    if conversation is not None:
                        conversation.send(effect.data)
                else:
                    self._perform(effect)
            self._arm(now)
        except Exception as error:  # noqa: BLE001 (a bug, of whatever kind, ends the process and not one connection)
            self.fail(error)

    def switch_jetstream(self, disk: FileDisk | None, keys: Keyring) -> None:
        """Let the broker serve what ``disk`` holds from now on; nothing where there is none."""
        if disk is not None:
            self._disk = disk
        self.turn(JetStreamSwitched(disk, keys))
        self._disk, self._unsynced = disk, []  # who closes the old one syncs it

    def skip(self, duration: Nanos) -> None:
        """Move the clock forward; what falls due on the way happens at its time.

        For the clients no time passes, so they cannot answer the pings of it: each counts as answered.
        """
        end = self.clock.now() + duration
        due = self.broker.next_deadline()
        while due is not None and due <= end and not self._failed:
            self.clock.move_to(due)
            self.turn(DeadlineReached())
            for conn, conversation in list(self._tasks.items()):
                if isinstance(conversation, ClientConnection):
                    self.turn(Received(conn, [Pong()]))
                else:
                    self.turn(LeafReceived(conn, [Pong()]))
            due = self.broker.next_deadline()
        self.clock.move_to(end)
        if self._timer is not None:
            self._timer.cancel()
        self._on_timeout()

    def fail(self, error: Exception) -> None:
        """Stop serving: nothing may be acknowledged on a state that cannot be trusted."""
        if not self._failed:
            self._failed = True
            self._on_failure(error)

    def enter(self, conversation: SocketConnection) -> ConnId:
        """Give a new connection its number."""
        conn = self.number()
        self._tasks[conn] = conversation
        if conn == 1:
            self._loop.call_soon(self.met)
        return conn

    def number(self) -> ConnId:
        """Return a number that no connection had before."""
        self._last_id += 1
        return ConnId(self._last_id)

    def leave(self, conn: ConnId, reason: str) -> None:
        """Forget a connection that is closed, and tell the broker when its turn comes.

        Where many go at once, each with many subscriptions, the clients that stay are served in between.
        """
        del self._tasks[conn]
        self._leaving.append(ConnectionClosed(conn, reason))
        if len(self._leaving) == 1:
            self._loop.call_soon(self._see_off)

    def _see_off(self) -> None:
        self.turn(self._leaving.popleft())
        self.left()
        if self._leaving:
            self._loop.call_soon(self._see_off)

    def connected(self) -> list[ConnId]:
        """Return all connections."""
        return list(self._tasks)

    def close_for_shutdown(self, conn: ConnId) -> bool:
        """Close a connection of a server that ends; tell whether it was there."""
        conversation = self._tasks.get(conn)
        if conversation is None:
            return False
        conversation.close(_SHUTDOWN)
        return True

    def close(self) -> None:
        """Say goodbye, close every connection and set no alarm any more."""
        self.turn(Stopping())
        self._failed = True
        self.passwords.close()
        self._syncs.close()
        if self._timer is not None:
            self._timer.cancel()
        for conversation in list(self._tasks.values()):
            conversation.close(_SHUTDOWN)

    def _perform(self, effect: CloseConnection | SyncDisk | CheckPassword | Reload | LogLine | SendPeer) -> None:
        match effect:
            case CloseConnection():
                conversation = self._tasks.get(effect.conn)
                if conversation is not None:
                    conversation.close(effect.reason, effect.retry_after)
            case SyncDisk():
                self._sync(effect.ticket)
            case CheckPassword():
                self._check_password(effect)
            case Reload():
                reload = self._loop.create_task(self._reload(effect.ticket))
                self._reloads.add(reload)
                reload.add_done_callback(self._reloads.discard)
            case LogLine():
                self.log.write(effect.level, effect.text)
            case SendPeer():
                pass  # there are no other servers yet
            case _:
                assert_never(effect)

    def _sync(self, ticket: int) -> None:
        """Have all that was written made durable; what is asked for while a sync runs, the next one does together."""
        self._unsynced.append(ticket)
        if not self._is_syncing:
            self._begin_sync()

    def _begin_sync(self) -> None:
        assert self._disk is not None, "a broker without a disk asks for no sync"
        tickets, self._unsynced = self._unsynced, []
        try:
            pending = self._disk.begin_sync()
        except DiskError as error:
            self._loop.call_soon(self.turn, DiskFailed(str(error)))  # this turn goes on first
            return
        self._is_syncing = True
        self._syncs.finish(pending, partial(self._synced, tickets))

    def _check_password(self, asked: CheckPassword) -> None:
        """Check a password beside the loop: that takes a tenth of a second, and others have better things to do."""

        def send_to_peers(checked: asyncio.Future[bool]) -> None:
            if not checked.cancelled():
                self.turn(PasswordChecked(asked.conn, checked.result()))

        self.passwords.matches(asked.digest, asked.password).add_done_callback(send_to_peers)

    async def _reload(self, ticket: int) -> None:
        """Read the configuration again, between two turns."""
        self.turn(Reloaded(ticket, await self.reload()))

    def _synced(self, tickets: list[int], error: Exception | None) -> None:
        """Tell of a sync, after which the next one begins.

        After one that failed there is nothing to tell: a later one may succeed without what the system has let go.
        """
        self._is_syncing = False
        if self._failed:
            return
        if isinstance(error, DiskError):
            self._unsynced = []
            self.turn(DiskFailed(str(error)))
        elif error is not None:
            self.fail(error)
        else:
            if self._unsynced:
                self._begin_sync()
            if self.cluster is not None:
                self.hear(SyncsDone(tickets))
                return
            for ticket in tickets:
                self.turn(DiskSynced(ticket))

    def _arm(self, now: Nanos) -> None:
        """See to it that we wake at the deadline; an alarm that rings too early is set again."""
        due = self.broker.next_deadline()
        if due is None or (self._timer is not None and self._armed_for <= due):
            return
        if self._timer is not None:
            self._timer.cancel()
        self._armed_for = due
        self._timer = self._loop.call_later(max(0, due - now) / SECOND, self._on_timeout)

    def _on_timeout(self) -> None:
        self._timer = None
        now = self.clock.now()
        due = self.broker.next_deadline()
        if due is not None and due <= now:
            self.turn(DeadlineReached())
        elif not self._failed:
            self._arm(now)
