"""Raft's persistent state: the current term, the vote, the log and the snapshot.

The snapshot is stored at the start of the log file, and the later log entries follow it. Because the snapshot and the
log entries share one file, compaction replaces both atomically.

The current term and the vote (the hard state) form a small record that is appended to two files. If a bit flips in one
hard state file, the other file still has a valid copy. Because hard state records are appended rather than rewritten,
hundreds of Raft groups that vote at the same time can share one fsync.

A Raft log can be empty because the group is new or because the disk was wiped. A founding member of a new group
therefore writes a "new group" marker before it stores its first term and vote. The "new group" marker proves that an
empty log has lost no entries, even if the first entry arrives much later.

Opening the store detects data lost to a power failure or a faulty disk, and ``Recovered`` reports the result. A torn
write at the end of the log was never acknowledged, so it is discarded. If acknowledged entries are missing from the
log, recovery reports the gap in ``Recovered.damage``.
"""

from abc import ABC, abstractmethod
from dataclasses import field
from typing import Final, final
from zlib import crc32

from refjs.core.lazy_dataclass import dataclass
from refjs.core.raft.encoding import (
    decode_entry,
    decode_snapshot,
    decode_truncated_snapshot,
    encode_entry,
    encode_snapshot,
)
from refjs.core.raft.messages import Entry, Snapshot
from refjs.core.storage.cipher import Cipher, WrongKey
from refjs.core.storage.codec import CorruptData, Reader, Writer
from refjs.core.storage.compacted_log import CompactedLog
from refjs.core.storage.compressed_disk import CompressedDisk
from refjs.core.storage.disk import Disk, DiskError, Unreadable
from refjs.core.storage.write_ahead_log import Recovery, Wal
from refjs.core.types.digits import U64_MAX
from refjs.core.types.internal_sizes import DEFAULT_SIZES, Sizes
from refjs.core.types.units import ServerId

NOBODY: Final = ServerId("")
"""The empty server ID, which means that no vote was cast or that no leader is known."""
NO_PAST: Final = -1
"""The value of ``past_max`` that tells the store to keep no log entries from before a new snapshot.

Earlier log entries must be discarded if the new snapshot was not built from the local log.
"""
UNTIL_CAUGHT_UP: Final = U64_MAX - 1
"""The value of ``HardState.fence`` while a server that started with an empty log is still catching up."""
_VERSION: Final = 1
_CHECKSUM_SIZE: Final = 4
_FLIPS_MAX: Final = 8
"""The maximum number of differing bits for which two damaged copies of the hard state are repaired.

The repair tries every combination of the differing bits, so each additional bit doubles the running time.
"""


@final
@dataclass(frozen=True, slots=True)
class HardState:
    """A server's current term and its vote in that term.

    A nonzero ``fence`` marks a server that may have lost acknowledged entries. The voting rights of a fenced server are
    restricted until a leader of term ``fence`` or later has restored the server's log. If ``fence`` is
    ``UNTIL_CAUGHT_UP``, a leader of any term can restore the log. The ``follower`` module explains fencing.
    """

    term: int = 0
    vote: ServerId = NOBODY
    fence: int = 0


_NEW_GROUP: Final = HardState(0, ServerId("newborn"))
"""A marker record which shows that this server was a founding member of a new Raft group.

The marker is encoded as a vote in term 0, which cannot be mistaken for a real vote because elections start at term 1.
"""


@final
@dataclass(slots=True)
class Recovered:
    """The state that a store read from disk at startup.

    ``fresh`` is true if the server has never stored any Raft state. ``damage`` describes any missing data.
    """

    hard_state: HardState = field(default_factory=HardState)
    snapshot: Snapshot | None = None
    entries: list[Entry] = field(default_factory=list)
    fresh: bool = True
    damage: str = ""
    hard_state_lost: bool = False
    is_new_group: bool = False
    """Whether the log is empty only because the server has stored no entries since its group was created."""
    repaired: str = ""
    """A message for the operator that describes any damage that recovery repaired."""


@final
@dataclass(frozen=True, slots=True)
class Survivors:
    """The readable entries of a damaged log file, by index."""

    entries: dict[int, Entry]
    damaged_bytes: int
    is_end_intact: bool
    is_first_file: bool = False
    """Whether the file began with the log's first entry, so that no snapshot is needed to apply the entries."""


class Store(ABC):
    """Storage for a Raft server's persistent state.

    A write is visible to the next recovery immediately, but it survives a power failure only after an fsync. Any method
    may raise ``DiskError``, which halts the Raft server.
    """

    @abstractmethod
    def create(self, *, is_new_group: bool = False) -> None:
        """Create an empty log and an empty record of the term and vote.

        Once the newly created files are durable, recovery treats a missing file as damage. ``is_new_group`` indicates
        that the Raft group was just created. The store remembers ``is_new_group`` until the log has entries.
        """

    @abstractmethod
    def save_hard_state(self, hard_state: HardState) -> None:
        """Store the current term, the vote, and the marker that restricts voting after data loss."""

    @abstractmethod
    def append(self, entry: Entry) -> None:
        """Buffer the next log entry, which the next ``flush`` writes to disk."""

    @abstractmethod
    def flush(self) -> None:
        """Write the buffered entries to disk so that the next fsync makes them durable."""

    @abstractmethod
    def truncate_from(self, index: int) -> None:
        """Delete the entry at ``index``, all later entries, and any part of the log that was found damaged."""

    @abstractmethod
    def save_snapshot(self, snapshot: Snapshot, entries: list[Entry], past_max: int = NO_PAST) -> None:
        """Atomically replace the whole log with ``snapshot`` and the ``entries`` that follow it.

        The store may keep about ``past_max`` bytes of compacted entries on disk, and ``read`` can still return them.
        """

    def read(self, first: int, size: int) -> list[Entry]:
        """Return up to ``size`` bytes of log entries, starting at index ``first``.

        The first entry is returned even if it exceeds ``size``. The returned list is empty if the entry at index
        ``first`` is no longer stored.
        """
        return []

    def forget_past(self) -> None:
        """Delete all stored entries that precede the snapshot."""

    def spare(self, base: int) -> int:
        """Return the highest log index that can be evicted from memory, or ``base`` if no entry can be evicted.

        Recent entries and entries that are not on disk must stay in memory.
        """
        return base

    def kept(self, snapshot: Snapshot) -> Snapshot:
        """Return the copy of a saved snapshot to keep in memory, without any data that can be read from disk."""
        return snapshot

    def whole(self, snapshot: Snapshot) -> Snapshot:
        """Return the latest snapshot with its data, reading the data from disk if it was not kept in memory."""
        return snapshot

    @property
    def entries_size(self) -> int:
        """The size in bytes of the stored entries after the snapshot, or 0 if the store keeps nothing."""
        return 0

    def size_after(self, index: int) -> int:
        """Return the size in bytes of the stored entries after ``index``, which the snapshot must not cover."""
        return 0

    def last_found(self) -> int:
        """Return the highest log index on disk, including entries after a damaged record, or 0 for an empty log."""
        return 0

    def survivors(self) -> Survivors | None:
        """Return what can be read of the log file that was last found damaged, or None if unavailable."""
        return None

    def checkpoint(self) -> bytes:
        """Return the data of the latest snapshot as it is stored, or empty bytes if there is none."""
        return b""

    def remains(self) -> tuple[Snapshot, list[Entry]] | None:
        """Return the readable prefix of a damaged snapshot and the entries after it, or None if unavailable."""
        return None


@final
class NullStore(Store):
    """A store that discards all writes, for models that never restart a server from its disk."""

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
    """A store that uses the files ``<name>/log``, ``<name>/ballot.a`` and ``<name>/ballot.b``.

    The ``position`` argument overrides the log's file name and supplies the cipher that encrypts the log. The two
    ballot files are not encrypted, because they contain only terms and server names.

    ``state_elsewhere`` means that the state machine keeps most of its data outside the snapshot, so the stored snapshot
    is useless to other servers. If ``state_elsewhere`` is set, the store keeps compacted log entries in
    ``<name>/past``. The leader can send the retained entries to a lagging follower instead of a snapshot. Recovery also
    uses the retained entries if the start of the current log file is damaged. A group with one voter also keeps a
    copy of its snapshot in ``<name>/spare``, because no other server can replace it.
    """

    def __init__(
        self,
        disk: Disk,
        name: str,
        position: tuple[str, Cipher | None] | None = None,
        *,
        state_elsewhere: bool = False,
        sizes: Sizes = DEFAULT_SIZES,
    ) -> None:
        self._disk = disk
        self._recent = sizes.recent_entry_bytes
        self._hard_states_max = sizes.disk_block_bytes
        self.wal = Wal(disk, *(position or (f"{name}/log", None)))
        self._hard_states = (f"{name}/ballot.a", f"{name}/ballot.b")
        self._hard_states_size = self._hard_states_max
        """The size in bytes of each of the two files that store the term and the vote.

        If the two files differ or are missing, the size is set to the maximum so that the next save rewrites both
        files.
        """
        self._is_new_group = False
        """Whether the hard state files start with the ``_NEW_GROUP`` marker."""
        self._was_damaged = False
        self.files = CompressedDisk(disk, position[1] if position else None, sizes)
        """The view of the disk through which the old log files are read, which may have been compressed."""
        self._past = CompactedLog(self.files, f"{name}/past")
        self._state_elsewhere = state_elsewhere
        self._spare = Wal(disk, f"{name}/spare", position[1] if position else None)
        self._has_spare = False

    def recover(self) -> Recovered:
        """Read the stored state from disk. Call this method exactly once, before any other method."""
        recovery = self._reconcile_spare_snapshot(
            self._past.rebuild_if_checkpoint_damaged(self.wal, self.wal.recover())
        )
        found = Recovered(repaired=recovery.repaired)
        self._was_damaged = recovery.damage is not None
        if recovery.damage is not None:
            found.damage = str(recovery.damage)
        try:
            found.snapshot = decode_snapshot(recovery.checkpoint) if recovery.checkpoint else None
            found.entries = [decode_entry(record) for record in recovery.records]
        except CorruptData as error:
            found.damage = f"{self.wal.name}: {error}"
        self._recover_hard_state(found)
        if not found.fresh and recovery.missing:
            found.damage = f"{self.wal.name}: the file is missing"
        keeps_nothing = not found.entries and found.snapshot is None and not found.damage
        found.is_new_group = self._is_new_group and keeps_nothing and found.hard_state.fence == 0
        return found

    def _reconcile_spare_snapshot(self, recovery: Recovery) -> Recovery:
        """Repair the start of the log from the spare snapshot, or else bring the spare snapshot up to date."""
        # An intact log needs no spare snapshot, and replaces one that cannot be read.
        self._spare.is_replaceable = self.wal.is_replaceable or recovery.damage is None
        try:
            spare = self._spare.recover()
        except WrongKey:  # The key has changed.
            spare = Recovery(1, b"", [], None, 0, missing=False)
        self._has_spare, self._spare.damage = not spare.missing, None
        if recovery.damage is not None and recovery.damage.at == 0:
            return (
                self._state_elsewhere and self.wal.recover_with_checkpoint(spare.first_index, spare.checkpoint)
            ) or recovery
        if self._has_spare and recovery.checkpoint and spare.checkpoint != recovery.checkpoint:
            self._spare.replace_with_checkpoint(recovery.first_index, recovery.checkpoint, [])
        return recovery

    def _recover_hard_state(self, found: Recovered) -> None:
        contents = self._read_hard_states()
        lasts = [_last_intact_hard_state(data) for data in contents]
        known = [hard_state for hard_state, _ in lasts if hard_state is not None]
        whole = max(end for _, end in lasts)
        repaired = _repair_hard_state(contents[0][whole:], contents[1][whole:], must_be_last=not known)
        if repaired is not None:
            known.append(repaired)
        self._hard_states_size = len(contents[0]) if known and contents[0] == contents[1] else self._hard_states_max
        empty = not found.entries and found.snapshot is None and not found.damage
        found.hard_state = max(known, key=_hard_state_recency_key) if known else HardState()
        found.hard_state_lost = not known and (any(contents) or not empty)
        found.fresh = empty and not found.hard_state_lost and found.hard_state == HardState()
        self._is_new_group = any(data.startswith(_encode_hard_state(_NEW_GROUP)) for data in contents)

    def _read_hard_states(self) -> list[bytes]:
        """Return the contents of both hard state files. One may be unreadable if the other is wholly intact."""
        contents, failure = list[bytes](), ""
        for name in self._hard_states:
            try:
                contents.append(self._disk.read(name))
            except Unreadable as error:
                failure = str(error)
                contents.append(b"?")
        is_needed = failure != "" and not self.wal.is_replaceable
        if is_needed and not any(0 < len(data) == _last_intact_hard_state(data)[1] for data in contents):
            raise Unreadable(failure)
        return contents

    def create(self, *, is_new_group: bool = False) -> None:
        self._is_new_group = is_new_group
        self.wal.replace_with_checkpoint(1, b"", [])
        self.save_hard_state(HardState())

    def save_hard_state(self, hard_state: HardState) -> None:
        data = _encode_hard_state(hard_state)
        outgrown = self._is_new_group and (self.wal.next_index > 1 or hard_state.fence != 0)
        begins_anew = outgrown or self._hard_states_size + len(data) > self._hard_states_max
        self._is_new_group = self._is_new_group and not outgrown
        if begins_anew and self._is_new_group:
            data = _encode_hard_state(_NEW_GROUP) + data
        write = self._disk.replace if begins_anew else self._disk.append
        for name in self._hard_states:
            write(name, data)
        self._hard_states_size = len(data) if begins_anew else self._hard_states_size + len(data)

    def append(self, entry: Entry) -> None:
        self.wal.buffer_record(entry.index, encode_entry(entry))

    def flush(self) -> None:
        self.wal.flush()

    def truncate_from(self, index: int) -> None:
        self.wal.truncate_from(index)

    def save_snapshot(self, snapshot: Snapshot, entries: list[Entry], past_max: int = NO_PAST) -> None:
        if not self._state_elsewhere or past_max == NO_PAST:
            self._past.delete_old_logs()
        else:
            self._past.retain_records(self.wal, snapshot.index, past_max)
        records = [encode_entry(entry) for entry in entries]
        checkpoint = encode_snapshot(snapshot)
        self.wal.replace_with_checkpoint(snapshot.index + 1, checkpoint, records)
        if self._state_elsewhere and len(snapshot.members.voters) == 1:
            self._spare.replace_with_checkpoint(snapshot.index + 1, checkpoint, [])
            self._has_spare = True
        elif self._has_spare:
            self._disk.remove(self._spare.name)
            self._has_spare = False

    def read(self, first: int, size: int) -> list[Entry]:
        for stretch in (*self._past.record_readers, self.wal.record_reader()):
            if first in stretch:
                return [
                    decode_entry(record)
                    for record in self.wal.read_and_decrypt_records(stretch, self.files, first, size)
                ]
        return []

    def forget_past(self) -> None:
        self._past.delete_old_logs()

    def spare(self, base: int) -> int:
        if self.wal.records_size <= 2 * self._recent:
            return base
        stretch = self.wal.record_reader()
        return (
            stretch.lowest_index_for_tail_size(self._recent)
            if stretch.bytes_after_index(base) > 2 * self._recent
            else base
        )

    def kept(self, snapshot: Snapshot) -> Snapshot:
        return Snapshot(snapshot.index, snapshot.term, snapshot.members, b"")

    def whole(self, snapshot: Snapshot) -> Snapshot:
        if self._state_elsewhere:
            raise DiskError(f"{self.wal.name}: the stored snapshot does not contain the full state")
        whole = decode_snapshot(self.wal.read_checkpoint())
        assert whole.index == snapshot.index, "the log's checkpoint must be the latest snapshot"
        return whole

    @property
    def entries_size(self) -> int:
        return self.wal.records_size

    def size_after(self, index: int) -> int:
        return self.wal.size - (self.wal.record_offset(index + 1) or self.wal.size)

    def last_found(self) -> int:
        return self.wal.highest_known_index()

    def survivors(self) -> Survivors | None:
        records, damaged_bytes, is_end_intact, salt = self.wal.read_damaged_copy()
        try:
            entries = {index: decode_entry(data) for index, data in records.items()}
            return Survivors(entries, damaged_bytes, is_end_intact, salt == self.wal.salt_for_first_index(1))
        except CorruptData:
            return None

    def checkpoint(self) -> bytes:
        stored = self.wal.read_checkpoint()
        return decode_snapshot(stored).data if stored else b""

    def remains(self) -> tuple[Snapshot, list[Entry]] | None:
        if not self._was_damaged:  # ignore damaged files that an earlier recovery set aside
            return None
        checkpoint, records = self.wal.read_intact_parts()
        try:
            return decode_truncated_snapshot(checkpoint), [decode_entry(record) for record in records]
        except CorruptData:
            return None


def _hard_state_recency_key(hard_state: HardState) -> tuple[int, bool, bool, int]:
    """Return a sort key that picks the newer of two hard state copies after a crash updated only one.

    Terms and fences only increase, and a vote is never withdrawn within a term.
    """
    return hard_state.term, hard_state.vote != NOBODY, hard_state.fence == UNTIL_CAUGHT_UP, -hard_state.fence


def _encode_hard_state(hard_state: HardState) -> bytes:
    out = Writer()
    out.u64(_VERSION)
    out.u64(hard_state.term)
    out.text(hard_state.vote)
    out.u64(hard_state.fence)
    body = out.to_bytes()
    return crc32(body).to_bytes(_CHECKSUM_SIZE, "big") + body


def _last_intact_hard_state(data: bytes) -> tuple[HardState | None, int]:
    """Return the last intact hard state record and its end offset.

    A hard state record that was torn by a crash can be ignored, because its term and vote were never sent to another
    server.
    """
    last, end, at = None, 0, 0
    while at < len(data):
        found = _decode_hard_state(data[at:])
        if found is None:
            at += 1  # valid records may follow a damaged record
        else:
            last, size = found
            end = at = at + size
    return (HardState() if last == _NEW_GROUP else last), end


def _repair_hard_state(one: bytes, other: bytes, *, must_be_last: bool) -> HardState | None:
    """Reconstruct the latest hard state from two damaged copies, or return None if that is impossible.

    Wherever the two damaged copies differ in a bit, one of the copies has the correct value. With
    ``must_be_last``, a record counts only if it ends the data, because a damaged record after it could hold a vote.
    """
    if len(one) != len(other):
        return None
    first = int.from_bytes(one, "big")
    differing = first ^ int.from_bytes(other, "big")
    taken = differing if differing.bit_count() <= _FLIPS_MAX else 0
    known: list[HardState] = []
    while taken:  # try every subset of the differing bits
        hard_state, end = _last_intact_hard_state((first ^ taken).to_bytes(len(one), "big"))
        if hard_state is not None and (end == len(one) or not must_be_last):
            known.append(hard_state)
        taken = (taken - 1) & differing
    return max(known, key=_hard_state_recency_key) if known else None


def _decode_hard_state(data: bytes) -> tuple[HardState, int] | None:
    """Return the hard state record at the start of ``data`` and its size, or None if the record is invalid."""
    reader = Reader(data[_CHECKSUM_SIZE:])
    try:
        version, hard_state = reader.u64(), HardState(reader.u64(), ServerId(reader.text()), reader.u64())
    except CorruptData:
        return None
    size = len(data) - len(reader.read_remaining())
    checks = crc32(data[_CHECKSUM_SIZE:size]).to_bytes(_CHECKSUM_SIZE, "big") == data[:_CHECKSUM_SIZE]
    return (hard_state, size) if checks and version == _VERSION else None
