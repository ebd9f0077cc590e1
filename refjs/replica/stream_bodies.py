"""On-disk storage of a stream's message bodies, either inside their log entries or as separate records."""

from __future__ import annotations

from contextlib import suppress
from struct import Struct
from typing import Final, final

from refjs.replica.entries import GroupCodec, published_body
from refjs.storage.body_store import REDUNDANT, BodyStore, LostBodyError
from refjs.storage.cipher import WrongKey
from refjs.storage.codec import CorruptData
from refjs.storage.disk import Unreadable
from refjs.storage.log_segments import IN_ENTRY
from refjs.storage.segments import Segments
from refjs.stream.copied import Copied

MARK: Final = Struct("<Q")
"""The 8-byte prefix of every record in a stream's segment files.

The prefix of a log entry is the stream's last sequence before the entry. The prefix of a separately stored message body
is the disk location of the record that the body was derived from, or 0.
"""
MARK_SIZE: Final = 8
_NO_ORIGIN: Final = MARK.pack(0)
_OVERHEAD: Final = 40
"""The approximate number of bytes that a message occupies in a segment in addition to its body."""


@final
class StreamBodies(BodyStore):
    """The body store of a stream whose log is stored in ``segments``.

    Most message bodies are not stored a second time, but are read directly from the log entry that published them.
    """

    def __init__(self, segments: Segments) -> None:
        self.segments = segments
        self._codec = GroupCodec()

    def put(self, data: bytes, origin: int = 0) -> int:
        location = self.segments.put(MARK.pack(origin) + data)
        self.claim(location, len(data))
        return location

    def put_all(self, pieces: list[bytes]) -> list[int]:
        locations = self.segments.put_all(pieces, _NO_ORIGIN)
        if locations:  # All of the records are in the same segment.
            self.claim(locations[0], sum(map(len, pieces)) + _OVERHEAD * (len(pieces) - 1))
        return locations

    def copy(self, location: int) -> int:
        body, origin = self.read_with_origin(location)
        return self.put(body, origin)

    def read(self, location: int) -> bytes:
        return self.read_with_origin(location)[0]

    def read_with_origin(self, location: int) -> tuple[bytes, int]:
        """Return the body at ``location``, and the location of the record from which it was derived, or 0."""
        if location & IN_ENTRY:
            return self.segments.logs.body(location, self.segments.usage), 0
        try:
            index, data = self.segments.read(location)
            if index == 0:
                return data[MARK_SIZE:], int.from_bytes(data[:MARK_SIZE], "little")
            body = published_body(data, MARK_SIZE)
            if body is not None:
                return body, 0
            entry = self._codec.decode(data[MARK_SIZE:])
        except (CorruptData, WrongKey) as error:
            raise LostBodyError(str(error)) from error
        if not isinstance(entry, Copied):
            raise LostBodyError(f"entry {index} is not a message")
        return entry.message.body, 0

    def origin_of(self, location: int) -> int:
        """Return the location of the record from which the body at ``location`` was derived, or 0 if none is known."""
        try:
            return self.read_with_origin(location)[1]
        except LostBodyError:
            return 0

    def compress(self) -> None:
        """Compress the next part of the oldest completed segment that is still uncompressed."""
        self.segments.compress(_NO_ORIGIN + REDUNDANT)

    def claim(self, location: int, size: int) -> None:
        self.segments.usage.claim(location, size + _OVERHEAD)

    def release(self, location: int, size: int) -> None:
        self.segments.usage.release(location, size + _OVERHEAD)

    def release_all(self) -> None:
        self.segments.usage.release_all()

    def erase(self, location: int) -> None:
        """Overwrite the record at ``location``, and also the original record if the body is a modified copy."""
        origin = self.origin_of(location)
        for each in (location, origin) if origin else (location,):
            with suppress(Unreadable):  # Data that the disk cannot read does not need to be erased.
                self.segments.erase(each)
