"""Performs the actions of a trace on one cluster, through connections to each of its running servers."""

import json
from collections.abc import Callable, Sequence
from contextlib import suppress
from itertools import count
from typing import Final, final

from refjs.conform.clusters.actions import ACCOUNT, IMPORTED_API, IMPORTER, OWNER, SERVER, SERVER_ID, Action, Verb, Via
from refjs.conform.clusters.servers import LEAF, Servers
from refjs.conform.connections.link import TargetError
from refjs.conform.connections.session import Session, Subscription
from refjs.conform.language.limits import is_nested_too_deeply
from refjs.conform.language.matching import Json
from refjs.conform.owned.setups import SYSTEM
from refjs.core.types.peer_id import peer_id
from refjs.core.types.units import MILLISECOND, SECOND, Nanos
from refjs.core.wire import client as wire
from refjs.core.wire.client import MsgReceived, ProtocolError
from refjs.support.frames import decode_utf8_lossless, encode_header_block, encode_utf8_lossless, parse_status

API: Final = "$JS.API."
NO_RESPONDERS: Final = 503
_REPLIES: Final = b"1"
_ADVISORIES: Final = b"2"
_ACCOUNTS: Final = {Via.SYSTEM: SYSTEM, Via.IMPORT: IMPORTER, Via.DISABLED: IMPORTER}
_OPTIONS: Final = {"verbose": False, "protocol": 1, "headers": True, "no_responders": True}
_TIMEOUT: Final[Nanos] = 12 * SECOND
"""How long an action waits for its response. A new group may need a whole election timeout."""
_POLL: Final[Nanos] = 200 * MILLISECOND


@final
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
        self.advisories: set[str] = set()
        """The subjects of the owner's advisories since the last action began."""
        self.advisory_log: list[str] = []
        """The subjects of all advisories that the first server has delivered."""
        for name in servers.tags:
            self._mark_up_and_watch_advisories(name)

    # -- actions --------------------------------------------------------------------------------------------------

    def perform_action(self, action: Action, server: str) -> Json:
        """Perform an action whose role has been resolved to ``server``, and return what its client has received."""
        self.receive_until(0)
        self.advisories.clear()
        match action.do:
            case Verb.REQUEST | Verb.PUBLISH | Verb.FETCH | Verb.RESTORE:
                return self._perform_client_action(action, server)
            case Verb.LAME_DUCK:
                return self._stop_with_lame_duck(server)
            case Verb.DRAIN:
                self.servers.enter_lame_duck(server)
            case Verb.PAUSE:
                self.servers.pause(server)
            case Verb.RELOAD:
                self.servers.tags[server] = action.tags
                self.servers.reload(server)
            case _:
                self._start_or_stop_server(action, server)
        return {}

    def _start_or_stop_server(self, action: Action, server: str) -> None:
        if action.do is Verb.ADD:
            self.servers.tags[server] = action.tags
        if action.do in (Verb.STOP, Verb.KILL, Verb.RESTART):
            self.stop_server(server, kill=action.do is Verb.KILL)
        if action.do not in (Verb.STOP, Verb.KILL):
            self.servers.start(server, is_empty=action.do is Verb.START_EMPTY)
            self._mark_up_and_watch_advisories(server)

    def stop_server(self, server: str, *, kill: bool = False) -> None:
        """Close the connections to a server, and stop it."""
        self.up.remove(server)
        for conn in [conn for conn in self._sessions if conn.split()[0] == server]:
            del self._sessions[conn]
            self.servers.disconnect(conn)
        self.servers.stop(server, kill=kill)

    def _stop_with_lame_duck(self, server: str) -> Json:
        self.servers.enter_lame_duck(server)
        self.receive_until(_TIMEOUT, lambda: "ldm" in self.cluster_fields_of_info(server))
        info = self.cluster_fields_of_info(server)
        self.stop_server(server)
        return info

    def _connect_client(self, action: Action) -> str:
        entry = LEAF if action.via is Via.LEAF else self.up[action.entry % len(self.up)]
        conn = self.ensure_connection(entry, _ACCOUNTS.get(action.via, OWNER))
        if action.via in (Via.LEAF, Via.IMPORT):
            self._wait_until_api_reachable(conn, action.via)
        return conn

    def _perform_client_action(self, action: Action, server: str) -> Json:
        conn, subject = self._connect_client(action), self._apply_api_prefix(action.subject, action.via)
        if action.do is Verb.FETCH:
            return self._fetch_and_ack(conn, subject, action.count)
        if action.do is Verb.PUBLISH:
            return self._publish(conn, action)
        if action.do is Verb.RESTORE:
            return self._back_up_and_restore(conn, subject)
        return self._await_responses([self._send_action_request(conn, action, server)], _TIMEOUT)[0]

    def begin_request(self, action: Action) -> bytes:
        """Send the request or the message of an action without waiting, and return the inbox for its response."""
        return self._send_action_request(self._connect_client(action), action, "")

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

    def _send_action_request(self, conn: str, action: Action, server: str) -> bytes:
        body = "" if action.json is None else json.dumps(action.json)
        body = body.replace(SERVER, server).replace(SERVER_ID, peer_id(server))
        subject = self._apply_api_prefix(action.subject, action.via)
        return self._send_request(conn, subject, body.encode(), _encode_headers(action.headers))

    def _await_responses(self, inboxes: Sequence[bytes], timeout: Nanos) -> list[Json]:
        self.receive_until(timeout, lambda: all(each in self._responses for each in inboxes))
        return [*map(self.pop_response, inboxes)]

    def _apply_api_prefix(self, subject: str, via: Via) -> str:
        domain = self.servers.layout.domain
        prefix = IMPORTED_API if via is Via.IMPORT else API
        if domain and via in (Via.DOMAIN, Via.LEAF):
            prefix = f"$JS.{domain}.API."
        return subject.replace(API, prefix).replace(ACCOUNT, self.servers.account_id(OWNER))

    def _wait_until_api_reachable(self, conn: str, via: Via) -> None:
        """Send STREAM.NAMES requests until the API can be reached.

        A leaf node loses its route if its hub server stops. The response to the first request through an import can be
        lost, because the other servers do not know the import's reply subscription yet.
        """
        end, probe = self.servers.now() + _TIMEOUT, [(self._apply_api_prefix(f"{API}STREAM.NAMES", via), b"")]
        while (
            self.request_all(conn, probe, SECOND) == [{"error": {"code": NO_RESPONDERS}}] and self.servers.now() < end
        ):
            self.receive_until(_POLL)

    def _publish(self, conn: str, action: Action) -> Json:
        """Publish messages, and return the response to the last one."""
        for number in range(1, action.count + 1):
            headers = dict(action.headers)
            if "Nats-Batch-Id" in headers:
                headers["Nats-Batch-Sequence"] = str(number)
                headers |= {"Nats-Batch-Commit": "1"} if number == action.count else {}
            inbox = self._send_request(conn, action.subject, b"message", _encode_headers(headers))
            (response,) = self._await_responses([inbox], _TIMEOUT)
            if response is None or number == action.count:
                return response
        return None

    def _back_up_and_restore(self, conn: str, stream: str) -> Json:
        """Back up a stream, delete it and restore it. Return the first response that is not a success, or the last."""
        target = f"{_inbox_prefix(conn).decode()}.backup"
        self._deliveries.clear()
        body = json.dumps({"deliver_subject": target}).encode()
        (backup,) = self.request_all(conn, [(f"{API}STREAM.SNAPSHOT.{stream}", body)], _TIMEOUT)
        if not isinstance(backup, dict) or "error" in backup:
            return backup
        if not self.receive_until(_TIMEOUT, lambda: any(not each.payload for each in self._deliveries)):
            return None
        chunks = [each.payload for each in self._deliveries]
        self.request_all(conn, [(f"{API}STREAM.DELETE.{stream}", b"")], _TIMEOUT)
        self.receive_until(SECOND)
        body = json.dumps({name: backup.get(name) for name in ("config", "state")}).encode()
        (response,) = self.request_all(conn, [(f"{API}STREAM.RESTORE.{stream}", body)], _TIMEOUT)
        subject = response.get("deliver_subject") if isinstance(response, dict) else None
        self.receive_until(_POLL)  # The stream leader's subscription for the chunks must first reach this server.
        for chunk in chunks if subject else ():
            (response,) = self.request_all(conn, [(str(subject), chunk)], _TIMEOUT)
        return response

    def _fetch_and_ack(self, conn: str, subject: str, batch: int) -> Json:
        """Pull messages and acknowledge them. Return their stream sequences, or the status if there are none."""
        self._deliveries.clear()
        inbox = self._send_request(conn, subject, json.dumps({"batch": batch, "expires": SECOND}).encode())
        self.receive_until(3 * SECOND, lambda: inbox in self._responses or len(self._deliveries) >= batch)
        replies = [decode_utf8_lossless(each.reply) for each in self._deliveries]
        if not replies:
            return self.pop_response(inbox)
        confirmed = self.request_all(conn, [(each, b"+ACK") for each in replies], _TIMEOUT)
        tokens = [each.split(".") for each in replies]
        return {"delivered": [each[-4:-3] for each in tokens], "confirmed": [each is not None for each in confirmed]}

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
        self.servers.send(conn, wire.connect(options) + wire.sub(_inbox_prefix(conn) + b".*", _REPLIES) + wire.PING)
        if not self.receive_until(_TIMEOUT, lambda: session.pongs > 0 or session.closed) or session.closed:
            raise TargetError(f"The server {server} did not accept a client of the account {account}.")
        return conn

    def read_info(self, conn: str) -> Json:
        """Return the latest INFO message of a connection."""
        return _parse_json_or_text(self._sessions[conn].info)

    def cluster_fields_of_info(self, server: str) -> dict[str, Json]:
        """Return the parts of a server's latest INFO message that describe the cluster."""
        info = self.read_info(f"{server} {OWNER}")
        fields = info if isinstance(info, dict) else {}
        urls = fields.get("connect_urls")
        names = (
            sorted(self.servers.server_name_for_address(str(each)) for each in urls) if isinstance(urls, list) else []
        )
        return {"connect_urls": names} | {name: fields[name] for name in ("cluster", "domain", "ldm") if name in fields}

    def request_all(self, conn: str, requests: Sequence[tuple[str, bytes]], timeout: Nanos) -> list[Json]:
        """Send requests together, and return the first response to each."""
        return self._await_responses([self._send_request(conn, *each) for each in requests], timeout)

    def _send_request(self, conn: str, subject: str, body: bytes, block: bytes = b"") -> bytes:
        inbox = b"%b.%d" % (_inbox_prefix(conn), next(self._numbers))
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
                message = subscription.waiting.popleft()[1]
                if sid == _ADVISORIES:
                    self.advisories.add(decode_utf8_lossless(message.subject))
                    if conn.startswith(f"{self.up[0]} "):
                        self.advisory_log.append(decode_utf8_lossless(message.subject))
                elif message.subject.startswith(b"_INBOX.") and not message.subject.endswith(b".backup"):
                    self._responses.setdefault(message.subject, message)
                else:
                    self._deliveries.append(message)
                    if message.reply and message.subject.endswith(b".backup"):
                        self.servers.send(conn, wire.pub(message.reply, b""))


def _inbox_prefix(conn: str) -> bytes:
    return b"_INBOX." + conn.replace(" ", "_").encode()


def _encode_headers(headers: dict[str, str]) -> bytes:
    return encode_header_block({name: [value] for name, value in headers.items()}) if headers else b""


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
