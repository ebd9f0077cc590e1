"""Holds a standalone server's JetStream messages until the changes that they report are durable (STR-SEQ-004).

The server applies a change at once, and requests an fsync that runs in the background. One fsync serves everything
that waits. A publish ack or a delivery waits only for the messages of its own stream, so a memory stream never waits.
Any other JetStream message can report any state, and waits for every earlier change. Messages to the same subject keep
their order.

Mirrors and sources get their copies through this gate too, so they never store a message that its origin can lose.
"""

from typing import Final, final

from refjs.core.account.account import Account
from refjs.core.engine.flow_control import FlowControl
from refjs.core.types.message import Message
from refjs.core.types.units import Subject

ANY_STREAM: Final = "*"
"""The origin of a message that can report the state of any stream or consumer."""
NO_STREAM: Final = ""
"""The origin of a message that reports nothing about JetStream."""
_HELD_BACKLOGS: Final = 8
"""If this many times a full backlog of messages waits for a background fsync, the whole server waits for the disk."""

type Post = "tuple[Account, Message | list[Message], str]"
"""A message from the server, or a run of messages to one subject, with its account and the name of its stream."""


@final
class FsyncGate:
    """The fsync tickets of a standalone server, and the messages that wait for them."""

    def __init__(self, flow: FlowControl, backlog_bytes: int) -> None:
        self.flow = flow
        self._backlog_bytes = backlog_bytes
        self.held_bytes_max = _HELD_BACKLOGS * backlog_bytes
        self._next_bytes = 0
        """The size of the changes for which no fsync has been requested yet."""
        self.requested = 0
        self.synced = 0
        """The latest ticket that was issued, and the latest one whose fsync has completed."""
        self.needed = 0
        """The ticket that covers every change which must be durable before it is reported."""
        self.held_bytes = 0
        self._streams: dict[str, int] = {}
        """The ticket that covers the messages of each stream, unless they are durable already."""
        self._targets: dict[Subject, int] = {}
        """The ticket for which the latest held message to each subject waits."""
        self._held: list[tuple[int, int, Post]] = []
        """Each held message, after its ticket and its position in a chain of internal messages."""

    def require_fsync(self, stream: str, size: int = 0) -> None:
        """Record a change of ``size`` bytes. ``stream`` is ``NO_STREAM`` if it has changed no message."""
        self.needed = self.requested + 1
        if stream:
            self._streams[stream] = self.needed
        self._next_bytes += size
        if self._next_bytes > self._backlog_bytes:
            self.flow.backlog = self._is_backlog_full

    def _is_backlog_full(self) -> bool:
        return self._next_bytes > self._backlog_bytes

    def has_held(self) -> bool:
        """Return whether any message waits for an fsync."""
        return len(self._held) > 0

    def is_fsync_awaited(self) -> bool:
        """Return whether a message, a paused publisher or the logs' maintenance waits for the requested fsync."""
        return self.has_held() or self._is_backlog_full() or self.requested > self.needed

    def issue_ticket(self) -> int:
        """Return the ticket for a new fsync request."""
        self.requested, self._next_bytes = self.requested + 1, 0
        return self.requested

    def hold_unsynced(self, posts: list[Post], depth: int) -> list[Post]:
        """Keep the messages that must wait for an fsync, and return the others."""
        free: list[Post] = []
        for post in posts:
            _, content, stream = post
            target = (content if isinstance(content, Message) else content[0]).target
            ticket = self.needed if stream == ANY_STREAM else self._streams.get(stream, 0)
            ticket = max(ticket, self._targets.get(target, 0))
            if ticket > self.synced:
                self._targets[target] = ticket
                self._held.append((ticket, depth, post))
                self.held_bytes += _measure_post(content)
            else:
                free.append(post)
        return free

    def release_synced(self, ticket: int) -> list[tuple[int, Post]]:
        """Record that the fsync ``ticket`` has completed. Return the messages that it frees, each after its depth."""
        self.synced = max(self.synced, ticket)
        released = [(depth, post) for awaited, depth, post in self._held if awaited <= ticket]
        self._held = [each for each in self._held if each[0] > ticket]
        self._streams = {name: awaited for name, awaited in self._streams.items() if awaited > ticket}
        self._targets = {target: awaited for target, awaited in self._targets.items() if awaited > ticket}
        self.held_bytes = sum([_measure_post(post[1]) for _, _, post in self._held])
        return released

    def discard_held(self) -> None:
        """Drop the held messages, because the disk has failed and their changes may never become durable."""
        self._held, self._streams, self._targets = [], {}, {}
        self.needed = self.held_bytes = self._next_bytes = 0


def _measure_post(content: Message | list[Message]) -> int:
    return len(content.body) if isinstance(content, Message) else sum([len(each.body) for each in content])
