"""Performs the actions of a trace on one cluster, through connections to each of its running servers."""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from itertools import count
from typing import Final

from refjs.conform.clusters.actions import ACCOUNT, OWNER, SERVER, SERVER_ID, Action, Verb, Via
from refjs.conform.clusters.servers import Servers
from refjs.conform.connections.link import TargetError
from refjs.conform.connections.session import Session, Subscription
from refjs.conform.language.limits import is_nested_too_deeply
from refjs.conform.language.matching import Json
from refjs.conform.owned.setups import SYSTEM
from refjs.conform.traces.trace import TraceError
from refjs.core.types.peer_id import peer_id
from refjs.core.types.units import SECOND, Nanos
from refjs.core.wire import client as wire
from refjs.core.wire.client import MsgReceived, ProtocolError
from refjs.support.frames import decode_utf8_lossless, encode_header_block, encode_utf8_lossless, parse_status

API: Final = "$JS.API."
NO_RESPONDERS: Final = 503
_REPLIES: Final = b"1"
_ADVISORIES: Final = b"2"
_OPTIONS: Final = {"verbose": False, "protocol": 1, "headers": True, "no_responders": True}
TIMEOUT: Final[Nanos] = 12 * SECOND
"""How long an action waits for its response. A new group may need a whole election timeout."""


class Operator:
    """Operates a cluster. A response is returned as JSON, a status as an error with a ``code``, and silence as None."""

    def __init__(self, servers: Servers) -> None:
        self.servers = servers
        self.up: list[str] = []
        """The running servers, sorted by name."""
        self._sessions: dict[str, Session] = {}
        self._numbers = count(1)
        self._responses: dict[bytes, MsgReceived] = {}
        self._deliveries: list[MsgReceived] = []
        self.advisory_log: list[str] = []
        """The subjects of all advisories that the first server has delivered."""
        for name in servers.tags:
            self._mark_up_and_watch_advisories(name)

    # -- actions --------------------------------------------------------------------------------------------------

    def perform_action(self, action: Action, server: str) -> Json:
        """Perform a request, or an action on ``server``, and return what the client has received."""
        self.receive_until(0)
        match action.do:
            case Verb.REQUEST:
                return self._await_responses([self.begin_request(action, server)], TIMEOUT)[0]
            case Verb.DRAIN:
                self.servers.enter_lame_duck(server)
            case Verb.STOP | Verb.KILL:
                self.stop_server(server, kill=action.do is Verb.KILL)
            case Verb.START | Verb.START_EMPTY | Verb.RESTART | Verb.ADD:
                self._start_server(action, server)
            case _:
                raise TraceError(f"A round has no action {action.do.value!r}.")
        return {}

    def _start_server(self, action: Action, server: str) -> None:
        if action.do is Verb.ADD:
            self.servers.tags[server] = action.tags
        if action.do is Verb.RESTART:
            self.stop_server(server)
        self.servers.start(server, is_empty=action.do is Verb.START_EMPTY)
        self._mark_up_and_watch_advisories(server)

    def stop_server(self, server: str, *, kill: bool = False) -> None:
        """Close the connections to a server, and stop it."""
        self.up.remove(server)
        for conn in [conn for conn in self._sessions if conn.split()[0] == server]:
            del self._sessions[conn]
            self.servers.disconnect(conn)
        self.servers.stop(server, kill=kill)

    def begin_request(self, action: Action, server: str = "") -> bytes:
        """Send the request or the message of an action without waiting, and return the inbox for its response."""
        conn, subject = self._route_request(action)
        body = "" if action.json is None else json.dumps(action.json)
        body = body.replace(SERVER, server).replace(SERVER_ID, peer_id(server))
        return self._send_request(conn, subject, body.encode(), action.headers)

    def _route_request(self, action: Action) -> tuple[str, str]:
        """Return the connection and the subject on which an action's request is sent."""
        account = SYSTEM if action.via is Via.SYSTEM else OWNER
        conn = self.ensure_connection(self.up[action.entry % len(self.up)], account)
        return conn, action.subject.replace(ACCOUNT, self.servers.account_id(OWNER))

    def has_response(self, inbox: bytes) -> bool:
        """Return whether a response has arrived."""
        return inbox in self._responses

    def pop_response(self, inbox: bytes) -> Json:
        """Return a response and forget it."""
        return _parse_response(self._responses.pop(inbox, None))

    def pop_ack_subject(self, subject: str) -> str:
        """Return the reply subject of a message on ``subject`` that a consumer has delivered, or an empty string."""
        for at, each in enumerate(self._deliveries):
            if each.subject == encode_utf8_lossless(subject):
                return decode_utf8_lossless(self._deliveries.pop(at).reply)
        return ""

    def _await_responses(self, inboxes: Sequence[bytes], timeout: Nanos) -> list[Json]:
        self.receive_until(timeout, lambda: all(each in self._responses for each in inboxes))
        return [*map(self.pop_response, inboxes)]

    # -- connections ----------------------------------------------------------------------------------------------

    def _mark_up_and_watch_advisories(self, server: str) -> None:
        """Connect to a server that has started, in order to receive its INFO messages and advisories."""
        self.up = sorted([*self.up, server])
        self.servers.send(self.ensure_connection(server), wire.sub(b"$JS.EVENT.ADVISORY.>", _ADVISORIES))

    def ensure_connection(self, server: str, account: str = OWNER, label: str = "") -> str:
        """Return the name of an open connection to a server. Each ``label`` has a connection of its own."""
        conn = f"{server} {account}{label}"
        if conn in self._sessions and not self._sessions[conn].closed:
            return conn
        if self._sessions.pop(conn, None) is not None:
            self.servers.disconnect(conn)
        self.servers.open(conn, server)
        session = self._sessions[conn] = Session(
            by_sid={each: Subscription(conn, each) for each in (_REPLIES, _ADVISORIES)}
        )
        options = json.dumps(_OPTIONS | dict(self.servers.connect_credentials(account))).encode()
        self.servers.send(conn, wire.connect(options) + wire.sub(inbox_prefix(conn) + b".*", _REPLIES) + wire.PING)
        if not self.receive_until(TIMEOUT, lambda: session.pongs > 0 or session.closed) or session.closed:
            raise TargetError(f"The server {server} did not accept a client of the account {account}.")
        return conn

    def read_info(self, conn: str) -> Json:
        """Return the latest INFO message of a connection."""
        return _parse_json_or_text(self._sessions[conn].info)

    def request_all(self, conn: str, requests: Sequence[tuple[str, bytes]], timeout: Nanos) -> list[Json]:
        """Send requests together, and return the first response to each."""
        return self._await_responses([self._send_request(conn, *each) for each in requests], timeout)

    def _send_request(self, conn: str, subject: str, body: bytes, headers: Mapping[str, str] | None = None) -> bytes:
        block = encode_header_block({name: [value] for name, value in headers.items()}) if headers else b""
        inbox = b"%b.%d" % (inbox_prefix(conn), next(self._numbers))
        target = encode_utf8_lossless(subject)
        self.servers.send(conn, wire.hpub(target, block, body, inbox) if block else wire.pub(target, body, inbox))
        return inbox

    def receive_until(self, duration: Nanos, done: Callable[[], bool] = lambda: False) -> bool:
        """Receive data until ``done`` returns true. Return whether that happened within ``duration``."""
        end = self.servers.now() + duration
        while not done():
            self.receive_once(end - self.servers.now())
            if self.servers.now() >= end:
                return done()
        return True

    def receive_once(self, duration: Nanos) -> None:
        """Receive the next data that arrives within ``duration``."""
        for conn, data in self.servers.arrivals(self.servers.now() + duration):
            self._receive_data(conn, data)

    def _receive_data(self, conn: str, data: bytes | None) -> None:
        session = self._sessions.get(conn)
        if session is None or data is None:
            if session is not None:
                session.closed = True
            return
        try:
            pongs = session.process_server_data(data, self._numbers)
        except ProtocolError as error:
            raise TargetError(f"The server {conn.split(maxsplit=1)[0]} sent invalid protocol: {error}.") from error
        if pongs:
            self.servers.send(conn, pongs)
        for sid, subscription in session.by_sid.items():
            while subscription.waiting:
                receive = self._receive_advisory if sid == _ADVISORIES else self._receive_reply
                receive(conn, subscription.waiting.popleft()[1])

    def _receive_advisory(self, conn: str, message: MsgReceived) -> None:
        if conn.startswith(f"{self.up[0]} "):
            self.advisory_log.append(decode_utf8_lossless(message.subject))

    def _receive_reply(self, _conn: str, message: MsgReceived) -> None:
        if message.subject.startswith(b"_INBOX."):
            self._responses.setdefault(message.subject, message)
        else:
            self._deliveries.append(message)


def inbox_prefix(conn: str) -> bytes:
    """Return the prefix of the subjects on which a connection receives its responses."""
    return b"_INBOX." + conn.replace(" ", "_").encode()


def _parse_response(response: MsgReceived | None) -> Json:
    if response is None:
        return None
    status = parse_status(response.headers)
    return (
        _parse_json_or_text(decode_utf8_lossless(response.payload))
        if status is None
        else {"error": {"code": status[0]}}
    )


def _parse_json_or_text(text: str) -> Json:
    with suppress(ValueError, RecursionError):
        value = json.loads(text)
        if not is_nested_too_deeply(value):
            return value
    return text
