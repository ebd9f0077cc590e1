"""Gives a stream to one long job, which takes several turns while the server serves everything else.

The job applies one log entry, answers one request, or writes a checkpoint. Nothing else reads or changes the stream
meanwhile, so the job has the same result as if it had run in one turn. A server that stops in the middle of an entry
applies the whole entry again from its log (docs/decisions/0030).

===================  =================================================================
while a job runs     what waits
===================  =================================================================
readers, publishes   in the stream's ``WaitingRequests``
other proposals      in ``StreamPause.defer``
committed entries    in ``StreamPause.unapplied``, or in the Raft log
checkpoints          in the log, which does no maintenance while it is paused
===================  =================================================================

Requests and proposals also wait while an entry that they must not miss is being replicated (``await_entry``), and while
a publish needs the room that another stream's entry may make (``await_room``).
"""

from abc import abstractmethod
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Final, final

from refjs.core.engine.engine import Engine
from refjs.core.engine.timers import Timer
from refjs.core.jetstream.account_quota import AccountQuota
from refjs.core.jetstream.consumers.consumer_host import StreamGroup
from refjs.core.jetstream.waiting_requests import REQUEST_OVERHEAD
from refjs.core.replica.entries import GroupEntry
from refjs.core.storage.body_store import LostBodyError, UnreadableMessage
from refjs.core.storage.log import Log, LogPause
from refjs.core.stream import paging
from refjs.core.stream.store import stored_size
from refjs.core.types.message import Message
from refjs.core.types.rule_set import RULES_12
from refjs.core.types.steps import Steps, finish
from refjs.core.types.units import Nanos

_COMMIT: Final = b"Nats-Batch-Commit"


class PausedStream(StreamGroup):
    """What a pause needs from the host of its stream."""

    engine: Engine
    leading: bool
    log: Log[GroupEntry]
    pause: StreamPause
    quota: AccountQuota

    def may_read(self) -> bool:
        """Return whether a get may be answered now. Otherwise, the caller passes it to ``defer_read``."""
        engine = self.engine
        return not self.leading or engine.cluster_view.rules < RULES_12 or self.log.may_read(engine.now)

    def defer_read(self, retry: Callable[[], None], size: int) -> bool:
        """Call ``retry`` once a get of ``size`` bytes may be answered. Return False if the get must be refused.

        The waiting gets are answered together, so they are a backlog. It pauses a client, but it cannot pause a route.
        """
        if self.log.count_deferred_reads() * (size + REQUEST_OVERHEAD) > self.engine.options.flow.held_bytes:
            return False
        self.log.defer_read(retry, self.engine.now)
        if self._awaits_many_replies():
            self.engine.flow.hold_input(self._awaits_many_replies)
        return True

    def _awaits_many_replies(self) -> bool:
        store, options = self.replica.stream.store, self.engine.options
        size = store.bytes // max(len(store), 1) + REQUEST_OVERHEAD
        return self.log.count_deferred_reads() * size > min(options.sizes.backlog_bytes, options.flow.held_bytes // 4)

    @abstractmethod
    def propose_and_pause(self, entry: GroupEntry) -> None:
        """Propose an entry, and make all requests and proposals wait until it has been applied."""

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
        """Whether a job is running."""
        self.defers = False
        """Whether proposals must wait, which they do for a job, for an awaited entry and for room."""
        self.awaited = 0
        """The index of the entry for which the stream waits, or 0."""
        self._awaits_room = False
        self._resumption = Timer(self._resume_unless_waiting)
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
        self.awaited, self._awaits_room = 0, False
        self._set_defers(defers=self.is_on)

    def await_entry(self, index: int) -> None:
        """Pause until the entry at ``index`` has been applied. A standalone server applies it before anything else."""
        if index and not self._host.engine.cluster_view.is_standalone:
            self.awaited = index
            self._set_defers(defers=True)

    def note_applied(self, index: int) -> None:
        """End the wait for an entry if ``index`` has reached it."""
        if index >= self.awaited:
            self.awaited = 0
            self._host.engine.timers.set(self._resumption, self._host.engine.now)

    def await_room(self, message: Message) -> None:
        """Pause if ``message`` may not fit while another stream of the account is in the middle of an entry."""
        host, config = self._host, self._host.replica.stream.config
        if not host.quota.bounds_bytes or not self._is_account_changing():
            return
        size = stored_size(config.storage, message.subject, message.header_size, message.body)
        is_full = host.quota.would_exceed_limit(config, size) or host.quota.is_server_exhausted(config.storage, 0)
        if is_full or _COMMIT in message.headers():  # A commit also counts the earlier messages of its batch.
            self._awaits_room = True
            self._set_defers(defers=True)
            host.engine.timers.set_for_next_turn(self._resumption)

    def _is_account_changing(self) -> bool:
        pauses = [each for each in self._host.engine.paused if isinstance(each, StreamPause)]
        return any(each.is_on and each.applies and each._host.quota is self._host.quota for each in pauses)  # noqa: SLF001

    def _resume_unless_waiting(self, _now: Nanos) -> None:
        self._awaits_room = self._awaits_room and self._is_account_changing()
        if self._awaits_room:
            self._host.engine.timers.set_for_next_turn(self._resumption)
        self.run_deferred()

    def _set_defers(self, *, defers: bool) -> None:
        if defers != self.defers:
            self.defers = defers
            if defers:
                self._host.engine.paused.append(self)
            else:
                self._host.engine.paused.remove(self)
            self._host.waiting.set_paused(is_paused=defers)

    def _begin(self, steps: Steps[None], *, applies: bool) -> None:
        host = self._host
        if self.is_on:
            self.defer(partial(self.read, steps))
        elif not host.replica.revision:  # A restore expects each part to be applied at once.
            finish(steps)
        else:
            self.is_on, self._steps, self.applies = True, steps, applies
            host.log.set_paused(is_paused=True)
            self._set_defers(defers=True)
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
        if steps is not None and self._host.waiting.is_overfull():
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
        self._set_defers(defers=self.is_on or self.awaited > 0 or self._awaits_room)
        while self._deferred and not self.defers:
            self._deferred.popleft()()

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
