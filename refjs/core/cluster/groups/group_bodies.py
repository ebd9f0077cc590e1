"""The body store of a replica, which finds each message in the Raft log entry that published it.

When compaction replaces the Raft log file, the old file becomes a segment of the body store (docs/decisions/0033). The
other segments hold index pages and the bodies that were modified, moved or received in a snapshot. The Raft snapshot
records the location of each message. A snapshot is written only after the segments that it refers to are durable, so
the snapshot and the body store are consistent after any power failure. After a restart, messages that are newer than
the snapshot are recreated by replaying the Raft log.

The file names of the log and the body store include the name of their encryption key. If the encryption key changes,
the log and the body store are rewritten.
"""

from collections.abc import Callable
from contextlib import suppress
from typing import Final, final

from refjs.core.cluster.groups.stray_entries import find_messages_to_move
from refjs.core.raft.durable_state import DiskStore
from refjs.core.raft.encoding import decode_entry, decode_snapshot, encode_snapshot, entry_data_offset
from refjs.core.raft.messages import Entry, Snapshot
from refjs.core.replica.entries import GroupCodec, GroupEntry
from refjs.core.replica.erasure import erase_stray_records, mark_for_erasure
from refjs.core.replica.locations import set_message_locations
from refjs.core.replica.reclaim import Reclaimer
from refjs.core.replica.replica import Replica
from refjs.core.replica.sequence_journal import Applied, SequenceJournal
from refjs.core.replica.store_opening import read_old_usage_counts
from refjs.core.replica.stream_bodies import StreamBodies, describe_recovered_message
from refjs.core.storage.body_store import BodyStore, Survivor
from refjs.core.storage.cipher import Cipher, Keyring
from refjs.core.storage.codec import Reader, Writer, encode_varint
from refjs.core.storage.disk import Disk, DiskError, Unreadable
from refjs.core.storage.encrypted_log import EncryptedFile
from refjs.core.storage.headroom import HeadroomDisk
from refjs.core.storage.log_segments import entry_location
from refjs.core.storage.segments import Segments
from refjs.core.stream import compaction, paging
from refjs.core.stream.copied import Copied
from refjs.core.stream.entries import Publish
from refjs.core.stream.store import MessageStore
from refjs.core.types.config import Compression
from refjs.core.types.internal_sizes import DEFAULT_SIZES, Sizes
from refjs.core.types.message import StoredMessage
from refjs.core.types.release_behaviour import DEFAULT, ReleaseBehaviour
from refjs.core.types.steps import Steps, finish
from refjs.core.types.units import Seq

_INDEX_MARK: Final = b"\xff" * 10
"""The prefix of an index snapshot, which holds message locations instead of messages.

A full snapshot can never start with ten 0xFF bytes, because they would decode to an integer that is too large.
"""
_VERSION: Final = 3
"""The format version of an index snapshot."""
_CURRENT_HEAD: Final = _INDEX_MARK + encode_varint(_VERSION)
CHECKPOINTS: Final = "checkpoint."
"""The prefix of the files in the body store's directory that hold a large index snapshot."""


def is_index_snapshot(state: bytes) -> bool:
    """Return whether ``state`` is an index snapshot produced by ``GroupBodies.save_index_snapshot``."""
    return state.startswith(_INDEX_MARK)


def _split_index_snapshot(state: bytes) -> tuple[bytes, Reader]:
    """Return the replica's checkpoint in an index snapshot, and a reader for the usage counts of its segments."""
    reader = Reader(state, len(_INDEX_MARK))
    version = reader.u64()
    if not 1 <= version <= _VERSION:  # no file has been modified yet
        raise DiskError(f"the log of a stream begins with a state of version {version}, known: {_VERSION}")
    return reader.blob(), reader if version == _VERSION else read_old_usage_counts(reader)


def snapshot_assignment_revision(state: bytes) -> int:
    """Return the stream's assignment revision from ``state``, which is an index snapshot or a full snapshot."""
    if not is_index_snapshot(state):
        return Replica.config_revision_in_snapshot(state)
    reader = Reader(state[len(_INDEX_MARK) :])
    reader.u64()
    return Replica.config_revision_in_checkpoint(reader.blob())


@final
class GroupBodies(BodyStore):
    """A replica's body store in ``directory``. Existing files are ignored until ``restore`` is called.

    Without the Raft ``log``, the body store can read all its segments, but writes a copy of each new message.
    """

    def __init__(
        self,
        disk: Disk,
        directory: str,
        cipher: Cipher | None,
        sizes: Sizes = DEFAULT_SIZES,
        log: DiskStore | None = None,
    ) -> None:
        self.sizes = sizes
        self._log = None if log is None else log.wal
        self._headroom = disk if isinstance(disk, HeadroomDisk) else None
        disk = disk if log is None else log.files
        self._checkpoints = f"{directory}/{CHECKPOINTS}"
        self._former_checkpoint = ""
        self.has_obsolete_files = False
        self._has_saved = False
        """Whether this process has written a snapshot. Otherwise, the former checkpoint is known only by its number."""
        self._completed = 0
        """The segment that the last call of ``save_index_snapshot`` made from the Raft log file, or 0."""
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
        self.room_awaited = 0
        """The bytes of disk space that a postponed erasure needs. They are measured again after each snapshot."""
        self.segments = Segments(disk, directory, cipher, sizes)
        self.stream_bodies = StreamBodies(self.segments)
        self.journal = SequenceJournal(disk, f"{directory.rpartition('/')[0]}/seqs")
        self.downloaded = b""
        """The snapshot that ``save_downloaded_snapshot`` has just written, whose segments need no verification."""

    @property
    def needs_body_labels(self) -> bool:
        return not self.is_shared

    # -- snapshots ----------------------------------------------------------------------------------------------

    def clear(self) -> None:
        """Reset the body store to an empty state."""
        self.segments.start_segment(None, beside_log=True)
        self._reset_space_reclaim_state()

    def _reset_space_reclaim_state(self) -> None:
        self._parts = self._sparse = self._emptied_to = 0
        self._to_empty = []

    def restore(self, state: bytes, profile: ReleaseBehaviour) -> Replica:
        """Restore a replica from ``state``, which is the result of ``save_index_snapshot`` or a full snapshot."""
        if not is_index_snapshot(state):
            self.clear()
            self.is_unused = True
            return Replica.restore(state, profile, self)
        index, usage = _split_index_snapshot(state)
        # Open the segment files before loading the index, because loading a damaged index writes to the segments.
        self.segments.start_segment(usage, beside_log=True)
        self._reset_space_reclaim_state()
        replica = Replica.from_index_checkpoint(index, profile, self)
        self.segments.logs.id_seqs = replica.stream.msg_id_seq_bounds()
        self._plan_evacuation_of_damaged_logs()
        self.has_obsolete_files = True  # The last process may have stopped before it could delete them.
        # The next snapshot saves the rebuilt index pages, or replaces a snapshot of an earlier format.
        self.gives_back |= replica.stream.store.rebuilt > 0 or not state.startswith(_CURRENT_HEAD)
        return replica

    def _plan_evacuation_of_damaged_logs(self) -> None:
        """Plan to move the messages out of each earlier log file whose journal is damaged.

        Only the index still has their sequences. A moved message has its sequence in its own record.
        """
        log, usage = self._log, self.segments.usage
        if log is not None:
            salts = {
                log.salt_for_first_index(each)
                for each in self.journal.log_file_start_indexes()
                if self.journal.is_damaged(each)
            }
            layouts = {number: usage.raft_log_offset_and_salt(number) for number, _ in usage.live_segments()}
            self._to_empty = [number for number, (begin, salt) in layouts.items() if begin and salt in salts]
            self.gives_back |= bool(self._to_empty)

    def finish_secure_erase(self, store: MessageStore) -> Steps[None]:
        """Overwrite the stray records of the last snapshot, and delete all files that may copy them."""
        self._former_checkpoint = ""
        self._remove_old_checkpoints()
        if self._log is not None:
            self._log.remove_damaged_copy()
        yield from erase_stray_records(store, self.stream_bodies)

    def clone_store_from_snapshot(self, state: bytes, profile: ReleaseBehaviour) -> MessageStore:
        """Return a second store with the messages of ``state``, the latest snapshot. Only one of them may change."""
        return Replica.from_index_checkpoint(_split_index_snapshot(state)[0], profile, self).stream.store

    def roll_back_to_snapshot(self, state: bytes) -> None:
        """Undo all changes since ``state``, the latest snapshot. Without a snapshot, only release what was added."""
        if state:
            self.segments.start_segment(_split_index_snapshot(state)[1], beside_log=True)
        else:
            self.mark_all_unused()

    def rotate_segment_if_full(self) -> None:
        """Complete the current segment if a download has filled it. The fsync keeps the final one short."""
        if self.segments.size >= self.sizes.downloaded_bytes:
            self.segments.split()
            self._disk.sync_now()

    def prepare_snapshot_step(self, replica: Replica) -> bool:
        """Do one incremental step of preparing a snapshot.

        Return whether more steps should run before ``save_index_snapshot``.
        """
        store = replica.stream.store
        if self._parts >= self.sizes.snapshot_steps:
            return False
        self._ensure_initialized()
        self._parts += 1
        if paging.save_index(store):
            return True
        self._sparse = self._sparse or (self.segments.usage.next_segment_to_compact() if self.reclaimer is None else 0)
        most = self.sizes.moved_messages
        self._emptied_to = compaction.empty_segment(store, self._sparse, self._emptied_to, most) if self._sparse else 0
        return self._emptied_to > 0

    def save_index_snapshot(self, replica: Replica, applied: int = 0) -> bytes:
        """Make the messages of ``replica`` durable, and return an index snapshot for the Raft log.

        The caller must compact the log up to the entry ``applied``, and then call ``finish_index_snapshot``.
        """
        self._ensure_initialized()
        sparse = (
            self._sparse if self._parts or self.reclaimer is not None else self.segments.usage.next_segment_to_compact()
        )
        if sparse and (self._emptied_to or not self._parts):
            compaction.empty_segment(replica.stream.store, sparse, self._emptied_to, self.sizes.moved_messages)
        state = self._save(replica.stream.store, replica.index, applied)
        self.segments.logs.id_seqs = replica.stream.msg_id_seq_bounds()
        return state

    def save_downloaded_snapshot(self, store: MessageStore, encode: Callable[[], bytes], applied: int) -> bytes:
        """Do the same as ``save_index_snapshot`` for a snapshot from the leader. ``encode`` returns its checkpoint."""
        self.mark_for_erasure([])
        if self.check_room_to_erase(store):
            finish(self.move_messages_before_erase(store))
        self.downloaded = self._save(store, encode, applied)
        return self.downloaded

    def _save(self, store: MessageStore, encode: Callable[[], bytes], applied: int) -> bytes:
        segments, writer = self.segments, Writer()
        self._parts = self._sparse = self._emptied_to = self.room_awaited = 0
        paging.save_all(store)
        self._completed = segments.logs.turn_log_into_segment(applied, segments.usage)
        number = segments.names.serial_for_number(segments.number)
        segments.roll_segment(b"", beside_log=True)
        checkpoint = encode()  # This writes the second copies of the index pages into the new segment.
        segments.encode_usage_counts(writer)
        if self.is_shared:
            self.journal.discard_unwritten()
        self.flush_journal()
        self._disk.sync_now()
        self.is_unused = False
        head = _CURRENT_HEAD + encode_varint(len(checkpoint))
        state = b"".join([head, checkpoint, writer.to_bytes()])  # A writer would copy the large part twice.
        self.checkpoint_size = len(state)
        if self._headroom is not None:
            self._headroom.reserve_for_checkpoint(len(state))
        if self._log is not None:
            self._former_checkpoint, self._has_saved = self._log.checkpoint_file, True
            is_apart = len(state) >= self.sizes.inline_snapshot_bytes
            self._log.checkpoint_as = f"{self._checkpoints}{number}" if is_apart else ""
        return state

    def finish_index_snapshot(self) -> None:
        """Finish ``save_index_snapshot`` after the snapshot has replaced the Raft log file."""
        self.segments.truncate_to_checkpoint(self._completed, is_complete=True)
        self.remove_obsolete_files()

    def remove_obsolete_files(self) -> None:
        """Delete the checkpoints and journals that the last snapshot has replaced, if the disk can list them."""
        self.has_obsolete_files = True
        with suppress(Unreadable):
            if self._has_saved:
                self._remove_old_checkpoints()
                self._prune_journal()
            else:
                self._remove_checkpoints_before_former()
            self.has_obsolete_files = False

    def _remove_checkpoints_before_former(self) -> None:
        names = sorted(self._disk.list(self._checkpoints), key=_order_by_number)
        current = "" if self._log is None else self._log.checkpoint_file
        earlier = names[: names.index(current)] if current in names else names[:-1]
        for name in earlier[:-1]:
            self._disk.remove(name)

    def _remove_old_checkpoints(self) -> None:
        # The former checkpoint is kept, so that the former log file can still repair the new one.
        needed = (self._former_checkpoint, "" if self._log is None else self._log.checkpoint_file)
        for name in self._disk.list(self._checkpoints):
            if name not in needed:
                self._disk.remove(name)

    def _prune_journal(self) -> None:
        """Keep the journal of the current log file, and those that a single replica needs to rebuild its index."""
        log, usage = self._log, self.segments.usage
        if log is not None:
            salts = {log.salt} | {
                usage.raft_log_offset_and_salt(number)[1] for number, _ in usage.live_segments() if not self.is_shared
            }
            self.journal.delete_unneeded_files(lambda first_index: log.salt_for_first_index(first_index) in salts)

    def flush_journal(self) -> None:
        """Write the sequence journal of the current log file."""
        if self._log is not None:
            self.journal.flush(self._log.first_index)

    def read_journal(self) -> dict[int, Applied]:
        """Return what the sequence journal says about the entries since the snapshot."""
        self.flush_journal()
        first = 0 if self._log is None else self._log.first_index
        return {
            index: fact
            for each in self.journal.log_file_start_indexes()
            if each >= first
            for index, fact in self.journal.read(each).items()
        }

    def compress_segments_step(self, replica: Replica) -> None:
        """Do one step of compressing the completed segments, if the stream is configured for compression."""
        is_wanted = replica.stream.config.compression is Compression.S2
        if is_wanted:
            self.stream_bodies.compress_next_part()
        self.is_busy = (is_wanted and self.segments.has_uncompressed()) or (self.is_unused and self._parts > 0)

    def has_reclaimable_space(self) -> bool:
        """Return whether the body store has disk space to reclaim."""
        usage = self.segments.usage
        if not self.gives_back and usage.released and usage.is_wasteful(self.sizes.wasted_bytes):
            self.gives_back, self._to_empty = True, usage.segments_to_compact()
        return self.gives_back

    def plan_snapshot(self) -> None:
        """Ask for a snapshot, whatever space it frees. Each snapshot starts files, so small ones are merged first."""
        if not self.gives_back:
            self.gives_back, self._to_empty = True, self.segments.usage.segments_to_merge(self.sizes)

    def drain_sparse_segment(self, replica: Replica) -> bool:
        """Move one batch of live messages out of a mostly unused segment file.

        Return False when the caller should write a snapshot and delete the emptied segments.
        """
        if not self._emptied_to:
            # The last snapshot's index pages may already fill the segment, so each snapshot empties at least one.
            if not self._to_empty or (self._parts and self.segments.size > self.sizes.wasted_bytes):
                return False
            self._sparse = self._to_empty.pop()
        self._parts = max(self._parts, 1)
        self._emptied_to = compaction.empty_segment(
            replica.stream.store, self._sparse, self._emptied_to, self.sizes.moved_messages
        )
        return True

    def give_back(self) -> None:
        """Delete the files that the latest snapshot does not need.

        The caller must ensure that recovery will never need an earlier snapshot.
        """
        self.segments.remove_unused()
        self.segments.usage.mark_compaction_finished()
        self.gives_back = bool(self._to_empty)

    def delete_unused_files(self) -> None:
        """Delete the files that neither of the last two snapshots needs."""
        self.segments.remove_marked_for_deletion()

    def check(self) -> str:
        """Read all live data and return a description of any damage, or an empty string."""
        return self.segments.check()

    def mark_for_erasure(self, erased: list[StoredMessage]) -> None:
        """Mark the records of ``erased`` as stray. Snapshots record that the erasure is unfinished."""
        self._ensure_initialized()
        for message in erased:
            mark_for_erasure(self.stream_bodies, message)
        self.segments.usage.is_erasing = True

    def check_room_to_erase(self, store: MessageStore) -> bool:
        """Return whether an erasure needs at most half of the free space, and update ``room_awaited``."""
        disk, self.room_awaited = self._headroom, 0
        if disk is not None and disk.is_low:
            usage = self.segments.usage
            moved = sum(finish(find_messages_to_move(store, self.segments)).values())
            rewritten = self.segments.max_uncompressed_size([each[0] for each in usage.stray_record_ranges()])
            needed = 2 * (moved + rewritten + self.checkpoint_size)
            disk.refresh_free_space()
            self.room_awaited = needed if needed > disk.free_bytes_including_reserve else 0
        return not self.room_awaited

    def move_messages_before_erase(self, store: MessageStore) -> Steps[None]:
        """Move all stored messages out of the stray log entries.

        The caller must then write a snapshot with ``save_index_snapshot``, and call ``finish_secure_erase``.
        """
        for seq in (yield from find_messages_to_move(store, self.segments)):
            if not compaction.move_body_to_newest_segment(store, seq):
                compaction.replace_unreadable_body(store, seq, None)  # The damaged record may still show the message.
            yield compaction.MOVE_WORK
        if self._headroom is None or not self._headroom.is_low:
            yield from compaction.merge_small_segments(store, self.segments.usage)

    def resume_erasure(self, store: MessageStore) -> None:
        """Finish an erasure after restoring a snapshot, unless space is short or messages must still be moved."""
        self.segments.remove_unused()
        if not finish(find_messages_to_move(store, self.segments)) and self.check_room_to_erase(store):
            finish(self.finish_secure_erase(store))

    def max_secure_delete_rewrite_size(self) -> int:
        return self.stream_bodies.max_secure_delete_rewrite_size()

    # -- messages -----------------------------------------------------------------------------------------------

    def _ensure_initialized(self) -> None:
        if not self.segments.number:
            self.clear()

    def assign_log_locations(self, committed: Entry, entry: GroupEntry, *, shares: bool) -> None:
        """Give each message of ``entry`` its location in the Raft log, so that the body is not written again.

        If ``shares`` is false, the messages of an entry with several messages are still copied to separate records.
        """
        self.is_shared = shares
        # A log file that starts with a full snapshot holds a copy of each message, so it must not be kept.
        if self._log is not None and not self.is_unused:
            self._ensure_initialized()
            location = self.segments.logs.locate_entry(self._log, committed.index, self.segments.usage)
            set_message_locations(entry, location, entry_data_offset(committed), shares=shares)

    def copy(self, location: int, label: bytes = b"") -> int:
        body, origin = self.stream_bodies.read_body_and_origin_location(location)
        return self.store_body(body, origin, label)

    def mark_record_unindexed(self, location: int) -> None:
        self.stream_bodies.mark_record_unindexed(location)

    def mark_all_unused_as_stray(self) -> None:
        self.stream_bodies.mark_all_unused_as_stray()

    def merge_damaged_copies(self, location: int, other: int) -> bytes:
        return self.stream_bodies.merge_damaged_copies(location, other)

    def find_intact_messages(self, lowest: int, highest: int, is_wanted: Callable[[Seq], bool]) -> dict[Seq, Survivor]:
        found: dict[Seq, Survivor] = {}
        for number in self.stream_bodies.segments_between(lowest, highest):
            is_log = self.segments.usage.raft_log_offset_and_salt(number)[0] > 0
            survivors = (
                self._read_recoverable_log_messages(number)
                if is_log
                else self.stream_bodies.intact_messages_in_segment(number)
            )
            found |= {seq: each for seq, each in survivors.items() if is_wanted(seq)}
        return found

    def _read_recoverable_log_messages(self, number: int) -> dict[Seq, Survivor]:
        """Return the messages of an earlier log file that have an entry of their own and are in the journal."""
        (begin, salt), log, found = (
            self.segments.usage.raft_log_offset_and_salt(number),
            self._log,
            dict[Seq, Survivor](),
        )
        firsts = [
            each
            for each in self.journal.log_file_start_indexes()
            if log is not None and log.salt_for_first_index(each) == salt
        ]
        facts, codec = self.journal.read(firsts[0]) if firsts else {}, GroupCodec()
        for record, index, data in self.segments.read_records(number):
            fact = facts.get(index)
            if fact is not None and fact.after > fact.before:
                committed = decode_entry(data)
                entry = codec.decode(committed.data)
                set_message_locations(entry, entry_location(record, begin), entry_data_offset(committed), shares=False)
                message = entry.message if isinstance(entry, Copied) else entry
                if isinstance(message, Publish) and message.location > 0:
                    found[fact.after] = describe_recovered_message(message, message.location)
        return found

    def store_body(self, data: bytes, origin: int = 0, label: bytes = b"") -> int:
        self._ensure_initialized()
        location = self.stream_bodies.store_body(data, origin, label)
        if self.segments.buffered_bytes > self.sizes.write_bytes:
            self.segments.flush()
        return location

    def store_blobs(self, pieces: list[bytes]) -> list[int]:
        self._ensure_initialized()
        locations = self.stream_bodies.store_blobs(pieces)
        self.segments.flush()
        return locations

    def read(self, location: int) -> bytes:
        return self.stream_bodies.read(location)

    def read_intact(self, locations: list[int]) -> list[bytes]:
        return self.stream_bodies.read_intact(locations)

    def mark_in_use(self, location: int, size: int) -> None:
        self.stream_bodies.mark_in_use(location, size)

    def release(self, location: int, size: int) -> None:
        self.stream_bodies.release(location, size)

    def mark_all_unused(self) -> None:
        self.stream_bodies.mark_all_unused()


def open_raft_log_file(disk: Disk, group: str, keys: Keyring, sizes: Sizes = DEFAULT_SIZES) -> EncryptedFile:
    """Return the Raft log file of ``group``, whichever known key it is encrypted with.

    When the log is re-encrypted with a new key, the stream's message bodies are re-encrypted too.
    """

    def moved(former: str, current: str, checkpoint: bytes) -> bytes | None:
        """Re-encrypt the messages with the new key and return the new snapshot, or None if a message is lost."""
        snapshot = decode_snapshot(checkpoint) if checkpoint else None
        if snapshot is None or not is_index_snapshot(snapshot.data):
            return checkpoint
        old, new = (
            GroupBodies(disk, _store_directory(group, key), keys.cipher(key, group), sizes) for key in (former, current)
        )
        replica, lost = old.restore(snapshot.data, DEFAULT).copy_to_body_store(new)
        if lost:
            return None
        for name in disk.list(f"{group}/past/"):
            disk.remove(name)
        return encode_snapshot(
            Snapshot(snapshot.index, snapshot.term, snapshot.members, new.save_index_snapshot(replica))
        )

    return EncryptedFile(disk, keys, group, stem=f"{group}/log", moved=moved)


def open_group_bodies(
    disk: Disk,
    group: str,
    log: str,
    cipher: Cipher | None,
    store: DiskStore | None = None,
    sizes: Sizes = DEFAULT_SIZES,
) -> GroupBodies:
    """Return the body store for the Raft log file ``log``, and delete body stores encrypted with other keys.

    ``store`` is the open Raft log, in whose entries the body store finds new messages.
    """
    key = log.removeprefix(f"{group}/log").removeprefix("~")
    directory = _store_directory(group, key)
    for name in disk.list(f"{group}/shelf"):
        if not name.startswith(f"{directory}/"):
            disk.remove(name)
    return GroupBodies(disk, directory, cipher, sizes, store)


def _order_by_number(name: str) -> tuple[int, str]:
    return len(name), name


def _store_directory(group: str, key: str) -> str:
    return f"{group}/shelf~{key}" if key else f"{group}/shelf"
