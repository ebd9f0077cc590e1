"""Reads the tar archive that nats-server sent as a backup before 2.15 (STR-SNAP-006).

The archive arrives in pieces, and a file is passed on in pieces too. No name is ever used as a path.
"""

from abc import ABC, abstractmethod
from typing import Final, final

from refjs.core.storage.codec import CorruptData

_BLOCK: Final = 512
_REGULAR: Final = b"0"
_EXTENDED: Final = b"x"
"""The type of a PAX header, which holds what does not fit into the next header, such as a long name."""
_EXTENDED_MAX: Final = 1 << 16
_INVALID: Final = "archive/tar: invalid tar header"


class TarFiles(ABC):
    """The receiver of an archive's files. Each method may raise ``CorruptData``."""

    @abstractmethod
    def begin_file(self, name: bytes, size: int) -> None:
        """Start a file of ``size`` bytes."""

    @abstractmethod
    def add_content(self, data: bytes) -> None:
        """Take the next piece of the current file."""

    @abstractmethod
    def end_file(self) -> None:
        """Finish the current file."""


@final
class TarReader:
    """Parses an archive. Invalid input raises ``CorruptData``."""

    def __init__(self) -> None:
        self._rest = b""
        self._left = 0
        """The number of bytes of the current file that have not arrived yet."""
        self._padding = 0
        self._long_name = b""
        self.ended = False
        """Whether the end marker has been read. Any data after the end marker is ignored."""

    def feed(self, data: bytes, files: TarFiles) -> None:
        """Add a piece of the archive, and pass its contents to ``files``."""
        data, at = self._rest + data, 0
        while at < len(data) and not self.ended:
            if self._left:
                piece = data[at : at + self._left]
                at += len(piece)
                self._left -= len(piece)
                files.add_content(piece)
                if not self._left:
                    files.end_file()
                continue
            end = self._read_header(data, at + self._padding, files)
            if not end:
                break
            at = end
        self._rest = data[at:]

    def end(self) -> None:
        """Raise ``CorruptData`` if the archive is incomplete."""
        if not self.ended:
            raise CorruptData("unexpected EOF")

    def _read_header(self, data: bytes, at: int, files: TarFiles) -> int:
        """Read the header at offset ``at``. Return its end offset, or 0 if it has not arrived completely."""
        end = at + _BLOCK
        if end > len(data):
            return 0
        header = data[at:end]
        if not any(header):
            self.ended = True
            return end
        # The checksum counts its own eight bytes as spaces.
        if _parse_octal(header[148:156]) != sum(header[:148]) + sum(b" " * 8) + sum(header[156:]):
            raise CorruptData(_INVALID)
        kind, size = header[156:157], _parse_octal(header[124:136])
        if kind == _EXTENDED and size <= _EXTENDED_MAX:
            if end + size > len(data):
                return 0
            self._long_name = _find_extended_path(data[end : end + size])
            end += size
        elif kind == _REGULAR:
            name, prefix = header[:100].partition(b"\0")[0], header[345:500].partition(b"\0")[0]
            files.begin_file(self._long_name or (prefix + b"/" + name if prefix else name), size)
            self._long_name, self._left = b"", size
            if not size:
                files.end_file()
        else:
            raise CorruptData("unexpected content: the archive holds something other than files")
        self._padding = -size % _BLOCK
        return end


def _parse_octal(field: bytes) -> int:
    digits = field.strip(b" \0")
    if not digits or digits.strip(b"01234567"):
        raise CorruptData(_INVALID)
    return int(digits, 8)


def _find_extended_path(records: bytes) -> bytes:
    """Return the path in the lines ``<length> <key>=<value>``, or empty bytes. A valid name has no line break."""
    for line in records.split(b"\n"):
        key, _, value = line.partition(b" ")[2].partition(b"=")
        if key == b"path":
            return value
    return b""
