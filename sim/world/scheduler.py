"""The timer and connection interfaces that clients use, both in simulation and with real time and sockets."""

from collections.abc import Callable
from typing import Protocol

from refjs.core.types.units import Nanos


class Scheduler(Protocol):
    """Provides the current time and schedules callbacks."""

    @property
    def now(self) -> Nanos:
        """The time since the start of the run, in nanoseconds."""

    def after(self, delay: Nanos, action: Callable[[], None], /) -> None:
        """Run ``action`` after ``delay`` nanoseconds.

        A scheduled action cannot be cancelled, so the action must check whether it is still needed.
        """

    def at(self, when: Nanos, action: Callable[[], None], /) -> None:
        """Run ``action`` at time ``when``, or immediately if that time has passed."""

    def wait(self, until: Nanos, unless: Callable[[], bool], /) -> bool:
        """Block the current action until time ``until`` or until ``unless()`` is true.

        Return whether the run is still in progress when the wait ends.
        """


class Line(Protocol):
    """The client's side of a connection to a server."""

    @property
    def server(self) -> str:
        """The name of the connected server."""

    def send(self, data: bytes, /) -> None:
        """Send ``data`` to the server."""

    def close_without_callback(self) -> None:
        """Close the connection and discard any data that is still in flight to the client."""
