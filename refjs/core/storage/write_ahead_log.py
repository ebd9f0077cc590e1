"""The write-ahead log: one file of numbered records, in a format that detects lost data.

The log file consists of a header, a *checkpoint* and records. The file header holds the index of the first record. The
checkpoint is a snapshot of the state after all compacted records, and is empty in a new log. The file header and the
checkpoint are replaced together, so compaction is one atomic step. Parity data between the header and the checkpoint
(``storage.parity``) allows some damage to the checkpoint to be repaired.

A large checkpoint can be stored in a file of its own, which has the format of a log without records. The log file then
holds the name of that file in place of the checkpoint.

The record format (``storage.records``) distinguishes three ways in which a file can end:

- A log file is *torn* if it ends inside a record or in zeros, because a crash interrupted the last writes. The torn
  writes were never fsynced or acknowledged to a client, so recovery truncates them.
- A log file is *damaged* if a record fails its checksum or has an unexpected number. A damaged file has lost data that
  was fsynced, so recovery stops reading at the damaged record. A damaged file is left unchanged until the caller
  decides how to recover, for example from another replica.
- A log file is intact if it ends after a complete record.

The checksums of the checkpoint and of every record are salted with the log's name and first index, so data from another
log or from an earlier version of the file is detected as damage.

If the log has a cipher, the checkpoint and the data of each record are encrypted. Headers, record numbers and checksums
are not encrypted.
"""

from contextlib import suppress
from struct import Struct
from typing import Final, NamedTuple, final
from zlib import crc32

from refjs.core.lazy_dataclass import dataclass
from refjs.core.storage.cipher import Cipher, WrongKey
from refjs.core.storage.disk import Disk, DiskError, Unreadable
from refjs.core.storage.parity import compute_parity, intact_prefix_size, parity_size, repair_from_parity
from refjs.core.storage.records import (
    FRAME_SIZE,
    OVERHEAD,
    TORN,
    UNSALTED,
    Damage,
    RecordReader,
    checksum_at,
    encode_record,
    next_intact_record_offset,
    parse_record,
    salt_at_offset,
    salt_for_file,
    size_without_trailing_zeros,
)

VERSION: Final = 3
_BAD_CHECKPOINT: Final = "the preface does not check"
"""The error text for a checkpoint that fails its checksum, in which "preface" means the checkpoint.

The wording of this error must not change, because saved simulation histories contain it.
"""
_MAGIC: Final = b"rjwl"
_MAGIC_APART: Final = b"rjwa"
"""The magic of a log file whose checkpoint is in another file."""
_HEADER: Final = Struct("<4sIQQI")  # magic, version, first index, checkpoint length, checkpoint checksum
_CHECK: Final = Struct("<I")
HEADER_SIZE: Final = _HEADER.size + _CHECK.size
_ASIDE: Final = ".damaged"
RECORD: Final = b"entry"
"""The associated data with which every record is encrypted."""
_CHECKPOINT: Final = b"preface"


@final
@dataclass(frozen=True, slots=True)
class Recovery:
    """The result of reading a log file: its checkpoint, its records from ``first_index``, and any damage found.

    ``missing`` is true if the file did not exist, or if not even its header had become durable.
    """

    first_index: int
    checkpoint: bytes
    records: list[bytes]
    damage: Damage | None
    torn_bytes: int
    missing: bool
    repaired: str = ""
    """A message for the operator that describes repaired damage, or an empty string."""


@final
class _Head(NamedTuple):
    """A parsed file header. The checkpoint is ``length`` bytes long and starts at the offset ``begin``."""

    first_index: int
    begin: int
    length: int
    checksum: int
    salt: int
    is_apart: bool


def _log_file_salt(log: str, first_index: int) -> int:
    return salt_for_file(f"{log}#{first_index}")


def _parse_header(data: bytes, log: str) -> _Head | str:
    """Parse the header of a file of the log ``log``. If the header is invalid, return a description of the problem.

    Raise ``WrongKey`` if the file has another format, so that the file is not mistaken for a damaged one.
    """
    if len(data) < HEADER_SIZE or crc32(data[: _HEADER.size]) != checksum_at(data, _HEADER.size):
        return "the header does not check"
    magic, version, first_index, length, checksum = _HEADER.unpack_from(data)
    if magic not in {_MAGIC, _MAGIC_APART}:
        return f"not a log of format version {VERSION}"
    if version != VERSION:
        age = "a later" if version > VERSION else "an earlier"
        raise WrongKey(f"{log} was written by {age} version (format {version}, supported: {VERSION})")
    begin = HEADER_SIZE + (parity_size(length) if length else 0)
    return _Head(first_index, begin, length, checksum, _log_file_salt(log, first_index), magic == _MAGIC_APART)


@final
class Wal:
    """A write-ahead log that appends and recovers records. Every method may raise ``DiskError``.

    Call ``recover`` once, before any other method. A damaged log accepts no records until ``truncate_from`` or
    ``replace_with_checkpoint`` has discarded the unreadable part. Before the unreadable part is discarded, a copy of
    the damaged file is saved as ``<name>.damaged``.
    """

    __slots__ = (
        "_beginning",
        "_checkpoint",
        "_cipher",
        "_disk",
        "_gathered",
        "_is_linked",
        "_log",
        "_offsets",
        "_repaired",
        "_size",
        "_tail_unsure",
        "begin",
        "checkpoint_as",
        "checkpoint_file",
        "damage",
        "first_index",
        "generation",
        "is_replaceable",
        "keep_as",
        "name",
        "salt",
    )

    def __init__(self, disk: Disk, name: str, cipher: Cipher | None = None, *, written_as: str = "") -> None:
        """Use the file ``name``. If the file is a link to an earlier log file, ``written_as`` is the log's name."""
        self._disk = disk
        self._log = written_as or name
        self.is_replaceable = False
        """Whether the log can be restored from elsewhere, so that a file that cannot be read counts as damaged."""
        self.salt = UNSALTED
        self.generation = 0
        """The number of times that ``replace_with_checkpoint`` has replaced the file.

        A record's offset is valid for one generation.
        """
        self.keep_as = ""
        """The name under which the current file is kept when a checkpoint replaces it, or an empty string."""
        self._is_linked = False
        self.checkpoint_as = ""
        """The unused name of a file, in a durable directory, in which the next checkpoint is stored."""
        self.checkpoint_file = ""
        """The file that holds the current checkpoint, or an empty string if the log file holds it."""
        self._cipher = cipher
        self.name = name
        self.first_index = 1
        self.damage: Damage | None = None
        self._offsets: list[int] = []
        self._size = 0
        self.begin = 0
        """The file offset of the first record."""
        self._gathered: list[bytes] = []
        self._tail_unsure = False
        self._checkpoint = b""
        self._beginning: tuple[int, bytes, list[bytes]] = (1, b"", [])
        """The first index, checkpoint and records with which to create the file if it is missing or unreadable."""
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
        """The total size of the records in the file, in bytes."""
        return self._size - self.begin

    def record_offset(self, index: int) -> int:
        """Return the file offset of the record ``index``, or 0 if the file does not hold that record.

        For ``next_index``, return the end of the file, where the next record will be written.
        """
        at = index - self.first_index
        if at == len(self._offsets):
            return self._size
        return self._offsets[at] if 0 <= at < len(self._offsets) else 0

    def recover(self) -> Recovery:
        """Read the log file, truncate any torn write at its end, and return the contents.

        If the log file does not exist, the first write creates it. Raise ``WrongKey`` if the log file was encrypted
        with a different key, and ``Unreadable`` if the disk cannot read it.
        """
        try:
            data = self._disk.read(self.name)
        except Unreadable:
            if not self.is_replaceable:
                raise
            return self._record_recovery_damage(0, "the disk cannot read it", 1, b"", [])
        written = size_without_trailing_zeros(data)
        if written == 0:
            return Recovery(1, b"", [], None, len(data), missing=True)
        problem = self._read_header(data)
        if problem:
            return self._record_recovery_damage(0, problem, 1, b"", [])
        checkpoint, self._checkpoint = self._checkpoint, b""  # Only the caller keeps the checkpoint.
        return self._read_records(data, checkpoint)

    def _read_records(self, data: bytes, checkpoint: bytes) -> Recovery:
        records: list[bytes] = []
        at, written = self._size, size_without_trailing_zeros(data)
        while at < len(data):
            found = parse_record(data, at, written, self.salt)
            if found.size == TORN:
                break
            problem = found.problem
            if not problem and found.number != self.next_index:
                problem = f"record {found.number} stands in the place of {self.next_index}"
            if problem:
                return self._record_recovery_damage(at, problem, self.next_index, checkpoint, records)
            begin = at + FRAME_SIZE
            records.append(self._decrypt_record(data[begin : begin + found.size], RECORD))
            self._offsets.append(at)
            at += found.size + OVERHEAD
        self._size = at
        torn = len(data) - at
        if torn:
            self._disk.truncate(self.name, at)
        return Recovery(self.first_index, checkpoint, records, None, torn, missing=False, repaired=self._repaired)

    def recover_from_old_log(self, former: str) -> Recovery | None:
        """Recover a log whose checkpoint is lost, using the file ``former``, which holds the log before compaction.

        Return None if ``former`` does not hold the records that immediately precede this log.
        """
        data = self._read_or_empty(self.name)
        head, before = (
            _parse_header(data, self._log),
            self._recover_other_file(former, self._log),
        )
        if isinstance(head, str):
            return None
        known = before.records[: head.first_index - before.first_index]
        if not known or before.first_index + len(known) != head.first_index:
            return None
        self.first_index, self._size, self.salt = head.first_index, head.begin + head.length, head.salt
        return self._recover_remaining_records(
            data, (before.first_index, before.checkpoint, known), "the previous log file"
        )

    def _recover_other_file(self, name: str, written_as: str) -> Recovery:
        other = Wal(self._disk, name, self._cipher, written_as=written_as)
        other.is_replaceable = self.is_replaceable
        return other.recover()

    def recover_with_checkpoint(self, first_index: int, checkpoint: bytes) -> Recovery | None:
        """Recover a log whose header or checkpoint is lost, given a copy of them.

        Return None if the file belongs to another checkpoint, as far as that can be told.
        """
        data, salt = self._read_or_empty(self.name), self.salt_for_first_index(first_index)
        head, at = (
            _parse_header(data, self._log),
            next_intact_record_offset(data, 0, size_without_trailing_zeros(data), salt),
        )
        is_found = at < size_without_trailing_zeros(data)
        if (not is_found and not checkpoint) if isinstance(head, str) else head.salt != salt:
            return None
        self.first_index, self.salt = first_index, salt
        if isinstance(head, str):  # Without an intact record, any number of entries may be lost.
            self._size = at if is_found else 0
        else:
            self._size = head.begin + head.length
        return self._recover_remaining_records(
            data, (first_index, checkpoint, []), "its copy" if checkpoint else "the records"
        )

    def _recover_remaining_records(
        self, data: bytes, beginning: tuple[int, bytes, list[bytes]], source: str
    ) -> Recovery:
        """Read the records from the offset ``_size``, and put them after ``beginning``, which came from ``source``."""
        self.damage, self._offsets = None, []
        after, (first_index, checkpoint, known) = self._read_records(data, b""), beginning
        records = known + after.records
        self.first_index, self._offsets, self._size = first_index, [], 0
        self._beginning = first_index, checkpoint, records
        if after.damage is None:
            # Setting ``damage`` makes ``replace_with_checkpoint`` preserve the damaged file.
            self.damage = Damage(self.name, 0, first_index + len(known), _BAD_CHECKPOINT)
            self.replace_with_checkpoint(first_index, checkpoint, records)
        repaired = f"{self.name}: the damaged checkpoint was rebuilt from {source}"
        return Recovery(
            first_index, checkpoint, records, after.damage, after.torn_bytes, missing=False, repaired=repaired
        )

    def salt_for_first_index(self, first_index: int) -> int:
        """Return the salt of the version of this log's file that starts at ``first_index``."""
        return _log_file_salt(self._log, first_index)

    def _read_header(self, data: bytes) -> str:
        """Read the header and the checkpoint. Return a description of any problem, or an empty string."""
        head = _parse_header(data, self._log)
        if isinstance(head, str):
            return head
        checkpoint = self._load_checkpoint(head, data[head.begin : head.begin + head.length])
        if checkpoint is None:
            return _BAD_CHECKPOINT
        self.first_index, self._checkpoint, self.salt = head.first_index, checkpoint, head.salt
        self._size = self.begin = head.begin + head.length
        return ""

    def _load_checkpoint(self, head: _Head, stored: bytes) -> bytes | None:
        """Return the decrypted checkpoint that ``stored`` holds or names, or None if it is damaged beyond repair."""
        whole = self._verify_or_repair_checkpoint(head, stored)
        checkpoint = self._decrypt_record(whole, _CHECKPOINT) if whole else whole
        if checkpoint is None or not head.is_apart:
            return checkpoint
        file = checkpoint.decode("utf-8", "surrogatepass")
        found = self._recover_other_file(file, "")
        if not found.checkpoint or found.first_index != head.first_index:
            return None
        self.checkpoint_file, self._repaired = file, self._repaired or found.repaired
        return found.checkpoint

    def _verify_or_repair_checkpoint(self, head: _Head, checkpoint: bytes) -> bytes | None:
        """Return the verified checkpoint, or None if the checkpoint is damaged beyond repair.

        A damaged checkpoint is repaired from its parity data, and the repair is written back to the file.
        """
        if len(checkpoint) == head.length and crc32(checkpoint, head.salt) == head.checksum:
            return checkpoint
        if len(checkpoint) != head.length or head.begin == HEADER_SIZE:
            return None
        repaired = repair_from_parity(
            checkpoint, self._disk.read_part(self.name, HEADER_SIZE, head.begin - HEADER_SIZE)
        )
        if crc32(repaired, head.salt) != head.checksum:
            return None
        self._disk.overwrite(self.name, head.begin, repaired)
        self._repaired = f"{self.name}: the damaged checkpoint was repaired from parity data"
        return repaired

    def read_checkpoint(self) -> bytes:
        """Read the current checkpoint from the file. Raise ``DiskError`` if the checkpoint is damaged."""
        head = _parse_header(self._disk.read_part(self.name, 0, HEADER_SIZE), self._log)
        if isinstance(head, str):
            raise DiskError(f"{self.name}: {head}")
        checkpoint = self._load_checkpoint(head, self._disk.read_part(self.name, head.begin, head.length))
        if checkpoint is None:
            raise DiskError(f"{self.name}: {_BAD_CHECKPOINT}")
        return checkpoint

    def _decrypt_record(self, data: bytes, context: bytes) -> bytes:
        return data if self._cipher is None else self._cipher.open(data, context)

    def _encrypt_record(self, data: bytes, context: bytes) -> bytes:
        return data if self._cipher is None else self._cipher.seal(data, context)

    def _record_recovery_damage(
        self, at: int, reason: str, index: int, checkpoint: bytes, records: list[bytes]
    ) -> Recovery:
        self._size = at
        self.damage = Damage(self.name, at, index, reason)
        return Recovery(self.first_index, checkpoint, records, self.damage, 0, missing=False, repaired=self._repaired)

    def record_reader(self) -> RecordReader:
        """Return a reader for the records in the file. The reader is valid until a record is removed."""
        return RecordReader(self.name, self.first_index, self._offsets, self._size, self.salt)

    def read_and_decrypt_records(self, stretch: RecordReader, disk: Disk, first: int, size: int) -> list[bytes]:
        """Read and decrypt records from this log or an earlier version of its file. See ``RecordReader``."""
        return [self._decrypt_record(data, RECORD) for data in stretch.read_records(disk, first, size)]

    def salt_from_content(self, data: bytes) -> int:
        """Return the salt of the records in ``data``, which is the content of a file of this log.

        If the header is damaged, the salt is found only if the damage has spared the first index. Otherwise, it is 0.
        """
        head = _parse_header(data, self._log)
        if not isinstance(head, str):
            return head.salt
        salt = _log_file_salt(self._log, _HEADER.unpack_from(data.ljust(_HEADER.size, b"\0"))[2])
        return salt if next_intact_record_offset(data, HEADER_SIZE, len(data), salt) < len(data) else UNSALTED

    def highest_known_index(self) -> int:
        """Return the highest record index in this log or in the preserved copy of its damaged file."""
        data, last = self._read_or_empty(f"{self.name}{_ASIDE}"), self.next_index - 1
        written = size_without_trailing_zeros(data)
        salt = self.salt_from_content(data)
        at = next_intact_record_offset(data, 0, written, salt)
        while at < written:
            found = parse_record(data, at, written, salt)
            last = max(last, found.number)
            at = next_intact_record_offset(data, at + found.size + OVERHEAD, written, salt)
        return last

    def read_damaged_copy(self) -> tuple[dict[int, bytes], int, bool, int]:
        """Return the readable records of the saved copy of the damaged file, by index.

        Also return the number of damaged bytes, whether the file ends with an intact record, and the records' salt.
        The salt is 0 if neither the header nor any record is readable.
        """
        data, records = self._read_or_empty(f"{self.name}{_ASIDE}"), dict[int, bytes]()
        head, written = _parse_header(data, self._log), size_without_trailing_zeros(data)
        end, salt = (0, self.salt) if isinstance(head, str) else (head.begin + head.length, head.salt)
        damaged = 0
        while (at := next_intact_record_offset(data, end, written, salt)) < written:
            found = parse_record(data, at, written, salt)
            with suppress(WrongKey):  # The copy is not rewritten when the key changes.
                records[found.number] = self._decrypt_record(
                    data[at + FRAME_SIZE : at + FRAME_SIZE + found.size], RECORD
                )
            damaged, end = damaged + at - end, at + found.size + OVERHEAD
        is_known = bool(records) or not isinstance(head, str)
        return records, damaged + max(written - end, 0), 0 < written <= end, salt if is_known else 0

    def remove_damaged_copy(self) -> None:
        """Delete the saved copy of a damaged file, if there is one."""
        if self._disk.list(f"{self.name}{_ASIDE}"):
            self._disk.remove(f"{self.name}{_ASIDE}")

    def read_intact_parts(self) -> tuple[bytes, list[bytes]]:
        """Return the intact prefix of a damaged checkpoint, and the readable records that follow the checkpoint.

        The checkpoint and the records are read from the saved copy of the damaged log file. Nothing can be salvaged
        from a log file that is encrypted or has no checkpoint.
        """
        data = self._read_or_empty(f"{self.name}{_ASIDE}")
        head = _parse_header(data, self._log)
        if isinstance(head, str) or head.begin == HEADER_SIZE or head.is_apart or self._cipher is not None:
            return b"", []
        end, written = head.begin + head.length, size_without_trailing_zeros(data)
        guarded = data[HEADER_SIZE : head.begin]
        checkpoint = repair_from_parity(data[head.begin : end].ljust(head.length, b"\0"), guarded)
        records: list[bytes] = []
        while end < written:
            found = parse_record(data, end, written, head.salt)
            if found.size < 0 or found.problem or found.number != head.first_index + len(records):
                break
            records.append(data[end + FRAME_SIZE : end + FRAME_SIZE + found.size])
            end += found.size + OVERHEAD
        return checkpoint[: intact_prefix_size(checkpoint, guarded)], records

    def append(self, index: int, data: bytes) -> None:
        """Append and write one record. ``index`` must equal ``next_index``."""
        self.buffer_record(index, data)
        self.flush()

    def buffer_record(self, index: int, data: bytes) -> None:
        """Buffer one record, which the next ``flush`` writes to disk."""
        assert self.damage is None, "records cannot be appended to a damaged log"
        assert index == self.next_index, f"{self.name}: record {index} cannot follow {self.next_index - 1}"
        if self._size == 0:
            self.replace_with_checkpoint(*self._beginning)
        frame = encode_record(index, self._encrypt_record(data, RECORD), salt_at_offset(self.salt, self._size))
        self._gathered.append(frame)
        self._offsets.append(self._size)
        self._size += len(frame)

    def flush(self) -> None:
        """Write the buffered records. If the write fails, none of the buffered records are added to the log."""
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
            self._tail_unsure = True  # The write may be partial, so truncate the file before the next write.
            del self._offsets[-len(gathered) :]
            self._size = written
            raise

    def truncate_from(self, index: int) -> None:
        """Remove the record ``index`` and all later records, if there are any."""
        assert index >= self.first_index
        self.flush()
        if self._size == 0:  # The header is missing or unreadable.
            self.replace_with_checkpoint(*self._beginning)
        keep = index - self.first_index
        if keep >= len(self._offsets) and self.damage is None:
            return
        size = self._offsets[keep] if keep < len(self._offsets) else self._size
        if self.damage is None:
            self._disk.truncate(self.name, size)
        else:
            self._back_up_damaged_file()
            whole = self._disk.read_part(self.name, 0, size)
            # Replace the log file instead of truncating it, because the saved copy of the damaged file may be a hard
            # link to the same data.
            self._disk.replace(self.name, whole)
        del self._offsets[keep:]
        self._size = size

    def replace_with_checkpoint(self, first_index: int, checkpoint: bytes, records: list[bytes]) -> None:
        """Atomically replace the log with ``checkpoint`` and ``records``.

        The checkpoint covers all records before ``first_index``, and the new records start at ``first_index``.
        """
        self.create_hard_link()
        self._gathered = []
        self._back_up_damaged_file()
        salt, file, self.checkpoint_as = _log_file_salt(self._log, first_index), self.checkpoint_as, ""
        if file:
            Wal(self._disk, file, self._cipher).replace_with_checkpoint(first_index, checkpoint, [])
            checkpoint = file.encode("utf-8", "surrogatepass")
        kept = self._encrypt_record(checkpoint, _CHECKPOINT) if checkpoint else b""
        head = _HEADER.pack(_MAGIC_APART if file else _MAGIC, VERSION, first_index, len(kept), crc32(kept, salt))
        parts = [head, _CHECK.pack(crc32(head)), compute_parity(kept) if kept else b"", kept]
        size = begin = sum(map(len, parts))
        offsets: list[int] = []
        for number, data in enumerate(records):
            frame = encode_record(first_index + number, self._encrypt_record(data, RECORD), salt_at_offset(salt, size))
            parts.append(frame)
            offsets.append(size)
            size += len(frame)
        self._disk.replace(self.name, b"".join(parts))
        self.first_index, self._offsets, self._size = first_index, offsets, size
        self.begin, self.salt, self.keep_as, self._is_linked = begin, salt, "", False
        self.checkpoint_file, self.generation = file, self.generation + 1
        self._beginning = (1, b"", [])
        self._tail_unsure = False

    def create_hard_link(self) -> None:
        """Create the hard link ``keep_as`` to the log file, if that name is set. The link is durable after an fsync."""
        if self.keep_as and not self._is_linked:
            self._disk.link(self.name, self.keep_as)
            self._is_linked = True

    def _back_up_damaged_file(self) -> None:
        """Preserve a copy of a damaged file, because unreadable data is never deleted."""
        if self.damage is None:
            return
        aside = f"{self.name}{_ASIDE}"
        try:
            self._disk.replace(aside, self._disk.read(self.name))
        except Unreadable:
            self._disk.link(self.name, aside)
        self.damage = None

    def _read_or_empty(self, name: str) -> bytes:
        """Return the contents of a file, or empty bytes if the disk cannot read it and the log is replaceable."""
        try:
            return self._disk.read(name)
        except Unreadable:
            if not self.is_replaceable:
                raise
            return b""
