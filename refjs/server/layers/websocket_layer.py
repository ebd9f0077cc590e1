"""The server side of a WebSocket, which handles HTTP until the upgrade and frames afterwards (CFG-WS-001).

A WebSocket runs over plain TCP, or over TLS after the TLS handshake has completed. The broker is notified of a
WebSocket connection only after the HTTP upgrade has completed.
"""

import asyncio
from collections.abc import Callable
from http import HTTPStatus
from typing import Final, Protocol, assert_never, final

import h11

from refjs.configuration.options import WebSocketConfig
from refjs.core.account.connection_kind import Cookies, TlsState
from refjs.core.types.log_line import Level
from refjs.core.types.units import SECOND
from refjs.server.layers.http_requests import TOO_LARGE, RequestReader
from refjs.server.layers.transport import Layer, Transport, Upper
from refjs.server.layers.websocket_frames import Frames
from refjs.server.layers.websocket_upgrade import (
    Rejected,
    Upgraded,
    accept_or_reject_upgrade,
    malformed_request_response,
    rejection_response,
)
from refjs.server.listen import at
from refjs.server.log.logs import Log

_TLS_FAILED: Final = "TLS handshake error: "
_NO_HOST: Final = "Missing mandatory Host: header"


class Welcome(Protocol):
    """A factory that creates the NATS connection after a WebSocket upgrade has succeeded."""

    def __call__(self, *, leaf: bool, cookies: Cookies | None) -> Upper | None:
        """Return a client or leaf node connection, or None if the server does not accept that connection type."""


@final
class WebSocketLayer(Layer):
    """One connection to the WebSocket listener.

    If the listener uses TLS, the TLS layer passes decrypted data to this class through the ``Upper`` interface.
    """

    def __init__(
        self,
        config: WebSocketConfig,
        welcome: Welcome,
        log: Log,
        waiting: set[WebSocketLayer],
        max_payload: Callable[[], int],
    ) -> None:
        """Create the WebSocket layer for one connection.

        The layer adds itself to the set ``waiting`` until the HTTP upgrade succeeds or the connection closes.
        """
        self._config = config
        self._max_payload = max_payload
        self._welcome = welcome
        self._log = log
        self._waiting = waiting
        self._upper: Upper | None = None
        self._frames: Frames | None = None
        self._http = RequestReader()
        self._tls: TlsState | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._closed = False

    # -- connection lifecycle --------------------------------------------------------------------------------------

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Wait for the upgrade request on a plain TCP connection."""
        super().connection_made(transport)
        self._start_handshake_timer()

    def arrived(self, transport: Transport) -> None:
        """Wait for the TLS handshake and then for the upgrade request."""
        self.lower = transport
        self._start_handshake_timer()

    def greet(self, tls: TlsState | None) -> None:
        """Record the TLS session. The server sends no data yet, because the client sends the first HTTP request."""
        self._tls = tls

    def secured(self, tls: TlsState) -> None:
        """Record the TLS session."""
        self._tls = tls

    def connection_lost(self, exc: Exception | None) -> None:
        """Notify the upper layer that the connection is closed."""
        self._cancel_handshake_timer()
        self._closed = True
        if self._upper is not None:
            self._upper.connection_lost(exc)

    def prepare_close(self, reason: str) -> None:
        """Send the client a close frame that contains the close reason."""
        if self._frames is not None and not self._closed:
            close_reply = self._frames.close_frame(reason)
            if close_reply:
                self.write_raw(close_reply)
            self._closed = True

    def close(self, reason: str = "") -> None:
        """Close the connection after the write buffer is flushed."""
        self._cancel_handshake_timer()
        self._closed = True
        self.lower.close()

    def log(self, level: Level, text: str) -> None:
        """Log handshake failures from the TLS layer, and ignore its other messages."""
        if text.startswith(_TLS_FAILED):
            self._log.write(Level.ERROR, f"websocket: {text.replace(':', f' from {self._peer_address()}:', 1)}")

    # -- reading and writing ---------------------------------------------------------------------------------------

    def data_received(self, data: bytes) -> None:
        """Parse received bytes as the upgrade request or as WebSocket frames."""
        if self._closed:
            return
        if self._frames is None:
            self._serve_http_until_upgrade(data)
        else:
            self._read_frames(self._frames, data)

    def write(self, data: bytes) -> None:
        """Write ``data`` as WebSocket messages."""
        if self._frames is not None and not self._closed:
            self.write_raw(self._frames.encode_message(data, self.find_announced_limit))

    def _read_frames(self, frames: Frames, data: bytes) -> None:
        assert self._upper is not None, "frames are read only after the upgrade has completed"
        received = frames.decode_received_bytes(data)
        if received.answer:
            self.write_raw(received.answer)
        if received.data:
            self._upper.data_received(received.data)
        if received.ended and not self._closed:
            self._closed = True
            if received.fault:
                self._upper.log(Level.ERROR, f"read error: {received.fault}")
            self._upper.close("Read Error" if received.fault else "Client Closed")

    # -- the upgrade --------------------------------------------------------------------------------------------

    def _start_handshake_timer(self) -> None:
        self._waiting.add(self)
        self._timer = asyncio.get_running_loop().call_later(self._config.handshake_timeout / SECOND, self.close)

    def _serve_http_until_upgrade(self, data: bytes) -> None:
        """Handle HTTP requests in sequence until a request upgrades the connection."""
        while data:
            reader = self._http
            try:
                reader.parse_received_bytes(data)
            except h11.RemoteProtocolError as error:
                self._reject_malformed_request(error)
                return
            if reader.head is None or not reader.is_whole:
                return
            data, self._http = reader.bytes_after_request(), RequestReader()
            if self._answer_request(reader.head, data):
                return

    def _answer_request(self, request: h11.Request, early: bytes) -> bool:
        """Respond to an HTTP request. Return whether the connection was upgraded or closed."""
        verdict = accept_or_reject_upgrade(request, self._config)
        match verdict:
            case Rejected():
                self._log_handshake_error(verdict.reason)
                self.write_raw(rejection_response(verdict.status, head=request.method == b"HEAD"))
                return False
            case Upgraded():
                if early:
                    self._log_handshake_error("client sent data before handshake is complete")
                    self.close()
                else:
                    self._complete_upgrade(verdict)
                return True
            case _:
                assert_never(verdict)

    def _complete_upgrade(self, upgraded: Upgraded) -> None:
        self._cancel_handshake_timer()
        self.write_raw(upgraded.response)
        upper = self._welcome(leaf=upgraded.leaf, cookies=upgraded.cookies)
        if upper is None:
            self._log.write(Level.ERROR, "Not configured to accept leaf node connections")
            self.close()
            return
        self._frames = Frames(compressed=upgraded.compressed, max_payload=self._max_payload)
        self._upper = upper
        upper.arrived(self)
        upper.greet(self._tls)

    def _reject_malformed_request(self, error: h11.RemoteProtocolError) -> None:
        if error.error_status_hint == TOO_LARGE:
            self.write_raw(malformed_request_response(HTTPStatus.REQUEST_HEADER_FIELDS_TOO_LARGE))
        elif str(error) == _NO_HOST:
            self.write_raw(malformed_request_response(HTTPStatus.BAD_REQUEST, ": missing required Host header"))
        else:
            self.write_raw(malformed_request_response(HTTPStatus.BAD_REQUEST))
        self.close()

    # -- helpers ------------------------------------------------------------------------------------------------

    def _log_handshake_error(self, reason: str) -> None:
        self._log.write(Level.ERROR, f"{self._peer_address()} - websocket handshake error: {reason}")

    def _peer_address(self) -> str:
        host, port = self.lower.get_extra_info("peername", ("", 0))[:2]
        return at(host, port)

    def _cancel_handshake_timer(self) -> None:
        self._waiting.discard(self)
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
