"""Turns the steps of one trace into bytes, and records the replies. The caller does the I/O."""

import json
import re
from collections.abc import Mapping
from dataclasses import field
from typing import Final, NamedTuple, assert_never, final

from refjs.conform.language.matching import Json
from refjs.conform.traces.moments import MOMENT, add_restart_delays
from refjs.conform.traces.setup import Setup
from refjs.conform.traces.trace import (
    ARCHIVE,
    MARK,
    PERCENT,
    SETTLED,
    Ack,
    Confirm,
    Connect,
    Disconnect,
    Disrupt,
    FormCluster,
    Operate,
    Request,
    Restart,
    Send,
    Step,
    Subscribe,
    Trace,
    Unsubscribe,
    Upload,
    has_restarts,
)
from refjs.core.lazy_dataclass import dataclass
from refjs.core.types.time_text import format_time
from refjs.core.types.units import MILLISECOND, SECOND, Nanos
from refjs.core.wire import client, headers
from refjs.core.wire.client import (
    ClientParser,
    ErrReceived,
    InfoReceived,
    MsgReceived,
    PingReceived,
    PongReceived,
)
from refjs.support.frames import decode_utf8_lossless, encode_header_block, encode_utf8_lossless

_OPTIONS: Final[Mapping[str, Json]] = {
    "verbose": False,
    "pedantic": False,
    "headers": True,
    "no_responders": True,
    "protocol": 1,
    "name": "trace",
}
_CREATES: Final = ("$JS.API.STREAM.CREATE.", "$JS.API.STREAM.RESTORE.")
_UNHURRIED: Final = ("$JS.API.CONSUMER.MSG.NEXT.", "$JS.API.CONSUMER.RESET.", "$JS.API.DIRECT.GET.")
"""The API subjects whose requests may get a delayed response or no response."""

_TIMEOUT: Final = 5 * SECOND
TIMEOUTS: Final = 2
"""The number of timeouts after which a trace shortens its waits, so that a hung server cannot stall it for minutes."""
_MISSES_MAX: Final = 5
"""If ``checks`` is set and ``timeouts`` is 0, a play ends after this many consecutive missing responses."""
_PATIENCE: Final = 200 * MILLISECOND
"""How long a case with restarts waits for a response to a publish, pull request or ack. There may be no response.

Without the wait, the next step could overtake the request inside a busy server.
"""
_PATIENT: Final = ("ask", "audit")
"""The prefixes of the names that test cases give their requests."""
_DISTANCE: Final = 12 * MILLISECOND

_ACK: Final = b"$JS.ACK."
_FLOW: Final = b"$JS.FC."
_PINGS: Final = re.compile(r"^ping\b", re.IGNORECASE | re.MULTILINE)
_STAMP: Final = re.compile(r"\{time (\w+)\}")
_CONSUMER_SEQ: Final = 6
_LONG_AGO: Final = "2020-01-01T00:00:00Z"
_NO_CONTENT: Final = b"NATS/1.0 204"
_PIN: Final = b"Nats-Pin-Id"
LOST: Final = "connection closed"
"""The error that is recorded when the server closes a connection."""


class Heard(NamedTuple):
    """A received message and its arrival time, in ns since the trace began."""

    at: Nanos
    message: MsgReceived


@dataclass(slots=True, kw_only=True)
class Recording:
    """The messages that a server sent during a trace, with the context that is needed to normalise them.

    ``began`` is the server's time at the start of the trace. ``late`` is the longest time by which any step was sent
    after its scheduled time, in ns. ``names`` holds the consumer names and pin IDs that the server assigned, keyed by
    the name of the request or subscription that first received them.
    """

    prefix: str
    began: Nanos = 0
    late: Nanos = 0
    server_names: dict[str, None] = field(default_factory=dict)
    """The server names that appeared in INFO messages.

    A server without a configured name gets a new name at each restart.
    """
    release: str = ""
    """The version that the server reported in INFO. The same version string also appears in stream metadata."""
    names: dict[str, str] = field(default_factory=dict)
    lanes: dict[str, list[Heard]] = field(default_factory=dict)
    errors: list[str] = field(default_factory=list)
    times: list[int] = field(default_factory=list)
    """The time at which each step was performed, in ms since the trace began."""
    ended: int = 0
    """The time at which recording stopped, in ms since the trace began."""
    absences: list[int] = field(default_factory=list)
    """The server's downtime at each restart, in ms."""
    killed: bool = False
    """Whether the server was killed during the trace, either by the trace itself or by another trace that ran
    concurrently.
    """
    delays: list[tuple[int, int]] = field(default_factory=list)
    """For each server restart, its scheduled time and the number of ms by which it delayed all later steps."""
    has_accounts: bool = False
    """Whether the trace has accounts of its own, so that their usage does not depend on other traces."""
    is_clustered: bool = False
    """Whether the trace is one for a cluster, even if a standalone server has played it."""
    needs_login: bool = False
    """Whether the server's latest INFO asked for a login."""


@final
@dataclass(slots=True)
class _Connection:
    """One connection of a trace."""

    account: str
    options: Mapping[str, Json] = field(default_factory=dict)
    lane: str = ""
    """The lane that records protocol events. It is empty for an account's main connection."""
    is_open: bool = True
    pings: int = 0
    parser: ClientParser = field(default_factory=ClientParser)


def is_answered_immediately(subject: str) -> bool:
    """Return whether ``subject`` is an API subject whose requests get an immediate response."""
    return subject.startswith("$JS.API.") and not subject.startswith(_UNHURRIED)


@final
class Player:
    """Sends the steps of one trace and records the replies.

    The trace has a main connection for each account, and one for each further client. A connection's key is its
    account, followed by a slash and the client if there is one. With ``checks``, a PING follows each step. With
    ``in_lockstep``, the steps are not sent at their scheduled times, so a timestamp placeholder means the time at which
    the step after it was sent.
    """

    def __init__(
        self, trace: Trace, prefix: str, *, checks: bool = False, in_lockstep: bool = False, timeouts: int = TIMEOUTS
    ) -> None:
        self.recording = Recording(prefix=prefix)
        self._checks = checks
        self._pings = checks or (in_lockstep and any(step.client for step in trace.steps))
        """Whether a PING follows each step, which keeps the next step on another connection from overtaking it."""
        self._sent: list[Nanos] | None = [] if in_lockstep else None
        self._lost = False
        self.finished = False
        self._trace = trace
        self._start: Nanos = 0
        self._acted: Nanos = 0
        self._delay: Nanos = 0
        self._next = 0
        self._is_patient = checks and has_restarts(trace)
        self._is_acked = self._is_patient and not any("no_ack" in _request_fields(step) for step in trace.steps)
        """Whether a publish normally gets a response, so that a longer wait for it rarely delays a batch."""
        self._timeout = _TIMEOUT
        self._timeouts_left = timeouts
        self._is_hurried = checks and not timeouts
        self.misses = 0
        """The number of awaited responses that have not arrived in time, since the last one that has."""
        self._awaited = ""
        self.setup = Setup()
        """The trace's current set-up, with its prefix filled in."""
        self.key = ""
        """The key of the connection of the latest step."""
        self._connections: dict[str, _Connection] = {}
        self.must_open = self.must_close = False
        """What the caller must do with the connection of the latest step, before it sends the step's bytes."""
        self._lanes: dict[bytes, str] = {}
        self._sids: dict[str, bytes] = {}
        self._open_lanes: dict[str, tuple[str, bytes]] = {}
        self._deliveries: dict[tuple[str, str], dict[bytes, None]] = {}
        self._flows: dict[str, bytes] = {}
        self._last: dict[str, tuple[str, str]] = {}
        """The consumer sequence and the stream sequence of the last message that each subscription received."""
        self._pin = ""
        self._archives: dict[str, list[bytes]] = {}

    @property
    def pending_pongs(self) -> int:
        """The number of PINGs that are still waiting for a PONG."""
        return 0 if self._lost else sum([each.pings for each in self._connections.values()])

    def set_start_time(self, start: Nanos, ahead: Nanos) -> None:
        """Set the start time of the trace."""
        self._start = start
        self.recording.began = start + ahead

    # -- sending --------------------------------------------------------------------------------------------------

    def next_step_time(self) -> Nanos:
        """Return when the next step is due, which is later than scheduled if a response is still outstanding."""
        timeout = _TIMEOUT if self.pending_pongs else self._timeout if self._awaited else self._min_step_interval()
        if self._timeouts_left <= 0 and timeout == _TIMEOUT:
            timeout = _PATIENCE
        return max(self._scheduled_time(), self._acted + timeout)

    def _scheduled_time(self) -> Nanos:
        steps = self._trace.steps
        at = steps[self._next].at if self._next < len(steps) else self._trace.end
        return self._start + self._delay + at * MILLISECOND

    def _min_step_interval(self) -> Nanos:
        """Return the minimum time between the previous step and the next step or the end of the trace.

        The minimum gap applies even if the previous step was sent late.
        """
        steps, at = self._trace.steps, self._next
        if at == 0:
            return 0
        if at == len(steps):
            return (self._trace.end - steps[-1].at) * MILLISECOND
        before = steps[at - 1]
        away = before.takes if isinstance(before, Restart) else 0
        planned = (steps[at].at - before.at - away) * MILLISECOND
        return max(min(planned, _DISTANCE), planned // 2)

    def start_next_step(self, now: Nanos) -> bytes:
        """Advance to the next step and return the bytes to send."""
        self.misses += bool(self._awaited)
        if self._next == len(self._trace.steps) or (self._is_hurried and self.misses >= _MISSES_MAX):
            self.finished = True
            self.recording.ended = max(now - self._start, 0) // MILLISECOND
            return b""
        self.recording.times.append(max(now - self._start, 0) // MILLISECOND)
        self.recording.late = max(self.recording.late, now - self._scheduled_time())
        if self._checks and (self._awaited or self.pending_pongs) and now >= self._acted + _TIMEOUT:
            self._timeouts_left -= 1
        self._awaited = ""
        self._acted = now
        step = self._trace.steps[self._next]
        self._next += 1
        if self._sent is not None:
            self._sent.append(now - self._start)
        self.key = f"{step.account}/{step.client}" if step.client else step.account
        if isinstance(step, Connect | Disconnect) or self.key not in self._connections:
            self._replace_connection(step)
        connection = self._connections[self.key]
        data = self._apply_and_encode_step(step) if connection.is_open else b""
        if data and self._pings:
            connection.pings += 1
            data += client.PING
        return data

    def _replace_connection(self, step: Step) -> None:
        """Replace the connection of a step's client."""
        old = self._connections.get(self.key)
        self.must_close, self.must_open = old is not None and old.is_open, not isinstance(step, Disconnect)
        options, lane = (step.options, step.lane) if isinstance(step, Connect) else ({}, f"-ERR {step.client}")
        self._connections[self.key] = _Connection(step.account, options, lane, self.must_open)
        self._open_lanes = {lane: each for lane, each in self._open_lanes.items() if each[0] != self.key}

    def discard_refused_step(self) -> bytes:
        """Forget the latest step, which the server has refused. Return the bytes that cancel its reply subscription."""
        self._next -= 1
        self._acted = self._start  # The next attempt takes this step's time.
        self.recording.times.pop()
        lane = getattr(self._trace.steps[self._next], "lane", "")
        self.recording.lanes.pop(lane, None)
        return client.unsub(self._sids[lane]) if self._open_lanes.pop(lane, None) else b""

    def _apply_and_encode_step(self, step: Step) -> bytes:
        match step:
            case Request():
                return self._encode_request(step)
            case Subscribe():
                return self._open_subscription(
                    step.lane, self._expand_placeholders_to_bytes(step.subject), encode_utf8_lossless(step.queue)
                )
            case Unsubscribe():
                self._open_lanes.pop(step.lane, None)
                return client.unsub(self._sids[step.lane], step.max) if step.lane in self._sids else b""
            case Send():
                self._connections[self.key].lane = step.lane
                self._connections[self.key].pings += len(_PINGS.findall(step.text))
                return self._expand_placeholders_to_bytes(step.text)
            case Upload():
                return self._encode_restore_upload(step)
            case Connect() | Disconnect() | FormCluster() | Operate() | Disrupt():
                self.recording.is_clustered |= isinstance(step, FormCluster)
                if isinstance(step, Operate | Disrupt):  # The caller performs the step if there is a real cluster.
                    self.record_outcome(step.lane, SETTLED)
                return b""
            case Ack():
                return self._encode_ack(step)
            case Confirm():
                return self._encode_flow_reply(step)
            case Restart():
                raise AssertionError("a restart must be performed by the player group")
            case _:
                assert_never(step)

    def record_outcome(self, lane: str, text: str) -> None:
        """Record ``text`` as the only message of a step that operates a cluster."""
        message = MsgReceived(b"_INBOX.", b"", b"", 0, encode_utf8_lossless(text))
        self.recording.lanes[lane] = [Heard(max(self._acted - self._start, 0), message)]

    def repeat_last_request(self) -> bytes:
        """Discard the response to the last request, and return the bytes that repeat the request."""
        step = self._trace.steps[self._next - 1]
        assert isinstance(step, Request)
        self.recording.lanes[step.lane].clear()
        reply = self._reply_subject(step.lane)
        return client.pub(
            self._expand_placeholders_to_bytes(step.subject),
            self._expand_placeholders_to_bytes(_request_body_text(step)),
            reply,
        )

    def _encode_request(self, step: Request) -> bytes:
        subject = self._expand_placeholders_to_bytes(step.subject)
        block = _build_header_block({name: self._expand_placeholders(value) for name, value in step.headers.items()})
        if step.lane and is_answered_immediately(step.subject):
            self._awaited, self._timeout = step.lane, _TIMEOUT
        elif self._is_patient and step.lane.startswith(_PATIENT):
            is_acked = self._is_acked and not step.subject.startswith("$JS.") and "Nats-Batch-Id" not in step.headers
            self._awaited, self._timeout = step.lane, SECOND if is_acked else _PATIENCE
        payload = self._expand_placeholders_to_bytes(_request_body_text(step)) * step.repeat
        earlier = self._encode_publish(subject, "", block, payload) * (step.copies - 1) if step.copies > 1 else b""
        return earlier + self._encode_publish(subject, step.lane, block, payload)

    def _encode_restore_upload(self, step: Upload) -> bytes:
        subject = self._first_reply_json(step.restore).get("deliver_subject")
        if not isinstance(subject, str):
            return b""
        self._awaited, self._timeout = step.lane, _TIMEOUT
        chunks, unheard = self._archives.get(step.archive, ()), self._reply_subject(f"{step.lane} chunk")
        data = b"".join([client.pub(encode_utf8_lossless(subject), chunk, unheard) for chunk in chunks])
        return data + self._encode_publish(encode_utf8_lossless(subject), step.lane, b"", b"")

    def _first_reply_json(self, lane: str) -> Mapping[str, Json]:
        """Return the JSON object in the first reply to a request, or an empty object."""
        try:
            body = json.loads(self.recording.lanes[lane][0].message.payload)
        except LookupError, ValueError, RecursionError:
            return {}
        return body if isinstance(body, dict) else {}

    def list_ack_subjects(self, account: str, consumer: str) -> list[bytes]:
        """Return the ack subjects of a consumer's deliveries, in the order in which ``Ack.nth`` counts them."""
        return sorted(
            self._deliveries.get((account, self._expand_placeholders(consumer)), {}), key=_consumer_seq_from_reply
        )

    def _encode_ack(self, step: Ack) -> bytes:
        delivered = self.list_ack_subjects(step.account, step.consumer)
        if not delivered:
            return b""
        if self._is_patient and step.lane and step.text in {"+ACK", "+TERM"}:
            self._awaited, self._timeout = step.lane, _PATIENCE
        return self._encode_publish(
            delivered[step.nth % len(delivered)], step.lane, b"", self._expand_placeholders_to_bytes(step.text)
        )

    def _encode_flow_reply(self, step: Confirm) -> bytes:
        if step.lane not in self._flows:
            return b""
        consumer_seq, seq = self._last.get(step.lane, ("0", "0"))
        described = {
            name: value.replace("{consumer}", consumer_seq).replace("{stream}", seq)
            for name, value in step.headers.items()
        }
        return self._encode_publish(self._flows[step.lane], "", _build_header_block(described), b"")

    def _encode_publish(self, subject: bytes, lane: str, block: bytes, payload: bytes) -> bytes:
        data, reply = b"", b""
        if lane:
            reply = self._reply_subject(lane)
            data = self._open_subscription(lane, reply)
        if block:
            return data + client.hpub(subject, block, payload, reply)
        return data + client.pub(subject, payload, reply)

    def _reply_subject(self, lane: str) -> bytes:
        """Return the reply subject for the request named ``lane``, with spaces replaced by underscores."""
        return encode_utf8_lossless(f"_INBOX.{self.recording.prefix}.{lane.replace(' ', '_')}")

    def _open_subscription(self, lane: str, subject: bytes, queue: bytes = b"") -> bytes:
        sid = b"%d" % (len(self._lanes) + 1)
        self._lanes[sid] = lane
        self._sids[lane] = sid
        self.recording.lanes.setdefault(lane, [])
        data = client.sub(subject, sid, queue)
        self._open_lanes[lane] = self.key, data
        return data

    def _expand_placeholders_to_bytes(self, text: str) -> bytes:
        return encode_utf8_lossless(self._expand_placeholders(text))

    def _expand_placeholders(self, text: str) -> str:
        if "{" not in text:
            return text.replace(MARK, self.recording.prefix)
        for lane, name in self.recording.names.items():
            text = text.replace(f"{{{lane}}}", name)
        text = MOMENT.sub(self._expand_time_placeholder, text.replace("{pin}", self._pin or "{pin}"))
        text = _STAMP.sub(self._expand_stored_time_placeholder, text)
        return text.replace(MARK, self.recording.prefix).replace(PERCENT, "%")

    def _expand_time_placeholder(self, match: re.Match[str]) -> str:
        at = int(match[1])
        if self._sent is not None:
            sent = (time for step, time in zip(self._trace.steps, self._sent, strict=False) if step.at >= at)
            return _format_nanosecond_time(self.recording.began + next(sent, at * MILLISECOND))
        return _format_nanosecond_time(
            self.recording.began + add_restart_delays(self.recording.delays, at) * MILLISECOND
        )

    def _expand_stored_time_placeholder(self, match: re.Match[str]) -> str:
        message = self._first_reply_json(match[1]).get("message")
        return str(message.get("time")) if isinstance(message, dict) else _LONG_AGO

    def is_restart_next(self) -> bool:
        """Return whether the next step restarts the server."""
        return self._next < len(self._trace.steps) and isinstance(self._trace.steps[self._next], Restart)

    def next_restart(self) -> Restart:
        """Return the next step, which must be a restart."""
        step = self._trace.steps[self._next]
        assert isinstance(step, Restart)
        return step

    def _map_step_accounts_to_server(self) -> Mapping[str, str]:
        """Map the name that steps use for each account to the server's name, which is empty without accounts."""
        names = [account.name for account in self.setup.accounts] or [""]
        return {"": names[0], **{name.removeprefix(self.recording.prefix): name for name in names[1:]}}

    def open_connection_keys(self) -> list[str]:
        """Return the key of each account's main connection, and of each other connection that is open."""
        accounts = self._map_step_accounts_to_server()
        others = (key for key, each in self._connections.items() if each.is_open and each.account in accounts)
        return [*dict.fromkeys([*accounts, *others])]

    def account_of_connection(self, key: str) -> str:
        """Return the server's name for the account of a connection, which is empty without accounts."""
        return self._map_step_accounts_to_server()[key.partition("/")[0]]

    def note_restart(self, left: Nanos, now: Nanos) -> None:
        """Record the server's downtime and its new set-up. ``left`` is the time at which the server went down."""
        for connection in self._connections.values():
            connection.pings = 0
        if not self.finished:
            self.recording.times.append((left - self._start) // MILLISECOND)
            self.recording.absences.append((now - left) // MILLISECOND)
            step = self.next_restart()
            self._delay = now - self._start - (step.at + step.takes) * MILLISECOND
            self.recording.delays.append((step.at, self._delay // MILLISECOND))
            self._awaited = ""
            self._acted = now
            self._next += 1
            if step.setup is not None:
                self.setup = step.setup.filled(self.recording.prefix)
                self.recording.has_accounts = bool(step.setup.accounts)

    def handshake_bytes(self, login: Mapping[str, str], key: str = "") -> bytes:
        """Return the bytes that start a connection and restore its subscriptions."""
        connection = self._connections.setdefault(key, _Connection(key))
        connection.parser, connection.pings, self._lost = ClientParser(), connection.pings + 1, False
        options = json.dumps({**_OPTIONS, **connection.options, **login}, separators=(",", ":"))
        subscriptions = b"".join(data for owner, data in self._open_lanes.values() if owner == key)
        return client.connect(options.encode()) + subscriptions + client.PING

    def encode_stream_deletes(self) -> bytes:
        """Return the bytes that delete the trace's streams."""
        created = [step.subject for step in self._trace.steps if isinstance(step, Request)]
        streams = dict.fromkeys(subject.split(".", 4)[4] for subject in created if subject.startswith(_CREATES))
        deletions = [
            client.pub(self._expand_placeholders_to_bytes(f"$JS.API.STREAM.DELETE.{name}"), b"") for name in streams
        ]
        self._connections[""].pings += 1
        return b"".join(deletions) + client.PING

    # -- receiving ------------------------------------------------------------------------------------------------

    def receive_data(self, data: bytes, now: Nanos, key: str = "") -> bytes:
        """Record the data received from the server and return the bytes to send in reply."""
        answer, connection = b"", self._connections[key]
        for event in connection.parser.feed(data):
            match event:
                case MsgReceived():
                    if not self.finished:
                        answer += self._record_message_and_build_reply(event, now - self._start, connection)
                case PingReceived():
                    answer += client.PONG
                case PongReceived():
                    connection.pings = max(connection.pings - 1, 0)
                    self._set_step_time_to_response_time(now)
                case ErrReceived() if not connection.lane:
                    self.recording.errors.append(event.text)
                case ErrReceived():
                    self._record_connection_event(connection, f"-ERR {event.text}", now)
                case InfoReceived():
                    info = json.loads(event.json)
                    self.recording.server_names[str(info.get("server_name"))] = None
                    self.recording.release = str(info.get("version", ""))
                    self.recording.needs_login = bool(info.get("auth_required"))
                case _:
                    self._record_connection_event(connection, "+OK", now)
        return answer

    def _record_connection_event(self, connection: _Connection, text: str, now: Nanos) -> None:
        if connection.lane and not self.finished:
            event = MsgReceived(b"_INBOX.", b"", b"", 0, encode_utf8_lossless(text))
            self.recording.lanes.setdefault(connection.lane, []).append(Heard(now - self._start, event))

    def _record_message_and_build_reply(self, message: MsgReceived, at: Nanos, connection: _Connection) -> bytes:
        """Record a message, and return the bytes to send in reply."""
        lane = self._lanes.get(message.sid, connection.lane)
        if not lane:
            self.recording.errors.append("a message for no subscription")
            return b""
        if lane.startswith(ARCHIVE) and message.payload:
            self._archives.setdefault(lane, []).append(message.payload)
            return client.pub(message.reply, b"") if message.reply else b""
        if lane.startswith(ARCHIVE) and message.headers.startswith(_NO_CONTENT):
            message = MsgReceived(message.subject, message.sid, b"", 0, b"")  # The status depends on the backup's size.
        self.recording.lanes.setdefault(lane, []).append(Heard(at, message))
        if message.headers:
            self._record_pin_id(lane, message.headers)
        location = decode_utf8_lossless(message.reply).split(".") if message.reply.startswith(_ACK) else []
        if len(location) > _CONSUMER_SEQ and location[_CONSUMER_SEQ].isdecimal():
            self._last[lane] = (location[_CONSUMER_SEQ], location[_CONSUMER_SEQ - 1])
            self._deliveries.setdefault((connection.account, ".".join(location[2:4])), {})[message.reply] = None
        elif message.reply.startswith(_FLOW):
            self._flows[lane] = message.reply
        if lane == self._awaited:
            self._awaited, self.misses = "", 0
            self._set_step_time_to_response_time(self._start + at)
            self._record_consumer_name(lane, message.payload)
        return b""

    def _set_step_time_to_response_time(self, now: Nanos) -> None:
        """If ``checks`` is enabled, record the last step as having happened when the server responded to it."""
        done = self._trace.steps[: self._next]
        if self._checks and done and not self.finished and not isinstance(done[-1], Restart):
            self._acted = now
            self.recording.times[-1] = (now - self._start) // MILLISECOND

    def _record_pin_id(self, lane: str, block: bytes) -> None:
        """Record the pin ID that the server assigned to a client (CON-PRI-003)."""
        pin = headers.get(block, _PIN)
        self._pin = decode_utf8_lossless(pin) if pin else self._pin
        if pin and decode_utf8_lossless(pin) not in self.recording.names.values():
            while lane in self.recording.names:
                lane += "+"
            self.recording.names[lane] = decode_utf8_lossless(pin)

    def _record_consumer_name(self, lane: str, payload: bytes) -> None:
        """Record the name that the server assigned to a consumer that was created without a name."""
        try:
            answer = json.loads(payload)
        except ValueError, RecursionError:
            return
        match answer:
            case {"name": str(name), "config": dict(config)} if (
                "name" not in config and not self._is_client_chosen_name(name)
            ):
                self.recording.names[lane] = name

    def _is_client_chosen_name(self, name: str) -> bool:
        """Return whether the client chose the consumer's name in its last request.

        The response alone does not show who chose the name, because some nats-server releases omit the name from the
        returned configuration.
        """
        step = self._trace.steps[self._next - 1]
        return isinstance(step, Request) and step.subject.endswith(f".{name}")

    def on_connection_lost(self, reason: str = LOST, key: str = "", now: Nanos = 0) -> None:
        """Record that a connection was lost. The loss of a main connection ends the trace."""
        connection = self._connections.get(key)
        if connection is not None and connection.lane:
            connection.is_open, connection.pings, self._awaited = False, 0, ""
            self._record_connection_event(connection, reason, now)
        else:
            self.recording.errors.append(reason)
            self.finished = self._lost = True


def _format_nanosecond_time(time: Nanos) -> str:
    """Format a time with all nine decimals, so that the size of a stored header does not depend on the clock."""
    seconds, _, decimals = format_time(time).removesuffix("Z").partition(".")
    return f"{seconds}.{decimals:0<9}Z"


def _request_fields(step: Step) -> Mapping[str, Json]:
    return step.json if isinstance(step, Request) and isinstance(step.json, dict) else {}


def _request_body_text(step: Request) -> str:
    return step.text if step.json is None else json.dumps(step.json, separators=(",", ":"))


def _build_header_block(pairs: dict[str, str]) -> bytes:
    return encode_header_block({name: [value] for name, value in pairs.items()}) if pairs else b""


def _consumer_seq_from_reply(reply: bytes) -> int:
    return int(reply.split(b".")[_CONSUMER_SEQ])
