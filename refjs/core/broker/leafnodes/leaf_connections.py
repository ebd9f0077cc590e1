"""Inbound connections from leaf nodes and outbound connections to hubs (catalogue LEAF-CON).

This module and ``leafnode_login`` implement the lifecycle of a leaf node connection. The ``leafnode_link`` module
handles the subscription interest and the messages that cross a leaf node connection.
"""

from dataclasses import replace
from typing import Final, assert_never, final

from refjs.core.account.account import Account
from refjs.core.account.connection_kind import ConnectionKind, TlsState
from refjs.core.account.verdict import Admitted, LoginRefused, Undecided
from refjs.core.broker.clients.authenticator import Authenticator
from refjs.core.broker.leafnodes.leafnode_link import LeafLink, Neighbour
from refjs.core.broker.leafnodes.leafnode_login import CLUSTER_WITH_SPACES, SAME_CLUSTER, LeafLogins
from refjs.core.broker.leafnodes.leafnode_permissions import is_blocked_by_default
from refjs.core.broker.leafnodes.loop_detection import ERROR_TEXT, RETRY_DELAY, LoopDetection
from refjs.core.engine import tracing
from refjs.core.engine.announcement import Announcement
from refjs.core.engine.closed_connections import STALE, close_reason_for_error
from refjs.core.engine.connection import Connection
from refjs.core.engine.engine import Engine
from refjs.core.engine.events import HubReached, LeafOpened
from refjs.core.engine.message_trace import DEST, LEAF, Party, may_be_traced
from refjs.core.engine.timers import Timer
from refjs.core.subject.account_hash import OWN, REMOTE, expand_hash_placeholders
from refjs.core.subject.grammar import is_valid_pattern
from refjs.core.types.log_line import Level, LogLine
from refjs.core.types.quoting import go_quote
from refjs.core.types.units import SECOND, ConnId, Nanos, Subject
from refjs.core.wire import encode, headers, leaf
from refjs.core.wire.leaf import ErrorGiven, InfoGiven, InterestBegan, InterestEnded, LeafMessage, LeafOperation
from refjs.core.wire.leaf_info import LeafConnect, LeafInfo, parse_info
from refjs.core.wire.operations import Connect, Ignored, Ping, Pong, Violation

OLD_VERSION_DELAY: Final = 5 * SECOND
_DUPLICATE: Final = "Duplicate Remote LeafNode Connection"
_OLD_VERSION_TEXT: Final = "connection rejected since minimum version required is"
_OF_SYSTEM: Final = (b"$SYS.REQ.", b"$SYS.DEBUG.")
_OF_OTHER_ACCOUNTS: Final = (b"$SYS.REQ.ACCOUNT.PING.", b"$SYS.REQ.SERVER.PING.")
_OPERATION_BYTES: Final = 128
"""What a held operation counts for, apart from a message's body."""


@final
class LeafConnections:
    """The manager of all leaf node connections, keyed by connection ID."""

    def __init__(self, engine: Engine, authenticator: Authenticator) -> None:
        self._engine = engine
        self._router = engine.router
        self._logins = LeafLogins(engine, authenticator)
        self._connections: dict[ConnId, Connection] = {}
        self._remotes: dict[ConnId, HubReached] = {}
        self.links: dict[ConnId, LeafLink] = {}
        self._timers: dict[ConnId, Timer] = {}
        self._held: dict[ConnId, list[LeafOperation]] = {}
        """The operations that have arrived while a login is pending (LEAF-CON-005)."""
        self._loops = LoopDetection(engine.rng)
        self._cluster_name = engine.options.cluster_name

    # -- connection lifecycle -----------------------------------------------------------------------------------

    def accept_inbound(self, event: LeafOpened) -> None:
        """Register an inbound leaf node connection and send it INFO (LEAF-CON-001)."""
        connection = self._register_connection(
            Connection(event.conn, event.host, event.port, self._default_account(), self._engine.now)
        )
        connection.kind = event.kind
        connection.tls = event.tls
        self._logins.send_initial_info(connection)
        connection.barred = True
        self._set_timer(connection, self._engine.options.leaf.auth_timeout)
        self._log(Level.INFO, connection, "Leafnode connection created ")

    def send_connect_to_hub(self, event: HubReached) -> None:
        """Respond to a hub's INFO with CONNECT (LEAF-CON-002)."""
        wanted = event.remote.account
        account = self._engine.accounts.get(wanted) if wanted else self._default_account()
        belongs_to = account if account is not None else self._default_account()
        connection = Connection(event.conn, event.host, event.port, belongs_to, self._engine.now)
        connection.kind = ConnectionKind.LEAF_REMOTE
        connection.tls = event.tls
        self._register_connection(connection)
        where = f"({event.remote.address}) " if event.remote.address else ""
        self._log(Level.INFO, connection, f"Leafnode connection created for account: {connection.account.name} {where}")
        if account is None:
            connection.closing = "Missing Account"
        elif not event.info.is_leaf_port:
            self._log(Level.ERROR, connection, "attempted to connect to wrong port")
            connection.closing = "Incorrect Port"
        else:
            self._remotes[event.conn] = event
            connection.out.append(leaf.connect(self._logins.answer(event, connection.account).encode()))
            self._set_timer(connection, self._engine.options.leaf.auth_timeout)

    def on_tls_established(self, conn: ConnId, tls: TlsState) -> None:
        """Record that the connection has completed its TLS handshake."""
        connection = self._connections.get(conn)
        if connection is not None:
            connection.tls = tls

    def close(self, conn: ConnId, reason: str) -> None:
        """Remove a leaf node connection and all of its remote subscriptions."""
        connection = self._connections.pop(conn, None)
        if connection is None:
            return
        if connection.output is not None:
            self._engine.outputs.discard(connection.output)
        link = self.links.pop(conn, None)
        remote = self._remotes.pop(conn, None)
        self._held.pop(conn, None)
        self._engine.timers.cancel_and_release(self._timers.pop(conn))
        self._logins.forget(connection)
        if link is not None:
            self._engine.closed.add(connection, reason, self._engine.now)
            link.end()
            if connection.kind is not ConnectionKind.LEAF_REMOTE:
                self._engine.hooks.disconnected(connection)
        name = f" - Remote: {link.neighbour.name}" if link is not None and link.neighbour.name else ""
        if name and remote is not None and remote.remote.address:
            name += f", Host: {remote.remote.address}"
        self._log(Level.INFO, connection, f"Leafnode connection closed: {reason}{name}")

    def extra_reconnect_delay(self, connection: Connection) -> Nanos:
        """Return the extra delay before reconnecting to a hub.

        The extra delay applies after a loop, a cluster name clash or a version error, because an immediate retry would
        fail again.
        """
        if connection.closing.startswith((ERROR_TEXT, SAME_CLUSTER)):
            return RETRY_DELAY
        return OLD_VERSION_DELAY if connection.closing.startswith(_OLD_VERSION_TEXT) else 0

    def _default_account(self) -> Account:
        return self._engine.accounts.default

    def _register_connection(self, connection: Connection) -> Connection:
        self._connections[connection.id] = connection
        self._router.dirty.append(connection)
        self._timers[connection.id] = Timer(_Watch(self, connection).on_timeout)
        return connection

    def _set_timer(self, connection: Connection, delay: Nanos) -> None:
        due = self._engine.now + delay
        ends = _credentials_expiry(connection)
        self._engine.timers.set(self._timers[connection.id], due if ends is None else min(due, ends))

    def _log(self, level: Level, connection: Connection, text: str) -> None:
        tag = "lid_ws" if connection.kind is ConnectionKind.LEAF_WEBSOCKET else "lid"
        name = f"{connection.host}:{connection.port} - {tag}:{connection.id}"
        self._engine.lines.append(LogLine(level, f"{name} - {text}"))

    def _close_with_error(self, connection: Connection, text: str) -> None:
        """Log an error, send it to the remote server and close the connection."""
        if text:
            self._log(Level.ERROR, connection, text)
        connection.close_with_error(text)

    # -- operations ---------------------------------------------------------------------------------------------

    def receive(self, conn: ConnId, operations: list[LeafOperation]) -> None:
        """Handle, in order, the leaf node protocol operations that were parsed from one socket read."""
        connection = self._connections.get(conn)
        if connection is None:
            return
        self._router.dirty.append(connection)
        connection.pings_out = 0  # On a slow link, the answer to a PING can be minutes behind.
        for operation in operations:
            if not isinstance(operation, LeafMessage):  # Consecutive messages are stored and acknowledged as a batch.
                self._router.deliver_server_messages()
            if connection.closing:
                break
            if self._held and self._logins.is_login_pending(connection):
                self._hold_operation(connection, operation)
            elif connection.barred and not isinstance(operation, Connect | InfoGiven | Violation):
                self._close_with_error(connection, "Authorization Violation")
                break
            else:
                self._handle_operation(connection, operation)
                if not isinstance(operation, LeafMessage):
                    self._router.deliver_server_messages()
        self._router.deliver_server_messages()

    def _hold_operation(self, connection: Connection, operation: LeafOperation) -> None:
        self._held[connection.id].append(operation)
        connection.held_size += _OPERATION_BYTES + (len(operation.body) if isinstance(operation, LeafMessage) else 0)
        if connection.held_size > self._engine.options.flow.held_during_login:
            self._close_with_error(connection, "Authentication Timeout")

    def _handle_operation(self, connection: Connection, operation: LeafOperation) -> None:
        match operation:
            case LeafMessage():
                self._authorize_and_deliver_message(connection, operation)
            case InterestBegan():
                self._handle_subscribe(connection, operation)
            case InterestEnded():
                link = self.links.get(connection.id)
                if link is not None:
                    link.remove_remote_interest(operation)
            case Connect():
                self._handle_connect(connection, operation)
            case InfoGiven():
                self._activate_on_hub_info(connection, operation)
            case ErrorGiven():
                self._log_and_apply_remote_error(connection, operation.text)
            case Ping():
                connection.out.append(encode.PONG)
            case Pong():
                connection.record_rtt(self._engine.now - connection.pinged)
            case Violation():
                connection.close_with_error(operation.text)
            case Ignored():
                pass
            case _:
                assert_never(operation)

    # -- the handshake ------------------------------------------------------------------------------------------

    def _handle_connect(self, connection: Connection, operation: Connect) -> None:
        """Handle CONNECT from an inbound leaf node, and accept or reject the leaf node (LEAF-CON-004, LEAF-AUT-001)."""
        if connection.kind is ConnectionKind.LEAF_REMOTE:
            return
        checked = self._logins.authenticate_connect(connection, operation.options)
        if isinstance(checked, Undecided):
            self._engine.timers.set(self._timers[connection.id], None)  # The auth callout has its own timeout.
            self._held[connection.id], connection.held_size = [], 0
        else:
            self._accept_or_reject_leaf(connection, checked)

    def finish_password_login(self, conn: ConnId, *, matches: bool) -> None:
        """Complete a leaf node's login after its password hash has been checked."""
        granted = self._logins.pop_pending_login_result(conn)
        if granted is not None:
            self.decide(conn, granted if matches else LoginRefused())

    def decide(self, conn: ConnId, verdict: Admitted | LoginRefused) -> None:
        """Complete the pending login of a leaf node, and handle the operations that it has sent meanwhile."""
        connection = self._connections.get(conn)
        checked = self._logins.complete_pending_login(connection, verdict) if connection is not None else None
        if connection is not None and checked is not None and not connection.closing:
            self._accept_or_reject_leaf(connection, checked)
            self.receive(conn, self._held.pop(conn, []))

    def _accept_or_reject_leaf(self, connection: Connection, admitted: LeafConnect | LoginRefused) -> None:
        if isinstance(admitted, LoginRefused):
            if admitted.reason:
                self._log(Level.ERROR, connection, admitted.reason)
            connection.close_with_error(admitted.text)
            return
        limit = connection.account.config.limits.max_leafnodes
        known = self.links.get(connection.id)
        if known is None and 0 <= limit <= len(connection.account.leafnodes) + connection.account.remote.leafnodes:
            self._close_with_error(connection, "maximum account active connections exceeded")
            return
        self._close_duplicate_connections(connection, admitted)
        if connection.closing:
            return
        link = (
            known
            if known is not None
            else self._create_and_register_link(connection, self._remote_server_from_connect(admitted))
        )
        connection.out.append(encode.info(self._logins.accept_and_encode_info(link, admitted)))
        if known is None:
            self._activate_link(link)
            self._engine.hooks.connected(connection)

    def recheck_logins(self) -> None:
        """After a reload, close the leaf nodes whose credentials, account or permissions changed (PRO-AUT-008)."""
        for link in list(self.links.values()):
            if not self._logins.is_login_still_valid(link.connection):
                self._router.dirty.append(link.connection)
                link.connection.closing = "Credentials Revoked"

    def _remote_server_from_connect(self, said: LeafConnect) -> Neighbour:
        neighbour = Neighbour(said.name, said.server_id)
        neighbour.cluster = said.cluster
        neighbour.domain = said.domain
        neighbour.protocol = said.protocol
        neighbour.account = said.remote_account
        neighbour.is_hub = said.is_hub
        neighbour.isolated = said.isolate or self._engine.options.leaf.isolate
        return neighbour

    def _close_duplicate_connections(self, connection: Connection, said: LeafConnect) -> None:
        """Close any older leaf node connection that has the same remote server and accounts as a new connection.

        When a leaf node connects again, its previous connection is assumed to be stale.
        """
        for link in list(self.links.values()):
            known = link.neighbour
            same = (known.name, known.account) == (said.name, said.remote_account)
            if said.name and said.remote_account and same and link.connection.account is connection.account:
                self._router.dirty.append(link.connection)
                self._close_with_error(link.connection, _DUPLICATE)

    def send_info_update(self, announcement: Announcement) -> None:
        """Send changed URLs to all inbound leaf nodes (LEAF-RMT-001), and react to a new cluster name."""
        options = self._engine.options
        if self._cluster_name != options.cluster_name:
            self._cluster_name = options.cluster_name
            self._close_hub_connections()
        urls, ws_urls = announcement.leafnode_urls or options.leaf.urls, announcement.ws_connect_urls
        if (urls, ws_urls) == (options.leaf.urls, options.leaf.ws_urls):
            return
        options.leaf = replace(options.leaf, urls=urls, ws_urls=ws_urls)
        for link in self.links.values():
            if link.connection.id not in self._remotes:
                link.connection.out.append(encode.info(self._logins.encode_info_update(link.connection)))
                self._router.dirty.append(link.connection)

    def _close_hub_connections(self) -> None:
        """Close the connections to hubs, which know this cluster by its former name (LEAF-CLU-003)."""
        for conn in self._remotes:
            connection = self._connections[conn]
            connection.closing = connection.closing or "Cluster Name Conflict"
            self._router.dirty.append(connection)

    def _activate_on_hub_info(self, connection: Connection, operation: InfoGiven) -> None:
        """Activate a connection to a hub when the hub confirms the login with an INFO message.

        After the hub has confirmed the login, further INFO messages are ignored.
        """
        info = parse_info(operation.record)
        if info is None:
            connection.close_with_error("")
            return
        event = self._remotes.get(connection.id)
        if event is not None and info.account and connection.id not in self.links:
            self._activate_link(self._create_hub_link(connection, event, info))

    def _create_hub_link(self, connection: Connection, event: HubReached, info: LeafInfo) -> LeafLink:
        neighbour = Neighbour(info.server_name, info.server_id)
        neighbour.cluster = info.cluster
        neighbour.domain = info.domain
        neighbour.protocol = info.protocol
        neighbour.max_payload = 0 if self._engine.options.flow.imitates_release else event.info.max_payload
        neighbour.account = info.account
        neighbour.is_hub = not event.remote.is_hub
        neighbour.isolated = event.remote.isolate
        link = self._create_and_register_link(connection, neighbour)
        sides = {OWN: connection.account.name, REMOTE: info.account}
        link.incoming.apply_allow_deny_lists(info.imports)
        link.incoming.deny_subjects([expand_hash_placeholders(each, sides) for each in event.remote.deny_imports])
        link.outgoing.apply_allow_deny_lists(info.exports)
        link.outgoing.deny_subjects([expand_hash_placeholders(each, sides) for each in event.remote.deny_exports])
        return link

    def _create_and_register_link(self, connection: Connection, neighbour: Neighbour) -> LeafLink:
        link = LeafLink(self._engine, connection, neighbour, self._builtin_service_prefixes(connection.account))
        connection.connected = True
        connection.barred = False
        self.links[connection.id] = link
        return link

    def _builtin_service_prefixes(self, account: Account) -> tuple[Subject, ...]:
        """Return the subject prefixes of the built-in services offered to leaf nodes (LEAF-DOM-001, LEAF-DOM-002)."""
        services = [b"$JS.API."] if self._allows_jetstream_traffic(account) else []
        return (*services, *(_OF_SYSTEM if account is self._engine.accounts.system else _OF_OTHER_ACCOUNTS))

    def _allows_jetstream_traffic(self, account: Account) -> bool:
        """Return whether an empty ``default_js_domain`` lets the account's JetStream subjects cross (LEAF-PRM-004)."""
        options = self._engine.options
        return not options.domain and (account.name, "") in options.default_js_domains

    def _activate_link(self, link: LeafLink) -> None:
        """Send this server's subscriptions to the remote server, and send a PING to measure the round-trip time.

        The subscriptions that are sent include the one used to detect leaf node loops.
        """
        account = link.connection.account
        self._loops.ensure_subscribed(account)
        if self._allows_jetstream_traffic(account):
            link.incoming.allow_jetstream()
            link.outgoing.allow_jetstream()
        self._log_jetstream_domains(link)
        link.begin()
        self.send_ping_and_reschedule(link.connection)

    def _log_jetstream_domains(self, link: LeafLink) -> None:
        """Log how the local and remote JetStream domains relate to each other (LEAF-RMT-002)."""
        here, there = self._engine.options.domain, link.neighbour
        if link.connection.account is self._engine.accounts.system:
            whose = f"{there.name}/{there.cluster}" if there.cluster else there.name
            self._log(Level.INFO, link.connection, f"System account connected from {whose}")
            why = (
                "domains differ"
                if here != there.domain or not self._engine.options.jetstream
                else "that is not supported by refjs"
            )
            self._log(Level.INFO, link.connection, f"JetStream not extended, {why}")
        elif here != there.domain or not self._engine.options.jetstream:
            self._log(
                Level.INFO,
                link.connection,
                f"JetStream using domains: local {go_quote(here)}, remote {go_quote(there.domain)}",
            )

    def _log_and_apply_remote_error(self, connection: Connection, text: str) -> None:
        """Log an error from the remote server. Some errors also delay the next reconnect attempt."""
        self._log(Level.ERROR, connection, f"Leafnode Error '{text}'")
        if text.startswith(ERROR_TEXT):
            connection.closing = text
        elif text == SAME_CLUSTER:
            why = "Leafnode connection dropped with same cluster name error"
            self._log(Level.ERROR, connection, f"{why}. Delaying attempt to reconnect for 30s")
            connection.closing = text
        elif text.startswith(_OLD_VERSION_TEXT):
            why = "Leafnode connection dropped due to minimum version requirement"
            self._log(Level.ERROR, connection, f"{why}. Delaying attempt to reconnect for 5s")
            connection.closing = text

    # -- interest and messages ----------------------------------------------------------------------------------

    def _handle_subscribe(self, connection: Connection, operation: InterestBegan) -> None:
        """Record a remote subscription after checking it for loops and permissions (LEAF-LOP-001, LEAF-PRM-001)."""
        link = self.links.get(connection.id)
        subject = operation.subject
        if link is None:
            return
        if not is_valid_pattern(subject):
            connection.error("Invalid Subscription")
        elif loop := self._loops.find_loop_error(connection.account, subject):
            self._close_with_error(connection, loop)
        elif not link.neighbour.is_hub and not link.outgoing.allows_any_matching_subject(subject):
            connection.close_with_error(
                f"Permissions Violation for Subscription to {go_quote(_decode_subject(subject))}"
            )
        else:
            link.add_remote_interest(operation)

    def _authorize_and_deliver_message(self, connection: Connection, operation: LeafMessage) -> None:
        """Deliver a remote message, or disconnect a leaf node that publishes on a forbidden subject (LEAF-PRM-001)."""
        link = self.links.get(connection.id)
        subject = operation.subject
        if link is None or (is_blocked_by_default(subject) and not self._allows_jetstream_traffic(connection.account)):
            return
        connection.in_msgs += 1
        connection.in_bytes += len(operation.body)
        if link.incoming.allows_subject(subject):
            mappings = connection.account.mappings
            target = subject if mappings is None else mappings.map_subject(subject, self._engine.rng)
            if operation.header_size and may_be_traced(operation.body[: operation.header_size]):
                self._deliver_with_optional_trace(link, operation, target)
            else:
                link.deliver(operation, target)
        elif not link.neighbour.is_hub:
            text = _decode_subject(subject)
            self._log(
                Level.ERROR, connection, f"Publish Violation on {go_quote(text)} - Check other side configuration"
            )
            connection.close_with_error(f"Permissions Violation for Publish to {go_quote(text)}")

    def _deliver_with_optional_trace(self, link: LeafLink, message: LeafMessage, target: Subject) -> None:
        """Deliver a remote message, and trace it if its headers or its account request a trace (PRO-TRC-003)."""
        connection, block = link.connection, message.body[: message.header_size]
        destination = tracing.find_trace_destination(self._engine, connection.account, block, continues=True)
        if not destination:
            link.deliver(message, target)
        elif (
            not link.to_hub
            and destination == headers.get(block, DEST)
            and not link.incoming.allows_subject(destination)
        ):
            text = go_quote(_decode_subject(destination))
            self._log(Level.ERROR, connection, f"Publish Violation - Subject {text}")
            connection.error(f"Permissions Violation for Publish to {text}")
        else:
            trace = tracing.begin_message_trace(self._engine, connection.account, destination, block, len(message.body))
            trace.record_server_ingress(
                Party(LEAF, connection.id, link.remote_name), connection.account.name, message.subject
            )
            if target != message.subject:
                trace.record_subject_mapping(target)
            link.deliver(message, target)
            tracing.end_trace_and_route_message(self._engine)

    # -- liveness -----------------------------------------------------------------------------------------------

    def ping_or_close(self, connection: Connection) -> None:
        """Ping an established leaf node connection, or close the connection if it is no longer usable.

        The connection is closed if its login timed out, its credentials expired or too many PINGs are unanswered.
        """
        self._router.dirty.append(connection)
        ends, options = _credentials_expiry(connection), self._engine.options
        if connection.id not in self.links:
            connection.close_with_error("Authentication Timeout")
        elif ends is not None and ends <= self._engine.now:
            connection.close_with_error("User Authentication Expired")
        elif connection.pings_out >= (options.leaf.ping_max or options.ping_max) and not connection.is_paused:
            connection.close_with_error(STALE)
        else:
            self.send_ping_and_reschedule(connection)

    def send_ping_and_reschedule(self, connection: Connection) -> None:
        """Send a PING and schedule the next liveness check."""
        connection.pings_out += 1
        connection.pinged = self._engine.now
        connection.out.append(encode.PING)
        self._set_timer(connection, self._engine.options.leaf.ping_interval or self._engine.options.ping_interval)

    def close_reason_of(self, connection: Connection) -> str:
        """Return the close reason that monitoring shows for a leaf node connection."""
        text = connection.closing
        if text.startswith((ERROR_TEXT, "Permissions Violation", CLUSTER_WITH_SPACES)):
            return "Protocol Violation"
        if text == SAME_CLUSTER:
            return "Cluster Names Identical"
        return "Minimum Version Required" if text.startswith(_OLD_VERSION_TEXT) else close_reason_for_error(text)


@final
class _Watch:
    """The timer callback for one leaf node connection."""

    def __init__(self, leafnodes: LeafConnections, connection: Connection) -> None:
        self._leafnodes = leafnodes
        self._connection = connection

    def on_timeout(self, now: Nanos) -> None:
        self._leafnodes.ping_or_close(self._connection)


def _credentials_expiry(connection: Connection) -> Nanos | None:
    """Return the time at which a leaf node's credentials expire, or None if they never expire (PRO-AUT-004)."""
    return connection.admitted.expires if connection.admitted is not None else None


def _decode_subject(subject: bytes) -> str:
    return subject.decode("utf-8", "surrogateescape")
