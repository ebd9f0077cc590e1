"""The budget of one turn, which bounds how long the server keeps its other clients waiting (docs/decisions/0030)."""

from collections.abc import Iterator
from typing import Final, final

from refjs.core.lazy_dataclass import dataclass


@final
@dataclass(frozen=True, slots=True)
class TurnLimits:
    """How much a turn may do. Smaller limits make a few messages take the path of a large stream."""

    work: int = 1024
    """The units of work. One unit is about the cost of removing or delivering one message."""
    size: int = 4 << 20
    """The bytes of the stored messages that are read for clients. The message that reaches the limit is still sent."""

    def __post_init__(self) -> None:
        if self.work < 1 or self.size < 1:
            raise ValueError("the limits of a turn must be at least 1")

    def share(self, parts: int) -> int:
        """Return the work that fits ``parts`` times into a turn."""
        return max(self.work // parts, 1)


DEFAULT_LIMITS: Final = TurnLimits()


@final
class Turn:
    """What is left of the limits. The workers and the timers each get the whole budget, so that neither can starve."""

    __slots__ = ("_has_timer_budget", "_size", "_work", "is_spent", "is_used", "limits")

    def __init__(self, limits: TurnLimits) -> None:
        self.limits = limits
        self._work = limits.work
        self._size = limits.size
        self._has_timer_budget = True
        self.is_used = self.is_spent = False

    def renew(self) -> None:
        """Restore the budget for a new turn."""
        self._work, self._size, self._has_timer_budget = self.limits.work, self.limits.size, True
        self.is_used = self.is_spent = False

    def renew_for_timers(self) -> None:
        """Restore the budget, unless the timers have already had theirs in this turn."""
        if self._has_timer_budget:
            self.renew()
            self._has_timer_budget, self.is_used = False, True

    def spend(self, work: int, size: int = 0) -> None:
        """Count ``work`` units and ``size`` bytes."""
        self._work -= work
        self._size -= size
        self.is_used = True
        self.is_spent = self._work <= 0 or self._size <= 0

    def advance(self, steps: Iterator[int]) -> bool:
        """Run one turn's worth of ``steps``, and return whether they have ended."""
        done = 0
        while done < self.limits.work:
            work = next(steps, -1)
            if work < 0:
                self.spend(done)
                return True
            done += work
        self.spend(done)
        return False
