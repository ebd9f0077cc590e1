"""What a server must not forget: its term and vote, its log, its snapshot.

One log file holds the entries, and in its preface the snapshot before them, so that both change together.  Term and
vote are a record of a few bytes, appended to two files, so that one flipped bit is outvoted, and hundreds of groups
that vote together wait for one sync.

An empty log does not say whether there ever was one.  A server that is as young as its group therefore notes that
before its first ballot: it has lost nothing, however late it stores its first entry.

What a power failure or a bad disk took is found when the store is opened and told in ``Recovered``: a torn tail was
never acknowledged and is gone; a hole where entries were acknowledged is ``damage``.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from dataclasses import field
from typing import Final, final
from zlib import crc32

from refjs.lazy_dataclass import dataclass
from refjs.raft.encoding import decode_entry, decode_remains, decode_snapshot, encode_entry, encode_snapshot
from refjs.raft.messages import Entry, Snapshot
from refjs.storage.cipher import Cipher
from refjs.storage.codec import CorruptData, Reader, Writer
from refjs.storage.compacted_log import CompactedLog
from refjs.storage.disk import Disk, DiskError, Unreadable
from refjs.storage.write_ahead_log import Wal
from refjs.types.digits import U64_MAX
from refjs.types.units import ServerId

NOBODY: Final = ServerId("")
"""No server: no vote given, no leader known."""
NO_PAST: Final = -1
"""What was before a snapshot did not lead to it."""
UNTIL_CAUGHT_UP: Final = U64_MAX - 1
"""The fence of a server that began with nothing, until it holds all that was committed without it."""
_VERSION: Final = 1
_CHECKSUM_SIZE: Final = 4
_HARD_STATES_MAX: Final = 4096
"""How many bytes of ballots a file may hold before it begins anew."""
_FLIPS_MAX: Final = 8
"""In so many bits the copies of a ballot may differ that is damaged in both, and is mended.  Each doubles the work."""
_RECENT: Final = 1 << 20
"""How many bytes of entries stay in memory for followers that lag a little; up to twice as many may be there."""


@final
@dataclass(frozen=True, slots=True)
class HardState:
    """The term a server is in and its vote there.

    With ``fence`` not 0 it has no vote until a leader of that term or a later one has healed it, or with
    ``UNTIL_CAUGHT_UP`` any leader (see ``following``).
    """

    term: int = 0
    vote: ServerId = NOBODY
    fence: int = 0


_NEW_GROUP: Final = HardState(0, ServerId("newborn"))
"""Stands before the ballots of a server that is as young as its group; there are no votes in term 0."""


@final
@dataclass(slots=True)
class Recovered:
    """What the store remembers; ``fresh`` where nothing was ever kept, ``damage`` where something is missing."""

    hard_state: HardState = field(default_factory=HardState)
    snapshot: Snapshot | None = None
    entries: list[Entry] = field(default_factory=list)
    fresh: bool = True
    damage: str = ""
    hard_state_lost: bool = False
    is_new_group: bool = False
    """Whether the log is empty because the server has stored nothing yet since its group began."""
    repaired: str = ""
    """What was damaged and is whole again, for the operator."""


class Store(ABC):
    """Where a server keeps what it must not forget.

    Writes are visible to the next ``Recovered`` at once and survive a power failure after a sync; every method may
    raise ``DiskError``, upon which the server stops.
    """

    @abstractmethod
    def create(self, *, is_new_group: bool = False) -> None:
        """Make an empty log and ballot; once both are durable, their absence is damage.

        ``is_new_group`` says that the group has just begun, which is remembered until there are entries.
        """

    @abstractmethod
    def save_hard_state(self, hard_state: HardState) -> None:
        """Keep the term, the vote and the fence."""

    @abstractmethod
    def append(self, entry: Entry) -> None:
        """Keep the next entry, from the next ``flush`` on."""

    @abstractmethod
    def flush(self) -> None:
        """Write what was appended: after it a sync makes that durable."""

    @abstractmethod
    def truncate_from(self, index: int) -> None:
        """Forget the entry ``index`` and all behind it, where there are any; give up what was found damaged."""

    @abstractmethod
    def save_snapshot(self, snapshot: Snapshot, entries: list[Entry], past_max: int = NO_PAST) -> None:
        """Put ``snapshot`` and the ``entries`` that follow it in the place of everything, at once.

        What led to it may be kept, to be ``read``, as far as it takes no more than about ``past_max`` bytes.
        """

    def read(self, first: int, size: int) -> list[Entry]:
        """Return entries from ``first`` on, of ``size`` bytes at most, or one; none where they are gone."""
        return []

    def forget_past(self) -> None:  # noqa: B027 - most keep none
        """Keep nothing of what was before the snapshot."""

    def spare(self, base: int) -> int:
        """Return up to which entry behind ``base`` none need be in memory: the newest should, and what no disk has."""
        return base

    def kept(self, snapshot: Snapshot) -> Snapshot:
        """Return what must stay in memory of a snapshot that was saved: without its data where ``whole`` reads them."""
        return snapshot

    def whole(self, snapshot: Snapshot) -> Snapshot:
        """Return the newest snapshot, of which ``snapshot`` was kept, with its data."""
        return snapshot

    @property
    def entries_size(self) -> int:
        """How many bytes the entries behind the snapshot take; 0 where nothing is kept."""
        return 0

    def last_found(self) -> int:
        """Return the last index of which there is a trace, also behind damage; 0 where nothing is kept."""
        return 0

    def remains(self) -> tuple[Snapshot, list[Entry]] | None:
        """Return what can be read of a damaged snapshot, its data from the beginning on, and the entries behind it."""
        return None


@final
class NullStore(Store):
    """Keeps nothing: for models, which never start a server again from its disk."""

    def create(self, *, is_new_group: bool = False) -> None:
        pass

    def save_hard_state(self, hard_state: HardState) -> None:
        pass

    def append(self, entry: Entry) -> None:
        pass

    def flush(self) -> None:
        pass

    def truncate_from(self, index: int) -> None:
        pass

    def save_snapshot(self, snapshot: Snapshot, entries: list[Entry], past_max: int = NO_PAST) -> None:
        pass


@final
class DiskStore(Store):
    """Keeps everything in the files ``<name>/log``, ``<name>/ballot.a`` and ``<name>/ballot.b``.

    The log may have another ``position``, a file and what seals it; the ballots name servers and nothing else.

    Where the state machine keeps most of its ``state_elsewhere``, the snapshot that the log begins with means nothing
    to others, and the log before it is kept, in ``<name>/past``: for followers that lag, and in case that the disk
    damages the beginning of this one.
    """

    def __init__(
        self, disk: Disk, name: str, position: tuple[str, Cipher | None] | None = None, *, state_elsewhere: bool = False
    ) -> None:
        self._disk = disk
        self._wal = Wal(disk, *(position or (f"{name}/log", None)))
        self._hard_states = (f"{name}/ballot.a", f"{name}/ballot.b")
        self._hard_states_size = _HARD_STATES_MAX
        """How long either file is; where they differ, or are not there yet, they begin anew, too."""
        self._is_new_group = False
        """Whether the ballots begin with ``_NEW_GROUP``."""
        self._was_damaged = False
        self._past = CompactedLog(disk, f"{name}/past")
        self._state_elsewhere = state_elsewhere

    def recover(self) -> Recovered:
        """Return what was kept; called once, first."""
        recovery = self._past.repair(self._wal, self._wal.recover())
        found = Recovered(repaired=recovery.repaired)
        self._was_damaged = recovery.damage is not None
        if recovery.damage is not None:
            found.damage = str(recovery.damage)
        try:
            found.snapshot = decode_snapshot(recovery.checkpoint) if recovery.checkpoint else None
            found.entries = [decode_entry(record) for record in recovery.records]
        except CorruptData as error:
            found.damage = f"{self._wal.name}: {error}"
        self._recover_hard_state(found)
        if not found.fresh and recovery.missing:
            found.damage = f"{self._wal.name}: the file is missing"
        keeps_nothing = not found.entries and found.snapshot is None and not found.damage
        found.is_new_group = self._is_new_group and keeps_nothing and found.hard_state.fence == 0
        return found

    def _recover_hard_state(self, found: Recovered) -> None:
        contents = [self._read_hard_state(name) for name in self._hard_states]
        lasts = [_last_hard_state(data) for data in contents]
        known = [hard_state for hard_state, _ in lasts if hard_state is not None]
        whole = max(end for _, end in lasts)
        if known and (repaired := _repaired(contents[0][whole:], contents[1][whole:])) is not None:
            known.append(repaired)
        self._hard_states_size = len(contents[0]) if known and contents[0] == contents[1] else _HARD_STATES_MAX
        empty = not found.entries and found.snapshot is None and not found.damage
        found.hard_state = max(known, key=_newest) if known else HardState()
        found.hard_state_lost = not known and (any(contents) or not empty)
        found.fresh = empty and not found.hard_state_lost and found.hard_state == HardState()
        self._is_new_group = any(data.startswith(_encode_hard_state(_NEW_GROUP)) for data in contents)

    def _read_hard_state(self, name: str) -> bytes:
        """Return a copy of the ballot; one that the disk cannot read is as good as a damaged one."""
        try:
            return self._disk.read(name)
        except Unreadable:
            return b"?"

    def create(self, *, is_new_group: bool = False) -> None:
        self._is_new_group = is_new_group
        self._wal.reset(1, b"", [])
        self.save_hard_state(HardState())

    def save_hard_state(self, hard_state: HardState) -> None:
        data = _encode_hard_state(hard_state)
        outgrown = self._is_new_group and (self._wal.next_index > 1 or hard_state.fence != 0)
        begins_anew = outgrown or self._hard_states_size + len(data) > _HARD_STATES_MAX
        self._is_new_group = self._is_new_group and not outgrown
        if begins_anew and self._is_new_group:
            data = _encode_hard_state(_NEW_GROUP) + data
        write = self._disk.replace if begins_anew else self._disk.append
        for name in self._hard_states:
            write(name, data)
        self._hard_states_size = len(data) if begins_anew else self._hard_states_size + len(data)

    def append(self, entry: Entry) -> None:
        self._wal.gather(entry.index, encode_entry(entry))

    def flush(self) -> None:
        self._wal.flush()

    def truncate_from(self, index: int) -> None:
        self._wal.truncate_from(index)

    def save_snapshot(self, snapshot: Snapshot, entries: list[Entry], past_max: int = NO_PAST) -> None:
        if not self._state_elsewhere or past_max == NO_PAST:
            self._past.forget()
        else:
            self._past.keep(self._wal, snapshot.index, past_max)
        records = [encode_entry(entry) for entry in entries]
        self._wal.reset(snapshot.index + 1, encode_snapshot(snapshot), records)

    def read(self, first: int, size: int) -> list[Entry]:
        for stretch in (*self._past.stretches, self._wal.stretch()):
            if first in stretch:
                return [decode_entry(record) for record in self._wal.read(stretch, first, size)]
        return []

    def forget_past(self) -> None:
        self._past.forget()

    def spare(self, base: int) -> int:
        if self._wal.records_size <= 2 * _RECENT:
            return base
        stretch = self._wal.stretch()
        return stretch.last_before(_RECENT) if stretch.size_after(base) > 2 * _RECENT else base

    def kept(self, snapshot: Snapshot) -> Snapshot:
        return Snapshot(snapshot.index, snapshot.term, snapshot.members, b"")

    def whole(self, snapshot: Snapshot) -> Snapshot:
        if self._state_elsewhere:
            raise DiskError(f"{self._wal.name}: the state is elsewhere")
        whole = decode_snapshot(self._wal.read_checkpoint())
        assert whole.index == snapshot.index, "the log begins with the newest snapshot"
        return whole

    @property
    def entries_size(self) -> int:
        return self._wal.records_size

    def last_found(self) -> int:
        return self._wal.last_found()

    def remains(self) -> tuple[Snapshot, list[Entry]] | None:
        if not self._was_damaged:  # then what was put aside is of another time
            return None
        checkpoint, records = self._wal.remains()
        try:
            return decode_remains(checkpoint), [decode_entry(record) for record in records]
        except CorruptData:
            return None


def _newest(hard_state: HardState) -> tuple[int, bool, bool, int]:
    """Order two copies of which a crash left one behind: terms and fences rise, and a vote once given stands."""
    return hard_state.term, hard_state.vote != NOBODY, hard_state.fence == UNTIL_CAUGHT_UP, -hard_state.fence


def _encode_hard_state(hard_state: HardState) -> bytes:
    out = Writer()
    out.u64(_VERSION)
    out.u64(hard_state.term)
    out.text(hard_state.vote)
    out.u64(hard_state.fence)
    body = out.done()
    return crc32(body).to_bytes(_CHECKSUM_SIZE, "big") + body


def _last_hard_state(data: bytes) -> tuple[HardState | None, int]:
    """Return the last ballot that is whole, and where it ends: one that a crash has torn was never told."""
    last, end, at = None, 0, 0
    while at < len(data):
        found = _decode_hard_state(data[at:])
        if found is None:
            at += 1  # one that is damaged has others behind it
        else:
            last, size = found
            end = at = at + size
    return (HardState() if last == _NEW_GROUP else last), end


def _repaired(one: bytes, other: bytes) -> HardState | None:
    """Return the last ballot that two damaged copies make together: where they differ, one of them is right."""
    if len(one) != len(other):
        return None
    first = int.from_bytes(one, "big")
    differing = first ^ int.from_bytes(other, "big")
    taken = differing if differing.bit_count() <= _FLIPS_MAX else 0
    known: list[HardState] = []
    while taken:  # through every subset of those bits
        hard_state, _ = _last_hard_state((first ^ taken).to_bytes(len(one), "big"))
        if hard_state is not None:
            known.append(hard_state)
        taken = (taken - 1) & differing
    return max(known, key=_newest) if known else None


def _decode_hard_state(data: bytes) -> tuple[HardState, int] | None:
    """Return the ballot that ``data`` begins with, and its size, or None where it does not check."""
    reader = Reader(data[_CHECKSUM_SIZE:])
    try:
        version, hard_state = reader.u64(), HardState(reader.u64(), ServerId(reader.text()), reader.u64())
    except CorruptData:
        return None
    size = len(data) - len(reader.rest())
    checks = crc32(data[_CHECKSUM_SIZE:size]).to_bytes(_CHECKSUM_SIZE, "big") == data[:_CHECKSUM_SIZE]
    return (hard_state, size) if checks and version == _VERSION else None
