"""Describes how a fault changed one file of a real server."""

from typing import Final, final

import msgspec

_FLIPS_MAX: Final = 16


@final
class FileChange(msgspec.Struct, frozen=True, omit_defaults=True):
    """The damage to a file that had ``size`` bytes. ``offset`` is the first byte that changed or was removed."""

    name: str
    size: int
    offset: int
    flips: tuple[tuple[int, int], ...] = ()
    """The offset and the XOR mask of each changed byte, if only a few bytes changed."""
    truncated: bool = False

    def __str__(self) -> str:
        how = ", ".join(f"byte {offset} XOR {mask:#04x}" for offset, mask in self.flips)
        how = how or f"{'truncated at' if self.truncated else 'changed from'} byte {self.offset}"
        return f"{self.name} ({self.size} bytes): {how}"


def diff_file_contents(name: str, old: bytes, new: bytes) -> FileChange:
    """Return the change that turned a file's content from ``old`` into ``new``."""
    flips = tuple((at, one ^ other) for at, (one, other) in enumerate(zip(old, new, strict=False)) if one != other)
    offset = flips[0][0] if flips else min(len(old), len(new))
    return FileChange(name, len(old), offset, flips if len(flips) <= _FLIPS_MAX else (), len(new) < len(old))
