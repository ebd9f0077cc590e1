"""Delays the start of a server until its disk can read the JetStream metadata."""

import asyncio
from collections.abc import Callable
from dataclasses import replace
from typing import Final

from refjs.core.engine.options import BrokerOptions
from refjs.core.storage.disk import Disk, Unreadable
from refjs.core.types.log_line import Level
from refjs.server.log.logs import Log

_RETRY_SECONDS: Final = 1.0
_ATTEMPTS_MAX: Final = 30
"""After this many failures in a row on a disk that can read other files, the error is taken for a bad sector."""


async def retry_while_metadata_unreadable[T](
    create: Callable[[BrokerOptions], T], options: BrokerOptions, disk: Disk | None, log: Log
) -> T:
    """Call ``create`` until it does not raise ``Unreadable``, and return its result.

    The metadata on a bad sector is restored from the streams' own files, or from the other servers of a cluster.
    """
    failures, has_failed = 0, False
    while True:
        try:
            created = create(replace(options, replaces_unreadable_metadata=failures >= _ATTEMPTS_MAX))
        except Unreadable as error:
            if not has_failed:
                log.write(Level.ERROR, f"JetStream metadata cannot be read, so the start waits for the disk: {error}")
            has_failed = True
        else:
            if has_failed:
                log.write_info("JetStream metadata no longer waits for the disk")
            return created
        from refjs.core.storage.disk_probe import is_store_readable  # noqa: PLC0415 - needed only after an error

        await asyncio.sleep(_RETRY_SECONDS)
        failures = failures + 1 if disk is not None and is_store_readable(disk) else 0
