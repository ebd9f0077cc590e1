"""The on-disk record format, which frames each piece of data with a length, a number, checksums and an end marker.

A record begins with its length, its number, a checksum of its data, and a checksum of those three fields. The record's
data follows the header, and the record ends with a nonzero marker byte.

The checksum of the header is seeded with the file's *salt* plus the record's offset. A record is therefore valid only
at the position for which it was written, and a misdirected write is detected as damage.

The record format distinguishes a record that was torn by a crash from a record that was damaged later. A torn write
leaves a prefix of the appended bytes, possibly followed by zeros. Invalid content that does not look like a torn write
is treated as damage. Mistaking a torn write for damage causes only a false alarm, whereas mistaking damage for a torn
write would lose acknowledged data.
"""

import re
from bisect import bisect_left, bisect_right
from struct import Struct
from typing import Final, final
from zlib import crc32

from refjs.core.lazy_dataclass import dataclass
from refjs.core.storage.checksum import compute_crc32
from refjs.core.storage.disk import Disk

_FRAME: Final = Struct("<IQI")  # data length, number, data checksum
_CHECKED: Final = Struct("<IQII")  # a frame followed by its checksum
_NUMBER_AT: Final = 4
"""The offset of the record number within a record's header."""
_CHECK_SIZE: Final = 4
_crc32: Final = crc32  # Compiled code accesses a ``Final`` name directly, but has to look up an imported name.
_data_crc32: Final = compute_crc32
_pack_frame: Final = _FRAME.pack
_unpack_checked: Final = _CHECKED.unpack_from
_CLOSE: Final = b"\xa5"
_FRAME_LIKE: Final = re.compile(rb"(?s).{10}\0\0(?!\0{8})")
"""Matches at a record whose number is below 2**48. The two checksums that follow the number are not both zero."""
_CLOSE_BYTE: Final = 0xA5
_FRAME_END: Final = 16
"""The size of ``_FRAME``, which compiled code would otherwise look up for each record."""
FRAME_SIZE: Final = _FRAME.size + _CHECK_SIZE
OVERHEAD: Final = FRAME_SIZE + len(_CLOSE)
"""The number of bytes that a record occupies in addition to its data."""
_COMBINED_MAX: Final = 8
"""The number of differing bytes up to which two copies are combined. Each doubles the chance of a false match."""
_POLYNOMIAL: Final = 0xEDB88320
_CORRECTED_MAX: Final = 80 << 10
"""The size of the largest record in which a flipped bit is searched for. The search takes one step for each bit."""
TORN: Final = -1
BAD_FRAME: Final = -2
UNSALTED: Final = 0
"""The salt of records that are valid at any position, such as those of a sequence journal."""


@final
@dataclass(frozen=True, slots=True)
class Damage:
    """Damage in a file, starting at byte ``at``. The record ``first_index_lost`` and all later records are suspect."""

    file: str
    at: int
    first_index_lost: int
    reason: str

    def __str__(self) -> str:
        return f"{self.file}: {self.reason} at byte {self.at}; lost from index {self.first_index_lost} on"


@final
class ParsedRecord:
    """The result of parsing a record: its data ``size`` and ``number``, or a ``problem`` that describes the damage.

    ``size`` is ``TORN`` if the record was not completely written, and ``BAD_FRAME`` if even its length is unreadable.
    """

    __slots__ = ("number", "problem", "size")

    def __init__(self, size: int, number: int, problem: str = "") -> None:
        self.size = size
        self.number = number
        self.problem = problem


def salt_for_file(identity: str) -> int:
    """Return the salt of the file that ``identity`` names. The result is never ``UNSALTED``."""
    return _crc32(identity.encode("utf-8", "surrogatepass")) + 1


def salt_at_offset(salt: int, at: int) -> int:
    """Return the salt for a record or buffer that starts at offset ``at`` of a file with the given ``salt``."""
    return salt + at if salt else UNSALTED


def encode_record(number: int, data: bytes, salt: int = UNSALTED) -> bytes:
    """Encode ``data`` as a record with the given number. ``salt`` must be ``salt_at_offset`` to the record's offset."""
    head = _pack_frame(len(data), number, _data_crc32(data))
    return b"%b%b%b%b" % (head, _crc32(head, salt).to_bytes(_CHECK_SIZE, "little"), data, _CLOSE)


def encode_unnumbered_records(pieces: list[bytes], beginning: bytes, salt: int) -> list[bytes]:
    """Encode ``pieces`` as consecutive unnumbered records, and prefix the data of each with ``beginning``.

    ``salt`` must be ``salt_at_offset`` to the offset of the first record.
    """
    records: list[bytes] = []
    for piece in pieces:
        records.append(encode_record(0, beginning + piece, salt))
        salt = salt_at_offset(salt, len(records[-1]))
    return records


def size_without_trailing_zeros(data: bytes) -> int:
    """Return the size of a file without its trailing zeros, which cannot be part of a complete record."""
    return len(data.rstrip(b"\0"))


def parse_record(data: bytes, at: int, written: int, salt: int) -> ParsedRecord:
    """Parse the record at offset ``at``. ``written`` is the size of the file without its trailing zeros."""
    if written <= at + FRAME_SIZE:
        return ParsedRecord(TORN, 0)
    size, number, checksum, frame_checksum = _CHECKED.unpack_from(data, at)
    if _crc32(data[at : at + _FRAME.size], salt_at_offset(salt, at)) != frame_checksum:
        return ParsedRecord(BAD_FRAME, 0, "a record's frame does not check")
    end = at + FRAME_SIZE + size
    if written <= end:
        return ParsedRecord(TORN, number)
    if data[end : end + 1] != _CLOSE or _data_crc32(data[at + FRAME_SIZE : end]) != checksum:
        return ParsedRecord(size, number, "a record's data does not check")
    return ParsedRecord(size, number)


def read_intact_record(data: bytes, at: int, salt: int) -> tuple[int, bytes] | None:
    """Return the number and data of the record at offset ``at``, or None unless ``parse_record`` finds it intact.

    ``salt`` must be ``salt_at_offset`` to the record's offset.
    """
    begin = at + _FRAME_END + _CHECK_SIZE
    if len(data) <= begin:
        return None
    head: tuple[int, int, int, int] = _unpack_checked(data, at)
    end = begin + head[0]
    if len(data) <= end or data[end] != _CLOSE_BYTE:
        return None
    content = data[begin:end]
    frame_checksum: int = _crc32(data[at : at + _FRAME_END], salt)
    checksum: int = _data_crc32(content)
    return (head[1], content) if frame_checksum == head[3] and checksum == head[2] else None


def parse_data_length(head: bytes, salt: int) -> int:
    """Return the data length from the record header ``head``, or -1 if the header fails its checksum."""
    if len(head) < FRAME_SIZE or _crc32(head[: _FRAME.size], salt) != checksum_at(head, _FRAME.size):
        return -1
    size: int = _FRAME.unpack_from(head)[0]
    return size


def merge_damaged_copies(head: bytes, one: bytes, other: bytes) -> bytes | None:
    """Return the data for the record header ``head`` from two damaged copies, or None if they differ too much."""
    if len(one) != len(other):
        return None
    differing = [at for at, byte in enumerate(one) if byte != other[at]]
    checksum, data = _FRAME.unpack_from(head)[2], bytearray(one)
    for choice in range(1 << len(differing)) if len(differing) <= _COMBINED_MAX else ():
        for bit, at in enumerate(differing):
            data[at] = other[at] if choice >> bit & 1 else one[at]
        if _crc32(data) == checksum:
            return bytes(data)
    return None


def correct_flipped_bit(record: bytes, number: int, salt: int) -> bytes | None:
    """Return the data of the intact record ``number`` that differs from ``record`` in one bit, if there is one.

    Other damage gives a wrong result about once in 2**32 divided by the record's bits. The caller therefore needs a
    second check of the data.
    """
    if not OVERHEAD <= len(record) <= _CORRECTED_MAX:
        return None
    data = bytearray(record[FRAME_SIZE:-1])
    # A CRC is linear, so its change depends only on the distance of the flipped bit from the end.
    change: int = _crc32(data) ^ _FRAME.unpack_from(record)[2]
    effect = _POLYNOMIAL
    for bit in range(8 * len(data) - 1, -1, -1):
        if effect == change:
            data[bit >> 3] ^= 1 << (bit & 7)
            break
        effect = effect >> 1 ^ (_POLYNOMIAL if effect & 1 else 0)
    difference = int.from_bytes(encode_record(number, bytes(data), salt), "little") ^ int.from_bytes(record, "little")
    return bytes(data) if difference.bit_count() == 1 else None


def next_intact_record_offset(data: bytes, at: int, written: int, salt: int) -> int:
    """Return the offset of the next intact record at or after ``at``, or ``written`` if there is none."""
    while at < written:
        if checksum_at(data, at + _FRAME.size) == _crc32(data[at : at + _FRAME.size], salt_at_offset(salt, at)):
            found = parse_record(data, at, written, salt)
            if found.size >= 0 and not found.problem:
                return at
        # The end marker of the previous record may be damaged too, so search for anything that looks like a frame.
        frame = _FRAME_LIKE.search(data, at + 1, written)
        if frame is None:
            break
        at = frame.start()
    return written


def find_record_offset(data: bytes, number: int, at: int, written: int, salt: int) -> int:
    """Return the offset of the intact record ``number`` at or after ``at``, or -1 if it is not found."""
    wanted = number.to_bytes(8, "little")
    offset = data.find(wanted, at + _NUMBER_AT)
    while offset >= 0:
        found = parse_record(data, offset - _NUMBER_AT, written, salt)
        if found.size >= 0 and not found.problem:
            return offset - _NUMBER_AT
        offset = data.find(wanted, offset + 1)
    return -1


def checksum_at(data: bytes, at: int) -> int:
    """Return the 32-bit checksum stored at offset ``at``, or -1 if the data is too short."""
    if at + _CHECK_SIZE > len(data):
        return -1
    return int.from_bytes(data[at : at + _CHECK_SIZE], "little")


@final
class RecordReader:
    """Reads the records of the file ``name`` by index, starting at ``first_index``.

    ``offsets`` holds the start offset of each record, and ``end`` is the end offset of the last record.
    """

    __slots__ = ("_end", "_offsets", "_salt", "first_index", "name")

    def __init__(self, name: str, first_index: int, offsets: list[int], end: int, salt: int) -> None:
        self.name = name
        self.first_index = first_index
        self._offsets = offsets
        self._end = end
        self._salt = salt

    def __contains__(self, index: int) -> bool:
        return 0 <= index - self.first_index < len(self._offsets)

    def reader_up_to(self, index: int, name: str) -> RecordReader:
        """Return a reader for the records up to ``index`` that uses ``name``, a hard link to the same file."""
        count = max(0, index + 1 - self.first_index)
        end = self._offsets[count] if count < len(self._offsets) else self._end
        return RecordReader(name, self.first_index, self._offsets[:count], end, self._salt)

    def bytes_after_index(self, index: int) -> int:
        """Return the total size in bytes of the records after ``index``."""
        at = max(0, index + 1 - self.first_index)
        return self._end - self._offsets[at] if at < len(self._offsets) else 0

    def lowest_index_for_tail_size(self, size: int) -> int:
        """Return the lowest index for which all later records total at most ``size`` bytes."""
        return self.first_index + bisect_left(self._offsets, self._end - size) - 1

    def read_records(self, disk: Disk, first: int, size: int) -> list[bytes]:
        """Return the data of the records from index ``first``, up to ``size`` bytes but at least one record.

        The record with index ``first`` must be in this reader's file. Reading stops at the first damaged record, so the
        returned list can be empty.
        """
        offsets, at = self._offsets, first - self.first_index
        begin = offsets[at]
        after = max(at + 1, bisect_right(offsets, begin + size) - 1)
        end = offsets[after] if after < len(offsets) else self._end
        data = disk.read_part(self.name, begin, end - begin)
        records: list[bytes] = []
        for number in range(at, after):
            start = offsets[number] - begin
            found = parse_record(data, start, len(data), salt_at_offset(self._salt, begin))
            if found.size < 0 or found.problem or found.number != self.first_index + number:
                break
            records.append(data[start + FRAME_SIZE : start + FRAME_SIZE + found.size])
        return records
