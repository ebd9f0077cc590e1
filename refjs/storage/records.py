"""Records: how pieces of data stand in a file, each with its length, its number, its checksums and a closing mark.

A record carries its length, its number, a checksum of its data, a checksum of these three, the data and a mark that is
never zero.  That is enough to tell a record that was cut short by a crash from one that was damaged later: a torn write
leaves a prefix of what was appended, perhaps followed by zeros; whatever else is found is damage.  Mistaking a torn
write for damage costs a complaint, the reverse would cost acknowledged data.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from struct import Struct
from typing import Final, final
from zlib import crc32

from refjs.lazy_dataclass import dataclass
from refjs.storage.disk import Disk, Unreadable

_FRAME: Final = Struct("<IQI")  # data length, number, data checksum
_CHECKED: Final = Struct("<IQII")  # a frame, and its checksum
_NUMBER_AT: Final = 4
"""Where in a frame the number stands."""
_CHECK_SIZE: Final = 4
_crc32: Final = crc32  # compiled, what is final is at hand, and what is imported is looked up
_CLOSE: Final = b"\xa5"
FRAME_SIZE: Final = _FRAME.size + _CHECK_SIZE
OVERHEAD: Final = FRAME_SIZE + len(_CLOSE)
"""What a record costs beyond its data, in bytes."""
TORN: Final = -1
BAD_FRAME: Final = -2


@final
@dataclass(frozen=True, slots=True)
class Damage:
    """A hole in a file: from byte ``at`` on, the record ``first_index_lost`` and all behind it cannot be trusted."""

    file: str
    at: int
    first_index_lost: int
    reason: str

    def __str__(self) -> str:
        return f"{self.file}: {self.reason} at byte {self.at}; lost from index {self.first_index_lost} on"


@final
class Found:
    """What stands at one place of a file: a record of ``size`` bytes, or ``problem``, which says what is wrong there.

    ``size`` is ``TORN`` where the record was never written to its end, and ``BAD_FRAME`` where not even its length is
    known.
    """

    __slots__ = ("number", "problem", "size")

    def __init__(self, size: int, number: int, problem: str = "") -> None:
        self.size = size
        self.number = number
        self.problem = problem


def pack(number: int, data: bytes) -> bytes:
    """Return ``data`` as a record."""
    head = _FRAME.pack(len(data), number, _crc32(data))
    return b"%b%b%b%b" % (head, _crc32(head).to_bytes(_CHECK_SIZE, "little"), data, _CLOSE)


def pack_loose(pieces: list[bytes], beginning: bytes) -> list[bytes]:
    """Return a record without a number for each of ``pieces``, behind the same ``beginning``."""
    records: list[bytes] = []
    size, checked = len(beginning), _crc32(beginning)
    for piece in pieces:
        head = _FRAME.pack(size + len(piece), 0, _crc32(piece, checked))
        check = _crc32(head).to_bytes(_CHECK_SIZE, "little")
        records.append(b"%b%b%b%b%b" % (head, check, beginning, piece, _CLOSE))
    return records


def written_size(data: bytes) -> int:
    """Return where the last zeros of a file begin: a closing mark behind that place was never written."""
    return len(data.rstrip(b"\0"))


def look(data: bytes, at: int, written: int) -> Found:
    """Tell what stands at ``at`` in a file of which ``written`` bytes were written."""
    if written <= at + FRAME_SIZE:
        return Found(TORN, 0)
    size, number, checksum, frame_checksum = _CHECKED.unpack_from(data, at)
    if _crc32(data[at : at + _FRAME.size]) != frame_checksum:
        return Found(BAD_FRAME, 0, "a record's frame does not check")
    end = at + FRAME_SIZE + size
    if written <= end:
        return Found(TORN, number)
    if data[end : end + 1] != _CLOSE or _crc32(data[at + FRAME_SIZE : end]) != checksum:
        return Found(size, number, "a record's data does not check")
    return Found(size, number)


def length(head: bytes) -> int:
    """Return the length of the data behind a frame, or -1 where the frame does not check."""
    if len(head) < FRAME_SIZE or _crc32(head[: _FRAME.size]) != number_at(head, _FRAME.size):
        return -1
    size: int = _FRAME.unpack_from(head)[0]
    return size


def next_record(data: bytes, at: int, written: int) -> int:
    """Return where the next whole record begins at or behind ``at``, whatever stands between; ``written`` for none."""
    while at < written:
        if number_at(data, at + _FRAME.size) == _crc32(data[at : at + _FRAME.size]):
            found = look(data, at, written)
            if found.size >= 0 and not found.problem:
                return at
        mark = data.find(_CLOSE, at, written)
        if mark < 0:
            break
        at = mark + 1
    return written


def find_record(data: bytes, number: int, at: int, written: int) -> int:
    """Return where the whole record ``number`` begins at or behind ``at``, whatever stands before; -1 for nowhere."""
    wanted = number.to_bytes(8, "little")
    offset = data.find(wanted, at + _NUMBER_AT)
    while offset >= 0:
        found = look(data, offset - _NUMBER_AT, written)
        if found.size >= 0 and not found.problem:
            return offset - _NUMBER_AT
        offset = data.find(wanted, offset + 1)
    return -1


def number_at(data: bytes, at: int) -> int:
    """Return the checksum that stands at ``at``; one that no data has where the file ends before."""
    if at + _CHECK_SIZE > len(data):
        return -1
    return int.from_bytes(data[at : at + _CHECK_SIZE], "little")


@final
class RecordReader:
    """Records of the file ``name``, from ``first_index`` on: they begin at ``offsets``, and end at ``end``."""

    __slots__ = ("_end", "_offsets", "first_index", "name")

    def __init__(self, name: str, first_index: int, offsets: list[int], end: int) -> None:
        self.name = name
        self.first_index = first_index
        self._offsets = offsets
        self._end = end

    def __contains__(self, index: int) -> bool:
        return 0 <= index - self.first_index < len(self._offsets)

    def up_to(self, index: int, name: str) -> RecordReader:
        """Return the part up to ``index``, which the file ``name`` has as well."""
        count = max(0, index + 1 - self.first_index)
        end = self._offsets[count] if count < len(self._offsets) else self._end
        return RecordReader(name, self.first_index, self._offsets[:count], end)

    def size_after(self, index: int) -> int:
        """Return how many bytes the records behind ``index`` take."""
        at = max(0, index + 1 - self.first_index)
        return self._end - self._offsets[at] if at < len(self._offsets) else 0

    def last_before(self, size: int) -> int:
        """Return the last index before the newest records, which take ``size`` bytes at most."""
        return self.first_index + bisect_left(self._offsets, self._end - size) - 1

    def read(self, disk: Disk, first: int, size: int) -> list[bytes]:
        """Return what the records from ``first`` on hold, which must be here: ``size`` bytes at most, or one record.

        There are fewer, or none, where the disk has lost one.
        """
        offsets, at = self._offsets, first - self.first_index
        begin = offsets[at]
        after = max(at + 1, bisect_right(offsets, begin + size) - 1)
        end = offsets[after] if after < len(offsets) else self._end
        try:
            data = disk.read_part(self.name, begin, end - begin)
        except Unreadable:
            return []
        records: list[bytes] = []
        for number in range(at, after):
            start = offsets[number] - begin
            found = look(data, start, len(data))
            if found.size < 0 or found.problem or found.number != self.first_index + number:
                break
            records.append(data[start + FRAME_SIZE : start + FRAME_SIZE + found.size])
        return records
