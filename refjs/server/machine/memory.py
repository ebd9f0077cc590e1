"""Memory that a crowd leaves behind, given back to the system.

Python gives back memory a megabyte at a time, once nothing at all is left in it; and it keeps some of the small things
that were freed, to use them again.  After a thousand clients those lie scattered over all the memory that the thousand
had, and hold it back.  The C library, too, keeps what is free below the last piece in use.  Both let go when they are
asked, which takes some ten milliseconds after a crowd.
"""

from __future__ import annotations

import asyncio
import ctypes
import gc
from collections.abc import Callable
from time import perf_counter
from typing import Final, final

from refjs.server.machine.gauges import resident

_TRIM: Final = getattr(ctypes.CDLL(None), "malloc_trim", None)
"""Of the GNU C library; others give memory back by themselves, or never."""

_OPTION: Final = getattr(ctypes.CDLL(None), "mallopt", None) if _TRIM is not None else None
_KEPT: Final = {-1: 32 << 20, -2: 1 << 20, -3: 4 << 20}
"""What the GNU C library's malloc is told, by the number of its option, in bytes.

How much may lie free at the end before it is given back, how much to ask the system for beyond what is needed, and from
which size on a piece is mapped on its own.
"""

_QUIET_SECONDS: Final = 0.2
"""No client must have left for so long, unless the first one left ``_TIMEOUT_SECONDS`` ago."""

_TIMEOUT_SECONDS: Final = 10.0
_SHARE: Final = 100
"""One part of the time in so many is spent on this at most; while it is in vain ever less, to one in ``_SHARE_MAX``."""

_SHARE_MAX: Final = 10_000


def keep_between_turns() -> None:
    """Let the C library keep what a turn has freed: the next turn needs as much, and fresh pages cost a tenth of it."""
    if _OPTION is not None:
        for option, size in _KEPT.items():
            _OPTION(option, size)


def give_back() -> None:
    """Give back to the system what is free in this process."""
    gc.collect(0)  # for what is young now counts as old afterwards
    # A full collection lets go of what is kept for use again.  With everything frozen it need not walk through it.
    gc.freeze()
    gc.collect()
    gc.unfreeze()
    if _TRIM is not None:
        _TRIM(0)


@final
class MemoryTrimmer:
    """Gives memory back when a crowd of clients has left."""

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        trim: Callable[[], None] = give_back,
        measure: Callable[[], int] = resident,
        clock: Callable[[], float] = perf_counter,
    ) -> None:
        self._loop = loop
        self._trim = trim
        self._measure = measure
        self._clock = clock
        self._share = _SHARE
        self._waiting = False
        self._first = self._last = self._next = 0.0
        """When the first and the last one left, and when it may be tidied again, on the clock of the loop."""

    def left(self) -> None:
        """Note that a client has left."""
        self._last = self._loop.time()
        if not self._waiting:
            self._first = self._last
            self._wait(max(_QUIET_SECONDS, self._next - self._last))

    def _wait(self, seconds: float) -> None:
        self._waiting = True
        self._loop.call_later(seconds, self._look)

    def _look(self) -> None:
        now = self._loop.time()
        if now - self._last < _QUIET_SECONDS and now - self._first < _TIMEOUT_SECONDS:
            self._wait(_QUIET_SECONDS)
            return
        self._waiting = False
        began, before = self._clock(), self._measure()  # the loop's own clock stands still meanwhile
        self._trim()
        in_vain = self._measure() > before - before // 20
        self._share = min(2 * self._share, _SHARE_MAX) if in_vain else _SHARE
        self._next = now + self._share * (self._clock() - began)
