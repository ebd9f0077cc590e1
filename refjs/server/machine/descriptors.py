"""Reserves file descriptors for the store, so that connections cannot use them all."""

import asyncio
from typing import Final, final

from refjs.core.types.log_line import Level
from refjs.server.log.logs import Log
from refjs.support.open_files import raise_open_file_limit

_NO_ROOM: Final = "Temporary Client Accept Error(accept tcp: too many open files), connection closed"
_KEPT_BACK: Final = 192
"""The number of file descriptors that client connections may not use.

The reserved descriptors are for store files, the event loop, the Python interpreter and sockets that are closing. The
store caches up to 256 open files, but closes them if the process runs out of descriptors.
"""


def make_room_for_connections() -> int:
    """Raise the limit on open files, and return the number of connections that it allows, which is at least 1."""
    return max(1, raise_open_file_limit() - _KEPT_BACK)


@final
class RejectedConnection(asyncio.Protocol):
    """A connection that is closed immediately because too few file descriptors are left."""

    def __init__(self, log: Log) -> None:
        self._log = log

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Log an error and close the connection without sending any data."""
        self._log.write(Level.ERROR, _NO_ROOM)
        transport.close()
