"""Converts a store of an earlier format, at its first start.

The contents of a file decide whether it is converted, because 0.3.0 to 0.5.0 left old segments as they were. Each step
is atomic and can be repeated. The marker ``CONVERTING`` makes every start repeat the steps until all have succeeded.
"""

from __future__ import annotations

from contextlib import suppress
from typing import Final, final

from refjs.core.migration.salting import convert_file, is_segment, may_lack_salt, salt_records, salt_segment
from refjs.core.storage.disk import Disk, DiskError, NotAllowed, Unreadable
from refjs.core.storage.headroom import HeadroomDisk
from refjs.core.storage.records import salt_at_offset, salt_for_file
from refjs.core.storage.store_format import (
    CONVERTING,
    FORMAT,
    FROM_FORMAT_5,
    STANDALONE_META,
    is_old_metadata_log,
    write_format_marker,
)

_FORMAT_OF_0_3_0: Final = 5


def convert_store(disk: HeadroomDisk, stored_format: int, prefixes: list[str]) -> None:
    """Convert the files that start with one of ``prefixes``. ``stored_format`` is 0 if the store has no marker.

    A file that cannot be read now is converted when it is needed (``ConvertingDisk``). Any other ``DiskError`` is
    raised, and the next start continues.
    """
    if isinstance(disk.inner, ConvertingDisk):  # This process has already converted what it can.
        return
    is_complete = not _has_old_files(disk, prefixes)
    if stored_format < FORMAT:
        _write_markers(disk, stored_format, has_old_files=not is_complete)
    if not is_complete:
        _move_metadata_logs(disk)
        is_complete = _convert_files(disk, prefixes)
    if not is_complete:
        disk.inner = ConvertingDisk(disk.inner)
    elif disk.list(CONVERTING):
        disk.sync_now()
        disk.remove(CONVERTING)


def _has_old_files(disk: Disk, prefixes: list[str]) -> bool:
    try:
        names = [name for prefix in prefixes for name in disk.list(prefix)]
        return any(is_old_metadata_log(name) or may_lack_salt(disk, name) for name in names)
    except NotAllowed, Unreadable:
        return True


def _write_markers(disk: Disk, stored_format: int, *, has_old_files: bool) -> None:
    """Make earlier versions refuse the store. The marker hides the old format, so two others must be durable first."""
    if stored_format <= _FORMAT_OF_0_3_0:
        disk.append(FROM_FORMAT_5, b"This store was migrated from format 5 or an earlier format.\n")
        disk.sync_now()
    if has_old_files:
        disk.append(CONVERTING, b"Some files of this store may have an earlier format.\n")
        disk.sync_now()
    write_format_marker(disk)
    disk.sync_now()


def _convert_files(disk: Disk, prefixes: list[str]) -> bool:
    """Convert the files one at a time, and return whether all of them could be read."""
    is_complete = True
    for prefix in prefixes:
        try:
            names = disk.list(prefix)
        except NotAllowed, Unreadable:
            names, is_complete = [], False
        for name in names:
            try:
                convert_file(disk, name)
            except NotAllowed, Unreadable:
                is_complete = False
    return is_complete


def _move_metadata_logs(disk: Disk) -> None:
    """Move ``meta.log``, or ``meta~<key>.log``, out of the store's root, where nats-server would delete it."""
    files = disk.list("meta")
    for old in filter(is_old_metadata_log, files):
        new = f"{STANDALONE_META}log{old.removeprefix('meta').removesuffix('.log')}"
        if new not in files:
            try:
                disk.replace(new, disk.read(old))
            except Unreadable:
                disk.link(old, new)
        elif not _are_equal(disk, old, new):  # Either file may hold the only copy of an entry, so both are kept.
            continue
        disk.sync_now()
        disk.remove(old)
        disk.sync_now()


def _are_equal(disk: Disk, one: str, other: str) -> bool:
    with suppress(Unreadable):
        return disk.read(one) == disk.read(other)
    return False


@final
class ConvertingDisk:
    """The ``Disk`` of a store whose conversion has met a read error or lacked a permission.

    It converts each file before the first read. A log is useless unless it can be read whole, but a bad sector must not
    cost the other messages of a segment. The records of such a segment therefore get their salt as they are read.
    """

    def __init__(self, disk: Disk) -> None:
        self._disk = disk
        self._converted: set[str] = set()
        self._unconverted: set[str] = set()

    def _convert_before_read(self, name: str) -> None:
        if name in self._converted or name in self._unconverted:
            return
        try:
            convert_file(self._disk, name)
        except DiskError:
            if not is_segment(name):
                raise
            self._unconverted.add(name)
        else:
            self._converted.add(name)

    def read(self, name: str) -> bytes:
        """See ``Disk.read``."""
        self._convert_before_read(name)
        data = self._disk.read(name)
        return salt_segment(name, data) if name in self._unconverted else data

    def read_part(self, name: str, at: int, size: int) -> bytes:
        """See ``Disk.read_part``."""
        self._convert_before_read(name)
        data = self._disk.read_part(name, at, size)
        return salt_records(data, salt_at_offset(salt_for_file(name), at)) if name in self._unconverted else data

    def append(self, name: str, data: bytes) -> None:
        """See ``Disk.append``."""
        self._disk.append(name, data)

    def overwrite(self, name: str, at: int, data: bytes) -> None:
        """See ``Disk.overwrite``."""
        self._disk.overwrite(name, at, data)

    def sync_now(self) -> None:
        """See ``Disk.sync_now``."""
        self._disk.sync_now()

    def truncate(self, name: str, size: int) -> None:
        """See ``Disk.truncate``."""
        self._disk.truncate(name, size)

    def replace(self, name: str, data: bytes) -> None:
        """See ``Disk.replace``."""
        self._disk.replace(name, data)

    def link(self, name: str, other: str) -> None:
        """See ``Disk.link``."""
        self._disk.link(name, other)
        self._converted.discard(other)  # ``name`` may be an old log that cannot be read yet.

    def remove(self, name: str) -> None:
        """See ``Disk.remove``."""
        self._disk.remove(name)
        self._converted.discard(name)
        self._unconverted.discard(name)

    def list(self, prefix: str) -> list[str]:
        """See ``Disk.list``."""
        return self._disk.list(prefix)
