"""Corruption of stored files: flipped bits, truncation, and pages that revert to stale content.

Each corruption fault targets a category of files, such as all Raft logs, all vote files, or only the metadata log. The
file and the offset to corrupt are chosen at random.
"""

import re
from collections.abc import Sequence
from dataclasses import dataclass
from enum import StrEnum, unique
from typing import Final, Protocol, assert_never, final

from refjs.core.storage.store_format import MARKERS
from refjs.core.types.rng import Rng
from sim.world.disk import VOTES

CHUNK: Final = 4096
"""The size in bytes of a disk page, which is the unit in which a fault reverts a file to stale content."""
_LAST: Final = 64
"""The approximate size in bytes of a Raft hard state record or a short log record."""
_LOG: Final = "/log"
_META: Final = "_meta_/"
_BODIES: Final = "/shelf/"
_KEY: Final = re.compile(r"~\w+")
"""Matches the part of a file name that identifies the file's encryption key."""
_STANDALONE_META: Final = "meta.d/log"
_STANDALONE_STREAMS: Final = "streams/"


@unique
class FileClass(StrEnum):
    """The class of files that a corruption fault targets."""

    LOGS = "logs"
    """The logs of all Raft groups, including their snapshots and separately stored messages."""
    VOTES = "votes"
    """The files that store Raft terms and votes."""
    META = "meta"
    """The cluster's metadata log."""
    STREAMS = "streams"
    """The logs and message files of streams."""


_NATS_GROUP: Final = r"\$SYS/_js_/%s/(msgs/\d+\.blk|snapshots/.+)"
_NATS_FILES: Final = {
    FileClass.VOTES: re.compile(r"\$SYS/_js_/[^/]+/tav\.idx"),
    FileClass.META: re.compile(_NATS_GROUP % "_meta_"),
    FileClass.STREAMS: re.compile(_NATS_GROUP % "S-[^/]+" + r"|[^/]+/streams/[^/]+/msgs/\d+\.blk"),
}
"""The names of the files of each class in the store of a real nats-server."""


class Files(Protocol):
    """The files of one server, on a simulated disk or in a real store directory."""

    def list(self, prefix: str, /) -> Sequence[str]:
        """Return the sorted names of the files that start with ``prefix``."""

    def read(self, name: str, /) -> bytes:
        """Return the content of a file, or empty bytes if the file does not exist."""

    def read_part(self, name: str, at: int, size: int, /) -> bytes:
        """Return up to ``size`` bytes of a file, starting at offset ``at``."""

    def tamper(self, name: str, data: bytes, /) -> None:
        """Replace the content of a file."""

    def wipe(self) -> None:
        """Erase all files."""


@final
@dataclass(frozen=True, slots=True)
class Piece:
    """A saved copy of part of a file."""

    name: str
    at: int
    data: bytes


def files_of_kind(disk: Files, kind: FileClass) -> list[str]:
    """Return the sorted names of the non-empty files in the category ``kind``."""
    return [name for name in disk.list("") if _is_file_of_kind(name, kind) and disk.read_part(name, 0, 1)]


def flip_bits(disk: Files, rng: Rng, kind: FileClass, bits: int) -> list[str]:
    """Flip ``bits`` random bits in each file of the category ``kind``, and return the file names."""
    names = files_of_kind(disk, kind)
    for name in names:
        _flip_bits(disk, rng, name, bits)
    return names


def flip_bits_near_file_end(disk: Files, rng: Rng, kind: FileClass, bits: int) -> list[str]:
    """Flip bits near the end of one random file of the category ``kind``, and return the file's name, if any."""
    names = files_of_kind(disk, kind)
    names = [names[rng.below(len(names))]] if names else []
    for name in names:
        _flip_bits(disk, rng, name, bits, _LAST)
    return names


def _flip_bits(disk: Files, rng: Rng, name: str, bits: int, last: int = 0) -> None:
    """Flip random bits in a file. If ``last`` is nonzero, change only the final ``last`` bytes."""
    data = bytearray(disk.read(name))
    begin = max(0, len(data) - last) if last else 0
    for _ in range(bits):
        bit = rng.below(8 * (len(data) - begin))
        data[begin + bit // 8] ^= 1 << bit % 8
    disk.tamper(name, bytes(data))


def truncate_files(disk: Files, rng: Rng, kind: FileClass, most: int) -> list[str]:
    """Truncate each file of the category ``kind`` by 1 to ``most`` bytes, and return the file names."""
    names = files_of_kind(disk, kind)
    for name in names:
        data = disk.read(name)
        disk.tamper(name, data[: -rng.between(1, min(most, len(data)))])
    return names


def save_random_pages(disk: Files, rng: Rng, kind: FileClass) -> list[Piece]:
    """Return a copy of one random page from each file of the category ``kind``."""
    pieces: list[Piece] = []
    for name in files_of_kind(disk, kind):
        data = disk.read(name)
        at = rng.below(len(data) // CHUNK + 1) * CHUNK
        pieces.append(Piece(name, at, data[at : at + CHUNK]))
    return pieces


def restore_saved_pages(disk: Files, pieces: list[Piece]) -> list[str]:
    """Write saved pages back to their original offsets, and return the names of the files that changed."""
    changed: list[str] = []
    for piece in pieces:
        data = bytearray(disk.read(piece.name))
        old = bytes(data)
        data[piece.at : piece.at + len(piece.data)] = piece.data
        if bytes(data) != old:
            disk.tamper(piece.name, bytes(data))
            changed.append(piece.name)
    return changed


def _is_file_of_kind(name: str, kind: FileClass) -> bool:
    if kind in _NATS_FILES and _NATS_FILES[kind].fullmatch(name):
        return True
    name = _KEY.sub("", name)
    match kind:
        case FileClass.LOGS:
            return _is_file_of_kind(name, FileClass.META) or _is_file_of_kind(name, FileClass.STREAMS)
        case FileClass.VOTES:
            return name.endswith(VOTES)
        case FileClass.META:
            return name in {f"{_META}log", _STANDALONE_META}
        case FileClass.STREAMS:
            in_group = name.endswith(_LOG) and not name.startswith((_META, _STANDALONE_META, MARKERS))
            return in_group or _BODIES in name or name.startswith(_STANDALONE_STREAMS)
        case _:
            assert_never(kind)
