"""The ``Link`` between a socket and the core of a test server.

A conversation takes control requests out of the traffic, and reports deliveries and acks to ``Reactions``. The core
never sees a control request, so no stream stores one and no rule affects one.
"""

import json
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final, Protocol, cast, final

from refjs.control import traffic
from refjs.control.api import Api
from refjs.control.fields import ControlError, Json
from refjs.control.frames import Frame, classify_client_frame, split_frames
from refjs.control.link import Link, list_pending_headers
from refjs.control.operations import SUBJECT_PREFIX, TOKEN_VARIABLE
from refjs.control.reactions import Reactions
from refjs.control.rules import Rule, Rules
from refjs.control.traffic import Traffic
from refjs.core.account.connection_kind import ConnectionKind
from refjs.core.api_json.delivery_requests import decode_pull_request
from refjs.core.broker.broker import Broker
from refjs.core.cluster.routes.events import NodeEffect, NodeEvent
from refjs.core.engine.connection import Connection
from refjs.core.engine.events import CloseConnection, ConnectionClosed, ConnectionOpened, Received, Send
from refjs.core.subject.grammar import matches
from refjs.core.types.guarantee import Guarantee
from refjs.core.types.message import Message
from refjs.core.types.units import Nanos, Subject
from refjs.core.wire import encode, headers
from refjs.core.wire.client import PING, ClientParser, MsgReceived, PingReceived
from refjs.core.wire.operations import Connect, Operation, Pong
from refjs.explain_rules import Recorder
from refjs.explain_rules.phrases import backtick, printable
from refjs.explain_rules.record import Decision, single_seq_ranges
from refjs.server.listen import at

_CONTROL: Final = SUBJECT_PREFIX.encode()
_PULLS_MAX: Final = 10_000
_NO_WEBSOCKET: Final = f"any web page can open a WebSocket, so control requests over one need {TOKEN_VARIABLE}"


class Watcher(Protocol):
    """A part of this process that sees all client traffic of a test server, and that chooses faults for it."""

    def choose_fault_rule(self, conversation: Conversation, seen: Traffic, message: Message) -> Rule | None:
        """Return the rule to apply to a message from or to a client, if any."""

    def record_sent(self, conversation: Conversation, data: bytes) -> None:
        """Record data that was written to a client."""

    def record_close_by_fault(self, conversation: Conversation) -> None:
        """Record that a fault has closed a connection."""


class Shared(Protocol):
    """The parts of a ``Sandbox`` that the connections of all its members share."""

    api: Api
    id: str
    now: Nanos
    rules: Rules
    reactions: Reactions
    recorder: Recorder
    watcher: Watcher | None
    without: list[Guarantee]
    used_guarantees: set[Guarantee]

    def schedule_after_delay(self, delay: Nanos, action: Callable[[], None]) -> None:
        """Run ``action`` after ``delay`` on the test clock."""

    def disturb_server(self, rule: Rule, stream: str, own: str) -> None:
        """Apply a rule to the leader of ``stream``, or to the server named ``own``."""


class Host(Protocol):
    """The ``Member`` to which a client is connected."""

    name: str
    broker: Broker
    pauses: int

    def turn(self, event: NodeEvent) -> None:
        """Pass an event to the core."""

    def emit(self, effect: NodeEffect) -> None:
        """Queue an effect for the event loop."""

    def flush(self) -> None:
        """Make the event loop perform the queued effects."""


@final
class Conversation(Link):
    """One client connection of a ``Member``."""

    def __init__(self, sandbox: Shared, member: Host, opened: ConnectionOpened) -> None:
        super().__init__()
        self.member = member
        self.conn = opened.conn
        self.pings = 0
        """The number of unanswered pings, including those that the core has sent."""
        self.is_silent = False
        """Whether the client has missed a round trip and has not answered since."""
        self._address = at(opened.host, opened.port)
        self._is_websocket = opened.kind is ConnectionKind.WEBSOCKET
        self._sandbox = sandbox
        self._parser = ClientParser()
        self._requests = 0
        """The number of control requests in progress. The socket stays open until they are answered."""
        self._reason = ""
        self._pulls: dict[tuple[str, str], Message] = {}
        """The client's last pull request for each stream and consumer."""

    @property
    def connection(self) -> Connection | None:
        """The core's state for this connection, or None if the core does not know the connection."""
        return None if self.is_closed else self.member.broker.engine.router.connections.get(self.conn)

    @property
    def name(self) -> str:
        """The name that the client gave in CONNECT, or else its address."""
        connection = self.connection
        return (connection.options.name if connection is not None else "") or self._address

    @property
    def is_reachable(self) -> bool:
        """Whether the client has finished its handshake, and its connection and its server work."""
        connection = self.connection
        return connection is not None and connection.greeted and not self.member.pauses

    def close(self, reason: str) -> None:
        """Stop passing traffic, and close the socket after the pending control requests have been answered."""
        if (connection := self.connection) is not None and connection.greeted:
            # A client with only its inbox for responses has no handler, so the clock need not wait for its return.
            subjects = [each.subject for each in connection.subs.values()]
            if self._pulls or not all(each.startswith(b"_INBOX.") and each.endswith(b"*") for each in subjects):
                self._sandbox.reactions.awaited.expect_reconnect(_stable_client_identity(connection), self.name)
                self._sandbox.reactions.lost_pulls |= {
                    pull.reply: (key, pull.payload())
                    for key, pull in self._pulls.items()
                    if decode_pull_request(pull.payload()).idle_heartbeat
                }
            if self._sandbox.watcher is not None:
                self._sandbox.watcher.record_close_by_fault(self)
        self.mark_ended()
        self._reason = reason
        if not self._requests:
            self.member.emit(CloseConnection(self.conn, reason))

    def mark_ended(self) -> None:
        """Record that the connection carries no more traffic."""
        self.is_closed = True
        self._sandbox.reactions.wake_waiter()

    def ping(self) -> None:
        """Send a PING. The PONG proves that the server has everything that the client wrote before."""
        self.pings += 1
        self._write_own_frame(PING)

    def notify_client_of_lost_pull(self, inbox: Subject, request: bytes) -> bool:
        """Tell the client that its pull request is gone, if it listens on ``inbox``. Return whether it was told."""
        sid = b"" if Guarantee.FAST_FAILOVER in self._sandbox.without else self._find_sid(inbox)
        if sid:
            self._sandbox.used_guarantees.add(Guarantee.FAST_FAILOVER)
            # jnats pulls again only after these headers have lowered its count of requested messages.
            status = headers.build(b"409 Leadership Change", list_pending_headers(request))
            self._write_own_frame(encode.message(inbox, sid, b"", len(status), status))
        return bool(sid)

    def _write_own_frame(self, data: bytes) -> None:
        """Write a frame of the test server itself, to which no rule applies."""
        if self._sandbox.watcher is not None:
            self._sandbox.watcher.record_sent(self, data)
        self._write_to_client(data)

    def _write_to_socket(self, data: bytes) -> None:
        self.member.emit(Send(self.conn, data))

    def _write_next_piece(self) -> None:
        super()._write_next_piece()
        self.member.flush()

    def _leave_client_waiting(self) -> None:
        self.mark_ended()
        self._schedule(0, partial(self.member.turn, ConnectionClosed(self.conn)))

    def _schedule(self, delay: Nanos, action: Callable[[], None]) -> None:
        self._sandbox.schedule_after_delay(delay, action)

    def _disturb_server(self, rule: Rule, stream: str) -> None:
        self._sandbox.disturb_server(rule, stream, self.member.name)

    def _choose_rule(self, frame: Frame) -> Rule | None:
        """Return the rule that applies to a frame, and record the hit for ``explain``."""
        sandbox, connection, seen, message = self._sandbox, self.connection, frame.seen, frame.message
        if connection is None or (connection.barred and message is not None):
            return None
        if sandbox.watcher and message and (chosen := sandbox.watcher.choose_fault_rule(self, seen, message)):
            return chosen
        identity = sandbox.rules.match(frame, self.name, sandbox.now)
        if identity is None:
            return None
        rule, subject = sandbox.rules[identity].rule, backtick(seen.subject.decode(errors="replace"))
        hit = f"the {seen.kind} message on {subject}" if message else "a frame of the connection"
        decision = Decision(
            "fault",
            f"Fault {identity} ({backtick(str(rule))}) hit {hit}.",
            change=f"End the fault with `heal {identity}`.",
            at=sandbox.now,
            account=connection.account.name,
            stream=seen.stream,
            consumer=seen.consumer,
            seqs=single_seq_ranges(seen.seq) if seen.seq else (),
            subject=printable(seen.subject),
            msg_id=printable(headers.get(message.headers() if message else b"", b"Nats-Msg-Id") or b""),
            client=printable(self.name),
        )
        sandbox.recorder.record.add(decision)
        return rule

    def _stream_name_for_subject(self, subject: Subject) -> str:
        """Return the name of the stream that stores what the client publishes on ``subject``, or an empty string."""
        connection, jetstream = self.connection, self.member.broker.jetstream
        streams = jetstream.streams.get(connection.account.name) if connection and jetstream else None
        for name, config in streams.configs.items() if streams is not None else ():
            if any(matches(each.encode(), subject) for each in config.subjects):
                return name
        return ""

    # -- from the client ------------------------------------------------------------------------------------------

    def receive(self, operations: list[Operation]) -> None:
        """Pass the client's operations to the core, except for control requests and messages that a rule takes."""
        reactions, has_rules = self._sandbox.reactions, bool(self._sandbox.rules or self._sandbox.watcher)
        passed: list[Operation] = []
        for operation in operations:
            if self.is_closed:
                return
            if isinstance(operation, Pong):
                self.pings, self.is_silent = max(0, self.pings - 1), False
                reactions.wake_waiter()
            elif isinstance(operation, Message):
                if operation.subject.startswith(_CONTROL):
                    self._pass_to_core(passed)  # These may include CONNECT, or the subscription for the reply.
                    passed = []
                    if self._start_control_request(operation):
                        continue
                seen = traffic.classify_inbound(operation.subject)
                if seen.kind == "pull" and len(self._pulls) < _PULLS_MAX:
                    self._pulls[seen.stream, seen.consumer] = operation
                reactions.record_client_message(seen, operation)
            if has_rules:
                frame = classify_client_frame(operation)
                if frame.seen.kind == "publish":
                    frame.seen = frame.seen._replace(stream=self._stream_name_for_subject(frame.seen.subject))
                self.pass_frame(frame)
            else:
                passed.append(operation)
        self._pass_to_core(passed)

    def _write_to_server(self, frame: Frame) -> None:
        self._pass_to_core([cast("Operation", frame.operation)])

    def _pass_to_core(self, operations: list[Operation]) -> None:
        if operations and not self.is_closed:
            self.member.turn(Received(self.conn, operations))
            if isinstance(operations[0], Connect) and (connection := self.connection) is not None:
                self._sandbox.reactions.record_connect(_stable_client_identity(connection))

    def _find_sid(self, reply: Subject) -> bytes:
        connection = self.connection
        subscriptions = connection.subs.values() if connection is not None and reply else ()
        return next((each.sid for each in subscriptions if matches(each.subject, reply)), b"")

    # -- control requests -----------------------------------------------------------------------------------------

    def _start_control_request(self, message: Message) -> bool:
        """Start a control request. Return False if the client may not publish it, which the core then reports."""
        connection = self.connection
        if connection is None or connection.barred or connection.closing:
            return False
        if connection.rights is not None and not connection.rights.may_publish(message.subject):
            return False
        self._requests += 1
        self._sandbox.api.run_in_background(self._serve_control_request(message, self._find_sid(message.reply)))
        return True

    async def _serve_control_request(self, message: Message, sid: bytes) -> None:
        api, reply = self._sandbox.api, Json()
        try:
            if self._is_websocket and not api.has_token:
                raise ControlError(_NO_WEBSOCKET, 403)  # noqa: TRY301 - handled like a wrong token
            api.check_auth_token(headers.get(message.headers(), b"Authorization") or b"")
        except ControlError as error:
            reply = error.reply()
        name = message.subject.removeprefix(_CONTROL).decode(errors="replace")
        reply = reply or await api.handle_control_request(self._sandbox.id, name, message.payload())
        if sid:
            self._write_own_frame(encode.msg(message.reply, sid, b"", json.dumps(reply).encode()))
        self._requests -= 1
        if self._reason:
            self.close(self._reason)
        self.member.flush()

    # -- to the client --------------------------------------------------------------------------------------------

    def send(self, data: bytes) -> None:
        """Write the core's output to the socket, except for the messages that a rule takes."""
        if self.is_closed:
            return
        sandbox = self._sandbox
        if sandbox.rules or sandbox.watcher or self._lost_replies or self._passes_only_replies or not self.info:
            for frame in split_frames(data):
                self.pass_from_server(frame)
        else:
            self._record_events(self._parser.feed(data))
            self._write_to_client(data)

    def _record_delivery(self, frame: Frame) -> None:
        self._record_events([frame.operation])
        if self._sandbox.watcher is not None:
            self._sandbox.watcher.record_sent(self, frame.data)

    def _record_events(self, events: Sequence[object]) -> None:
        for event in events:
            if isinstance(event, MsgReceived):
                self._sandbox.reactions.record_sent_message(self, traffic.classify_outbound(event.subject, event.reply))
            elif isinstance(event, PingReceived):
                self.pings += 1


def _stable_client_identity(connection: Connection) -> str:
    """Return what stays the same when a client reconnects."""
    return f"{connection.options.lang} {connection.options.name}"
