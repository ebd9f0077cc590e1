"""Gives a stream to one long job, which takes several turns while the server serves everything else.

The job applies one log entry, answers one request, or writes a checkpoint. Nothing else reads or changes the stream
meanwhile, so the job has the same result as if it had run in one turn. A server that stops in the middle of an entry
applies the whole entry again from its log (docs/decisions/0030).

===================  =================================================================
while a job runs     what waits
===================  =================================================================
readers, publishes   at the stream's ``ReadGate``
other proposals      in ``StreamPause.defer``
committed entries    in ``StreamPause.unapplied``, or in the Raft log
checkpoints          in the log, which does no maintenance while it is paused
===================  =================================================================
"""

from __future__ import annotations

from abc import abstractmethod
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import final

from refjs.core.engine.engine import Engine
from refjs.core.engine.read_gate import PAUSE
from refjs.core.engine.timers import FAR, Timer
from refjs.core.jetstream.consumers.consumer_host import StreamGroup
from refjs.core.replica.entries import GroupEntry
from refjs.core.storage.body_store import LostBodyError, UnreadableMessage
from refjs.core.storage.log import Log, LogPause
from refjs.core.stream import paging
from refjs.core.types.steps import Steps, finish
from refjs.core.types.units import Nanos


class PausedStream(StreamGroup):
    """What a pause needs from the host of its stream."""

    engine: Engine
    leading: bool
    log: Log[GroupEntry]
    pause: StreamPause

    @abstractmethod
    def process_log_changes(self) -> None:
        """Call ``StreamPause.continue_job``, apply the committed entries, and call ``StreamPause.run_deferred``."""


@final
class StreamPause(LogPause):
    """The job that has one replica to itself, and what waits for it."""

    def __init__(self, host: PausedStream) -> None:
        self._host = host
        self.part_size = max(host.engine.turn.limits.size // 2, 1)
        self.is_on = False
        self.unapplied: list[tuple[int, GroupEntry]] = []
        """The entries that were taken from the log together with the one that has paused the stream."""
        self._steps: Steps[None] | None = None
        self.applies = False
        """Whether the job applies a log entry, so that the replica is half changed."""
        self._is_due = False
        self._deferred: deque[Callable[[], None]] = deque()
        self._timer = Timer(self._on_next_turn)
        self._expiry = Timer(self._drop_encoded_parts)

    def read(self, steps: Steps[None]) -> None:
        """Run a job that does not change the replica. The stream is paused only if the job does not fit in a turn."""
        if self.is_on or not self._host.engine.turn.advance(steps):
            self._begin(steps, applies=False)

    def apply(self, steps: Steps[None]) -> None:
        """Run the steps of a committed entry like ``read``."""
        if not self._host.engine.turn.advance(steps):
            self._begin(steps, applies=True)

    def encode_checkpoint(self) -> bool:
        """Prepare a checkpoint, and return whether it can be written now. Otherwise, the log is processed again."""
        self.read(self.encode_ahead())
        return not self.is_on

    def encode_ahead(self) -> Steps[None]:
        """Encode the large parts of a checkpoint, which must be written before the next turn."""
        yield from self._host.replica.encode_ahead()
        self._host.engine.timers.set_for_next_turn(self._expiry)

    def _drop_encoded_parts(self, _now: Nanos) -> None:
        if self.is_on:
            self._host.engine.timers.set_for_next_turn(self._expiry)
        else:
            self._host.replica.encoded = None

    def defer(self, propose: Callable[[], None]) -> None:
        """Call ``propose`` after the pause, unless this server stops leading the stream."""
        self._deferred.append(propose)

    def forget_deferred(self) -> None:
        """Drop the waiting proposals, because this server no longer leads the stream."""
        self._deferred.clear()

    def _begin(self, steps: Steps[None], *, applies: bool) -> None:
        host = self._host
        if self.is_on:
            self.defer(partial(self.read, steps))
        elif not host.replica.revision:  # A restore expects each part to be applied at once.
            finish(steps)
        else:
            self.is_on, self._steps, self.applies = True, steps, applies
            host.log.set_paused(is_paused=True)
            host.gate.close(PAUSE, FAR)
            host.engine.timers.set_for_next_turn(self._timer)

    def _on_next_turn(self, _now: Nanos) -> None:
        # An entry continues where the log applies entries, because a Raft group handles disk damage there.
        if self.applies or self._advance():
            self._is_due = True
            if not self._host.log.request_processing():
                self._host.process_log_changes()

    def _advance(self) -> bool:
        """Do the next part of the job, and return whether it has ended. If it raises, it ends in the next turn."""
        engine, steps = self._host.engine, self._steps
        engine.timers.set_for_next_turn(self._timer)
        if self.applies:
            paging.make_room(self._host.replica.stream.store)  # An expiry can store a marker for every subject.
        if steps is not None and self._host.gate.is_overfull:
            finish(steps)
        elif steps is not None and not engine.turn.advance(steps):
            return False
        self._steps = None
        engine.timers.set(self._timer, None)
        return True

    def continue_job(self) -> None:
        """Do the job's work of this turn, and end the pause if the job is done."""
        if self._is_due:
            self._is_due = False
            try:
                is_done = self._advance()
            except LostBodyError, UnreadableMessage:  # The replica is half changed, and is about to be replaced.
                self.cancel()
                raise
            if is_done:
                self.is_on = False
                self._host.log.set_paused(is_paused=False)

    def run_deferred(self) -> None:
        """Make the proposals that have waited, and then let the readers continue."""
        host = self._host
        while self._deferred and not self.is_on:
            self._deferred.popleft()()
        if not self.is_on:
            host.gate.open(PAUSE)

    def cancel(self) -> None:
        """End the pause, because the replica is being discarded. A request that is being answered still is."""
        steps, self._steps = self._steps, None
        if steps is not None and not self.applies:
            with suppress(LostBodyError, UnreadableMessage):
                finish(steps)
        self.is_on = self._is_due = False
        self.unapplied = []
        self.forget_deferred()
        self._host.log.set_paused(is_paused=False)
        self._host.engine.timers.set(self._timer, None)
        self._host.gate.open(PAUSE)
