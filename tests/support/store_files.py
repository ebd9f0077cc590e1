"""Searches and damages the files of a real server's store, without using the server's own storage code."""

import re
import zlib
from contextlib import suppress
from pathlib import Path
from typing import Final

_ZLIB_HEADER: Final = re.compile(rb"\x78[\x01\x5e\x9c\xda]")
_BLOCK_MAX: Final = 1 << 17
"""More than the size of a compressed block, unless the block holds a very large message."""


def read_files(store: Path) -> dict[Path, bytes]:
    """Return the contents of the files under ``store``. The server may be running."""
    while True:
        with suppress(FileNotFoundError):  # The data may have moved to a file that was not listed, so start again.
            return {path: path.read_bytes() for path in sorted(store.rglob("*")) if not path.is_dir()}


def files_with(store: Path, text: bytes) -> list[Path]:
    """Return the files under ``store`` that contain ``text``, either verbatim or in a compressed block."""
    return [path for path, data in read_files(store).items() if text in data or _is_compressed_in(data, text)]


def _is_compressed_in(data: bytes, text: bytes) -> bool:
    for header in _ZLIB_HEADER.finditer(data):
        with suppress(zlib.error):
            if text in zlib.decompressobj().decompress(data[header.start() : header.start() + _BLOCK_MAX]):
                return True
    return False


def overwrite(path: Path, offset: int, data: bytes) -> None:
    """Overwrite a range of a file in place, so that a server that has the file open sees the change."""
    with path.open("r+b") as file:
        file.seek(offset)
        file.write(data)


def corrupt(store: Path, text: bytes) -> list[Path]:
    """Flip one bit in every verbatim copy of ``text`` under ``store``, and return the damaged files."""
    damaged = {path: data for path, data in read_files(store).items() if text in data}
    for path, data in damaged.items():
        for found in re.finditer(re.escape(text), data):
            overwrite(path, found.start(), bytes([text[0] ^ 1]))
    return list(damaged)
