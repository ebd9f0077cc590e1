"""The client side of a WebSocket, used for leaf node connections to a hub's WebSocket port (LEAF-CON-009).

The wsproto library handles the upgrade request, framing and masking. WebSocket message boundaries are ignored, and the
payloads of all messages form a single byte stream.
"""

from typing import Final, final

from wsproto import ConnectionType, WSConnection
from wsproto.events import (
    AcceptConnection,
    BytesMessage,
    CloseConnection,
    Event,
    Ping,
    RejectConnection,
    Request,
    TextMessage,
)
from wsproto.extensions import Extension, PerMessageDeflate
from wsproto.utilities import LocalProtocolError, RemoteProtocolError

from refjs.core.account.connection_kind import TlsState
from refjs.core.types.log_line import Level
from refjs.server.layers.transport import Layer, Transport, Upper
from refjs.server.layers.websocket_frames import split_into_messages

_PATH: Final = "/leafnode"


@final
class WebSocketClientLayer(Layer):
    """The client side of one WebSocket. ``host`` is sent as the Host header of the upgrade request."""

    def __init__(self, upper: Upper, host: str, *, compressed: bool) -> None:
        self._upper = upper
        self._host = host
        self._extensions: list[Extension] = [PerMessageDeflate()] if compressed else []
        self._socket = WSConnection(ConnectionType.CLIENT)
        self._accepted = False

    def arrived(self, transport: Transport) -> None:
        """Attach the layer to ``transport``. The upgrade request is sent later, by ``greet``."""
        self.lower = transport
        self._upper.arrived(self)

    def greet(self, tls: TlsState | None) -> None:
        """Send the WebSocket upgrade request."""
        self.write_raw(self._socket.send(Request(host=self._host, target=_PATH, extensions=self._extensions)))

    def secured(self, tls: TlsState) -> None:
        """Do nothing, because a WebSocket client starts TLS itself and need not be notified of the handshake."""

    def log(self, level: Level, text: str) -> None:
        """Log a message from the TLS layer, prefixed with the connection's name."""
        self._upper.log(level, text)

    def connection_lost(self, exc: Exception | None) -> None:
        """Notify the upper layer that the connection is closed."""
        self._upper.connection_lost(exc)

    def data_received(self, data: bytes) -> None:
        """Parse received bytes as the upgrade response or as WebSocket frames."""
        try:
            self._socket.receive_data(data)
            for event in self._socket.events():
                self._dispatch_websocket_event(event)
        except RemoteProtocolError:
            self._upper.close("Read Error")

    def _dispatch_websocket_event(self, event: Event) -> None:
        if isinstance(event, AcceptConnection):
            self._accepted = True
        elif isinstance(event, BytesMessage):
            self._upper.data_received(bytes(event.data))
        elif isinstance(event, TextMessage):
            self._upper.data_received(event.data.encode())
        elif isinstance(event, Ping):
            self.write_raw(self._socket.send(event.response()))
        elif isinstance(event, CloseConnection | RejectConnection):
            self._upper.close("Client Closed")

    def write(self, data: bytes) -> None:
        """Write ``data`` as WebSocket messages."""
        if self._accepted:
            self.write_raw(b"".join([self._socket.send(BytesMessage(each)) for each in split_into_messages(data)]))

    def close(self, reason: str = "") -> None:
        """Close the connection after the write buffer is flushed."""
        self.lower.close()

    def prepare_close(self, reason: str) -> None:
        """Send a close frame if the WebSocket upgrade has completed."""
        if self._accepted:
            try:
                self.write_raw(self._socket.send(CloseConnection(1000, reason)))
            except LocalProtocolError:
                return  # The hub has already sent its own WebSocket close frame.
