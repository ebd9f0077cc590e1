"""A client connection, which parses incoming bytes in parts, so that other clients are served in between."""

import asyncio
import socket
import struct
from collections import deque
from contextlib import suppress
from typing import Final, final

from refjs.core.account.connection_kind import ConnectionKind, Cookies, TlsState
from refjs.core.engine.closed_connections import close_reason_for_error
from refjs.core.engine.events import ConnectionOpened, Received, TlsEstablished
from refjs.core.types.message import Message
from refjs.core.wire.parser import MAXIMUM_PAYLOAD, Parser, max_body_size
from refjs.server.connection import Host, SocketConnection
from refjs.server.layers.transport import Transport

_TAGS: Final = {ConnectionKind.CLIENT: "cid", ConnectionKind.WEBSOCKET: "wid"}
_PART: Final = 1 << 16
"""The maximum number of bytes to process from one client before other clients are served."""
_PART_OF_REQUESTS: Final = 1 << 14
"""The size of a part if the client expects replies. It can then handle one part's replies during the next part."""
_LARGE_OPERATION: Final = 1 << 12
_PART_OF_LARGE: Final = 1 << 18
"""The size of a part if its operations are large. The time of a turn depends mostly on their number."""
_OVERSIZED: Final = close_reason_for_error(MAXIMUM_PAYLOAD)
_READ_AHEAD: Final = 512
"""The number of bytes that nats-server reads at once from a client that has sent little so far."""


@final
class ClientConnection(SocketConnection):
    """A client connection over plain TCP, TLS or WebSocket."""

    def __init__(
        self, host: Host, kind: ConnectionKind = ConnectionKind.CLIENT, cookies: Cookies | None = None
    ) -> None:
        super().__init__(host)
        self._kind = kind
        self._cookies = cookies
        self.tag = _TAGS[kind]
        limits = self._settings.limits
        self._parser = Parser(limits.max_control_line, host.max_payload, limits.max_connect_line)
        self._ahead: deque[bytes] = deque()
        """The chunks of data that were read from the socket but not yet parsed.

        Reading from the socket is paused until all queued chunks have been parsed.
        """
        self._is_paused = False
        self._is_stalled = False
        """Whether the core has paused the connection."""
        self._part = _PART
        self._unparsed = 0
        """The bytes that the parser has received since it last completed an operation."""

    def apply_current_limits(self) -> None:
        limits = self._settings.limits
        self._parser.max_control_line = limits.max_control_line
        self._parser.max_connect_line = limits.max_connect_line
        self._parser.max_payload = max_body_size(limits.max_payload)

    # -- connection lifecycle --------------------------------------------------------------------------------------

    def arrived(self, transport: Transport) -> None:
        super().arrived(transport)
        self._log_debug("Client connection created")

    def greet(self, tls: TlsState | None) -> None:
        self._host.turn(ConnectionOpened(self._conn, *self._peer, self._kind, tls, self._cookies))

    def secured(self, tls: TlsState) -> None:
        self._host.turn(TlsEstablished(self._conn, tls))

    def ended(self, reason: str) -> None:
        self._log_debug(f"Client connection closed: {reason}")

    # -- reading ------------------------------------------------------------------------------------------------

    def data_received(self, data: bytes) -> None:
        """Pass received data to the broker. Large reads are split up so that other clients are served in between."""
        if self._closing:
            return
        part = self._part
        if len(data) < part and not self._ahead:
            self._parse_and_forward(data)
            return
        self._ahead.extend([data[at : at + part] for at in range(0, len(data), part)])
        if not self._is_paused:  # If reading is paused, leave the chunks queued so that other clients get served.
            self._pause_reading()
            self._parse_queued_or_resume_reading()

    def connection_lost(self, exc: Exception | None) -> None:
        while self._ahead and not self._closing:
            self._parse_and_forward(self._ahead.popleft())
        super().connection_lost(exc)

    def _parse_and_forward(self, data: bytes) -> None:
        """Parse received data and pass the operations to the broker."""
        operations = self._parser.feed(data)
        self._unparsed += len(data)
        if operations:
            host, size, self._unparsed = self._host, self._unparsed, 0
            if self._settings.tracer is not None:
                self._settings.tracer.trace_incoming(self._log_prefix(), operations)
            last = operations[-1]
            is_pipelined = len(operations) > 1 and isinstance(last, Message) and last.reply != b""
            is_large = size >= _LARGE_OPERATION * len(operations)
            self._part = _PART_OF_LARGE if is_large else _PART_OF_REQUESTS if is_pipelined else _PART
            host.turn(Received(self._conn, operations))
            if self._closing == _OVERSIZED and len(data) > _READ_AHEAD:
                self._enable_tcp_reset_on_close()

    def _enable_tcp_reset_on_close(self) -> None:
        """Make the closing socket send a TCP reset (PRO-OPS-013).

        nats-server closes the socket with the oversized payload unread, which has the same effect. The Java client
        reports the reset to its error listener.
        """
        plain: object = self._transport.get_extra_info("socket", ("", 0)) if self._layer is None else None
        set_option = getattr(plain, "setsockopt", None)
        if set_option is not None:
            with suppress(OSError):  # the client may have closed the connection already
                set_option(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))

    def set_paused(self, *, is_paused: bool) -> None:
        self._is_stalled = is_paused
        if is_paused:
            self._pause_reading()
        else:  # The effects of a turn are being performed.
            asyncio.get_running_loop().call_soon(self._parse_queued_or_resume_reading)

    def _pause_reading(self) -> None:
        if not self._is_paused:
            self._is_paused = True
            self._transport.pause_reading()

    def _parse_queued_or_resume_reading(self) -> None:
        """Parse the next queued chunk of client data, or resume reading from the socket if no chunk is queued."""
        if self._closing or self._is_stalled:
            return
        if self._ahead:
            self._parse_and_forward(self._ahead.popleft())
            asyncio.get_running_loop().call_soon(self._parse_queued_or_resume_reading)
        else:
            self._is_paused = False
            self._transport.resume_reading()
