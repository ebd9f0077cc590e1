"""A single-threaded event loop that runs the simulator's clients in real time over real sockets."""

from __future__ import annotations

import selectors
import socket
from collections.abc import Callable, Mapping
from heapq import heappop, heappush
from itertools import count
from time import monotonic_ns
from typing import Final, TypeAlias, final

from refjs.types.units import SECOND, Nanos
from sim.clients.session import Caller

Address: TypeAlias = tuple[str, int]

_CHUNK: Final = 65_536
_SLEEP_SECONDS: Final = 0.05


@final
class LiveLine:
    """A client's real TCP connection. A failed connection attempt is reported as a disconnect."""

    def __init__(self, live: Live, caller: Caller, server: str, address: Address) -> None:
        self.server = server
        self._live = live
        self._caller = caller
        self._out = b""
        self._open = False
        self._over = False
        self._socket = socket.socket()
        self._socket.setblocking(False)  # noqa: FBT003 - the standard library defines this signature
        self._socket.connect_ex(address)
        live.selector.register(self._socket, selectors.EVENT_WRITE, self)

    def send(self, data: bytes) -> None:
        """Send ``data``, buffering whatever the socket cannot accept yet."""
        if not self._over:
            self._out += data
            self._write()

    def hang_up(self) -> None:
        """Close the connection without calling the client's ``disconnected`` callback."""
        if not self._over:
            self._over = True
            self._live.selector.unregister(self._socket)
            self._socket.close()

    def ready(self, events: int) -> None:
        """Handle the socket events that the selector reported."""
        if not self._open:
            if self._socket.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
                self._lose()
                return
            self._open = True
            self._caller.connected(self)
        if events & selectors.EVENT_READ:
            self._read()
        if not self._over:
            self._write()

    def _read(self) -> None:
        try:
            data = self._socket.recv(_CHUNK)
        except BlockingIOError:
            return
        except OSError:
            data = b""
        if data:
            self._caller.received(self, data)
        else:
            self._lose()

    def _write(self) -> None:
        if not self._open:
            return
        try:
            sent = self._socket.send(self._out) if self._out else 0
        except BlockingIOError:
            sent = 0
        except OSError:
            self._live.after(0, self._lose)
            return
        self._out = self._out[sent:]
        events = selectors.EVENT_READ | (selectors.EVENT_WRITE if self._out else 0)
        self._live.selector.modify(self._socket, events, self)

    def _lose(self) -> None:
        if not self._over:
            self.hang_up()
            self._caller.disconnected(self)


@final
class Live:
    """A real-time scheduler that also connects clients to servers. ``addresses`` is keyed by server name."""

    def __init__(self, addresses: Mapping[str, Address]) -> None:
        self.selector = selectors.DefaultSelector()
        self._addresses = addresses
        self._began = monotonic_ns()
        self._queue: list[tuple[Nanos, int, Callable[[], None]]] = []
        self._numbers = count()

    @property
    def now(self) -> Nanos:
        """The time since the start of the run, in nanoseconds."""
        return monotonic_ns() - self._began

    def after(self, delay: Nanos, action: Callable[[], None]) -> None:
        """Run ``action`` after ``delay`` nanoseconds."""
        self.at(self.now + delay, action)

    def at(self, when: Nanos, action: Callable[[], None]) -> None:
        """Run ``action`` at time ``when``, or immediately if that time has passed."""
        heappush(self._queue, (when, next(self._numbers), action))

    def wait(self, until: Nanos, unless: Callable[[], bool]) -> bool:
        """Run the event loop from within an action, until time ``until`` or until ``unless()`` is true."""
        self.run_until(until, unless=unless)
        return True

    def dial(self, caller: Caller, server: str) -> LiveLine:
        """Open a connection to ``server`` on behalf of ``caller``."""
        return LiveLine(self, caller, server, self._addresses[server])

    def run_until(self, when: Nanos, *, unless: Callable[[], bool] = lambda: False) -> None:
        """Run the event loop until time ``when`` or until ``unless()`` is true."""
        while self.now < when and not unless():
            while self._queue and self._queue[0][0] <= self.now:
                heappop(self._queue)[2]()
            due = self._queue[0][0] if self._queue else when
            seconds = min(max(0, min(due, when) - self.now) / SECOND, _SLEEP_SECONDS)
            for key, events in self.selector.select(seconds):
                line: LiveLine = key.data
                line.ready(events)

    def close(self) -> None:
        """Close every connection."""
        for key in list(self.selector.get_map().values()):
            line: LiveLine = key.data
            line.hang_up()
        self.selector.close()
