"""Connects to a candidate and a control at once, so that one event loop plays traces on both."""

import os
import secrets
import selectors
import string
from collections.abc import Iterator, Mapping
from itertools import count
from typing import Final, final

from refjs.conform.connections.link import Arrival, Link, SocketLink
from refjs.core.types.units import SECOND, Nanos

ON_CANDIDATE: Final = "x0"
ON_CONTROL: Final = "x1"
"""The beginnings of the names of connections, which are also those of a trace's name prefix."""
_DIGITS: Final = string.digits + string.ascii_lowercase
_PLACES: Final = 4
_VALUES: Final = len(_DIGITS) ** _PLACES
_SOURCES: Final[dict[int, tuple[int, Iterator[int]]]] = {}
"""A random tag and a counter for each process ID. The tag lets a process find its streams without a list of them."""


def generate_name_prefix(*, on_control: bool = False) -> str:
    """Return a unique prefix for the names of a trace's streams on the tested server.

    The new prefix has the same length and sort order as the prefix that is used when the trace is played on refjs.
    """
    tag, numbers = _SOURCES.setdefault(os.getpid(), (secrets.randbelow(_VALUES), count()))
    return f"{ON_CONTROL if on_control else ON_CANDIDATE}{_format_number(tag)}{_format_number(next(numbers))}"


def list_name_prefix_starts() -> set[str]:
    """Return the beginnings that identify all name prefixes of this process, or nothing if it has generated none."""
    source = _SOURCES.get(os.getpid())
    return set() if source is None else {side + _format_number(source[0]) for side in (ON_CANDIDATE, ON_CONTROL)}


def _format_number(number: int) -> str:
    return "".join(_DIGITS[number // len(_DIGITS) ** place % len(_DIGITS)] for place in reversed(range(_PLACES)))


@final
class PairedLink(Link):
    """A connection goes to the control if its name begins with ``ON_CONTROL``, and otherwise to the candidate."""

    def __init__(self, candidate: SocketLink, control: SocketLink) -> None:
        self._candidate, self._control = candidate, control
        self._selector = selectors.DefaultSelector()
        for link in (candidate, control):
            self._selector.register(link, selectors.EVENT_READ)

    def _choose_link(self, conn: str) -> SocketLink:
        return self._control if conn.startswith(ON_CONTROL) else self._candidate

    def credentials(self, conn: str, /) -> Mapping[str, str]:
        return self._choose_link(conn).credentials(conn)

    def open(self, conn: str, server: str = "") -> None:
        self._choose_link(conn).open(conn, server)

    def send(self, conn: str, data: bytes) -> None:
        self._choose_link(conn).send(conn, data)

    def close(self, conn: str) -> None:
        self._choose_link(conn).close(conn)

    def arrivals(self, until: Nanos) -> list[Arrival]:
        while True:
            arrived = self._candidate.arrivals(0) + self._control.arrivals(0)
            if arrived or not self._selector.select(max(0, until - self.now()) / SECOND):
                return arrived

    def now(self) -> Nanos:
        return self._candidate.now()

    def close_all(self) -> None:
        self._selector.close()
        self._candidate.close_all()
        self._control.close_all()
