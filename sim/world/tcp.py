"""Simulated TCP connections between clients and servers, which can be refused, closed or silently lost.

When a server process is killed, its operating system still closes the connections. When a server loses power, its
clients receive no notification. Those clients detect the failure through their own timeouts, or through a TCP reset
when they send data to the restarted machine.
"""

from collections.abc import Callable
from functools import partial
from typing import Protocol, final

from sim.world.capture import Capture
from sim.world.message_text import Frame, label_client_data
from sim.world.network import Deliver, Network
from sim.world.sockets import open_socket, send_end


class Caller(Protocol):
    """The callbacks for the client's side of a connection."""

    def on_connected(self, connection: TcpConnection, /) -> None:
        """Handle the server's acceptance of the connection."""

    def on_data_received(self, connection: TcpConnection, data: bytes, /) -> None:
        """Handle data received from the server."""

    def on_disconnected(self, connection: TcpConnection, /) -> None:
        """Handle a refused, closed or reset connection. No more data arrives afterwards."""


class Listener(Protocol):
    """A server's listening port, which accepts connections while the server is up."""

    def accept(self, connection: TcpConnection, /) -> bool:
        """Return whether to accept a new connection. This method is never called while the machine has no power."""

    def received(self, connection: TcpConnection, data: bytes, /) -> None:
        """Handle data received from a client."""

    def on_client_close(self, connection: TcpConnection, /) -> None:
        """Handle the client closing the connection."""

    def has_power(self) -> bool:
        """Return whether the server's machine has power and can respond to packets."""


@final
class TcpConnection:
    """A simulated TCP connection. The client and the server each send and close independently."""

    __slots__ = (
        "_caller", "_down", "_listener", "_up", "accepted", "capture", "client", "dead", "downstream", "label", "over",
        "server", "upstream",
    )  # fmt: skip

    def __init__(self, network: Network, caller: Caller, listener: Listener, client: str, server: str) -> None:
        self.capture: Capture | None = None
        self.label: Callable[[bytes], Frame] = label_client_data
        self.client = client
        self.server = server
        self.accepted = False
        self.over = False  # the client has closed the connection or seen it close
        self.dead = False  # the server's side of the connection no longer exists
        self._caller = caller
        self._listener = listener
        self._up = network.pipe(client, server)
        self._down = network.pipe(server, client)
        self.upstream, self.downstream = open_socket(network, self._up), open_socket(network, self._down)
        self._up.send(self._on_connect_request)

    # -- client side

    def send(self, data: bytes) -> None:
        """Send ``data`` to the server."""
        if not self.over and self.upstream is not None:
            self.upstream.write(data, self._deliver_to_server)
        elif not self.over:
            deliver: Deliver = partial(self._deliver_to_server, data)
            if self.capture is not None:
                deliver = self.capture.follow(self.client, self.server, self.label(data), deliver)
            self._up.send(deliver, len(data))

    def close_without_callback(self) -> None:
        """Close the connection from the client's side, and discard any data still in flight to the client."""
        if not self.over:
            self.over = True
            self._down.break_off()
            send_end(self._up, self.upstream, self._on_client_close)

    # -- server side

    def send_to_client(self, data: bytes) -> None:
        """Send ``data`` to the client."""
        if not self.dead and self.downstream is not None:
            self.downstream.write(data, self._deliver_to_client)
        elif not self.dead:
            deliver: Deliver = partial(self._deliver_to_client, data)
            if self.capture is not None:
                deliver = self.capture.follow(self.server, self.client, self.label(data), deliver)
            self._down.send(deliver, len(data))

    def close_from_server(self) -> None:
        """Close the connection from the server's side, after the data already sent has been delivered."""
        if not self.dead:
            self.dead = True
            send_end(self._down, self.downstream, self._notify_disconnected)

    def drop_silently(self) -> None:
        """Drop the server's side without notifying the client. Data that was already sent still arrives."""
        self.dead = True

    # -- packet arrival

    def _on_connect_request(self) -> None:
        if self.over or not self._listener.has_power():
            self.dead = True
            return
        if self._listener.accept(self):
            self.accepted = True
            self._down.send(self._notify_connected)
        else:
            self.close_from_server()

    def _deliver_to_server(self, data: bytes) -> None:
        if not self.dead:
            self._listener.received(self, data)
        elif self._listener.has_power():
            self._down.send(self._notify_disconnected)

    def _on_client_close(self) -> None:
        if not self.dead and self.accepted:
            self.dead = True
            self._listener.on_client_close(self)

    def _notify_connected(self) -> None:
        if not self.over:
            self._caller.on_connected(self)

    def _deliver_to_client(self, data: bytes) -> None:
        if not self.over:
            self._caller.on_data_received(self, data)

    def _notify_disconnected(self) -> None:
        if not self.over:
            self.over = True
            self._caller.on_disconnected(self)
