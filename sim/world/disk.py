"""A simulated disk with three tiers: the process's buffer, the system's page cache, and the platter.

A write is visible at once and becomes durable when a sync that was asked for after it has completed.  Only ``replace``
is durable on return, as that of real files is, and overtakes what was written before it; a file in a new directory
waits for a sync all the same.  A killed process loses what it still had in a buffer of its own: nothing, as refjs
writes, or with ``DiskBehaviour`` the last writes.  A power failure loses what was not synced, and its ``Fate`` says how
much of that had reached the platter by accident: nothing, some of the writes in their order, or also a part of the next
one (a torn write), behind which the file may have zeros.

The disk can also be full, slow, lost, or damaged behind the server's back (``sim.world.disk_corruption``).
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from enum import StrEnum, unique
from typing import Final, TypeAlias, assert_never, final

from refjs.storage.disk import DiskError
from refjs.types.rng import Rng
from refjs.types.units import MILLISECOND, Nanos
from sim.world.batched_rng import BatchedRng
from sim.world.cues import Cue
from sim.world.world import World


@unique
class Fate(StrEnum):
    """What a power failure does to the writes that were not synced."""

    LOST = "lost"
    PARTLY_KEPT = "partly_kept"
    TORN = "torn"


class PowerCut(Exception):  # noqa: N818 - the name says what happened
    """The power has failed in the middle of a write: nothing of the process happens any more."""


@final
@dataclass(frozen=True, slots=True)
class DiskBehaviour:
    """How a server's software treats its disk; refjs keeps nothing back and syncs whenever it asks for it."""

    sync_every_ns: Nanos = 0
    """Where not 0, a sync makes only terms and votes durable, and everything else becomes it this often."""
    flush_every_ns: Nanos = 0
    """Where not 0, writes stay in the process for up to so long, and are lost with it."""


VOTES: Final = ("ballot.a", "ballot.b")
"""How the names of the files end that hold a term and a vote."""
_EDGE: Final = 24
"""About so many bytes stand before a record's content: its length, its checksum and its number."""


@final
class _Append:  # no dataclass: most writes are one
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
    """An append that the drive put elsewhere: its own place is empty, another one is overwritten."""

    name: str
    data: bytes
    victim: str
    at: int


@final
@dataclass(slots=True)
class _Done:
    """A write that became durable before those around it."""


_Rare: TypeAlias = _Truncate | _Replace | _Overwrite | _Link | _Remove | _Stray | _Done
_Write: TypeAlias = _Append | _Rare


@final
class _File:
    """What a file holds; most are only appended to, and seldom read."""

    __slots__ = ("_appended", "_data")

    def __init__(self, data: bytes | bytearray = b"") -> None:
        self._data = bytearray(data)
        self._appended: list[bytes] = []

    def append(self, data: bytes) -> None:
        self._appended.append(data)

    def data(self) -> bytearray:
        """Return the whole content, which may be changed in place."""
        if self._appended:
            self._data += b"".join(self._appended)
            self._appended = []
        return self._data


_Files: TypeAlias = dict[str, _File]


def _perform(files: _Files, write: _Write) -> None:
    """Carry out one write on one tier."""
    if not isinstance(write, _Append):  # compiled, a match would ask more slowly
        _perform_rare(files, write)
    elif write.name in files:
        files[write.name].append(write.data)
    else:
        files[write.name] = _File(write.data)


def _perform_rare(files: _Files, write: _Rare) -> None:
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


def _target(write: _Write) -> str:
    """Return the file that a write changes."""
    match write:
        case _Link():
            return write.other
        case _Done() | _Stray():
            return ""
        case _:
            return write.name


def _is_bound(write: _Write, directory: str) -> bool:
    """Tell whether a write is durable once ``directory`` is: a removal there, and one that may have hit any file."""
    return isinstance(write, _Stray) or (isinstance(write, _Remove) and _directory(write.name) == directory)


def _directory(name: str) -> str:
    return name[: name.rfind("/") + 1]


@final
class SimDisk:
    """The disk of one server; implements ``refjs.storage.disk.Disk``."""

    __slots__ = (
        "_batched_rng",
        "_disk_behaviour",
        "_durable",
        "_flushed",
        "_strays",
        "_unsynced",
        "_visible",
        "_world",
        "full",
        "generation",
        "is_healthy",
        "jitter_ns",
        "left",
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
        self.full = False
        """Whether everything that needs room is refused."""
        self.generation = 0
        self.is_healthy = True
        """Whether the drive has kept all that it was given where it belongs."""
        self.left = -1
        """After how many more writes and syncs the power fails, with a ``PowerCut``; below 0: never."""
        self.server = ""
        """Whose disk it is."""
        self.written = 0
        self._world = world
        self._batched_rng = BatchedRng(rng)
        self._visible: _Files = {}
        self._durable: _Files = {}
        self._unsynced: list[_Write] = []
        self._strays = 0
        self._flushed = 0
        self._disk_behaviour = DiskBehaviour()
        self.adopt(disk_behaviour or self._disk_behaviour)

    def adopt(self, disk_behaviour: DiskBehaviour) -> None:
        """Be treated from now on as ``disk_behaviour`` say: another release uses the disk."""
        before, self._disk_behaviour = self._disk_behaviour, disk_behaviour
        if disk_behaviour.sync_every_ns and not before.sync_every_ns:
            self._world.after(disk_behaviour.sync_every_ns, self._sync_lazily)
        if disk_behaviour.flush_every_ns and not before.flush_every_ns:
            self._world.after(disk_behaviour.flush_every_ns, self._flush)

    def append(self, name: str, data: bytes) -> None:
        """Append ``data`` to ``name``, creating it first where it does not exist."""
        if name not in self._visible:
            self._cue(Cue.CREATES_A_FILE)
        self._write(_Append(name, data))

    def read(self, name: str) -> bytes:
        """Return the whole visible content of ``name``; empty where it does not exist."""
        return bytes(self._visible[name].data()) if name in self._visible else b""

    def read_part(self, name: str, at: int, size: int) -> bytes:
        """Return ``size`` visible bytes of ``name`` from byte ``at`` on; fewer where it ends before."""
        return bytes(self._visible[name].data()[at : at + size]) if name in self._visible else b""

    def overwrite(self, name: str, at: int, data: bytes) -> None:
        """Put ``data`` in the place of the bytes that stand at ``at`` in ``name``."""
        self._write(_Overwrite(name, at, data))

    def sync_now(self) -> None:
        """Make durable all that was written so far, in no simulated time."""
        self._count()
        self._make_durable(self.written)

    def truncate(self, name: str, size: int) -> None:
        """Cut ``name`` to ``size`` bytes."""
        self._cue(Cue.TRUNCATES_A_FILE)
        self._write(_Truncate(name, size))

    def replace(self, name: str, data: bytes) -> None:
        """Put ``data`` in the place of ``name``'s content, whole or not at all."""
        before = self.read(name)
        self._cue(Cue.REPLACES_A_FILE)
        self._write(_Replace(name, data))
        if self._disk_behaviour == DiskBehaviour() and self._has_directory_of(name):
            self._overtake(name, before)
            self._durable[name] = _File(data)

    def link(self, name: str, other: str) -> None:
        """Let ``other`` be what ``name`` is now, and stay so once ``replace`` puts something else into its place."""
        self._write(_Link(name, other))

    def remove(self, name: str) -> None:
        """Remove ``name``; nothing happens where it does not exist."""
        self._cue(Cue.REMOVES_A_FILE)
        self._write(_Remove(name))

    def list(self, prefix: str) -> list[str]:
        """Return the names that start with ``prefix``, sorted."""
        return sorted(name for name in self._visible if name.startswith(prefix))

    @property
    def durable_writes(self) -> int:
        """So many of all that was ``written`` no power failure would take."""
        return self.written - len(self._unsynced)

    @property
    def is_lax(self) -> bool:
        """Whether the software lets a sync return before the writes are durable."""
        return self._disk_behaviour.sync_every_ns > 0

    def files(self, prefix: str, *, durable: bool = False) -> dict[str, bytes]:
        """Return the files whose names start with ``prefix``, or what a power failure would leave of them at worst."""
        tier = self._durable if durable else self._visible
        return {name: bytes(file.data()) for name, file in tier.items() if name.startswith(prefix)}

    def sync(self, done: Callable[[], None]) -> None:
        """Make durable all that was written so far, then call ``done``, unless the power fails first."""
        self._cue(Cue.SYNCS)
        delay = self.sync_ns + self._batched_rng.below(self.jitter_ns + 1)
        self._world.after(delay, _Sync(self, done))

    def complete(self, upto: int) -> None:
        """Make durable the first ``upto`` of all writes, as far as the habits of the software let them be."""
        if self._disk_behaviour.sync_every_ns:
            self._make_votes_durable()
        else:
            self._make_durable(upto)

    def end_process(self) -> None:
        """Forget what the process that was killed had not handed to the system."""
        if not self._disk_behaviour.flush_every_ns:
            return
        kept = max(0, self._flushed - self.durable_writes)
        self._unsynced[kept:] = [_Done()] * (len(self._unsynced) - kept)
        self._visible = _copy(self._durable)
        for write in self._unsynced:
            _perform(self._visible, write)

    def fail_power(self, fate: Fate) -> int:
        """Forget what was not synced, but for what ``fate`` spares; return how many writes were lost."""
        self.generation += 1
        self.left = -1
        pending = self._unsynced
        kept = 0 if fate is Fate.LOST else self._batched_rng.below(len(pending) + 1)
        for write in pending[:kept]:
            _perform(self._durable, write)
        if fate is Fate.TORN and kept < len(pending):
            self._tear(pending[kept])
        self._unsynced = []
        self._visible = _copy(self._durable)
        return len(pending) - kept

    def wipe(self) -> None:
        """Put an empty disk in the place of this one."""
        self.generation += 1
        self._unsynced, self._visible, self._durable = [], {}, {}

    def misdirect_appends(self, count: int) -> None:
        """Let the drive put the next ``count`` appends in a wrong place, which shows when the files are read."""
        self._strays = count
        self.is_healthy = self.is_healthy and not count

    def tamper(self, name: str, data: bytes) -> None:
        """Change what the platter holds of ``name``, after the system has written everything that it had to write."""
        self.is_healthy = False
        self._make_durable(self.written)
        self._durable[name], self._visible[name] = _File(data), _File(data)

    def _cue(self, cue: Cue) -> None:
        self._world.cues.give(cue, self.server)

    def _write(self, write: _Write) -> None:
        if self.full and isinstance(write, _Append | _Replace):
            raise DiskError("no space left on device")
        self.written += 1
        _perform(self._visible, write)
        if self._strays and isinstance(write, _Append) and self._durable:
            self._strays -= 1
            write = self._stray(write)
        self._unsynced.append(write)
        self._count()

    def _has_directory_of(self, name: str) -> bool:
        """Tell whether the directory of a file is known for good."""
        return any(known.startswith(_directory(name)) for known in self._durable)

    def _overtake(self, name: str, before: bytes) -> None:
        """Let no earlier write to ``name`` come behind what is durable now; what has its old content keeps that.

        With its directory the removals there are durable, too.
        """
        bound = [at for at, write in enumerate(self._unsynced, 1) if _is_bound(write, _directory(name))]
        if bound:
            self._make_durable(self.durable_writes + bound[-1])
        for at, write in enumerate(self._unsynced):
            if isinstance(write, _Link) and write.name == name:
                self._unsynced[at] = _Replace(write.other, before)
            elif _target(write) == name:
                self._unsynced[at] = _Done()

    def _count(self) -> None:
        """Let the power fail where its time has come."""
        if self.left == 0:
            raise PowerCut
        if self.left > 0:
            self.left -= 1

    def _stray(self, write: _Append) -> _Stray:
        names = sorted(self._durable)
        victim = names[self._batched_rng.below(len(names))]
        return _Stray(write.name, write.data, victim, self._batched_rng.below(len(self._durable[victim].data()) + 1))

    def _make_votes_durable(self) -> None:
        """Make durable what is written of terms and votes, and nothing else."""
        for at, write in enumerate(self._unsynced):
            if isinstance(write, _Replace) and write.name.endswith(VOTES):
                _perform(self._durable, write)
                self._unsynced[at] = _Done()

    def _sync_lazily(self) -> None:
        if self._disk_behaviour.sync_every_ns:
            self._make_durable(self.written)
            self._world.after(self._disk_behaviour.sync_every_ns, self._sync_lazily)

    def _flush(self) -> None:
        if self._disk_behaviour.flush_every_ns:
            self._flushed = self.written
            self._world.after(self._disk_behaviour.flush_every_ns, self._flush)

    def _make_durable(self, upto: int) -> None:
        """Move to the durable tier every write up to the count ``upto``."""
        settled = max(0, upto - self.durable_writes)
        for write in self._unsynced[:settled]:
            _perform(self._durable, write)
        del self._unsynced[:settled]

    def _tear(self, write: _Write) -> None:
        """Let a part of an append reach the platter, often its first bytes or all but its last; the rest is atomic.

        The file's new length may get there without the bytes, which then read as zeros.
        """
        if isinstance(write, _Append) and write.data:
            size = len(write.data)
            few = self._batched_rng.below(min(size, _EDGE))
            some = self._batched_rng.below(size)
            ways = (some, 0), (few, 0), (size - 1 - few, 0), (0, size), (some, size), (size - 1 - few, size)
            kept, length = ways[self._batched_rng.below(len(ways))]
            _perform(self._durable, _Append(write.name, write.data[:kept].ljust(length, b"\0")))


@final
class _Sync:
    """A sync under way; called when it is done."""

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


def _copy(files: _Files) -> _Files:
    return {name: _File(file.data()) for name, file in files.items()}
