"""A proxy for cluster routes, which partitions servers or delays their traffic without closing any connections."""

import re
import socket
import threading
import time
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from typing import Final, Self, final

from refjs.testing.sockets import LOOPBACK, Connection, Poller

Deliver = Callable[[], None]
type Carry = Callable[[Deliver, int], None]
"""One direction of a connection. It takes a delivery and its size in bytes, and runs the deliveries in order."""
type Tap = Callable[[str, bytes], None]
"""Reads one direction of a connection. It takes the sender's name, which is empty during a handshake, and the data."""

_POLL_SECONDS: Final = 0.01
_NAME: Final = re.compile(rb'"server_name":\s*"([^"]+)"')
_HANDSHAKE_MAX: Final = 1 << 16


@final
class RouteRelay:
    """Forwards route connections. ``link`` takes a source and a target server, and returns the way between them.

    The relay reads the server name in the route handshake to find out which server opened a connection.
    """

    def __init__(self, poller: Poller, link: Callable[[str, str], Carry]) -> None:
        self.poller = poller
        self.link = link
        self.ports: dict[str, int] = {}
        """The port on which the relay accepts routes for each server."""
        self.identified = 0
        """The number of connections so far whose handshake named another server."""
        self.routes: set[_Route] = set()
        """The open connections."""
        self.create_tap: Callable[[], Tap] | None = None
        """If set, this is called for each direction of every new connection."""
        self._is_severed = False

    def start_forwarding_to(self, server: str, port: int) -> None:
        """Start forwarding connections to a server's route port."""
        self.ports[server] = self.poller.listen_on_free_port(partial(self._accept_route, "", server, port))

    def start_forwarding_between(self, source: str, target: str, port: int) -> int:
        """Return a new port through which only ``source`` connects to a port of ``target``, such as a leaf node's."""
        return self.poller.listen_on_free_port(partial(self._accept_route, source, target, port))

    @contextmanager
    def block_all_routes(self) -> Iterator[None]:
        """Close all routes, and refuse new ones inside the ``with`` block."""
        self._is_severed = True
        while self.routes:
            self.routes.pop().close()
        try:
            yield
        finally:
            self._is_severed = False

    def _accept_route(self, source: str, server: str, port: int, accepted: socket.socket) -> None:
        if self._is_severed:
            accepted.close()
        else:
            self.routes.add(_Route(self, accepted, source, server, port))


@final
class _Route:
    """One forwarded connection. If ``source`` is empty, data is forwarded at once until the handshake names it."""

    def __init__(self, relay: RouteRelay, accepted: socket.socket, source: str, target: str, port: int) -> None:
        self._relay = relay
        self._target = target
        self._source = source
        self._taps = (relay.create_tap(), relay.create_tap()) if relay.create_tap and not source else None
        self._handshake: bytes | None = None if source else b""
        self._forth: Carry = relay.link(source, target) if source else _deliver_immediately
        self._back: Carry = relay.link(target, source) if source else _deliver_immediately
        self._server = Connection(relay.poller, (LOOPBACK, port), self._forward_to_dialer)
        self._dialer = Connection(relay.poller, accepted, self._forward_to_server)

    def close(self) -> None:
        """Close both ends."""
        self._relay.routes.discard(self)
        self._server.close()
        self._dialer.close()

    def _forward_to_server(self, data: bytes) -> None:
        if self._handshake is not None:
            self._identify_dialer(self._handshake + data)
        if self._taps:
            self._taps[0](self._source, data)
        self._forth(partial(self._server.send, data) if data else self.close, len(data))

    def _forward_to_dialer(self, data: bytes) -> None:
        if self._taps:
            self._taps[1](self._target, data)
        self._back(partial(self._dialer.send, data) if data else self.close, len(data))

    def _identify_dialer(self, handshake: bytes) -> None:
        found = _NAME.search(handshake)
        self._handshake = None if found or len(handshake) > _HANDSHAKE_MAX else handshake
        source = found[1].decode(errors="replace") if found else ""
        if source in self._relay.ports and source != self._target:
            self._relay.identified += 1
            self._source = source
            self._forth, self._back = self._relay.link(source, self._target), self._relay.link(self._target, source)


def _deliver_immediately(deliver: Deliver, _size: int) -> None:
    deliver()


@final
class RouteProxy:
    """Forwards route connections in a thread of its own. ``ports`` maps server names to route ports.

    The proxy holds back all traffic to and from a server in the set ``isolated`` until the partition is healed, as if a
    cable had been unplugged temporarily. ``delays`` holds the seconds by which a server's traffic is delayed.
    """

    def __init__(self, ports: dict[str, int]) -> None:
        self._relay = RouteRelay(Poller(), self._create_queued_link)
        for server, port in ports.items():
            self._relay.start_forwarding_to(server, port)
        self.ports = self._relay.ports
        self.isolated: frozenset[str] = frozenset()
        self.delays: dict[str, float] = {}
        self._queues: dict[tuple[str, str], deque[tuple[float, Deliver]]] = {}
        self._stopping = threading.Event()
        self._thread = threading.Thread(target=self._run_relay_loop, daemon=True)

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(self, *_exc: object) -> None:
        self._stopping.set()
        self._thread.join()

    def _create_queued_link(self, source: str, target: str) -> Carry:
        queue = self._queues.setdefault((source, target), deque())
        return lambda deliver, _size: queue.append((time.monotonic(), deliver))

    def _run_relay_loop(self) -> None:
        while not self._stopping.is_set():
            self._relay.poller.handle_ready_sockets(_POLL_SECONDS)
            for ends, queue in self._queues.items():
                due = time.monotonic() - max(self.delays.get(each, 0) for each in ends)
                while queue and queue[0][0] <= due and self.isolated.isdisjoint(ends):
                    queue.popleft()[1]()
        self._relay.poller.close()
