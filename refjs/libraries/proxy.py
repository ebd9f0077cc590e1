"""The proxy between the library and its server. It injects faults, and watches for violations and busy retries."""

from __future__ import annotations

import asyncio
import json
import time
from collections import Counter, deque
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from typing import Final, final

from refjs.core.subject.grammar import matches
from refjs.core.types.message import Message
from refjs.core.wire import encode, headers
from refjs.core.wire.client import ClientParser, InfoReceived, MsgReceived
from refjs.core.wire.operations import Connect, Subscribe, Unsubscribe, Violation
from refjs.core.wire.parser import Parser
from refjs.diagnosis.phrases import printable
from refjs.libraries import frames
from refjs.libraries.record import FailedError, Harm, Transcript
from refjs.libraries.scenarios import Effect, FrameKind
from refjs.libraries.servers import HOST, Server

RETRIES_MAX: Final = 30
RETRY_SECONDS: Final = 2.5
"""A client retries without a pause if it makes ``RETRIES_MAX`` attempts in this time, and no message arrives."""
_ACCEPT_ITERATIONS: Final = 3
"""asyncio passes an accepted socket to its callback within this many event loop iterations."""
_ATTEMPTS: Final[dict[FrameKind, str]] = {"info": "connections", "pull": "pull requests", "request": "requests"}


@final
@dataclass(eq=False)
class Rule:
    """An effect that waits for its frames."""

    effect: Effect
    seen: int = 0
    first_hit: float = 0

    @property
    def hits(self) -> int:
        """How often the effect has applied. One that lasts for some time counts once."""
        return max(0, min(self.seen - self.effect.skip, 1 if self.effect.seconds else self.effect.times))

    def count_frame_and_check_due(self) -> bool:
        """Count a frame of the rule's kind, and return whether the effect applies to it."""
        effect, now = self.effect, time.monotonic()
        self.seen += 1
        if not effect.skip < self.seen <= effect.skip + effect.times:
            return False
        self.first_hit = self.first_hit or now
        return not effect.seconds or now < self.first_hit + effect.seconds


@final
class Link:
    """One connection of the client."""

    def __init__(self, to_client: asyncio.StreamWriter, to_server: asyncio.StreamWriter) -> None:
        self.to_client = to_client
        self.to_server = to_server
        self.subscriptions: dict[bytes, bytes] = {}
        self.limits: dict[bytes, int] = {}
        """The number of messages after which a subscription ends by itself."""
        self._counts = Counter[bytes]()
        self.unanswered_pulls: dict[bytes, float] = {}
        """The time at which each pull request expires, by its reply subject."""
        self.info: dict[str, object] = {}
        self.parser = Parser()
        self.has_logged_in = False
        self.is_silent = False
        self.loses_deliveries = False

    @property
    def is_working(self) -> bool:
        """Whether the link still carries frames."""
        return not self.is_silent and not self.to_client.is_closing()

    def count_toward_auto_unsub(self, sid: bytes) -> None:
        """Count a message towards the limit of its subscription."""
        self._counts[sid] += 1
        if 0 < self.limits.get(sid, 0) <= self._counts[sid]:
            self.subscriptions.pop(sid, None)

    def forget_answered_pulls(self, sid: bytes) -> None:
        """Forget the pull requests to which a status or a delivery on this subscription may belong."""
        pattern = self.subscriptions.get(sid, b">")
        self.unanswered_pulls = {k: v for k, v in self.unanswered_pulls.items() if not matches(pattern, k)}

    def write_to_client(self, data: bytes) -> None:
        """Send data, unless the link has failed."""
        if self.is_working:
            self.to_client.write(data)

    def close(self) -> None:
        """Close both sides."""
        self.to_client.close()
        self.to_server.close()


@final
class Proxy:
    """The proxy of one scenario. It passes what it finds, and its own errors, to ``fail``."""

    def __init__(self, server: Server, transcript: Transcript, fail: Callable[[Exception], None]) -> None:
        self.rules: list[Rule] = []
        self.links: list[Link] = []
        self.delivered: list[str] = []
        """The start of each message that was passed to the client."""
        self.last_seq = 0
        self.frame_counts = Counter[FrameKind]()
        self.heartbeat_seconds = 0.0
        self.expiry_seconds = 0.0
        """The longest heartbeat interval, and the longest expiry of a pull request, for which the client has asked."""
        self._server = server
        self._transcript = transcript
        self._fail = fail
        self._paused_until = 0.0
        self._instructed = 0
        """The requests that the suite has asked for and has not seen yet. They arrive at once after an outage."""
        self._attempts: dict[str, deque[float]] = {}
        self._tasks: set[asyncio.Task[None]] = set()

    async def start_listening(self) -> str:
        """Start listening, and return the URL."""
        self._listener = await asyncio.start_server(self._accept_client, HOST, 0)
        return f"nats://{HOST}:{self._listener.sockets[0].getsockname()[1]}"

    async def close(self) -> None:
        """Stop listening, and close all connections."""
        # asyncio leaks a connection that it is still accepting when the listener closes.
        with suppress(NotImplementedError):  # The event loop of Windows has no readers.
            asyncio.get_running_loop().remove_reader(self._listener.sockets[0].fileno())
        for _ in range(_ACCEPT_ITERATIONS):
            await asyncio.sleep(0)
        self._listener.close()
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        for link in self.links:  # A relay that was cancelled before it started has not closed its link.
            link.close()

    def list_subscribed_subjects(self) -> list[bytes]:
        """Return the subjects to which the client subscribes on working connections."""
        return [subject for link in self.links if link.is_working for subject in link.subscriptions.values()]

    def measure_open_pulls(self) -> float:
        """Return for how many more seconds an unanswered pull request can take messages for the client."""
        ends = [
            end
            for link in self.links
            for reply, end in link.unanswered_pulls.items()
            if link.is_working and any(matches(subject, reply) for subject in link.subscriptions.values())
        ]
        return max(ends, default=0) - time.monotonic()

    @property
    def is_paused(self) -> bool:
        """Whether frames are held back, or were a moment ago, so that the links may not be what they seem."""
        return time.monotonic() < self._paused_until + 1

    def reset_retry_counts(self, instructed: int = 0) -> None:
        """Start counting retries again, because the client has a new reason to send requests."""
        self._instructed += instructed
        self._attempts.clear()

    async def inject_connection_fault(self, effect: Effect, links: list[Link]) -> None:
        """Apply an effect to whole connections."""
        if effect.do == "pause":
            self._paused_until = time.monotonic() + effect.seconds
            return
        for link in [each for each in links if each.is_working]:
            if effect.do == "lame_duck":
                link.write_to_client(encode.info(json.dumps(link.info | {"ldm": True}).encode()))
                await asyncio.sleep(1)
            elif effect.do == "error":
                link.write_to_client(encode.err(effect.text))
            link.is_silent = effect.do == "silence"
            (link.to_server if link.is_silent else link).close()

    def _accept_client(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        task = asyncio.create_task(self._serve_client(reader, writer))
        self._tasks.add(task)
        task.add_done_callback(lambda _: writer.close())

    async def _serve_client(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._transcript.add_line("client", "(connects)")
        with suppress(OSError):
            upstream, to_server = await asyncio.open_connection(HOST, self._server.port)
            self.links.append(link := Link(writer, to_server))
            await asyncio.gather(
                self._relay_frames(link, reader, is_upward=True), self._relay_frames(link, upstream, is_upward=False)
            )

    async def _relay_frames(self, link: Link, reader: asyncio.StreamReader, *, is_upward: bool) -> None:
        try:
            while True:
                frame = await frames.read_frame(reader)
                if (pause := self._paused_until - time.monotonic()) > 0:
                    await asyncio.sleep(pause)
                if link.is_working:
                    await (self._pass_to_server if is_upward else self._pass_to_client)(link, frame)
        except (OSError, EOFError):
            if link.is_working:
                self._transcript.add_line("client" if is_upward else "server", "(closes the connection)")
        except asyncio.LimitOverrunError:
            self._fail(FailedError(Harm.PROTOCOL, "The client sent a line of more than 64 KiB."))
        except Exception as error:  # noqa: BLE001 - the scenario's own task raises it
            self._fail(error)
        finally:
            if is_upward or not link.is_silent:
                link.close()

    def _record_frame_and_pick_fault(self, source: str, frame: bytes, kinds: set[FrameKind]) -> Effect | None:
        """Record a frame, and return the effect that applies to it."""
        if frame.strip().upper() not in (b"PING", b"PONG"):
            self._transcript.add_line(source, b" ".join(frame[:600].split()))
        self.frame_counts.update(kinds)
        is_instructed = self._instructed > 0 and bool(kinds & {"request", "pull"})
        self._instructed -= is_instructed
        for kind in () if is_instructed else kinds & _ATTEMPTS.keys():
            times = self._attempts.setdefault(kind, deque(maxlen=RETRIES_MAX))
            times.append(time.monotonic())
            if len(times) == RETRIES_MAX and (seconds := times[-1] - times[0]) < RETRY_SECONDS:
                raise FailedError(
                    Harm.BUSY_RETRY, f"The client made {RETRIES_MAX} {_ATTEMPTS[kind]} in {seconds:.2f} s."
                )
        effect = next(
            (each.effect for each in self.rules if each.effect.on in kinds and each.count_frame_and_check_due()), None
        )
        if effect is not None:
            self._transcript.add_line("FAULT", effect.describe())
        return effect

    async def _pass_to_server(self, link: Link, frame: bytes) -> None:
        operation, kinds = next(iter(link.parser.feed(frame)), None), set[FrameKind]()
        link.has_logged_in |= isinstance(operation, Connect)
        if operation is None or isinstance(operation, Violation) or not link.has_logged_in:
            when = "" if link.has_logged_in else " before CONNECT"
            raise FailedError(Harm.PROTOCOL, f"The client sent `{printable(frame[:80].strip())}`{when}.")
        if isinstance(operation, Message):
            kinds = frames.classify_client_message(operation)
            if kinds & {"pull", "create"}:
                heartbeat, expiry = (
                    frames.read_requested_seconds(operation, each) for each in ("idle_heartbeat", "expires")
                )
                self.heartbeat_seconds = max(self.heartbeat_seconds, heartbeat)
                self.expiry_seconds = max(self.expiry_seconds, expiry)
        elif isinstance(operation, Subscribe):
            kinds, link.subscriptions[operation.sid] = {"subscribe"}, operation.subject
        elif isinstance(operation, Unsubscribe) and not operation.max_msgs:
            link.subscriptions.pop(operation.sid, None)
        elif isinstance(operation, Unsubscribe):
            link.limits[operation.sid] = operation.max_msgs
        elif isinstance(operation, Connect):
            kinds = {"connect"}
        effect = self._record_frame_and_pick_fault("client", frame, kinds)
        if effect is None:
            if "pull" in kinds and isinstance(operation, Message):
                expiry = frames.read_requested_seconds(operation, "expires")
                link.unanswered_pulls[operation.reply] = time.monotonic() + expiry
            link.to_server.write(frame)
            await link.to_server.drain()
        elif effect.do in ("status", "refuse") and isinstance(operation, Message):
            await self._send_injected_error_response(link, effect, operation)
        elif effect.do != "drop":
            await self.inject_connection_fault(effect, [link])

    async def _send_injected_error_response(self, link: Link, effect: Effect, request: Message) -> None:
        if refusal := frames.build_error_response(effect, request, self._server.stream):
            for sid in [sid for sid, subject in link.subscriptions.items() if matches(subject, request.reply)]:
                await self._pass_to_client(link, encode.message(request.reply, sid, b"", *refusal))

    async def _pass_to_client(self, link: Link, frame: bytes) -> None:
        (event,), kinds = ClientParser().feed(frame), set[FrameKind](["incoming"])
        if isinstance(event, InfoReceived):
            kinds |= set() if link.info else {"info"}
            # The addresses of the servers would let the client bypass the proxy.
            link.info = {name: value for name, value in json.loads(event.json).items() if name != "connect_urls"}
            frame = encode.info(json.dumps(link.info, separators=(",", ":")).encode())
        elif isinstance(event, MsgReceived):
            kinds |= {"message", *frames.classify_server_message(event, self.last_seq)}
            link.count_toward_auto_unsub(event.sid)
            if not headers.status_text(event.headers).startswith(b"100"):
                link.forget_answered_pulls(event.sid)

        def deliver(data: bytes) -> None:
            if link.loses_deliveries and "message" in kinds and "reply" not in kinds:
                return
            if "delivery" in kinds and isinstance(event, MsgReceived) and link.is_working:
                self.delivered.append(frames.read_delivered_value(event.payload))
                self.reset_retry_counts()
            link.write_to_client(data)

        await self._apply_fault_to_frame(
            self._record_frame_and_pick_fault("server", frame, kinds), link, frame, deliver
        )

    async def _apply_fault_to_frame(
        self, effect: Effect | None, link: Link, frame: bytes, deliver: Callable[[bytes], None]
    ) -> None:
        if effect is None or effect.do == "repeat":
            for _ in range(1 if effect is None else 2):
                deliver(frame)
        elif effect.do == "delay":
            asyncio.get_running_loop().call_later(effect.seconds, deliver, frame)
        elif effect.do == "strand":  # Replies still pass, so that the verdict does not depend on a race with them.
            link.loses_deliveries = True
            asyncio.get_running_loop().call_later(effect.seconds, link.close)
        elif effect.do == "split":
            deliver(frame[:2])
            for piece in (frame[2:-3], frame[-3:-1], frame[-1:]):
                await asyncio.sleep(0.01)
                link.write_to_client(piece)
        elif effect.do != "drop":
            link.write_to_client(frame[:-3] if effect.do == "cut" else b"")
            await self.inject_connection_fault(effect, [link])
