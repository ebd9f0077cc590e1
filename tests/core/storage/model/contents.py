"""The model: the messages that a stream must hold, as a dictionary. It shares no code with the server."""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Any, Final, NamedTuple

UNMODELLED_SETTINGS: Final = (
    *("max_bytes", "max_msg_size", "discard_new_per_subject", "first_seq", "subject_transform"),
    *("sealed", "deny_delete", "deny_purge", "allow_msg_counter", "allow_msg_schedules", "subject_delete_marker_ttl"),
)
"""The settings of a stream whose effect on its messages the model cannot predict."""
MODELLED_HEADERS: Final = ("Nats-Msg-Id", "Nats-Expected-Last-Sequence", "Nats-Rollup", "X")
_TOKEN: Final = re.compile(rb"<\d{6}>")


class Message(NamedTuple):
    """A published message, whose header block may be empty."""

    subject: bytes
    block: bytes
    payload: bytes

    @property
    def body(self) -> bytes:
        """The headers and the payload, as the server stores them."""
        return self.block + self.payload

    @property
    def token(self) -> bytes:
        """The number that the test has written into the payload or the message ID, if there is either."""
        found = _TOKEN.search(self.body)
        return found[0] if found else b""

    def header(self, name: bytes) -> bytes:
        """Return the value of a header, or empty bytes."""
        found = re.search(rb"\r\n%b: (.*?)\r\n" % name, self.block)
        return found[1] if found else b""


@dataclass
class Contents:
    """The stored messages by sequence, and the state that decides whether a publish is stored."""

    config: Mapping[str, Any] = field(default_factory=dict)
    messages: dict[int, Message] = field(default_factory=dict)
    ids: dict[bytes, int] = field(default_factory=dict)
    last_seq: int = 0

    def copy(self) -> Contents:
        """Return an independent copy."""
        return replace(self, messages=dict(self.messages), ids=dict(self.ids))

    @property
    def is_predictive(self) -> bool:
        """Whether the model has the rules for the stream's settings."""
        if (
            self.discards_new
            and self.config.get("max_msgs", -1) > 0
            and self.config.get("max_msgs_per_subject", -1) > 0
        ):
            return False  # A full stream may accept a message that replaces another.
        return all(self.config.get(name) in (None, False, -1) for name in UNMODELLED_SETTINGS)

    @property
    def discards_new(self) -> bool:
        """Whether a full stream refuses messages."""
        return self.config.get("discard") == "new"

    def publish(self, message: Message) -> int:
        """Return the sequence that the server must acknowledge, or 0 if it must refuse the message."""
        msg_id, expected = message.header(b"Nats-Msg-Id"), message.header(b"Nats-Expected-Last-Sequence")
        if msg_id in self.ids:
            return self.ids[msg_id]
        rollup, max_msgs = message.header(b"Nats-Rollup"), self.config.get("max_msgs", -1)
        is_full = self.discards_new and 0 < max_msgs <= len(self.messages)
        if (expected and int(expected) != self.last_seq) or is_full:
            return 0
        self.last_seq += 1
        self.messages[self.last_seq] = message
        if msg_id:
            self.ids[msg_id] = self.last_seq
        if (per_subject := self.config.get("max_msgs_per_subject", -1)) > 0:
            self.purge(message.subject, keep=per_subject)
        if max_msgs > 0:
            self.purge(keep=max_msgs)
        if rollup:
            self.purge(message.subject if rollup == b"sub" else b"", keep=1)
        return self.last_seq

    def purge(self, subject: bytes = b"", *, keep: int = 0, below: int = 0) -> None:
        """Remove the messages that match ``subject`` before the sequence ``below``, except for the newest ``keep``."""
        pattern = re.compile(re.escape(subject or b">").replace(rb"\*", rb"[^.]+").replace(b">", b".+"))
        seqs = [seq for seq, each in sorted(self.messages.items()) if pattern.fullmatch(each.subject)]
        seqs = [seq for seq in seqs if seq < below] if below else seqs
        for seq in seqs[: max(len(seqs) - keep, 0)]:
            del self.messages[seq]
