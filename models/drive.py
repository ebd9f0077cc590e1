"""A simulated drive that can list every possible outcome of a power failure.

The Raft model runs the production log store on this drive. A write is visible immediately and becomes durable after an
fsync. A power failure keeps an arbitrary prefix of the unsynced writes, and the last surviving write may be torn.
Replacing a whole file with ``replace`` is durable immediately, as it is on a real disk.
"""

from __future__ import annotations

from typing import Final, final

from refjs.core.raft.durable_state import DiskStore, Recovered

Files = dict[str, bytes]
type Write = tuple[str, int, bytes]
"""A file name, an offset, and the bytes that replace everything from that offset to the end of the file."""
GROUP: Final = "g"
LOG: Final = f"{GROUP}/log"


@final
class Drive:
    """An in-memory set of files with the same interface as ``Disk``."""

    def __init__(self, durable: Files, *, state_elsewhere: bool = False) -> None:
        """Start with the files in ``durable``. The ``state_elsewhere`` option is passed on to ``DiskStore``."""
        self.state_elsewhere = state_elsewhere
        self.durable = durable.copy()
        self.writes: list[Write] = []
        """The writes since the last fsync."""
        self._files = durable.copy()

    def fork(self) -> Drive:
        """Return an independent copy of the drive."""
        copy = Drive(self.durable, state_elsewhere=self.state_elsewhere)
        copy.writes, copy._files = self.writes.copy(), self._files.copy()
        return copy

    def power_failure_outcomes(self) -> dict[str, Files]:
        """Return every set of files that can survive a power failure, keyed by a short description.

        A power failure keeps a prefix of the unsynced writes, and may also keep the first half of the next write.
        """
        files = self.durable.copy()
        found = {"without a write": files}
        for number, (name, at, data) in enumerate(self.writes, 1):
            if len(data) > 1:
                found[f"with half of write {number}"] = {
                    **files,
                    name: files.get(name, b"")[:at] + data[: len(data) // 2],
                }
            files = {**files, name: files.get(name, b"")[:at] + data}
            found[f"with {number} of {len(self.writes)} writes"] = files
        return found

    def sync_now(self) -> None:
        """Make all writes so far durable."""
        self.durable, self.writes = self._files.copy(), []

    def append(self, name: str, data: bytes) -> None:
        """Append ``data`` to the file ``name``."""
        self._write(name, len(self.read(name)), data)

    def truncate(self, name: str, size: int) -> None:
        """Truncate the file ``name`` to ``size`` bytes."""
        if size < len(self.read(name)):
            self._write(name, size, b"")

    def _write(self, name: str, at: int, data: bytes) -> None:
        self.writes.append((name, at, data))
        self._files[name] = self.read(name)[:at] + data

    def overwrite(self, name: str, at: int, data: bytes) -> None:
        """Overwrite part of the file with ``data``, starting at offset ``at``."""
        self._write(name, at, data + self.read(name)[at + len(data) :])

    def replace(self, name: str, data: bytes) -> None:
        """Durably replace the contents of the file ``name`` with ``data``."""
        self.writes = [write for write in self.writes if write[0] != name]
        self.durable[name] = self._files[name] = data

    def link(self, name: str, other: str) -> None:
        """Durably copy the current contents of the file ``name`` to the file ``other``."""
        self.replace(other, self.read(name))

    def remove(self, name: str) -> None:
        """Durably remove the file ``name``."""
        self.writes = [write for write in self.writes if write[0] != name]
        for files in (self.durable, self._files):
            files.pop(name, None)

    def read(self, name: str) -> bytes:
        """Return the contents of the file ``name``, or empty bytes if the file does not exist."""
        return self._files.get(name, b"")

    def read_part(self, name: str, at: int, size: int) -> bytes:
        """Return up to ``size`` bytes of the file, starting at offset ``at``."""
        return self.read(name)[at : at + size]

    def list(self, prefix: str) -> list[str]:
        """Return the file names that start with ``prefix``, in sorted order."""
        return sorted(name for name in self._files if name.startswith(prefix))


def open_log_store(drive: Drive) -> tuple[DiskStore, Recovered]:
    """Open the production log store on ``drive``, and return the store and its recovered state."""
    store = DiskStore(drive, GROUP, state_elsewhere=drive.state_elsewhere)
    return store, store.recover()
