"""Compresses backups with cramjam, and computes their checksums with google-crc32c (STR-SNAP-004)."""

from contextlib import suppress
from importlib.util import find_spec
from typing import Final, final

_MARK_SIZE: Final = 10


def choose_block_codec() -> LibraryCompression | None:
    """Return the codec for backups, or None in an environment that was set up without the libraries."""
    return LibraryCompression() if find_spec("cramjam") and find_spec("google_crc32c") else None


@final
class LibraryCompression:
    """The implementation of the core's ``BlockCodec`` interface. Every Snappy block is also an S2 block."""

    def encode_frames(self, data: bytes) -> bytes:
        """Return frames of Snappy blocks. The library stores a block uncompressed if that is smaller."""
        from cramjam import snappy  # noqa: PLC0415 - most servers never make a backup

        return bytes(snappy.compress(data))[_MARK_SIZE:]  # The core writes the format identifier of S2 instead.

    def decompress(self, block: bytes, size_max: int) -> bytes | None:
        """Return the contents of a block, or None if it is invalid or uses the extensions of S2."""
        from cramjam import DecompressionError, snappy  # noqa: PLC0415 - as above

        with suppress(DecompressionError):
            if snappy.decompress_raw_len(block) <= size_max:
                return bytes(snappy.decompress_raw(block))
        return None

    def crc32c(self, data: bytes) -> int:
        """Return the CRC-32C of ``data``."""
        import google_crc32c  # noqa: PLC0415 - as above

        return int(google_crc32c.value(data))
