"""One port in front of a deployment, which connects each new client to the next server.

The relay lets a test that was written for one server run unchanged. After it has forwarded data from a client, it waits
until the servers are idle, and only then forwards a PING or data from another client.
"""

import contextlib
import re
import selectors
import socket
import threading
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Final, final

HOST: Final = "127.0.0.1"
_PING: Final = b"PING\r\n"
_READ_BYTES: Final = 1 << 20
_CHOSEN_AT_RANDOM: Final = (
    (re.compile(rb'(\\?"(?:leader|peer)\\?":\\?"[nl])\d'), rb"\1x"),
    (re.compile(rb'(\\?"raft_group\\?":\\?"[SC]-R\d[FM]-)\w{8}'), rb"\1xxxxxxxx"),
)
"""The server that hosts a stream, and the name of its Raft group. A replacement keeps the length of the message."""


@dataclass(frozen=True, slots=True)
class Destination:
    """A server's client port, and the change that the layout makes to the data that a client sends there."""

    port: int
    rewrite: Callable[[bytes], bytes]


@dataclass(slots=True, eq=False)
class _End:
    socket: socket.socket
    rewrite: Callable[[bytes], bytes] | None
    """None for the end that is connected to a server."""
    other: _End = field(init=False)
    unsent: bytearray = field(default_factory=bytearray)
    closing: bool = False


@final
class Relay:
    """Forwards connections to ``destinations`` in turn. ``await_idle`` returns after the servers are idle."""

    def __init__(self, destinations: Sequence[Destination], await_idle: Callable[[], None]) -> None:
        self._destinations = destinations
        self._await_idle = await_idle
        self._listener = socket.create_server((HOST, 0))
        self.port: int = self._listener.getsockname()[1]
        self.accepted = 0
        """The number of connections so far, which selects the next destination."""
        self._ends: set[_End] = set()
        self._last_sender: _End | None = None
        self._selector = selectors.DefaultSelector()
        self._selector.register(self._listener, selectors.EVENT_READ)
        self._stopping = False
        self._thread = threading.Thread(target=self._run, name="relay", daemon=True)
        self._thread.start()

    def close(self) -> None:
        """Close the port and all connections."""
        self._stopping = True
        socket.create_connection((HOST, self.port)).close()
        self._thread.join()
        for end in list(self._ends):
            self._drop(end)
        self._selector.close()
        self._listener.close()

    def _run(self) -> None:
        while True:
            events = self._selector.select()
            if self._stopping:
                return
            for key, mask in events:
                if key.data is None:
                    self._accept()
                    continue
                if mask & selectors.EVENT_WRITE:
                    self._send(key.data, b"")
                if mask & selectors.EVENT_READ:
                    self._receive(key.data)

    def _accept(self) -> None:
        accepted, _ = self._listener.accept()
        destination = self._destinations[self.accepted % len(self._destinations)]
        self.accepted += 1
        try:
            connected = socket.create_connection((HOST, destination.port))
        except OSError:
            accepted.close()
            return
        client, server = _End(accepted, destination.rewrite), _End(connected, None)
        client.other, server.other = server, client
        for end in (client, server):
            end.socket.setblocking(False)  # noqa: FBT003
            end.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self._selector.register(end.socket, selectors.EVENT_READ, end)
            self._ends.add(end)

    def _receive(self, end: _End) -> None:
        if end not in self._ends:
            return
        try:
            data = end.socket.recv(_READ_BYTES)
        except BlockingIOError:
            return
        except OSError:
            data = b""
        if not data:
            self._drop(end)
            end.other.closing = True
            self._send(end.other, b"")
            if end.rewrite is not None:
                self._last_sender = end
        elif end.rewrite is None:
            for pattern, replacement in _CHOSEN_AT_RANDOM:
                data = pattern.sub(replacement, data)
            self._send(end.other, data)
        else:
            self._forward(end, end.rewrite(data))

    def _forward(self, client: _End, data: bytes) -> None:
        if before_ping := data.removesuffix(_PING):
            if self._last_sender is not client:
                self._settle()
            self._send(client.other, before_ping)
            self._last_sender = client
        if data.endswith(_PING):
            self._settle()
            self._send(client.other, _PING)

    def _settle(self) -> None:
        """Wait for the effects of all forwarded data, and pass on what the servers have sent."""
        if self._last_sender is not None:
            self._await_idle()
            self._last_sender = None
        for key, _ in self._selector.select(0):
            if key.data is not None and key.data.rewrite is None:
                self._receive(key.data)

    def _send(self, end: _End, data: bytes) -> None:
        if end not in self._ends:
            return
        end.unsent += data
        try:
            with contextlib.suppress(BlockingIOError):
                del end.unsent[: end.socket.send(end.unsent)]
        except OSError:
            end.unsent.clear()  # The next read reports the end of the connection.
        if end.closing and not end.unsent:
            self._drop(end)
        else:
            self._selector.modify(end.socket, selectors.EVENT_READ | selectors.EVENT_WRITE * bool(end.unsent), end)

    def _drop(self, end: _End) -> None:
        self._ends.remove(end)
        self._selector.unregister(end.socket)
        end.socket.close()
