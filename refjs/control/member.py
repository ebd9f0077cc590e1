"""One server of a test server: the core, its disk, and the faults that affect the whole server."""

import time
from collections import deque
from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Final, Protocol, final

from refjs.control import core_state
from refjs.control.clock import TestClock
from refjs.control.conversation import Conversation, Shared
from refjs.control.disk import VolatileDisk
from refjs.control.http import HttpApi
from refjs.core.broker.broker import Broker
from refjs.core.broker.monitoring.pages import Answer
from refjs.core.cluster.groups.logs import META
from refjs.core.cluster.node import Node
from refjs.core.cluster.options import ClusterOptions
from refjs.core.cluster.routes.events import NodeEffect, NodeEvent, SendPeer
from refjs.core.cluster.weakening import Weakening
from refjs.core.engine.events import (
    CloseConnection,
    ConnectionClosed,
    ConnectionOpened,
    DeadlineReached,
    DiskFailed,
    DiskSynced,
    Event,
    Received,
    Send,
    Stopping,
    SyncDisk,
)
from refjs.core.engine.options import BrokerOptions
from refjs.core.storage.disk import DiskError
from refjs.core.types.guarantee import Guarantee
from refjs.core.types.log_line import Level, LogLine
from refjs.core.types.rng import Rng
from refjs.core.types.units import ConnId, Nanos, ServerId
from refjs.server.listen import at
from refjs.server.log.logs import Log
from refjs.server.server import Dependencies, Server
from refjs.support.known_bugs import StreamUsage

_FLUSH: Final = DeadlineReached()
"""The event with which a member makes its event loop collect the pending effects."""
_DOWN: Final = "Server Shutdown"
CLUSTER_NAME: Final = "test"


class Group(Shared, Protocol):
    """The ``Sandbox`` to which a member belongs."""

    clock: TestClock
    seed: int
    rng: Rng
    used_at: float
    members: list[Member]
    shared_log: Log | None
    usage: StreamUsage

    def refresh_current_time(self) -> Nanos:
        """Read the clock into ``now``, and return it."""

    def run(self) -> None:
        """Do all work that is due, and write the output to the sockets."""

    def route(self, sender: Member, effect: SendPeer) -> None:
        """Pass a message to another member."""

    def on_member_started(self, member: Member) -> None:
        """Report that ``member`` has a new core."""

    def on_member_stopped(self, member: Member) -> None:
        """Report that ``member`` is down."""


@final
class Member:
    """Sits between a ``Server``, which owns the sockets, and the core, which the member can kill and restart.

    A member implements ``refjs.server.server.Harness`` and ``refjs.server.event_loop.Machine``. It ignores the clock of
    the event loop, because the ``Sandbox`` runs all timers.
    """

    def __init__(self, sandbox: Group, name: str) -> None:
        self.sandbox = sandbox
        self.name = name
        self.server: Server
        self.broker: Broker
        """The core. A restart replaces it. While the server is down, it is the core that was killed."""
        self.node: Node | None = None
        """The cluster layer around ``broker``, or None on a standalone server."""
        self.mount = HttpApi(sandbox.api, sandbox.id)
        self.disk = VolatileDisk()
        self.uses_store = False
        """Whether the core keeps its files in the store directory. ``disk`` then stays empty."""
        self.conversations: dict[ConnId, Conversation] = {}
        self.is_up = False
        self.pauses = 0
        """The number of faults that currently suspend the server."""
        self.lag: Nanos = 0
        """How far the clock of the cluster layer is behind the test clock.

        A long jump leaves out the cluster layer, which would otherwise send a heartbeat for every skipped second.
        """
        self.sync_time: Nanos = 0
        self.write_time: Nanos = 0
        self._options: BrokerOptions
        self._backlog: deque[NodeEvent] = deque()
        """The events that arrived while the server was suspended."""
        self._admitted: deque[NodeEvent] = deque()
        """The events that have passed the fault rules, but that the suspended core has not handled yet."""
        self._effects: list[NodeEffect] = []
        self.reset_disabled_guarantee_state()

    def reset_disabled_guarantee_state(self) -> None:
        """Forget what the switched-off guarantees remember about the server's data."""
        self.weakening = Weakening(self.sandbox.without, self.sandbox.used_guarantees, Rng(self.sandbox.seed))
        self.weakening.note_stream = self.sandbox.usage.add_replica
        self._synced_at = self.sandbox.now

    @property
    def _lacks_synced_acks(self) -> bool:
        return Guarantee.SYNCED_ACKS in self.sandbox.without and not self.server.options.js.sync_always

    @property
    def _acks_before_sync(self) -> bool:
        """Whether a clustered server is told that an fsync has completed although it has not."""
        return len(self.sandbox.members) > 1 and self._lacks_synced_acks

    # -- the interface for ``Server`` -------------------------------------------------------------------------------

    def now(self) -> Nanos:
        """Return the time on the test clock."""
        return self.sandbox.clock.now()

    def machine(self, options: BrokerOptions, dependencies: Dependencies) -> Member:
        """Take over the options for the core. The sandbox starts the core after all members have their ports."""
        self._options = replace(options, server_name=self.name)
        self._dependencies = dependencies
        return self

    @property
    def max_payload(self) -> int:
        """The maximum size of a published message, in bytes."""
        return self.broker.max_payload if self.is_up else self._options.max_payload

    def next_deadline(self) -> Nanos | None:
        """Return None, because the event loop runs no timer for a member."""
        return None

    def page(self, name: str, query: Mapping[str, str], now: Nanos) -> Answer | None:
        """Return a monitoring page, or None if the page does not exist or the server is down."""
        return self.broker.page(name, query, self.sandbox.refresh_current_time()) if self.is_up else None

    def label(self, conn: ConnId) -> str:
        """Return the connection's log prefix, or an empty string if the connection is unknown."""
        return self.broker.label(conn) if self.is_up else ""

    def step(self, event: Event, now: Nanos) -> Sequence[NodeEffect]:
        """Handle an event from the event loop. The effects are collected by a later call, which ``flush`` causes."""
        if event is _FLUSH:
            effects, self._effects = self._effects, []
            return effects
        self.sandbox.refresh_current_time()
        if isinstance(event, ConnectionOpened):
            self.conversations[event.conn] = Conversation(self.sandbox, self, event)
            if not self.is_up:
                self.conversations[event.conn].close(_DOWN)
        elif isinstance(event, Stopping):
            self.pauses = 0
        self.handle_or_queue_event(event)
        self.sandbox.run()
        return ()

    # -- running the core -------------------------------------------------------------------------------------------

    @property
    def url(self) -> str:
        """The URL for NATS clients."""
        return f"nats://{at(self.sandbox.api.host, self.server.port)}"

    @property
    def http_url(self) -> str:
        """The URL of the monitoring port."""
        return f"http://{at(self.sandbox.api.host, self.server.monitor_port)}"

    @property
    def is_running(self) -> bool:
        """Whether the server is neither down nor suspended."""
        return self.is_up and not self.pauses

    def is_group_leader(self, group: str = META) -> bool:
        """Return whether this server believes that it leads a Raft group. A standalone server leads everything."""
        if not self.is_up or self.node is None:
            return self.is_up
        return any(each.name == group and each.raft.leads() for each in self.node.groups())

    def handle_or_queue_event(self, event: NodeEvent) -> None:
        """Handle an event now, or after the server's pause. A server that is down loses the event."""
        if self.pauses and self.is_up:
            self._backlog.append(event)
        elif isinstance(event, Received):
            conversation = self.conversations.get(event.conn)
            if conversation is not None:
                conversation.receive(event.operations)
        else:
            if isinstance(event, ConnectionClosed) and event.conn in self.conversations:
                self.conversations.pop(event.conn).mark_ended()
                self.sandbox.used_at = time.monotonic()
            self.turn(event)

    def turn(self, event: NodeEvent) -> None:
        """Pass an event to the core, and perform the resulting effects."""
        if not self.is_running:
            if self.is_up:
                self._admitted.append(event)
            return
        now, writes, syncs = self.sandbox.now, self.disk.writes, self.disk.blocking_syncs
        effects: Sequence[NodeEffect]
        if self.node is None:
            self.weakening.prepare_standalone(self.broker)
            effects = self.broker.step(event, now)  # type: ignore[arg-type] # a standalone server has no peers
        else:
            self.broker.begin(now)  # The broker keeps the later of the two times.
            if self._acks_before_sync and now >= self._synced_at + self._options.sync_interval:
                self._synced_at = now
                self.disk.sync()
            effects = self.weakening.step(self.node, event, now - self.lag)
        blocked = self.sync_time * (self.disk.blocking_syncs - syncs)
        if self.disk.writes > writes:
            blocked += self.write_time
        if blocked:
            self.pauses += 1
            self.sandbox.schedule_after_delay(blocked, partial(self._finish_turn_after_slow_disk, self.broker, effects))
        else:
            self._perform_effects(effects)

    def _finish_turn_after_slow_disk(self, broker: Broker, effects: Sequence[NodeEffect]) -> None:
        """Finish a turn in which the server waited for its slow disk."""
        if self.is_up and broker is self.broker:
            self._perform_effects(effects)
        self.resume()

    def resume(self) -> None:
        """End one of the faults that suspend the server, and handle the events that have arrived meanwhile."""
        self.pauses = max(0, self.pauses - 1)
        while self.is_running and (self._admitted or self._backlog):
            if self._admitted:
                self.turn(self._admitted.popleft())
            else:
                self.handle_or_queue_event(self._backlog.popleft())

    def _perform_effects(self, effects: Sequence[NodeEffect]) -> None:
        for effect in effects:
            if isinstance(effect, Send) and effect.conn in self.conversations:
                self.conversations[effect.conn].send(effect.data)
            elif isinstance(effect, SendPeer):
                self.sandbox.route(self, effect)
            elif isinstance(effect, SyncDisk):
                self.sandbox.schedule_after_delay(
                    self.sync_time, partial(self._complete_disk_sync, self.broker, effect.ticket)
                )
            elif isinstance(effect, LogLine) and self.sandbox.shared_log is not None:
                if effect.level in (Level.WARN, Level.ERROR):
                    self.sandbox.shared_log.write(effect.level, f"{self.sandbox.id}/{self.name}: {effect.text}")
            else:
                self.emit(effect)

    def _complete_disk_sync(self, broker: Broker, ticket: int) -> None:
        if not self.is_up or broker is not self.broker:
            return
        try:
            if self.server.store is not None:
                self.server.store.sync_now()
            elif not self._acks_before_sync:
                self.disk.sync()
        except DiskError as error:
            self.handle_or_queue_event(DiskFailed(str(error)))
        else:
            self.handle_or_queue_event(DiskSynced(ticket))

    def emit(self, effect: NodeEffect) -> None:
        """Queue an effect for the event loop."""
        self._effects.append(effect)

    def flush(self) -> None:
        """Make the event loop perform the queued effects."""
        if self._effects:
            self.server.event_loop.turn(_FLUSH)

    def next_timer_deadline(self) -> Nanos | None:
        """Return the time on the test clock at which the core needs its next timer event."""
        if not self.is_running:
            return None
        own, of_cluster = self.broker.next_deadline(), self.next_cluster_timer_time()
        return min((each for each in (own, of_cluster) if each is not None), default=None)

    def next_cluster_timer_time(self) -> Nanos | None:
        """Return a time on the test clock that is no later than the next timer of the cluster layer."""
        return self.node.next_deadline() + self.lag if self.node is not None and self.is_running else None

    # -- starting and stopping --------------------------------------------------------------------------------------

    def create_broker(self, disk: VolatileDisk, now: Nanos, lag: Nanos = 0) -> Broker | Node:
        """Start a core on ``disk``, without using it yet."""
        sandbox, options = self.sandbox, self._options
        seed = sandbox.rng.next64()
        if (store := self.server.store) is not None:
            if store.list("_meta_/"):
                raise DiskError("the store belongs to a member of a cluster, so open it with refjs serve")
            keys = self.server.build_store_keyring()
            return Broker(options, now=now, seed=seed, disk=store, keys=keys, **self._dependencies)
        if len(sandbox.members) == 1:
            options = replace(options, sync_always=options.sync_always and not self._lacks_synced_acks)
            return Broker(options, now=now, seed=seed, disk=disk, **self._dependencies)
        assert options.announcement is not None, "a server always announces its address"
        urls = tuple(each.url.removeprefix("nats://") for each in sandbox.members)
        options = replace(
            options, cluster_name=CLUSTER_NAME, announcement=replace(options.announcement, connect_urls=urls)
        )
        cluster = ClusterOptions(ServerId(self.name), [ServerId(each.name) for each in sandbox.members])
        self.weakening.adjust_options(cluster)
        if self._acks_before_sync or Guarantee.DURABLE_MEMORY in sandbox.without:  # Committed entries can be lost.
            cluster.rules = replace(cluster.rules, truncate_committed=True, ack_before_sync=self._acks_before_sync)
        return Node(options, cluster, disk=disk, now=now - lag, seed=seed, **self._dependencies)

    def start(self, core: Broker | Node, lag: Nanos = 0) -> None:
        """Begin to serve clients with a core from ``create_broker``."""
        self.node, self.broker = (core, core.broker) if isinstance(core, Node) else (None, core)
        self.server.broker = self.broker  # A reload changes the core's options through the server.
        self.is_up, self.lag = True, lag
        self.sandbox.on_member_started(self)

    def restart(self) -> None:
        """Start a new core on the disk of the old one, if the server is down."""
        if not self.is_up:
            is_full, self.disk.is_full = self.disk.is_full, False  # A server cannot start on a full disk.
            capacity, self.disk.capacity = self.disk.capacity, -1  # The capacity can be less than the stored data.
            self.start(self.create_broker(self.disk, self.sandbox.now))
            self.disk.is_full, self.disk.capacity = is_full, capacity

    def kill(self) -> None:
        """Discard the core without letting it react, and close all connections."""
        if not self.is_up:
            return
        self.is_up = False
        self._options = self.broker.options  # Keep the changes that reloads have made.
        for prefix in self.weakening.record_stop(self.broker):
            for name in self.disk.list(prefix):
                self.disk.remove(name)
        self._admitted.clear()
        while self._backlog:  # Only the closing of a connection still has an effect.
            if isinstance(event := self._backlog.popleft(), ConnectionClosed):
                self.handle_or_queue_event(event)
        for conversation in self.conversations.values():
            conversation.close(_DOWN)
        for conn in self.server.event_loop.connection_ids():
            if conn not in self.conversations:  # This is a leaf node connection.
                self.emit(CloseConnection(conn, _DOWN))
        self.sandbox.on_member_stopped(self)

    def shift_real_timers(self, by: Nanos) -> None:
        """Keep the real-time timers in place after the test clock has moved ``by`` relative to real time."""
        if self.is_up:
            core_state.shift_real_timers(self.broker, by)
