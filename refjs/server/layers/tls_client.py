"""Client-side TLS for outbound connections to leaf node hubs and cluster peers.

An outbound connection is unencrypted until ``perform_handshake`` performs the TLS handshake. OpenSSL reads and writes
memory buffers instead of the socket, as it does in ``tls_layer``. Memory buffers work with any event loop, and let a
connection close without waiting for the peer's TLS shutdown.
"""

import asyncio
import contextlib
import ssl
from typing import Final, final

from refjs.core.account.connection_kind import TlsState
from refjs.server.layers.tls import describe, failure_text
from refjs.server.layers.transport import Layer, Upper

_READ_SIZE: Final = 1 << 18


@final
class TlsClientLayer(Layer):
    """The client side of a TLS session. ``state`` describes the session, and ``failure`` holds any TLS error.

    In TLS 1.3, the client finishes its handshake before the server has checked the client's certificate. If a TLS 1.3
    server rejects the certificate, the error is stored in ``failure`` instead of being raised by the handshake.
    """

    def __init__(self, upper: Upper) -> None:
        self._upper = upper
        self._incoming = ssl.MemoryBIO()
        self._outgoing = ssl.MemoryBIO()
        self._session: ssl.SSLObject | None = None
        self._handshake_done: asyncio.Future[None] | None = None
        self.state: TlsState | None = None
        self.failure = ""

    async def perform_handshake(self, context: ssl.SSLContext, host: str, pins: frozenset[str] = frozenset()) -> None:
        """Perform the TLS handshake with the server ``host``. Raise ``ssl.SSLError`` or ``OSError`` on failure.

        If there are ``pins``, the server's public key must have one of these hashes.
        """
        self._session = context.wrap_bio(self._incoming, self._outgoing, server_hostname=host)
        self._handshake_done = asyncio.get_running_loop().create_future()
        self._continue_handshake(self._session, self._handshake_done)
        await self._handshake_done
        if pins and (self.state is None or self.state.key_pin not in pins):
            raise ConnectionRefusedError("certificate not pinned")

    # -- connection lifecycle --------------------------------------------------------------------------------------

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Attach the layer to ``transport``, initially without encryption."""
        super().connection_made(transport)
        self._upper.arrived(self)

    def connection_lost(self, exc: Exception | None) -> None:
        """Notify the protocol above this layer that the connection is closed, and fail any unfinished handshake."""
        if self._handshake_done is not None and not self._handshake_done.done():
            self._handshake_done.set_exception(ConnectionResetError("TLS handshake error: EOF"))
        self._upper.connection_lost(exc)

    def close(self) -> None:
        """Send a TLS close_notify alert, and close the connection after the write buffer is flushed."""
        if self.state is not None and self._session is not None:
            with contextlib.suppress(ssl.SSLError):  # Do not wait for the peer's close_notify alert.
                self._session.unwrap()
            self._write_pending_output()
        self.lower.close()

    # -- reading and writing ---------------------------------------------------------------------------------------

    def data_received(self, data: bytes) -> None:
        """Pass on unencrypted data, continue the TLS handshake or decrypt the data, depending on the TLS state."""
        session = self._session
        if session is None:
            self._upper.data_received(data)
            return
        self._incoming.write(data)
        if self.state is None and self._handshake_done is not None:
            self._continue_handshake(session, self._handshake_done)
        if self.state is not None:
            self._decrypt_and_forward_data(session)

    def write(self, data: bytes) -> None:
        """Write ``data``, encrypting it if a TLS session exists."""
        if self._session is None:
            self.write_raw(data)
        else:
            self._session.write(data)
            self._write_pending_output()

    def _continue_handshake(self, session: ssl.SSLObject, handshake_done: asyncio.Future[None]) -> None:
        try:
            session.do_handshake()
        except ssl.SSLWantReadError:
            self._write_pending_output()
        except ssl.SSLError as error:
            self._write_pending_output()  # Send the TLS alert to the server.
            if not handshake_done.done():
                handshake_done.set_exception(error)
        else:
            self._write_pending_output()
            self.state = describe(session)
            if not handshake_done.done():
                handshake_done.set_result(None)

    def _decrypt_and_forward_data(self, session: ssl.SSLObject) -> None:
        parts: list[bytes] = []
        ended = False
        try:
            while part := session.read(_READ_SIZE):
                parts.append(part)
            ended = True
        except ssl.SSLWantReadError:
            pass
        except ssl.SSLError as error:
            self.failure = failure_text(error)
            ended = True
        self._write_pending_output()
        if parts:
            self._upper.data_received(b"".join(parts))
        if ended:
            self._upper.close("Client Closed")

    def _write_pending_output(self) -> None:
        """Write OpenSSL's pending output to the socket."""
        if self._outgoing.pending:
            self.write_raw(self._outgoing.read())
