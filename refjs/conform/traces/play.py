"""Plays many traces concurrently on a server, each on its own connection and its own schedule.

This module reaches the server and the clock only through a ``Link``, so it works in both real and virtual time.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import field
from heapq import heapify, heappop, heappush
from typing import Final, NamedTuple, TypeAlias, assert_never, final

from refjs.conform.frames import bytes_of, header_block_of, text_of
from refjs.conform.link import Link, TargetError
from refjs.conform.matching import Json
from refjs.conform.traces.moments import MOMENT, after
from refjs.conform.traces.setup import Setup, merged, password_login
from refjs.conform.traces.trace import (
    MARK,
    PERCENT,
    Ack,
    Confirm,
    Request,
    Restart,
    Step,
    Subscribe,
    Trace,
    Unsubscribe,
    has_restarts,
)
from refjs.lazy_dataclass import dataclass
from refjs.types.time_text import format_time
from refjs.types.units import MILLISECOND, SECOND, Nanos
from refjs.wire import client, headers
from refjs.wire.client import (
    ClientParser,
    ErrReceived,
    InfoReceived,
    MsgReceived,
    PingReceived,
    PongReceived,
    ProtocolError,
)

_OPTIONS: Final[Mapping[str, Json]] = {
    "verbose": False,
    "pedantic": False,
    "headers": True,
    "no_responders": True,
    "protocol": 1,
    "name": "trace",
}
_CREATE: Final = "$JS.API.STREAM.CREATE."
_UNHURRIED: Final = ("$JS.API.CONSUMER.MSG.NEXT.", "$JS.API.CONSUMER.RESET.", "$JS.API.DIRECT.GET.")
"""The API subjects whose requests may get a delayed response or no response."""

_TIMEOUT: Final = 5 * SECOND
_PATIENCE: Final = 200 * MILLISECOND
"""How long a case with restarts waits for a response to a publish, pull request or ack. There may be no response.

Without the wait, the next step could overtake the request inside a busy server.
"""
_PATIENT: Final = ("ask", "audit")
"""The prefixes of the names that test cases give their requests."""
_GREETING_TIMEOUT: Final = 60 * SECOND
"""The timeout for connecting and cleaning up, which can be slow with many connections on a busy machine."""
_DISTANCE: Final = 12 * MILLISECOND
_LEAD: Final = 20 * MILLISECOND
_STAGGER: Final = 12 * MILLISECOND
"""The delay between the starts of consecutive traces, which keeps their first requests from coinciding."""

_ACK: Final = b"$JS.ACK."
_FLOW: Final = b"$JS.FC."
_CONSUMER_SEQ: Final = 6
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
    needs_login: bool = False
    """Whether the server's latest INFO asked for a login."""


Login: TypeAlias = Callable[[Setup, str], Mapping[str, str]]
"""A function that returns the CONNECT fields for an account of a set-up."""


Restarter: TypeAlias = Callable[[Restart], None]
"""A function that restarts the server and returns when the server is up again.

The planned downtime in ``Restart.takes`` applies only to servers that run in virtual time.
"""


def is_prompt(subject: str) -> bool:
    """Return whether ``subject`` is an API subject whose requests get an immediate response."""
    return subject.startswith("$JS.API.") and not subject.startswith(_UNHURRIED)


@final
class Player:
    """Sends the steps of one trace and records the replies. The trace has one connection for each account."""

    def __init__(self, trace: Trace, prefix: str, *, checks: bool = False) -> None:
        self.recording = Recording(prefix=prefix)
        self.pending_answers = 0
        """The number of PINGs that are still waiting for a PONG."""
        self._checks = checks
        self._lost = False
        self.finished = False
        self._trace = trace
        self._start: Nanos = 0
        self._acted: Nanos = 0
        self._delay: Nanos = 0
        self._next = 0
        self._is_patient = checks and has_restarts(trace)
        self._is_acked = self._is_patient and not any("no_ack" in _fields(step) for step in trace.steps)
        """Whether a publish normally gets a response, so that a longer wait for it rarely delays a batch."""
        self._timeout = _TIMEOUT
        self._awaited = ""
        self.setup = Setup()
        """The trace's current set-up, with its prefix filled in."""
        self.account = ""
        """The account of the latest step."""
        self._parsers: dict[str, ClientParser] = {}
        self._lanes: dict[bytes, str] = {}
        self._sids: dict[str, bytes] = {}
        self._open_lanes: dict[str, tuple[str, bytes]] = {}
        self._deliveries: dict[tuple[str, str], dict[bytes, None]] = {}
        self._flows: dict[str, bytes] = {}
        self._last: dict[str, tuple[str, str]] = {}
        """The consumer sequence and the stream sequence of the last message that each subscription received."""
        self._pin = ""

    def begin(self, start: Nanos, ahead: Nanos) -> None:
        """Set the start time of the trace."""
        self._start = start
        self.recording.began = start + ahead

    # -- sending --------------------------------------------------------------------------------------------------

    def due(self) -> Nanos:
        """Return when the next step is due, which is later than scheduled if a response is still outstanding."""
        timeout = _TIMEOUT if self.pending_answers else self._timeout if self._awaited else self._distance()
        return max(self._scheduled(), self._acted + timeout)

    def _scheduled(self) -> Nanos:
        steps = self._trace.steps
        at = steps[self._next].at if self._next < len(steps) else self._trace.end
        return self._start + self._delay + at * MILLISECOND

    def _distance(self) -> Nanos:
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

    def act(self, now: Nanos) -> bytes:
        """Advance to the next step and return the bytes to send."""
        if self._next == len(self._trace.steps):
            self.finished = True
            self.recording.ended = max(now - self._start, 0) // MILLISECOND
            return b""
        self.recording.times.append(max(now - self._start, 0) // MILLISECOND)
        self.recording.late = max(self.recording.late, now - self._scheduled())
        self._awaited = ""
        self._acted = now
        step = self._trace.steps[self._next]
        self._next += 1
        self.account = step.account
        data = self._send(step)
        if data and self._checks:
            self.pending_answers += 1
            data += client.PING
        return data

    def _send(self, step: Step) -> bytes:
        match step:
            case Request():
                return self._request(step)
            case Subscribe():
                return self._open(step.lane, self._fill(step.subject), bytes_of(step.queue))
            case Unsubscribe():
                self._open_lanes.pop(step.lane, None)
                return client.unsub(self._sids[step.lane]) if step.lane in self._sids else b""
            case Ack():
                return self._ack(step)
            case Confirm():
                return self._confirm(step)
            case Restart():
                raise AssertionError("a restart must be performed by the player group")
            case _:
                assert_never(step)

    def ask_again(self) -> bytes:
        """Discard the response to the last request, and return the bytes that repeat the request."""
        step = self._trace.steps[self._next - 1]
        assert isinstance(step, Request)
        self.recording.lanes[step.lane].clear()
        reply = self._inbox(step.lane)
        return client.pub(self._fill(step.subject), self._fill(_body_of(step)), reply)

    def _request(self, step: Request) -> bytes:
        subject = self._fill(step.subject)
        block = _block_of({name: self._fill_text(value) for name, value in step.headers.items()})
        if step.lane and is_prompt(step.subject):
            self._awaited, self._timeout = step.lane, _TIMEOUT
        elif self._is_patient and step.lane.startswith(_PATIENT):
            is_acked = self._is_acked and not step.subject.startswith("$JS.") and "Nats-Batch-Id" not in step.headers
            self._awaited, self._timeout = step.lane, SECOND if is_acked else _PATIENCE
        return self._publish(subject, step.lane, block, self._fill(_body_of(step)))

    def _ack(self, step: Ack) -> bytes:
        delivered = sorted(self._deliveries.get((step.account, self._fill_text(step.consumer)), {}), key=_consumer_seq)
        if not delivered:
            return b""
        if self._is_patient and step.lane and step.text in {"+ACK", "+TERM"}:
            self._awaited, self._timeout = step.lane, _PATIENCE
        return self._publish(delivered[step.nth % len(delivered)], step.lane, b"", self._fill(step.text))

    def _confirm(self, step: Confirm) -> bytes:
        if step.lane not in self._flows:
            return b""
        consumer_seq, seq = self._last.get(step.lane, ("0", "0"))
        described = {
            name: value.replace("{consumer}", consumer_seq).replace("{stream}", seq)
            for name, value in step.headers.items()
        }
        return self._publish(self._flows[step.lane], "", _block_of(described), b"")

    def _publish(self, subject: bytes, lane: str, block: bytes, payload: bytes) -> bytes:
        data, reply = b"", b""
        if lane:
            reply = self._inbox(lane)
            data = self._open(lane, reply)
        if block:
            return data + client.hpub(subject, block, payload, reply)
        return data + client.pub(subject, payload, reply)

    def _inbox(self, lane: str) -> bytes:
        """Return the reply subject for the request named ``lane``, with spaces replaced by underscores."""
        return bytes_of(f"_INBOX.{self.recording.prefix}.{lane.replace(' ', '_')}")

    def _open(self, lane: str, subject: bytes, queue: bytes = b"") -> bytes:
        sid = b"%d" % (len(self._lanes) + 1)
        self._lanes[sid] = lane
        self._sids[lane] = sid
        self.recording.lanes.setdefault(lane, [])
        data = client.sub(subject, sid, queue)
        self._open_lanes[lane] = self.account, data
        return data

    def _fill(self, text: str) -> bytes:
        return bytes_of(self._fill_text(text))

    def _fill_text(self, text: str) -> str:
        if "{" not in text:
            return text.replace(MARK, self.recording.prefix)
        for lane, name in self.recording.names.items():
            text = text.replace(f"{{{lane}}}", name)
        text = MOMENT.sub(self._moment, text.replace("{pin}", self._pin or "{pin}"))
        return text.replace(MARK, self.recording.prefix).replace(PERCENT, "%")

    def _moment(self, match: re.Match[str]) -> str:
        return format_time(self.recording.began + after(self.recording.delays, int(match[1])) * MILLISECOND)

    def awaits_restart(self) -> bool:
        """Return whether the next step restarts the server."""
        return self._next < len(self._trace.steps) and isinstance(self._trace.steps[self._next], Restart)

    def next_restart(self) -> Restart:
        """Return the next step, which must be a restart."""
        step = self._trace.steps[self._next]
        assert isinstance(step, Restart)
        return step

    def accounts(self) -> Mapping[str, str]:
        """Map the name that steps use for each account to the server's name, which is empty without accounts."""
        names = [account.name for account in self.setup.accounts] or [""]
        return {"": names[0], **{name.removeprefix(self.recording.prefix): name for name in names[1:]}}

    def note_restart(self, left: Nanos, now: Nanos) -> None:
        """Record the server's downtime and its new set-up. ``left`` is the time at which the server went down."""
        self.pending_answers = 0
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

    def greeting(self, login: Mapping[str, str], account: str = "") -> bytes:
        """Return the bytes that start an account's connection and restore its subscriptions."""
        self._parsers[account], self._lost = ClientParser(), False
        self.pending_answers += 1
        connect = client.connect(json.dumps({**_OPTIONS, **login}, separators=(",", ":")).encode())
        return connect + b"".join(data for owner, data in self._open_lanes.values() if owner == account) + client.PING

    def cleanup(self) -> bytes:
        """Return the bytes that delete the trace's streams."""
        created = [step.subject for step in self._trace.steps if isinstance(step, Request)]
        streams = dict.fromkeys(subject for subject in created if subject.startswith(_CREATE))
        deletions = [client.pub(self._fill(s.replace(".CREATE.", ".DELETE.")), b"") for s in streams]
        self.pending_answers += not self._lost
        return b"".join(deletions) + client.PING

    # -- receiving ------------------------------------------------------------------------------------------------

    def take(self, data: bytes, now: Nanos, account: str = "") -> bytes:
        """Record the data received from the server and return the bytes to send in reply."""
        answer = b""
        for event in self._parsers[account].feed(data):
            match event:
                case MsgReceived():
                    if not self.finished:
                        self._note(event, now - self._start, account)
                case PingReceived():
                    answer += client.PONG
                case PongReceived():
                    self.pending_answers = max(self.pending_answers - 1, 0)  # Another connection may be lost.
                    self._note_response(now)
                case ErrReceived():
                    self.recording.errors.append(event.text)
                case InfoReceived():
                    info = json.loads(event.json)
                    self.recording.server_names[str(info.get("server_name"))] = None
                    self.recording.release = str(info.get("version", ""))
                    self.recording.needs_login = bool(info.get("auth_required"))
                case _:
                    pass  # Traces ignore +OK.
        return answer

    def _note(self, message: MsgReceived, at: Nanos, account: str) -> None:
        lane = self._lanes.get(message.sid)
        if lane is None:
            self.recording.errors.append("a message for no subscription")
            return
        self.recording.lanes[lane].append(Heard(at, message))
        if message.headers:
            self._note_pin(lane, message.headers)
        if message.reply.startswith(_ACK):
            location = text_of(message.reply).split(".")
            self._last[lane] = (location[_CONSUMER_SEQ], location[_CONSUMER_SEQ - 1])
            self._deliveries.setdefault((account, ".".join(location[2:4])), {})[message.reply] = None
        elif message.reply.startswith(_FLOW):
            self._flows[lane] = message.reply
        if lane == self._awaited:
            self._awaited = ""
            self._note_response(self._start + at)
            self._note_name(lane, message.payload)

    def _note_response(self, now: Nanos) -> None:
        """If ``checks`` is enabled, record the last step as having happened when the server responded to it."""
        done = self._trace.steps[: self._next]
        if self._checks and done and not self.finished and not isinstance(done[-1], Restart):
            self._acted = now
            self.recording.times[-1] = (now - self._start) // MILLISECOND

    def _note_pin(self, lane: str, block: bytes) -> None:
        """Record the pin ID that the server assigned to a client (CON-PRI-003)."""
        pin = headers.get(block, _PIN)
        self._pin = text_of(pin) if pin else self._pin
        if pin and text_of(pin) not in self.recording.names.values():
            while lane in self.recording.names:
                lane += "+"
            self.recording.names[lane] = text_of(pin)

    def _note_name(self, lane: str, payload: bytes) -> None:
        """Record the name that the server assigned to a consumer that was created without a name."""
        try:
            answer = json.loads(payload)
        except (ValueError, RecursionError):
            return
        match answer:
            case {"name": str(name), "config": dict(config)} if "name" not in config and not self._asked_for(name):
                self.recording.names[lane] = name

    def _asked_for(self, name: str) -> bool:
        """Return whether the client chose the consumer's name in its last request.

        The response alone does not show who chose the name, because some nats-server releases omit the name from the
        returned configuration.
        """
        step = self._trace.steps[self._next - 1]
        return isinstance(step, Request) and step.subject.endswith(f".{name}")

    def lost(self, reason: str = LOST) -> None:
        """Record that the connection was lost, and end the trace."""
        self.recording.errors.append(reason)
        self.finished = self._lost = True
        self.pending_answers = 0


def play(  # noqa: PLR0913 (independent options)
    link: Link,
    traces: Sequence[Trace],
    prefixes: Sequence[str],
    ahead: Nanos = 0,
    restart: Restarter | None = None,
    *,
    checks: bool = False,
    login: Login = password_login,
) -> list[Recording]:
    """Play ``traces`` concurrently, delete their streams, and return the messages that each trace received.

    ``ahead`` is the number of nanoseconds by which the server's clock is ahead of ``link.now()``. Each trace needs a
    different name prefix. The ``restart`` function is required if any trace restarts the server. The server is
    restarted only after all running traces have reached a restart step. With ``checks``, each step is followed by a
    PING, and the step's recorded time is the time of the server's response. ``login`` is for traces with accounts.
    """
    players = {str(index): Player(trace, prefixes[index], checks=checks) for index, trace in enumerate(traces)}
    for name, player in players.items():
        link.open(name)
        link.send(name, player.greeting(link.credentials(name)))
    await_pongs(link, players, _GREETING_TIMEOUT)
    start = link.now() + _LEAD
    for index, player in enumerate(players.values()):
        player.begin(start + index * _STAGGER, ahead)
    _PlayerGroup(link, players, restart, login).perform()
    for name, player in players.items():
        if not player.setup.accounts:  # Nothing can reach the streams of a trace's own accounts again.
            link.send(name, player.cleanup())
    await_pongs(link, players, _GREETING_TIMEOUT)
    for name, player in players.items():
        for account in player.accounts():
            link.close(_connection(name, account))
    return [player.recording for player in players.values()]


_TAKEN: Final = -1


def _connection(player: str, account: str) -> str:
    return f"{player} {account}" if account else player


@final
class _PlayerGroup:
    """Plays many traces against one server, and sends each trace's next step when the step is due."""

    def __init__(self, link: Link, players: Mapping[str, Player], restart: Restarter | None, login: Login) -> None:
        self._link = link
        self._login = login
        self._players = players
        self._restart = restart
        self._due = {name: player.due() for name, player in players.items()}
        self._queue = [(due, name) for name, due in self._due.items()]
        heapify(self._queue)
        self._held: dict[str, None] = {}
        """The traces that have reached a restart step and are waiting for the other traces to reach one."""

    def perform(self) -> None:
        """Play until every trace has finished."""
        while self._due or self._held:
            if not self._due:
                self._restart_server()
            while self._queue and self._queue[0][0] <= self._link.now():
                due, name = heappop(self._queue)
                if self._due.get(name) == due:
                    # Mark the queue entry as used, because the trace's next step may be due at the same time.
                    self._due[name] = _TAKEN
                    self._act(name)
            if self._due:
                for name in hear(self._link, self._players, self._queue[0][0]):
                    if name in self._due:
                        self._note(name)

    def _act(self, name: str) -> None:
        player = self._players[name]
        if player.awaits_restart():
            del self._due[name]
            self._held[name] = None
            return
        data = player.act(self._link.now())
        if data:
            self._link.send(_connection(name, player.account), data)
        self._note(name)

    def _note(self, name: str) -> None:
        """Schedule a trace's next step, which supersedes any earlier queue entry for that trace."""
        player = self._players[name]
        if player.finished:
            self._due.pop(name, None)  # A trace that lost its connection while waiting for a restart has no entry.
        elif self._due.get(name) != player.due():
            self._due[name] = player.due()
            heappush(self._queue, (self._due[name], name))

    def _restart_server(self) -> None:
        """Restart the server after all traces have reached a restart step, and reconnect their clients."""
        assert self._restart is not None, "a trace with restarts needs a restart function"
        left = self._link.now()
        steps = [self._players[name].next_restart() for name in self._held]
        takes, kill = max(step.takes for step in steps), any(step.kill for step in steps)
        prefixes = (self._players[name].recording.prefix for name in self._held)
        setups = [step.setup.filled(prefix) for step, prefix in zip(steps, prefixes, strict=True) if step.setup]
        self._restart(Restart(at=0, takes=takes, kill=kill, setup=merged(setups) if setups else None))
        now = self._link.now()
        for name, player in self._players.items():
            player.recording.killed |= kill and not player.finished
            for account in player.accounts():
                self._link.close(_connection(name, account))
            player.note_restart(left, now)
            if not player.finished or not player.setup.accounts:  # The accounts of a finished trace may be gone.
                self._reconnect(name, player)
        await_pongs(self._link, self._players, _GREETING_TIMEOUT)
        held, self._held = self._held, {}
        for name in held:
            self._note(name)

    def _reconnect(self, name: str, player: Player) -> None:
        for account, full_name in player.accounts().items():
            conn = _connection(name, account)
            self._link.open(conn)
            login = self._login(player.setup, full_name) if full_name else self._link.credentials(conn)
            self._link.send(conn, player.greeting(login, account))


def await_pongs(link: Link, players: Mapping[str, Player], timeout: Nanos) -> None:
    """Wait until the server has answered every PING. Raise ``TargetError`` if ``timeout`` expires first."""
    until = link.now() + timeout
    while any(player.pending_answers for player in players.values()):
        if link.now() >= until:
            raise TargetError("The server does not respond to PING.")
        hear(link, players, until)


def hear(link: Link, players: Mapping[str, Player], until: Nanos) -> list[str]:
    """Wait for data from the server, and pass the data to the ``Player`` of each connection.

    The wait ends at the time ``until`` if no data arrives. Returns the names of the players that received data.
    """
    heard: dict[str, None] = {}
    for arrival in link.arrivals(until):
        name, _, account = arrival.conn.partition(" ")
        heard[name] = None
        player = players[name]
        if arrival.data is None:
            player.lost()
            continue
        try:
            answer = player.take(arrival.data, link.now(), account)
        except (ProtocolError, ValueError) as error:
            link.close(arrival.conn)
            player.lost(str(error))
            continue
        if answer:
            link.send(arrival.conn, answer)
    return list(heard)


def _fields(step: Step) -> Mapping[str, Json]:
    return step.json if isinstance(step, Request) and isinstance(step.json, dict) else {}


def _body_of(step: Request) -> str:
    return step.text if step.json is None else json.dumps(step.json, separators=(",", ":"))


def _block_of(pairs: dict[str, str]) -> bytes:
    return header_block_of({name: [value] for name, value in pairs.items()}) if pairs else b""


def _consumer_seq(reply: bytes) -> int:
    return int(reply.split(b".")[_CONSUMER_SEQ])
