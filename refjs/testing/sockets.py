"""Non-blocking TCP connections with callbacks, for the route proxy and for clients that run in real time."""

import errno
import selectors
import socket
from collections.abc import Callable
from typing import Final, final

Address = tuple[str, int]

LOOPBACK: Final = "127.0.0.1"
_CHUNK: Final = 1 << 16


@final
class Poller:
    """Waits for sockets to become ready, and calls their handlers."""

    def __init__(self) -> None:
        self.selector = selectors.DefaultSelector()

    def handle_ready_sockets(self, seconds: float) -> None:
        """Wait up to ``seconds``, and handle every socket that is ready."""
        for key, events in self.selector.select(seconds):
            key.data(events)

    def listen_on_free_port(self, accepted: Callable[[socket.socket], None]) -> int:
        """Accept connections on a free loopback port, and return the port."""
        listener = socket.create_server((LOOPBACK, 0))
        listener.settimeout(0)

        def accept(_events: int) -> None:
            try:
                accepted(listener.accept()[0])
            except BlockingIOError, ConnectionAbortedError:
                return

        self.selector.register(listener, selectors.EVENT_READ, accept)
        return int(listener.getsockname()[1])

    def close(self) -> None:
        """Close every socket."""
        for key in list(self.selector.get_map().values()):
            assert isinstance(key.fileobj, socket.socket), "only sockets are registered"
            key.fileobj.close()
        self.selector.close()


@final
class Connection:
    """A connection to the address ``peer``, or an accepted socket.

    ``received`` is called with each piece of data, and finally with empty bytes if the peer refuses, closes or resets
    the connection.
    """

    def __init__(self, poller: Poller, peer: Address | socket.socket, received: Callable[[bytes], None]) -> None:
        self._selector = poller.selector
        self._received = received
        self._out = bytearray()
        self._is_closing = self._is_closed = False
        self._socket = peer if isinstance(peer, socket.socket) else socket.socket()
        self._socket.settimeout(0)
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if not isinstance(peer, socket.socket):
            self._socket.connect_ex(peer)
        self._events = selectors.EVENT_READ
        self._selector.register(self._socket, self._events, self._handle_selector_events)

    def send(self, data: bytes) -> None:
        """Send ``data``, and buffer whatever the socket cannot accept yet."""
        if not self._is_closing:
            self._out += data
            self._flush_output()

    def close(self) -> None:
        """Close the connection after the buffered data is sent. ``received`` is not called again."""
        if not self._is_closing:
            self._is_closing = True
            self._flush_output()

    def _handle_selector_events(self, events: int) -> None:
        if events & selectors.EVENT_READ and not self._is_closed:
            self._receive_and_dispatch()
        if events & selectors.EVENT_WRITE and not self._is_closed:
            self._flush_output()

    def _receive_and_dispatch(self) -> None:
        try:
            data = self._socket.recv(_CHUNK)
        except BlockingIOError:
            return
        except OSError:
            data = b""
        is_wanted = not self._is_closing
        if not data:
            self._close_socket()
        if is_wanted:
            self._received(data)

    def _flush_output(self) -> None:
        try:
            del self._out[: self._socket.send(self._out) if self._out else 0]
        except BlockingIOError:
            pass
        except OSError as error:
            if error.errno != errno.ENOTCONN:  # macOS reports this error while the socket is still connecting.
                self._out.clear()  # The next read reports the broken connection.
        events = selectors.EVENT_READ | (selectors.EVENT_WRITE if self._out else 0)
        if self._is_closing and not self._out:
            self._close_socket()
        elif events != self._events:
            self._events = events
            self._selector.modify(self._socket, events, self._handle_selector_events)

    def _close_socket(self) -> None:
        self._is_closing = self._is_closed = True
        self._selector.unregister(self._socket)
        self._socket.close()
