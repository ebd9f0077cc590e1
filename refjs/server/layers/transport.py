"""The interfaces for stacking TLS and WebSocket layers between a socket and the NATS protocol.

Each TLS or WebSocket layer acts as the asyncio protocol of the layer below and as the transport of the layer above. A
plain TCP connection uses no TLS or WebSocket layer, so the layering adds no overhead to plain TCP. ``Upper`` is the
interface through which a layer calls the NATS connection above it. A layer calls ``arrived`` when the socket is
accepted, and calls ``greet`` when data may be sent. The two calls are separate because a TLS or WebSocket handshake may
have to finish in between.
"""

import asyncio
from abc import abstractmethod
from collections.abc import Callable
from typing import Protocol, runtime_checkable

from refjs.core.account.connection_kind import TlsState
from refjs.core.types.log_line import Level


@runtime_checkable
class Transport(Protocol):
    """The methods of an asyncio transport that refjs uses. uvloop's transports are not subclasses of asyncio's.

    With both asyncio and uvloop, every method of this interface can safely be called on a closing or closed transport.
    Pausing or resuming a transport twice in a row is also safe.
    """

    def write(self, data: bytes) -> None:
        """Write or buffer ``data``."""

    def get_write_buffer_size(self) -> int:
        """Return the number of bytes in the write buffer."""

    def get_extra_info[T](self, name: str, default: T) -> T:
        """Return information about the connection, such as the peer address."""

    def pause_reading(self) -> None:
        """Stop reading from the socket."""

    def resume_reading(self) -> None:
        """Resume reading from the socket."""

    def close(self) -> None:
        """Close the connection after the write buffer is flushed."""

    def abort(self) -> None:
        """Close the connection immediately."""


class Upper(Protocol):
    """The interface through which a TLS or WebSocket layer calls the connection or layer above it."""

    def arrived(self, transport: Transport) -> None:
        """Register the new connection with the server.

        No data may be written to the connection until ``greet`` is called.
        """

    def greet(self, tls: TlsState | None) -> None:
        """Start the protocol. ``tls`` is set if the TLS handshake has already completed."""

    def secured(self, tls: TlsState) -> None:
        """Record that a TLS handshake completed after INFO was sent."""

    def data_received(self, data: bytes) -> None:
        """Handle received data."""

    def connection_lost(self, exc: Exception | None) -> None:
        """Handle the loss of the connection."""

    def close(self, reason: str) -> None:
        """Close the connection. ``reason`` is the close reason shown in monitoring."""

    def log(self, level: Level, text: str) -> None:
        """Write a log line prefixed with the connection's name."""


class Layer(asyncio.Protocol):
    """The base class for the TLS and WebSocket layers.

    By default, a layer forwards each ``Transport`` method call to the transport that it wraps.
    """

    _put = 0
    find_announced_limit: Callable[[], int] = staticmethod(lambda: 0)
    """Returns the ``max_payload`` that the server has announced on this connection."""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Attach the layer to ``transport``."""
        assert isinstance(transport, Transport), "a transport must support reading and writing"
        self.lower: Transport = transport

    @abstractmethod
    def write(self, data: bytes) -> None:
        """Encode ``data`` for this layer and write the result."""

    def prepare_close(self, reason: str) -> None:
        """Prepare to close the connection, for example by sending a WebSocket close frame with ``reason``."""

    def has_unpinned_peer(self, pins: frozenset[str]) -> bool:
        """Return whether this layer has authenticated a peer whose public key is not among ``pins``."""
        return False

    def get_write_buffer_size(self) -> int:
        """Return the number of bytes in the write buffer."""
        return self.lower.get_write_buffer_size()

    def get_extra_info[T](self, name: str, default: T) -> T:
        """Return information about the connection, such as the peer address."""
        return self.lower.get_extra_info(name, default)

    def pause_reading(self) -> None:
        """Stop reading from the socket."""
        self.lower.pause_reading()

    def resume_reading(self) -> None:
        """Resume reading from the socket."""
        self.lower.resume_reading()

    def close(self) -> None:
        """Close the connection after the write buffer is flushed."""
        self.lower.close()

    def abort(self) -> None:
        """Close the connection immediately."""
        self.lower.abort()

    def write_raw(self, data: bytes) -> None:
        """Write ``data`` to the underlying transport without encoding it."""
        self.lower.write(data)
        self._put += len(data)

    def bytes_written(self) -> int:
        """Return the total number of bytes written to the socket, measured after TLS and WebSocket encoding."""
        return self.lower.bytes_written() if isinstance(self.lower, Layer) else self._put
