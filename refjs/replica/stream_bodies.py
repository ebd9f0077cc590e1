"""On-disk storage of a stream's message bodies, either inside their log entries or as separate records."""

from __future__ import annotations

from struct import Struct
from typing import Final, final

from refjs.replica.entries import GroupCodec
from refjs.storage.body_store import BodyStore, LostBodyError
from refjs.storage.cipher import WrongKey
from refjs.storage.codec import CorruptData
from refjs.storage.segments import Segments
from refjs.stream.copied import Copied
from refjs.stream.entries import Publish

MARK: Final = Struct("<Q")
"""The 8-byte prefix of every record in a stream's segment files.

The prefix of a log entry is the stream's last sequence before the entry. The prefix of a separately stored message body
is the disk location of the record that the body was derived from, or 0.
"""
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

    def read(self, location: int) -> bytes:
        try:
            index, data = self.segments.read(location)
            if index == 0:
                return data[MARK.size :]
            entry = self._codec.decode(data[MARK.size :])
        except (CorruptData, WrongKey) as error:
            raise LostBodyError(str(error)) from error
        if isinstance(entry, Copied):
            return entry.message.body
        if not isinstance(entry, Publish):
            raise LostBodyError(f"entry {index} is not a message")
        return entry.body

    def claim(self, location: int, size: int) -> None:
        self.segments.usage.claim(location, size + _OVERHEAD)

    def release(self, location: int, size: int) -> None:
        self.segments.usage.release(location, size + _OVERHEAD)

    def release_all(self) -> None:
        self.segments.usage.release_all()

    def erase(self, location: int) -> None:
        """Overwrite the message body at ``location``, and also the original record if the body is a modified copy.

        Do nothing if the message body is unreadable.
        """
        try:
            index, data = self.segments.read(location)
        except (LostBodyError, WrongKey):
            return
        origin: int = MARK.unpack_from(data)[0] if index == 0 else 0
        self.segments.erase(location)
        if origin:
            self.segments.erase(origin)
