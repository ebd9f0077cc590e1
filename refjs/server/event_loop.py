"""Connects the deterministic broker to real sockets and a real clock.

This module passes events to the broker, executes the effects that the broker returns, and runs the broker's timer. All
code runs on one event loop, so the handling of an event and its effects is never interrupted. An exception in the
broker is a bug and terminates the process. If a peer misbehaves, the server closes only that peer's connection.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Final, Protocol, assert_never, final

from refjs.configuration.options import TlsConfig
from refjs.core.cluster.routes.events import NodeEffect, NodeEvent, SendPeer, SyncsDone
from refjs.core.engine.events import (
    CheckPassword,
    CloseConnection,
    ConnectionClosed,
    DeadlineReached,
    DiskFailed,
    DiskSynced,
    Effect,
    Event,
    JetStreamSwitched,
    PasswordChecked,
    ReadingChanged,
    Reload,
    Reloaded,
    Send,
    Stopping,
    SyncDisk,
)
from refjs.core.storage.cipher import Keyring
from refjs.core.storage.disk import DiskError
from refjs.core.types.log_line import LogLine
from refjs.core.types.units import SECOND, ConnId, Nanos
from refjs.server.client_connection import ClientConnection
from refjs.server.connection import SocketConnection
from refjs.server.current_config import ConnectionSettings
from refjs.server.log.logs import Log
from refjs.server.machine.clock import Clock
from refjs.server.machine.descriptors import make_room_for_connections
from refjs.server.machine.password_pool import PasswordPool
from refjs.server.machine.sync_schedule import SyncSchedule
from refjs.support.write_buffers import WriteBuffers

if TYPE_CHECKING:
    from refjs.core.broker.monitoring.pages import Answer
    from refjs.core.cluster import node as cluster
    from refjs.server.machine.files import FileDisk


class Machine(Protocol):
    """The interface shared by ``refjs.core.broker.broker.Broker`` and ``refjs.core.cluster.node.Node``."""

    @property
    def max_payload(self) -> int:
        """The maximum size of a published message, in bytes."""

    def step(self, event: Event, now: Nanos) -> Sequence[NodeEffect]:
        """Handle one event and return the effects to execute."""

    def next_deadline(self) -> Nanos | None:
        """Return the time at which the next ``DeadlineReached`` event is due."""

    def page(self, name: str, query: Mapping[str, str], now: Nanos) -> Answer | None:
        """Return a monitoring page."""

    def label(self, conn: ConnId) -> str:
        """Return the connection's log prefix, or an empty string if the connection is unknown."""


class Peers(Protocol):
    """The routes to the other servers in the cluster."""

    def send_to_peers(self, effects: Sequence[NodeEffect]) -> Sequence[Effect]:
        """Send the effects that are addressed to other servers, and return the local effects."""


_OK: Final = 200
NO_FILE: Final = "can only reload config when a file is provided using -c or --config"
"""The error message for a reload request when the server has no configuration file."""

_SHUTDOWN: Final = "Server Shutdown"


async def reject_reload_without_file() -> str:
    """Reject a reload request because the server has no configuration file."""
    return NO_FILE


@final
class EventLoop:
    """Drives one broker. If the broker raises an exception, ``on_failure`` is called once with that exception."""

    def __init__(
        self,
        broker: Machine,
        *,
        clock: Clock,
        log: Log,
        disk: FileDisk | None,
        on_failure: Callable[[Exception], None],
        settings: ConnectionSettings,
    ) -> None:
        self.broker = broker
        self.settings = settings
        self.clock = clock
        self.log = log
        self.write_buffers = WriteBuffers(self.turn, clock.now, self._call_later)
        self.find_announced_limit: Callable[[ConnId], int] = lambda _conn: self.max_payload
        self.has_nested_turns = False
        """Whether the machine calls ``turn`` itself. A write buffer is then reported only after it has returned."""
        self.reload: Callable[[], Awaitable[str]] = reject_reload_without_file
        """A callback that reloads the configuration and returns an error message, or an empty string on success."""
        self._reloads: set[asyncio.Task[None]] = set()
        self.met: Callable[[], object] = lambda: None
        """A callback that runs after the first connection is accepted."""
        self._has_met = False
        self.left: Callable[[], None] = lambda: None
        """A callback that runs after the broker has cleaned up a closed connection."""
        self.passwords = PasswordPool()
        self.syncs = SyncSchedule(disk, self._on_fsync_done)
        self._on_failure = on_failure
        self._failed = False
        self._loop = asyncio.get_running_loop()
        self._connections: dict[ConnId, SocketConnection] = {}
        self._leaving: deque[ConnectionClosed] = deque()
        self.takes_leafs = False
        """Whether the server has a leaf node listener. If so, leaf nodes may also connect over WebSocket."""
        self._room = make_room_for_connections()
        self._last_id = 0
        self.cluster: cluster.Node | None = None
        """The core of a clustered server, or None on a standalone server."""
        self.step_cluster: Callable[[NodeEvent, Nanos], Sequence[NodeEffect]] | None = None
        """If it is set, it receives the cluster events instead of ``cluster``."""
        self.peers: Peers | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._armed_for: Nanos = 0

    @property
    def max_payload(self) -> int:
        """The maximum size of a published message, in bytes."""
        return self.broker.max_payload

    def apply_current_limits(self) -> None:
        """Give the current limits to the parser of every open connection."""
        for conversation in self._connections.values():
            conversation.apply_current_limits()

    def close_clients_not_pinned(self, tls: TlsConfig | None) -> None:
        """Close the TCP clients whose certificate is no longer in ``pinned_certs`` (CFG-RLD-010)."""
        for conversation in list(self._connections.values()) if tls is not None and tls.pinned_certs else ():
            if conversation.tag == "cid":
                conversation.close_if_not_pinned(tls)

    def monitoring_page(self, name: str, query: Mapping[str, str]) -> Answer | None:
        """Return a monitoring page.

        If the monitoring request failed, send the broker a timer event so that the broker can log the error.
        """
        answer = self.broker.page(name, query, self.clock.now())
        if answer is not None and answer.status != _OK:
            self.turn(DeadlineReached())
        return answer

    def connection_log_prefix(self, conn: ConnId) -> str:
        """Return the connection's log prefix, or an empty string if the connection is unknown to the broker."""
        return self.broker.label(conn)

    def create_client_protocol(self) -> ClientConnection:
        """Create the asyncio protocol object for a new client connection."""
        return ClientConnection(self)

    def can_accept_connection(self) -> bool:
        """Return whether the server can accept another connection and still have file descriptors for JetStream."""
        return len(self._connections) < self._room

    @property
    def was_cluster_member(self) -> bool:
        """Whether this server has ever been a member of a JetStream cluster."""
        return self.cluster is not None and self.cluster.has_ever_joined_cluster

    def set_configured_peers(self, count: int) -> None:
        """Tell this server's ``Node`` how many other servers the configured routes may lead to."""
        assert self.cluster is not None, "only a clustered server has routes"
        self.cluster.broker.engine.cluster_view.configured_peers = count

    def handle_cluster_event(self, event: NodeEvent) -> None:
        """Pass a cluster event to this server's ``Node`` and execute the effects that the ``Node`` returns."""
        assert self.cluster is not None, "only a clustered server receives cluster events"
        self._run_broker_step(self.step_cluster or self.cluster.step, event)

    def turn(self, event: Event) -> None:
        """Pass one event to the broker and execute the resulting effects."""
        self._run_broker_step(self.broker.step, event)

    def _run_broker_step[E](self, step: Callable[[E, Nanos], Sequence[NodeEffect]], event: E) -> None:
        if self._failed:
            return
        now = self.clock.now()
        try:
            effects = step(event, now)
            for effect in effects if self.peers is None else self.peers.send_to_peers(effects):
                if isinstance(effect, Send):  # This is the most common effect.
                    conversation = self._connections.get(effect.conn)
                    if conversation is not None:
                        conversation.send(effect.data)
                else:
                    self._perform_effect(effect)
            if self.syncs.postponed is not None:
                self.syncs.advance()
            self._arm_timer(now)
            if self.write_buffers.unreported and not self.has_nested_turns:
                self.write_buffers.report_new_buffers()
            elif self.write_buffers.unreported:
                self._loop.call_soon(self.write_buffers.report_new_buffers)
        except Exception as error:  # noqa: BLE001 - any broker bug must stop the whole server
            self.stop_on_fatal_error(error)

    def enable_or_disable_jetstream(self, disk: FileDisk | None, keys: Keyring) -> None:
        """Enable JetStream with the store ``disk``, or disable JetStream if ``disk`` is None."""
        if disk is not None:
            self.syncs.switch_disk(disk)
        self.turn(JetStreamSwitched(disk, keys))
        if disk is None:
            self.syncs.switch_disk(None)

    def stop_on_fatal_error(self, error: Exception) -> None:
        """Stop serving clients after an internal error or a disk failure.

        After a failure the broker's state may be inconsistent, so the server must not acknowledge any more writes.
        """
        if not self._failed:
            self._failed = True
            self._on_failure(error)

    def register_connection(self, conversation: SocketConnection) -> ConnId:
        """Register a new connection and return its ID."""
        conn = self.number()
        self._connections[conn] = conversation
        if not self._has_met:  # In a cluster, a route has taken the first number.
            self._has_met = True
            self._loop.call_soon(self.met)
        return conn

    def number(self) -> ConnId:
        """Return a new, unique connection ID."""
        self._last_id += 1
        return ConnId(self._last_id)

    def unregister_connection(self, conn: ConnId, reason: str) -> None:
        """Unregister a closed connection, and queue an event that reports the disconnect to the broker.

        Disconnects are processed one at a time, so that thousands of them cannot block the clients that remain
        connected.
        """
        del self._connections[conn]
        self._leaving.append(ConnectionClosed(conn, reason))
        if len(self._leaving) == 1:
            self._loop.call_soon(self._report_next_closed_connection)

    def _report_next_closed_connection(self) -> None:
        self.turn(self._leaving.popleft())
        self.left()
        if self._leaving:
            self._loop.call_soon(self._report_next_closed_connection)

    def connection_ids(self) -> list[ConnId]:
        """Return the IDs of all connections."""
        return list(self._connections)

    def close_connection_at_shutdown(self, conn: ConnId) -> bool:
        """Close a connection because the server is shutting down. Return whether the connection existed."""
        conversation = self._connections.get(conn)
        if conversation is None:
            return False
        conversation.close(_SHUTDOWN)
        return True

    def stop(self) -> None:
        """Notify the broker of the shutdown, and pass no more events to it. The connections stay open."""
        self.turn(Stopping())
        self._failed = True
        self.passwords.close()
        self.syncs.close()
        if self._timer is not None:
            self._timer.cancel()

    def close_connections(self) -> None:
        """Close every connection. Call ``stop`` first."""
        for conversation in list(self._connections.values()):
            conversation.close(_SHUTDOWN)

    def _perform_effect(
        self, effect: CloseConnection | ReadingChanged | SyncDisk | CheckPassword | Reload | LogLine | SendPeer
    ) -> None:
        match effect:
            case CloseConnection():
                self._close_connection(effect)
            case ReadingChanged():
                if (conversation := self._connections.get(effect.conn)) is not None:
                    conversation.set_paused(is_paused=effect.is_paused)
            case SyncDisk():
                self.syncs.request(effect.ticket)
            case CheckPassword():
                self._start_password_check(effect)
            case Reload():
                reload = self._loop.create_task(self._reload_config(effect.ticket))
                self._reloads.add(reload)
                reload.add_done_callback(self._reloads.discard)
            case LogLine():
                self.log.write(effect.level, effect.text)
            case SendPeer():
                pass  # A message for a peer is dropped if the cluster routes are not set up yet.
            case _:
                assert_never(effect)

    def _close_connection(self, effect: CloseConnection) -> None:
        conversation = self._connections.get(effect.conn)
        if effect.slow_consumer and (slow := conversation or self.write_buffers.watched.get(effect.conn)) is not None:
            slow.abort_as_slow_consumer(effect.reason, effect.slow_consumer)
        elif conversation is not None:
            conversation.close(effect.reason, effect.retry_after)

    def _start_password_check(self, asked: CheckPassword) -> None:
        """Verify a password in a worker thread, because bcrypt would block the event loop for about 0.1 s."""

        def report(checked: asyncio.Future[bool]) -> None:
            if not checked.cancelled():
                self.turn(PasswordChecked(asked.conn, checked.result()))

        self.passwords.verify_password(asked.digest, asked.password).add_done_callback(report)

    async def _reload_config(self, ticket: int) -> None:
        """Reload the configuration while no event is being handled, and report the result to the broker."""
        self.turn(Reloaded(ticket, await self.reload()))

    def _on_fsync_done(self, tickets: list[int], error: Exception | None) -> None:
        if self._failed:
            return
        if isinstance(error, DiskError):
            self.turn(DiskFailed(str(error)))
        elif error is not None:
            self.stop_on_fatal_error(error)
        elif self.cluster is not None:
            self.handle_cluster_event(SyncsDone(tickets))
        else:
            for ticket in tickets:
                self.turn(DiskSynced(ticket))

    def _call_later(self, delay: Nanos, action: Callable[[], None]) -> None:
        self._loop.call_later(delay / SECOND, action)

    def _arm_timer(self, now: Nanos) -> None:
        """Set the event loop timer to the broker's next deadline.

        If the timer fires before the broker's deadline, the timer is set again.
        """
        due = self.broker.next_deadline()
        if due is None or (self._timer is not None and self._armed_for <= due):
            return
        if self._timer is not None:
            self._timer.cancel()
        self._armed_for = due
        self._timer = self._loop.call_later(max(0, due - now) / SECOND, self._on_broker_deadline)

    def _on_broker_deadline(self) -> None:
        self._timer = None
        now = self.clock.now()
        due = self.broker.next_deadline()
        if due is not None and due <= now:
            self.turn(DeadlineReached())
        elif not self._failed:
            self._arm_timer(now)
