"""Client connections and the handling of client protocol operations (catalogue PRO)."""

from typing import Final, assert_never, final

from refjs.core.account.connection_kind import ConnectionKind, TlsState
from refjs.core.account.subscription import Subscription
from refjs.core.account.verdict import Admitted, LoginRefused
from refjs.core.broker.clients.authenticator import Authenticator
from refjs.core.broker.clients.gradual_unsubscribe import GradualUnsubscribe
from refjs.core.broker.clients.login import Logins
from refjs.core.broker.clients.refusals import Refusals
from refjs.core.broker.clients.subscription_review import SubscriptionReviews
from refjs.core.engine import tracing
from refjs.core.engine.announcement import Announcement, Endpoint
from refjs.core.engine.closed_connections import STALE
from refjs.core.engine.connection import Connection
from refjs.core.engine.engine import Engine
from refjs.core.engine.events import ConnectionOpened
from refjs.core.engine.message_trace import DEST, may_be_traced
from refjs.core.engine.timers import Timer
from refjs.core.subject.grammar import has_wildcards, is_valid_literal, is_valid_pattern
from refjs.core.types.message import Message
from refjs.core.types.units import ConnId, Nanos, Subject
from refjs.core.wire import encode, headers
from refjs.core.wire.info import ClientView, ServerInfo
from refjs.core.wire.operations import (
    Connect,
    Ignored,
    Operation,
    Ping,
    Pong,
    Subscribe,
    Unsubscribe,
    Violation,
)
from refjs.core.wire.parser import CONTROL_LINE_EXCEEDED

_TOO_MANY: Final = "maximum connections exceeded"
_UNDERSCORE: Final = 95
_DOLLAR: Final = 36


@final
class Clients:
    """The manager of all client connections."""

    def __init__(self, engine: Engine, authenticator: Authenticator) -> None:
        self._engine = engine
        self._router = engine.router
        self._flow = engine.flow
        self._flow.handle_input = self._handle_postponed_input
        self.logins = Logins(engine, authenticator)
        self._guard = Refusals(engine)
        self._timers: dict[ConnId, Timer] = {}
        self.closed = engine.closed
        self._gradual_unsubscribe = GradualUnsubscribe(engine)
        self.reviews = SubscriptionReviews(engine)
        here = Endpoint(engine.options.host, engine.options.port)
        self.announcement = engine.options.announcement or Announcement(here, here)
        """The currently advertised addresses of this server and its cluster peers."""

    # -- connection lifecycle -----------------------------------------------------------------------------------

    def open(self, event: ConnectionOpened) -> None:
        """Register a new connection and send it INFO (PRO-INF-001)."""
        conn = event.conn
        connection = Connection(conn, event.host, event.port, self._engine.accounts.default, self._engine.now)
        connection.max_payload = self._engine.options.max_payload
        connection.kind = event.kind
        if event.kind is ConnectionKind.WEBSOCKET:
            connection.label = connection.label.replace(" - cid:", " - wid:")
        connection.tls = event.tls
        connection.cookies = event.cookies
        if self._router.observer is not None:
            connection.on_error = self._router.observer.error
        self._router.dirty.append(connection)
        if len(self._router.connections) >= self._engine.options.max_connections:
            connection.out.append(encode.info(self._encode_server_info(connection)))
            self._engine.log_client_error(connection, _TOO_MANY)
            connection.close_with_error(_TOO_MANY)
            return
        self._router.connections[conn] = connection
        self.closed.tally.connections += 1
        connection.account.connections[conn] = None
        self.logins.begin_login(connection)
        connection.out.append(encode.info(self._encode_server_info(connection)))
        timer = Timer(_Pinger(self, connection).on_timeout)
        self._timers[conn] = timer
        self._engine.timers.set(timer, self._engine.now + self._ping_interval(connection))

    def on_tls_established(self, conn: ConnId, tls: TlsState) -> None:
        """Record that the connection has completed its TLS handshake (PRO-AUT-012)."""
        connection = self._router.connections.get(conn)
        if connection is not None:
            connection.tls = tls

    def send_info_update(self, announcement: Announcement) -> None:
        """Send the updated server addresses to all clients that support asynchronous INFO (PRO-INF-007).

        A client that is still waiting for its first PONG receives the updated addresses after that PONG. Some client
        libraries fail to connect if any other message arrives before the first PONG.
        """
        self.announcement = announcement
        for connection in self._router.connections.values():
            if connection.greeted and connection.options.protocol:
                connection.out.append(encode.info(self._encode_server_info(connection)))
                self._router.dirty.append(connection)

    def enforce_reloaded_limits(self) -> None:
        """Apply the current limits to all clients, and close the newest clients if there are too many (CFG-RLD-003)."""
        connections = list(self._router.connections.values())
        for connection in connections:
            self.logins.reapply_limits(connection)
        for connection in connections[max(self._engine.options.max_connections, 0) :]:
            if not connection.closing:
                self._engine.log_client_error(connection, _TOO_MANY)
                connection.close_with_error(_TOO_MANY)
                self._router.dirty.append(connection)

    def send_lame_duck_notice(self, connection: Connection) -> None:
        """Send a lame duck notice to one client, if the client supports asynchronous INFO (EVT-REQ-004)."""
        if connection.greeted and connection.options.protocol:
            connection.out.append(encode.info(self._encode_server_info(connection, lame_duck=True)))
            self._router.dirty.append(connection)

    def close(self, conn: ConnId, reason: str) -> None:
        """Close a connection and remove its subscriptions, keeping its statistics for monitoring."""
        connection = self._router.connections.get(conn)
        if connection is None:
            return
        connection.ended = True
        if connection.unhandled:  # A client may close right behind a publish.
            operations, connection.unhandled = connection.unhandled, []
            self._handle_postponed_input(conn, operations)
        del self._router.connections[conn]
        if connection.output is not None:
            self._engine.outputs.discard(connection.output)
        self.closed.add(connection, reason, self._engine.now)
        if self._router.observer is not None:
            self._router.observer.on_connection_closed(connection, reason)
        self._engine.timers.cancel_and_release(self._timers.pop(conn))
        self.logins.forget(connection)
        subscriptions, connection.subs = list(connection.subs.values()), {}
        self._gradual_unsubscribe.unsubscribe_in_batches(connection.account, subscriptions)
        for farewell in self._engine.shutdown_hooks:
            farewell(conn)
        self._engine.hooks.disconnected(connection)

    def _encode_server_info(self, connection: Connection, *, confirm: bool = False, lame_duck: bool = False) -> bytes:
        options = self._engine.options
        info = ServerInfo(options.server_id or options.server_name, options.server_name, options.profile.release)
        info.headers = options.headers
        said = self.announcement
        endpoint = said.endpoint(connection.kind)
        info.host = endpoint.host
        info.port = endpoint.port
        info.tls_required = endpoint.tls_required
        info.tls_verify = endpoint.tls_verify
        info.tls_available = endpoint.tls_available
        info.connect_urls = list(said.elsewhere(connection.kind))
        info.lame_duck_mode = said.lame_duck or lame_duck
        info.cluster = options.cluster_name
        info.xkey = options.xkey
        info.domain = options.domain
        authenticator = self.logins.authenticator_of(connection)
        info.auth_required = authenticator.required if confirm else authenticator.announced
        info.jetstream = options.jetstream and not self._engine.is_jetstream_ended
        info.api_level = options.profile.info_api_level
        view = ClientView(connection.id, connection.host, connection.max_payload)
        if not confirm:
            view.nonce = connection.nonce
        else:
            view.account = connection.account.name
            view.account_is_system = connection.account is self._engine.accounts.system
        return info.encode(view)

    # -- operations ---------------------------------------------------------------------------------------------

    def receive(self, conn: ConnId, operations: list[Operation]) -> None:
        """Handle, in order, the protocol operations that were parsed from one socket read.

        Consecutive publishes are stored and acknowledged as a batch.
        """
        connection = self._router.connections.get(conn)
        if connection is None:
            return
        flow = self._flow
        if connection.unhandled:
            flow.postpone_input(connection, operations)
            return
        self._router.dirty.append(connection)
        self._router.speaker = connection
        # If a reload revoked some of the client's subscriptions, send those errors before any other reply.
        if self.reviews.waiting:
            self.reviews.recheck_connection_batch(conn)
        if connection.barred and self.logins.must_wait_for_login(connection, operations):
            return
        received, observer = connection.in_msgs, self._router.observer
        for index, operation in enumerate(operations):
            if connection.closing:
                return
            if flow.replied > flow.replies_max and not connection.ended:
                flow.postpone_input(connection, operations[index:])
                break
            if observer is not None:
                observer.on_client_operation(connection, operation)
            if isinstance(operation, Message):
                self._handle_publish(connection, operation)
                continue
            self._router.deliver_server_messages()
            self._handle_operation(connection, operation)
            if connection.barred and not connection.closing:
                self.logins.must_wait_for_login(connection, operations[index + 1 :])
                return
        self._router.deliver_server_messages()
        if connection.in_msgs != received:
            connection.active = self._engine.now

    def _handle_postponed_input(self, conn: ConnId, operations: list[Operation]) -> None:
        speaker = self._router.speaker
        self.receive(conn, operations)
        self._router.speaker = speaker

    def finish_password_login(self, conn: ConnId, *, matches: bool) -> None:
        """Complete a login after its password hash has been checked."""
        granted = self.logins.pop_pending_login_result(conn)
        if granted is not None:
            self.decide(conn, granted if matches else LoginRefused())

    def decide(self, conn: ConnId, verdict: Admitted | LoginRefused) -> None:
        """Complete a pending login, and then process the operations that the client sent in the meantime."""
        connection = self._router.connections.get(conn)
        if connection is not None:
            held = self.logins.decide(connection, verdict)
            if held:
                self._handle_postponed_input(conn, held)

    def _handle_operation(self, connection: Connection, operation: Operation) -> None:
        match operation:
            case Message():
                self._handle_publish(connection, operation)
            case Subscribe():
                self._handle_subscribe(connection, operation)
            case Unsubscribe():
                self._handle_unsubscribe(connection, operation)
            case Ping():
                self._handle_ping(connection)
            case Pong():
                if connection.pings_out:
                    connection.record_rtt(self._engine.now - connection.pinged)
                connection.pings_out = 0
            case Connect():
                if not connection.connected:
                    connection.record_rtt(self._engine.now - connection.started)
                connection.active = self._engine.now
                self.logins.connect(connection, operation)
            case Violation():
                if operation.text == CONTROL_LINE_EXCEEDED:
                    self._engine.log_client_error(connection, operation.text)
                connection.close_with_error(operation.text)
            case Ignored():
                pass
            case _:
                assert_never(operation)

    def _handle_ping(self, connection: Connection) -> None:
        connection.out.append(encode.PONG)
        if connection.connected and not connection.greeted:
            connection.greeted = True
            if connection.options.protocol:
                connection.out.append(encode.info(self._encode_server_info(connection, confirm=True)))

    def _handle_publish(self, connection: Connection, message: Message) -> None:
        reply = message.reply
        message.origin = connection
        connection.in_msgs += 1
        connection.in_bytes += len(message.body)
        options = connection.options
        if message.header_size and not self._engine.options.headers:
            self._engine.log_client_error(connection, "message headers not supported")
            connection.close_with_error("")
            return
        if len(message.body) > connection.max_payload and not self._guard.enforce_max_payload(connection, message):
            return
        if options.pedantic and message.subject != connection.literal:
            self._report_if_invalid_subject(connection, message.subject)
        if message.header_size and not self._authorize_and_start_trace(connection, message):
            return
        asked, mappings = message.subject, connection.account.mappings
        if mappings is not None:
            mapped = mappings.map_subject(asked, self._engine.rng)
            message = message if mapped == asked else message.with_routing_subject(mapped)
        subject, rights = message.subject, connection.rights
        if _is_reserved_subject(subject) or (rights is not None and not rights.may_publish(subject)):
            self._refuse_publish(connection, asked, subject)
            return
        if reply and _is_reserved_reply(reply):
            self._guard.refuse_reserved_reply(connection, reply)
            self._router.trace = None
            return
        if options.verbose:
            connection.send_ok_if_verbose()
        if self._router.trace is not None:
            self._trace_ingress(connection, asked, subject)
        received = self._router.publish(connection.account, message)
        if self._router.trace is not None:
            tracing.end_trace_and_route_message(self._engine)
        if not received:
            self._report_no_subscribers(connection, message)

    def _report_no_subscribers(self, connection: Connection, message: Message) -> None:
        if self._router.observer is not None:
            self._router.observer.on_message_without_receiver(connection, message)
        if message.reply and connection.options.no_responders:
            self._send_no_responders(connection, message.subject, message.reply)

    def _report_if_invalid_subject(self, connection: Connection, subject: Subject) -> None:
        """Send an error to a client in pedantic mode if its publish subject is not a valid literal."""
        if is_valid_literal(subject):
            connection.literal = subject
        else:
            connection.error("Invalid Publish Subject")

    def _refuse_publish(self, connection: Connection, asked: Subject, subject: Subject) -> None:
        """Reject a publish. ``asked`` is the original subject, and ``subject`` is the subject after mapping."""
        self._guard.refuse_publish(connection, subject)
        if self._router.trace is not None:
            text = subject.decode("utf-8", "replace")
            self._trace_ingress(connection, asked, subject, f'Permissions Violation for Publish to "{text}"')
            tracing.end_trace_and_route_message(self._engine)

    # -- tracing ------------------------------------------------------------------------------------------------

    def _authorize_and_start_trace(self, connection: Connection, message: Message) -> bool:
        """Start tracing a message if its headers or its account's settings request a trace (PRO-TRC-001).

        Return False if the client is not allowed to publish to the trace destination that its message names. If this
        method returns False, the caller drops the message.
        """
        block = message.headers()
        if not may_be_traced(block):
            return True
        target = tracing.find_trace_destination(self._engine, connection.account, block)
        rights = connection.rights
        if not target:
            return True
        is_forbidden = _is_reserved_subject(target) or (rights is not None and not rights.may_publish(target))
        if is_forbidden and target == headers.get(block, DEST):
            self._guard.refuse_publish(connection, target)
            return False
        tracing.begin_message_trace(self._engine, connection.account, target, block, len(message.body))
        return True

    def _trace_ingress(self, connection: Connection, asked: Subject, subject: Subject, error: str = "") -> None:
        trace = self._router.trace
        if trace is not None:
            trace.record_client_ingress(connection.id, connection.options.name, connection.account.name, asked, error)
            if subject != asked:
                trace.record_subject_mapping(subject)

    def _send_no_responders(self, connection: Connection, subject: bytes, reply: bytes) -> None:
        """Send a "no responders" status to the requester's own reply subscription (PRO-DLV-008)."""
        pairs = [(b"Nats-Subject", subject)] if self._engine.profile.no_responders_subject else []
        block = headers.build(b"503", pairs)
        for subscription in connection.account.route(reply).plain:
            if subscription.client is connection:
                connection.out.append(encode.hmsg(reply, subscription.sid, b"", len(block), block))
                subscription.delivered += 1
                if 0 < subscription.max_msgs <= subscription.delivered:
                    self._remove_subscription(connection, subscription)
                return

    def _handle_subscribe(self, connection: Connection, operation: Subscribe) -> None:
        subject, queue = operation.subject, operation.queue
        connection.active = self._engine.now
        if not self._guard.authorize_subscribe(connection, operation):
            return
        # If the subscription ID is already in use, keep the existing subscription (PRO-OPS-014).
        if operation.sid in connection.subs:
            connection.send_ok_if_verbose()
            return
        if not is_valid_pattern(subject):
            connection.error("Invalid Subject")
            return
        subscription = Subscription(subject, queue, client=connection, sid=operation.sid)
        rights = connection.rights
        if rights is not None and rights.filters and has_wildcards(subject):
            subscription.rights = rights
        connection.subs[operation.sid] = subscription
        connection.account.subscribe(subscription)
        connection.send_ok_if_verbose()

    def _handle_unsubscribe(self, connection: Connection, operation: Unsubscribe) -> None:
        connection.active = self._engine.now
        subscription = connection.subs.get(operation.sid)
        if subscription is not None:
            if operation.max_msgs > subscription.delivered:
                subscription.max_msgs = operation.max_msgs
            else:
                self._remove_subscription(connection, subscription)
        connection.send_ok_if_verbose()

    def _remove_subscription(self, connection: Connection, subscription: Subscription) -> None:
        self._router.end(connection, subscription)

    # -- liveness -----------------------------------------------------------------------------------------------

    def _ping_interval(self, connection: Connection) -> Nanos:
        options = self._engine.options
        by_websocket = connection.kind is ConnectionKind.WEBSOCKET
        interval = (options.websocket_ping_interval if by_websocket else 0) or options.ping_interval
        return max(interval, 1)  # A negative interval would send all pings in one turn.

    def ping_or_close_stale(self, connection: Connection) -> None:
        """Send a PING, or close the connection as stale if too many PINGs are unanswered (PRO-LIV-001)."""
        engine = self._engine
        self._router.dirty.append(connection)
        if connection.is_paused:  # Its answer may be among the input that the server does not read.
            connection.pings_out = 0
        if connection.pings_out >= engine.options.ping_max:
            connection.close_with_error(STALE)
            return
        connection.pings_out += 1
        connection.pinged = engine.now
        connection.out.append(encode.PING)
        engine.timers.set(self._timers[connection.id], engine.now + self._ping_interval(connection))


@final
class _Pinger:
    """The timer callback that pings one connection."""

    def __init__(self, clients: Clients, connection: Connection) -> None:
        self._clients = clients
        self._connection = connection

    def on_timeout(self, now: Nanos) -> None:
        self._clients.ping_or_close_stale(self._connection)


_BARE_REPLIES: Final = (b"$JS.", b"_GR_.")
"""Reply subjects that nats-server accepts even though no message can be sent to them [observed 2.15.3]."""


def _is_reserved_subject(subject: bytes) -> bool:
    first = subject[0]
    if first != _UNDERSCORE and first != _DOLLAR:  # noqa: PLR1714 (ten times faster under mypyc)
        return False
    return subject.startswith(b"_GR_.") or subject.startswith(b"$NRG.")  # noqa: PIE810 (twice as fast under mypyc)


def _is_reserved_reply(reply: bytes) -> bool:
    first = reply[0]
    if first != _UNDERSCORE and first != _DOLLAR:  # noqa: PLR1714 (ten times faster under mypyc)
        return False
    is_ours = reply.startswith(b"$JS.") or reply.startswith(b"_R_.") or reply.startswith(b"_GR_.")  # noqa: PIE810
    return is_ours and reply not in _BARE_REPLIES
