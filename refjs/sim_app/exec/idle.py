"""Decides when a connection can break without the loss of anything for which the program waits."""

from dataclasses import dataclass, field
from typing import Final, final

from refjs.control.conversation import Conversation
from refjs.control.traffic import Traffic
from refjs.core.api_json.delivery_requests import decode_pull_request
from refjs.core.types.message import Message
from refjs.core.types.units import MILLISECOND, Nanos

_NEVER: Final[Nanos] = 1 << 62
QUIET: Final = 137 * MILLISECOND
"""The silence before a program counts as idle. It is not a round number, at which a sleeping test would wake."""
LONG_SILENCE: Final = 900 * MILLISECOND
"""A silence that leaves time for a whole reconnect. nats.js discards what the program sends during one."""


@final
@dataclass
class Activity:
    """The open fetches of one connection."""

    _fetches: dict[tuple[str, str], tuple[Nanos, int]] = field(default_factory=dict)
    """For each consumer, the expiry of the last pull request without heartbeats, and the messages that it lacks."""

    def record_message(self, now: Nanos, seen: Traffic, message: Message) -> None:
        """Record a message from or to the program."""
        key = seen.stream, seen.consumer
        if seen.kind == "pull":
            pull = decode_pull_request(message.payload())
            if not pull.idle_heartbeat and (pull.expires or not pull.no_wait):
                self._fetches[key] = now + pull.expires if pull.expires else _NEVER, pull.batch
        elif seen.kind == "delivery" and key in self._fetches:
            expiry, lacking = self._fetches.pop(key)
            if lacking > 1:
                self._fetches[key] = expiry, lacking - 1

    def can_reconnect(self, now: Nanos, conversation: Conversation) -> bool:
        """Return whether the connection has no fetch or core subscription that would miss a message.

        A client library repeats a pull request with heartbeats by itself, but one without them just times out.
        """
        connection = conversation.connection
        return (
            connection is not None
            and all(expiry + QUIET < now for expiry, _ in self._fetches.values())
            and all(each.subject.startswith(b"_INBOX.") for each in connection.subs.values())
        )
