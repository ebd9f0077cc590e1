"""The asyncio transport that connects a client library to a simulated server."""

import asyncio
from collections.abc import Callable
from contextvars import copy_context
from functools import partial
from typing import Any, final

from refjs.sim_app.observation.traffic import Traffic
from sim.app.scheduler import Scheduler
from sim.app.services import PROCESS
from sim.world.scheduler import Line

PORT = 4222


@final
class SimulatedTransport(asyncio.Transport):
    """One TCP connection of the application. It implements the client's callbacks of ``sim.world.tcp``."""

    def __init__(self, scheduler: Scheduler, protocol: asyncio.Protocol, traffic: Traffic) -> None:
        super().__init__({"peername": (traffic.server, PORT), "sockname": ("app", 0)})
        self.name = traffic.who
        self.process = PROCESS.get()
        self._loop = asyncio.get_running_loop()
        self.opened: asyncio.Future[None] = self._loop.create_future()
        self.line: Line
        self._scheduler = scheduler
        self._protocol = protocol
        self._traffic = traffic
        self._context = copy_context()
        self._is_closing = False
        self._is_connected = False
        self._held: list[bytes] | None = None
        """The data that has arrived while reading is paused."""

    def list_subscriptions(self) -> list[bytes]:
        """Return the subjects to which an open connection has subscribed."""
        return [] if self._is_closing else list(self._traffic.subscriptions.values())

    def _schedule_protocol_call(self, method: str, *arguments: object) -> None:
        self._schedule_call(lambda: getattr(self._protocol, method)(*arguments))

    def _schedule_call(self, callback: Callable[[], object]) -> None:
        if not self._loop.is_closed():
            self._loop.call_soon_threadsafe(callback, context=self._context)

    def _resolve_open_future(self) -> None:
        if self.opened.done():
            return
        if self._is_connected:
            self.opened.set_result(None)
        else:
            self.opened.set_exception(ConnectionRefusedError(111, f"Connection refused by {self._traffic.server}"))

    # -- from the network ---------------------------------------------------------------------------------------

    def on_connected(self, _connection: Line) -> None:
        """Complete the connection attempt."""
        self._is_connected = True
        self._traffic.record_connection_opened()
        self._schedule_protocol_call("connection_made", self)
        self._schedule_call(self._resolve_open_future)

    def on_data_received(self, _connection: Line, data: bytes) -> None:
        """Pass data from the server to the client library."""
        if self._is_closing:
            return
        self._traffic.record_received_data(data)
        if self._held is None:
            self._schedule_protocol_call("data_received", data)
        else:
            self._held.append(data)

    def on_disconnected(self, _connection: Line) -> None:
        """Report a refused or closed connection."""
        if self._is_connected:
            self._traffic.record_connection_lost()
            self.resume_reading()
            self.close()
        else:
            self._schedule_call(self._resolve_open_future)

    # -- from the client library --------------------------------------------------------------------------------

    def write(self, data: bytes | bytearray | memoryview[Any]) -> None:
        """Send data to the server."""
        if not self._is_closing and data:
            self._scheduler.world.at(self._scheduler.now, partial(self._send_data, bytes(data)))

    def _send_data(self, data: bytes) -> None:
        self._traffic.sent(data)
        self.line.send(data)

    def close(self) -> None:
        """Close the connection after the data that was already written."""
        if not self._is_closing:
            self._is_closing = True
            self._scheduler.world.at(self._scheduler.now, self.line.close_without_callback)
            if self._is_connected:
                self._schedule_protocol_call("connection_lost", None)

    abort = close

    def is_closing(self) -> bool:
        """Return whether either side has closed the connection."""
        return self._is_closing

    def is_reading(self) -> bool:
        """Return whether arriving data is passed to the client library."""
        return self._held is None and not self._is_closing

    def pause_reading(self) -> None:
        """Hold back arriving data."""
        self._held = self._held or []

    def resume_reading(self) -> None:
        """Pass on the data that was held back."""
        held, self._held = self._held, None
        if held:
            self._schedule_protocol_call("data_received", b"".join(held))

    def set_protocol(self, protocol: asyncio.BaseProtocol) -> None:
        """Replace the receiver of the connection's data."""
        assert isinstance(protocol, asyncio.Protocol)
        self._protocol = protocol

    def get_protocol(self) -> asyncio.BaseProtocol:
        """Return the receiver of the connection's data."""
        return self._protocol

    def can_write_eof(self) -> bool:
        """Return False, because a simulated connection cannot be half-closed."""
        return False

    def get_write_buffer_size(self) -> int:
        """Return 0, because written data goes straight to the simulated network."""
        return 0

    def get_write_buffer_limits(self) -> tuple[int, int]:
        """Return asyncio's default limits, which are never reached."""
        return 16_384, 65_536

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        """Do nothing, because the simulated network accepts any amount of data."""
