"""Ends a run that uses CPU time without advancing simulated time, such as one with an endless loop in a server."""

import signal
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from refjs.core.types.units import MILLISECOND, Nanos
from sim.world.world import StuckError, World

STALL_SECONDS: Final = 30.0
"""The CPU time in which a run must advance. Generating all traces, the longest honest step, needs a quarter of it."""
_PROGRESS_NS: Final[Nanos] = 10 * MILLISECOND
"""Timers that follow each other by a nanosecond would also keep a run from ending."""
_SERVERS: Final = 10
"""A larger cluster gets more time, because the work grows with the number of routes."""


@contextmanager
def raise_if_stalled(world: World, servers: int) -> Iterator[None]:
    """Raise ``StuckError`` within twice ``STALL_SECONDS`` of a stall. This needs the main thread of a Unix process."""
    if not hasattr(signal, "setitimer") or threading.current_thread() is not threading.main_thread():
        yield
        return
    seconds, checked_at = STALL_SECONDS * max(1, servers // _SERVERS) ** 2, world.now

    def check_progress(*_signal: object) -> None:
        nonlocal checked_at
        if world.now < checked_at + _PROGRESS_NS:
            raise StuckError(f"the run did not end, and used {seconds:g} s of CPU time without progress")
        checked_at = world.now

    handler = signal.signal(signal.SIGVTALRM, check_progress)
    timer = signal.setitimer(signal.ITIMER_VIRTUAL, seconds, seconds)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_VIRTUAL, *timer)
        signal.signal(signal.SIGVTALRM, handler)
