"""The numbers and file names of a stream's segments.

A disk location has only 24 bits for the segment, but a stream can create any number of segments during its life. Each
file is therefore named by a *serial* that grows without limit, and a location holds the segment's *number*, which wraps
around. A serial is skipped if an existing file still has its number. Until the first wrap, both are equal.
"""

from typing import Final, final

from refjs.core.storage.body_store import SEGMENT_SHIFT
from refjs.core.storage.disk import Disk, DiskError
from refjs.core.storage.segment_usage import SegmentUsage

NUMBER_MAX: Final = (1 << (64 - SEGMENT_SHIFT)) - 1
_SUFFIX: Final = ".seg"


@final
class SegmentNames:
    """Maps the segment numbers of the files ``<directory>/<serial>.seg`` to their serials."""

    def __init__(self, directory: str) -> None:
        self._directory = directory
        self._serials: dict[int, int] = {}
        """The serial of each existing or reserved segment."""
        self._newest = 0

    def serial_for_number(self, number: int) -> int:
        """Return the serial of the segment ``number``. A newer segment has a higher serial."""
        return self._serials.get(number, number)

    def file_name_for_number(self, number: int) -> str:
        """Return the file name of the segment ``number``."""
        return f"{self._directory}/{self.serial_for_number(number):08d}{_SUFFIX}"

    def list_segment_numbers(self, disk: Disk) -> list[int]:
        """Return the numbers of the segment files on ``disk``, oldest first."""
        stems = [name.rpartition("/")[2].removesuffix(_SUFFIX) for name in disk.list(f"{self._directory}/")]
        serials = sorted([int(stem) for stem in stems if stem.isascii() and stem.isdigit()])
        self._serials = {_segment_number_for_serial(serial): serial for serial in serials}
        self._newest = max([self._newest, *serials])
        return list(self._serials)

    def skip_past_serial(self, serial: int) -> None:
        """Use only serials above ``serial`` from now on."""
        self._newest = max(self._newest, serial)

    def allocate_number(self, usage: SegmentUsage) -> int:
        """Return the number of a new segment.

        A number that ``usage`` lists or has marked for deletion is taken, even if its file no longer exists.
        """
        dead = usage.segments_to_delete()
        for serial in range(self._newest + 1, self._newest + 1 + NUMBER_MAX):
            number = _segment_number_for_serial(serial)
            if number not in self._serials and number not in usage and number not in dead:
                self._serials[number] = self._newest = serial
                return number
        raise DiskError(f"{self._directory} has {NUMBER_MAX} segment files, which is the maximum")

    def release_number(self, number: int) -> None:
        """Make ``number`` available again, because its file was deleted or was never created."""
        self._serials.pop(number, None)


def _segment_number_for_serial(serial: int) -> int:
    return (serial - 1) % NUMBER_MAX + 1
