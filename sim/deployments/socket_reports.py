"""Tells a simulated server about its write buffers, with the code that ``refjs serve`` uses."""

from collections.abc import Callable
from functools import partial
from typing import Protocol, final

from refjs.core.engine.events import CloseConnection, Event, OutputChanged
from refjs.core.types.units import ConnId, Nanos
from refjs.support.write_buffers import WriteBuffers
from sim.world.server import ProcessState
from sim.world.sockets import Socket
from sim.world.world import World


class Listening(Protocol):
    """The server process that listens on a port."""

    @property
    def name(self) -> str:
        """The server's name."""

    @property
    def life(self) -> ProcessState:
        """Whether the process is running, paused or down."""

    @property
    def generation(self) -> int:
        """A number that changes whenever the process ends."""

    def receive(self, event: Event, /) -> None:
        """Deliver a connection event to the process."""


@final
class WrittenSocket:
    """A socket to which a server writes. ``close`` ends its connection, and ``peer`` is the server behind a route."""

    def __init__(self, conn: ConnId, socket: Socket, close: Callable[[], None], peer: str = "") -> None:
        self.conn = conn
        self.socket = socket
        self.peer = peer
        self.is_closed = False
        self._close = close

    def count_taken_bytes(self) -> int:
        """Return the number of bytes that the kernel has ever taken, or -1 if the connection is closed."""
        return -1 if self.is_closed else self.socket.written

    def describe_output(self, elapsed: Nanos) -> OutputChanged:
        """Return the report about the buffer."""
        socket = self.socket
        return OutputChanged(self.conn, False, self.peer, socket.unwritten, socket.written, elapsed)  # noqa: FBT003

    def abort_as_slow_consumer(self, _reason: str, _text: str) -> None:
        """Close the connection without flushing the buffer."""
        self.socket.discard_buffer()
        self._close()


@final
class SocketReports:
    """The bounded sockets of one server."""

    def __init__(self, world: World, server: Listening) -> None:
        self.largest = 0
        """The most bytes that one write buffer has held."""
        self._world = world
        self._server = server
        self._sockets: dict[ConnId, WrittenSocket] = {}
        self._buffers = WriteBuffers(server.receive, lambda: world.now, self._call_later)

    def add(self, written: WrittenSocket) -> None:
        """Report a socket whenever its buffer is not empty."""
        self._sockets[written.conn] = written
        written.socket.on_buffered = partial(self._watch, written)

    def remove(self, conn: ConnId) -> None:
        """Stop reporting a connection that has closed."""
        if (written := self._sockets.pop(conn, None)) is not None:
            written.is_closed = True

    def lose_buffers(self) -> None:
        """Drop what the process had not written when it ended."""
        for conn, written in list(self._sockets.items()):
            written.socket.discard_buffer()
            self.remove(conn)

    def abort(self, effect: CloseConnection) -> None:
        """Close a slow consumer."""
        if (written := self._sockets.get(effect.conn)) is not None:
            written.abort_as_slow_consumer(effect.reason, effect.slow_consumer)

    def report_new_buffers(self) -> None:
        """Report the buffers that the latest turn has begun to fill."""
        self._buffers.report_new_buffers()

    def _watch(self, written: WrittenSocket) -> None:
        self.largest = max(self.largest, written.socket.unwritten)
        if written.conn not in self._buffers.watched:
            self._buffers.watch(written.conn, written)

    def _call_later(self, delay: Nanos, action: Callable[[], None]) -> None:
        def run() -> None:
            if self._server.life is ProcessState.PAUSED:
                self._call_later(delay, action)
            else:
                action()

        self._world.after(delay, run)
