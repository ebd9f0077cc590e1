"""A NATS connection that can send only read requests, at a limited rate."""

import json
import re
import secrets
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Final, NamedTuple, final

from refjs.conform.connections.access import TargetError
from refjs.conform.connections.link import Link
from refjs.core.types.units import SECOND, Nanos
from refjs.core.wire import client as wire
from refjs.explain.live.fields import Fields
from refjs.explain_rules.phrases import backtick, describe_duration, printable

CLIENT_NAME: Final = "refjs explain"
API: Final = "$JS.API"
_TOKEN: Final = re.compile(r"[^\s.*>\x00-\x1f\x7f]{1,255}")
_STRAGGLERS: Final = SECOND // 4
"""The time to wait for the responses of further servers."""
_KNOWN_STRAGGLERS: Final = 2 * SECOND
"""The time to wait for the response of a server that has answered before."""
_RESEND: Final = SECOND
"""A cluster drops a request while it elects a leader, so a single request is repeated at this interval."""
_WINDOW: Final = 32
_WINDOW_WAIT: Final = SECOND // 4
"""A request waits for the response to the request ``_WINDOW`` places before it, until that one is this old."""
_BURSTS_PER_SECOND: Final = 20
_GATHERING: Final = 4 * SECOND
"""A cluster waits this long for a missing server before it answers a request for a list."""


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
    rate: int = 2_000
    timeout: Nanos = 5 * SECOND
    deadline: Nanos | None = None
    """The time on the link's clock at which all waiting ends."""

    def limit_wait(self, duration: Nanos, now: Nanos, share: int = 1) -> Nanos:
        """Return ``duration``, or at most one of ``share`` equal parts of the time until the deadline."""
        return duration if self.deadline is None else max(min(duration, (self.deadline - now) // share), 0)


class RequestError(Exception):
    """A request got no usable response. The message is a clause that says why."""


class NoResponseError(RequestError):
    """A request timed out."""


class OutOfTimeError(RequestError):
    """The deadline came before the response, which therefore says nothing about the server."""

    def __init__(self) -> None:
        super().__init__("the time for the examination ran out (--time-limit)")


class NoRespondersError(RequestError):
    """Nothing subscribes to the subject of a request."""


class DeniedError(RequestError):
    """The login may not publish to the subject of a request."""


class UnreachableError(TargetError):
    """The server is down or does not answer, as opposed to refusing the login."""


@final
@dataclass
class Call:
    """A request that has been sent, with the responses that have arrived."""

    subject: str
    shown: str
    payload: bytes
    reply: bytes
    timeout: Nanos
    sent_at: Nanos = 0
    responses: list[bytes] = field(default_factory=list)
    is_denied: bool = False

    def is_answered(self) -> bool:
        """Return whether there is a response or a refusal."""
        return bool(self.responses) or self.is_denied

    def list_responders(self) -> set[str]:
        """Return the names of the servers that have answered a monitoring request."""
        return {Fields.from_json(each)["server"].get_string("name") for each in self.responses} - {""}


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
        self._calls: dict[bytes, Call] = {}
        self._count = self._pings = 0
        self._error = ""
        self._next_request_at = link.now() - SECOND
        if not self.receive_until(settings.timeout, lambda: bool(self.info)):
            raise UnreachableError("The server sent no INFO. Check the port, or try --tlsfirst.")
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

    @property
    def is_clustered(self) -> bool:
        """Whether the server belongs to a cluster."""
        return bool(self.info.get_string("cluster"))

    @property
    def is_out_of_time(self) -> bool:
        """Whether the deadline has passed. No request is sent after it."""
        return self.settings.deadline is not None and self.link.now() >= self.settings.deadline

    def request(self, kind: Read, *names: str, api: str = "", **body: object) -> Fields:
        """Send a request and return its response. Raise ``RequestError`` if there is none."""
        call = self.start_call(kind, *names, api=api, **body)
        last_at = call.sent_at + self.settings.timeout - _RESEND
        while self.is_clustered and not kind.startswith("$") and self.link.now() < last_at:
            if self.receive_until(max(_RESEND, self.settings.timeout // 10), call.is_answered) or self.is_out_of_time:
                break
            self._send_paced(call)
        return self.finish_call(call)

    def request_each(
        self, kind: Read, targets: Sequence[str], on_sent: Callable[[], object] = lambda: None, **body: object
    ) -> dict[str, Fields | RequestError]:
        """Send one request for each valid name in ``targets``, with several in flight. Stop at a missing permission."""
        calls: list[tuple[str, Call]] = []
        for name in filter(is_single_literal_token, targets):
            if len(calls) >= _WINDOW:
                oldest = calls[-_WINDOW][1]
                self.receive_until(oldest.sent_at + _WINDOW_WAIT - self.link.now(), oldest.is_answered)
                if oldest.is_denied:
                    break
            calls.append((name, self.start_call(kind, name, api="", **body)))
            on_sent()
        results: dict[str, Fields | RequestError] = {}
        for _, call in calls:  # All waiting comes first, so that the time for parsing does not count as a timeout.
            self.receive_until(call.sent_at + call.timeout - self.link.now(), call.is_answered)
        for name, call in calls:
            try:
                results[name] = self.finish_call(call)
            except RequestError as error:
                results[name] = error
        return results

    def request_from_all_servers(self, kind: Read, expected: Collection[str], **body: object) -> list[Fields]:
        """Send a request that every server answers, and return the responses. Wait longer for ``expected`` servers."""
        call = self.start_call(kind, api="", **body)
        self.receive_until(self.settings.timeout, call.is_answered)
        if call.list_responders():
            self.receive_until(_KNOWN_STRAGGLERS, lambda: call.list_responders().issuperset(expected))
            self.receive_until(_STRAGGLERS if self.is_clustered and len(expected) <= 1 else 0)
        self.finish_call(call)
        return [Fields.from_json(each) for each in call.responses]

    def start_call(self, kind: Read, *names: str, api: str, **body: object) -> Call:
        """Send a request, whose responses are collected until ``end_call``. ``api`` replaces the usual prefix."""
        if not all(map(is_single_literal_token, [*names, *filter(None, api.split("."))])):
            raise RequestError("the name is not valid")
        prefix = [] if kind.startswith("$") else [api or self.settings.api]
        shown = backtick(".".join([*prefix, kind, *["*" for _ in names]]))
        self._count += 1
        reply, payload = f"{self._inbox}.{self._count}".encode(), json.dumps(body).encode() if body else b""
        timeout = self.settings.timeout + (_GATHERING if kind in (Read.STREAMS, Read.CONSUMERS) else 0)
        call = self._calls[reply] = Call(".".join([*prefix, kind, *names]), shown, payload, reply, timeout)
        self._send_paced(call)
        call.sent_at = self.link.now()
        return call

    def end_call(self, call: Call) -> None:
        """Ignore further responses to a request."""
        self._calls.pop(call.reply, None)

    def _send_paced(self, call: Call) -> None:
        self.receive_until(self._next_request_at - self.link.now())
        # A timer cannot wait for less than a millisecond, so a high rate is kept in short bursts.
        step = SECOND // self.settings.rate
        credit = step * (self.settings.rate // _BURSTS_PER_SECOND)
        self._next_request_at = max(self._next_request_at, self.link.now() - credit) + step
        if not self.is_out_of_time:
            self.link.send(self._conn, wire.pub(call.subject.encode(errors="replace"), call.payload, call.reply))

    def finish_call(self, call: Call) -> Fields:
        """Wait for the response to a request, and return it. Raise ``RequestError`` if there is none."""
        self.receive_until(call.sent_at + call.timeout - self.link.now(), call.is_answered)
        self.end_call(call)
        if call.is_denied:
            raise DeniedError(f"the login may not publish to {call.shown}")
        if not call.responses and self.is_out_of_time:
            raise OutOfTimeError
        if not call.responses:
            raise NoResponseError(f"{call.shown} got no response within {describe_duration(call.timeout)}")
        if not any(call.responses):
            raise NoRespondersError(f"{call.shown} has no responders")
        return Fields.from_json(next(filter(None, call.responses)))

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
            raise UnreachableError("The server does not answer a PING. Try a longer --timeout.")

    def receive_until(self, duration: Nanos, is_done: Callable[[], bool] = lambda: False) -> bool:
        """Handle incoming messages until ``is_done`` or until the time is up. Return whether it is done."""
        now = self.link.now()
        deadline = now + self.settings.limit_wait(duration, now)
        while not is_done() and self.link.now() < deadline:
            for _, data in self.link.arrivals(deadline):
                if data is None:
                    hint = " Check the login." if "auth" in self._error.lower() else ""
                    raise (TargetError if self._error else UnreachableError)(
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
            elif "for Publish" in event.text:
                for call in self._calls.values():
                    call.is_denied |= (
                        json.dumps(call.subject, ensure_ascii=False) in event.text or '"' not in event.text
                    )
            else:
                self._error = event.text

    def _collect_matching_response(self, message: wire.MsgReceived) -> None:
        if (call := self._calls.get(message.subject)) is not None:
            call.responses.append(message.payload)
