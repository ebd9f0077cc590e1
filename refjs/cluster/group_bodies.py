"""The body store, which holds a replica's messages in files that are separate from the Raft log.

Raft may truncate, replace or repair its log at any time, so the log cannot serve as long-term message storage. A
message that is evicted from the in-memory cache is therefore also written to the body store. The Raft snapshot records
the location of each message in the body store. A snapshot is written only after the messages that it refers to are
durable, so the snapshot and the body store are consistent after any power failure. After a restart, messages that are
newer than the snapshot are recreated by replaying the Raft log.

The file names of the log and the body store include the name of their encryption key. If the encryption key changes,
the log and the body store are rewritten.
"""

from __future__ import annotations

from typing import Final, final

from refjs.raft.encoding import decode_snapshot, encode_snapshot
from refjs.raft.messages import Snapshot
from refjs.replica.replica import Replica
from refjs.replica.stream_bodies import StreamBodies
from refjs.storage.body_store import BodyStore
from refjs.storage.cipher import Cipher, Keyring
from refjs.storage.codec import Reader, Writer
from refjs.storage.disk import Disk, DiskError
from refjs.storage.encrypted_log import EncryptedFile
from refjs.storage.segments import Segments
from refjs.stream import compaction, paging
from refjs.types.profile import DEFAULT, Profile
from refjs.types.units import Seq

_INDEX_MARK: Final = b"\xff" * 10
"""The prefix of an index snapshot, which holds message locations instead of messages.

A full snapshot can never start with ten 0xFF bytes, because they would decode to an integer that is too large.
"""
_VERSION: Final = 1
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
    """A replica's body store in ``directory``. Existing files are ignored until ``restore`` is called."""

    def __init__(self, disk: Disk, directory: str, cipher: Cipher | None) -> None:
        self.is_unused = False
        """Whether the stream's messages are still stored in the Raft snapshot rather than in the body store."""
        self.gives_back = False
        """Whether so much disk space is unused that a snapshot should be written just to reclaim the space.

        Before the snapshot is written, the live messages are moved out of the segments listed in ``_to_empty``.
        """
        self._to_empty: list[int] = []
        self._saved: Seq = 0
        """The last stream sequence that the latest snapshot covers. The Raft log holds only later messages."""
        self._parts = 0
        """The number of incremental steps already done in preparation for the next snapshot."""
        self._sparse = 0
        self._emptied_to: Seq = 0
        """The stream sequence at which to resume moving messages out of a sparse segment, or 0 if none is left."""
        self._disk = disk
        self.segments = Segments(disk, directory, cipher)
        self._body_store = StreamBodies(self.segments)

    # -- snapshots ----------------------------------------------------------------------------------------------

    def clear(self) -> None:
        """Reset the body store to an empty state."""
        self.segments.resume(None)
        self._saved = 0

    def restore(self, state: bytes, profile: Profile) -> Replica:
        """Restore a replica from ``state``, which is an index snapshot from ``save`` or a full snapshot."""
        if not is_index(state):
            self.clear()
            self.is_unused = True
            return Replica.restore(state, profile, self)
        reader = Reader(state[len(_INDEX_MARK) :])
        version = reader.u64()
        if version != _VERSION:  # no file has been modified yet
            raise DiskError(f"the log of a stream begins with a state of version {version}, known: {_VERSION}")
        index = reader.blob()
        # Open the segment files before loading the index, because loading a damaged index writes to the segments.
        self.segments.resume(reader)
        replica = Replica.from_index(index, profile, self)
        self._saved = replica.stream.store.last_seq
        return replica

    def prepare(self, replica: Replica) -> bool:
        """Do one incremental step of preparing a snapshot. Return whether more steps should run before ``save``."""
        store = replica.stream.store
        if self._parts >= _PARTS_MAX:
            return False
        self._begin()
        self._parts += 1
        if paging.save_index(store, _PAGES):
            return True
        self._sparse = self._sparse or self.segments.usage.sparse()
        self._emptied_to = (
            compaction.empty_segment(store, self._sparse, self._emptied_to, _MOVED) if self._sparse else 0
        )
        return self._emptied_to > 0

    def save(self, replica: Replica) -> bytes:
        """Make the messages of ``replica`` durable, and return an index snapshot for the Raft log."""
        self._begin()
        sparse = self._sparse if self._parts else self.segments.usage.sparse()
        if sparse and (self._emptied_to or not self._parts):
            compaction.empty_segment(replica.stream.store, sparse, self._emptied_to)
        self._parts = self._sparse = self._emptied_to = 0
        index = replica.index()
        self.segments.roll(b"")
        self._disk.sync_now()
        self.is_unused = False
        self._saved = replica.stream.store.last_seq
        writer = Writer()
        writer.u64(_VERSION)
        writer.blob(index)
        self.segments.usage.write(writer)
        return _INDEX_MARK + writer.done()

    def has_waste(self) -> bool:
        """Return whether the body store has disk space to reclaim."""
        if not self.gives_back and self.segments.usage.is_wasteful(WASTE_MAX):
            self.gives_back, self._to_empty = True, self.segments.usage.all_sparse()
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

    def may_have_copies(self, seqs: list[Seq]) -> bool:
        """Return whether the Raft log or an obsolete segment may hold a copy of any message in ``seqs``.

        If a second copy of a message may exist, the caller must write a snapshot with ``save`` before it calls
        ``erase``.
        """
        return max(seqs) > self._saved or self._emptied_to > 0 or self.segments.usage.has_unused()

    def erase(self, locations: list[int]) -> None:
        """Overwrite the bodies at ``locations``, and immediately delete all segments without live data."""
        for location in locations:
            self._body_store.erase(location)
        self.segments.remove_copies()

    # -- messages -----------------------------------------------------------------------------------------------

    def _begin(self) -> None:
        if not self.segments.number:
            self.clear()

    def put(self, data: bytes, origin: int = 0) -> int:
        self._begin()
        location = self._body_store.put(data)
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


def bodies_of(disk: Disk, group: str, log: str, cipher: Cipher | None) -> GroupBodies:
    """Return the body store for the Raft log file ``log``, and delete body stores encrypted with other keys."""
    key = log.removeprefix(f"{group}/log").removeprefix("~")
    directory = _directory(group, key)
    for name in disk.list(f"{group}/shelf"):
        if not name.startswith(f"{directory}/"):
            disk.remove(name)
    return _body_store(disk, group, key, cipher)


def _directory(group: str, key: str) -> str:
    return f"{group}/shelf~{key}" if key else f"{group}/shelf"


def _body_store(disk: Disk, group: str, key: str, cipher: Cipher | None) -> GroupBodies:
    return GroupBodies(disk, _directory(group, key), cipher)
