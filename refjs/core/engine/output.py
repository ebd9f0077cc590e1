"""What the server has sent on one connection, and the other side has not taken yet."""

from collections import deque
from collections.abc import Callable
from typing import Final, final

from refjs.core.engine.options import FlowLimits
from refjs.core.types.time_text import format_duration
from refjs.core.types.units import MILLISECOND, SECOND, Nanos

_ELAPSED_MAX: Final[Nanos] = 100 * MILLISECOND
"""One report counts for no more time than this. A longer gap means that this server stood still, and not its peer."""
_CLIENT_GRACE: Final[Nanos] = 100 * MILLISECOND
"""How long a client's buffer above ``max_pending`` has to start shrinking. A single turn can fill it that far."""
_LINK_GRACE: Final[Nanos] = 2 * SECOND
"""How long a link that holds up publishers may stand still. TCP needs that long to repeat a segment three times."""
_CHUNK: Final = 1 << 16

type Written = Callable[[Nanos | None], None]
"""A callback that receives the time at which the bytes had been written, or None if the connection closed first."""


@final
class Output:
    """The write buffer of one connection. ``is_link`` says whether a server is on the other side."""

    def __init__(self, *, is_link: bool) -> None:
        self.is_link = is_link
        self.unwritten = 0
        """The bytes in the write buffer, as of the latest report, plus those that were sent since."""
        self.unread = 0
        """The bytes of routed messages that the peer has not confirmed. The kernels can hide tens of megabytes."""
        self.limit = 0
        """The unwritten bytes above which a client is closed, or a link pauses the clients that add to it."""
        self.is_full = False
        """Whether whatever can wait for this connection must do so."""
        self.waiting: deque[tuple[int, Written]] = deque()
        """The callbacks of receipts, each after the number of bytes that must have been written."""
        self._written = 0
        self._goal = 0
        """The value that ``_written`` must reach to count as progress."""
        self._still: Nanos = 0
        self._excess = 0
        self._excess_for: Nanos = 0
        """The size of the buffer when it was last seen to exceed the limit, and the time since then."""

    def record_report(self, unwritten: int, written: int, elapsed: Nanos, limits: FlowLimits) -> bool:
        """Record the embedder's report, and return whether the other side has made progress."""
        elapsed = min(elapsed, _ELAPSED_MAX)
        has_moved = written >= self._goal
        self.unwritten, self._written = unwritten, written
        if has_moved:
            needs_all = limits.imitates_release and not self.is_link
            self._still, self._goal = 0, written + (unwritten if needs_all else 1)
        else:
            self._still += elapsed
        if unwritten <= self.limit:
            self._excess = self._excess_for = 0
        elif not self._excess or (self._excess_for + elapsed >= _CLIENT_GRACE and unwritten < self._excess):
            self._excess, self._excess_for = unwritten, 0
        else:
            self._excess_for += elapsed
        return has_moved

    def is_over_limit(self) -> bool:
        """Return whether the buffer exceeds ``limit``."""
        return self.unwritten > self.limit

    def is_overflowing(self) -> bool:
        """Return whether senders that cannot be paused have filled a link so far that it takes no more messages."""
        return self.unwritten > 2 * self.limit

    def find_reason_to_close(self, deadline: Nanos) -> tuple[str, str] | None:
        """Return the close reason and the log text if the other side is a slow consumer (PRO-LIV-002)."""
        if not self.is_link and self._excess_for >= _CLIENT_GRACE:
            return describe_excess(self.limit)
        if self.is_link and self.is_over_limit():
            deadline = min(deadline, _LINK_GRACE)
        if self._still < deadline:
            return None
        chunks = -(-self.unwritten // _CHUNK)
        size = f"{chunks} chunks of {self.unwritten} total bytes"
        return "Slow Consumer (Write Deadline)", f"WriteDeadline of {format_duration(deadline)} exceeded with {size}."


def describe_excess(max_pending: int) -> tuple[str, str]:
    """Return the close reason and the log text for a client with too many pending bytes."""
    return "Slow Consumer (Pending Bytes)", f"MaxPending of {max_pending} Exceeded"
