"""A TCP proxy that applies fault rules to the clients of any NATS server."""

import asyncio
import json
import time
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from typing import Final, final

from refjs.control.frames import Frame, classify_client_frame, read_frame
from refjs.control.link import PIECE_SECONDS, Link
from refjs.control.rules import Rule, Rules
from refjs.core.subject.grammar import matches
from refjs.core.types.units import SECOND, Nanos, Subject
from refjs.core.wire import encode
from refjs.core.wire.client import MsgReceived
from refjs.core.wire.operations import Connect, Subscribe, Unsubscribe
from refjs.core.wire.parser import Parser
from refjs.support.open_files import raise_open_file_limit

HOST: Final = "127.0.0.1"
_ACCEPT_ITERATIONS: Final = 3
"""asyncio passes an accepted socket to its callback within this many event loop iterations."""
_SERVER_PAYLOAD_MAX: Final = 1 << 31
"""A server's own responses can exceed its ``max_payload``."""
_BYPASSES: Final = ("connect_urls", "tls_available")
"""The fields of INFO with which a client would avoid the proxy, or hide its frames from it."""


@final
class SocketLink(Link):
    """One client connection of a ``Proxy``, and the proxy's connection to the server for it."""

    def __init__(self, proxy: Proxy, to_client: asyncio.StreamWriter, to_server: asyncio.StreamWriter) -> None:
        super().__init__()
        self.to_client = to_client
        self.to_server = to_server
        self.name: str | None = None
        """The name that the client gave, or None before its CONNECT."""
        self.subscriptions: dict[bytes, Subject] = {}
        self._limits: dict[bytes, int] = {}
        """The number of messages after which a subscription ends by itself."""
        self._counts = Counter[bytes]()
        self._proxy = proxy
        self._parser = Parser(proxy.max_control_line)

    async def relay_next_frame(self, reader: asyncio.StreamReader, *, is_from_client: bool) -> None:
        """Read a frame, pass it on after any pause of the server, and wait until the other side can take more."""
        data = await read_frame(reader, self._parser.max_payload if is_from_client else _SERVER_PAYLOAD_MAX)
        while (pause := self._proxy.paused_until - time.monotonic()) > 0:  # noqa: ASYNC110 - a pause can be extended
            await asyncio.sleep(pause)
        if is_from_client:
            self.pass_frame(classify_client_frame(next(iter(self._parser.feed(data)), None), data))
        else:
            self.pass_from_server(self._rewrite_info(data) if data.startswith(b"INFO ") else data)
            while self._pieces:  # noqa: ASYNC110 - a split frame takes three such pauses
                await asyncio.sleep(PIECE_SECONDS)
        if not self.is_closed:
            await (self.to_server if is_from_client else self.to_client).drain()

    def _rewrite_info(self, data: bytes) -> bytes:
        info = {name: value for name, value in json.loads(data[4:]).items() if name not in _BYPASSES}
        self._parser.max_payload = info.get("max_payload", self._parser.max_payload)
        return encode.info(json.dumps(info, separators=(",", ":")).encode())

    def close(self, reason: str = "") -> None:
        self.to_client.close()
        self._leave_client_waiting()

    def _leave_client_waiting(self) -> None:
        self.is_closed = True
        self.to_server.close()

    def _choose_rule(self, frame: Frame) -> Rule | None:
        match operation := frame.operation:
            case Connect():
                self.name = ""
                with suppress(ValueError, AttributeError, RecursionError):  # The server refuses such a CONNECT.
                    self.name = str(json.loads(operation.options).get("name") or "")
            case Subscribe():
                self.subscriptions[operation.sid] = operation.subject
            case Unsubscribe() if operation.max_msgs:
                self._limits[operation.sid] = operation.max_msgs
            case Unsubscribe():
                self._forget_subscription(operation.sid)
            case MsgReceived() if operation.sid in self.subscriptions:
                self._counts[operation.sid] += 1
                if 0 < self._limits.get(operation.sid, 0) <= self._counts[operation.sid]:
                    self._forget_subscription(operation.sid)
            case _:
                pass
        return self._proxy.choose_rule(self, frame)

    def _forget_subscription(self, sid: bytes) -> None:
        for known in (self.subscriptions, self._limits, self._counts):
            known.pop(sid, None)

    def _disturb_server(self, rule: Rule, stream: str) -> None:
        self._proxy.pause(rule.duration)

    def _schedule(self, delay: Nanos, action: Callable[[], None]) -> None:
        asyncio.get_running_loop().call_later(delay / SECOND, action)

    def _find_sid(self, reply: Subject) -> bytes:
        return next((sid for sid, subject in self.subscriptions.items() if reply and matches(subject, reply)), b"")

    def _write_to_server(self, frame: Frame) -> None:
        self.to_server.write(frame.data)

    def _write_to_socket(self, data: bytes) -> None:
        if not self.to_client.is_closing():
            self.to_client.write(data)

    def _record_delivery(self, frame: Frame) -> None:
        self._proxy.record_delivery(frame)


class Proxy:
    """Listens on a free port of 127.0.0.1. A subclass can watch the traffic by overriding the last four methods."""

    max_control_line = 1 << 16
    """After a longer line, no rule applies to a client's frames. A server can allow more than the default 4 KiB."""

    def __init__(self, host: str, port: int) -> None:
        self.rules = Rules()
        self.links: list[SocketLink] = []
        self.connections = 0
        """The number of links so far, including those that have ended."""
        self.paused_until = 0.0
        self._server = host, port
        self._tasks: set[asyncio.Task[None]] = set()

    async def start_listening(self) -> str:
        """Start listening, and return the URL."""
        raise_open_file_limit()  # Each client takes two sockets.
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

    def pause(self, duration: Nanos) -> None:
        """Hold all frames back, as if the server were suspended."""
        self.paused_until = max(self.paused_until, time.monotonic() + duration / SECOND)

    def _accept_client(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        task = asyncio.create_task(self._serve_client(reader, writer))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        task.add_done_callback(lambda _: writer.close())

    async def _serve_client(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.record_event("client", "connects")
        with suppress(OSError):
            upstream, to_server = await asyncio.open_connection(*self._server)
            self.links.append(link := SocketLink(self, writer, to_server))
            self.connections += 1
            try:
                await asyncio.gather(
                    self._relay(link, reader, is_from_client=True), self._relay(link, upstream, is_from_client=False)
                )
            finally:
                link.close()
                self.links.remove(link)

    async def _relay(self, link: SocketLink, reader: asyncio.StreamReader, *, is_from_client: bool) -> None:
        try:
            while True:
                await link.relay_next_frame(reader, is_from_client=is_from_client)
        except OSError, EOFError:
            if not link.is_closed:
                self.record_event("client" if is_from_client else "server", "closes the connection")
        except Exception as error:  # noqa: BLE001 - one connection must not stop the others
            self.record_error(error)
        finally:
            if is_from_client or not link.is_closed:
                link.close()

    def choose_rule(self, link: SocketLink, frame: Frame) -> Rule | None:
        """Return the rule that applies to a frame."""
        identity = self.rules.match(frame, link.name or "", time.monotonic_ns())
        return None if identity is None else self.rules[identity].rule

    def record_delivery(self, frame: Frame) -> None:
        """Record that a frame reaches a client."""

    def record_event(self, source: str, event: str) -> None:
        """Record that the ``client`` or the ``server`` opens or closes a connection."""

    def record_error(self, error: Exception) -> None:
        """Record why the proxy closes a connection, such as a line that is too long."""
