"""Reads what is left of a standalone server's metadata log, before and after any damage (CFG-JS-012)."""

from typing import Final, final

from refjs.core.replica.metadata_entries import MetadataCodec, MetaEntry, read_assignments
from refjs.core.storage.cipher import Cipher, WrongKey
from refjs.core.storage.codec import CorruptData
from refjs.core.storage.disk import Disk, Unreadable
from refjs.core.storage.read_only_disk import ReadOnlyDisk
from refjs.core.storage.records import OVERHEAD, Damage, parse_record
from refjs.core.storage.write_ahead_log import RECORD, Wal

UNASSIGNED: Final = "unborn/"
"""The directory of the marker files that identify streams whose restore has not yet completed."""
UNIDENTIFIED: Final = "meta.d/unidentified"
"""The file that lists the stream directories which a repair could not identify. Each start tries them again."""


@final
class SalvagedLog:
    """The readable contents of the metadata log in ``file``. Reading them changes no file."""

    def __init__(self, disk: Disk, file: str, cipher: Cipher | None, *, is_replaceable: bool = False) -> None:
        self.is_replaceable = is_replaceable
        """Whether a file that the disk cannot read counts as damaged. Otherwise, ``Unreadable`` is raised."""
        self.file = file
        self.cipher = cipher
        self.entries: list[MetaEntry | None] = []
        """The streams of the snapshot, followed by the entries. None stands for any number of lost entries."""
        self.problem = ""
        """A description of the damage that completes a sentence about the file, or an empty string."""
        wal = Wal(ReadOnlyDisk(disk), file, cipher)
        wal.is_replaceable = is_replaceable
        recovery = wal.recover()
        self.is_missing = recovery.missing and not recovery.torn_bytes
        self.is_torn = recovery.torn_bytes > 0
        """Whether the file ends like an interrupted write. Damage that zeroes or cuts off the end looks the same."""
        self.next_index = wal.next_index
        try:
            self.entries += read_assignments(recovery.checkpoint)
        except CorruptData as error:
            self._record_lost_entry(f"has an invalid snapshot ({error})")
        for record in recovery.records:
            self._add_record(record)
        if recovery.damage is not None:
            self._record_lost_entry(f"is damaged at byte {recovery.damage.at} ({recovery.damage.reason})")
            self._salvage_records_after_damage(recovery.damage, disk, wal)
        elif self.is_missing or self.is_torn:
            self.entries.append(None)

    def _record_lost_entry(self, problem: str) -> None:
        self.entries.append(None)
        self.problem = self.problem or problem

    def _add_record(self, record: bytes) -> None:
        try:
            self.entries.append(MetadataCodec().decode(record))
        except CorruptData as error:
            self._record_lost_entry(f"has an invalid entry ({error})")

    def _salvage_records_after_damage(self, damage: Damage, disk: Disk, wal: Wal) -> None:
        from refjs.core.storage.salvage import find_intact_records  # noqa: PLC0415 - needed only after damage

        try:
            data = disk.read(self.file)
        except Unreadable:
            if not self.is_replaceable:
                raise
            return
        records = [each for each in find_intact_records(data) if each.at >= damage.at]
        if not records:
            return
        salt, end = wal.salt_from_content(data) or _guess_salt(wal, data, records[0].at, records[0].number), damage.at
        for record in records:
            if parse_record(data, record.at, len(data), salt).problem or record.number < self.next_index:
                continue  # The record was written for another file.
            if record.at > end:
                self.entries.append(None)
            end, self.next_index = record.end, record.number + 1
            try:
                self._add_record(record.data if self.cipher is None else self.cipher.open(record.data, RECORD))
            except WrongKey:
                self.entries.append(None)
        if end < len(data):
            self.entries.append(None)


def _guess_salt(wal: Wal, data: bytes, at: int, number: int) -> int:
    """Return the salt of a log that has lost its header, or 0. The intact record ``number`` is at offset ``at``."""
    for first_index in range(number, max(0, number - at // OVERHEAD - 1), -1):
        salt = wal.salt_for_first_index(first_index)
        if not parse_record(data, at, len(data), salt).problem:
            return salt
    return 0
