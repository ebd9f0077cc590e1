"""A simulated disk with three tiers: the process's buffer, the OS page cache, and durable storage.

A write is visible to reads immediately. A write becomes durable when an fsync that started after the write completes.
An atomic file replacement is durable as soon as ``replace`` returns, as it is on a real disk. A file replacement can
therefore become durable before earlier writes do. In a newly created directory, even an atomically replaced file is not
durable until an fsync.

A killed process loses the writes that were still in its own buffer. refjs does not buffer writes, but ``DiskBehaviour``
can model a server that does.

A power failure loses unsynced writes. The ``Fate`` of a power failure selects which unsynced writes survive: none, a
prefix of them, or a prefix plus part of the next write (a torn write). A torn write may be followed by zeros in the
file.

The simulated disk can also be full, slow, wiped, or silently corrupted (see ``sim.world.disk_corruption``). Its
reads can fail, for all files or for one range, without any change to the data.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from enum import StrEnum, unique
from functools import partial
from typing import Final, assert_never, final

from refjs.core.storage.disk import DiskError, DiskFull, Unreadable
from refjs.core.types.rng import Rng
from refjs.core.types.units import MILLISECOND, SECOND, Nanos
from sim.world.batched_rng import BatchedRng
from sim.world.cues import Cue
from sim.world.world import World


@unique
class Fate(StrEnum):
    """The effect of a power failure on unsynced writes."""

    LOST = "lost"
    PARTLY_KEPT = "partly_kept"
    TORN = "torn"


class PowerCut(Exception):  # noqa: N818 - this is a simulated event, not an error
    """Raised when the power fails in the middle of a write, to stop the simulated process immediately."""


@final
@dataclass(frozen=True, slots=True)
class DiskBehaviour:
    """How a server buffers and fsyncs its writes. The defaults match refjs: no buffering and no delayed fsync."""

    sync_every_ns: Nanos = 0
    """If nonzero, the interval at which writes are persisted. A requested fsync then covers only terms and votes."""
    flush_every_ns: Nanos = 0
    """If nonzero, the longest time that writes stay in a process buffer, where a kill would lose them."""


VOTES: Final = ("ballot.a", "ballot.b")
"""The name suffixes of the files that store a Raft term and vote."""
_WHOLE_FILE: Final = 1 << 60
_EDGE: Final = 24
"""The approximate size in bytes of a record header, which holds the length, checksum and record number."""


@final
class _Append:  # not a dataclass, for speed, because most writes are appends
    __slots__ = ("data", "name")

    def __init__(self, name: str, data: bytes) -> None:
        self.name = name
        self.data = data


@final
@dataclass(slots=True)
class _Truncate:
    name: str
    size: int


@final
@dataclass(slots=True)
class _Replace:
    name: str
    data: bytes


@final
@dataclass(slots=True)
class _Overwrite:
    name: str
    at: int
    data: bytes


@final
@dataclass(slots=True)
class _Link:
    name: str
    other: str


@final
@dataclass(slots=True)
class _Remove:
    name: str


@final
@dataclass(slots=True)
class _Stray:
    """A misdirected append, which leaves zeros at the intended location and overwrites data elsewhere."""

    name: str
    data: bytes
    victim: str
    at: int


@final
@dataclass(slots=True)
class _Done:
    """A placeholder in the queue of unsynced writes, for a write that is already durable or was discarded."""


type _Rare = _Truncate | _Replace | _Overwrite | _Link | _Remove | _Stray | _Done
type _Write = _Append | _Rare


@final
class _File:
    """The content of a file, optimised for frequent appends and rare reads."""

    __slots__ = ("_appended", "_data")

    def __init__(self, data: bytes | bytearray = b"") -> None:
        self._data = bytearray(data)
        self._appended: list[bytes] = []

    def append(self, data: bytes) -> None:
        self._appended.append(data)

    def data(self) -> bytearray:
        """Return the file's whole content as a buffer that the caller may modify in place."""
        if self._appended:
            self._data += b"".join(self._appended)
            self._appended = []
        return self._data


type _Files = dict[str, _File]


def _apply_write(files: _Files, write: _Write) -> None:
    """Apply one write to the files of one storage tier."""
    if not isinstance(write, _Append):  # faster than a match statement in compiled code
        _apply_non_append_write(files, write)
    elif write.name in files:
        files[write.name].append(write.data)
    else:
        files[write.name] = _File(write.data)


def _apply_non_append_write(files: _Files, write: _Rare) -> None:
    match write:
        case _Truncate():
            if write.name in files:
                del files[write.name].data()[write.size :]
        case _Replace():
            files[write.name] = _File(write.data)
        case _Overwrite():
            if write.name in files:
                files[write.name].data()[write.at : write.at + len(write.data)] = write.data
        case _Link():
            if write.name in files:
                files[write.other] = files[write.name]
        case _Remove():
            files.pop(write.name, None)
        case _Stray():
            files.setdefault(write.name, _File()).append(bytes(len(write.data)))
            victim = files.get(write.victim, _File()).data()
            victim[write.at : write.at + len(write.data)] = write.data[: max(0, len(victim) - write.at)]
        case _Done():
            pass
        case _:
            assert_never(write)


def _target_file(write: _Write) -> str:
    """Return the name of the file that a write modifies."""
    match write:
        case _Link():
            return write.other
        case _Done() | _Stray():
            return ""
        case _:
            return write.name


def _is_synced_with_directory(write: _Write, directory: str) -> bool:
    """Return whether an fsync of ``directory`` also makes this write durable.

    A directory fsync covers file removals from that directory. A directory fsync is also assumed to cover a misdirected
    write, because that write may have hit any file.
    """
    return isinstance(write, _Stray) or (isinstance(write, _Remove) and _directory_of(write.name) == directory)


def _directory_of(name: str) -> str:
    return name[: name.rfind("/") + 1]


@final
class SimDisk:
    """The simulated disk of one server, implementing ``refjs.core.storage.disk.Disk``."""

    __slots__ = (
        "_batched_rng",
        "_disk_behaviour",
        "_durable",
        "_flushed",
        "_strays",
        "_sync_timer",
        "_unsynced",
        "_visible",
        "_world",
        "bad_range",
        "busy_until",
        "bytes_per_second",
        "capacity",
        "failed_reads",
        "full",
        "generation",
        "is_healthy",
        "jitter_ns",
        "left",
        "reads_left",
        "server",
        "sync_ns",
        "written",
    )

    def __init__(
        self,
        world: World,
        rng: Rng,
        *,
        sync_ns: Nanos = MILLISECOND,
        jitter_ns: Nanos = MILLISECOND,
        disk_behaviour: DiskBehaviour | None = None,
    ) -> None:
        self.sync_ns = sync_ns
        self.jitter_ns = jitter_ns
        self.bytes_per_second = 0
        """The speed of writing, or 0 for no limit. An fsync waits for all earlier writes."""
        self.busy_until: Nanos = 0
        """When the disk will have written everything so far."""
        self.full = False
        """Whether the disk is full and rejects every write that needs more space."""
        self.capacity = -1
        """The number of bytes that the disk holds, or -1 for no limit. Unlike with ``full``, deleting frees space."""
        self.generation = 0
        self.is_healthy = True
        """Whether the disk is free of injected corruption and misdirected writes."""
        self.left = -1
        """The number of writes and fsyncs left before a simulated power failure raises ``PowerCut``.

        A negative value means that no power failure is scheduled.
        """
        self.reads_left = -1
        """The number of reads left before an outage, in which every read fails. A negative value means no outage."""
        self.bad_range = "", 0, 0
        """The file name, the first offset and the end of a range that cannot be read, although its data is intact."""
        self.failed_reads = 0
        self.server = ""
        """The name of the server that owns this disk."""
        self.written = 0
        self._world = world
        self._batched_rng = BatchedRng(rng)
        self._visible: _Files = {}
        self._durable: _Files = {}
        self._unsynced: list[_Write] = []
        self._strays = 0
        self._flushed = 0
        self._sync_timer = 0
        self._disk_behaviour = DiskBehaviour()
        self.adopt(disk_behaviour or self._disk_behaviour)

    def adopt(self, disk_behaviour: DiskBehaviour) -> None:
        """Switch to different buffering and fsync behaviour, because the server's release or settings have changed."""
        before, self._disk_behaviour = self._disk_behaviour, disk_behaviour
        if disk_behaviour.sync_every_ns != before.sync_every_ns:
            self._sync_timer += 1  # cancels the timer of the previous interval
            self._schedule_periodic_sync()
        if disk_behaviour.flush_every_ns and not before.flush_every_ns:
            self._world.after(disk_behaviour.flush_every_ns, self._flush_periodically)

    def append(self, name: str, data: bytes) -> None:
        """Append ``data`` to the file ``name``, creating the file if it does not exist."""
        if name not in self._visible:
            self._emit_fault_trigger_event(Cue.CREATES_A_FILE)
        self._apply_unsynced_write(_Append(name, data))

    def read(self, name: str) -> bytes:
        """Return the visible content of the file ``name``, or empty bytes if the file does not exist."""
        self._count_read_or_fail(name, 0, _WHOLE_FILE)
        return self._visible_content(name)

    def _visible_content(self, name: str) -> bytes:
        return bytes(self._visible[name].data()) if name in self._visible else b""

    def _count_read_or_fail(self, name: str, at: int, size: int) -> None:
        file, first, end = self.bad_range
        if self.reads_left == 0 or (name == file and at < end and first < at + size):
            self.failed_reads += 1
            raise Unreadable(f"read {name}: input/output error")
        if self.reads_left > 0:
            self.reads_left -= 1

    def read_part(self, name: str, at: int, size: int) -> bytes:
        """Return up to ``size`` visible bytes of the file ``name``, starting at offset ``at``."""
        self._count_read_or_fail(name, at, size)
        return bytes(self._visible[name].data()[at : at + size]) if name in self._visible else b""

    def overwrite(self, name: str, at: int, data: bytes) -> None:
        """Overwrite the bytes at offset ``at`` in the file ``name`` with ``data``."""
        self._apply_unsynced_write(_Overwrite(name, at, data))

    def sync_now(self) -> None:
        """Fsync all previous writes without advancing simulated time. ``complete`` says what becomes durable."""
        self._count_operation_or_cut_power()
        self.complete(self.written)

    def truncate(self, name: str, size: int) -> None:
        """Truncate the file ``name`` to ``size`` bytes."""
        self._emit_fault_trigger_event(Cue.TRUNCATES_A_FILE)
        self._apply_unsynced_write(_Truncate(name, size))

    def replace(self, name: str, data: bytes) -> None:
        """Atomically replace the content of the file ``name`` with ``data``."""
        before = self._visible_content(name)
        self._emit_fault_trigger_event(Cue.REPLACES_A_FILE)
        self._apply_unsynced_write(_Replace(name, data))
        if name == self.bad_range[0]:  # The new file occupies other sectors.
            self.bad_range = "", 0, 0
        if self._disk_behaviour == DiskBehaviour() and self._has_durable_directory(name):
            self._cancel_unsynced_writes(name, before)
            self._durable[name] = _File(data)

    def link(self, name: str, other: str) -> None:
        """Create ``other`` as a hard link to ``name``. The link keeps the old content if ``name`` is replaced."""
        self._apply_unsynced_write(_Link(name, other))

    def remove(self, name: str) -> None:
        """Remove the file ``name`` if it exists."""
        self._emit_fault_trigger_event(Cue.REMOVES_A_FILE)
        self._apply_unsynced_write(_Remove(name))

    def list(self, prefix: str) -> list[str]:
        """Return the sorted names of the files that start with ``prefix``."""
        self._count_read_or_fail(prefix, 0, 0)
        return sorted(name for name in self._visible if name.startswith(prefix))

    def space(self) -> tuple[int, int] | None:
        """Return the free bytes and the capacity, or None if the capacity is unlimited."""
        return None if self.capacity < 0 else (max(0, self.capacity - self.used), self.capacity)

    @property
    def used(self) -> int:
        """The total size of the visible files. Hard links to one file count once."""
        return sum({id(file): len(file.data()) for file in self._visible.values()}.values())

    @property
    def durable_writes(self) -> int:
        """The number of writes so far that would survive any power failure."""
        return self.written - len(self._unsynced)

    @property
    def is_lax(self) -> bool:
        """Whether the server reports an fsync as complete before the writes are durable."""
        return self._disk_behaviour.sync_every_ns > 0

    def files(self, prefix: str, *, durable: bool = False) -> dict[str, bytes]:
        """Return the content of the files whose names start with ``prefix``.

        If ``durable`` is true, return only the content that is guaranteed to survive a power failure.
        """
        tier = self._durable if durable else self._visible
        return {name: bytes(file.data()) for name, file in tier.items() if name.startswith(prefix)}

    def sync(self, done: Callable[[], None]) -> None:
        """Start an fsync of all previous writes, and call ``done`` on completion unless the power fails first."""
        self._emit_fault_trigger_event(Cue.SYNCS)
        delay = self.sync_ns + self._batched_rng.below(self.jitter_ns + 1)
        self._world.after(delay + max(0, self.busy_until - self._world.now), _Sync(self, done))

    def complete(self, upto: int) -> None:
        """Complete an fsync of the first ``upto`` writes.

        If the emulated release delays its fsyncs, only Raft terms and votes become durable. That also holds for the
        fsyncs of a compaction, a startup or a shutdown, because nats-server does not fsync its messages then.
        """
        if self._disk_behaviour.sync_every_ns:
            self._make_votes_durable()
        else:
            self._make_durable(upto)

    def end_process(self) -> None:
        """Discard the writes that a killed process had buffered but not yet passed to the operating system."""
        if not self._disk_behaviour.flush_every_ns:
            return
        kept = max(0, self._flushed - self.durable_writes)
        self._unsynced[kept:] = [_Done()] * (len(self._unsynced) - kept)
        self._visible = _copy_files(self._durable)
        for write in self._unsynced:
            _apply_write(self._visible, write)

    def fail_power(self, fate: Fate) -> int:
        """Discard unsynced writes, except those that ``fate`` keeps, and return the number of lost writes."""
        self.generation += 1
        self.left = -1
        pending = self._unsynced
        kept = 0 if fate is Fate.LOST else self._batched_rng.below(len(pending) + 1)
        for write in pending[:kept]:
            _apply_write(self._durable, write)
        if fate is Fate.TORN and kept < len(pending):
            self._persist_partial_write(pending[kept])
        self._unsynced = []
        self._visible = _copy_files(self._durable)
        return len(pending) - kept

    def wipe(self) -> None:
        """Erase all files, as if the disk had been replaced with an empty one."""
        self.generation += 1
        self._unsynced, self._visible, self._durable = [], {}, {}

    def discard(self, prefix: str) -> None:
        """Erase the files whose names start with ``prefix``, as if they had existed only in a process's memory."""
        self._unsynced = [_Done() if _target_file(write).startswith(prefix) else write for write in self._unsynced]
        for tier in (self._visible, self._durable):
            for name in [name for name in tier if name.startswith(prefix)]:
                del tier[name]

    def misdirect_appends(self, count: int) -> None:
        """Send the next ``count`` appends to wrong disk locations. The damage becomes visible after a power failure."""
        self._strays = count
        self.is_healthy = self.is_healthy and not count

    def tamper(self, name: str, data: bytes) -> None:
        """Flush all pending writes, then corrupt the file ``name`` by replacing its stored content with ``data``."""
        self.is_healthy = False
        self._make_durable(self.written)
        self._durable[name], self._visible[name] = _File(data), _File(data)

    def _emit_fault_trigger_event(self, cue: Cue) -> None:
        self._world.cues.emit(cue, self.server)

    def _apply_unsynced_write(self, write: _Write) -> None:
        if self.full and isinstance(write, _Append | _Replace):
            raise DiskError("no space left on device")
        # A replacement needs room beside the old content, as it does on a real disk.
        if self.capacity >= 0 and isinstance(write, _Append | _Replace) and self.used + len(write.data) > self.capacity:
            raise DiskFull("no space left on device")
        self.written += 1
        if self.bytes_per_second and isinstance(write, _Append | _Replace):
            takes = len(write.data) * SECOND // self.bytes_per_second
            self.busy_until = max(self.busy_until, self._world.now) + takes
        _apply_write(self._visible, write)
        if self._strays and isinstance(write, _Append) and self._durable:
            self._strays -= 1
            write = self._misdirect_write(write)
        self._unsynced.append(write)
        self._count_operation_or_cut_power()

    def _has_durable_directory(self, name: str) -> bool:
        """Return whether the directory that contains the file is already durable."""
        return any(known.startswith(_directory_of(name)) for known in self._durable)

    def _cancel_unsynced_writes(self, name: str, before: bytes) -> None:
        """Cancel the unsynced writes to a replaced file, so that they cannot later overwrite its new content.

        Hard links to a replaced file keep the old content. Replacing a file fsyncs its directory, so pending removals
        from that directory also become durable.
        """
        bound = [
            at for at, write in enumerate(self._unsynced, 1) if _is_synced_with_directory(write, _directory_of(name))
        ]
        if bound:
            self._make_durable(self.durable_writes + bound[-1])
        for at, write in enumerate(self._unsynced):
            if isinstance(write, _Link) and write.name == name:
                self._unsynced[at] = _Replace(write.other, before)
            elif _target_file(write) == name:
                self._unsynced[at] = _Done()

    def _count_operation_or_cut_power(self) -> None:
        """Count one disk operation, and raise ``PowerCut`` if a scheduled power failure is due."""
        if self.left == 0:
            raise PowerCut
        if self.left > 0:
            self.left -= 1

    def _misdirect_write(self, write: _Append) -> _Stray:
        names = sorted(self._durable)
        victim = names[self._batched_rng.below(len(names))]
        return _Stray(write.name, write.data, victim, self._batched_rng.below(len(self._durable[victim].data()) + 1))

    def _make_votes_durable(self) -> None:
        """Persist only the pending writes of Raft terms and votes."""
        for at, write in enumerate(self._unsynced):
            if isinstance(write, _Replace) and write.name.endswith(VOTES):
                _apply_write(self._durable, write)
                self._unsynced[at] = _Done()

    def _schedule_periodic_sync(self) -> None:
        if self._disk_behaviour.sync_every_ns:
            self._world.after(self._disk_behaviour.sync_every_ns, partial(self._sync_periodically, self._sync_timer))

    def _sync_periodically(self, timer: int) -> None:
        if timer == self._sync_timer:
            self._make_durable(self.written)
            self._schedule_periodic_sync()

    def _flush_periodically(self) -> None:
        if self._disk_behaviour.flush_every_ns:
            self._flushed = self.written
            self._world.after(self._disk_behaviour.flush_every_ns, self._flush_periodically)

    def _make_durable(self, upto: int) -> None:
        """Move the first ``upto`` writes to the durable tier."""
        settled = max(0, upto - self.durable_writes)
        for write in self._unsynced[:settled]:
            _apply_write(self._durable, write)
        del self._unsynced[:settled]

    def _persist_partial_write(self, write: _Write) -> None:
        """Simulate a torn write by persisting only part of an append. All other kinds of write are atomic.

        A torn write is most likely to end within the first few or the last few bytes of the appended data. The new file
        length may be persisted without the data, in which case the missing bytes read as zeros.
        """
        if isinstance(write, _Append) and write.data:
            size = len(write.data)
            few = self._batched_rng.below(min(size, _EDGE))
            some = self._batched_rng.below(size)
            ways = (some, 0), (few, 0), (size - 1 - few, 0), (0, size), (some, size), (size - 1 - few, size)
            kept, length = ways[self._batched_rng.below(len(ways))]
            _apply_write(self._durable, _Append(write.name, write.data[:kept].ljust(length, b"\0")))


@final
class _Sync:
    """An fsync in progress, which the scheduler calls when the fsync completes."""

    __slots__ = ("_disk", "_done", "_generation", "_upto")

    def __init__(self, disk: SimDisk, done: Callable[[], None]) -> None:
        self._disk = disk
        self._done = done
        self._generation = disk.generation
        self._upto = disk.written

    def __call__(self) -> None:
        if self._generation == self._disk.generation:
            self._disk.complete(self._upto)
            self._done()


def _copy_files(files: _Files) -> _Files:
    return {name: _File(file.data()) for name, file in files.items()}
