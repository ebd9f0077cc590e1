"""A dedicated thread pool for password checks, so that they never delay fsyncs (docs/decisions/0014)."""

import asyncio
import os
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from typing import Final, final

from refjs.server.machine.crypto import LibraryCrypto

_NICENESS: Final = 10
"""The nice value of the password threads, which gives the event loop thread priority over them."""


@final
class PasswordPool:
    """A pool with up to one thread per CPU core. Threads are started on demand."""

    def __init__(self) -> None:
        self._pool = ThreadPoolExecutor(os.cpu_count(), "passwords", initializer=_lower_thread_priority)

    def verify_password(self, digest: bytes, password: bytes) -> asyncio.Future[bool]:
        """Return a future for whether ``password`` matches ``digest``. Shutdown cancels pending checks."""
        loop = asyncio.get_running_loop()
        return loop.run_in_executor(self._pool, LibraryCrypto().password_matches, digest, password)

    def close(self) -> None:
        """Shut down the pool and cancel pending password checks."""
        self._pool.shutdown(wait=False, cancel_futures=True)


def _lower_thread_priority() -> None:
    """Lower the priority of the current thread on Linux, which supports per-thread priorities."""
    if sys.platform == "linux":
        os.setpriority(os.PRIO_PROCESS, threading.get_native_id(), _NICENESS)
