"""Keeps room on the disk for the writes that free space (STR-LIM-014, docs/run-the-server/durability.md).

An entry is applied before it is written, so a failed write cannot be undone and stops JetStream. New messages are
therefore refused while the disk still has a *margin* of free space. Acknowledgements, deletions and checkpoints use the
margin. Another program can use the margin up, so a small *reserve* file holds space that only this server can get back.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, final

from refjs.core.storage.disk import Disk, DiskError, DiskFull, NotAllowed, Unreadable
from refjs.core.types.internal_sizes import DEFAULT_SIZES, Sizes

RESERVE: Final = "reserve.d/space"
_UNLIMITED: Final = 1 << 60
_MARGIN_SHARE: Final = 8
_RESERVE_SHARE: Final = 32
"""On a small disk, the margin is an eighth of the disk and the reserve is a 32nd."""
_STEP_SHARE: Final = 1024
"""With plenty of free space, this fraction of it is accepted between two measurements, which slow large publishes."""
_BLOCKS: Final = 8 << 10
"""The space that a write can need in addition to its data, because files and directories grow in whole blocks."""
_CHECKPOINTS: Final = 3
"""Freeing a stream's space takes two checkpoints, and the state may have grown since the last one."""


@final
class HeadroomDisk:
    """A ``Disk`` on top of ``disk`` that tracks the free space, and retries a failed write with the reserve.

    If ``disk`` cannot report its free space, it never counts as full and has no reserve.
    """

    def __init__(self, disk: Disk, sizes: Sizes = DEFAULT_SIZES) -> None:
        self.inner = disk
        self.sizes = sizes
        self._step = sizes.reserve_bytes // 2
        """The bytes that are accepted between two measurements. The reserve covers them if the disk fills meanwhile."""
        self._space: Callable[[], tuple[int, int] | None] | None = getattr(disk, "space", None)
        self.is_measured = self._space is not None
        self.free = _UNLIMITED
        """The free bytes at the last measurement, not counting the reserve."""
        self.margin = 0
        """The free bytes that new messages must leave."""
        self.file_max = _UNLIMITED
        """The size at which a log must start a new file, so that the margin can hold a copy of any file."""
        self.is_full = True
        """Whether new messages are refused."""
        self.is_low = False
        """Whether the disk is full or nearly full, so that unused space must be freed at once."""
        self.alarms = 0
        """A counter that increases when space becomes low, and each time the remaining space has halved since."""
        self.accepted = 0
        """The bytes of the messages that were accepted in this turn and may not be written yet."""
        self.credit = self._step
        """The value up to which ``accepted`` may grow without a new measurement."""
        self._reported = 0
        self._alarm_below = _UNLIMITED
        self._checkpoint_size = 0
        self._refused_size = 0
        self._reserve = -1
        """The size of the reserve file, or -1 if the file has not been read yet."""
        self._reserve_max = 0
        self._is_over_quota = False
        """Whether a write has failed despite free space, and the reserve has not been complete since."""
        self.refresh_free_space()
        self.started_low = self.is_low

    # -- measuring ----------------------------------------------------------------------------------------------

    def refresh_free_space(self) -> None:
        """Update the free space and everything that depends on it. No file is changed."""
        space = None if self._space is None else self._space()
        if space is None:
            self.free, self.file_max, self.margin, self._reserve_max = _UNLIMITED, _UNLIMITED, 0, 0
        else:
            self._reported, total = space
            self.free = 0 if self._is_over_quota else self._reported
            self.file_max = total // (2 * _MARGIN_SHARE)
            checkpoints = min(_CHECKPOINTS * self._checkpoint_size, total // 4)
            self.margin = min(total // _MARGIN_SHARE, self.sizes.margin_bytes) + checkpoints
            reserve = self.sizes.reserve_bytes
            self._reserve_max = min(max(total // _RESERVE_SHARE, reserve // 4), reserve, self.margin)
        # The disk stays full until a little more than the margin is free, so that the state does not flap.
        needed = self.margin + (self.margin // 16 if self.is_full else 0)
        self.is_full = space is not None and self.free <= needed
        self.is_low = self.is_full or self.free < 2 * self.margin + self._refused_size
        step = self._step if space is None else max(self._step, self.free // _STEP_SHARE)
        self.credit = -1 if self.is_full else min(self.accepted + step, self.free - self.margin)
        if not self.is_low:
            self._alarm_below = _UNLIMITED
        elif self.free_bytes_including_reserve < self._alarm_below:
            self.alarms, self._alarm_below = self.alarms + 1, self.free_bytes_including_reserve // 2

    @property
    def disk_for_writes(self) -> Disk:
        """The disk that logs write to. Writes need no tracking if the disk cannot report its free space."""
        return self if self.is_measured else self.inner

    @property
    def free_bytes_including_reserve(self) -> int:
        """The bytes that writes other than new messages can use, including the reserve."""
        return max(0, self.free + max(self._reserve, 0) - _BLOCKS)

    def has_room_for(self, size: int) -> bool:
        """Return whether the disk has room for a new message of ``size`` bytes."""
        if self.accepted + size <= self.credit:
            return True
        self.refill_reserve()
        left = self.free - self.accepted
        if self.is_full or left <= self.margin:
            return False
        if 4 * (left - size) < 3 * self.margin:  # The last message may reach a little into the margin.
            self._refused_size = size
            self.refresh_free_space()
            return False
        return True

    def reserve_for_checkpoint(self, size: int) -> None:
        """Widen the margin, if necessary, for a stream whose checkpoints have ``size`` bytes."""
        self._checkpoint_size = max(self._checkpoint_size, size)

    # -- the reserve --------------------------------------------------------------------------------------------

    def refill_reserve(self) -> None:
        """Measure the free space, and refill the reserve as far as possible."""
        self.refresh_free_space()
        if self._reserve_max and (self._reserve < self._reserve_max or self._is_over_quota):
            self._grow_reserve_file()
            self.refresh_free_space()

    def _grow_reserve_file(self) -> None:
        try:
            size = min(self._reserve_max - self._reserve_file_size(), self._reported - 2 * _BLOCKS)
            if size > 0:
                from hashlib import shake_128  # noqa: PLC0415 - rarely needed

                # Zeros would take no space on a file system that compresses.
                self.inner.append(RESERVE, shake_128(b"%d" % self._reserve).digest(size))
                self._reserve += size
            self._is_over_quota = self._is_over_quota and self._reserve < self._reserve_max
        except DiskFull:
            self._is_over_quota = True
        except DiskError:  # The server can run without a reserve, and its next write reports a broken disk.
            self._is_over_quota = False

    def _reserve_file_size(self) -> int:
        if self._reserve < 0:
            try:
                self._reserve = len(self.inner.read(RESERVE))
            except NotAllowed, Unreadable:  # The file holds no data, so it can be written again.
                self._reserve = 0
                self.inner.remove(RESERVE)
        return self._reserve

    def _release_reserve_for_write(self, size: int, error: DiskFull) -> None:
        """Give up enough of the reserve to retry a write of ``size`` bytes. Raise ``error`` if there is no reserve."""
        self.refresh_free_space()
        self._is_over_quota = self._is_over_quota or self.free > size + _BLOCKS
        self.refresh_free_space()
        if not self.is_measured or not self._reserve_file_size():
            raise error
        # Only a part is given up, because the program that filled the disk would take the rest.
        self._reserve = max(0, self._reserve - max(0, size - self.free) - _BLOCKS)
        self.inner.truncate(RESERVE, self._reserve)

    # -- the Disk interface -------------------------------------------------------------------------------------

    def append(self, name: str, data: bytes) -> None:
        """Append ``data`` to the file ``name``, and create the file if it does not exist."""
        while True:
            try:
                self.inner.append(name, data)
                break
            except DiskFull as error:
                self._release_reserve_for_write(len(data), error)
        self.credit -= len(data)
        if self.credit < 0:
            self.refresh_free_space()

    def replace(self, name: str, data: bytes) -> None:
        """Atomically replace the contents of the file ``name`` with ``data``."""
        while True:
            try:
                self.inner.replace(name, data)
                break
            except DiskFull as error:
                self._release_reserve_for_write(len(data), error)
        self.refresh_free_space()

    def overwrite(self, name: str, at: int, data: bytes) -> None:
        """Overwrite the bytes at offset ``at`` in the file ``name``, which needs space on a copy-on-write disk."""
        while True:
            try:
                self.inner.overwrite(name, at, data)
                break
            except DiskFull as error:
                self._release_reserve_for_write(len(data), error)

    def link(self, name: str, other: str) -> None:
        """Create ``other`` as a hard link to ``name``."""
        while True:
            try:
                self.inner.link(name, other)
                break
            except DiskFull as error:
                self._release_reserve_for_write(0, error)

    def read(self, name: str) -> bytes:
        """Return the contents of the file ``name``, or empty bytes if the file does not exist."""
        return self.inner.read(name)

    def read_part(self, name: str, at: int, size: int) -> bytes:
        """Return up to ``size`` bytes of the file ``name``, starting at offset ``at``."""
        return self.inner.read_part(name, at, size)

    def sync_now(self) -> None:
        """Make all earlier writes durable before returning."""
        self.inner.sync_now()

    def truncate(self, name: str, size: int) -> None:
        """Truncate the file ``name`` to ``size`` bytes."""
        self.inner.truncate(name, size)

    def remove(self, name: str) -> None:
        """Remove the file ``name`` if it exists."""
        self.inner.remove(name)
        if self.is_low:
            self.refresh_free_space()

    def list(self, prefix: str) -> list[str]:
        """Return the sorted names of the files that start with ``prefix``."""
        return self.inner.list(prefix)


def as_headroom_disk(disk: Disk, sizes: Sizes) -> HeadroomDisk:
    """Return ``disk`` as a ``HeadroomDisk``. All logs on one disk must share the same one."""
    return disk if isinstance(disk, HeadroomDisk) else HeadroomDisk(disk, sizes)
