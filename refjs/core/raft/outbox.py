"""The queue of outgoing Raft messages, which holds each message until the state it depends on is durable.

Raft is safe only if a server never sends a term, a vote or an acknowledgement that a power failure could undo. Every
outgoing message therefore passes through the outbox. Each disk write requests an fsync, and a number called a *ticket*
identifies that fsync. A message that depends on a write is held until the application reports that the write's fsync
has completed. Completing one fsync also completes all earlier fsync requests, because an fsync makes all earlier writes
durable.
"""

from typing import final

from refjs.core.raft.messages import Entry, Message, Snapshot


@final
class Ready:
    """The work that the application must perform for Raft.

    The application restores ``snapshot`` (if present), applies the ``committed`` entries and sends ``messages``. If
    ``sync`` is nonzero, the application also fsyncs the disk and then calls ``Raft.synced(sync)``. The application may
    restore, apply, send and fsync in any order without affecting Raft's safety.
    """

    __slots__ = ("committed", "messages", "snapshot", "sync")

    def __init__(self, messages: list[Message], sync: int, committed: list[Entry], snapshot: Snapshot | None) -> None:
        self.messages = messages
        self.sync = sync
        self.committed = committed
        self.snapshot = snapshot


@final
class Outbox:
    """Outgoing messages that are either ready to send or waiting for an fsync."""

    __slots__ = ("_held", "_messages", "issued", "synced", "wanted")

    def __init__(self) -> None:
        self.issued = 0  # the last fsync ticket issued
        self.synced = 0  # the number of the last fsync that the application has completed
        self.wanted = 0  # the fsync request that the application has not collected yet, or 0
        self._messages: list[Message] = []
        self._held: list[tuple[int, Message]] = []

    def ticket(self) -> int:
        """Request an fsync of all writes so far, and return the number (ticket) that identifies the fsync."""
        if self.wanted == 0:
            self.issued += 1
            self.wanted = self.issued
        return self.wanted

    def send(self, message: Message, after: int) -> None:
        """Send ``message`` once fsync number ``after`` has completed, or immediately if ``after`` is 0."""
        if after <= self.synced:
            self._messages.append(message)
        else:
            self._held.append((after, message))

    def release_after_sync(self, ticket: int, term: int) -> None:
        """Release the messages that were waiting for fsync number ``ticket`` or an earlier fsync.

        A held message is dropped instead of sent if its term is older than ``term``.
        """
        assert ticket <= self.issued, f"fsync ticket {ticket} was never issued"
        self.synced = max(self.synced, ticket)
        if not self._held:
            return
        held, self._held = self._held, []
        for after, message in held:
            if after > ticket:
                self._held.append((after, message))
            elif message.term >= term:
                self._messages.append(message)

    def pop_ready(self) -> tuple[list[Message], int]:
        """Return and clear the messages that are ready to send and the pending fsync request."""
        messages, self._messages = self._messages, []
        ticket, self.wanted = self.wanted, 0
        return messages, ticket

    def clear(self) -> None:
        """Discard all messages and the pending fsync request because the server has halted."""
        self._messages, self._held, self.wanted = [], [], 0

    @property
    def is_empty(self) -> bool:
        """Whether the outbox has no ready messages, no held messages and no pending fsync request."""
        return not self._messages and not self._held and self.wanted == 0

    def fork(self) -> Outbox:
        """Return an independent copy of the outbox that shares the message objects."""
        copy = Outbox()
        copy.issued, copy.synced, copy.wanted = self.issued, self.synced, self.wanted
        copy._messages, copy._held = self._messages.copy(), self._held.copy()
        return copy

    def held_messages(self) -> list[tuple[int, Message]]:
        """Return each held message, paired with the number of fsyncs that it is still waiting for."""
        return [(after - self.synced, message) for after, message in self._held]
