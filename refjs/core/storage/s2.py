"""The S2 stream format, an extension of Snappy framing that is used for stream backups (STR-SNAP-004).

An S2 stream is a sequence of frames: a format identifier, followed by blocks that each carry a checksum of their
contents. This module reads both compressed and uncompressed blocks. The module writes only uncompressed blocks, which
every reader accepts, because compressing the data would take longer than sending it.
"""

from __future__ import annotations

from typing import Final, final

from refjs.core.storage.codec import CorruptData
from refjs.core.storage.crc32c import crc32c

MARK: Final = b"\xff\x06\x00\x00S2sTwO"
BLOCK_MAX: Final = 1 << 20
"""The recommended maximum number of bytes in one block."""

_MARKS: Final = (b"S2sTwO", b"sNaPpY")
_COMPRESSED: Final = 0x00
_PLAIN: Final = 0x01
_MARK: Final = 0xFF
_MAY_BE_SKIPPED: Final = 0x80
_HEAD: Final = 4
_CHECKSUM: Final = 4
_READ_MAX: Final = 4 << 20
_CORRUPT: Final = "s2: corrupt input"
_MASK: Final = 0xA282EAD8


def encode_uncompressed_frame(data: bytes) -> bytes:
    """Return a frame that holds ``data`` uncompressed."""
    return b"\x01%b%b%b" % ((len(data) + _CHECKSUM).to_bytes(3, "little"), _checksum(data), data)


def _checksum(data: bytes) -> bytes:
    plain = crc32c(data)
    return ((plain >> 15 | plain << 17) + _MASK & 0xFFFF_FFFF).to_bytes(_CHECKSUM, "little")


@final
class S2Reader:
    """Decodes an S2 stream that arrives in chunks.

    Invalid input raises ``CorruptData`` with nats-server's error text.
    """

    def __init__(self) -> None:
        self._rest = bytearray()
        self._marked = False

    def feed(self, data: bytes) -> bytes:
        """Add a chunk of the stream, and return the decoded contents of the frames that the chunk completes."""
        rest = self._rest
        rest += data
        found: list[bytes] = []
        at = 0
        while len(rest) - at >= _HEAD:
            end = at + _HEAD + int.from_bytes(rest[at + 1 : at + _HEAD], "little")
            if not self._marked and rest[at] != _MARK:
                raise CorruptData(_CORRUPT)
            if end > len(rest):
                break
            found.append(self._decode_frame(rest[at], bytes(rest[at + _HEAD : end])))
            at = end
        del rest[:at]
        return b"".join(found)

    def end(self) -> None:
        """Raise ``CorruptData`` if the stream ends in the middle of a frame."""
        if self._rest:
            raise CorruptData(_CORRUPT)

    def _decode_frame(self, kind: int, body: bytes) -> bytes:
        if kind == _MARK:
            if body not in _MARKS:
                raise CorruptData(_CORRUPT)
            self._marked = True
            return b""
        if kind not in (_COMPRESSED, _PLAIN):
            if kind < _MAY_BE_SKIPPED:
                raise CorruptData("s2: unsupported input")
            return b""
        if len(body) < _CHECKSUM:
            raise CorruptData(_CORRUPT)
        data = body[_CHECKSUM:] if kind == _PLAIN else decompress_block(body[_CHECKSUM:])
        if _checksum(data) != body[:_CHECKSUM]:
            raise CorruptData(f"{_CORRUPT}, crc mismatch")
        return data


def decompress_block(data: bytes) -> bytes:
    """Decompress one block. Raise ``CorruptData`` if the block is invalid."""
    reader = _Block(data)
    try:
        return reader.decompress_contents()
    except IndexError as error:
        raise CorruptData(_CORRUPT) from error


@final
class _Block:
    """A decoder for one compressed block, which consists of literals and back-references to earlier output."""

    def __init__(self, data: bytes) -> None:
        self._data = data
        self._at = 0
        self._out = bytearray()
        self._distance = 0

    def decompress_contents(self) -> bytes:
        """Return the decompressed block. Raise ``IndexError`` if the block is truncated."""
        size = self._read_decoded_size()
        data, out = self._data, self._out
        while self._at < len(data):
            tag = data[self._at]
            self._at += 1
            if tag & 3 == 0:
                self._copy_literal(self._read_literal_length(tag >> 2))
            else:
                self._copy_match(self._read_back_reference(tag))
            if len(out) > size:
                break
        if len(out) != size:
            raise CorruptData(_CORRUPT)
        return bytes(out)

    def _read_decoded_size(self) -> int:
        size = shift = 0
        while shift < 32:  # noqa: PLR2004 - sizes have 32 bits
            byte = self._data[self._at]
            self._at += 1
            size |= (byte & 0x7F) << shift
            if byte < 0x80:  # noqa: PLR2004 - the last byte of a varint
                break
            shift += 7
        if size > _READ_MAX:
            raise CorruptData(_CORRUPT)
        return size

    def _read_uint(self, size: int) -> int:
        begin = self._at
        self._at += size
        if self._at > len(self._data):
            raise IndexError
        return int.from_bytes(self._data[begin : self._at], "little")

    def _read_literal_length(self, length: int) -> int:
        return (length if length < 60 else self._read_uint(length - 59)) + 1  # noqa: PLR2004 - defined by the format

    def _copy_literal(self, length: int) -> None:
        begin = self._at
        self._at += length
        if self._at > len(self._data):
            raise IndexError
        self._out += self._data[begin : self._at]

    def _read_back_reference(self, tag: int) -> int:
        """Parse a back-reference, store its distance, and return its length."""
        kind, length = tag & 3, tag >> 2
        if kind == 1:
            distance = (tag >> 5) << 8 | self._read_uint(1)
            if distance == 0:
                return self._read_repeat_length(length & 7)
            self._distance = distance
            return (length & 7) + 4
        self._distance = self._read_uint(2 if kind == 2 else 4)  # noqa: PLR2004 - defined by the format
        return length + 1

    def _read_repeat_length(self, code: int) -> int:
        """Return the length of an S2 repeat, which is a back-reference that reuses the previous distance."""
        if code < 5:  # noqa: PLR2004 - defined by the format
            return code + 4
        return self._read_uint(code - 4) + (8, 260, 65_540)[code - 5]

    def _copy_match(self, length: int) -> None:
        out, distance = self._out, self._distance
        if not 0 < distance <= len(out) or length > _READ_MAX:
            raise CorruptData(_CORRUPT)
        begin = len(out) - distance
        if length <= distance:
            out += out[begin : begin + length]
        else:  # The back-reference overlaps its own output.
            out += (out[begin:] * (length // distance + 1))[:length]
