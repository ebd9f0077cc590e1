"""Demands that a leader's results have a serial order (STR-LIM-015).

The reference applies the log in order, so each request must be one entry, and no client may see a half-applied entry.
This module knows nothing of how the server makes requests wait.
"""

from collections.abc import Iterator
from typing import final

from refjs.core.engine.observer import Change
from refjs.core.jetstream.streams.stream_host import StreamHost
from refjs.core.replica.entries import Adopt, ReleaseForConsumer
from refjs.core.replica.outcomes import BatchStored, GroupOutcome, PublishOutcomes, list_rollup_purges
from refjs.core.stream.entries import PurgeRange, Removed, Skipped, Stored, TrimPerSubject, TrimRange
from refjs.core.types.message import StoredMessage
from sim.checkers.reference.model import Compared, ModelStream


@final
class SerialOrder:
    """What the clients of one stream may see since a server became its leader."""

    def __init__(self, host: StreamHost, *, has_missed_entries: bool = False) -> None:
        """Begin a term. With ``has_missed_entries``, the messages that expired before it are not judged."""
        self._began, self._last_seq = host.engine.now, 0 if has_missed_entries else host.replica.stream.store.last_seq
        self._last_ts = host.replica.stream.store.last_ts or 0
        self._rolled_up: set[int] = set()
        """The messages that a rollup without interest has replaced, and that a second entry is about to remove."""

    def judge_entry(self, stream: ModelStream, change: Change) -> Iterator[Compared]:
        """Yield a difference for a part of a removal, or for a message that is not later than the last one."""
        entry, outcome = change.entry, change.outcome
        is_step = isinstance(entry, PurgeRange | TrimRange | TrimPerSubject) or (
            isinstance(entry, ReleaseForConsumer) and entry.name
        )
        if is_step and change.replica.revision:  # A restore removes ranges before the stream exists.
            yield "entry", f"the step {type(entry).__name__}", "the whole removal"
        for message in _list_stored_messages(outcome):
            if message.ts <= self._last_ts and change.replica.stream.config.mirror is None:
                yield f"timestamp of message {message.seq}", str(message.ts), f"a time after {self._last_ts}"
            self._last_ts = message.ts
        if isinstance(entry, Adopt):  # ``max_age`` may have changed.
            self._last_seq = 0
        if isinstance(outcome, Skipped | BatchStored):
            for purge in list_rollup_purges(outcome):
                self._rolled_up |= {
                    each.seq for each in stream.matching(purge.subject.decode()) if each.seq < purge.seq
                }

    def judge_read(self, host: StreamHost, stream: ModelStream, seq: int = 0) -> Iterator[Compared]:
        """Yield a difference if a client gets the message at ``seq``, or a count of all messages, too early."""
        if host.pause.is_on and host.pause.applies and host.replica.removals is not None:
            yield "read during a removal", "a half-applied entry", "all or nothing"
        if host.replica.begun and host.log.leads():
            yield "read during a removal", "an unfinished one", "all or nothing"
        message = stream.find(seq) if seq else next(iter(stream.messages), None)
        if message is not None and message.seq in self._rolled_up:
            yield "read after a rollup", f"sent or counted message {message.seq}", "no such message"
        if (
            message is not None
            and message.seq <= self._last_seq
            and 0 < (stream.expires_at(message) or 0) <= self._began
        ):
            yield "read after an expiry", f"sent or counted message {message.seq}", "no such message"


def _list_stored_messages(outcome: GroupOutcome) -> list[StoredMessage]:
    if isinstance(outcome, BatchStored | Removed):
        return [each.message for each in (outcome.markers if isinstance(outcome, Removed) else outcome.messages)]
    outcomes = outcome.outcomes if isinstance(outcome, PublishOutcomes) else [outcome]
    return [each.message for each in outcomes if isinstance(each, Stored)]
