"""The simulated server behind ``refjs oracle``, which runs in virtual time.

After each oracle request, the server reports the data that it sent to each client and the time of its next timer.
"""

import base64
from typing import Final, final

from refjs.core.engine.options import BrokerOptions
from refjs.core.engine.timers import FAR
from refjs.core.types.release_behaviour import ReleaseBehaviour
from refjs.core.types.units import SECOND, Nanos
from refjs.core.wire import client as wire
from refjs.core.wire import headers
from refjs.core.wire.client import ClientParser, ErrReceived, MsgReceived, PingReceived
from refjs.oracle.question import Json, Question, QuestionError
from refjs.support.frames import decode_utf8_lossless, parse_headers, parse_status
from refjs.testing.virtual import VirtualClient, VirtualServer

EPOCH: Final[Nanos] = 1_704_067_200 * SECOND
"""The wall-clock time that corresponds to time 0 in the oracle: 2024-01-01T00:00:00Z."""

DEADLINES_MAX: Final = 10_000
"""The maximum number of timer deadlines that the oracle processes for one request.

Without a limit, a request to advance the clock by a long time could fire an enormous number of heartbeat timers.
"""

_SERVER_ID: Final = f"N{'REFJS' * 11}"
_OPTIONS: Final = b'{"verbose":false,"pedantic":false,"echo":true,"headers":true,"no_responders":true,"protocol":0}'


@final
class _Connection:
    """A client connection that oracle requests refer to by name.

    If the connection has no protocol parser, the oracle reports the raw bytes that the server sent on the connection.
    """

    def __init__(self, name: str, client: VirtualClient, parser: ClientParser | None) -> None:
        self.name = name
        self.client = client
        self.parser = parser
        self.subscriptions: dict[bytes, str] = {}
        """The subscription names, keyed by subscription ID."""


@final
class AskedServer:
    """A simulated server and its client connections. ``profile`` selects the nats-server release to emulate.

    A ``ping_interval`` of 0 disables pings.
    """

    def __init__(self, profile: ReleaseBehaviour, ping_interval: Nanos = 0) -> None:
        # With an in-memory disk, the timers for fsyncs and checkpoints would only show up in the oracle's responses.
        options = BrokerOptions(server_id=_SERVER_ID, profile=profile, ping_interval=ping_interval or FAR)
        options.sync_interval, options.timed_checkpoints = 0, False
        self._server = VirtualServer(options, now=EPOCH)
        self._connections: dict[str, _Connection] = {}
        self._sent: list[dict[str, Json]] = []
        self._sids = 0

    def execute_request(self, question: Question) -> dict[str, Json]:
        """Execute an oracle request and return the response. Raise ``QuestionError`` if the request fails."""
        self._sent = []
        self._run_operation(question)
        self._collect_output()
        due = self._server.broker.next_deadline()
        return {
            "now": self._server.now - EPOCH,
            "sent": self._sent,
            "next": None if due is None else max(due, self._server.now) - EPOCH,
        }

    def _run_operation(self, question: Question) -> None:
        match question.op:
            case "connect" | "open":
                self._open_client_connection(question)
            case "close":
                self._connections.pop(self._find_connection(question).name).client.close()
            case "send":
                self._find_connection(question).client.send(question.data)
            case "sub":
                self._subscribe(question, question.text("subject"))
            case "unsub":
                self._unsubscribe(question)
            case "pub":
                self._publish(question, question.text("reply"))
            case "request":
                self._send_request(question)
            case "wait":
                self._advance_clock(question.duration_field("time") if question.has_field("time") else None)
            case "restart":
                self._advance_clock_and_restart(question.duration_field("time"))
            case _:
                assert question.op == "new"  # A "new" request only creates the server, which the caller has done.

    # -- connections --------------------------------------------------------------------------------------------

    def _open_client_connection(self, question: Question) -> None:
        name = question.text("on", "c")
        if name in self._connections:
            raise QuestionError(f'The connection "{name}" is already open.')
        is_raw = question.op == "open"
        client = self._server.connect()
        self._connections[name] = _Connection(name, client, None if is_raw else ClientParser())
        if not is_raw:
            client.send(wire.connect(question.connect_options_json() or _OPTIONS))

    def _find_connection(self, question: Question) -> _Connection:
        name = question.text("on", "c")
        connection = self._connections.get(name)
        if connection is None:
            raise QuestionError(f'There is no open connection "{name}": send {{"op":"connect","on":"{name}"}} first.')
        return connection

    def _find_connection_with_parser(self, question: Question) -> _Connection:
        connection = self._find_connection(question)
        if connection.parser is None:
            raise QuestionError(
                f'The connection "{connection.name}" is raw: to use "{question.op}", open it with "connect".'
            )
        return connection

    # -- messages -----------------------------------------------------------------------------------------------

    def _subscribe(self, question: Question, subject: str) -> None:
        connection = self._find_connection_with_parser(question)
        self._sids += 1
        sid = b"%d" % self._sids
        connection.subscriptions[sid] = question.text("sub", question.text("subject"))
        connection.client.send(wire.sub(_encode_text(subject), sid, _encode_text(question.text("queue"))))

    def _unsubscribe(self, question: Question) -> None:
        name = question.text("sub")
        for connection in self._connections.values():
            for sid in [sid for sid, known in connection.subscriptions.items() if known == name]:
                connection.client.send(wire.unsub(sid, question.count("max")))
                return
        raise QuestionError(f'There is no subscription "{name}".')

    def _send_request(self, question: Question) -> None:
        inbox = f"_INBOX.{self._sids + 1}"
        self._subscribe(question, inbox)
        self._publish(question, inbox)

    def _publish(self, question: Question, reply: str) -> None:
        client, subject = self._find_connection_with_parser(question).client, _encode_text(question.text("subject"))
        block = _encode_text(question.text("header_block"))
        pairs = [
            (_encode_text(name), _encode_text(value)) for name, values in question.headers().items() for value in values
        ]
        if pairs:
            block = headers.build(b"", pairs)
        if block:
            client.send(wire.hpub(subject, block, question.data, _encode_text(reply)))
        else:
            client.send(wire.pub(subject, question.data, _encode_text(reply)))

    # -- time ---------------------------------------------------------------------------------------------------

    def _advance_clock(self, time: Nanos | None) -> None:
        """Advance the clock by ``time``, or to the server's next timer deadline if ``time`` is None."""
        server = self._server
        due = server.broker.next_deadline()
        until = server.now + time if time is not None else due or server.now
        _check_clock_limit(until)
        for _ in range(DEADLINES_MAX):
            if due is None or due > until:
                server.advance_to(max(until, server.now))
                return
            server.advance_to(max(due, server.now))
            self._collect_output()
            due = server.broker.next_deadline()

    def _advance_clock_and_restart(self, time: Nanos) -> None:
        _check_clock_limit(self._server.now + time)
        self._collect_output()
        self._server.now += time
        self._server.restart()

    # -- received data ---------------------------------------------------------------------------------------------

    def _collect_output(self) -> None:
        """Record the data that the server has sent to each connection since ``_collect_output`` was last called."""
        for connection in list(self._connections.values()):
            while data := connection.client.receive():
                if connection.parser is None:
                    self._record_output(connection, _payload_to_json(data))
                else:
                    self._record_events_and_answer_pings(connection, connection.parser.feed(data))
            if connection.client.closed:
                del self._connections[connection.name]
                self._record_output(connection, {"closed": True})

    def _record_events_and_answer_pings(self, connection: _Connection, events: list[wire.ServerEvent]) -> None:
        for event in events:
            match event:
                case MsgReceived():
                    self._record_output(
                        connection, _message_to_json(event, connection.subscriptions.get(event.sid, ""))
                    )
                case ErrReceived():
                    self._record_output(connection, {"error": event.text})
                case PingReceived():
                    connection.client.send(wire.PONG)
                case _:
                    pass  # The oracle hides INFO, PONG and +OK, as a client library would.

    def _record_output(self, connection: _Connection, what: dict[str, Json]) -> None:
        self._sent.append({"at": self._server.now - EPOCH, "on": connection.name, **what})


def _check_clock_limit(time: Nanos) -> None:
    if time >= FAR:
        raise QuestionError("The server clock cannot go beyond the year 2116.")


def _message_to_json(message: MsgReceived, sub: str) -> dict[str, Json]:
    reported: dict[str, Json] = {"sub": sub, "subject": decode_utf8_lossless(message.subject)}
    if message.reply:
        reported["reply"] = decode_utf8_lossless(message.reply)
    status = parse_status(message.headers)
    if status is not None:
        reported["status"], reported["description"] = status
    found = parse_headers(message.headers)
    if found:
        reported["headers"] = found
    return reported | _payload_to_json(message.payload)


def _payload_to_json(data: bytes) -> dict[str, Json]:
    try:
        return {"text": data.decode()}
    except UnicodeDecodeError:
        return {"base64": base64.b64encode(data).decode()}


def _encode_text(text: str) -> bytes:
    return text.encode("utf-8", "surrogateescape")
