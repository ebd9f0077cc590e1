"""Simulated server clocks, each with its own offset and drift, computed in exact integer arithmetic.

During a simulation, a fault can set a server's clock or change its drift. The time that a simulated server reads never
decreases, just as in ``refjs serve``. After a clock is set back, the reported time advances 10 % slower until the
underlying clock catches up.
"""

from typing import Final, final

from refjs.core.types.units import Nanos
from sim.world.world import EPOCH_NS

_MILLION: Final = 1_000_000


@final
class Clock:
    """One server's clock. ``simulated_time_of_reading`` is the exact inverse of ``reading_at``."""

    __slots__ = ("_changed", "_floor", "_pace", "_start")

    def __init__(self, offset_ns: Nanos = 0, drift_ppm: int = 0) -> None:
        assert abs(drift_ppm) < _MILLION, "the drift must be less than 100 %, so that the clock advances"
        self._start = EPOCH_NS + offset_ns
        self._pace = _MILLION + drift_ppm
        self._floor: Nanos = 0  # the clock's reading when it was last adjusted
        self._changed: Nanos = 0  # the simulated time of the last adjustment

    @property
    def drift_ppm(self) -> int:
        """How much faster than true time the clock runs, in parts per million."""
        return self._pace - _MILLION

    def reading_at(self, simulated: Nanos) -> Nanos:
        """Return the clock's reading, in nanoseconds since the Unix epoch, at the given simulated time."""
        shown = self._start + _multiply_and_divide(simulated, self._pace, _MILLION)
        if self._floor:
            return max(
                shown,
                self._floor + _multiply_and_divide(simulated - self._changed, self._rate_after_backward_jump, _MILLION),
            )
        return shown

    def simulated_time_of_reading(self, shown: Nanos) -> Nanos:
        """Return the first simulated time at which the clock reads at least ``shown``.

        If the clock has already passed ``shown``, the result is some time in the past.
        """
        first = _multiply_and_divide(shown - self._start, _MILLION, self._pace, self._pace - 1)
        if self._floor:
            return min(first, self._changed - (self._floor - shown) * _MILLION // self._rate_after_backward_jump)
        return first

    @property
    def _rate_after_backward_jump(self) -> int:
        """The rate at which the clock runs after being set back, which is 10 % slower than its normal rate."""
        return self._pace * 9 // 10

    def jump(self, by_ns: Nanos, simulated: Nanos) -> None:
        """Set the clock forward by ``by_ns`` at the given simulated time. A negative value sets the clock back."""
        self._floor, self._changed = self.reading_at(simulated), simulated
        self._start += by_ns

    def set_drift(self, drift_ppm: int, simulated: Nanos) -> None:
        """Change the clock's drift, starting at the given simulated time."""
        assert abs(drift_ppm) < _MILLION, "the drift must be less than 100 %, so that the clock advances"
        self._floor, self._changed = self.reading_at(simulated), simulated
        raw = self._start + simulated * self._pace // _MILLION
        self._pace = _MILLION + drift_ppm
        self._start = raw - simulated * self._pace // _MILLION


def _multiply_and_divide(number: int, by: int, of: int, rounding: int = 0) -> int:
    """Return ``(number * by + rounding) // of``.

    The intermediate products are kept small so that compiled code does not need to allocate big integers.
    """
    whole = number // of
    return whole * by + ((number - whole * of) * by + rounding) // of
