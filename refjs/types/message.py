"""A message: on its way to all that receive it, and as a stream keeps it.

Both are hot records (docs/decisions/0005).
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from typing import final

from refjs.types.units import Nanos, Seq, Subject


class Client:
    """A connection that may publish and subscribe; it really is the broker's ``Connection``."""

    __slots__ = ()


@final
class Message:
    """A message on its way: from its publisher through the router to clients, services, streams and other servers.

    ``body`` is the header block, of ``header_size`` bytes (0: none), then the payload.  The message goes to all that
    receive on ``target``; what they see is ``subject``, which differs where a consumer delivers (CON-PSH-001).  It may
    reach many, and is not changed once it is published.
    """

    __slots__ = ("body", "frame_end", "header_size", "origin", "reply", "subject", "target")

    def __init__(self, subject: Subject, reply: Subject, header_size: int, body: bytes) -> None:
        self.target = subject
        self.subject = subject
        self.reply = reply
        self.header_size = header_size
        self.body = body
        self.origin: Client | None = None
        """The client that published it; None where that was the server itself, or another one."""
        self.frame_end = b""
        """How its frames without headers end: made once, for however many receivers."""

    def headers(self) -> bytes:
        """Return the header block; empty where there is none."""
        return self.body[: self.header_size] if self.header_size else b""

    def payload(self) -> bytes:
        """Return what follows the header block."""
        return self.body[self.header_size :] if self.header_size else self.body

    def sent_to(self, target: Subject) -> Message:
        """Return the same message for ``target``; receivers that were to see the old target see the new one."""
        seen = target if self.subject == self.target else self.subject
        message = Message(seen, self.reply, self.header_size, self.body)
        message.target = target
        message.origin = self.origin
        return message

    def with_headers(self, block: bytes) -> Message:
        """Return the same message with ``block`` for its headers."""
        message = Message(self.subject, self.reply, len(block), block + self.payload())
        message.target = self.target
        message.origin = self.origin
        return message


class LostMessage(Exception):  # noqa: N818 - the name says what happened
    """The bytes of the message at ``seq`` are damaged or gone; ``str(error)`` says where, for an operator."""

    def __init__(self, seq: Seq, where: str) -> None:
        super().__init__(f"message {seq} is lost: {where}")
        self.seq = seq


class Home(ABC):
    """Where a message is stored whose body is not in memory."""

    @abstractmethod
    def read_body(self, message: StoredMessage) -> bytes:
        """Return the body of a message that is on disk; raise ``LostMessage`` where it cannot be read."""


@final
class StoredMessage:
    """One message of a stream; ``body`` is the header block, of ``header_size`` bytes (0: none), then the payload.

    The messages of one subject form a chain, so that the oldest and the newest of a subject are found, and any of them
    unlinked, at a cost that does not depend on how many are stored.  The links are sequences: a message whose place is
    on disk is made anew whenever it is asked for (docs/decisions/0020).
    ``size`` is that of the body, which may have to be read from disk for anything else.  ``location`` is where the body
    is on disk, 0 where it is in memory alone, and below 0 where it was made from what is at that place.

    A message that is made anew has its ``Home`` instead of a body until that is asked for.  One that a store keeps in
    memory does not refer back to the store: no garbage is looked for among messages (``benchmarks/reuse.py``).
    """

    __slots__ = ("_body", "header_size", "location", "newer_seq", "older_seq", "seq", "size", "subject", "ts")

    def __init__(self, seq: Seq, ts: Nanos, subject: Subject, header_size: int, body: bytes | Home) -> None:
        self.seq = seq
        self.ts = ts
        self.subject = subject
        self.header_size = header_size
        self._body: bytes | Home = body
        self.size = len(body) if isinstance(body, bytes) else 0
        self.location = 0
        self.older_seq: Seq = 0
        self.newer_seq: Seq = 0

    @property
    def body(self) -> bytes:
        """The header block and the payload; raises ``LostMessage`` where the disk has lost them."""
        body = self._body
        if isinstance(body, bytes):
            return body
        self._body = read = body.read_body(self)
        return read

    def find_loss(self) -> LostMessage | None:
        """Read the body where it is not in memory yet; return what is wrong where it cannot be read."""
        try:
            _ = self.body
        except LostMessage as error:
            return error
        return None

    def headers(self) -> bytes:
        """Return the header block; empty where there is none."""
        return self.body[: self.header_size] if self.header_size else b""

    def payload(self) -> bytes:
        """Return what follows the header block."""
        return self.body[self.header_size :] if self.header_size else self.body
