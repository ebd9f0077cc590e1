"""The test clock, which runs at the speed of real time unless it is stopped, and which can jump forward."""

import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final, final

from refjs.control.fields import ControlError, Moment
from refjs.core.types.time_text import format_time, parse_time
from refjs.core.types.units import Nanos

EARLIEST: Final = parse_time("1971-01-01T00:00:00Z")
LATEST: Final = parse_time("2100-01-01T00:00:00Z")
"""The limit of the test clock. The core treats deadlines after the year 2116 as "never"."""


def check_time_in_range(moment: Nanos) -> Nanos:
    """Return ``moment``, or raise ``ControlError`` if the test clock cannot show that time."""
    if not EARLIEST <= moment <= LATEST:
        raise ControlError(f"the clock must stay between {format_time(EARLIEST)} and {format_time(LATEST)}")
    return moment


@final
class TestClock:
    """The time of one test server, in nanoseconds since the Unix epoch."""

    __test__ = False  # Despite its name, pytest must not collect this class.

    def __init__(self, start: Nanos, *, frozen: bool) -> None:
        self._frozen = frozen
        self._is_held = False
        self._base = start
        self._since = time.monotonic_ns()

    @property
    def frozen(self) -> bool:
        """Whether the user has stopped the clock."""
        return self._frozen

    @property
    def is_running(self) -> bool:
        """Whether the clock follows real time at the moment."""
        return not self._frozen and not self._is_held

    def now(self) -> Nanos:
        """Return the current time."""
        return self.read()[0]

    def read(self) -> tuple[Nanos, Nanos]:
        """Return the current time, and its offset from real time. The offset is constant while the clock runs."""
        real = time.monotonic_ns()
        now = self._base + real - self._since if self.is_running else self._base
        return now, now - real

    def freeze(self, *, frozen: bool) -> None:
        """Stop the clock, or let it run again."""
        self._reset_base_to_now()
        self._frozen = frozen

    @contextmanager
    def pause_temporarily(self) -> Iterator[None]:
        """Stop the clock temporarily, so that the time spent waiting for clients does not count."""
        self._reset_base_to_now()
        self._is_held = True
        try:
            yield
        finally:
            self._reset_base_to_now()
            self._is_held = False

    def move_to(self, moment: Nanos) -> None:
        """Move the clock forward to ``moment``. Do nothing if ``moment`` is in the past."""
        self._reset_base_to_now()
        self._base = max(self._base, moment)

    def _reset_base_to_now(self) -> None:
        now, offset = self.read()
        self._base, self._since = now, now - offset


def new_clock(start: Moment | None = None, *, frozen: bool = False) -> TestClock:
    """Return a clock that starts at ``start``, or at the present time."""
    now = time.time_ns()
    return TestClock(now if start is None else check_time_in_range(start.to_absolute_time(now)), frozen=frozen)
