"""The two representations of a message: in transit, and stored in a stream.

``Message`` and ``StoredMessage`` are designed to be cheap to construct, because the server creates one for every
message (docs/decisions/0005).
"""

from abc import ABC, abstractmethod
from typing import final

from refjs.core.types.units import Nanos, Seq, Subject


class Client:
    """The base class of the broker's ``Connection``, which lets lower layers refer to a client."""

    __slots__ = ()


@final
class Message:
    """A message in transit from its publisher to clients, services, streams and other servers.

    ``body`` consists of ``header_size`` bytes of headers (possibly 0) followed by the payload. The server routes a
    message by its ``target`` subject, but subscribers see its ``subject``. When a consumer delivers a stored message,
    ``target`` is the deliver subject and ``subject`` is the original subject (CON-PSH-001). Many receivers may share a
    message, so it must not be modified after it is published.
    """

    __slots__ = ("body", "frame_end", "header_size", "origin", "reply", "subject", "target")

    def __init__(self, subject: Subject, reply: Subject, header_size: int, body: bytes) -> None:
        self.target = subject
        self.subject = subject
        self.reply = reply
        self.header_size = header_size
        self.body = body
        self.origin: Client | None = None
        """The publishing client, or None if the message came from this server itself or from another server."""
        self.frame_end = b""
        """The cached end of the message's MSG frame, which is encoded once for all receivers."""

    def headers(self) -> bytes:
        """Return the header block, or empty bytes if the message has no headers."""
        return self.body[: self.header_size] if self.header_size else b""

    def payload(self) -> bytes:
        """Return the payload, which follows the header block."""
        return self.body[self.header_size :] if self.header_size else self.body

    def with_routing_subject(self, target: Subject) -> Message:
        """Return a copy of the message that is routed to the subject ``target``.

        Subscribers see the new subject too, unless the message was already routed under a subject other than its own.
        """
        seen = target if self.subject == self.target else self.subject
        message = Message(seen, self.reply, self.header_size, self.body)
        message.target = target
        message.origin = self.origin
        return message

    def with_headers(self, block: bytes) -> Message:
        """Return a copy of the message with ``block`` as its header block."""
        message = Message(self.subject, self.reply, len(block), block + self.payload())
        message.target = self.target
        message.origin = self.origin
        return message


class LostMessage(Exception):  # noqa: N818 - the name is clear without an Error suffix
    """The stored message at ``seq`` is damaged or missing. ``str(error)`` gives its location for the operator."""

    def __init__(self, seq: Seq, where: str) -> None:
        super().__init__(f"message {seq} is lost: {where}")
        self.seq = seq


class Home(ABC):
    """The storage from which a message's body can be read if the body is not in memory."""

    @abstractmethod
    def read_body(self, message: StoredMessage) -> bytes:
        """Read a message's body from disk. Raise ``LostMessage`` if it is damaged, or else ``UnreadableMessage``."""


@final
class StoredMessage:
    """A message stored in a stream. ``body`` is ``header_size`` bytes of headers followed by the payload.

    The stored messages of each subject form a doubly linked list. The linked list makes it a constant-time operation to
    find a subject's oldest or newest message, or to remove a message. Messages are linked by sequence number rather
    than by reference, because a message that is only on disk gets a new object on each access (docs/decisions/0020).

    ``size`` is the size of the message body, and is available without a disk read. ``location`` is the body's position
    on disk, or 0 if the body is only in memory. A negative ``location`` refers to a disk record that the body was
    derived from, rather than to the body itself.

    A message that was loaded from the on-disk index reads its body through a ``Home`` object on first access. A message
    that is kept in memory has no reference back to its store, because such a reference would form a cycle. The garbage
    collector does not scan messages for reference cycles (``tools/compiler/reuse.py``).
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
        """The header block followed by the payload. A read from disk can raise the errors of ``Home``."""
        body = self._body
        if isinstance(body, bytes):
            return body
        self._body = read = body.read_body(self)
        return read

    def set_body(self, body: bytes) -> None:
        """Keep a body that was read together with others."""
        self._body = body

    def find_loss(self) -> LostMessage | None:
        """Load the body if necessary. Return the error if the body is damaged, or None otherwise.

        Raise ``UnreadableMessage`` if the disk fails the read, because the body may then be intact.
        """
        try:
            _ = self.body
        except LostMessage as error:
            return error
        return None

    def headers(self) -> bytes:
        """Return the header block, or empty bytes if the message has no headers."""
        return self.body[: self.header_size] if self.header_size else b""

    def payload(self) -> bytes:
        """Return the payload, which follows the header block."""
        return self.body[self.header_size :] if self.header_size else self.body


@final
class MessageClock:
    """Gives each message the time of its turn, or one nanosecond more than the previous one (STR-SEQ-005)."""

    __slots__ = ("_latest", "lead")

    def __init__(self) -> None:
        self._latest: Nanos = 0
        self.lead: Nanos = 0
        """The most by which a timestamp has exceeded the time of its turn, which is a nanosecond per message.

        A check for expired messages allows for it, so that a stopped clock that is advanced by ``max_age`` expires all.
        """

    def take_timestamps(self, now: Nanos, count: int) -> Nanos:
        """Return the first of ``count`` consecutive timestamps."""
        first = now if now > self._latest else self._latest + 1
        self._latest = first + count - 1
        if self._latest - now > self.lead:  # noqa: PLR1730 - ``max`` would cost a call per message
            self.lead = self._latest - now
        return first
