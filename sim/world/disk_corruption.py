"""What goes wrong with files at rest: flipped bits, a lost end, an old piece that comes back.

Damage strikes a *class* of files, as tests of storage choose it: all files of Raft's logs, all votes, or the log
of the metadata only.  Which file and which place the disk's own randomness draws.
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from enum import StrEnum, unique
from typing import Final, assert_never, final

from refjs.types.rng import Rng
from sim.world.disk import VOTES, SimDisk

CHUNK: Final = 4096
"""How much comes back at once, in bytes: a page."""
_LAST: Final = 64
"""About so many bytes has a ballot, or a short record."""
_LOG: Final = "/log"
_META: Final = "_meta_/"
_BODIES: Final = "/shelf/"
_KEY: Final = re.compile(r"~\w+")
"""What says in a file's name which key it is encrypted with."""
_STANDALONE_META: Final = "meta.log"
_STANDALONE_STREAMS: Final = "streams/"


@unique
class FileClass(StrEnum):
    """Which files are struck."""

    LOGS = "logs"
    """The logs of all groups, each with its snapshot, and the messages that are beside them."""
    VOTES = "votes"
    """Terms and votes."""
    META = "meta"
    """The log of the cluster's metadata."""
    STREAMS = "streams"
    """The logs and messages of streams."""


@final
@dataclass(frozen=True, slots=True)
class Piece:
    """A part of a file as it was."""

    name: str
    at: int
    data: bytes


def files_of(disk: SimDisk, kind: FileClass) -> list[str]:
    """Return the names of the disk's files of that class that hold something, sorted."""
    return [name for name in disk.list("") if _belongs(name, kind) and disk.read_part(name, 0, 1)]


def flip_bits(disk: SimDisk, rng: Rng, kind: FileClass, bits: int) -> list[str]:
    """Turn over ``bits`` bits in each file of the class; return the files."""
    names = files_of(disk, kind)
    for name in names:
        _flip(disk, rng, name, bits)
    return names


def flip_last_bits(disk: SimDisk, rng: Rng, kind: FileClass, bits: int) -> list[str]:
    """Turn over ``bits`` bits of what was written last to one file of the class; return that file, if there is one."""
    names = files_of(disk, kind)
    names = [names[rng.below(len(names))]] if names else []
    for name in names:
        _flip(disk, rng, name, bits, _LAST)
    return names


def _flip(disk: SimDisk, rng: Rng, name: str, bits: int, last: int = 0) -> None:
    """Turn over bits anywhere in a file, or in so many ``last`` bytes."""
    data = bytearray(disk.read(name))
    begin = max(0, len(data) - last) if last else 0
    for _ in range(bits):
        bit = rng.below(8 * (len(data) - begin))
        data[begin + bit // 8] ^= 1 << bit % 8
    disk.tamper(name, bytes(data))


def cut_short(disk: SimDisk, rng: Rng, kind: FileClass, most: int) -> list[str]:
    """Take up to ``most`` bytes, and at least one, from the end of each file of the class; return the files."""
    names = files_of(disk, kind)
    for name in names:
        data = disk.read(name)
        disk.tamper(name, data[: -rng.between(1, min(most, len(data)))])
    return names


def remember(disk: SimDisk, rng: Rng, kind: FileClass) -> list[Piece]:
    """Return a chunk of each file of the class as it is now."""
    pieces: list[Piece] = []
    for name in files_of(disk, kind):
        data = disk.read(name)
        at = rng.below(len(data) // CHUNK + 1) * CHUNK
        pieces.append(Piece(name, at, data[at : at + CHUNK]))
    return pieces


def bring_back(disk: SimDisk, pieces: list[Piece]) -> list[str]:
    """Put old pieces back where they stood, in files that still reach there; return the files that changed."""
    changed: list[str] = []
    for piece in pieces:
        data = bytearray(disk.read(piece.name))
        old = bytes(data)
        data[piece.at : piece.at + len(piece.data)] = piece.data
        if bytes(data) != old:
            disk.tamper(piece.name, bytes(data))
            changed.append(piece.name)
    return changed


def _belongs(name: str, kind: FileClass) -> bool:
    name = _KEY.sub("", name)
    match kind:
        case FileClass.LOGS:
            return _belongs(name, FileClass.META) or _belongs(name, FileClass.STREAMS)
        case FileClass.VOTES:
            return name.endswith(VOTES)
        case FileClass.META:
            return name in {f"{_META}log", _STANDALONE_META}
        case FileClass.STREAMS:
            in_group = name.endswith(_LOG) and not name.startswith(_META)
            return in_group or _BODIES in name or name.startswith(_STANDALONE_STREAMS)
        case _:
            assert_never(kind)
