"""The ``Disk`` interface: all of the file system operations that the core uses.

A write is visible to reads immediately, but is durable only after an fsync. The core requests an fsync with the effect
``SyncDisk(ticket)``. The event ``DiskSynced(ticket)`` confirms that all earlier appends will survive a power failure.

The server implements this interface with real files. The simulator's implementation can lose unsynced data, tear writes
and flip bits.
"""

from __future__ import annotations

from typing import Protocol


class DiskError(Exception):
    """A disk operation failed, for example because the disk is full, read-only or missing.

    ``str(error)`` is a one-sentence message for the operator.
    """


class NotAllowed(DiskError):  # noqa: N818 - named after the condition
    """The disk works and the file exists, but this process lacks permission for the operation."""


class Unreadable(DiskError):  # noqa: N818 - named after the condition
    """A read failed, for example because of a bad sector or an outage of a network file system.

    The data may be intact, so the caller must not treat it as lost. A later read can succeed.
    """


class DiskFull(DiskError):  # noqa: N818 - named after the condition
    """A write failed for lack of space and left the file's contents unchanged, so it can be retried."""


class FileTooLarge(DiskError):  # noqa: N818 - named after the condition
    """A write would have exceeded the limit for the size of one file, and has left the file's contents unchanged."""


class Disk(Protocol):
    """A flat set of files, named by slash-separated paths. Every method may raise ``DiskError``.

    A disk may also have a method ``space()`` that returns its free bytes and its total bytes, or None if they are
    unknown. JetStream then keeps working when the disk is full (``storage.headroom``).
    """

    def append(self, name: str, data: bytes) -> None:
        """Append ``data`` to the file ``name``, and create the file if it does not exist."""

    def read(self, name: str) -> bytes:
        """Return the contents of the file ``name``, or empty bytes if the file does not exist."""

    def read_part(self, name: str, at: int, size: int) -> bytes:
        """Return up to ``size`` bytes of the file ``name`` from offset ``at``. A missing file reads as empty."""

    def overwrite(self, name: str, at: int, data: bytes) -> None:
        """Overwrite the bytes at offset ``at`` in the file ``name`` with ``data``."""

    def sync_now(self) -> None:
        """Make all earlier writes durable before returning."""

    def truncate(self, name: str, size: int) -> None:
        """Truncate the file ``name`` to ``size`` bytes."""

    def replace(self, name: str, data: bytes) -> None:
        """Atomically replace the contents of the file ``name`` with ``data``.

        A replaced file may become durable before earlier writes to other files do.
        """

    def link(self, name: str, other: str) -> None:
        """Create ``other`` as a hard link to ``name``. The link keeps the old contents if ``name`` is replaced."""

    def remove(self, name: str) -> None:
        """Remove the file ``name`` if it exists."""

    def list(self, prefix: str) -> list[str]:
        """Return the sorted names of the files that start with ``prefix``."""
