"""The ``BodyStore`` interface, which stores data that does not fit in memory and retrieves it by location."""

from abc import ABC, abstractmethod
from collections.abc import Callable
from struct import Struct
from typing import Final, NamedTuple, final

from refjs.core.storage.disk import Unreadable
from refjs.core.types.internal_sizes import Sizes

SEGMENT_SHIFT: Final = 40
"""The number of low bits of a disk location that hold the offset within a segment file.

The remaining high bits of a disk location hold the number of the segment file.
"""
REDUNDANT: Final = b"\xff\xff\xff\xff"
"""The prefix of a blob that is stored twice for redundancy. Compression never puts two such blobs into one block."""
LABEL: Final = Struct("<QqII")
"""The label of a body in a record of its own: its sequence, timestamp, subject checksum and header size."""


@final
class Survivor(NamedTuple):
    """A message that was found in a record, without the index. A label gives only the checksum of the ``subject``."""

    location: int
    size: int
    header_size: int
    ts: int
    subject: bytes | int
    may_differ: bool = False
    """Whether the stream may have changed the message before storing it, so that this log entry is not a true copy."""


class LostBodyError(Exception):
    """Data in the body store is damaged. ``str(error)`` gives the operator the file name and byte offset."""


class UnreadableMessage(Unreadable):
    """The disk has failed a read of the body or the index page of the message ``seq``, which is in ``body_store``."""

    def __init__(self, reason: str, body_store: BodyStore, seq: int) -> None:
        super().__init__(reason)
        self.body_store = body_store
        self.seq = seq


class DamagedPage(UnreadableMessage):
    """Both copies of the index page of the message ``seq`` are damaged.

    It interrupts an operation as a failed read does. Waiting cannot help, so the stream's index is then replaced.
    """


class BodyStore(ABC):
    """Stores message bodies and other blobs on disk, and identifies each blob by an integer location.

    A blob's location is never 0, and is never reused while the blob is in use.
    """

    sizes: Sizes
    """The sizes with which the files are written. The messages in the files are indexed with the same sizes."""
    is_strict: bool = False
    """Whether a message that the disk has lost stops the stream instead of being skipped.

    In strict mode, ``LostBodyError`` propagates to the code that applies the log entry.
    """
    is_shared: bool = False
    """Whether other servers have the same messages, so that this server can fetch what its disk has lost."""

    @property
    def needs_body_labels(self) -> bool:
        """Whether ``store_body`` and ``copy`` need a label, because only this server has the messages."""
        return False

    @abstractmethod
    def store_body(self, data: bytes, origin: int = 0, label: bytes = b"") -> int:
        """Store ``data`` and return its location.

        If ``data`` is a copy of part of another record, ``origin`` is the location of that record. A secure delete
        erases both. ``label`` identifies the message, so that a lost index page can be rebuilt.
        """

    def store_blobs(self, pieces: list[bytes]) -> list[int]:
        """Store each blob separately, and return the locations of the blobs."""
        return [self.store_body(data) for data in pieces]

    def copy(self, offset: int, label: bytes = b"") -> int:
        """Store the blob at ``offset`` again, and return the new location. May raise ``LostBodyError``."""
        return self.store_body(self.read(offset), 0, label)

    def mark_record_unindexed(self, offset: int) -> None:
        """Record that the record at ``offset`` holds message data that the index does not refer to."""

    def mark_all_unused_as_stray(self) -> None:
        """Record that any unused record may hold message data, because a damaged copy no longer names its original."""

    def max_secure_delete_rewrite_size(self) -> int:
        """Return the size of the largest file that a secure delete may have to write again."""
        return 0

    def merge_damaged_copies(self, offset: int, other: int) -> bytes:
        """Return a blob whose two copies are damaged in different places. Raise ``LostBodyError`` if that fails."""
        raise LostBodyError("both copies of an index page are damaged")

    def find_intact_messages(self, lowest: int, highest: int, is_wanted: Callable[[int], bool]) -> dict[int, Survivor]:
        """Read the segments from ``lowest`` to ``highest``, and return the wanted messages in them by sequence."""
        return {}

    @abstractmethod
    def read(self, offset: int) -> bytes:
        """Return the blob at ``offset``. Raise ``LostBodyError`` if it is damaged, or else ``Unreadable``."""

    @abstractmethod
    def read_intact(self, offsets: list[int]) -> list[bytes]:
        """Return the blobs at ``offsets``. If one cannot be read, return a shorter list instead of raising an error."""

    @abstractmethod
    def mark_in_use(self, offset: int, size: int) -> None:
        """Mark as in use the ``size`` bytes at ``offset``, which were already written as part of a log entry."""

    @abstractmethod
    def release(self, offset: int, size: int) -> None:
        """Mark the ``size`` bytes at ``offset`` as no longer in use."""

    @abstractmethod
    def mark_all_unused(self) -> None:
        """Mark all blobs as no longer in use."""
