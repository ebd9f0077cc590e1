"""A NATS connection that can send only read requests, at a limited rate."""

from __future__ import annotations

import json
import re
import secrets
from collections.abc import Callable
from enum import StrEnum
from typing import Final, NamedTuple, final

from refjs.conform.access import TargetError
from refjs.conform.link import Link
from refjs.core.types.units import SECOND, Nanos
from refjs.core.wire import client as wire
from refjs.explain.live.fields import Fields
from refjs.explain.rules.phrases import backtick, describe_duration, printable

CLIENT_NAME: Final = "refjs explain"
API: Final = "$JS.API"
_TOKEN: Final = re.compile(r"[^\s.*>\x00-\x1f\x7f]{1,255}")
_STRAGGLERS: Final = SECOND // 4
"""The time to wait for the responses of further servers."""


class Read(StrEnum):
    """Every request that a ``Reader`` can send. A subject without ``$`` follows the JetStream API prefix."""

    ACCOUNT = "INFO"
    STREAMS = "STREAM.LIST"
    STREAM = "STREAM.INFO"
    MESSAGE = "STREAM.MSG.GET"
    CONSUMERS = "CONSUMER.LIST"
    CONSUMER = "CONSUMER.INFO"
    USER = "$SYS.REQ.USER.INFO"
    OWN_CONNZ = "$SYS.REQ.ACCOUNT.PING.CONNZ"
    CONNZ = "$SYS.REQ.SERVER.PING.CONNZ"
    VARZ = "$SYS.REQ.SERVER.PING.VARZ"


class Settings(NamedTuple):
    """How a ``Reader`` addresses and paces its requests."""

    api: str = API
    events: str = "$JS.EVENT"
    inbox: str = "_INBOX"
    rate: int = 100
    timeout: Nanos = 5 * SECOND


class RequestError(Exception):
    """A request got no usable response. The message is a clause that says why."""


class NoResponseError(RequestError):
    """A request timed out."""


class NoRespondersError(RequestError):
    """Nothing subscribes to the subject of a request."""


def is_single_literal_token(name: str) -> bool:
    """Return whether ``name`` is exactly one literal token of a subject."""
    return _TOKEN.fullmatch(name) is not None


@final
class Reader:
    """A read-only NATS client that uses the link's connection ``conn``. It raises ``TargetError`` if that closes."""

    def __init__(self, link: Link, conn: str, settings: Settings) -> None:
        self.link, self.settings = link, settings
        self.info = Fields()
        self.denied: list[str] = []
        """The subjects to which the login may not subscribe."""
        self._conn, self._parser = conn, wire.ClientParser()
        self._inbox = f"{settings.inbox}.{secrets.token_hex(11)}"
        self._handlers: dict[bytes, Callable[[wire.MsgReceived], None]] = {}
        self._responses: list[wire.MsgReceived] = []
        self._count = self._next_request_at = self._pings = 0
        self._error, self._reply = "", b""
        if not self.receive_until(settings.timeout, lambda: bool(self.info)):
            raise TargetError("The server sent no INFO. Check the port, or try --tlsfirst.")
        if self.info.get_integer("tls_required") and not link.encrypted:
            raise TargetError("The server requires TLS. Use a tls:// URL, and --tlsca for a private authority.")
        options = {"verbose": False, "headers": True, "no_responders": True, "protocol": 1, "name": CLIENT_NAME}
        link.send(conn, wire.connect(json.dumps(options | dict(link.credentials(conn))).encode()))
        self.subscribe(f"{self._inbox}.*", self._collect_matching_response)
        self.flush()
        if self.denied:
            raise TargetError(
                f"The login may not subscribe to {backtick(settings.inbox + '.>')}. Pass a permitted --inbox-prefix."
            )

    def request(self, kind: Read, *names: str, **body: object) -> Fields:
        """Send a request and return its response. Raise ``RequestError`` if there is none."""
        if not all(map(is_single_literal_token, names)):
            raise RequestError("the name is not valid")
        prefix = [] if kind.startswith("$") else [self.settings.api]
        shown = backtick(".".join([*prefix, kind, *["*" for _ in names]]))
        self.receive_until(self._next_request_at - self.link.now())
        self._next_request_at = self.link.now() + SECOND // self.settings.rate
        self._count += 1
        self._responses, self._error, self._reply = [], "", f"{self._inbox}.{self._count}".encode()
        subject = ".".join([*prefix, kind, *names]).encode(errors="replace")
        self.link.send(self._conn, wire.pub(subject, json.dumps(body).encode() if body else b"", self._reply))
        if not self.receive_until(self.settings.timeout, lambda: bool(self._responses) or "for Publish" in self._error):
            raise NoResponseError(f"{shown} got no response within {describe_duration(self.settings.timeout)}")
        if not self._responses:
            raise RequestError(f"the login may not publish to {shown}")
        if not self._responses[0].payload:
            raise NoRespondersError(f"{shown} has no responders")
        return Fields.from_json(self._responses[0].payload)

    def request_from_all_servers(self, kind: Read, **body: object) -> list[Fields]:
        """Send a request that every server answers, and return the responses."""
        self.request(kind, **body)
        if self.info.get_string("cluster"):
            self.receive_until(_STRAGGLERS)
        return [Fields.from_json(each.payload) for each in self._responses]

    def subscribe(self, subject: str, handle: Callable[[wire.MsgReceived], None]) -> bytes:
        """Subscribe outside any queue group, so that no other subscriber loses a message. Return the ID."""
        self._count += 1
        sid = b"%d" % self._count
        if subject.split() == [subject]:  # The subject may come from the server, and must not end the protocol line.
            self._handlers[sid] = handle
            self.link.send(self._conn, wire.sub(subject.encode(errors="replace"), sid))
        return sid

    def unsubscribe(self, sid: bytes) -> None:
        """End a subscription."""
        if self._handlers.pop(sid, None) is not None:
            self.link.send(self._conn, wire.unsub(sid))

    def flush(self) -> None:
        """Wait until the server has processed everything that was sent."""
        self._pings += 1
        self.link.send(self._conn, wire.PING)
        if not self.receive_until(self.settings.timeout, lambda: self._pings <= 0):
            raise TargetError("The server does not answer a PING. Try a longer --timeout.")

    def receive_until(self, duration: Nanos, is_done: Callable[[], bool] = lambda: False) -> bool:
        """Handle incoming messages until ``is_done`` or until the time is up. Return whether it is done."""
        deadline = self.link.now() + duration
        while not is_done() and self.link.now() < deadline:
            for _, data in self.link.arrivals(deadline):
                if data is None:
                    hint = " Check the login." if "auth" in self._error.lower() else ""
                    raise TargetError(
                        f"The server closed the connection: {printable(self._error) or 'no reason given'}.{hint}"
                    )
                try:
                    events = self._parser.feed(data)
                except wire.ProtocolError:
                    raise TargetError("The server does not speak the NATS protocol. Check the port.") from None
                for event in events:
                    self._dispatch_server_event(event)
        return is_done()

    def _dispatch_server_event(self, event: wire.ServerEvent) -> None:
        if isinstance(event, wire.MsgReceived):
            if (handle := self._handlers.get(event.sid)) is not None:
                handle(event)
        elif isinstance(event, wire.InfoReceived):
            self.info = Fields.from_json(event.json)
        elif isinstance(event, wire.PingReceived):
            self.link.send(self._conn, wire.PONG)
        elif isinstance(event, wire.PongReceived):
            self._pings -= 1
        elif isinstance(event, wire.ErrReceived):
            if "subscription" in event.text.lower():
                self.denied.append(event.text.partition('"')[2].partition('"')[0] or event.text)
            else:
                self._error = event.text

    def _collect_matching_response(self, message: wire.MsgReceived) -> None:
        if message.subject == self._reply:
            self._responses.append(message)
