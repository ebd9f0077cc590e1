"""The ``BodyStore`` seam: where bytes are put that are too many for memory, and found again by their place."""

from __future__ import annotations

from abc import ABC, abstractmethod
from typing import Final

SEGMENT_SHIFT: Final = 40
"""A place is the number of a segment and, in this many bits below it, an offset there."""


class LostBodyError(Exception):
    """What was put in the body store is damaged; ``str(error)`` names the file and the byte, for an operator."""


class BodyStore(ABC):
    """Keeps blobs; a place is never 0 and never given twice while what is there is in use."""

    is_strict: bool = False
    """Whether a message that is lost stops the stream: ``LostBodyError`` then reaches the server that began to apply an
    entry."""

    @abstractmethod
    def put(self, data: bytes, origin: int = 0) -> int:
        """Keep ``data`` and return its place; ``origin`` is that of something it was made from, erased with it."""

    def put_all(self, pieces: list[bytes]) -> list[int]:
        """Keep many blobs, each by itself; return their places."""
        return [self.put(data) for data in pieces]

    @abstractmethod
    def read(self, offset: int) -> bytes:
        """Return what was put at ``offset``; raise ``LostBodyError`` where the disk has lost it."""

    @abstractmethod
    def claim(self, offset: int, size: int) -> None:
        """Note that ``size`` bytes which came to ``offset`` by another way, with an entry of the log, are in use."""

    @abstractmethod
    def release(self, offset: int, size: int) -> None:
        """Note that the ``size`` bytes at ``offset`` are in use no more."""

    @abstractmethod
    def release_all(self) -> None:
        """Note that nothing is in use any more."""
