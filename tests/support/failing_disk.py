"""A disk that accepts a given number of writes and then fails, as if it were full or broken or its server had died.

It can also hide files, as from a process without permission to read them.
"""

from __future__ import annotations

from refjs.core.storage.disk import Disk, DiskError, NotAllowed, Unreadable


class FailingDisk:
    """Wraps ``inner``. After ``left`` more writes, each further write raises ``failure`` and changes nothing."""

    def __init__(self, inner: Disk, failure: Exception | None = None, left: int = -1) -> None:
        self._inner = inner
        self._failure = DiskError("write: no space left on device") if failure is None else failure
        self.left = left
        """The number of writes that will still succeed. A negative number means no limit."""
        self.hidden = ""
        """Reading a file with this prefix fails with a permission error."""
        self.broken = ""
        """Reading a file with this prefix fails with an I/O error."""
        self.unreadable = ""
        """A file that cannot be read as a whole, because one of its sectors is bad."""

    def _take(self) -> Disk:
        if self.left == 0:
            raise self._failure
        self.left -= 1
        return self._inner

    def _look(self, name: str) -> Disk:
        if self.hidden and name.startswith(self.hidden):
            raise NotAllowed(f"read {name}: permission denied")
        if self.broken and name.startswith(self.broken):
            raise Unreadable(f"read {name}: input/output error")
        return self._inner

    def append(self, name: str, data: bytes) -> None:
        self._take().append(name, data)

    def overwrite(self, name: str, at: int, data: bytes) -> None:
        self._take().overwrite(name, at, data)

    def truncate(self, name: str, size: int) -> None:
        self._take().truncate(name, size)

    def replace(self, name: str, data: bytes) -> None:
        self._take().replace(name, data)
        if name == self.broken:  # The broken file has been replaced.
            self.broken = ""

    def link(self, name: str, other: str) -> None:
        self._take().link(name, other)
        if name == self.broken:  # A file is linked only before it is replaced, so the damage follows the link.
            self.broken = other

    def remove(self, name: str) -> None:
        self._take().remove(name)
        if name == self.broken:
            self.broken = ""

    def sync_now(self) -> None:
        self._take().sync_now()

    def read(self, name: str) -> bytes:
        if name == self.unreadable:
            raise Unreadable(f"read {name}: input/output error")
        return self._look(name).read(name)

    def read_part(self, name: str, at: int, size: int) -> bytes:
        return self._look(name).read_part(name, at, size)

    def list(self, prefix: str) -> list[str]:
        return self._inner.list(prefix)
