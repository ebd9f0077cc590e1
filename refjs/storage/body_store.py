"""The ``BodyStore`` interface, which stores data that does not fit in memory and retrieves it by location."""

from __future__ import annotations

from abc import ABC, abstractmethod
from typing import Final

SEGMENT_SHIFT: Final = 40
"""The number of low bits of a disk location that hold the offset within a segment file.

The remaining high bits of a disk location hold the number of the segment file.
"""
REDUNDANT: Final = b"\xff\xff\xff\xff"
"""The prefix of a blob that is stored twice for redundancy. Compression never puts two such blobs into one block."""


class LostBodyError(Exception):
    """Data in the body store is damaged. ``str(error)`` gives the operator the file name and byte offset."""


class BodyStore(ABC):
    """Stores message bodies and other blobs on disk, and identifies each blob by an integer location.

    A blob's location is never 0, and is never reused while the blob is in use.
    """

    is_strict: bool = False
    """Whether a message that the disk has lost stops the stream instead of being skipped.

    In strict mode, ``LostBodyError`` propagates to the code that applies the log entry.
    """

    @abstractmethod
    def put(self, data: bytes, origin: int = 0) -> int:
        """Store ``data`` and return its location.

        If ``data`` is a modified copy of another record on disk, ``origin`` is the location of the original record.
        Securely erasing a modified copy also erases the original record.
        """

    def put_all(self, pieces: list[bytes]) -> list[int]:
        """Store each blob separately, and return the locations of the blobs."""
        return [self.put(data) for data in pieces]

    def copy(self, offset: int) -> int:
        """Store the blob at ``offset`` again, and return the new location. May raise ``LostBodyError``."""
        return self.put(self.read(offset))

    @abstractmethod
    def read(self, offset: int) -> bytes:
        """Return the blob at ``offset``. Raise ``LostBodyError`` if the disk has lost the blob."""

    @abstractmethod
    def claim(self, offset: int, size: int) -> None:
        """Mark as in use the ``size`` bytes at ``offset``, which were already written as part of a log entry."""

    @abstractmethod
    def release(self, offset: int, size: int) -> None:
        """Mark the ``size`` bytes at ``offset`` as no longer in use."""

    @abstractmethod
    def release_all(self) -> None:
        """Mark all blobs as no longer in use."""
