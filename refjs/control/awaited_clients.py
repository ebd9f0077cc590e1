"""What the test clock waits for apart from acks: handlers that send none, holds, and disconnected clients."""

import time
from itertools import count
from typing import Final, final

from refjs.control.fields import ControlError, unknown_name_error

SLICES: Final = 10
"""A wait consists of this many slices, with a round trip after each, so that it stretches on a busy machine."""
RECONNECT_SECONDS: Final = 5.0
"""The official clients pause for about two seconds between their attempts to reconnect."""
_SLICES_PER_ADVANCE: Final = 30 * SLICES
"""After this many slices, only the last step waits for handlers, so that thousands of steps still end in time."""
_FORGOTTEN_AFTER: Final = 10
"""A handler counts as finished if its message was sent this many waits before ``advance``."""
_ENTRIES_MAX: Final = 10_000


@final
class AwaitedClients:
    """The clients of one test server that may still be at work."""

    def __init__(self) -> None:
        self.holds: dict[int, str] = {}
        """The name of each hold, by ID."""
        self._hold_ids = count(1)
        self._absent: list[tuple[str, str]] = []
        """The identity and the name of each consuming client that a fault has disconnected."""
        self._reconnect_by = 0.0
        self._notified_at = 0.0
        self._slices_left = self._budget = self._extensions = 0

    def clear(self) -> None:
        """Stop waiting for everything."""
        self.holds.clear()
        self._absent.clear()
        self._slices_left = 0

    # -- handlers ---------------------------------------------------------------------------------------------------

    def begin_advance(self, wait_seconds: float) -> None:
        """Prepare for a movement of the clock."""
        self._budget = _SLICES_PER_ADVANCE
        if time.monotonic() - self._notified_at > _FORGOTTEN_AFTER * wait_seconds:
            self._slices_left = 0

    def begin_handler_wait(self) -> None:
        """Record that a client has started work whose end the server cannot see."""
        self._slices_left, self._extensions, self._notified_at = SLICES, SLICES, time.monotonic()

    def extend_handler_wait(self) -> None:
        """Restart the wait a limited number of times, because a handler may make several requests."""
        if 0 < self._slices_left < SLICES and self._extensions:
            self._slices_left, self._extensions = SLICES, self._extensions - 1

    def should_wait_for_handler(self, *, is_last_step: bool) -> bool:
        """Return whether to wait another slice for a handler."""
        overdraft = SLICES if is_last_step else 0
        return self._slices_left > 0 and self._budget + overdraft > 0

    def count_elapsed_wait_slice(self) -> None:
        """Record that a slice has passed."""
        self._slices_left, self._budget = max(0, self._slices_left - 1), self._budget - 1

    # -- holds ------------------------------------------------------------------------------------------------------

    def add_clock_hold(self, name: str) -> int:
        """Keep the clock from skipping, and return the ID of the hold."""
        if len(self.holds) >= _ENTRIES_MAX:
            raise ControlError(f"there are already {_ENTRIES_MAX} holds; release each one after its work", 429)
        identity = next(self._hold_ids)
        self.holds[identity] = name
        return identity

    def release_clock_hold(self, identity: int) -> None:
        """End a hold."""
        if self.holds.pop(identity, None) is None:
            raise unknown_name_error("hold", str(identity), map(str, self.holds))

    # -- reconnects -------------------------------------------------------------------------------------------------

    def expect_reconnect(self, identity: str, name: str) -> None:
        """Record that a fault has closed a connection."""
        self._absent = [*self._absent[-_ENTRIES_MAX:], (identity, name)]
        self.restart_reconnect_wait()

    def restart_reconnect_wait(self) -> None:
        """Give the disconnected clients their full time, for example because a server has started."""
        self._reconnect_by = time.monotonic() + RECONNECT_SECONDS

    def record_connect(self, identity: str) -> bool:
        """Record a new connection, and return whether it was awaited."""
        found = next((each for each in self._absent if each[0] == identity), None)
        if found is not None:
            self._absent.remove(found)
        return found is not None

    def has_pending_reconnects(self) -> bool:
        """Return whether a client has not reconnected yet."""
        return bool(self._absent)

    def pop_overdue_clients(self) -> list[str]:
        """Return the names of the absent clients if their time is over, and stop waiting for them."""
        if time.monotonic() < self._reconnect_by:
            return []
        absent, self._absent = self._absent, []
        return [name for _, name in absent]
