"""The server's clock when the system clock changes."""

from refjs.core.types.units import HOUR, SECOND, Nanos
from refjs.server.machine.clock import Clock


class System:
    """A machine whose clock can be set."""

    def __init__(self) -> None:
        self.passed: Nanos = 1_000 * SECOND
        self.set_by: Nanos = 0
        self.clock = Clock(lambda: self.passed + self.set_by, lambda: self.passed)

    def let_pass(self, duration: Nanos) -> Nanos:
        """Advance the time, and return the reading of the server's clock."""
        self.passed += duration
        return self.clock.now()


def test_clock_keeps_advancing_when_the_system_clock_is_set_back() -> None:
    """After the system clock is set back by an hour, the server's clock advances at 90% speed.

    Otherwise timers would stop for that hour, and a cluster would have no leader in the meantime.
    """
    system = System()
    before = system.clock.now()
    system.set_by = -HOUR

    assert system.clock.now() == before
    assert [system.let_pass(10 * SECOND) - before for _ in range(3)] == [9 * SECOND, 18 * SECOND, 27 * SECOND]


def test_clock_converges_with_the_system_clock_after_a_step_back() -> None:
    """The server's clock equals the system clock again after ten times the size of the step."""
    system = System()
    system.clock.now()
    system.set_by = -6 * SECOND
    system.clock.now()
    shown = [system.let_pass(SECOND) for _ in range(70)]

    assert shown == sorted(set(shown))
    assert shown[-1] == system.passed - 6 * SECOND
    assert shown[50] > system.passed - 70 * SECOND + 51 * SECOND - 6 * SECOND
