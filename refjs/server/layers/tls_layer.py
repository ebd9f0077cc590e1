"""Server-side TLS. The handshake happens before INFO, after INFO, or only if the client starts it (PRO-AUT-012).

OpenSSL reads and writes memory buffers (``ssl.MemoryBIO``) instead of the socket. Memory buffers work with any event
loop, and let the server inspect the first byte that a client sends. With ``allow_non_tls``, the client's first byte
shows whether the client is starting a TLS handshake or sending plaintext. If TLS is required, the client's first byte
lets the server distinguish a client that does not use TLS from a failed handshake.
"""

import asyncio
import contextlib
import ssl
from collections.abc import Callable
from enum import Enum, unique
from typing import Final, final

from refjs.core.account.connection_kind import TlsState
from refjs.core.types.log_line import Level
from refjs.core.types.units import SECOND
from refjs.server.layers.transport import Layer, Upper
lazy from refjs.server.layers import certificates, tls

_HANDSHAKE_RECORD: Final = 0x16
_WRITE_SIZE: Final = 1 << 17
"""OpenSSL's output buffer never shrinks, and each growth copies and wipes it."""
_READ_SIZE: Final = 1 << 18
_FAILED: Final = "TLS Handshake Failure"
_HTTP_METHODS: Final = (b"GET ", b"HEAD ", b"POST ", b"PUT ", b"OPTIONS ")
_HTTP_MISTAKE: Final = b"HTTP/1.0 400 Bad Request\r\n\r\nClient sent an HTTP request to an HTTPS server.\n"
_NO_HANDSHAKE: Final = "tls: first record does not look like a TLS handshake"


@unique
class TlsStart(Enum):
    """The point at which the TLS handshake starts on a connection."""

    FIRST = "first"
    AFTER_GREETING = "after greeting"
    IF_ASKED = "if asked"


@unique
class _State(Enum):
    UNDECIDED = "undecided"
    """The layer is waiting for the client's first byte to see whether the client uses TLS."""
    PLAIN = "plain"
    HANDSHAKE = "handshake"
    SECURED = "secured"
    CLOSED = "closed"


@final
class TlsLayer(Layer):
    """The TLS layer of one accepted connection. ``role`` names the connection type in log lines."""

    def __init__(
        self,
        upper: Upper,
        settings: tls.TlsSettings,
        start: TlsStart,
        role: str = "client connection",
        *,
        http: bool = False,
    ) -> None:
        """Create the layer. If ``http`` is true, a client that sends plain HTTP gets an HTTP error response."""
        self._upper = upper
        self._settings = settings
        self._start = start
        self._role = role
        self._http = http
        self._greeted = False
        self._state = _State.UNDECIDED
        self._timer: asyncio.TimerHandle | None = None
        self._held: list[bytes] = []
        """The outgoing data that is queued after the initial INFO until the TLS handshake has completed."""
        self._incoming = ssl.MemoryBIO()
        self._outgoing = ssl.MemoryBIO()

    # -- connection lifecycle --------------------------------------------------------------------------------------

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Send INFO or wait for the TLS handshake, depending on ``start``."""
        super().connection_made(transport)
        self._upper.arrived(self)
        fallback = self._settings.config.handshake_first_fallback
        if self._start is not TlsStart.FIRST:
            self._send_plaintext_info_before_tls()
        elif fallback:
            self._set_timer(fallback / SECOND, self._fall_back_to_plaintext_info)
        else:
            self._begin_handshake()

    def connection_lost(self, exc: Exception | None) -> None:
        """Notify the protocol above this layer that the connection is closed, and fail any unfinished handshake."""
        self._cancel_timer()
        if self._state is _State.HANDSHAKE:
            ended = "unexpected EOF" if self._begun else "EOF"
            self._fail_handshake(str(exc) if exc is not None else ended, Level.ERROR)
        self._state = _State.CLOSED
        self._upper.connection_lost(exc)

    def close(self) -> None:
        """Send a TLS close_notify alert, and close the connection after the write buffer is flushed."""
        if self._state is _State.SECURED:
            self._send_close_notify()
        self._state = _State.CLOSED
        self._cancel_timer()
        self.lower.close()

    def _send_close_notify(self) -> None:
        with contextlib.suppress(ssl.SSLError):  # Do not wait for the peer's close_notify alert.
            self._session.unwrap()
        self._write_pending_output()

    # -- reading and writing ---------------------------------------------------------------------------------------

    def data_received(self, data: bytes) -> None:
        """Pass on unencrypted data, continue the TLS handshake or decrypt the data, depending on the TLS state."""
        match self._state:
            case _State.UNDECIDED:
                self._start_tls_or_stay_plaintext(data)
            case _State.HANDSHAKE:
                self._continue_handshake(data)
            case _State.SECURED:
                self._incoming.write(data)
                self._decrypt_and_forward_data()
            case _State.PLAIN:
                self._upper.data_received(data)
            case _State.CLOSED:
                pass

    def write(self, data: bytes) -> None:
        """Write ``data`` to the client, encrypting it if the connection uses TLS.

        An INFO line that is sent before the TLS handshake is not encrypted. Data written after the TLS session has
        ended is discarded.
        """
        match self._state:
            case _State.SECURED:
                for at in range(0, len(data), _WRITE_SIZE):
                    with contextlib.suppress(ssl.SSLError):
                        self._session.write(memoryview(data)[at : at + _WRITE_SIZE])
                    self._write_pending_output()
            case _State.HANDSHAKE:
                self._held.append(data)
            case _State.UNDECIDED | _State.PLAIN:
                self.write_raw(data)
            case _State.CLOSED:
                pass

    def _decrypt_and_forward_data(self) -> None:
        parts: list[bytes] = []
        ended = False
        try:
            while part := self._session.read(_READ_SIZE):
                parts.append(part)
            ended = True
        except ssl.SSLWantReadError:
            pass
        except ssl.SSLError as error:
            self._upper.log(Level.DEBUG, f"TLS error: {tls.failure_text(error)}")
            ended = True
        self._write_pending_output()
        if parts:
            self._upper.data_received(b"".join(parts))
        if ended and self._state is _State.SECURED:
            self._upper.close("Client Closed")

    def _write_pending_output(self) -> None:
        """Write OpenSSL's pending output to the socket."""
        if self._outgoing.pending:
            self.write_raw(self._outgoing.read())

    # -- the handshake ------------------------------------------------------------------------------------------

    def _send_plaintext_info_before_tls(self) -> None:
        """Send INFO unencrypted, then wait for the client's TLS handshake unless TLS is optional."""
        self._greeted = True
        self._upper.greet(None)
        if self._state is _State.UNDECIDED and self._start is not TlsStart.IF_ASKED:
            self._begin_handshake()

    def _fall_back_to_plaintext_info(self) -> None:
        if self._state is _State.UNDECIDED:
            self._send_plaintext_info_before_tls()

    def _start_tls_or_stay_plaintext(self, data: bytes) -> None:
        if self._start is TlsStart.IF_ASKED and data[0] != _HANDSHAKE_RECORD:
            self._state = _State.PLAIN
            self._upper.data_received(data)
        else:
            self._begin_handshake()
            self._continue_handshake(data)

    def _begin_handshake(self) -> None:
        self._upper.log(Level.DEBUG, f"Starting TLS {self._role} handshake")
        self._state = _State.HANDSHAKE
        context = self._settings.context
        self._session = context.wrap_bio(self._incoming, self._outgoing, server_side=True)
        self._begun = False
        self._set_timer(self._settings.config.timeout / SECOND, self._on_handshake_timeout)

    def _continue_handshake(self, data: bytes) -> None:
        if not self._begun and data[0] != _HANDSHAKE_RECORD:
            self._reject_plaintext_client(data)
            return
        self._begun = True
        self._incoming.write(data)
        try:
            self._session.do_handshake()
        except ssl.SSLWantReadError:
            self._write_pending_output()
        except ssl.SSLError as error:
            self._write_pending_output()  # Send the TLS alert to the client.
            self._fail_handshake(tls.failure_text(error), Level.ERROR)
        else:
            self._finish_handshake()

    def _reject_plaintext_client(self, data: bytes) -> None:
        if self._http and data.startswith(_HTTP_METHODS):
            self.write_raw(_HTTP_MISTAKE)
            self._fail_handshake("client sent an HTTP request to an HTTPS server", Level.ERROR)
        else:
            self._fail_handshake(_NO_HANDSHAKE, Level.DEBUG)

    def has_unpinned_peer(self, pins: frozenset[str]) -> bool:
        """Return whether the handshake is complete, and the peer's public key is not among ``pins``."""
        return self._state is _State.SECURED and _find_pin(tls.describe(self._session)) not in pins

    def _finish_handshake(self) -> None:
        self._cancel_timer()
        try:
            state = tls.describe(self._session)
        except Exception as error:  # noqa: BLE001 - a bad certificate can raise many exception types
            self._fail_handshake(f"tls: failed to parse certificate: {error}", Level.ERROR)
            return
        pins = self._settings.config.pinned_certs
        if pins:
            pin = _find_pin(state)
            if pin not in pins:
                self._send_close_notify()
                self._upper.log(Level.DEBUG, f"Failed pinned cert test for key id: {pin}")
                self._fail_handshake("certificate not pinned", Level.ERROR)
                return
        self._upper.log(Level.DEBUG, "TLS handshake complete")
        self._upper.log(Level.DEBUG, f"TLS version {state.version}, cipher suite {state.cipher}")
        self._state = _State.SECURED
        self._write_pending_output()
        if self._greeted:
            self._upper.secured(state)
        else:
            self._upper.greet(state)
        for data in self._held:
            self.write(data)
        self._held = []
        self._decrypt_and_forward_data()  # The client may have sent data together with the end of the handshake.

    def _on_handshake_timeout(self) -> None:
        (host, port), (peer, peer_port) = self._socket_host_and_port("sockname"), self._socket_host_and_port("peername")
        self._upper.log(Level.DEBUG, "TLS handshake timeout")
        self._fail_handshake(f"read tcp {host}:{port}->{peer}:{peer_port}: i/o timeout", Level.DEBUG)

    def _fail_handshake(self, text: str, level: Level) -> None:
        self._cancel_timer()
        self._state = _State.CLOSED
        self._upper.log(level, f"TLS handshake error: {text}")
        self._upper.close(_FAILED)

    # -- helpers ------------------------------------------------------------------------------------------------

    def _socket_host_and_port(self, name: str) -> tuple[str, int]:
        host, port = self.lower.get_extra_info(name, ("", 0))[:2]
        return host, port

    def _set_timer(self, seconds: float, action: Callable[[], None]) -> None:
        self._cancel_timer()
        self._timer = asyncio.get_running_loop().call_later(seconds, action)

    def _cancel_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None


def _find_pin(state: TlsState) -> str:
    return certificates.key_pin(state.certificates[0]) if state.certificates else ""
