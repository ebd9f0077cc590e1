"""Waits until a set of server processes has finished all pending work.

On one server, a PONG proves that everything before the PING has taken effect. With several servers it does not,
because subscriptions and messages may still be on a route. A write to a loopback socket makes its reader runnable at
once, so nothing is in flight if no thread of any server is runnable. Unlike a pause, this holds on a busy machine too.
"""

import os
import time
from collections.abc import Sequence
from typing import Final

_HAS_PROC: Final = os.path.isdir("/proc/self/task")  # noqa: PTH112
_LIMIT_SECONDS: Final = 2.0
_PAUSE_WITHOUT_PROC_SECONDS: Final = 0.02
_SCANS: Final = 2
"""Work can move to a thread that a scan has already passed, so one scan is not enough."""


def await_idle(pids: Sequence[int]) -> None:
    """Return after all threads of the processes are asleep, or after two seconds."""
    if not _HAS_PROC:
        time.sleep(_PAUSE_WITHOUT_PROC_SECONDS)
        return
    deadline = time.monotonic() + _LIMIT_SECONDS
    idle_scans = 0
    while idle_scans < _SCANS and time.monotonic() < deadline:
        idle_scans += 1
        if any(map(_is_busy, pids)):
            idle_scans = 0
            time.sleep(0.0005)


def _is_busy(pid: int) -> bool:
    try:
        return any(_state(f"/proc/{pid}/task/{thread}/stat") in b"RD" for thread in os.listdir(f"/proc/{pid}/task"))  # noqa: PTH208
    except OSError:
        return False


def _state(path: str) -> bytes:
    descriptor = os.open(path, os.O_RDONLY)
    try:
        return os.read(descriptor, 64).rpartition(b") ")[2][:1]
    finally:
        os.close(descriptor)
