"""Reports the write buffers that their sockets have not emptied. The core decides what follows from that."""

from collections.abc import Callable
from typing import Final, Protocol, final

from refjs.core.engine.events import OutputChanged
from refjs.core.types.units import MILLISECOND, ConnId, Nanos

_POLL_INTERVAL: Final[Nanos] = 2 * MILLISECOND
"""A buffer drains without any event, so one timer polls all of them."""
_QUIET_INTERVAL: Final[Nanos] = 50 * MILLISECOND
"""How often a buffer is reported although it has not shrunk."""


class Buffered(Protocol):
    """A connection with a write buffer."""

    def count_taken_bytes(self) -> int:
        """Return the number of bytes that the socket has ever taken, or -1 if the connection is closing."""

    def describe_output(self, elapsed: Nanos) -> OutputChanged:
        """Return the report about the buffer."""

    def abort_as_slow_consumer(self, reason: str, text: str, /) -> None:
        """Log ``text``, and close the connection without flushing the buffer."""


@final
class WriteBuffers:
    """The connections whose buffers are not empty. ``report`` passes an event to the core."""

    def __init__(
        self,
        report: Callable[[OutputChanged], None],
        now: Callable[[], Nanos],
        call_later: Callable[[Nanos, Callable[[], None]], object],
    ) -> None:
        self.watched: dict[ConnId, Buffered] = {}
        self.unreported: list[ConnId] = []
        """The connections of which the core does not know yet."""
        self._report = report
        self._now = now
        self._call_later = call_later
        self._latest: dict[ConnId, tuple[Nanos, int]] = {}
        """The time of each connection's latest report, and the bytes that its socket had taken by then."""
        self._is_polling = False

    def watch(self, conn: ConnId, connection: Buffered) -> None:
        """Start to report a connection whose socket has not taken all data."""
        self.watched[conn] = connection
        self.unreported.append(conn)
        if not self._is_polling:
            self._is_polling = True
            self._call_later(_POLL_INTERVAL, self._poll)

    def report_new_buffers(self) -> None:
        """Send the first report of each connection."""
        while self.unreported:
            self._report_if_due(self.unreported.pop(), self._now())

    def _poll(self) -> None:
        now = self._now()
        for conn in list(self.watched):
            self._report_if_due(conn, now)
        self._is_polling = bool(self.watched)
        if self._is_polling:
            self._call_later(_POLL_INTERVAL, self._poll)

    def _report_if_due(self, conn: ConnId, now: Nanos) -> None:
        connection = self.watched.get(conn)
        if connection is None:
            return
        taken, (at, before) = connection.count_taken_bytes(), self._latest.get(conn, (now, -1))
        if taken < 0:
            self._forget(conn)
        elif taken != before or now - at >= _QUIET_INTERVAL:
            report, self._latest[conn] = connection.describe_output(now - at), (now, taken)
            if not report.unwritten:
                self._forget(conn)
            self._report(report)

    def _forget(self, conn: ConnId) -> None:
        del self.watched[conn]
        self._latest.pop(conn, None)
