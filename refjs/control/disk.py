"""The in-memory disk of a test server, which can be full, can lose unsynced data, and is cheap to copy."""

from __future__ import annotations

from bisect import bisect_left, insort
from collections.abc import Mapping
from typing import final

from refjs.core.storage.disk import DiskError, DiskFull


@final
class _File:
    """The content of a file. A file from a snapshot shares its bytes with the snapshot until it is changed."""

    __slots__ = ("data",)

    def __init__(self, data: bytes) -> None:
        self.data: bytes | bytearray = data

    def writable_buffer(self) -> bytearray:
        """Return the content as a buffer that only this file uses."""
        if not isinstance(self.data, bytearray):
            self.data = bytearray(self.data)
        return self.data


@final
class VolatileDisk:
    """A ``refjs.core.storage.disk.Disk`` on which appended data is durable only after an fsync.

    Every other kind of write is durable immediately, together with all earlier writes. A power failure therefore leaves
    the files as they were at some earlier moment.
    """

    def __init__(self, files: Mapping[str, bytes] | None = None) -> None:
        self._files = {name: _File(data) for name, data in (files or {}).items()}
        self._names = sorted(self._files)
        """The sorted file names, so that listing one stream does not scan the files of all streams."""
        self._unsynced: dict[str, int] = {}
        """The durable size of each file with unsynced appends, or -1 if the file itself is not durable."""
        self.is_full = False
        self.capacity = -1
        """The number of bytes that the disk holds, or -1 for no limit. Deleting files frees space."""
        self.writes = 0
        self.blocking_syncs = 0
        """The number of fsyncs for which the server has waited without doing other work."""

    def _add_file(self, name: str, file: _File) -> None:
        if name not in self._files:
            insort(self._names, name)
        self._files[name] = file

    @property
    def used_bytes(self) -> int:
        """The total size of the files. Hard links to one file count once."""
        return sum({id(file): len(file.data) for file in self._files.values()}.values())

    def space(self) -> tuple[int, int] | None:
        """Return the free bytes and the capacity, or None if the capacity is unlimited."""
        return None if self.capacity < 0 else (max(0, self.capacity - self.used_bytes), self.capacity)

    def _check_space_and_count_write(self, name: str, size: int) -> None:
        if self.is_full:
            raise DiskError(f"write {name}: no space left on device")
        if self.capacity >= 0 and self.used_bytes + size > self.capacity:
            raise DiskFull(f"write {name}: no space left on device")
        self.writes += 1

    def append(self, name: str, data: bytes) -> None:
        """Append ``data`` to the file ``name``, and create the file if it does not exist."""
        self._check_space_and_count_write(name, len(data))
        file = self._files.get(name)
        self._unsynced.setdefault(name, -1 if file is None else len(file.data))
        if file is None:
            self._add_file(name, _File(data))
        else:
            file.writable_buffer().extend(data)

    def read(self, name: str) -> bytes:
        """Return the contents of the file ``name``, or empty bytes if the file does not exist."""
        file = self._files.get(name)
        return b"" if file is None else bytes(file.data)

    def read_part(self, name: str, at: int, size: int) -> bytes:
        """Return up to ``size`` bytes of the file ``name``, starting at offset ``at``."""
        file = self._files.get(name)
        return b"" if file is None else bytes(file.data[at : at + size])

    def overwrite(self, name: str, at: int, data: bytes) -> None:
        """Overwrite the bytes at offset ``at`` in the file ``name`` with ``data``."""
        self.sync()
        file = self._files.get(name)
        if file is not None:
            file.writable_buffer()[at : at + len(data)] = data

    def sync(self) -> None:
        """Make all writes durable."""
        self._unsynced.clear()

    def sync_now(self) -> None:
        """Make all writes durable while the server waits."""
        self.blocking_syncs += 1
        self.sync()

    def truncate(self, name: str, size: int) -> None:
        """Truncate the file ``name`` to ``size`` bytes."""
        self.sync()
        file = self._files.get(name)
        if file is not None:
            del file.writable_buffer()[size:]

    def replace(self, name: str, data: bytes) -> None:
        """Replace the contents of the file ``name`` with ``data``."""
        self._check_space_and_count_write(name, len(data))
        self.sync()
        self._add_file(name, _File(data))

    def link(self, name: str, other: str) -> None:
        """Create ``other`` as a hard link to the file ``name``."""
        self.sync()
        file = self._files.get(name)
        if file is not None:
            self._add_file(other, file)

    def remove(self, name: str) -> None:
        """Remove the file ``name`` if it exists."""
        if self._files.pop(name, None) is not None:
            del self._names[bisect_left(self._names, name)]
            self.sync()

    def list(self, prefix: str) -> list[str]:
        """Return the sorted names of the files that start with ``prefix``."""
        first = end = bisect_left(self._names, prefix)
        while end < len(self._names) and self._names[end].startswith(prefix):
            end += 1
        return self._names[first:end]

    def discard_unsynced(self) -> None:
        """Discard the data that was appended since the last fsync, as a power failure does."""
        unsynced, self._unsynced = self._unsynced, {}
        for name, size in unsynced.items():
            if size < 0:
                self.remove(name)
            else:
                self.truncate(name, size)

    def file_contents(self) -> dict[str, bytes]:
        """Return the contents of all files."""
        return {name: bytes(file.data) for name, file in self._files.items()}
