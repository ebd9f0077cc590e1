"""A view of a disk through which a log can be inspected without being repaired."""

from __future__ import annotations

from typing import final

from refjs.core.storage.disk import Disk


@final
class ReadOnlyDisk:
    """A ``Disk`` that ignores writes, so that opening a log does not truncate, repair or remove its files."""

    def __init__(self, disk: Disk) -> None:
        self._disk = disk

    def read(self, name: str) -> bytes:
        """Return the contents of the file ``name``, or empty bytes if the file does not exist."""
        return self._disk.read(name)

    def read_part(self, name: str, at: int, size: int) -> bytes:
        """Return up to ``size`` bytes of the file ``name``, starting at offset ``at``."""
        return self._disk.read_part(name, at, size)

    def list(self, prefix: str) -> list[str]:
        """Return the sorted names of the files that start with ``prefix``."""
        return self._disk.list(prefix)

    def append(self, name: str, data: bytes) -> None:
        """Do nothing."""

    def overwrite(self, name: str, at: int, data: bytes) -> None:
        """Do nothing."""

    def sync_now(self) -> None:
        """Do nothing."""

    def truncate(self, name: str, size: int) -> None:
        """Do nothing."""

    def replace(self, name: str, data: bytes) -> None:
        """Do nothing."""

    def link(self, name: str, other: str) -> None:
        """Do nothing."""

    def remove(self, name: str) -> None:
        """Do nothing."""
