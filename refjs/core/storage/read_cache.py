"""Reading records from numbered files through a read-ahead cache."""

from collections.abc import Callable
from typing import Final, final

from refjs.core.storage.body_store import SEGMENT_SHIFT, LostBodyError
from refjs.core.storage.disk import Disk, NotAllowed, Unreadable
from refjs.core.storage.records import (
    FRAME_SIZE,
    OVERHEAD,
    parse_data_length,
    read_intact_record,
    salt_at_offset,
)
from refjs.core.types.internal_sizes import Sizes

NO_END: Final = 1 << 60


@final
class ReadCache:
    """A read-ahead cache for numbered files.

    The cache keeps recently read ranges, so reading messages in order rarely needs disk access. The caller must clear
    the cache with ``clear_cache`` if any existing bytes of a file change.
    """

    def __init__(self, disk: Disk, name: Callable[[int], str], sizes: Sizes) -> None:
        """Create a cache that reads from ``disk``. ``name`` maps a file number to a file name."""
        self._disk = disk
        self._name = name
        self._near = sizes.disk_block_bytes
        self._ahead = 2 * sizes.compressed_block_bytes
        self._windows_max = max(sizes.cached_pages // 8, 2)
        self._windows: list[tuple[int, int, bytes]] = []
        self._latest_size = 1
        """The size of the record that was read last. The next one is often as large, and then needs only one read."""

    def clear_cache(self) -> None:
        """Discard all cached data."""
        self._windows = []

    def read_record(self, number: int, at: int, salt: int, end: int = NO_END) -> tuple[int, bytes]:
        """Return the number and the data of the record at offset ``at``. Raise ``LostBodyError`` if it is damaged.

        No bytes from offset ``end`` onwards are cached.
        """
        try:
            data, begin = self._read_through_cache(number, at, OVERHEAD, end)
            intact = read_intact_record(data, begin, salt_at_offset(salt, at))
            if intact is None:  # The record may be complete but longer than the bytes read so far.
                size = parse_data_length(data[begin : begin + FRAME_SIZE], salt_at_offset(salt, at))
                data, begin = self._read_through_cache(number, at, max(size, 0) + OVERHEAD, end)
                intact = read_intact_record(data, begin, salt_at_offset(salt, at))
        except NotAllowed as error:  # The permissions were checked when the file's stream was opened.
            raise Unreadable(str(error)) from error
        if intact is None:
            raise LostBodyError(f"{self._name(number)} is damaged at byte {at}")
        self._latest_size = len(intact[1]) + OVERHEAD
        return intact

    def read_cached_records(self, locations: list[int], start: int, salt: int, end: int) -> list[tuple[int, bytes]]:
        """Return the records from ``locations[start]`` on, as long as they are intact and in one cached range.

        ``salt`` and ``end`` belong to the file of the first record, as for ``read_record``.
        """
        number = locations[start] >> SEGMENT_SHIFT
        origin = number << SEGMENT_SHIFT  # A location in another file gives an offset outside this one.
        records: list[tuple[int, bytes]] = []
        for file, begin, data in self._windows:
            if file == number and begin <= locations[start] - origin < begin + len(data):
                for position in range(start, len(locations)):
                    at = locations[position] - origin
                    record = read_intact_record(data, at - begin, salt + at) if begin <= at < end else None
                    if record is None:
                        break
                    records.append(record)
                break
        return records

    def _read_through_cache(self, number: int, at: int, size: int, end: int) -> tuple[bytes, int]:
        """Return a buffer of bytes from the file ``number``, and the position of file offset ``at`` in the buffer.

        The returned buffer holds at least ``size`` bytes from offset ``at``, unless the file ends earlier.
        """
        if self._windows:
            file, begin, data = self._windows[0]
            if file == number and begin <= at and at + size <= begin + len(data):
                return data, at - begin
        likely = min(self._latest_size, self._ahead)
        ahead = max(self._near, likely)
        for index, (file, begin, data) in enumerate(self._windows):
            if file == number and begin <= at <= begin + len(data):
                if at + size <= begin + len(data):
                    return data, at - begin
                ahead = self._ahead // likely * likely  # The access is sequential, so read further ahead.
                del self._windows[index]
                break
        try:
            data = self._disk.read_part(self._name(number), at, max(size, min(ahead, end - at)))
        except Unreadable:  # A bad sector may lie only in the bytes that are read ahead.
            data = self._disk.read_part(self._name(number), at, size)
        self._windows.insert(0, (number, at, data))
        del self._windows[self._windows_max :]
        return data, 0
