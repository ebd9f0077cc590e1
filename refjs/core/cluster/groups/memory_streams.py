"""Keeps the messages of a memory stream off the disk while its Raft group has one member (CLU-REC-012).

The group's log and bodies then live in memory. The disk has the term and the vote, and a *restart log* without
messages: a snapshot of the empty stream, followed by the entries that create its consumers. A restarted server opens
the restart log like any other log.

A restart therefore takes entries out of a Raft log. Two rules keep that safe:

- The real files replace the restart log, durably, before the group gets a second member. No other server ever
  receives an entry that a restart can lose.
- The restart log begins after the last entry of the real log. The log of a former member cannot match it, so a member
  that returns gets a snapshot instead of keeping the messages that the restart has dropped.

The files move to the other side in steps, while the stream is in use. The log file follows in the last step.
"""

from __future__ import annotations

from typing import Final, final

from refjs.core.raft.encoding import encode_entry, encode_snapshot
from refjs.core.raft.messages import Entry, EntryKind, Snapshot
from refjs.core.raft.node import Raft
from refjs.core.replica.entries import Adopt, CreateConsumer, DeleteConsumer, GroupCodec, GroupEntry, RestorePart
from refjs.core.replica.replica import Replica
from refjs.core.storage.cipher import Cipher
from refjs.core.storage.disk import Disk
from refjs.core.storage.memory import MemoryDisk
from refjs.core.storage.write_ahead_log import Wal
from refjs.core.types.internal_sizes import Sizes

_ALWAYS_ON_DISK: Final = ("/ballot.a", "/ballot.b", "/since")
_SPARE_ENTRIES: Final = 64
"""The restart log is rewritten once it has this many entries more than two for each consumer."""


@final
class MemoryStreamFiles:
    """The ``Disk`` of a memory stream's Raft group, whose log is the file ``log`` in the directory ``group``."""

    def __init__(self, disk: Disk, group: str, log: str, cipher: Cipher | None, sizes: Sizes) -> None:
        self._step_bytes = 8 * sizes.append_bytes
        """The bytes that one turn copies. A turn applies much less, so the copy catches up with a busy stream."""
        self._disk = disk
        self._directory = f"{group}/"
        self._restart_log = Wal(disk, log, cipher)
        self._memory = MemoryDisk()
        self._current: Disk = disk
        self._other: Disk = self._memory
        self.is_copying = False
        """Whether the files are being copied from ``_current`` to ``_other``."""
        self._copied: dict[str, int] = {}
        """The length of each file's copy. Changes to that part of a file are made to the copy too."""
        self._consumers: set[str] = set()
        """The consumers that the restart log creates."""
        self._changed: list[str] = []
        self._is_outdated = False

    @property
    def is_in_memory(self) -> bool:
        """Whether a restart would lose the messages."""
        return self._current is not self._disk

    @property
    def has_changes(self) -> bool:
        """Whether ``update_restart_log`` has work to do."""
        return self._is_outdated or len(self._changed) > 0

    def note_entry(self, entry: GroupEntry) -> None:
        """Take note of a committed entry that may change what a restart must keep."""
        if self.is_in_memory and isinstance(entry, (CreateConsumer, DeleteConsumer)):
            self._changed.append(entry.name)
        elif self.is_in_memory and (isinstance(entry, Adopt) or (isinstance(entry, RestorePart) and entry.consumers)):
            self._is_outdated = True

    def move_to_memory(self, raft: Raft, replica: Replica) -> None:
        """Do a step towards leaving only the restart log on the disk.

        This server must lead, and be the group's only committed member.
        """
        if not self._copy_step():
            return
        names = self._list_movable_files(self._disk)
        self._copy_logs_and_switch()
        self._write_restart_log(raft, replica)
        for name in names:
            if name != self._restart_log.name:
                self._disk.remove(name)
        self._disk.sync_now()

    def measure_files(self) -> int:
        """Return the bytes that ``move_to_disk`` has yet to write."""
        return self._memory.measure_files() - sum(self._copied.values())

    def move_to_disk(self) -> None:
        """Do a step towards making the real files durable. The fsync of each step keeps the last one short."""
        if self._copy_step():
            self._copy_logs_and_switch()
            self._memory = self._other = MemoryDisk()
            self._changed, self._is_outdated = [], False
        self._disk.sync_now()

    def _copy_step(self) -> bool:
        """Copy the next part of the files, apart from the log and its spare. Return whether the copy has caught up."""
        self.is_copying, left = True, self._step_bytes
        for name in self._list_movable_files(self._current):
            if name in self._list_logs():
                continue
            if name not in self._copied:
                self._other.remove(name)  # A copy that a crash has interrupted can have left the file behind.
            data = self._current.read_part(name, self._copied.get(name, 0), left)
            if data or name not in self._copied:
                self._copied[name] = self._copied.get(name, 0) + len(data)
                self._other.append(name, data)
            left -= len(data)
            if not left:
                return False
        return True

    def _list_logs(self) -> list[str]:
        return [f"{self._directory}spare", self._restart_log.name]

    def _copy_logs_and_switch(self) -> None:
        """Finish the copy. The log comes last, so a crash leaves either it or the restart log in use."""
        for name in self._list_logs():
            if self._current.list(name):
                self._other.sync_now()
                self._other.replace(name, self._current.read(name))
        self._current, self._other = self._other, self._current
        self.is_copying, self._copied = False, {}

    def abandon_copy(self) -> None:
        """Remove an unfinished copy, because the files are to stay where they are."""
        for name in list(self._copied):
            self._forget_copy(name)
        self.is_copying = False

    def _forget_copy(self, name: str) -> None:
        if self._copied.pop(name, None) is not None:
            self._other.remove(name)

    def update_restart_log(self, raft: Raft, replica: Replica) -> None:
        """Store the changes to the consumers and to the configuration, before any client learns of them."""
        log = self._restart_log
        if self._is_outdated or log.next_index - log.first_index > 2 * len(self._consumers) + _SPARE_ENTRIES:
            self._write_restart_log(raft, replica)
            return
        end, changed, self._changed = log.next_index, self._changed, []
        for name in changed:
            if record := self._encode_consumer(replica, name, log.next_index, raft.term):
                log.append(log.next_index, record)
        if log.next_index > end:
            self._disk.sync_now()

    def _write_restart_log(self, raft: Raft, replica: Replica) -> None:
        empty = Replica(replica.stream.config, replica.stream.created, replica.profile, None, replica.sizes)
        empty.revision = replica.revision
        snapshot = Snapshot(raft.last_index + 1, raft.term, raft.members, empty.snapshot())
        self._consumers, self._changed, self._is_outdated = set(), [], False
        records: list[bytes] = []
        for name in replica.consumers:
            if record := self._encode_consumer(replica, name, snapshot.index + 1 + len(records), raft.term):
                records.append(record)
        self._restart_log.replace_with_checkpoint(snapshot.index + 1, encode_snapshot(snapshot), records)
        self._disk.sync_now()

    def _encode_consumer(self, replica: Replica, name: str, index: int, term: int) -> bytes:
        """Return the record that brings a consumer up to date in the restart log, or empty bytes if it needs none."""
        consumer = replica.consumers.get(name)
        entry: GroupEntry
        if consumer is not None and not (consumer.config.mem_storage or consumer.config.direct):
            self._consumers.add(name)
            entry = CreateConsumer(name, consumer.encode_config(), consumer.created)
        elif name in self._consumers:
            self._consumers.remove(name)
            entry = DeleteConsumer(name)
        else:
            return b""
        return encode_entry(Entry(index, term, EntryKind.NORMAL, GroupCodec().encode(entry)))

    def _list_movable_files(self, disk: Disk) -> list[str]:
        return [name for name in disk.list(self._directory) if not name.endswith(_ALWAYS_ON_DISK)]

    # -- the ``Disk`` interface -----------------------------------------------------------------------------------

    def _holder_of(self, name: str) -> Disk:
        return self._disk if name.endswith(_ALWAYS_ON_DISK) else self._current

    def append(self, name: str, data: bytes) -> None:
        """See ``Disk.append``."""
        self._holder_of(name).append(name, data)

    def read(self, name: str) -> bytes:
        """See ``Disk.read``."""
        return self._holder_of(name).read(name)

    def read_part(self, name: str, at: int, size: int) -> bytes:
        """See ``Disk.read_part``."""
        return self._holder_of(name).read_part(name, at, size)

    def overwrite(self, name: str, at: int, data: bytes) -> None:
        """See ``Disk.overwrite``."""
        self._holder_of(name).overwrite(name, at, data)
        if at < self._copied.get(name, 0):
            self._other.overwrite(name, at, data[: self._copied[name] - at])

    def sync_now(self) -> None:
        """See ``Disk.sync_now``."""
        self._current.sync_now()

    def truncate(self, name: str, size: int) -> None:
        """See ``Disk.truncate``."""
        self._holder_of(name).truncate(name, size)
        if size < self._copied.get(name, 0):
            self._other.truncate(name, size)
            self._copied[name] = size

    def replace(self, name: str, data: bytes) -> None:
        """See ``Disk.replace``."""
        self._holder_of(name).replace(name, data)
        self._forget_copy(name)

    def link(self, name: str, other: str) -> None:
        """See ``Disk.link``."""
        self._current.link(name, other)
        self._forget_copy(other)

    def remove(self, name: str) -> None:
        """See ``Disk.remove``."""
        self._holder_of(name).remove(name)
        self._forget_copy(name)

    def list(self, prefix: str) -> list[str]:
        """See ``Disk.list``."""
        return self._current.list(prefix)
