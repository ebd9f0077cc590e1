"""The interfaces for stacking TLS and WebSocket layers between a socket and the NATS protocol.

Each layer acts as the asyncio protocol of the layer below and as the transport of the layer above. A plain TCP
connection has no layers and therefore no overhead. ``Upper`` is the interface of the connection above a layer. A new
connection is reported in two steps (``arrived`` and ``greet``), because a layer may have to finish a handshake before
data can be sent.
"""

from __future__ import annotations

import asyncio
from abc import abstractmethod
from typing import Protocol, runtime_checkable

from refjs.account.connection_kind import TlsState
from refjs.types.log_line import Level


@runtime_checkable
class Transport(Protocol):
    """The transport methods that refjs uses. uvloop's transports are not subclasses of asyncio's.

    Both asyncio and uvloop transports accept these calls during and after closing, and tolerate being paused or resumed
    twice.
    """

    def write(self, data: bytes) -> None:
        """Write or buffer ``data``."""

    def get_write_buffer_size(self) -> int:
        """Return the number of bytes in the write buffer."""

    def get_extra_info(self, name: str, default: tuple[str, int]) -> tuple[str, int]:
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
    """The interface that a layer uses to call the connection or layer above it."""

    def arrived(self, transport: Transport) -> None:
        """Register the connection. Writing is not allowed until ``greet`` is called."""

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
    """The base class for layers. By default, each transport call is forwarded to the transport below."""

    _put = 0

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Attach the layer to ``transport``."""
        assert isinstance(transport, Transport), "a transport must support reading and writing"
        self.lower: Transport = transport

    @abstractmethod
    def write(self, data: bytes) -> None:
        """Encode ``data`` for this layer and write the result."""

    def closing(self, reason: str) -> None:
        """Prepare for closing, for example by sending a close frame that contains ``reason``."""

    def get_write_buffer_size(self) -> int:
        """Return the number of bytes in the write buffer."""
        return self.lower.get_write_buffer_size()

    def get_extra_info(self, name: str, default: tuple[str, int]) -> tuple[str, int]:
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

    def put(self, data: bytes) -> None:
        """Write ``data`` unchanged to the transport below."""
        self.lower.write(data)
        self._put += len(data)

    def handed_over(self) -> int:
        """Return the total bytes passed to the socket transport, measured after all layers have encoded them."""
        return self.lower.handed_over() if isinstance(self.lower, Layer) else self._put
