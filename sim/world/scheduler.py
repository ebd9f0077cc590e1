"""What simulated clients ask of the world around them; real time and real sockets can give it as well."""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol

from refjs.types.units import Nanos


class Scheduler(Protocol):
    """Time, and what is to happen later."""

    @property
    def now(self) -> Nanos:
        """The time that has passed since the beginning of the run, in ns."""

    def after(self, delay: Nanos, action: Callable[[], None], /) -> None:
        """Run ``action`` in ``delay`` ns; it cannot be cancelled, so it asks whether it is still wanted."""

    def at(self, when: Nanos, action: Callable[[], None], /) -> None:
        """Run ``action`` at ``when``, or at once where ``when`` is past."""

    def wait(self, until: Nanos, unless: Callable[[], bool], /) -> bool:
        """Let time pass within an action, until then or until ``unless()`` holds; return whether the run goes on."""


class Line(Protocol):
    """A client's connection to a server, as the client sees it."""

    @property
    def server(self) -> str:
        """The server's name."""

    def send(self, data: bytes, /) -> None:
        """Send ``data`` to the server."""

    def hang_up(self) -> None:
        """Close the connection; nothing that is still to come will be delivered."""
