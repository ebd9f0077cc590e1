"""Raises the file descriptor limit, and reserves descriptors for the store so that connections cannot use them all."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from typing import Final, final

from refjs.core.types.log_line import Level
from refjs.server.log.logs import Log

_NO_ROOM: Final = "Temporary Client Accept Error(accept tcp: too many open files), connection closed"
_UNLIMITED: Final = 1 << 30
_KEPT_BACK: Final = 192
"""The number of file descriptors that client connections may not use.

The reserved descriptors are for store files, the event loop, the Python interpreter and sockets that are closing. The
store caches up to 256 open files, but closes them if the process runs out of descriptors.
"""


def raise_open_file_limit() -> int:
    """Raise the soft limit on open files to the hard limit, and return the resulting limit."""
    import resource  # noqa: PLC0415 - not available on Windows

    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    with suppress(ValueError, OSError):
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
        soft = hard
    return soft


def connection_capacity() -> int:
    """Return the number of connections that the file descriptor limit allows, which is at least 1."""
    try:
        import resource  # noqa: PLC0415 - not available on Windows
    except ImportError:
        return _UNLIMITED
    soft, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    return max(1, soft - _KEPT_BACK) if soft != resource.RLIM_INFINITY else _UNLIMITED


@final
class RejectedConnection(asyncio.Protocol):
    """A connection that is closed immediately because too few file descriptors are left."""

    def __init__(self, log: Log) -> None:
        self._log = log

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Log an error and close the connection without sending any data."""
        self._log.write(Level.ERROR, _NO_ROOM)
        transport.close()
