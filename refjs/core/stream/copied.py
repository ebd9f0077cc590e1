"""Log entries for mirrored and sourced messages, and the position up to which each origin has been copied.

The log entry for a copied message includes the sequence that the previously copied message had in the origin stream. A
copied message is stored only if its predecessor from the same origin stream was copied. If a full stream rejects a
copied message, the later messages are rejected too, so copying never skips a message. A copied message that arrives
twice is stored only once (P12).
"""

from typing import Final, final

from refjs.core.storage.codec import Reader, Writer
from refjs.core.stream.entries import Publish
from refjs.core.stream.origins import parse_source_header
from refjs.core.types.message import StoredMessage
from refjs.core.types.rule_set import ORIGINAL_RULES, RuleSet
from refjs.core.types.units import Nanos, Seq, Subject

MIRROR: Final = ""
"""The key under which a mirror records its progress in the origin stream.

A stream with sources uses one key per source, built by ``origins.source_key``.
"""
_PASSED: Final = "."
"""The key under which a mirror records the last sequence that it has passed over. No stream name contains a dot."""
_RESTORED: Final = "*"
"""The prefix of the key with the time of a source's last copy in a backup. No stream name contains a wildcard."""
_TIMED: Final = " "
"""The prefix of an encoded key whose position has the fields of format 11. No stream name contains a space."""


@final
class Copied:
    """A log entry that copies the message with sequence ``seq`` from the origin stream ``key``.

    ``previous`` is the sequence that the previously copied message had in the origin stream, or 0 if there is none.
    ``identity`` identifies the origin stream, and changes if that stream is deleted and created again. ``identity`` is
    empty if the origin stream's server does not report stream identities.

    From ``RULES_8``, a mirror adds the message's ID to its duplicate window. The message has a rule set of its own.

    ``origin_time`` and ``offset`` need ``RULES_11``. ``Position`` explains them. ``previous`` and ``seq`` include the
    offset, so they keep rising even if the origin uses its sequences again.
    """

    __slots__ = ("identity", "key", "message", "offset", "origin_time", "previous", "rules", "seq")

    def __init__(self, key: str, previous: Seq, seq: Seq, identity: bytes, message: Publish) -> None:
        self.key = key
        self.previous = previous
        self.seq = seq
        self.identity = identity
        self.message = message
        self.rules: RuleSet = ORIGINAL_RULES
        self.origin_time: Nanos = 0
        self.offset = 0


@final
class PassOver:
    """A log entry that makes a mirror skip the sequences up to ``seq``, which hold no message in the origin stream.

    From ``RULES_11``, the mirror remembers ``seq``, so that it notices if the origin uses these sequences again.
    """

    __slots__ = ("rules", "seq")

    def __init__(self, seq: Seq, rules: RuleSet = ORIGINAL_RULES) -> None:
        self.seq = seq
        self.rules = rules


@final
class Unexpected:
    """The result of applying a copied message that was already copied or whose predecessor is missing."""

    __slots__ = ()


@final
class Position:
    """The last sequence that was copied from an origin stream, and the identity of that stream.

    ``origin_time`` is the time at which the origin stored that message, or 0 if it is unknown. ``seq`` exceeds the
    origin's own sequence by ``offset``, which is 0 unless the origin has used sequences again (STR-SRC-015).
    """

    __slots__ = ("identity", "offset", "origin_time", "seq")

    def __init__(self, seq: Seq, identity: bytes, origin_time: Nanos = 0, offset: int = 0) -> None:
        self.seq = seq
        self.identity = identity
        self.origin_time = origin_time
        self.offset = offset


@final
class Positions:
    """The last sequence that a stream has copied from each of its origin streams.

    The last copied sequence of a source is remembered even after the source is removed from the configuration
    (STR-UPD-011).
    """

    def __init__(self) -> None:
        self._known: dict[str, Position] = {}

    def copied_position(self, key: str) -> Position | None:
        """Return how far the origin stream ``key`` has been copied, or None if no message has been copied yet."""
        return self._known.get(key)

    def is_next_to_copy(self, entry: Copied) -> bool:
        """Return whether ``entry`` holds the next message to copy from its origin stream.

        If the origin stream was deleted and recreated, the first message of the new stream is accepted as the next
        message.
        """
        known = self._known.get(entry.key)
        if known is None or (entry.previous == 0 and entry.identity != known.identity):
            return entry.previous == 0
        return entry.previous == known.seq < entry.seq

    def record_last_copied(self, entry: Copied) -> None:
        """Record that the message in ``entry`` is the last message copied from its origin stream."""
        self._known[entry.key] = Position(entry.seq, entry.identity, entry.origin_time, entry.offset)

    def record_passed(self, seq: Seq) -> None:
        """Record that a mirror has skipped the sequences up to ``seq``, because its origin had no message for it."""
        self._known[_PASSED] = Position(seq, b"")

    def was_passed(self, seq: Seq) -> bool:
        """Return whether the origin of a mirror had already used ``seq`` when the mirror last skipped sequences."""
        passed = self._known.get(_PASSED)
        return passed is not None and seq <= passed.seq

    def rebuild_from_headers(self, messages: list[StoredMessage], *, notes_times: bool = False) -> None:
        """Rebuild the last copied sequence of each source from ``Nats-Stream-Source`` headers (STR-SRC-007).

        ``messages`` must be sorted by sequence. ``notes_times`` keeps what ``find_latest_origin_time`` needs.
        """
        for message in messages:
            origin = parse_source_header(message.headers()) if message.header_size else None
            if origin is not None:
                key, seq, identity = origin
                self._known[key] = Position(seq, identity)
                if notes_times:
                    self._known[_RESTORED + key] = Position(seq, identity, message.ts)

    def find_latest_origin_time(self, key: str) -> Nanos:
        """Return a time by which the origin had stored the last copied message, or 0. A backup has the copy's time."""
        position, restored = self._known.get(key), self._known.get(_RESTORED + key)
        if position is None:
            return 0
        is_restored = restored is not None and (restored.seq, restored.identity) == (position.seq, position.identity)
        return position.origin_time or (restored.origin_time if restored is not None and is_restored else 0)

    def set_mirror_position(self, last_seq: Seq) -> None:
        """Record that a mirror has copied its origin up to ``last_seq``."""
        self._known[MIRROR] = Position(last_seq, b"")

    def encode_into(self, writer: Writer) -> None:
        """Append the canonical encoding of the last copied sequence of every origin stream."""
        writer.u64(len(self._known))
        for key in sorted(self._known):
            position = self._known[key]
            writer.text(_TIMED + key if position.origin_time else key)
            writer.u64(position.seq)
            writer.blob(position.identity)
            if position.origin_time:
                writer.i64(position.origin_time)
                writer.u64(position.offset)

    @classmethod
    def decode_from(cls, reader: Reader) -> Positions:
        """Decode the last copied sequence of every origin stream, as encoded by ``encode_into``."""
        positions = cls()
        for _ in range(reader.count()):
            key = reader.text()
            position = positions._known[key.removeprefix(_TIMED)] = Position(reader.u64(), reader.blob())
            if key.startswith(_TIMED):
                position.origin_time, position.offset = reader.i64(), reader.u64()
        return positions


def write_copied_entry(writer: Writer, entry: Copied) -> None:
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
    if entry.origin_time:
        writer.i64(entry.origin_time)
        writer.u64(entry.offset)


def read_copied_entry(reader: Reader) -> Copied:
    """Decode the next ``Copied`` entry from ``reader``."""
    key, previous, seq, identity = reader.text(), reader.u64(), reader.u64(), reader.blob()
    subject: Subject = reader.blob()
    header_size, body = reader.u64(), reader.blob()
    timestamp: Nanos = reader.i64()
    entry = Copied(key, previous, seq, identity, Publish(subject, header_size, body, timestamp))
    if not reader.at_end():
        entry.origin_time, entry.offset = reader.i64(), reader.u64()
    return entry
