"""A NATS server as a state machine that takes events and the current time and returns effects (docs/decisions/0007).

The ``Broker`` class only wires the server's components together. The protocol rules are implemented in the other
packages. Each call to ``Broker.step`` is called a turn. In a turn, the broker handles one event, does as much of the
resulting work as ``TurnLimits`` allow, and combines each connection's output into a single write.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import fields, replace
from typing import TYPE_CHECKING, Final, assert_never, final

from refjs.core.account.account import Account
from refjs.core.account.config import SecurityConfig
from refjs.core.account.connection_kind import LEAF_KINDS
from refjs.core.account.crypto import Crypto, NoCrypto
from refjs.core.account.external_services import ExternalServices
from refjs.core.account.verdict import Admitted, LoginRefused
from refjs.core.broker.clients.clients import Clients
from refjs.core.broker.clients.static_users import StaticUsers
from refjs.core.broker.identities import Identities
from refjs.core.broker.imports.account_sharing import Sharing
from refjs.core.broker.leafnodes.leaf_connections import LeafConnections
from refjs.core.broker.monitoring.events import SystemEvents
from refjs.core.broker.monitoring.page_source import PageSource
from refjs.core.broker.monitoring.requests import SystemRequests
from refjs.core.broker.monitoring.server_info import ServerDescription
from refjs.core.engine.announcement import Announcement
from refjs.core.engine.closed_connections import close_reason_for_error
from refjs.core.engine.cluster_view import ClusterView, SingleServer
from refjs.core.engine.connection import Connection
from refjs.core.engine.engine import Engine, Hooks
from refjs.core.engine.events import (
    Announced,
    CloseConnection,
    ConnectionClosed,
    ConnectionOpened,
    DeadlineReached,
    DiskFailed,
    DiskSynced,
    Effect,
    Event,
    HubReached,
    JetStreamSwitched,
    LeafOpened,
    LeafReceived,
    LimitsChanged,
    OptionsChanged,
    OutputChanged,
    PasswordChecked,
    RareEvent,
    Received,
    Reloaded,
    SecurityChanged,
    Send,
    Stopping,
    SyncDisk,
    TlsEstablished,
)
from refjs.core.engine.logs import LocalLogs, Logs
from refjs.core.engine.options import BrokerOptions
from refjs.core.engine.process_info import NoProcessInfo, ProcessInfo
from refjs.core.engine.timers import Timer
from refjs.core.storage.body_store import UnreadableMessage
from refjs.core.storage.cipher import Keyring, NoKeys
from refjs.core.storage.disk import Disk, DiskError
from refjs.core.storage.memory import MemoryDisk
from refjs.core.types.log_line import Level
from refjs.core.types.rng import Rng
from refjs.core.types.units import MILLISECOND, ConnId, Nanos
from refjs.core.wire.parser import max_body_size

if TYPE_CHECKING:
    from refjs.core.broker.monitoring.pages import Answer
    from refjs.core.jetstream.api.jetstream import JetStream

_MEASURE_INTERVAL: Final = 100 * MILLISECOND


@final
class Broker:
    """A single server, consisting of its connections, its accounts and JetStream."""

    def __init__(  # noqa: PLR0913, PLR0915 - one argument per injected dependency
        self,
        options: BrokerOptions,
        *,
        now: Nanos,
        seed: int,
        disk: Disk | None = None,
        logs: Logs | None = None,
        cluster_view: ClusterView | None = None,
        keys: Keyring | None = None,
        crypto: Crypto | None = None,
        outside: ExternalServices | None = None,
        process: ProcessInfo | None = None,
    ) -> None:
        """Start a broker from the data on ``disk``. A cluster member supplies its own ``logs`` and ``cluster_view``.

        Raise ``ClaimsError`` if the trusted operators or the system account cannot be loaded (PRO-AUT-004).
        """
        options = replace(options)  # Copy the options so that reloads do not modify the caller's object.
        self.options = options
        rng = Rng(seed)
        self._has_disk = _needs_fsync(disk)
        if logs is None:
            logs = _open_standalone_logs(options, disk, keys)
        logs.replaces_unreadable_metadata = options.replaces_unreadable_metadata
        self._has_started = False
        self.connections_changed: Callable[[Account], None] = lambda _account: None
        """A callback that runs after a client or leaf node has joined or left an account."""
        self.engine = Engine(
            self._build_engine_callbacks(),
            options,
            logs,
            cluster_view or SingleServer(),
            crypto or NoCrypto(),
            rng,
            now,
        )
        outside = outside if outside is not None else ExternalServices()
        self.engine.zones, self.engine.block_codec = outside.zones, outside.block_codec
        self.accounts = self.engine.accounts
        self._fsyncs = self.engine.router.fsyncs
        self.sharing = Sharing(self.engine)
        self.jetstream = self._new_jetstream() if options.jetstream else None
        self.identities = Identities(self.engine, outside, self.jetstream)
        authenticator = self.identities.authenticator
        self.clients = Clients(self.engine, authenticator)
        self.identities.watch_jwt_updates(self.clients)
        if options.websocket_security is not None:
            self.clients.logins.of_websockets = StaticUsers(options.websocket_security, self.engine.crypto)
        own = options.leaf.security
        of_leafs = authenticator if own is None else StaticUsers(own, self.engine.crypto)
        self.leafnodes = LeafConnections(self.engine, of_leafs)
        self.source = PageSource(
            self.engine, self.clients, self.leafnodes, self.jetstream, process or NoProcessInfo(now)
        )
        self.source.claimed = self.identities.claimed
        self._info = info = ServerDescription(self.source)
        self.events = SystemEvents(self.source, info)
        self.requests = SystemRequests(self.source, info, self.events)
        if self.identities.claimed is not None and self.identities.lookups is not None:
            from refjs.core.broker.monitoring.claim_requests import ClaimRequests  # noqa: PLC0415 - operator mode only

            ClaimRequests(self.engine, info, self.identities.claimed, self.identities.lookups)
        self._sync_timer = Timer(self._on_fsync_timer)
        self._measure_at: Nanos = 0
        self._awaited_ticket = 0
        """The ID of the fsync request that must complete before the logs can reclaim disk space.

        An fsync that was requested earlier may still be in progress.
        """
        self._effects: list[Effect] = []
        self._flow = self.engine.flow
        self._input: Received | LeafReceived | None = None  # What has caused the current turn.
        # Only a standalone server needs a periodic fsync timer. In a cluster, the Raft groups request fsyncs.
        if options.jetstream and options.sync_interval and self.engine.cluster_view.is_standalone:
            self.engine.timers.set(self._sync_timer, now + options.sync_interval)
        self.engine.timers.end_turn(now)
        self._has_started = self._is_first_turn = True

    def _build_engine_callbacks(self) -> Hooks:
        """Return the callbacks through which the engine calls the broker's other components.

        Some callbacks are lambdas because the components that they call are created after the engine.
        """
        return Hooks(
            write_logs=self._write_jetstream_changes,
            lose_disk=self._handle_disk_error,
            await_message=self._await_message,
            describe=lambda: self._info.next(),  # noqa: PLW0108
            connected=self._on_client_connected,
            disconnected=self._on_client_disconnected,
            decide=self._apply_callout_result,
            route_id=lambda name: next((each.number for each in self.source.process.routes() if each.name == name), 0),
        )

    @property
    def max_payload(self) -> int:
        """The maximum payload size that a client may send, in bytes."""
        return max_body_size(self.options.max_payload)

    def find_max_payload(self, conn: ConnId) -> int:
        """Return the payload limit of one connection, which its account or its user can lower."""
        connection = self.engine.router.connections.get(conn)
        return self.max_payload if connection is None else max_body_size(connection.max_payload)

    # -- turns --------------------------------------------------------------------------------------------------

    def step(self, event: Event, now: Nanos) -> list[Effect]:
        """Handle ``event`` at time ``now`` and return the resulting effects. ``now`` must never decrease."""
        self.take(event, now)
        self.run_until_idle()
        return self.flush()

    def begin(self, now: Nanos) -> None:
        """Advance the broker's clock to ``now`` without handling an event.

        Timers that are now due will fire on the next call to ``run_until_idle``.
        """
        self.engine.now = max(self.engine.now, now)
        if now >= self._measure_at:
            self._refill_disk_reserve(now)

    def _refill_disk_reserve(self, now: Nanos) -> None:
        """Measure the free disk space, which other programs change too."""
        self._measure_at = now + _MEASURE_INTERVAL
        if self.jetstream is not None and not self.jetstream.ended:
            self.engine.logs.disk.refill_reserve()

    def take(self, event: Event, now: Nanos) -> None:
        """Handle ``event``, but leave any follow-up work for a later call to ``run_until_idle``."""
        if now > self.engine.now:  # noqa: PLR1730 - ``max`` would cost a call per event
            self.engine.now = now
        if now >= self._measure_at:
            self._refill_disk_reserve(now)
        if isinstance(event, Received):  # Under mypyc, isinstance is faster than a match statement.
            self._input = event
            self.clients.receive(event.conn, event.operations)
            self.engine.router.speaker = None
        elif isinstance(event, DiskSynced):
            if event.ticket == self._awaited_ticket:  # Resume the work that was waiting for this fsync.
                self.engine.logs.synced()
            self.engine.router.deliver_synced_messages(event.ticket)
            self.engine.receipts.resume_after_fsync()
        # A deadline event needs no handler, since ``run_until_idle`` fires all due timers.
        elif not isinstance(event, DeadlineReached):
            self._dispatch_infrequent_event(event)

    def _dispatch_infrequent_event(self, event: RareEvent) -> None:
        match event:
            case ConnectionOpened():
                self.clients.open(event)
            case TlsEstablished():
                self.clients.on_tls_established(event.conn, event.tls)
                self.leafnodes.on_tls_established(event.conn, event.tls)
            case ConnectionClosed():
                self.clients.close(event.conn, event.reason)
                self.leafnodes.close(event.conn, event.reason)
            case OutputChanged():
                self._record_output(event)
            case Announced():
                self._announce_server_info_change(event.announcement)
            case PasswordChecked():
                self.clients.finish_password_login(event.conn, matches=event.matches)
                self.leafnodes.finish_password_login(event.conn, matches=event.matches)
            case DiskFailed():
                if self.jetstream is not None and not self.jetstream.ended:
                    self._disable_jetstream_on_error(DiskError(event.reason))
            case SecurityChanged() | LimitsChanged() | OptionsChanged() | JetStreamSwitched():
                self._apply_config_change(event)
            case Reloaded() | Stopping():
                self._handle_reload_or_shutdown(event)
            case LeafReceived() | LeafOpened() | HubReached():
                self._handle_leaf_event(event)
            case _:
                assert_never(event)

    def _find_connection(self, conn: ConnId) -> Connection | None:
        link = self.leafnodes.links.get(conn)
        return self.engine.router.connections.get(conn) if link is None else link.connection

    def _record_output(self, report: OutputChanged) -> None:
        """Record the state of a write buffer, and close its connection if that is a slow consumer (PRO-LIV-002)."""
        self._flow.end_stall()
        outputs, connection = self.engine.outputs, self._find_connection(report.conn)
        if report.peer and (why := outputs.record_route_report(report)) is not None:
            self._effects.append(CloseConnection(report.conn, why[0], slow_consumer=why[1]))
        if report.peer or connection is None or connection.closing:
            return
        if (why := outputs.record_connection_report(connection, report, self.engine.now)) is not None:
            connection.closing, connection.slow_consumer = why
            self.engine.router.dirty.append(connection)

    def _handle_leaf_event(self, event: LeafReceived | LeafOpened | HubReached) -> None:
        match event:
            case LeafReceived():
                self._input = event
                self.leafnodes.receive(event.conn, event.operations)
            case LeafOpened():
                self.leafnodes.accept_inbound(event)
            case HubReached():
                self.leafnodes.send_connect_to_hub(event)
            case _:
                assert_never(event)

    def _on_client_connected(self, connection: Connection) -> None:
        self.connections_changed(connection.account)
        self.events.connected(connection)

    def _on_client_disconnected(self, connection: Connection) -> None:
        self.connections_changed(connection.account)
        self.events.publish_disconnect_events(connection)

    def _apply_callout_result(self, conn: ConnId, verdict: Admitted | LoginRefused) -> None:
        """Apply an auth callout result to the client or leaf node connection that is waiting for it."""
        self.clients.decide(conn, verdict)
        self.leafnodes.decide(conn, verdict)

    def _apply_config_change(self, event: SecurityChanged | LimitsChanged | OptionsChanged | JetStreamSwitched) -> None:
        """Apply a configuration change."""
        match event:
            case SecurityChanged():
                self._apply_security_config(event.security)
            case LimitsChanged():
                self._apply_server_limits(event)
            case OptionsChanged():
                self._apply_options(event.old, event.new)
            case JetStreamSwitched():
                self._toggle_jetstream(event)
            case _:
                assert_never(event)

    def _apply_security_config(self, security: SecurityConfig) -> None:
        known, claimed = self.identities.known, self.identities.claimed
        if claimed is not None and security.trust is not None:
            self.options.security = security
            self.sharing.suspend_route_updates()
            self.identities.reload_operator_settings(security.trust)
            self.sharing.resume_route_updates()
        elif known is not None and security.trust is None and security.callout == self.options.security.callout:
            from refjs.core.broker.clients.security_reload import SecurityReload  # noqa: PLC0415 - needed only on reload

            self.sharing.suspend_route_updates()
            SecurityReload(self.engine, self.clients.logins, self.clients.reviews, known).apply(security)
            self.sharing.resume_route_updates()
            self.leafnodes.recheck_logins()
        else:
            text = "a reload that turns operator mode on or off or changes the auth callout is not supported by refjs"
            self.engine.log(Level.ERROR, f"Failed to reload server configuration: {text}")

    def _apply_server_limits(self, limits: LimitsChanged) -> None:
        old, is_new = self.options, limits.new_reply_subjects
        new = replace(
            old,
            max_payload=limits.max_payload,
            max_control_line=limits.max_control_line,
            max_connections=limits.max_connections,
            ping_interval=limits.ping_interval,
            ping_max=limits.ping_max,
            bounds=limits.bounds,
            new_reply_subjects=old.new_reply_subjects if is_new is None else is_new,
        )
        self._apply_options(old, new)

    def _apply_options(self, old: BrokerOptions, new: BrokerOptions) -> None:
        """Update the options that all services share, and then the connections and consumers that they concern."""
        pairs = [(each.name, getattr(old, each.name), getattr(new, each.name)) for each in fields(new)]
        changed = [name for name, was, now in pairs if was is not now and was != now]
        for name in changed:
            setattr(self.options, name, getattr(new, name))
        self.engine.profile = self.options.profile
        if self.jetstream is not None:
            self.jetstream.set_server_limits(self.options.bounds)
        if "max_payload" in changed or "max_connections" in changed:
            self.clients.enforce_reloaded_limits()
        if "new_reply_subjects" in changed:
            for streams in self.jetstream.streams.values() if self.jetstream is not None else ():
                for consumer in [each for host in streams.hosts.values() for each in host.consumers.values()]:
                    consumer.update_ack_subject_format()

    def _new_jetstream(self) -> JetStream:
        from refjs.core.jetstream.api.jetstream import JetStream  # noqa: PLC0415 - large and optional

        return JetStream(self.engine)

    def _toggle_jetstream(self, event: JetStreamSwitched) -> None:
        """Enable or disable JetStream at run time, leaving the stored data untouched (CFG-RLD-007)."""
        if self.jetstream is not None:
            self.accounts.remove_watcher(self.jetstream)
            self._sync_and_release_messages()
            self.engine.logs.end()  # A paused log would go on writing its checkpoint.
            self.jetstream = None
        options = self.options
        options.jetstream, self._has_disk = event.disk is not None, _needs_fsync(event.disk)
        self.engine.logs = _open_standalone_logs(options, event.disk, event.keys)
        if options.jetstream:
            self.jetstream = self._new_jetstream()
            self.requests.enable_account_purge()
        self.source.jetstream = self.jetstream
        self.sharing.rebuild_mappings()
        syncs = options.jetstream and options.sync_interval
        self.engine.timers.set(self._sync_timer, self.engine.now + options.sync_interval if syncs else None)

    def _handle_reload_or_shutdown(self, event: Reloaded | Stopping) -> None:
        match event:
            case Reloaded():
                self.requests.respond_to_reload(event.ticket, event.error)
            case Stopping():
                self.events.publish_shutdown_or_lameduck("SHUTDOWN")
                if self.jetstream is not None:
                    self.jetstream.notify_pulls_of_shutdown()
                    self._sync_and_release_messages()
                    try:
                        self.engine.logs.prepare_restart()
                    except DiskError as error:
                        self._disable_jetstream_on_error(error)
            case _:
                assert_never(event)

    def _announce_server_info_change(self, announcement: Announcement) -> None:
        if announcement.lame_duck:
            self.events.publish_shutdown_or_lameduck("LAMEDUCK")
        self.sharing.rebuild_mappings()
        self.clients.send_info_update(announcement)
        self.leafnodes.send_info_update(announcement)

    def run_until_idle(self) -> None:
        """Run all pending work and fire due timers until the broker is idle or the turn's budget is used up."""
        engine = self.engine
        self._run_pending_work()
        if engine.now >= engine.timers.quiet_until:
            engine.turn.renew_for_timers()
            try:
                engine.timers.fire_due(engine.now, engine.turn)
            except UnreadableMessage as error:  # The remaining timers fire in the next turn, which is due at once.
                self._handle_disk_error(error)
            self._run_pending_work()
        if self._fsyncs.held_bytes > self._fsyncs.held_bytes_max:
            self._sync_and_release_messages()
            self._run_pending_work()
        if self._is_first_turn:
            self._is_first_turn = False
            self._sync_recovered_streams()

    def _sync_recovered_streams(self) -> None:
        """Do the fsyncs that mirrors and sources wait for, so that they are connected before the first client."""
        for _ in range(2):  # The first releases their requests, and the second the creation of a durable consumer.
            if self.engine.cluster_view.is_standalone:
                self._write_jetstream_changes()
            if self._fsyncs.needed > self._fsyncs.synced:
                self._sync_and_release_messages()
                self._run_pending_work()

    def _run_pending_work(self) -> None:
        """Deliver the server's internal messages and run the scheduled workers until no work or no budget remains."""
        engine = self.engine
        if engine.router.posts or engine.router.deferred is not None:
            engine.router.deliver_server_messages()
        while engine.awake:
            awake, engine.awake = engine.awake, []
            if engine.backlog.is_used and engine.backlog.postpone_if_over_budget():
                engine.postponed += awake  # The workers stay marked as awake, so that no other turn runs them.
                return
            for at, worker in enumerate(awake):
                if engine.turn.is_spent:
                    engine.awake = awake[at:] + engine.awake
                    engine.timers.request_next_turn()
                    engine.backlog.end_worker_round()
                    return
                engine.turn.spend(1)
                worker.awake = False
                try:
                    worker.work()
                except UnreadableMessage as error:
                    self._handle_disk_error(error)
                engine.router.deliver_server_messages()
            if engine.backlog.is_used:
                engine.backlog.end_worker_round()

    def flush(self) -> list[Effect]:
        """Return the effects that have accumulated, including one write for each connection with pending output."""
        self._write_jetstream_changes()
        self.engine.logs.disk.accepted = 0
        if self.engine.logs.gathers and self.engine.logs.take_fsync_request():
            self._request_fsync()
            self._awaited_ticket = self._fsyncs.requested
        elif self._fsyncs.needed > self._fsyncs.requested == self._fsyncs.synced:  # One fsync runs at a time.
            self._request_fsync()
        effects, self._effects = self._effects, []
        lines = self.engine.logs.take_lines()
        if lines:
            effects += lines
        if self.requests.reloads:
            effects += self.requests.reloads
            self.requests.reloads = []
        if self.engine.router.dirty:
            self._flush_and_close_connections(effects)
        elif self.engine.lines:
            effects += self.engine.take_log_lines()
        if self.engine.checks:
            effects += self.engine.checks
            self.engine.checks = []
        if self._flow.backlog is not None or self._flow.paused or self.engine.outputs.full:
            self._pause_and_resume_senders(effects)
        self._input, self._flow.replied = None, 0
        if self.engine.backlog.is_used:
            is_interrupted = self._fsyncs.has_held() or len(self.engine.awake) > 0
            self.engine.backlog.renew_budget_at_turn_end(self.engine.now, is_interrupted=is_interrupted)
        if self.engine.turn.is_used:
            self.engine.turn.renew()
        if self.engine.timers.next_turn:
            self.engine.timers.end_turn(self.engine.now)
        return effects

    def _pause_and_resume_senders(self, effects: list[Effect]) -> None:
        flow, received = self._flow, self._input
        if received is not None and (sender := self._find_connection(received.conn)) is not None:
            flow.pause_sender_if_needed(sender, received.operations, self.engine.now)
        flow.resume_drained()
        effects += flow.effects
        flow.backlog, flow.effects = None, []

    def _flush_and_close_connections(self, effects: list[Effect]) -> None:
        """Write all pending output, and then close the connections that are marked for closing."""
        router = self.engine.router
        ended: list[Effect] = []
        # Closing a connection can add other connections to this list, because they may receive a disconnect event.
        for connection in router.dirty:
            if connection.out_bytes - connection.payload_seen > self._flow.replies_max or connection.output is not None:
                self._flow.close_if_overflowing(connection)
            if connection.closing and not connection.ended:
                connection.ended = True
                self._close_connection(connection, ended)
                router.deliver_server_messages()
        if self.engine.lines:
            effects += self.engine.take_log_lines()
        for connection in router.dirty:
            if connection.slow_consumer:
                connection.out = []
            elif connection.out:
                self._flush_connection(connection, effects)
        router.dirty = []
        effects += ended

    def _flush_connection(self, connection: Connection, effects: list[Effect]) -> None:
        data = b"".join(connection.out)
        effects.append(Send(connection.id, data))
        connection.flushed += len(data)
        connection.payload_seen = connection.out_bytes
        if connection.output is not None:
            self._flow.record_sent(connection.output, len(data))
        connection.out = []
        if connection.out_msgs != connection.out_seen:
            connection.out_seen = connection.out_msgs
            connection.active = self.engine.now

    def _close_connection(self, connection: Connection, effects: list[Effect]) -> None:
        if connection.kind in LEAF_KINDS:
            reason, delay = self.leafnodes.close_reason_of(connection), self.leafnodes.extra_reconnect_delay(connection)
            effects.append(CloseConnection(connection.id, reason, delay, connection.slow_consumer))
            self.leafnodes.close(connection.id, reason)
            return
        reason = close_reason_for_error(connection.closing)
        effects.append(CloseConnection(connection.id, reason, slow_consumer=connection.slow_consumer))
        self.clients.close(connection.id, reason)

    def label(self, conn: ConnId) -> str:
        """Return the name of a connection in log lines, or an empty string if the connection is unknown."""
        connection = self.engine.router.connections.get(conn) or self.clients.closed.find(conn)
        return connection.label if connection is not None else ""

    def next_deadline(self) -> Nanos | None:
        """Return the time at which the next ``DeadlineReached`` event is due, or None if no timer is set."""
        return self.engine.timers.next_deadline()

    def _on_fsync_timer(self, now: Nanos) -> None:
        """Request a periodic fsync, for the changes that no reply has waited for (STR-SEQ-004)."""
        if self.jetstream is not None and self.jetstream.fault:
            return  # The disk has failed.
        self._request_fsync()
        self.engine.timers.set(self._sync_timer, now + self.options.sync_interval)

    def _request_fsync(self) -> None:
        self._effects.append(SyncDisk(self._fsyncs.issue_ticket()))

    def _sync_and_release_messages(self) -> None:
        """Fsync within this turn, and deliver the messages that have waited for an fsync."""
        self._write_jetstream_changes()
        if self._fsyncs.needed > self._fsyncs.synced:
            try:
                self.engine.logs.disk.sync_now()
            except DiskError as error:
                self._disable_jetstream_on_error(error)
        self.engine.router.deliver_synced_messages(self._fsyncs.issue_ticket())
        self.engine.receipts.resume_after_fsync()

    def _write_jetstream_changes(self) -> None:
        """Write all pending JetStream changes to disk.

        If the disk write fails, the broker drops the unsent acknowledgements and disables JetStream. Data that is
        already on disk is left untouched and becomes available again after a restart.
        """
        logs = self.engine.logs
        try:
            if logs.gathers:
                logs.flush(self._fsyncs if self.options.sync_always and self._has_disk else None)
            while logs.failed_reads and self.jetstream is not None:
                group, reason = logs.failed_reads.pop()
                self.jetstream.read_retries.close_stream(group, reason)
        except DiskError as error:
            self._disable_jetstream_on_error(error)

    def _await_message(self, error: UnreadableMessage) -> None:
        if self._has_started and self.jetstream is not None:
            self.jetstream.read_retries.await_message(error)
        else:  # The stream is closed instead, and opened again later.
            raise error

    def _handle_disk_error(self, error: DiskError) -> None:
        """Close the stream that a read error has interrupted. Disable JetStream after any other error."""
        if not (isinstance(error, UnreadableMessage) and self._has_started and self.jetstream is not None):
            self._disable_jetstream_on_error(error)
            return
        retries = self.jetstream.read_retries
        try:
            retries.close_stream(retries.find_group(error), str(error))
        except DiskError as failure:
            self._disable_jetstream_on_error(failure)

    def _disable_jetstream_on_error(self, error: DiskError) -> None:
        """Disable JetStream after a disk error, but keep serving core NATS.

        A disk error that occurs during startup is raised to the caller instead.
        """
        if not self._has_started:
            raise error
        self.engine.log(Level.ERROR, f"JetStream cannot write, and is disabled until a restart: {error}")
        self.engine.logs.end()
        self.engine.router.discard_server_messages()
        if self.jetstream is not None:
            self.jetstream.shut_down(str(error))

    # -- inspection ---------------------------------------------------------------------------------------------

    def page(self, name: str, query: Mapping[str, str], now: Nanos) -> Answer | None:
        """Return the HTTP monitoring page ``name`` at time ``now``, or None if no such page exists (EVT-MON-001)."""
        from refjs.core.broker.monitoring.page_options import UrlOptions  # noqa: PLC0415 - rarely needed
        from refjs.core.broker.monitoring.pages import render_http_page  # noqa: PLC0415 - rarely needed

        self.engine.now = max(self.engine.now, now)
        return render_http_page(self.source, name, UrlOptions(query))

    def check_invariants(self) -> None:
        """Assert all invariants of the broker's JetStream state."""
        if self.jetstream is not None:
            self.jetstream.check_invariants()


def _needs_fsync(disk: Disk | None) -> bool:
    """Return whether an fsync of ``disk`` can make a difference."""
    return disk is not None and not isinstance(disk, MemoryDisk)


def _open_standalone_logs(options: BrokerOptions, disk: Disk | None, keys: Keyring | None) -> LocalLogs:
    """Return the logs for a standalone server."""
    return LocalLogs(
        disk if disk is not None else MemoryDisk(),
        options.server_name,
        keys if keys is not None else NoKeys(),
        options.sizes,
        accounts=[account.name for account in options.security.accounts],
    )
