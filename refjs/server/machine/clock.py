"""The server's wall clock, in nanoseconds since the Unix epoch. The clock never runs backwards or stops."""

import time
from collections.abc import Callable
from typing import Final, final

from refjs.core.types.units import Nanos

SLEW_PERCENT: Final = 90
"""The clock's speed, as a percentage of real time, after the system clock has been set back."""


@final
class Clock:
    """A clock that follows the system clock, but slows down instead of jumping if the system clock is set back.

    After the system clock is set back, the server's clock runs slowly until the two clocks agree again. The server's
    clock must never stop, because the timers for heartbeats and elections depend on it. A test can replace its time
    sources, ``time.time_ns()`` and ``time.monotonic_ns()``.
    """

    def __init__(
        self, wall: Callable[[], Nanos] = time.time_ns, steady: Callable[[], Nanos] = time.monotonic_ns
    ) -> None:
        self._wall = wall
        self._steady = steady
        self._last: Nanos = 0
        self._slewed_at: Nanos = 0  # The monotonic time when the slowed clock was last read, or 0 at normal speed.

    def now(self) -> Nanos:
        """Return the current time, which is never less than a previously returned time."""
        now = self._wall()
        if now < self._last or self._slewed_at:
            now = self._advance_slewed_time(now)
        self._last = now
        return now

    def _advance_slewed_time(self, system: Nanos) -> Nanos:
        """Return the time of the slowed-down clock, or the system time if the system clock has caught up."""
        steady = self._steady()
        passed = steady - self._slewed_at if self._slewed_at else 0
        shown = self._last + passed * SLEW_PERCENT // 100
        self._slewed_at = steady if system < shown else 0
        return max(shown, system)
