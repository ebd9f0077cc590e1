"""Runs the simulator's event queue in real time, and connects its clients to real servers."""

from collections.abc import Callable, Mapping
from functools import partial
from threading import Event
from time import monotonic_ns, time_ns
from typing import Final, final

from refjs.core.types.units import MILLISECOND, SECOND, Nanos
from refjs.testing.sockets import Address, Connection, Poller
from sim.clients.session import Caller
from sim.world.network import Pipe
from sim.world.world import NEVER, World

_SLEEP_NS: Final[Nanos] = 50 * MILLISECOND


@final
class Live:
    """A scheduler that keeps ``world`` in step with the real clock, and handles sockets while it waits."""

    def __init__(self, world: World, poller: Poller | None = None, interrupted: Event | None = None) -> None:
        """Start the clock. Once ``interrupted`` is set, the event loop raises ``KeyboardInterrupt`` between actions."""
        self.world = world
        self.poller = poller or Poller()
        self.epoch_ns = time_ns()
        """The wall-clock time at the start of the run."""
        self.lag_ns: Nanos = 0
        """The longest time by which an action was late, because this process was busy or not scheduled."""
        self.end: Nanos = NEVER
        """The time at which ``wait`` reports that the run is over."""
        self._interrupted = interrupted or Event()
        self._began = monotonic_ns()

    @property
    def now(self) -> Nanos:
        """The time since the start of the run. During an action, this is the time at which the action was due."""
        return self.world.now

    def after(self, delay: Nanos, action: Callable[[], None]) -> None:
        """Run ``action`` after ``delay`` nanoseconds."""
        self.world.after(delay, action)

    def at(self, when: Nanos, action: Callable[[], None]) -> None:
        """Run ``action`` at time ``when``, or immediately if that time has passed."""
        self.world.at(when, action)

    def run_at_current_real_time(self, action: Callable[[], None]) -> None:
        """Run ``action`` at the current real time, so that a response is never recorded before it arrived."""
        self.world.at(monotonic_ns() - self._began, action)

    def wait(self, until: Nanos, unless: Callable[[], bool]) -> bool:
        """Run the event loop from within an action, until time ``until`` or until ``unless()`` is true."""
        self.run_until(min(until, self.end), unless=unless)
        return self.now < self.end

    def run_until(self, when: Nanos, *, unless: Callable[[], bool] = lambda: False) -> None:
        """Run the event loop until time ``when`` or until ``unless()`` is true."""
        while self.now < when and not unless():
            if self._interrupted.is_set():
                raise KeyboardInterrupt
            due = min(self.world.next_due() + 1, when)
            self.poller.handle_ready_sockets(min(max(0, due - (monotonic_ns() - self._began)), _SLEEP_NS) / SECOND)
            real = monotonic_ns() - self._began
            self.lag_ns = max(self.lag_ns, real - due)
            self.world.run_until(min(real, when))


@final
class LiveLine:
    """A client's real TCP connection. A failed connection attempt is reported as a disconnect.

    If ``pipes`` is given, the data to and from the server passes through these two pipes of a simulated network.
    """

    def __init__(
        self, live: Live, caller: Caller, server: str, address: Address, pipes: tuple[Pipe, Pipe] | None = None
    ) -> None:
        self.server = server
        self._live = live
        self._caller = caller
        self._pipes = pipes
        self._is_over = False
        self._connection = Connection(
            live.poller, address, lambda data: live.run_at_current_real_time(partial(self._forward_received_data, data))
        )

    def send(self, data: bytes) -> None:
        """Send ``data`` to the server."""
        if not self._is_over:
            self._send_through_pipe(0, partial(self._connection.send, data), len(data))

    def close_without_callback(self) -> None:
        """Close the connection without calling the client's ``disconnected`` callback."""
        if not self._is_over:
            self._is_over = True
            self._send_through_pipe(0, self._connection.close, 0)

    def close_as_refused(self) -> None:
        """Close a new connection, and report it to the client as refused."""
        self._connection.close()
        self._live.run_at_current_real_time(partial(self._forward_received_data, b""))

    def _forward_received_data(self, data: bytes) -> None:
        self._send_through_pipe(1, partial(self._deliver_to_client, data), len(data))

    def _send_through_pipe(self, direction: int, deliver: Callable[[], None], size: int) -> None:
        if self._pipes is None:
            deliver()
        else:
            self._pipes[direction].send(deliver, size)

    def _deliver_to_client(self, data: bytes) -> None:
        if self._is_over:
            return
        if data:
            self._caller.on_data_received(self, data)
        else:
            self._is_over = True
            self._caller.on_disconnected(self)


@final
class DirectDialer:
    """Connects clients to real servers without a simulated network. ``addresses`` is keyed by server name."""

    def __init__(self, live: Live, addresses: Mapping[str, Address]) -> None:
        self._live = live
        self._addresses = addresses

    def dial(self, caller: Caller, server: str) -> LiveLine:
        """Open a connection to ``server`` on behalf of ``caller``."""
        return LiveLine(self._live, caller, server, self._addresses[server])
