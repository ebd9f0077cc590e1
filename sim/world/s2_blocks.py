"""An S2 compressor that converts refjs's uncompressed backups into the compressed form that other servers send.

This implementation of the backup format (STR-SNAP-004) shares no code with the core. When the format allows several
encodings of the same data, the compressor picks one at random.
"""

from collections.abc import Iterator
from functools import cache
from typing import Final

from refjs.core.types.rng import Rng

_COMPRESSED: Final = b"\x00"
_PLAIN: Final = 1
_PADDING: Final = b"\xfe"
_HEAD: Final = 4
_MATCH: Final = 4
_SHORT_TEXT: Final = 60
_SHORT_COPY: Final = 11
_NEAR: Final = 2_048
_FAR: Final = 65_536
_LONGEST_COPY: Final = 64
_REPEATS: Final = ((65_540, 3), (260, 2), (8, 1))
"""For each S2 repeat encoding, the minimum length and the number of bytes that encode the remaining length."""


def compress_blocks(stream: bytes, rng: Rng) -> bytes:
    """Return the stream with its uncompressed blocks compressed. Raise ``ValueError`` on a wrong checksum."""
    frames: list[bytes] = []
    at = 0
    while at < len(stream):
        end = at + _HEAD + int.from_bytes(stream[at + 1 : at + _HEAD], "little")
        if stream[at] == _PLAIN:
            checksum, data = stream[at + _HEAD : at + 2 * _HEAD], stream[at + 2 * _HEAD : end]
            if checksum != _checksum(data):
                raise ValueError(f"the block has a wrong checksum at byte {at}")
            frames.append(
                _encode_frame(
                    _COMPRESSED, checksum + _encode_varint(len(data)) + b"".join(_encode_literals_and_copies(data, rng))
                )
            )
        else:
            frames += [stream[at:end], _encode_frame(_PADDING, bytes(rng.below(_HEAD)))]
        at = end
    return b"".join(frames)


def _encode_frame(kind: bytes, body: bytes) -> bytes:
    return kind + len(body).to_bytes(3, "little") + body


def _encode_varint(value: int) -> bytes:
    return bytes([value & 127 | 128]) + _encode_varint(value >> 7) if value >> 7 else bytes([value])


def _encode_literals_and_copies(data: bytes, rng: Rng) -> Iterator[bytes]:
    """Yield the S2 elements that encode ``data``: literals, and copies of earlier bytes."""
    seen: dict[bytes, int] = {}
    said = at = 0
    while at + _MATCH <= len(data):
        before, seen[data[at : at + _MATCH]] = seen.get(data[at : at + _MATCH]), at
        if before is None:
            at += 1
            continue
        length = _MATCH
        while at + length < len(data) and data[before + length] == data[at + length]:
            length += 1
        yield _encode_literal(data[said:at], rng) + _encode_copy(at - before, length, rng)
        said = at = at + length
    yield _encode_literal(data[said:], rng)


def _encode_literal(text: bytes, rng: Rng) -> bytes:
    if not text:
        return b""
    less = len(text) - 1
    if less < _SHORT_TEXT and rng.below(8):
        return bytes([less << 2]) + text
    size = rng.between(max((less.bit_length() + 7) // 8, 1), 4)
    return bytes([(_SHORT_TEXT - 1 + size) << 2]) + less.to_bytes(size, "little") + text


def _encode_copy(distance: int, length: int, rng: Rng) -> bytes:
    """Encode a match as a copy element, followed by a repeat element for any remaining length."""
    first = length if length < 2 * _MATCH else rng.between(_MATCH, min(length - _MATCH, _LONGEST_COPY))
    if first <= _SHORT_COPY and distance < _NEAR and rng.below(2):
        copy = bytes([distance >> 8 << 5 | first - _MATCH << 2 | 1, distance & 255])
    elif distance < _FAR and rng.below(2):
        copy = bytes([first - 1 << 2 | 2]) + distance.to_bytes(2, "little")
    else:
        copy = bytes([first - 1 << 2 | 3]) + distance.to_bytes(4, "little")
    left = length - first
    for least, size in _REPEATS:
        if left >= least:
            return copy + bytes([4 + size << 2 | 1, 0]) + (left - least).to_bytes(size, "little")
    return copy + (bytes([left - _MATCH << 2 | 1, 0]) if left else b"")


def _checksum(data: bytes) -> bytes:
    """Return the masked CRC-32C checksum that the S2 framing format requires."""
    crc, table = 0xFFFF_FFFF, _build_crc_table()
    for byte in data:
        crc = table[(crc ^ byte) & 255] ^ crc >> 8
    crc ^= 0xFFFF_FFFF
    return ((crc >> 15 | crc << 17) + 0xA282_EAD8 & 0xFFFF_FFFF).to_bytes(4, "little")


@cache
def _build_crc_table() -> list[int]:
    table = list(range(256))
    for _ in range(8):
        table = [each >> 1 ^ 0x82F6_3B78 * (each & 1) for each in table]
    return table
