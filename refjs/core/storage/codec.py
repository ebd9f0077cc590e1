"""The canonical binary encoding that the core uses for log entries, snapshots and digests.

The encoding is canonical, which means that each value has exactly one encoding. Equal values therefore have equal bytes
and equal digests on every machine. The decoder rejects any bytes that the encoder would never produce.

Unsigned numbers are varints in their shortest form, and signed numbers are zigzag varints. Booleans are encoded as 0 or
1. Variable-length values are prefixed with their length. Fixed-width integers are used only for long lists of numbers,
which are called columns.

The binary encoding does not store field names. The code that encodes a record type and the code that decodes it are
always in the same module. Every record that is written to disk begins with a version number.
"""

from array import array
from sys import byteorder, intern
from typing import Final, final

from refjs.core.types.digits import U64_MAX

I64_MAX: Final = (1 << 63) - 1
I64_MIN: Final = -(1 << 63)
_MORE: Final = 0x80  # The continuation bit of a varint byte.
_VARINT_BITS: Final = 70
_DIGEST_SIZE: Final = 16
_U32_MAX: Final = (1 << 32) - 1


class CorruptData(Exception):  # noqa: N818 - named after the condition, as in the catalogue
    """The bytes cannot be decoded, because they are truncated, too long, or in a different format."""


@final
class Writer:
    """Encodes a sequence of values. ``to_bytes`` returns the encoded bytes."""

    __slots__ = ("_out",)

    def __init__(self) -> None:
        self._out = bytearray()

    def u64(self, value: int) -> None:
        """Write an unsigned number below 2**64 as a varint."""
        if 0 <= value < _MORE:
            self._out.append(value)
        else:
            self._out += encode_varint(value)

    def i64(self, value: int) -> None:
        """Write a signed 64-bit number as a zigzag varint."""
        self.u64(zigzag_encode(value))

    def write_bool(self, value: bool) -> None:  # noqa: FBT001 - the boolean is data, not an option
        """Write a boolean as one byte."""
        self._out.append(1 if value else 0)

    def blob(self, value: bytes) -> None:
        """Write a byte string, prefixed with its length."""
        self.u64(len(value))
        self._out += value

    def write_raw_bytes(self, values: bytes) -> None:
        """Append bytes that another writer has already encoded."""
        self._out += values

    def text(self, value: str) -> None:
        """Write a string as UTF-8, prefixed with its length in bytes. Lone surrogates are preserved."""
        self.blob(value.encode("utf-8", "surrogatepass"))

    def u64s(self, values: list[int]) -> None:
        """Write a list of unsigned numbers, prefixed with its length."""
        self.u64(len(values))
        assert not values or (min(values) >= 0 and max(values) <= U64_MAX), "an unsigned number must fit into 64 bits"
        append = self._out.append
        for number in values:  # This loop inlines ``u64`` and is three times as fast.
            rest = number
            while rest >= _MORE:
                append(rest & 0x7F | _MORE)
                rest >>= 7
            append(rest)

    def write_blob_list(self, values: list[bytes]) -> None:
        """Write a list of byte strings, prefixed with its length."""
        self.u64(len(values))
        for value in values:
            self.blob(value)

    def texts(self, values: list[str]) -> None:
        """Write a list of strings, prefixed with its length."""
        self.u64(len(values))
        for value in values:
            self.text(value)

    def column(self, values: list[int]) -> None:
        """Write a long list of unsigned numbers in four bytes each, or eight bytes each if any number needs more."""
        numbers = array("I" if max(values, default=0) <= _U32_MAX else "Q", values)
        if byteorder == "big":
            numbers.byteswap()
        self.u64(numbers.itemsize)
        self.blob(numbers.tobytes())

    def to_bytes(self) -> bytes:
        """Return all bytes written so far."""
        return bytes(self._out)

    def take_bytes(self) -> bytes:
        """Return all bytes written so far without copying them, and empty the writer."""
        return self._out.take_bytes()


_SHORT: Final = [
    bytes((value,)) if value < _MORE else bytes((value & 0x7F | _MORE, value >> 7)) for value in range(4096)
]
_BEGINNINGS: Final = [bytes((value | _MORE,)) for value in range(_MORE)]


def zigzag_encode(value: int) -> int:
    """Return the zigzag encoding of a signed number, as used by ``Writer.i64``."""
    return value << 1 if value >= 0 else (-value << 1) - 1


def encode_varint(value: int) -> bytes:
    """Return the bytes that ``Writer.u64`` writes. Small numbers, such as most lengths, come from a lookup table."""
    if 0 <= value < len(_SHORT):
        return _SHORT[value]
    assert 0 <= value <= U64_MAX, "an unsigned number must fit into 64 bits"
    return _encode_long_varint(value)


def _encode_long_varint(value: int) -> bytes:
    """Encode a range-checked number as a varint, with a fast path for nine-byte values such as timestamps."""
    end = value >> 56
    if 0 < end < _MORE:
        return b"%b%b%b%b%b%b%b%b%b" % (
            _BEGINNINGS[value & 0x7F],
            _BEGINNINGS[value >> 7 & 0x7F],
            _BEGINNINGS[value >> 14 & 0x7F],
            _BEGINNINGS[value >> 21 & 0x7F],
            _BEGINNINGS[value >> 28 & 0x7F],
            _BEGINNINGS[value >> 35 & 0x7F],
            _BEGINNINGS[value >> 42 & 0x7F],
            _BEGINNINGS[value >> 49 & 0x7F],
            _SHORT[end],
        )
    return _SHORT[value] if value < len(_SHORT) else _BEGINNINGS[value & 0x7F] + _encode_long_varint(value >> 7)


@final
class Reader:
    """Decodes the output of a ``Writer``.

    Each read method raises ``CorruptData`` if the next bytes are not a valid value of the requested type.
    """

    __slots__ = ("_at", "_data")

    def __init__(self, data: bytes, at: int = 0) -> None:
        self._data = data
        self._at = at

    @property
    def offset(self) -> int:
        """The position of the next byte to read."""
        return self._at

    def u64(self) -> int:
        """Read an unsigned number."""
        data, at = self._data, self._at
        if at >= len(data):
            raise CorruptData("the data ends inside a number")
        byte = data[at]
        if byte < _MORE:
            self._at = at + 1
            return byte
        return self._read_long_varint()

    def _read_long_varint(self) -> int:
        data, at = self._data, self._at
        value = shift = 0
        while shift < _VARINT_BITS:
            if at >= len(data):
                raise CorruptData("the data ends inside a number")
            byte = data[at]
            at += 1
            value |= (byte & 0x7F) << shift
            shift += 7
            if byte < _MORE:
                if byte == 0 or value > U64_MAX:
                    break
                self._at = at
                return value
        raise CorruptData("a number is not in its shortest form or exceeds 64 bits")

    def i64(self) -> int:
        """Read a signed number."""
        value = self.u64()
        return value >> 1 if value & 1 == 0 else -((value + 1) >> 1)

    def read_bool(self) -> bool:
        """Read a boolean."""
        value = self.u64()
        if value > 1:
            raise CorruptData(f"a boolean is {value}")
        return value == 1

    def blob(self) -> bytes:
        """Read a length-prefixed byte string."""
        size = self.u64()
        begin = self._at
        end = begin + size
        if end > len(self._data):
            raise CorruptData(f"{size} bytes are announced and {len(self._data) - begin} are there")
        self._at = end
        return self._data[begin:end]

    def text(self) -> str:
        """Read a string and intern it. Most strings are names, and interning speeds up their frequent lookups."""
        try:
            return intern(self.blob().decode("utf-8", "surrogatepass"))
        except UnicodeDecodeError as error:
            raise CorruptData("a text is not UTF-8") from error

    def skip(self, encoded: bytes) -> bool:
        """Skip the bytes ``encoded`` if they come next, and return whether they were skipped."""
        if not self._data.startswith(encoded, self._at):
            return False
        self._at += len(encoded)
        return True

    def count(self) -> int:
        """Read the length of a list whose items take at least one byte each."""
        size = self.u64()
        if size > len(self._data) - self._at:
            raise CorruptData(f"a list of {size} items cannot fit into what is left")
        return size

    def u64s(self) -> list[int]:
        """Read a list of unsigned numbers."""
        return [self.u64() for _ in range(self.count())]

    def column(self, count: int) -> list[int]:
        """Read a list of ``count`` fixed-width unsigned numbers."""
        width, data = self.u64(), self.blob()
        if width not in {4, 8} or len(data) != count * width:
            raise CorruptData(f"{len(data)} bytes are no column of {count} numbers")
        numbers = array("I" if width == 4 else "Q", data)  # noqa: PLR2004 - the width used by ``Writer.column``
        if byteorder == "big":
            numbers.byteswap()
        return numbers.tolist()

    def read_blob_list(self) -> list[bytes]:
        """Read a list of byte strings."""
        return [self.blob() for _ in range(self.count())]

    def texts(self) -> list[str]:
        """Read a list of strings."""
        return [self.text() for _ in range(self.count())]

    def read_remaining(self) -> bytes:
        """Consume and return all remaining bytes."""
        begin, self._at = self._at, len(self._data)
        return self._data[begin:]

    def at_end(self) -> bool:
        """Return whether all bytes have been read."""
        return self._at == len(self._data)

    def end(self) -> None:
        """Raise ``CorruptData`` if any bytes are left unread."""
        if self._at != len(self._data):
            raise CorruptData(f"{len(self._data) - self._at} bytes are left over")


def read_blob_at(data: bytes, at: int) -> bytes:
    """Return the result of ``Reader(data, at).blob()``. This is faster if the length takes one or two bytes."""
    if at + 1 < len(data):
        size, begin = data[at], at + 1
        if size >= _MORE:
            high = data[begin]
            size, begin = size - _MORE + high * _MORE if 0 < high < _MORE else len(data), at + 2
        if begin + size <= len(data):
            return data[begin : begin + size]
    return Reader(data, at).blob()


def digest(data: bytes) -> bytes:
    """Return the 16-byte BLAKE2b hash of ``data``, which is used to compare replicas."""
    from hashlib import blake2b  # noqa: PLC0415 - loads OpenSSL, which only replica comparisons need

    return blake2b(data, digest_size=_DIGEST_SIZE).digest()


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

    def encode(self, timestamp: int) -> bytes:
        """Return the bytes that ``Writer.i64`` writes."""
        high = timestamp >> _LOW_BITS
        if high > 0 and high == self._high:
            return _FIRST_BYTES[timestamp & _LOW_MASK] + self._rest
        encoded = encode_varint(zigzag_encode(timestamp))
        self._high, self._rest = high, encoded[1:]
        return encoded
