"""The S2 stream format, an extension of Snappy framing that is used for stream backups (STR-SNAP-004).

An S2 stream is a sequence of frames: a format identifier, followed by blocks that each carry a checksum of their
contents. The core reads compressed blocks by itself, but compresses only if its embedder supplies a ``BlockCodec``.
"""

from typing import Final, Protocol, final

from refjs.core.storage.codec import CorruptData, Reader
from refjs.core.storage.crc32c import crc32c

MARK: Final = b"\xff\x06\x00\x00S2sTwO"
BLOCK_MAX: Final = 1 << 20
"""The recommended maximum number of bytes in one block."""
READ_MAX: Final = 4 << 20
"""The largest block that the format allows."""

_MARKS: Final = (b"S2sTwO", b"sNaPpY")
_COMPRESSED: Final = 0x00
_PLAIN: Final = 0x01
_MARK: Final = 0xFF
_MAY_BE_SKIPPED: Final = 0x80
_HEAD: Final = 4
_CHECKSUM: Final = 4
_CORRUPT: Final = "s2: corrupt input"
_MASK: Final = 0xA282EAD8
_LITERAL: Final = 0
_NEAR_COPY: Final = 1
_COPY: Final = 2
_SHORT_LITERAL: Final = 60
_SHORT_REPEAT: Final = 8
_LONG_REPEATS: Final = (8, 260, 65_540)
"""The smallest length of a repeat whose length takes one, two or three more bytes."""


class BlockCodec(Protocol):
    """The operations on blocks that a library can do better than the core."""

    def encode_frames(self, data: bytes) -> bytes:
        """Return frames that hold ``data``, without the format identifier."""

    def decompress(self, block: bytes, size_max: int) -> bytes | None:
        """Return the contents of a block of at most ``size_max`` bytes, or None to leave it to the core's decoder."""

    def crc32c(self, data: bytes) -> int:
        """Return the CRC-32C of ``data``."""


@final
class NoCompression:
    """The codec of a core without libraries. It writes uncompressed blocks, which every reader accepts."""

    def encode_frames(self, data: bytes) -> bytes:
        """Return uncompressed frames."""
        return b"".join([encode_uncompressed_frame(data[at : at + BLOCK_MAX]) for at in range(0, len(data), BLOCK_MAX)])

    def decompress(self, block: bytes, size_max: int) -> bytes | None:
        """Leave every block to the core's decoder."""
        return None

    def crc32c(self, data: bytes) -> int:
        """Return the CRC-32C of ``data``."""
        return crc32c(data)


NO_COMPRESSION: Final = NoCompression()


def encode_uncompressed_frame(data: bytes) -> bytes:
    """Return a frame that holds ``data`` uncompressed."""
    return b"\x01%b%b%b" % ((len(data) + _CHECKSUM).to_bytes(3, "little"), _mask_checksum(crc32c(data)), data)


def _mask_checksum(plain: int) -> bytes:
    return ((plain >> 15 | plain << 17) + _MASK & 0xFFFF_FFFF).to_bytes(_CHECKSUM, "little")


@final
class S2Reader:
    """Decodes an S2 stream that arrives in chunks.

    Invalid input raises ``CorruptData`` with nats-server's error text.
    """

    def __init__(self, codec: BlockCodec = NO_COMPRESSION) -> None:
        self._codec = codec
        self._rest = bytearray()
        self._marked = False

    def add(self, data: bytes) -> int:
        """Add a chunk of the stream, and return the number of bytes that have not been decoded yet."""
        self._rest += data
        return len(self._rest)

    def has_frame(self) -> bool:
        """Return whether ``read`` has something to do."""
        rest = self._rest
        return len(rest) >= _HEAD and (self._first_frame_size() <= len(rest) or not (self._marked or rest[0] == _MARK))

    def _first_frame_size(self) -> int:
        return _HEAD + int.from_bytes(self._rest[1:_HEAD], "little")

    def read(self, wanted: int) -> bytes:
        """Decode complete frames until they have given ``wanted`` bytes. A few bytes can decode to gigabytes."""
        found: list[bytes] = []
        while wanted > 0 and self.has_frame():
            kind, size = self._rest[0], self._first_frame_size()
            if not self._marked and kind != _MARK:
                raise CorruptData(_CORRUPT)
            found.append(self._decode_frame(kind, bytes(self._rest[_HEAD:size])))
            del self._rest[:size]
            wanted -= max(len(found[-1]), size)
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
        data = body[_CHECKSUM:]
        if kind == _COMPRESSED:
            data = self._codec.decompress(data, READ_MAX) or decompress_block(data)
        if _mask_checksum(self._codec.crc32c(data)) != body[:_CHECKSUM]:
            raise CorruptData(f"{_CORRUPT}, crc mismatch")
        return data


def decompress_block(data: bytes) -> bytes:
    """Decompress one block. Raise ``CorruptData`` if the block is invalid."""
    reader = Reader(data)
    try:
        size = reader.u64()
        out = _expand_elements(data, reader.offset, size) if size <= READ_MAX else b""
    except (CorruptData, IndexError) as error:
        raise CorruptData(_CORRUPT) from error
    if len(out) != size:
        raise CorruptData(_CORRUPT)
    return out


def _expand_elements(data: bytes, at: int, size: int) -> bytes:
    """Expand a block's literals and back-references. This is one loop, because a block has many thousands of them."""
    out, end, done, distance = bytearray(), len(data), 0, 0
    while at < end:
        tag = data[at]
        kind, length = tag & 3, (tag >> 2) + 1
        if kind == _LITERAL:
            at += 1
            if length > _SHORT_LITERAL:
                at += length - _SHORT_LITERAL
                length = int.from_bytes(data[at - length + _SHORT_LITERAL : at], "little") + 1
            out += data[at : at + length]
            at += length
            done += length
            continue
        if kind == _NEAR_COPY:
            near, length = tag >> 5 << 8 | data[at + 1], (tag >> 2 & 7) + 4
            at += 2
            if near:
                distance = near
            elif length > _SHORT_REPEAT:  # In S2, the distance 0 repeats the previous one, with a longer length.
                extra = length - _SHORT_REPEAT
                length = int.from_bytes(data[at : at + extra], "little") + _LONG_REPEATS[extra - 1]
                at += extra
        elif kind == _COPY:
            distance = data[at + 1] | data[at + 2] << 8
            at += 3
        else:
            distance = int.from_bytes(data[at + 1 : at + 5], "little")
            at += 5
        begin = done - distance
        done += length
        if begin < 0 or not distance or done > size:
            raise CorruptData(_CORRUPT)
        if length <= distance:
            out += out[begin : begin + length]
        else:  # The back-reference overlaps its own output.
            out += (out[begin:] * (length // distance + 1))[:length]
    if at > end:
        raise CorruptData(_CORRUPT)
    return bytes(out)
