"""Where a replica keeps its messages: in a body store beside the log of its group.

The log belongs to Raft: it is cut, replaced, and healed by others.  A message is therefore put down once more when it
is no longer cached, and the state that the log begins with says where.  That state is written behind what it points
to, so that the two agree whenever the power fails; what was put down later is made anew from the entries behind it.

The files of both bear the name of the key that they are written with; under another key they are written anew.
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
"""How a state begins that has no messages but their places; no whole one does: its first number would be too large."""
_VERSION: Final = 1
_GATHERED_MAX: Final = 1 << 20
_PAGES: Final = 8
_MOVED: Final = 256
"""So many pages of the index, or messages, are written before others have their turn."""
_PARTS_MAX: Final = 64
"""After so many parts the rest is written at once: a log may not wait for ever."""
WASTE_MAX: Final = 32 << 20
"""So many bytes may be unused: as many are while messages come and go at one pace."""


def is_index(state: bytes) -> bool:
    """Tell whether ``state`` is one that ``GroupBodies.save`` returned."""
    return state.startswith(_INDEX_MARK)


def revision_of(state: bytes) -> int:
    """Return in which revision a stream was whose ``state`` a log begins with, one of ours or a whole one."""
    if not is_index(state):
        return Replica.revision_in(state)
    reader = Reader(state[len(_INDEX_MARK) :])
    reader.u64()
    return Replica.revision_in_index(reader.blob())


@final
class GroupBodies(BodyStore):
    """The body store in ``directory``; what is there counts only after ``restore``."""

    def __init__(self, disk: Disk, directory: str, cipher: Cipher | None) -> None:
        self.is_unused = False
        """Whether the log begins with all messages still."""
        self.gives_back = False
        """Whether so much is unused that a state is written for that alone; ``_to_empty`` are emptied before."""
        self._to_empty: list[int] = []
        self._saved: Seq = 0
        """Up to here the messages are no more in the log."""
        self._parts = 0
        """How much was done ahead for the next state."""
        self._sparse = 0
        self._emptied_to: Seq = 0
        """The segment that is being emptied ahead, and the first message that may be left in it; 0 where none is."""
        self._disk = disk
        self.segments = Segments(disk, directory, cipher)
        self._body_store = StreamBodies(self.segments)

    # -- states -------------------------------------------------------------------------------------------------

    def clear(self) -> None:
        """Begin with nothing."""
        self.segments.resume(None)
        self._saved = 0

    def restore(self, state: bytes, profile: Profile) -> Replica:
        """Return the replica whose state a log begins with: one of ours (``save``), or a whole one."""
        if not is_index(state):
            self.clear()
            self.is_unused = True
            return Replica.restore(state, profile, self)
        reader = Reader(state[len(_INDEX_MARK) :])
        version = reader.u64()
        if version != _VERSION:  # nothing was changed yet
            raise DiskError(f"the log of a stream begins with a state of version {version}, known: {_VERSION}")
        index = reader.blob()
        self.segments.resume(reader)  # first: where a part of the index is lost, its other pages are written anew
        replica = Replica.from_index(index, profile, self)
        self._saved = replica.stream.store.last_seq
        return replica

    def prepare(self, replica: Replica) -> bool:
        """Do a part of what ``save`` would have to do at once; tell whether it can wait for more of that."""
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
        """Return the state of ``replica`` without its messages, which are durable; the log is to begin with it."""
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
        """Tell whether there is work to be done so that space is given back."""
        if not self.gives_back and self.segments.usage.is_wasteful(WASTE_MAX):
            self.gives_back, self._to_empty = True, self.segments.usage.all_sparse()
        return self.gives_back

    def empty_sparse(self, replica: Replica) -> bool:
        """Do a part of that work; tell whether there was one, or else it is time to ``save`` and ``give_back``."""
        if not self._emptied_to:
            if not self._to_empty or self.segments.size > WASTE_MAX:
                return False
            self._sparse = self._to_empty.pop()
        self._parts = max(self._parts, 1)
        self._emptied_to = compaction.empty_segment(replica.stream.store, self._sparse, self._emptied_to, _MOVED)
        return True

    def give_back(self) -> None:
        """Remove what the last state does not need; there is none before it any more."""
        self.segments.remove_copies()
        self.segments.usage.put_up_with_waste()
        self.gives_back = bool(self._to_empty)

    def clean(self) -> None:
        """Remove what neither the last state needs nor the one before it."""
        self.segments.clean()

    def check(self) -> str:
        """Read all that is in use; return what is wrong with it, if anything."""
        return self.segments.check()

    def may_have_copies(self, seqs: list[Seq]) -> bool:
        """Tell whether removed messages may be in the log, or in segments that are to go: then ``save`` comes first."""
        return max(seqs) > self._saved or self._emptied_to > 0 or self.segments.usage.has_unused()

    def erase(self, locations: list[int]) -> None:
        """Overwrite what was put down before ``save``, and remove at once all of which nothing is in use."""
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
    """Return where the log of ``group`` is, whichever key it was written with; its messages come with it."""

    def moved(former: str, current: str, checkpoint: bytes) -> bytes | None:
        """Return the state that the log begins with, its messages in another body store; None where one is lost."""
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
    """Return the body store beside the file ``log``, and remove those of other keys."""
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
