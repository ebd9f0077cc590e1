"""The model: the messages that a stream must hold, as a dictionary. It shares no code with the server."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from typing import NamedTuple


class Message(NamedTuple):
    """A published message. ``token`` occurs in its payload and header values, and in no other message."""

    subject: bytes
    token: bytes
    payload: bytes
    headers: tuple[tuple[bytes, bytes], ...] = ()

    def header(self, name: bytes) -> bytes:
        """Return the value of a header, or empty bytes."""
        return dict(self.headers).get(name, b"")


@dataclass
class Contents:
    """The stored messages by sequence, and the state that decides whether a publish is stored."""

    max_msgs: int = -1
    max_msgs_per_subject: int = -1
    discards_new: bool = False
    messages: dict[int, Message] = field(default_factory=dict)
    ids: dict[bytes, int] = field(default_factory=dict)
    last_seq: int = 0

    def copy(self) -> Contents:
        """Return an independent copy."""
        return replace(self, messages=dict(self.messages), ids=dict(self.ids))

    def publish(self, message: Message) -> int:
        """Return the sequence that the server must acknowledge, or 0 if it must refuse the message."""
        msg_id, expected = message.header(b"Nats-Msg-Id"), message.header(b"Nats-Expected-Last-Sequence")
        if msg_id in self.ids:
            return self.ids[msg_id]
        if (expected and int(expected) != self.last_seq) or self.is_full():
            return 0
        self.last_seq += 1
        self.messages[self.last_seq] = message
        if msg_id:
            self.ids[msg_id] = self.last_seq
        if self.max_msgs_per_subject > 0:
            self.purge(message.subject, keep=self.max_msgs_per_subject)
        if self.max_msgs > 0:
            self.purge(keep=self.max_msgs)
        rollup = message.header(b"Nats-Rollup")
        if rollup:
            self.purge(message.subject if rollup == b"sub" else b"", keep=1)
        return self.last_seq

    def is_full(self) -> bool:
        """Return whether a stream with ``discard: new`` has reached its limit."""
        return self.discards_new and 0 < self.max_msgs <= len(self.messages)

    def purge(self, subject: bytes = b"", *, keep: int = 0, below: int = 0) -> None:
        """Remove the messages on ``subject`` before the sequence ``below``, except for the newest ``keep``."""
        seqs = [seq for seq, each in sorted(self.messages.items()) if subject in (b"", each.subject)]
        seqs = [seq for seq in seqs if seq < below] if below else seqs
        for seq in seqs[: max(len(seqs) - keep, 0)]:
            del self.messages[seq]
