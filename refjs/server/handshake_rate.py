"""Rate limiting for TLS handshakes. Connections over the limit are closed before the handshake (CFG-TOP-010)."""

import asyncio
from typing import Final, final

from refjs.core.types.log_line import Level
from refjs.server.client_connection import ClientConnection
from refjs.server.layers.transport import Transport
from refjs.server.log.logs import Log

_WINDOW_SECONDS: Final = 1.0


@final
class HandshakeRate:
    """Counts TLS handshakes in one-second windows."""

    def __init__(self) -> None:
        self._begun = 0
        self._rejected = 0
        self._window_ends = 0.0

    def try_admit(self, limit: int, log: Log) -> bool:
        """Return whether another TLS handshake may start now. A ``limit`` of 0 means unlimited.

        The number of rejected connections is logged once per second.
        """
        if not limit:
            return True
        loop = asyncio.get_running_loop()
        if loop.time() >= self._window_ends:
            self._window_ends = loop.time() + _WINDOW_SECONDS
            self._begun = 0
        self._begun += 1
        if self._begun <= limit:
            return True
        if not self._rejected:
            loop.call_at(self._window_ends, self._log_and_reset_rejection_count, log)
        self._rejected += 1
        return False

    def _log_and_reset_rejection_count(self, log: Log) -> None:
        log.write(Level.WARN, f"Rejected {self._rejected} connections due to TLS rate limiting")
        self._rejected = 0


@final
class Rejected(asyncio.Protocol):
    """A connection that exceeds the TLS handshake rate limit and is closed as soon as it is accepted."""

    def __init__(self, client: ClientConnection) -> None:
        self._client = client

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Close the connection without sending any data."""
        assert isinstance(transport, Transport), "a TCP transport must support reading and writing"
        self._client.arrived(transport)
        self._client.close("Maximum Connections Exceeded")

    def connection_lost(self, exc: Exception | None) -> None:
        """Unregister the connection."""
        self._client.connection_lost(exc)
