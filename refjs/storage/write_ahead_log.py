"""The write-ahead log: numbered records in one file that says what is missing from it.

A file is a header and records.  The header carries the index of the first record and a *preface*: what the owner must
know of all that came before (a snapshot; empty at first).  Header and preface are replaced together, so compaction is
one atomic step.  Between the two stands the preface's guard (``storage.guard``), by which some damage is made good;
files of version 1 have none.

What a record carries (``storage.records``) is enough to tell the three ways in which a file can end:

- It ends inside a record, or in zeros: the last writes were cut by a crash.  They were never synced, no client was told
  of them, and they are cut off (*torn*).
- A record is there but does not check, or is not the one that must follow: *damage*.  What was synced is lost, and
  nothing behind that place is read.  The file is left as it is until its owner, who may have peers, decides.
- It ends after a record: it is whole.

With a cipher what records and preface hold is sealed; headers, numbers and checksums are not.
"""

from __future__ import annotations

from struct import Struct
from typing import Final, NamedTuple, final
from zlib import crc32

from refjs.lazy_dataclass import dataclass
from refjs.storage.cipher import Cipher
from refjs.storage.disk import Disk, DiskError, Unreadable
from refjs.storage.parity import guard, guard_size, intact_size, repair
from refjs.storage.records import (
    FRAME_SIZE,
    OVERHEAD,
    TORN,
    Damage,
    RecordReader,
    look,
    next_record,
    number_at,
    pack,
    written_size,
)

VERSION: Final = 2
_UNGUARDED: Final = 1
_BAD_CHECKPOINT: Final = "the preface does not check"
_MAGIC: Final = b"rjwl"
_HEADER: Final = Struct("<4sIQQI")  # magic, version, first index, preface length, preface checksum
_CHECK: Final = Struct("<I")
_HEADER_SIZE: Final = _HEADER.size + _CHECK.size
_ASIDE: Final = ".damaged"
_RECORD: Final = b"entry"
_CHECKPOINT: Final = b"preface"


@final
@dataclass(frozen=True, slots=True)
class Recovery:
    """What a file held: the records from ``first_index`` on, the preface before them, and what was wrong.

    ``missing`` tells that there was no file, or one of which not even the header was ever durable.
    """

    first_index: int
    checkpoint: bytes
    records: list[bytes]
    damage: Damage | None
    torn_bytes: int
    missing: bool
    repaired: str = ""
    """What was damaged and is whole again, for the operator."""


@final
class _Head(NamedTuple):
    """What a header says: the preface of ``length`` bytes begins at ``begin``."""

    first_index: int
    begin: int
    length: int
    checksum: int


def _read_head(data: bytes) -> _Head | str:
    """Return what the header of a file says, or what is wrong with it."""
    if len(data) < _HEADER_SIZE or crc32(data[: _HEADER.size]) != number_at(data, _HEADER.size):
        return "the header does not check"
    magic, version, first_index, length, checksum = _HEADER.unpack_from(data)
    if magic != _MAGIC or version not in {_UNGUARDED, VERSION}:
        return f"not a log of format version {VERSION}"
    guarded = guard_size(length) if length and version == VERSION else 0
    return _Head(first_index, _HEADER_SIZE + guarded, length, checksum)


@final
class Wal:
    """Appends records and finds them again; every method may raise ``DiskError``.

    ``recover`` comes first, once.  A damaged log takes no records until ``truncate_from`` or ``reset`` has given up
    what cannot be read; the unreadable file is then kept aside under the name ``<name>.damaged``.
    """

    __slots__ = (
        "_begin",
        "_beginning",
        "_checkpoint",
        "_cipher",
        "_disk",
        "_gathered",
        "_offsets",
        "_repaired",
        "_size",
        "_tail_unsure",
        "damage",
        "first_index",
        "name",
    )

    def __init__(self, disk: Disk, name: str, cipher: Cipher | None = None) -> None:
        self._disk = disk
        self._cipher = cipher
        self.name = name
        self.first_index = 1
        self.damage: Damage | None = None
        self._offsets: list[int] = []
        self._size = 0
        self._begin = 0
        """Where the records begin."""
        self._gathered: list[bytes] = []
        self._tail_unsure = False
        self._checkpoint = b""
        self._beginning: tuple[int, bytes, list[bytes]] = (1, b"", [])
        """What the file is to begin with where it is not there, or not to be read."""
        self._repaired = ""

    @property
    def next_index(self) -> int:
        """The index that the next record must have."""
        return self.first_index + len(self._offsets)

    @property
    def size(self) -> int:
        """The size of the readable part of the file, in bytes."""
        return self._size

    @property
    def records_size(self) -> int:
        """How much of it the records take."""
        return self._size - self._begin

    def recover(self) -> Recovery:
        """Read the file, cut a torn tail, and report; a file that is missing is created by the first write.

        Raises ``WrongKey`` where the cipher is not the one that it was written with.
        """
        try:
            data = self._disk.read(self.name)
        except Unreadable:
            return self._damaged(0, "the disk cannot read it", 1, b"", [])
        written = written_size(data)
        if written == 0:
            return Recovery(1, b"", [], None, len(data), missing=True)
        problem = self._read_header(data)
        if problem:
            return self._damaged(0, problem, 1, b"", [])
        checkpoint = self._opened(self._checkpoint, _CHECKPOINT) if self._checkpoint else b""
        self._checkpoint = b""  # its owner keeps it, and not the log
        return self._read_records(data, checkpoint)

    def _read_records(self, data: bytes, checkpoint: bytes) -> Recovery:
        records: list[bytes] = []
        at, written = self._size, written_size(data)
        while at < len(data):
            found = look(data, at, written)
            if found.size == TORN:
                break
            problem = found.problem
            if not problem and found.number != self.next_index:
                problem = f"record {found.number} stands in the place of {self.next_index}"
            if problem:
                return self._damaged(at, problem, self.next_index, checkpoint, records)
            begin = at + FRAME_SIZE
            records.append(self._opened(data[begin : begin + found.size], _RECORD))
            self._offsets.append(at)
            at += found.size + OVERHEAD
        self._size = at
        torn = len(data) - at
        if torn:
            self._disk.truncate(self.name, at)
        return Recovery(self.first_index, checkpoint, records, None, torn, missing=False, repaired=self._repaired)

    def recover_from(self, former: str) -> Recovery | None:
        """Return what is here though the preface is lost, by what the log was before it: the file ``former`` has that.

        None where that is not the one before, or has no more of it.
        """
        data = self._readable(self.name)
        head, before = _read_head(data), Wal(self._disk, former, self._cipher).recover()
        if isinstance(head, str):
            return None
        known = before.records[: head.first_index - before.first_index]
        if not known or before.first_index + len(known) != head.first_index:
            return None
        self.damage, self.first_index, self._size = None, head.first_index, head.begin + head.length
        after = self._read_records(data, b"")
        first_index, checkpoint, records = before.first_index, before.checkpoint, known + after.records
        self.first_index, self._offsets, self._size = first_index, [], 0
        self._beginning = first_index, checkpoint, records
        if after.damage is None:
            self.damage = Damage(self.name, 0, head.first_index, _BAD_CHECKPOINT)  # so that the file is put aside
            self.reset(first_index, checkpoint, records)
        repaired = f"{self.name}: the preface was damaged and could be made anew"
        return Recovery(
            first_index, checkpoint, records, after.damage, after.torn_bytes, missing=False, repaired=repaired
        )

    def _read_header(self, data: bytes) -> str:
        """Read header and preface; return what is wrong with them, or nothing."""
        head = _read_head(data)
        if isinstance(head, str):
            return head
        checkpoint = self._whole(head, data[head.begin : head.begin + head.length])
        if checkpoint is None:
            return _BAD_CHECKPOINT
        self.first_index, self._checkpoint = head.first_index, checkpoint
        self._size = self._begin = head.begin + head.length
        return ""

    def _whole(self, head: _Head, checkpoint: bytes) -> bytes | None:
        """Return the preface, restored by its guard, in the file as well, where it is damaged; None if that fails."""
        if len(checkpoint) == head.length and crc32(checkpoint) == head.checksum:
            return checkpoint
        if len(checkpoint) != head.length or head.begin == _HEADER_SIZE:
            return None
        repaired = repair(checkpoint, self._disk.read_part(self.name, _HEADER_SIZE, head.begin - _HEADER_SIZE))
        if crc32(repaired) != head.checksum:
            return None
        self._disk.overwrite(self.name, head.begin, repaired)
        self._repaired = f"{self.name}: the preface was damaged and could be restored"
        return repaired

    def read_checkpoint(self) -> bytes:
        """Return the preface as the file has it now; raise ``DiskError`` where that is damaged."""
        head = _read_head(self._disk.read_part(self.name, 0, _HEADER_SIZE))
        if isinstance(head, str):
            raise DiskError(f"{self.name}: {head}")
        checkpoint = self._whole(head, self._disk.read_part(self.name, head.begin, head.length))
        if checkpoint is None:
            raise DiskError(f"{self.name}: {_BAD_CHECKPOINT}")
        return self._opened(checkpoint, _CHECKPOINT) if checkpoint else b""

    def _opened(self, data: bytes, context: bytes) -> bytes:
        return data if self._cipher is None else self._cipher.open(data, context)

    def _sealed(self, data: bytes, context: bytes) -> bytes:
        return data if self._cipher is None else self._cipher.seal(data, context)

    def _damaged(self, at: int, reason: str, index: int, checkpoint: bytes, records: list[bytes]) -> Recovery:
        self._size = at
        self.damage = Damage(self.name, at, index, reason)
        return Recovery(self.first_index, checkpoint, records, self.damage, 0, missing=False, repaired=self._repaired)

    def stretch(self) -> RecordReader:
        """Return where the records are in the file, as long as none is removed."""
        return RecordReader(self.name, self.first_index, self._offsets, self._size)

    def read(self, stretch: RecordReader, first: int, size: int) -> list[bytes]:
        """Return records from a stretch of this log, or of what it was before: see ``RecordReader.read``."""
        return [self._opened(data, _RECORD) for data in stretch.read(self._disk, first, size)]

    def last_found(self) -> int:
        """Return the last index of which there is a record here, or in what was put aside because of a hole."""
        data, last = self._readable(f"{self.name}{_ASIDE}"), self.next_index - 1
        written = written_size(data)
        at = next_record(data, 0, written)
        while at < written:
            found = look(data, at, written)
            last = max(last, found.number)
            at = next_record(data, at + found.size + OVERHEAD, written)
        return last

    def remains(self) -> tuple[bytes, list[bytes]]:
        """Return what can be read of a log whose preface is damaged: its beginning, and the records behind it.

        The log was put aside.  Nothing can be read of one that is encrypted, or has no guard.
        """
        data = self._readable(f"{self.name}{_ASIDE}")
        head = _read_head(data)
        if isinstance(head, str) or head.begin == _HEADER_SIZE or self._cipher is not None:
            return b"", []
        end, written = head.begin + head.length, written_size(data)
        guarded = data[_HEADER_SIZE : head.begin]
        checkpoint = repair(data[head.begin : end].ljust(head.length, b"\0"), guarded)
        records: list[bytes] = []
        while end < written:
            found = look(data, end, written)
            if found.size < 0 or found.problem or found.number != head.first_index + len(records):
                break
            records.append(data[end + FRAME_SIZE : end + FRAME_SIZE + found.size])
            end += found.size + OVERHEAD
        return checkpoint[: intact_size(checkpoint, guarded)], records

    def append(self, index: int, data: bytes) -> None:
        """Append one record; ``index`` must be ``next_index``."""
        self.gather(index, data)
        self.flush()

    def gather(self, index: int, data: bytes) -> None:
        """Put one record behind the others, to be written with them by ``flush``."""
        assert self.damage is None, "a damaged log takes no records"
        assert index == self.next_index, f"{self.name}: record {index} cannot follow {self.next_index - 1}"
        if self._size == 0:
            self.reset(*self._beginning)
        frame = pack(index, self._sealed(data, _RECORD))
        self._gathered.append(frame)
        self._offsets.append(self._size)
        self._size += len(frame)

    def flush(self) -> None:
        """Write what was gathered; where the disk refuses, none of it is in the log."""
        if not self._gathered:
            return
        gathered, self._gathered = self._gathered, []
        frames = b"".join(gathered)
        written = self._size - len(frames)
        try:
            if self._tail_unsure:
                self._disk.truncate(self.name, written)
                self._tail_unsure = False
            self._disk.append(self.name, frames)
        except DiskError:
            self._tail_unsure = True  # a part may have been written; cut it before the next record
            del self._offsets[-len(gathered) :]
            self._size = written
            raise

    def truncate_from(self, index: int) -> None:
        """Remove the record ``index`` and all behind it, where there are any."""
        assert index >= self.first_index
        self.flush()
        if self._size == 0:  # the header is missing or cannot be read
            self.reset(*self._beginning)
        keep = index - self.first_index
        if keep >= len(self._offsets) and self.damage is None:
            return
        size = self._offsets[keep] if keep < len(self._offsets) else self._size
        if self.damage is None:
            self._disk.truncate(self.name, size)
        else:
            self._put_aside()
            whole = self._disk.read_part(self.name, 0, size)
            self._disk.replace(self.name, whole)  # not cut: what is aside may be this very file
        del self._offsets[keep:]
        self._size = size

    def reset(self, first_index: int, checkpoint: bytes, records: list[bytes]) -> None:
        """Begin anew, atomically: ``checkpoint`` stands for all before ``first_index``, ``records`` follow it."""
        self._gathered = []
        self._put_aside()
        kept = self._sealed(checkpoint, _CHECKPOINT) if checkpoint else b""
        head = _HEADER.pack(_MAGIC, VERSION, first_index, len(kept), crc32(kept))
        parts = [head, _CHECK.pack(crc32(head)), guard(kept) if kept else b"", kept]
        size = begin = sum(map(len, parts))
        offsets: list[int] = []
        for number, data in enumerate(records):
            frame = pack(first_index + number, self._sealed(data, _RECORD))
            parts.append(frame)
            offsets.append(size)
            size += len(frame)
        self._disk.replace(self.name, b"".join(parts))
        self.first_index, self._offsets, self._size = first_index, offsets, size
        self._begin = begin
        self._beginning = (1, b"", [])
        self._tail_unsure = False

    def _put_aside(self) -> None:
        """Keep what cannot be read: nothing unreadable is ever deleted."""
        if self.damage is None:
            return
        aside = f"{self.name}{_ASIDE}"
        try:
            self._disk.replace(aside, self._disk.read(self.name))
        except Unreadable:
            self._disk.link(self.name, aside)
        self.damage = None

    def _readable(self, name: str) -> bytes:
        """Return the content of a file, or nothing where the disk cannot read it."""
        try:
            return self._disk.read(name)
        except Unreadable:
            return b""
