"""The body store of a replica, which finds each message in the Raft log entry that published it.

When compaction replaces the Raft log file, the old file becomes a segment of the body store (docs/decisions/0033). The
other segments hold index pages and the bodies that were modified, moved or received in a snapshot. The Raft snapshot
records the location of each message. A snapshot is written only after the segments that it refers to are durable, so
the snapshot and the body store are consistent after any power failure. After a restart, messages that are newer than
the snapshot are recreated by replaying the Raft log.

The file names of the log and the body store include the name of their encryption key. If the encryption key changes,
the log and the body store are rewritten.
"""

from __future__ import annotations

from typing import Final, final

from refjs.raft.durable_state import DiskStore
from refjs.raft.encoding import data_offset, decode_snapshot, encode_snapshot
from refjs.raft.messages import Entry, Snapshot
from refjs.replica.entries import GroupEntry
from refjs.replica.locations import set_locations
from refjs.replica.reclaim import Reclaimer
from refjs.replica.replica import Replica
from refjs.replica.stream_bodies import StreamBodies
from refjs.storage.body_store import BodyStore
from refjs.storage.cipher import Cipher, Keyring
from refjs.storage.codec import Reader, Writer
from refjs.storage.disk import Disk, DiskError
from refjs.storage.encrypted_log import EncryptedFile
from refjs.storage.log_segments import ENTRY_MAX, IN_ENTRY
from refjs.storage.segments import Segments
from refjs.storage.write_ahead_log import Wal
from refjs.stream import compaction, paging
from refjs.types.config import Compression
from refjs.types.profile import DEFAULT, Profile
from refjs.types.units import Seq

_INDEX_MARK: Final = b"\xff" * 10
"""The prefix of an index snapshot, which holds message locations instead of messages.

A full snapshot can never start with ten 0xFF bytes, because they would decode to an integer that is too large.
"""
_VERSION: Final = 2
"""The format version of an index snapshot. Version 2 can refer to old Raft log files as segments."""
CHECKPOINTS: Final = "checkpoint."
"""The prefix of the files in the body store's directory that hold a large index snapshot."""
_APART_MIN: Final = 32 << 10
"""The minimum size in bytes of a snapshot that is stored in its own file.

A snapshot inside the log file would occupy disk space until the segment made from that file is deleted.
"""
_GATHERED_MAX: Final = 1 << 20
_PAGES: Final = 8
_MOVED: Final = 256
"""The number of index pages to write, and of messages to move, in one step of preparing a snapshot."""
_PARTS_MAX: Final = 64
"""The maximum number of incremental steps for preparing one snapshot.

After the last allowed step, the snapshot is finished in a single call so that the Raft log cannot grow without limit.
"""
WASTE_MAX: Final = 32 << 20
"""The amount of unused disk space, in bytes, that a replica tolerates before it reclaims space.

A stream that constantly adds and removes messages always has some unused space.
"""


def is_index(state: bytes) -> bool:
    """Return whether ``state`` is an index snapshot produced by ``GroupBodies.save``."""
    return state.startswith(_INDEX_MARK)


def revision_of(state: bytes) -> int:
    """Return the stream's assignment revision from ``state``, which is an index snapshot or a full snapshot."""
    if not is_index(state):
        return Replica.revision_in(state)
    reader = Reader(state[len(_INDEX_MARK) :])
    reader.u64()
    return Replica.revision_in_index(reader.blob())


@final
class GroupBodies(BodyStore):
    """A replica's body store in ``directory``. Existing files are ignored until ``restore`` is called.

    Without the Raft ``log``, the body store can read all its segments, but writes a copy of each new message.
    """

    def __init__(self, disk: Disk, directory: str, cipher: Cipher | None, log: Wal | None = None) -> None:
        self._log = log
        self._checkpoints = f"{directory}/{CHECKPOINTS}"
        self._former_checkpoint = ""
        self._completed = 0
        """The segment that the last call of ``save`` made from the Raft log file, or 0."""
        self.is_busy = False
        """Whether there are segments left to compress, or a full snapshot is being replaced step by step."""
        self.is_unused = False
        """Whether the stream's messages are still stored in the Raft snapshot rather than in the body store."""
        self.gives_back = False
        """Whether so much disk space is unused that a snapshot should be written just to reclaim the space.

        Before the snapshot is written, the live messages are moved out of the segments listed in ``_to_empty``.
        """
        self._to_empty: list[int] = []
        self._parts = 0
        """The number of incremental steps already done in preparation for the next snapshot."""
        self._sparse = 0
        self._emptied_to: Seq = 0
        """The stream sequence at which to resume moving messages out of a sparse segment, or 0 if none is left."""
        self._disk = disk
        self.reclaimer: Reclaimer | None = None
        """What takes the place of ordinary compaction while the disk is low on space."""
        self.checkpoint_size = 0
        self.segments = Segments(disk, directory, cipher)
        self._body_store = StreamBodies(self.segments)

    # -- snapshots ----------------------------------------------------------------------------------------------

    def clear(self) -> None:
        """Reset the body store to an empty state."""
        self.segments.resume(None, beside_log=True)

    def restore(self, state: bytes, profile: Profile) -> Replica:
        """Restore a replica from ``state``, which is an index snapshot from ``save`` or a full snapshot."""
        if not is_index(state):
            self.clear()
            self.is_unused = True
            return Replica.restore(state, profile, self)
        reader = Reader(state[len(_INDEX_MARK) :])
        version = reader.u64()
        if not 1 <= version <= _VERSION:  # no file has been modified yet
            raise DiskError(f"the log of a stream begins with a state of version {version}, known: {_VERSION}")
        index = reader.blob()
        # Open the segment files before loading the index, because loading a damaged index writes to the segments.
        self.segments.resume(reader, beside_log=True)
        return Replica.from_index(index, profile, self)

    def prepare(self, replica: Replica) -> bool:
        """Do one incremental step of preparing a snapshot. Return whether more steps should run before ``save``."""
        store = replica.stream.store
        if self._parts >= _PARTS_MAX:
            return False
        self._begin()
        self._parts += 1
        if paging.save_index(store, _PAGES):
            return True
        self._sparse = self._sparse or (self.segments.usage.sparse() if self.reclaimer is None else 0)
        self._emptied_to = (
            compaction.empty_segment(store, self._sparse, self._emptied_to, _MOVED) if self._sparse else 0
        )
        return self._emptied_to > 0

    def save(self, replica: Replica, applied: int = 0) -> bytes:
        """Make the messages of ``replica`` durable, and return an index snapshot for the Raft log.

        The caller must compact the log up to the entry ``applied``, and then call ``compacted``.
        """
        self._begin()
        sparse = self._sparse if self._parts or self.reclaimer is not None else self.segments.usage.sparse()
        if sparse and (self._emptied_to or not self._parts):
            compaction.empty_segment(replica.stream.store, sparse, self._emptied_to)
        self._parts = self._sparse = self._emptied_to = 0
        index = replica.index()
        self._completed = self.segments.logs.complete(applied, self.segments.usage)
        number = self.segments.number
        self.segments.roll(b"", beside_log=True)
        self._disk.sync_now()
        self.is_unused = False
        writer = Writer()
        writer.u64(_VERSION)
        writer.blob(index)
        self.segments.usage.write(writer)
        state = _INDEX_MARK + writer.done()
        self.checkpoint_size = len(state)
        if self._log is not None:
            self._former_checkpoint = self._log.checkpoint_file
            self._log.checkpoint_as = f"{self._checkpoints}{number}" if len(state) >= _APART_MIN else ""
        return state

    def compacted(self) -> None:
        """Finish ``save`` after the snapshot has replaced the Raft log file."""
        self.segments.trim(self._completed)
        # The former checkpoint is kept, so that the former log file can still repair the new one.
        needed = (self._former_checkpoint, "" if self._log is None else self._log.checkpoint_file)
        for name in self._disk.list(self._checkpoints):
            if name not in needed:
                self._disk.remove(name)

    def compress(self, replica: Replica) -> None:
        """Do one step of compressing the completed segments, if the stream is configured for compression."""
        is_wanted = replica.stream.config.compression is Compression.S2
        if is_wanted:
            self._body_store.compress()
        self.is_busy = (is_wanted and self.segments.has_uncompressed()) or (self.is_unused and self._parts > 0)

    def has_waste(self) -> bool:
        """Return whether the body store has disk space to reclaim."""
        usage = self.segments.usage
        if not self.gives_back and usage.released and usage.is_wasteful(WASTE_MAX):
            self.gives_back, self._to_empty = True, usage.all_sparse()
        return self.gives_back

    def empty_sparse(self, replica: Replica) -> bool:
        """Move one batch of live messages out of a mostly unused segment file.

        Return False when the caller should write a snapshot and delete the emptied segments.
        """
        if not self._emptied_to:
            if not self._to_empty or self.segments.size > WASTE_MAX:
                return False
            self._sparse = self._to_empty.pop()
        self._parts = max(self._parts, 1)
        self._emptied_to = compaction.empty_segment(replica.stream.store, self._sparse, self._emptied_to, _MOVED)
        return True

    def give_back(self) -> None:
        """Delete the files that the latest snapshot does not need.

        The caller must ensure that recovery will never need an earlier snapshot.
        """
        self.segments.remove_copies()
        self.segments.usage.put_up_with_waste()
        self.gives_back = bool(self._to_empty)

    def clean(self) -> None:
        """Delete the files that neither of the last two snapshots needs."""
        self.segments.clean()

    def check(self) -> str:
        """Read all live data and return a description of any damage, or an empty string."""
        return self.segments.check()

    def move_neighbours(self, replica: Replica, locations: list[int]) -> None:
        """Move the other messages out of the log entries that ``erase`` will overwrite.

        The caller must then write a snapshot with ``save`` before it calls ``erase``.
        """
        store, origins = replica.stream.store, [self._body_store.origin_of(each) for each in locations]
        entries = {each - each % ENTRY_MAX for each in locations + origins if each & IN_ENTRY}
        if entries:
            paging.spill_to_disk(store)
        for start in sorted(entries):
            compaction.empty_range(store, start, start + ENTRY_MAX)

    def erase(self, locations: list[int]) -> None:
        """Overwrite the bodies at ``locations``, and immediately delete all segments without live data."""
        for location in locations:
            self._body_store.erase(location)
        self.segments.remove_copies()

    # -- messages -----------------------------------------------------------------------------------------------

    def _begin(self) -> None:
        if not self.segments.number:
            self.clear()

    def locate(self, committed: Entry, entry: GroupEntry, *, shares: bool) -> None:
        """Give each message of ``entry`` its location in the Raft log, so that the body is not written again.

        If ``shares`` is false, the messages of an entry with several messages are still copied to separate records.
        """
        # A log file that starts with a full snapshot holds a copy of each message, so it must not be kept.
        if self._log is not None and not self.is_unused:
            self._begin()
            location = self.segments.logs.locate(self._log, committed.index, self.segments.usage)
            set_locations(entry, location, data_offset(committed), shares=shares)

    def copy(self, location: int) -> int:
        body, origin = self._body_store.read_with_origin(location)
        return self.put(body, origin)

    def put(self, data: bytes, origin: int = 0) -> int:
        self._begin()
        location = self._body_store.put(data, origin)
        if self.segments.gathered > _GATHERED_MAX:
            self.segments.flush()
        return location

    def put_all(self, pieces: list[bytes]) -> list[int]:
        self._begin()
        locations = self._body_store.put_all(pieces)
        self.segments.flush()
        return locations

    def read(self, location: int) -> bytes:
        return self._body_store.read(location)

    def claim(self, location: int, size: int) -> None:
        self._body_store.claim(location, size)

    def release(self, location: int, size: int) -> None:
        self._body_store.release(location, size)

    def release_all(self) -> None:
        self._body_store.release_all()


def log_of(disk: Disk, group: str, keys: Keyring) -> EncryptedFile:
    """Return the Raft log file of ``group``, whichever known key it is encrypted with.

    When the log is re-encrypted with a new key, the stream's message bodies are re-encrypted too.
    """

    def moved(former: str, current: str, checkpoint: bytes) -> bytes | None:
        """Re-encrypt the messages with the new key and return the new snapshot, or None if a message is lost."""
        snapshot = decode_snapshot(checkpoint) if checkpoint else None
        if snapshot is None or not is_index(snapshot.data):
            return checkpoint
        old, new = (_body_store(disk, group, key, keys.cipher(key, group)) for key in (former, current))
        replica, lost = old.restore(snapshot.data, DEFAULT).copied_to(new)
        if lost:
            return None
        for name in disk.list(f"{group}/past/"):
            disk.remove(name)
        return encode_snapshot(Snapshot(snapshot.index, snapshot.term, snapshot.members, new.save(replica)))

    return EncryptedFile(disk, keys, group, stem=f"{group}/log", moved=moved)


def bodies_of(disk: Disk, group: str, log: str, cipher: Cipher | None, store: DiskStore | None = None) -> GroupBodies:
    """Return the body store for the Raft log file ``log``, and delete body stores encrypted with other keys.

    ``store`` is the open Raft log, in whose entries the body store finds new messages.
    """
    key = log.removeprefix(f"{group}/log").removeprefix("~")
    directory = _directory(group, key)
    for name in disk.list(f"{group}/shelf"):
        if not name.startswith(f"{directory}/"):
            disk.remove(name)
    if store is None:
        return _body_store(disk, group, key, cipher)
    return GroupBodies(store.files, directory, cipher, store.wal)


def _directory(group: str, key: str) -> str:
    return f"{group}/shelf~{key}" if key else f"{group}/shelf"


def _body_store(disk: Disk, group: str, key: str, cipher: Cipher | None) -> GroupBodies:
    return GroupBodies(disk, _directory(group, key), cipher)
