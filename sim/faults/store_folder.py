"""The store of a real server, as the faults that damage files see it."""

import os
import shutil
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import final

from sim.histories.file_change import FileChange, diff_file_contents


@final
class StoreFolder:
    """The files in a server's store directory, named relative to its ``jetstream`` folder."""

    def __init__(self, directory: Path, before_damage: Callable[[], None] = lambda: None) -> None:
        self.directory = directory
        self.is_damaged = False
        """Whether a fault has corrupted a file since the store was last wiped."""
        self.on_change: Callable[[FileChange], None] = lambda _: None
        self._before_damage = before_damage
        self._root = directory / "jetstream"

    def list_paths(self) -> Sequence[Path]:
        """Return the sorted paths of all files."""
        return sorted(Path(folder, file) for folder, _, files in os.walk(self._root) for file in files)

    def list(self, prefix: str) -> Sequence[str]:
        """Return the sorted names of the files that start with ``prefix``."""
        names = (path.relative_to(self._root).as_posix() for path in self.list_paths())
        return sorted(name for name in names if name.startswith(prefix))

    def read(self, name: str) -> bytes:
        """Return the content of a file, or empty bytes if the file does not exist."""
        return self.read_part(name, 0, -1)

    def read_part(self, name: str, at: int, size: int) -> bytes:
        """Return up to ``size`` bytes of a file, starting at offset ``at``."""
        with suppress(FileNotFoundError), (self._root / name).open("rb") as file:
            file.seek(at)
            return file.read(size)
        return b""

    def tamper(self, name: str, data: bytes) -> None:
        """Replace the content of a file, unless the server has removed the file's folder."""
        self._before_damage()
        self.is_damaged = True
        with suppress(FileNotFoundError):
            change = diff_file_contents(name, self.read(name), data)
            (self._root / name).write_bytes(data)
            self.on_change(change)

    def wipe(self) -> None:
        """Erase all files."""
        self._before_damage()
        self.is_damaged = False
        shutil.rmtree(self.directory, ignore_errors=True)
