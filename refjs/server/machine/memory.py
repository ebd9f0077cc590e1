"""Collects cyclic garbage regularly, and returns memory to the operating system after many clients have disconnected.

Python releases memory in arenas of 1 MiB, and only when an arena is completely empty. Python keeps some freed objects
on free lists for reuse. After a thousand clients disconnect, many of Python's memory arenas cannot be released because
each still holds a few free-list objects. The C allocator does not release free heap memory that lies below the highest
block in use. Asking Python and the C allocator to release their free memory takes about 10 ms after many clients have
disconnected.
"""

import asyncio
import ctypes
import gc
from collections.abc import Callable
from functools import partial
from time import thread_time
from typing import Final, final

from refjs.server.machine.gauges import resident

_TRIM: Final = getattr(ctypes.CDLL(None), "malloc_trim", None)
"""glibc's ``malloc_trim`` function, which returns free heap memory to the operating system.

C libraries other than glibc have no ``malloc_trim``, and release free memory either automatically or not at all.
"""

_OPTION: Final = getattr(ctypes.CDLL(None), "mallopt", None) if _TRIM is not None else None
_KEPT: Final = {-1: 32 << 20, -2: 1 << 20, -3: 4 << 20}
"""The ``mallopt`` settings for glibc, in bytes, keyed by option number.

The options are M_TRIM_THRESHOLD (free memory kept at the top of the heap), M_TOP_PAD (extra memory requested when the
heap grows) and M_MMAP_THRESHOLD (the smallest block that gets its own mapping).
"""

_QUIET_SECONDS: Final = 0.2
"""Free memory is released once no client has disconnected for this many seconds.

If clients keep disconnecting, free memory is released ``_TIMEOUT_SECONDS`` after the first disconnect.
"""

_TIMEOUT_SECONDS: Final = 10.0
_SHARE: Final = 100
"""The server spends at most 1/``_SHARE`` of its running time on releasing free memory.

If attempts to release memory free very little, the server makes them less often, down to 1/``_SHARE_MAX`` of its
running time.
"""

_SHARE_MAX: Final = 10_000

_COLLECT_SECONDS: Final = 30.0
"""The interval between collections. Python's own thresholds would leave a deleted stream or consumer for months."""
_COLLECT_ALL_SECONDS: Final = 24 * 3600.0
"""The interval between the collections that also scan the frozen objects, which can pause a large server."""
_LONG_SECONDS: Final = 0.02
"""The CPU time of a collection after which its survivors are frozen."""
_PROMOTIONS_MAX: Final = 2
"""After more collections of the middle generation than this, the oldest one is too large for a short pause."""


def retain_freed_memory() -> None:
    """Configure glibc to keep freed memory for reuse instead of returning it to the OS after each event.

    Consecutive events usually need a similar amount of memory. If freed memory went back to the OS after each event,
    page faults would take about 10% of the time spent on the next event.
    """
    if _OPTION is not None:
        for option, size in _KEPT.items():
            _OPTION(option, size)


def collect_garbage() -> None:
    """Run a full collection, and keep it short. A large number of objects is frozen, so that it is not scanned."""
    if gc.get_count()[2] > _PROMOTIONS_MAX:
        gc.collect(1)
        gc.freeze()
    began = thread_time()
    gc.collect()
    if thread_time() - began > _LONG_SECONDS:
        gc.freeze()


def collect_garbage_regularly(loop: asyncio.AbstractEventLoop, since_all: float = 0.0) -> None:
    """Collect garbage now and at intervals. ``since_all`` is the time since the frozen objects were scanned."""
    if since_all >= _COLLECT_ALL_SECONDS:
        gc.unfreeze()
        since_all = 0.0
    began = thread_time()
    collect_garbage()
    cost = thread_time() - began
    # A large memory stream can replace all its messages between two collections, so that each of them is long.
    interval = _COLLECT_SECONDS if cost <= _LONG_SECONDS else _SHARE_MAX * cost
    loop.call_later(interval, partial(collect_garbage_regularly, loop, since_all + interval))


def clear_free_lists() -> None:
    """Run a full collection that scans no old object, and that leaves none frozen."""
    gc.collect(0)  # Collect young objects now, because ``gc.unfreeze`` moves them to the oldest generation.
    gc.freeze()
    gc.collect()
    gc.unfreeze()


def return_free_memory_to_os(collect: Callable[[], None] = clear_free_lists) -> None:
    """Return this process's free memory to the operating system. ``collect`` must run a full collection."""
    collect()  # Only a full collection clears Python's free lists.
    if _TRIM is not None:
        _TRIM(0)


@final
class MemoryTrimmer:
    """Returns free memory to the operating system after clients disconnect."""

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        trim: Callable[[], None] = return_free_memory_to_os,
        measure: Callable[[], int] = resident,
        clock: Callable[[], float] = thread_time,
    ) -> None:
        self._loop = loop
        self._trim = trim
        self._measure = measure
        self._clock = clock
        """A CPU clock. On a busy machine, a wall clock would overstate the cost of releasing memory."""
        self._share = _SHARE
        self._waiting = False
        self._is_quiet = True
        """Whether no client has disconnected since the timer was set.

        The time since the last disconnect is unreliable, because the process can stall while disconnects are queued.
        """
        self._first = self._next = 0.0
        """The time of the first recent disconnect, and the earliest time to release memory again."""

    def schedule_trim_on_disconnect(self) -> None:
        """Record a client disconnect, and schedule the release of free memory to the OS."""
        self._is_quiet = False
        if not self._waiting:
            self._first = self._loop.time()
            self._schedule_trim(max(_QUIET_SECONDS, self._next - self._first))

    def _schedule_trim(self, seconds: float) -> None:
        self._waiting = self._is_quiet = True
        self._loop.call_later(seconds, self._trim_if_due)

    def _trim_if_due(self) -> None:
        now = self._loop.time()
        if not self._is_quiet and now - self._first < _TIMEOUT_SECONDS:
            self._schedule_trim(_QUIET_SECONDS)
            return
        self._waiting = False
        began, before = self._clock(), self._measure()
        self._trim()
        in_vain = self._measure() > before - before // 20
        self._share = min(2 * self._share, _SHARE_MAX) if in_vain else _SHARE
        self._next = now + self._share * (self._clock() - began)
