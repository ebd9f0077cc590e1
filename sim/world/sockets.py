"""One direction of a TCP connection whose kernels hold only so much, so that a slow reader slows down its writer."""

from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Final, final

from refjs.core.types.units import MILLISECOND, Nanos
from sim.world.network import Network, Pipe
from sim.world.world import World

type Receive = Callable[[bytes], None]

_SEGMENTS: Final = 4
"""The number of segments that fill the kernels."""
_POLL_INTERVAL: Final[Nanos] = 5 * MILLISECOND


@final
class Socket:
    """The writer's buffer, and the ``size`` bytes that are in flight or unread."""

    def __init__(self, world: World, pipe: Pipe, size: int) -> None:
        self.is_read: Callable[[], bool] = lambda: True
        """Returns whether the reader takes the next segment now."""
        self.on_buffered: Callable[[], None] = lambda: None
        """Is called after a write that the kernel has not taken completely."""
        self.unwritten = 0
        self.written = 0
        self._world = world
        self._pipe = pipe
        self._size = size
        self._buffer: deque[tuple[bytes, Receive]] = deque()
        self._arrived: deque[tuple[bytes, Receive]] = deque()
        self._unread = 0
        self._is_polling = False

    def write(self, data: bytes, receive: Receive) -> None:
        """Pass ``data`` to ``receive`` in segments. Empty data marks a point in the stream, such as its end."""
        step = max(self._size // _SEGMENTS, 1)
        self._buffer += [(data[at : at + step], receive) for at in range(0, len(data) or 1, step)]
        self.unwritten += len(data)
        self._transmit()
        if self.unwritten:
            self.on_buffered()

    def discard_buffer(self) -> None:
        """Drop what the kernel has not taken, because the writer has aborted the connection or has died."""
        self._buffer.clear()
        self.unwritten = 0

    def _transmit(self) -> None:
        while self._buffer and self._unread < self._size:
            segment = self._buffer.popleft()
            size = len(segment[0])
            self.unwritten, self.written, self._unread = self.unwritten - size, self.written + size, self._unread + size
            self._pipe.send(partial(self._arrive, segment), size)

    def _arrive(self, segment: tuple[bytes, Receive]) -> None:
        self._arrived.append(segment)
        if not self._is_polling:
            self._read()

    def _read(self) -> None:
        while self._arrived and self.is_read():
            data, receive = self._arrived.popleft()
            self._unread -= len(data)
            receive(data)
        self._transmit()
        self._is_polling = bool(self._arrived)
        if self._is_polling:
            self._world.after(_POLL_INTERVAL, self._read)


def open_socket(network: Network, pipe: Pipe) -> Socket | None:
    """Return the socket in front of ``pipe``, or None if the network's kernels take everything."""
    return Socket(network.world, pipe, network.socket_bytes) if network.socket_bytes else None


def send_end(pipe: Pipe, socket: Socket | None, notify: Callable[[], None]) -> None:
    """Call ``notify`` on the other side, after everything that was written before."""
    if socket is None:
        pipe.send(notify)
    else:
        socket.write(b"", lambda _data: notify())
