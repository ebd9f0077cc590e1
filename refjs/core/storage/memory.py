"""An in-memory implementation of ``Disk``, for tests and for servers that do not persist data."""

from __future__ import annotations

from typing import final


@final
class MemoryDisk:
    """A disk whose files are byte arrays. Operations never fail, and all data is durable while the object exists."""

    def __init__(self) -> None:
        self._files: dict[str, bytearray] = {}

    def append(self, name: str, data: bytes) -> None:
        """Append ``data`` to the file ``name``, and create the file if it does not exist."""
        file = self._files.get(name)
        if file is None:
            self._files[name] = bytearray(data)
        else:
            file += data

    def read(self, name: str) -> bytes:
        """Return the contents of the file ``name``, or empty bytes if the file does not exist."""
        return bytes(self._files.get(name, b""))

    def read_part(self, name: str, at: int, size: int) -> bytes:
        """Return up to ``size`` bytes of the file ``name``, starting at offset ``at``."""
        return bytes(self._files.get(name, b"")[at : at + size])

    def measure_files(self) -> int:
        """Return the total size of the files."""
        return sum([len(file) for file in self._files.values()])

    def overwrite(self, name: str, at: int, data: bytes) -> None:
        """Overwrite the bytes at offset ``at`` in the file ``name`` with ``data``."""
        self._files[name][at : at + len(data)] = data

    def sync_now(self) -> None:
        """Do nothing, because an in-memory disk needs no fsync."""

    def truncate(self, name: str, size: int) -> None:
        """Truncate the file ``name`` to ``size`` bytes."""
        file = self._files.get(name)
        if file is not None:
            del file[size:]

    def replace(self, name: str, data: bytes) -> None:
        """Replace the contents of the file ``name`` with ``data``."""
        self._files[name] = bytearray(data)

    def link(self, name: str, other: str) -> None:
        """Create ``other`` as a hard link to the file ``name``."""
        self._files[other] = self._files[name]

    def remove(self, name: str) -> None:
        """Remove the file ``name`` if it exists."""
        self._files.pop(name, None)

    def list(self, prefix: str) -> list[str]:
        """Return the sorted names of the files that start with ``prefix``."""
        return sorted(name for name in self._files if name.startswith(prefix))

    def fork(self) -> MemoryDisk:
        """Return an independent copy of the disk."""
        copy = MemoryDisk()
        copy._files = {name: bytearray(file) for name, file in self._files.items()}
        return copy
