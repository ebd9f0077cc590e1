"""The ``Log`` interface, through which a state machine proposes entries and receives the committed entries.

Standalone and clustered servers use the same code path (docs/decisions/0003). On a standalone server, the log commits
entries immediately, in memory (``LocalLog``) or on disk (``DurableLog``). In a replicated group, the log commits
entries through Raft (``cluster.groups.group.GroupLog``). The state machine does not depend on the kind of log.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable
from typing import Protocol, final

from refjs.core.storage.cipher import Cipher
from refjs.core.storage.codec import CorruptData
from refjs.core.storage.disk import Disk
from refjs.core.storage.records import Damage
from refjs.core.storage.write_ahead_log import Wal
from refjs.core.types.internal_sizes import DEFAULT_SIZES, Sizes
from refjs.core.types.message import StoredMessage
from refjs.core.types.steps import Steps, finish
from refjs.core.types.units import Nanos


class Codec[E](Protocol):
    """A canonical encoding of log entries, in which equal entries have equal bytes."""

    def encode(self, entry: E) -> bytes:
        """Return the canonical encoding of ``entry``."""

    def decode(self, data: bytes) -> E:
        """Decode the entry in ``data``. Raise ``CorruptData`` if the bytes are not a valid entry."""


class LogPause:
    """Runs a log's long jobs while its state machine stands still. This base class runs them at once."""

    part_size: int = 1 << 60
    """The bytes of a checkpoint that one turn writes."""

    def read(self, steps: Steps[None]) -> None:
        """Run a job that does not change the state machine."""
        finish(steps)

    def encode_ahead(self) -> Steps[None]:
        """Encode the large parts of the next checkpoint."""
        yield from ()


class Log[E](ABC):
    """An append-only log of entries. Each entry has an index, starting at 1."""

    fault: str = ""
    """The reason why the log could not be opened, or an empty string if the log is open."""
    is_overloaded: bool = False
    """Whether so many proposals await their commit that the stream must refuse publishes (STR-PUB-010)."""
    has_journal: bool = False
    """Whether ``record_last_seq_change`` must be called for each entry."""
    took_format_5: bool = False
    """Whether the latest ``take_committed`` returned entries that were logged in store format 5 or earlier."""
    pause: LogPause = LogPause()
    read_error: str = ""
    """The failed read because of which the log is closed, or an empty string. Opening the log again can succeed."""
    hidden: bool = False
    """Whether the log failed to open because its files are inaccessible.

    An inaccessible log may still be intact, and the server cannot delete it.
    """

    @abstractmethod
    def propose(self, entry: E) -> int:
        """Append ``entry`` and return the index at which it will commit, or 0 if this replica is not the leader."""

    @abstractmethod
    def take_committed(self) -> list[tuple[int, E]]:
        """Return the entries committed since the last call, in index order."""

    @abstractmethod
    def leads(self) -> bool:
        """Return whether this replica may currently propose entries."""

    def can_accept_all_publishes(self, count: int, size: int) -> bool:
        """Return whether ``count`` plain publishes may form one entry. They count as at most ``size`` stored bytes."""
        return True

    def must_keep_entries_small(self) -> bool:
        """Return whether an entry of consecutive publishes must stay small, because damage loses all of them."""
        return False

    def may_read(self, now: Nanos) -> bool:
        """Return whether this leader is certain that no other one has acknowledged a write before ``now``."""
        return True

    def defer_read(self, retry: Callable[[], None], now: Nanos) -> None:
        """Call ``retry`` after ``may_read`` has become true or the leader is deposed, unless that takes seconds."""
        retry()

    def count_deferred_reads(self) -> int:
        """Return the number of reads that wait since ``defer_read``."""
        return 0

    def hands_over(self) -> bool:
        """Return whether this replica is transferring leadership, so that its earlier proposals may still commit."""
        return False

    def erase(self, message: StoredMessage) -> Steps[None]:
        """Overwrite a message that the latest entry has removed, in these steps or soon after them (STR-MDEL-001)."""
        yield from ()

    def call_when_erased(self, confirm: Callable[[], None]) -> None:
        """Call ``confirm`` after the messages of ``erase`` have been overwritten, and never if that fails."""
        confirm()

    def set_paused(self, *, is_paused: bool) -> None:
        """Stop or continue the log's own use of the state machine, which may be in the middle of an entry."""

    def report_backlog(self, persists: Callable[[], bool]) -> None:
        """Ask other servers to pause the stream's publishers for as long as ``persists`` returns true."""

    def request_processing(self) -> bool:
        """Ask the log to call the state machine in this turn. Return False if this kind of log never does."""
        return False

    def record_last_seq_change(self, index: int, before: int, after: int) -> None:
        """Record that the entry ``index`` has changed the stream's last sequence from ``before`` to ``after``."""

    def take_snapshot_to_restore(self) -> bytes | None:
        """Return the snapshot to restore before applying the entries from ``take_committed``, or None.

        Each snapshot is returned only once.
        """
        return None

    def needs_checkpoint(self) -> bool:
        """Return whether the log has entries after its last checkpoint, and no other server has a copy of them."""
        return False

    def begin_checkpoint(self) -> None:
        """Write a checkpoint in the following turns, unless the disk is low on space."""

    def needs_compaction(self) -> bool:
        """Return whether the log has grown enough that the state machine should call ``compact``.

        A log that manages its own compaction always returns False.
        """
        return False

    def request_compaction(self) -> None:
        """Have the log compacted however short it is. Only a metadata log follows this request."""

    def compact(self, snapshot: bytes) -> None:
        """Replace all entries with ``snapshot``, which is the state after applying all committed entries."""


class LocalLog[E](Log[E]):
    """The in-memory log of a standalone server, which commits every proposed entry immediately."""

    def __init__(self) -> None:
        self.last_index = 0
        self._committed: list[tuple[int, E]] = []

    def propose(self, entry: E) -> int:
        self.last_index += 1
        self._committed.append((self.last_index, entry))
        return self.last_index

    def take_committed(self) -> list[tuple[int, E]]:
        committed = self._committed
        if committed:
            self._committed = []
        return committed

    def leads(self) -> bool:
        return True


@final
class ClosedLog[E](Log[E]):
    """A placeholder for a group's log that could not be opened. The placeholder is empty and rejects all proposals."""

    def __init__(self, fault: str, *, hidden: bool, read_error: str = "") -> None:
        self.fault = fault
        self.read_error = read_error
        self.hidden = hidden

    def propose(self, entry: E) -> int:
        return 0

    def take_committed(self) -> list[tuple[int, E]]:
        return []

    def leads(self) -> bool:
        return False


@final
class DurableLog[E](Log[E]):
    """The persistent log of a standalone server, which commits each proposed entry and appends it to a file.

    The caller decides when to fsync the log file. A damaged log rejects proposals, because it has lost entries that may
    have been acknowledged. The ``damage`` attribute describes any damage that recovery found. Any method may raise
    ``DiskError``.
    """

    def __init__(self, disk: Disk, wal: Wal, codec: Codec[E], sizes: Sizes) -> None:
        """Wrap a ``wal`` that has already been recovered. Callers normally use ``open`` instead."""
        self._is_compaction_due = False
        self._long = sizes.metadata_log_bytes
        self._disk = disk
        self._wal = wal
        self._codec = codec
        self._committed: list[tuple[int, E]] = []
        self.damage: Damage | None = wal.damage
        self.torn_bytes = 0
        self.repaired = ""
        """A message for the operator that describes repaired damage, or an empty string."""
        self.snapshot = b""

    @classmethod
    def open(
        cls, disk: Disk, name: str, codec: Codec[E], cipher: Cipher | None = None, sizes: Sizes = DEFAULT_SIZES
    ) -> tuple[DurableLog[E], list[tuple[int, E]]]:
        """Open the log in the file ``name``. Return the log and the (index, entry) pairs after its snapshot."""
        wal = Wal(disk, name, cipher)
        recovery = wal.recover()
        log = DurableLog(disk, wal, codec, sizes)
        log.torn_bytes, log.snapshot, log.repaired = recovery.torn_bytes, recovery.checkpoint, recovery.repaired
        entries: list[tuple[int, E]] = []
        for number, data in enumerate(recovery.records):
            index = recovery.first_index + number
            try:
                entries.append((index, codec.decode(data)))
            except CorruptData as error:
                log.damage = Damage(name, 0, index, f"a record is not a valid entry: {error}")
                break
        return log, entries

    @property
    def last_index(self) -> int:
        """The index of the last entry, or 0 if the log has never had an entry."""
        return self._wal.next_index - 1

    @property
    def size(self) -> int:
        """The size of the log file in bytes, which is the space that ``compact`` could reclaim."""
        return self._wal.size

    def propose(self, entry: E) -> int:
        if self.damage is not None:
            return 0
        index = self._wal.next_index
        self._wal.append(index, self._codec.encode(entry))
        self._committed.append((index, entry))
        return index

    def take_committed(self) -> list[tuple[int, E]]:
        committed, self._committed = self._committed, []
        return committed

    def leads(self) -> bool:
        return self.damage is None

    def needs_compaction(self) -> bool:
        return self.damage is None and (self._is_compaction_due or self._wal.size > self._long + 2 * len(self.snapshot))

    def request_compaction(self) -> None:
        self._is_compaction_due = True

    def compact(self, snapshot: bytes) -> None:
        # The snapshot forgets the deleted streams, so a power failure must not bring their files back.
        self._disk.sync_now()
        self._wal.replace_with_checkpoint(self._wal.next_index, snapshot, [])
        self.snapshot, self._is_compaction_due = snapshot, False
