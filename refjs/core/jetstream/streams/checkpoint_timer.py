"""Decides when a stream writes a checkpoint that the size of its log does not yet call for.

A restart decides the entries after the last checkpoint again, from the bytes that have survived. A stream therefore
writes a checkpoint soon after its configuration or a consumer has changed, and when it has become idle.
"""

from collections.abc import Callable
from typing import Final, final

from refjs.core.consumer.entries import Reconfigure, Reset
from refjs.core.engine.engine import Engine
from refjs.core.engine.timers import Timer
from refjs.core.replica.entries import Adopt, CreateConsumer, DeleteConsumer, ForConsumer, GroupEntry
from refjs.core.storage.log import Log
from refjs.core.stream.entries import Purge
from refjs.core.types.units import MILLISECOND, SECOND, Nanos

AFTER_CHANGE: Final = SECOND
IDLE: Final = 3 * SECOND
"""A stream is idle if it has had no new entry for a whole period of this length."""
_DELAY_MAX: Final = 600 * SECOND
"""The longest time for which a stream that is never idle goes without a checkpoint."""
_REST_MIN: Final = 2 * SECOND
_REST_MAX: Final = 300 * SECOND
"""The time between two checkpoints doubles within these bounds for as long as a stream keeps needing them."""
_SPACING: Final = 20 * MILLISECOND
"""The time between the checkpoints of different streams, which leaves most of the server's time to its clients."""


@final
class CheckpointTimer:
    """The timer of one stream. ``get_log`` returns the stream's log, which a read error can replace."""

    def __init__(self, engine: Engine, get_log: Callable[[], Log[GroupEntry]]) -> None:
        self._engine = engine
        self._get_log = get_log
        self.timer = Timer(self._on_deadline)
        self.timer.dropped = not engine.options.timed_checkpoints
        self.has_new_entries = False
        """Whether the stream has applied an entry since the timer was last set. The stream's host sets this flag."""
        self._is_due = False
        self._has_turn = False
        """Whether the deadline is this stream's turn among all streams whose checkpoints are due."""
        self._latest: Nanos = 0
        self._rest = _REST_MIN
        self._rested_at: Nanos = 0

    def wait_until_idle(self) -> None:
        """Start the timer, because the stream has entries after its last checkpoint."""
        now = self._engine.now
        self.has_new_entries, self._latest = False, now + _DELAY_MAX
        self._engine.timers.set(self.timer, max(now + IDLE, self._rested_at))

    def expedite_if_change(self, entry: GroupEntry) -> None:
        """Make a checkpoint due soon if ``entry`` has purged the stream, or changed its configuration or a consumer."""
        if isinstance(entry, ForConsumer):
            is_change = isinstance(entry.entry, (Reconfigure, Reset))
        else:
            is_change = isinstance(entry, (Adopt, CreateConsumer, DeleteConsumer, Purge))
        if is_change and not self._is_due and self._get_log().needs_checkpoint():
            self._is_due = True
            self._engine.timers.set(self.timer, max(self._engine.now + AFTER_CHANGE, self._rested_at))

    def _on_deadline(self, now: Nanos) -> None:
        if self._has_turn:
            self._is_due = self._has_turn = False
            if self._get_log().needs_checkpoint():
                self._get_log().begin_checkpoint()
                is_frequent = now < self._rested_at + self._rest + 2 * IDLE
                self._rest = min(2 * self._rest, _REST_MAX) if is_frequent else _REST_MIN
                self._rested_at = now + self._rest
        elif self._is_due or not self.has_new_entries or now >= self._latest:
            logs = self._engine.logs
            self._is_due = self._has_turn = True
            logs.last_checkpoint_turn = max(now, logs.last_checkpoint_turn + _SPACING)
            self._engine.timers.set(self.timer, logs.last_checkpoint_turn)
        else:
            self.has_new_entries = False
            self._engine.timers.set(self.timer, now + IDLE)
