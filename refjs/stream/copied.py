"""Log entries for mirrored and sourced messages, and the position up to which each origin has been copied.

Each entry holds the origin sequence of the previously copied message. An entry is applied only if that previous message
was copied. As a result, a message that a full stream rejects blocks the later messages instead of being lost, and a
message that arrives twice is stored once (P12).
"""

from __future__ import annotations

from typing import Final, final

from refjs.storage.codec import Reader, Writer
from refjs.stream.entries import Publish
from refjs.stream.origins import read_origin
from refjs.types.message import StoredMessage
from refjs.types.units import Nanos, Seq, Subject

MIRROR: Final = ""
"""The key of a mirror's origin. The key of a source comes from ``origins.source_key``."""


@final
class Copied:
    """A log entry that copies the message with sequence ``seq`` from the origin stream ``key``.

    ``previous`` is the origin sequence of the previously copied message, or 0 if there is none. ``identity`` identifies
    the origin stream, and changes if that stream is deleted and created again. ``identity`` is empty if the origin does
    not report one.
    """

    __slots__ = ("identity", "key", "message", "previous", "seq")

    def __init__(self, key: str, previous: Seq, seq: Seq, identity: bytes, message: Publish) -> None:
        self.key = key
        self.previous = previous
        self.seq = seq
        self.identity = identity
        self.message = message


@final
class PassOver:
    """A log entry that advances a mirror past ``seq``, because its origin has no more messages up to that sequence."""

    __slots__ = ("seq",)

    def __init__(self, seq: Seq) -> None:
        self.seq = seq


@final
class Unexpected:
    """The outcome for a copied message that is out of order: it is a duplicate, or an earlier message is missing."""

    __slots__ = ()


@final
class Position:
    """The last sequence that was copied from an origin stream, and the identity of that stream."""

    __slots__ = ("identity", "seq")

    def __init__(self, seq: Seq, identity: bytes) -> None:
        self.seq = seq
        self.identity = identity


@final
class Positions:
    """The copy position of each origin of a stream. A position is kept after its source is removed (STR-UPD-011)."""

    def __init__(self) -> None:
        self._known: dict[str, Position] = {}

    def find(self, key: str) -> Position | None:
        """Return the copy position of the origin ``key``, or None if no message has been copied from that origin."""
        return self._known.get(key)

    def follows(self, entry: Copied) -> bool:
        """Return whether ``entry`` is the next message of its origin, or the first message of a recreated origin."""
        known = self._known.get(entry.key)
        if known is None or (entry.previous == 0 and entry.identity != known.identity):
            return entry.previous == 0
        return entry.previous == known.seq < entry.seq

    def note(self, entry: Copied) -> None:
        """Advance the position of the entry's origin to ``entry``."""
        self._known[entry.key] = Position(entry.seq, entry.identity)

    def recall(self, messages: list[StoredMessage]) -> None:
        """Rebuild the positions from the source headers of ``messages``, which must be in order (STR-SRC-007)."""
        for message in messages:
            origin = read_origin(message.headers()) if message.header_size else None
            if origin is not None:
                key, seq, identity = origin
                self._known[key] = Position(seq, identity)

    def recall_mirror(self, last_seq: Seq) -> None:
        """Record that a mirror has copied its origin up to ``last_seq``."""
        self._known[MIRROR] = Position(last_seq, b"")

    def write(self, writer: Writer) -> None:
        """Append the canonical encoding of the positions."""
        writer.u64(len(self._known))
        for key in sorted(self._known):
            writer.text(key)
            writer.u64(self._known[key].seq)
            writer.blob(self._known[key].identity)

    @classmethod
    def read(cls, reader: Reader) -> Positions:
        """Decode the positions that ``write`` encoded."""
        positions = cls()
        for _ in range(reader.count()):
            key = reader.text()
            positions._known[key] = Position(reader.u64(), reader.blob())
        return positions


def write_copied(writer: Writer, entry: Copied) -> None:
    """Append the canonical encoding of ``entry``."""
    writer.text(entry.key)
    writer.u64(entry.previous)
    writer.u64(entry.seq)
    writer.blob(entry.identity)
    message = entry.message
    writer.blob(message.subject)
    writer.u64(message.header_size)
    writer.blob(message.body)
    writer.i64(message.timestamp)


def read_copied(reader: Reader) -> Copied:
    """Decode the next ``Copied`` entry from ``reader``."""
    key, previous, seq, identity = reader.text(), reader.u64(), reader.u64(), reader.blob()
    subject: Subject = reader.blob()
    header_size, body = reader.u64(), reader.blob()
    timestamp: Nanos = reader.i64()
    return Copied(key, previous, seq, identity, Publish(subject, header_size, body, timestamp))
