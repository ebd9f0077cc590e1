"""Messages that another stream stored first: the entry that brings one, and how far each origin was copied.

An entry names the message of the origin before it.  Where that one was not copied, nothing behind it is, so that what a
full stream refuses holds up the rest instead of being lost, and what comes twice is stored once (P12).
"""

from __future__ import annotations

from typing import Final, final

from refjs.storage.codec import Reader, Writer
from refjs.stream.entries import Publish
from refjs.stream.origins import read_origin
from refjs.types.message import StoredMessage
from refjs.types.units import Nanos, Seq, Subject

MIRROR: Final = ""
"""The key of the origin of a mirror; a source has that of ``origins.source_key``."""


@final
class Copied:
    """The message that has ``seq`` in the origin ``key``, where the one copied before it has ``previous`` (0: none).

    ``identity`` is that of the origin, which is another one where it was deleted and made anew; empty where it does
    not tell.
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
    """The origin of a mirror has nothing up to ``seq`` that is still to come: the mirror goes on behind it."""

    __slots__ = ("seq",)

    def __init__(self, seq: Seq) -> None:
        self.seq = seq


@final
class Unexpected:
    """The message does not follow what was copied last: it is here already, or one before it is not."""

    __slots__ = ()


@final
class Position:
    """How far an origin was copied."""

    __slots__ = ("identity", "seq")

    def __init__(self, seq: Seq, identity: bytes) -> None:
        self.seq = seq
        self.identity = identity


@final
class Positions:
    """How far each origin of a stream was copied; one that is a source no more is remembered (STR-UPD-011)."""

    def __init__(self) -> None:
        self._known: dict[str, Position] = {}

    def find(self, key: str) -> Position | None:
        """Return how far the origin ``key`` was copied, None where nothing was."""
        return self._known.get(key)

    def follows(self, entry: Copied) -> bool:
        """Tell whether ``entry`` is the next one of its origin, or the first one of an origin that was made anew."""
        known = self._known.get(entry.key)
        if known is None or (entry.previous == 0 and entry.identity != known.identity):
            return entry.previous == 0
        return entry.previous == known.seq < entry.seq

    def note(self, entry: Copied) -> None:
        """Note that ``entry`` is done with."""
        self._known[entry.key] = Position(entry.seq, entry.identity)

    def recall(self, messages: list[StoredMessage]) -> None:
        """Learn from messages of a source, given in their order, where they came from (STR-SRC-007)."""
        for message in messages:
            origin = read_origin(message.headers()) if message.header_size else None
            if origin is not None:
                key, seq, identity = origin
                self._known[key] = Position(seq, identity)

    def recall_mirror(self, last_seq: Seq) -> None:
        """Learn that a mirror is copied up to ``last_seq``."""
        self._known[MIRROR] = Position(last_seq, b"")

    def write(self, writer: Writer) -> None:
        """Append the canonical encoding."""
        writer.u64(len(self._known))
        for key in sorted(self._known):
            writer.text(key)
            writer.u64(self._known[key].seq)
            writer.blob(self._known[key].identity)

    @classmethod
    def read(cls, reader: Reader) -> Positions:
        """Return what ``write`` wrote."""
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
    """Return the entry that stands next."""
    key, previous, seq, identity = reader.text(), reader.u64(), reader.u64(), reader.blob()
    subject: Subject = reader.blob()
    header_size, body = reader.u64(), reader.blob()
    timestamp: Nanos = reader.i64()
    return Copied(key, previous, seq, identity, Publish(subject, header_size, body, timestamp))
