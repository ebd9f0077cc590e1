"""Open files: as many as the system allows, and some kept back for the store, which connections cannot take."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from typing import Final, final

from refjs.server.log.logs import Log
from refjs.types.log_line import Level

_NO_ROOM: Final = "Temporary Client Accept Error(accept tcp: too many open files), connection closed"
_UNLIMITED: Final = 1 << 30
_KEPT_BACK: Final = 192
"""For the files of the store, what the loop and the interpreter hold, and what is being closed.

The store keeps up to 256 files open for later, and closes them where there is no room for that.
"""


def raise_limit() -> int:
    """Let this process open as many files as it may ask for; return how many that is."""
    import resource  # noqa: PLC0415 - Windows has none

    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    with suppress(ValueError, OSError):
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
        soft = hard
    return soft


def room_for_connections() -> int:
    """Return how many connections may be open at once; at least one."""
    try:
        import resource  # noqa: PLC0415 - Windows has none
    except ImportError:
        return _UNLIMITED
    soft, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    return max(1, soft - _KEPT_BACK) if soft != resource.RLIM_INFINITY else _UNLIMITED


@final
class RejectedConnection(asyncio.Protocol):
    """A connection for which there is no room: closed at once, and the operator is told."""

    def __init__(self, log: Log) -> None:
        self._log = log

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Close without a word."""
        self._log.write(Level.ERROR, _NO_ROOM)
        transport.close()
