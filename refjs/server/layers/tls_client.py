"""TLS that we ask for: the layer at the bottom of a connection to a hub, plain until ``secure`` shakes hands.

The bytes go through OpenSSL in memory, as in ``tls_layer``: it works on any event loop, and closing waits for no
answer.
"""

from __future__ import annotations

import asyncio
import contextlib
import ssl
from typing import Final, final

from refjs.account.connection_kind import TlsState
from refjs.server.layers.tls import describe, failure_text
from refjs.server.layers.transport import Layer, Upper

_READ_SIZE: Final = 1 << 18


@final
class TlsClientLayer(Layer):
    """The client's end of one TLS session, once there is one; ``state`` tells of it, ``failure`` why it broke.

    With TLS 1.3 that is how a client hears that its certificate was refused: its own handshake was over by then.
    """

    def __init__(self, upper: Upper) -> None:
        self._upper = upper
        self._incoming = ssl.MemoryBIO()
        self._outgoing = ssl.MemoryBIO()
        self._session: ssl.SSLObject | None = None
        self._handshake_done: asyncio.Future[None] | None = None
        self.state: TlsState | None = None
        self.failure = ""

    async def secure(self, context: ssl.SSLContext, host: str) -> None:
        """Shake hands with the server ``host``; raise ``ssl.SSLError`` or ``OSError`` where that comes to nothing."""
        self._session = context.wrap_bio(self._incoming, self._outgoing, server_hostname=host)
        self._handshake_done = asyncio.get_running_loop().create_future()
        self._handshake(self._session, self._handshake_done)
        await self._handshake_done

    # -- coming and going ---------------------------------------------------------------------------------------

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Stand on ``transport``, in plain."""
        super().connection_made(transport)
        self._upper.arrived(self)

    def connection_lost(self, exc: Exception | None) -> None:
        """Pass on that the connection is gone; in the midst of a handshake that is its failure."""
        if self._handshake_done is not None and not self._handshake_done.done():
            self._handshake_done.set_exception(ConnectionResetError("TLS handshake error: EOF"))
        self._upper.connection_lost(exc)

    def close(self) -> None:
        """Close once what waits is written, with TLS's own farewell."""
        if self.state is not None and self._session is not None:
            with contextlib.suppress(ssl.SSLError):  # the other side has not said farewell yet; we do not wait for it
                self._session.unwrap()
            self._pump()
        self.lower.close()

    # -- bytes --------------------------------------------------------------------------------------------------

    def data_received(self, data: bytes) -> None:
        """Pass on what arrived: as it is, to the handshake, or deciphered."""
        session = self._session
        if session is None:
            self._upper.data_received(data)
            return
        self._incoming.write(data)
        if self.state is None and self._handshake_done is not None:
            self._handshake(session, self._handshake_done)
        if self.state is not None:
            self._read(session)

    def write(self, data: bytes) -> None:
        """Encipher where there is a session, and write."""
        if self._session is None:
            self.put(data)
        else:
            self._session.write(data)
            self._pump()

    def _handshake(self, session: ssl.SSLObject, handshake_done: asyncio.Future[None]) -> None:
        try:
            session.do_handshake()
        except ssl.SSLWantReadError:
            self._pump()
        except ssl.SSLError as error:
            self._pump()  # the alert that tells the server why
            if not handshake_done.done():
                handshake_done.set_exception(error)
        else:
            self._pump()
            self.state = describe(session)
            if not handshake_done.done():
                handshake_done.set_result(None)

    def _read(self, session: ssl.SSLObject) -> None:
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
        self._pump()
        if parts:
            self._upper.data_received(b"".join(parts))
        if ended:
            self._upper.close("Client Closed")

    def _pump(self) -> None:
        """Write what OpenSSL wants written."""
        if self._outgoing.pending:
            self.put(self._outgoing.read())
