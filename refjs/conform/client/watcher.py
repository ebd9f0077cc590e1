"""Watches the frames between the library and its server for violations, busy retries and open pull requests."""

import asyncio
import re
import time
from collections import Counter, deque
from collections.abc import Callable
from typing import Final, final

from refjs.conform.client.record import FailedError, Harm, Transcript
from refjs.conform.client.servers import HOST, Server
from refjs.control.frames import Frame
from refjs.control.proxy import Proxy, SocketLink
from refjs.control.rules import Rule
from refjs.core.subject.grammar import matches
from refjs.core.types.message import Message
from refjs.core.types.units import SECOND, Subject
from refjs.core.wire import headers
from refjs.core.wire.client import MsgReceived
from refjs.core.wire.operations import Violation
from refjs.explain_rules.phrases import printable

RETRIES_MAX: Final = 30
RETRY_SECONDS: Final = 2.5
"""A client retries without a pause if it makes ``RETRIES_MAX`` attempts in this time, and no message arrives."""
_ATTEMPTS: Final = {"info": "connections", "pull": "pull requests", "request": "requests"}


@final
class WatchingProxy(Proxy):
    """The proxy of one scenario. It passes what it finds, and its own errors, to ``fail``."""

    max_control_line = 4096

    def __init__(self, server: Server, transcript: Transcript, fail: Callable[[Exception], None]) -> None:
        super().__init__(HOST, server.port)
        self.delivered: list[str] = []
        """The start of each message that was passed to the client."""
        self.last_seq = 0
        """The last sequence that the suite is storing."""
        self.frame_counts = Counter[str]()
        self.heartbeat_seconds = 0.0
        self.expiry_seconds = 0.0
        """The longest heartbeat interval, and the longest expiry of a pull request, for which the client has asked."""
        self._stream = server.stream
        self._transcript = transcript
        self._fail = fail
        self._instructed = 0
        """The requests that the suite has asked for and has not seen yet. They arrive at once after an outage."""
        self._attempts: dict[str, deque[float]] = {}
        self._pulls: dict[tuple[SocketLink, Subject], float] = {}
        """The time at which each unanswered pull request expires, by its link and its reply subject."""

    def list_working_links(self) -> list[SocketLink]:
        """Return the links that still carry frames."""
        return [each for each in self.links if not each.is_closed]

    def list_subscribed_subjects(self) -> list[bytes]:
        """Return the subjects to which the client subscribes on working connections."""
        return [subject for link in self.list_working_links() for subject in link.subscriptions.values()]

    def measure_open_pulls(self) -> float:
        """Return for how many more seconds an unanswered pull request can take messages for the client."""
        ends = [
            end
            for (link, reply), end in self._pulls.items()
            if not link.is_closed and any(matches(subject, reply) for subject in link.subscriptions.values())
        ]
        return max(ends, default=0) - time.monotonic()

    @property
    def is_paused(self) -> bool:
        """Whether frames are held back, or were a moment ago, so that the links may not be what they seem."""
        return time.monotonic() < self.paused_until + 1

    def count_hits(self) -> int:
        """Return how often a rule has applied. One that lasts for some time counts once."""
        return sum(min(each.hits, 1) if each.rule.lasting else each.hits for each in self.rules.values())

    def reset_retry_counts(self, instructed: int = 0) -> None:
        """Start counting retries again, because the client has a new reason to send requests."""
        self._instructed += instructed
        self._attempts.clear()

    def record_event(self, source: str, event: str) -> None:
        self._transcript.add_line(source, f"({event})")

    def record_error(self, error: Exception) -> None:
        is_long = isinstance(error, asyncio.LimitOverrunError)
        self._fail(FailedError(Harm.PROTOCOL, "The client sent a line of more than 64 KiB.") if is_long else error)

    def record_delivery(self, frame: Frame) -> None:
        if "delivery" in frame.kinds and frame.message is not None:
            self.delivered.append(_read_delivered_value(frame.message.payload()))
            self.reset_retry_counts()

    def choose_rule(self, link: SocketLink, frame: Frame) -> Rule | None:
        if frame.is_from_client:
            self._inspect_client_frame(link, frame)
        elif isinstance(frame.operation, MsgReceived):
            self._inspect_server_message(link, frame, frame.operation)
        if frame.data.strip().upper() not in (b"PING", b"PONG"):
            self._transcript.add_line(
                "client" if frame.is_from_client else "server", b" ".join(frame.data[:600].split())
            )
        self.frame_counts.update(frame.kinds)
        self._count_attempt(frame)
        rule = super().choose_rule(link, frame)
        if rule is not None:
            self._transcript.add_line("FAULT", rule.describe_effect())
        elif "pull" in frame.kinds and frame.message is not None:
            self._pulls[link, frame.message.reply] = time.monotonic() + _read_seconds(frame.message, "expires")
        return rule

    def _inspect_client_frame(self, link: SocketLink, frame: Frame) -> None:
        if frame.operation is None or isinstance(frame.operation, Violation) or link.name is None:
            when = " before CONNECT" if link.name is None else ""
            raise FailedError(Harm.PROTOCOL, f"The client sent `{printable(frame.data[:80].strip())}`{when}.")
        frame.seen = frame.seen._replace(stream=self._stream)
        if frame.message is not None and {"pull", "consumer_create"} & {*frame.kinds}:
            self.heartbeat_seconds = max(self.heartbeat_seconds, _read_seconds(frame.message, "idle_heartbeat"))
            self.expiry_seconds = max(self.expiry_seconds, _read_seconds(frame.message, "expires"))

    def _inspect_server_message(self, link: SocketLink, frame: Frame, message: MsgReceived) -> None:
        if "last_delivery" in frame.kinds and frame.seen.seq < self.last_seq:
            frame.kinds.remove("last_delivery")
        if frame.kinds[0] == "delivery" and not message.reply:
            frame.kinds[0] = "reply"  # The suite publishes only with a reply subject, but an inbox can have any name.
        if not headers.status_text(message.headers).startswith(b"100"):
            pattern = link.subscriptions.get(message.sid, b">")
            self._pulls = {k: end for k, end in self._pulls.items() if k[0] is not link or not matches(pattern, k[1])}

    def _count_attempt(self, frame: Frame) -> None:
        if self._instructed > 0 and {"request", "pull"} & {*frame.kinds}:
            self._instructed -= 1
            return
        for kind in _ATTEMPTS.keys() & frame.kinds:
            times = self._attempts.setdefault(kind, deque(maxlen=RETRIES_MAX))
            times.append(time.monotonic())
            if len(times) == RETRIES_MAX and (seconds := times[-1] - times[0]) < RETRY_SECONDS:
                raise FailedError(
                    Harm.BUSY_RETRY, f"The client made {RETRIES_MAX} {_ATTEMPTS[kind]} in {seconds:.2f} s."
                )


def _read_seconds(request: Message, field: str) -> float:
    """Return a duration in a pull request or a consumer's configuration, or 0."""
    found = re.search(rb'"%b": ?(\d{1,18})' % field.encode(), request.payload())
    return int(found[1]) / SECOND if found else 0


def _read_delivered_value(payload: bytes) -> str:
    """Return the text by which a driver reports a delivery. For an object's metadata, it is the name."""
    name = re.match(rb'\{"name": ?"(\w+)"', payload)
    return (name[1] if name else payload[:16]).decode(errors="replace").strip()
