"""A fast encoder for the timestamps of consecutive messages."""

from __future__ import annotations

from typing import Final, final

from refjs.core.storage.codec import encode_varint, zigzag_encode
from refjs.core.types.units import Nanos

_LOW_BITS: Final = 6
_LOW_MASK: Final = (1 << _LOW_BITS) - 1
_FIRST_BYTES: Final = [bytes([0x80 | low << 1]) for low in range(_LOW_MASK + 1)]
"""The first byte of a large timestamp's encoding, by the timestamp's low bits. The lowest bit holds the sign."""


@final
class TimestampEncoder:
    """A varint has its low bits first, so timestamps that are nanoseconds apart mostly differ in the first byte."""

    __slots__ = ("_high", "_rest")

    def __init__(self) -> None:
        self._high = 0
        self._rest = b""

    def encode(self, timestamp: Nanos) -> bytes:
        """Return the bytes that ``Writer.i64`` writes."""
        high = timestamp >> _LOW_BITS
        if high > 0 and high == self._high:
            return _FIRST_BYTES[timestamp & _LOW_MASK] + self._rest
        encoded = encode_varint(zigzag_encode(timestamp))
        self._high, self._rest = high, encoded[1:]
        return encoded
