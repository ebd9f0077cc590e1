"""The ``BodyStore`` interface, which stores data that does not fit in memory and retrieves it by location."""

from __future__ import annotations

from abc import ABC, abstractmethod
from typing import Final

SEGMENT_SHIFT: Final = 40
"""The number of low bits in a location that hold the offset within a segment. The high bits hold the segment number."""


class LostBodyError(Exception):
    """Data in the body store is damaged. ``str(error)`` gives the operator the file name and byte offset."""


class BodyStore(ABC):
    """Stores blobs by location. A location is never 0, and is never reused while its blob is in use."""

    is_strict: bool = False
    """Whether a lost message stops the stream.

    If so, ``LostBodyError`` propagates to the code that applies the entry.
    """

    @abstractmethod
    def put(self, data: bytes, origin: int = 0) -> int:
        """Store ``data`` and return its location.

        ``origin`` is the location of the record from which the data was derived. Erasing the data also erases that
        record.
        """

    def put_all(self, pieces: list[bytes]) -> list[int]:
        """Store each blob separately, and return the locations of the blobs."""
        return [self.put(data) for data in pieces]

    @abstractmethod
    def read(self, offset: int) -> bytes:
        """Return the blob at ``offset``. Raise ``LostBodyError`` if the disk has lost the blob."""

    @abstractmethod
    def claim(self, offset: int, size: int) -> None:
        """Mark ``size`` bytes at ``offset`` as in use. The bytes were already written as part of a log entry."""

    @abstractmethod
    def release(self, offset: int, size: int) -> None:
        """Mark the ``size`` bytes at ``offset`` as no longer in use."""

    @abstractmethod
    def release_all(self) -> None:
        """Mark all blobs as no longer in use."""
