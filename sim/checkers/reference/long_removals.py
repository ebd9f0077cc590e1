"""Finds the reads of messages that an unfinished purge, expiry or limit is about to remove (STR-LIM-015).

The reference removes messages in one step. A leader may take many entries, but no client may notice that. This module
knows nothing of how the server makes readers wait. A report of a stream's size reads all of its messages, and so does a
publish whose outcome depends on them.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, final

from refjs.core.engine.observer import Change
from refjs.core.errors import table
from refjs.core.jetstream.streams.stream_host import StreamHost
from refjs.core.replica.entries import (
    Adopt,
    BeginRemoval,
    DeleteConsumer,
    GroupEntry,
    PublishBatch,
    ReleaseForConsumer,
    RemoveUnneeded,
)
from refjs.core.replica.outcomes import BatchStored, PublishOutcomes, list_rollup_purges
from refjs.core.stream.entries import (
    Expire,
    Fire,
    Publish,
    Purge,
    PurgeRange,
    Refused,
    Skipped,
    TrimPerSubject,
    TrimRange,
)
from refjs.core.types.rule_set import RULES_11
from refjs.core.types.units import Nanos, Seq
from refjs.reference.message import Message
from sim.checkers.reference.model import Compared, ModelStream

_LAST_ENTRY: Final[dict[type, type]] = {
    PurgeRange: Purge,
    TrimRange: Adopt,
    TrimPerSubject: Adopt,
    RemoveUnneeded: Adopt,
    ReleaseForConsumer: DeleteConsumer,
}
"""For each kind of step, the entry that ends its removal."""
_ON_SUBJECT: Final = b"Nats-Expected-Last-Subject-Sequence"


@final
class LongRemovals:
    """The removals of one stream since a server became its leader, and the reads during them."""

    def __init__(self, host: StreamHost, *, has_missed_entries: bool = False) -> None:
        """Begin a term. With ``has_missed_entries``, only the removals that begin from now on are judged."""
        now, last_seq = host.engine.now, 0 if has_missed_entries else host.replica.stream.store.last_seq
        self._checked: tuple[Nanos, Seq] = now, last_seq
        """The time of the latest expiry check that has taken effect, and the last sequence at that time."""
        self._proposed = self._checked
        self._first_check = now
        """The latest possible time of the first check, which follows the turns in which a leader starts consumers."""
        self.is_taking_over = True
        self._unfinished: dict[type, tuple[Seq, set[Seq]]] = {
            type(last): (last_seq, set()) for last in host.replica.begun.values()
        }
        """For each kind of last entry, the last sequence when its removal began, and the older messages read since."""
        if host.replica.revision < host.assignment.revision:
            self._unfinished[Adopt] = last_seq, set()
        self._requested: dict[type, Seq] = {}
        """The last sequence when an unapplied entry of each kind that can begin a removal was proposed.

        A message that was still being replicated at that time is as new as one that is published during the removal.
        """

    def note_takeover(self, host: StreamHost) -> None:
        """Note that the leader was still starting its work in this turn."""
        self._first_check, self.is_taking_over = host.engine.now, host.pause.is_on

    def note_proposal(self, host: StreamHost, stream: ModelStream, entry: GroupEntry) -> None:
        """Take an ``Expire`` entry for a new check, unless the previous check has left messages or has its time."""
        if isinstance(entry, BeginRemoval) or type(entry) in _LAST_ENTRY:
            self._requested.setdefault(type(entry), stream.last_seq)
        elif isinstance(entry, Expire) and not self.is_taking_over:
            deadline = host.replica.stream.next_deadline() or entry.timestamp
            if min(entry.timestamp, deadline) > max(self._proposed[0], self._first_check):
                self._proposed = host.engine.now, stream.last_seq

    def judge_entry(
        self, host: StreamHost, stream: ModelStream, change: Change, removed: list[Seq]
    ) -> Iterator[Compared]:
        """Yield a difference if an entry removes a message that was read after its removal began."""
        entry, replica = change.entry, change.replica
        began = self._requested.pop(type(entry), stream.last_seq)
        if isinstance(entry, BeginRemoval):
            self._unfinished.setdefault(type(entry.last), (began, set()))
            return
        if (self._unfinished or stream.config.max_age) and _depends_on_stored_messages(stream, change):
            yield from self.judge_count(stream)
        kind = _LAST_ENTRY.get(type(entry), type(entry))
        if isinstance(entry, RemoveUnneeded) and replica.revision >= host.assignment.revision:
            kind = RemoveUnneeded  # These steps follow the deletion of a consumer, and end with one like them.
        elif isinstance(entry, DeleteConsumer):
            self._unfinished.pop(RemoveUnneeded, None)
        if kind in self._unfinished and (gone := self._unfinished[kind][1].intersection(removed)):
            yield "read during a removal", f"sent or counted message {min(gone)}", "no such message"
        if type(entry) not in _LAST_ENTRY:
            self._unfinished.pop(kind, None)
        else:
            self._unfinished.setdefault(kind, (began, set()))
            can_resume = replica.begun or host.engine.cluster_view.rules < RULES_11
            if removed and kind is not RemoveUnneeded and not can_resume:
                yield f"step {type(entry).__name__}", "no record from which a new leader finishes it", "all or nothing"
        if isinstance(change.outcome, Skipped | BatchStored) and list_rollup_purges(change.outcome):
            self._unfinished.setdefault(Purge, (stream.last_seq, set()))
        if isinstance(entry, Expire):
            self._checked = self._proposed
        elif isinstance(entry, Adopt):  # ``max_age`` may have changed.
            self._checked = self._proposed = 0, 0

    def judge_read(self, stream: ModelStream, seq: Seq) -> Iterator[Compared]:
        """Yield a difference if a message that is sent to a client has expired, and remember it for ``judge_entry``."""
        if (self._unfinished or stream.config.max_age) and (message := stream.find(seq)):
            yield from self._judge_age(stream, message)
            for began, read in self._unfinished.values():
                if seq <= began:
                    read.add(seq)

    def judge_count(self, stream: ModelStream) -> Iterator[Compared]:
        """Treat all of a stream's messages as read."""
        for message in stream.messages[:1]:
            yield from self._judge_age(stream, message)
        for began, read in self._unfinished.values():
            read.update(each.seq for each in stream.messages if each.seq <= began)

    def _judge_age(self, stream: ModelStream, message: Message) -> Iterator[Compared]:
        checked, last_seq = self._checked
        if message.seq <= last_seq and 0 < (stream.expires_at(message) or 0) <= checked:
            yield "read after an expiry", f"sent or counted message {message.seq}", "no such message"


def _depends_on_stored_messages(stream: ModelStream, change: Change) -> bool:
    """Return whether an entry has looked up a subject's last message, has fired a schedule or has met a limit."""
    entry, outcome = change.entry, change.outcome
    messages = [entry] if isinstance(entry, Publish) else entry.messages if isinstance(entry, PublishBatch) else []
    outcomes = outcome.outcomes if isinstance(outcome, PublishOutcomes) else [outcome]
    return (
        isinstance(entry, Fire)
        or any(stream.config.allow_msg_counter or _ON_SUBJECT in each.body[: each.header_size] for each in messages)
        or any(isinstance(each, Refused) and each.error.code == table.STREAM_STORE_FAILED.code for each in outcomes)
    )
