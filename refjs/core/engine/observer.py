"""The interface through which the core reports what it does, so that ``refjs.explain_rules`` can explain it afterwards.

A server has no observer unless its driver sets ``Router.observer``, ``Router.witness`` or ``Engine.on_entry_applied``.
An observer must not change any object that it receives, so a server behaves the same with and without an observer.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, NamedTuple, Protocol

from refjs.core.replica.outcomes import Unfinished
from refjs.core.types.steps import Steps

if TYPE_CHECKING:
    from refjs.core.consumer.consumer import Consumer
    from refjs.core.engine.connection import Connection
    from refjs.core.replica.entries import GroupEntry
    from refjs.core.replica.metadata_entries import AssignStream
    from refjs.core.replica.outcomes import GroupOutcome
    from refjs.core.replica.replica import Replica
    from refjs.core.types.message import Message, StoredMessage
    from refjs.core.wire.operations import Operation


class Change(NamedTuple):
    """A log entry that a stream's replica has just applied, and its effects."""

    assignment: AssignStream
    position: int
    """The index of the entry in the stream's log."""
    replica: Replica
    entry: GroupEntry
    outcome: GroupOutcome
    removed: list[StoredMessage]
    """The messages that the entry removed one by one. An entry that empties the stream does not list every message."""
    emptied: range
    """The sequences that the stream spanned before the entry, if the entry emptied the stream."""


class Observer(Protocol):
    """Receives the operations of clients, and the server's responses to them."""

    def on_client_operation(self, connection: Connection, operation: Operation) -> None:
        """Report a client's operation before the server handles it."""

    def delivered(self, connection: Connection, message: Message) -> None:
        """Report that the server is sending a message to a client."""

    def on_message_without_receiver(self, connection: Connection, message: Message) -> None:
        """Report that no client, stream, service or other server received a client's message."""

    def error(self, connection: Connection, text: str) -> None:
        """Report that the server is sending ``-ERR 'text'`` to a client."""

    def on_connection_closed(self, connection: Connection, reason: str) -> None:
        """Report that a client's connection has closed."""

    def on_consumer_inactive(self, account: str, stream: str, consumer: Consumer) -> None:
        """Report that the server is about to delete a consumer because of its ``inactive_threshold``."""


class Witness(Protocol):
    """Sees what the server's own services receive and send, at the moment at which they do so."""

    def on_request(self, message: Message) -> None:
        """Report a message for a stream, a consumer or an API. Each subscription that it matches reports it."""

    def on_response(self, account: str, message: Message) -> None:
        """Report a message that the server has made, and will send after the current operation."""

    def on_entry_proposed(self, group: str, entry: GroupEntry) -> None:
        """Report an entry that a stream's leader proposes, other than a plain publish."""

    def on_long_entry_started(self, group: str, entry: GroupEntry) -> None:
        """Report that a replica begins an entry that may take several turns."""

    def on_stream_counted(self, group: str) -> None:
        """Report that a replica's number of messages is being put into a response."""


def start_entry_and_notify(
    notify: Callable[[Change], None], assignment: AssignStream, position: int, replica: Replica, entry: GroupEntry
) -> GroupOutcome | Unfinished:
    """Do what ``Replica.start_entry`` does, and report the change as soon as it is complete."""
    store = replica.stream.store
    before = range(store.first_seq, store.last_seq + 1) if len(store) else range(0)
    removed: list[StoredMessage] = []
    replica.removals = removed

    def report(outcome: GroupOutcome) -> GroupOutcome:
        replica.removals = None
        emptied = range(0) if len(replica.stream.store) else before
        notify(Change(assignment, position, replica, entry, outcome, removed, emptied))
        return outcome

    started = replica.start_entry(entry)
    return Unfinished(_finish_and_report(started.steps, report)) if isinstance(started, Unfinished) else report(started)


def _finish_and_report(
    steps: Steps[GroupOutcome], report: Callable[[GroupOutcome], GroupOutcome]
) -> Steps[GroupOutcome]:
    outcome = yield from steps
    return report(outcome)
