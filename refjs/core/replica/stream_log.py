"""The log of a stream on a standalone server, which stores the entries, their messages and the resulting state.

On a standalone server, a proposed entry is committed immediately. ``flush`` writes the new entries at the end of the
event loop turn, before any response is sent. Each new segment file begins with a checkpoint of the stream's state, so a
restart has few entries to replay. An idle or stopped stream ends with two equal checkpoints, and has none to replay.
Segment files that are no longer needed are deleted. If many messages are removed at once, the log reclaims their disk
space without waiting for further writes.

Each log entry records the stream's last sequence, so losing part of the log does not change the sequences of later
messages. The sequence numbers of messages in a damaged part of the log are never reused. The server logs the lost
sequences for the operator (docs/decisions/0020).
"""

from collections.abc import Callable
from typing import Final, final

from refjs.core.consumer.entries import ConfirmSent, Deliver
from refjs.core.replica.damaged_state import drop_lost_references, recount_consumer_pending
from refjs.core.replica.entries import (
    Adopt,
    CreateConsumer,
    DeleteConsumer,
    ForConsumer,
    GroupCodec,
    GroupEntry,
    PublishBatch,
    Publishes,
    RestorePart,
)
from refjs.core.replica.erasure import erase_stray_records, mark_for_erasure
from refjs.core.replica.metadata_entries import AssignStream
from refjs.core.replica.reclaim import Reclaimer, has_room_to_compress
from refjs.core.replica.replica import Replica
from refjs.core.replica.segment_replay import SegmentReplay, set_entry_location
from refjs.core.replica.store_opening import is_migrated_from_format_5, read_old_segment_checkpoint
from refjs.core.replica.stream_bodies import MARK, MARK_SIZE, StreamBodies
from refjs.core.storage.body_store import LostBodyError
from refjs.core.storage.cipher import Cipher
from refjs.core.storage.disk import Disk, DiskError
from refjs.core.storage.headroom import as_headroom_disk
from refjs.core.storage.log import Log
from refjs.core.storage.segments import ALL, Segments
from refjs.core.stream import compaction, paging
from refjs.core.stream.copied import Copied, PassOver
from refjs.core.stream.entries import Expire, Fire, MessageLost, Publish, Purge
from refjs.core.types.config import Compression, PersistMode, StreamConfig
from refjs.core.types.internal_sizes import DEFAULT_SIZES, Sizes
from refjs.core.types.log_line import Level, LogLine
from refjs.core.types.message import StoredMessage
from refjs.core.types.plain import decode_consumer_config
from refjs.core.types.release_behaviour import ReleaseBehaviour
from refjs.core.types.rule_set import LATEST_RULES
from refjs.core.types.steps import WHOLE_TURN, Steps, finish
from refjs.core.types.units import Nanos, Seq

_POSTPONED_MAX: Final = 16
_WASTED: Final = 3
"""The amount of unused disk space that a stream tolerates, measured in full segments.

A few segments of unused space are normal if messages are added and removed at the same rate.
"""
_DELETED_MAX: Final = 128
"""The number of segment files that are deleted in one turn."""
_STATES_KEPT: Final = 2
_ABOVE_ANY_LIMIT: Final = 1 << 60
_NO_OP: Final = GroupCodec().encode(PassOver(0))
"""An entry that has no effect in any version of refjs, so writing it needs no new store format."""


@final
class StreamLog(Log[GroupEntry]):
    """The on-disk log of one stream.

    ``called`` is the stream's name as it appears in server log messages. ``replica`` is the stream state that results
    from applying the log.
    """

    __slots__ = (
        "_called",
        "_checkpoint_config",
        "_checkpoint_index",
        "_checkpoint_size",
        "_codec",
        "_committed",
        "_durable",
        "_emptied_to",
        "_ended",
        "_failure",
        "_fallback_index",
        "_flushed_to",
        "_has_moved",
        "_headroom",
        "_is_paused",
        "_is_touched",
        "_needs_fsync",
        "_newest",
        "_overhead",
        "_postponed",
        "_reclaimer",
        "_segment_min",
        "_segments",
        "_sizes",
        "_sparse",
        "_states_due",
        "_syncing",
        "_to_empty",
        "body_store",
        "has_changed_messages",
        "has_promised",
        "is_new",
        "lines",
        "replica",
        "touched",
    )

    def __init__(  # noqa: PLR0915
        self, disk: Disk, directory: str, called: str, cipher: Cipher | None, sizes: Sizes = DEFAULT_SIZES
    ) -> None:
        """Create the log object. The caller must call ``open`` before using the log."""
        self.replica: Replica
        self.lines: list[LogLine] = []
        self.touched: list[StreamLog] = []
        """The shared list of stream logs that need a flush. Each log appears in the list at most once."""
        self._called = called
        self._sizes = sizes
        self.is_new = True
        """Whether the stream had no data on disk when the log was opened."""
        self._headroom = as_headroom_disk(disk, sizes)
        self._reclaimer: Reclaimer | None = None
        self._segments = Segments(self._headroom.disk_for_writes, directory, cipher, sizes)
        self.body_store = StreamBodies(self._segments)
        self._codec = GroupCodec()
        self._committed: list[tuple[int, GroupEntry]] = []
        self._newest: GroupEntry | None = None
        """The newest entry, until the next flush."""
        self._is_touched = False
        self.has_promised = False
        """Whether the log holds an unflushed entry for which a client will receive a confirmation.

        Deliveries do not set this flag, and neither do publishes to a stream with ``persist_mode: async``.
        """
        self.has_changed_messages = False
        """Whether one of these entries concerns more than the state of a consumer."""
        self._failure: DiskError | None = None
        """The error that has ended a job, which the next flush raises."""
        self._needs_fsync = False
        """Whether the next flush must ask for an fsync, after which old segments are deleted."""
        self._checkpoint_size = 0
        self._segment_min = sizes.segment_bytes
        self._overhead = 0
        """The size of the newest segment's header, usage counts and second copies of index pages."""
        self._checkpoint_index = 1
        """The index of the first entry after the newest checkpoint."""
        self._fallback_index = 0
        """The same index for the checkpoint before it, which is used if the newest one is damaged."""
        self._durable = self._syncing = 0
        """The newest segment whose checkpoint is known to be durable. ``_syncing`` follows after the current fsync."""
        self._ended = False
        self._is_paused = False
        self._sparse = 0
        """The number of the segment that is being compacted, or 0 if there is none."""
        self._emptied_to: Seq = 0
        self._has_moved = False
        """Whether compaction has moved messages since the newest checkpoint."""
        self._flushed_to = 0
        """The index of the first entry that was proposed after the last flush."""
        self._postponed = 0
        self._checkpoint_config: StreamConfig | None = None
        self._to_empty: list[int] = []
        self._states_due = 0
        """The number of checkpoints that must still be written before compacted segments can be deleted."""

    # -- opening ------------------------------------------------------------------------------------------------

    def open(
        self, config: StreamConfig, created: Nanos, profile: ReleaseBehaviour, latest: AssignStream | None = None
    ) -> None:
        """Recover or create ``replica``. Raise ``WrongKey`` if the stream was written with a different key.

        ``latest`` is the stream's assignment after its last update. It is used only if the log is damaged.
        """
        found = self._segments.open(read_old_segment_checkpoint)
        self.is_new, is_old = found.is_new, found.format_5_end > 0
        if is_old and not is_migrated_from_format_5(self._segments.disk):
            found.format_5_end = 0  # Version 0.4.0 has replayed and continued the segment with its own rules.
        self._checkpoint_index, self._fallback_index = found.first_index, found.fallback_index
        self.replica = Replica(config, created, profile, self.body_store)
        if found.is_new:
            self._segments.roll_segment(b"")
        elif found.checkpoint:
            self.replica = Replica.from_index_checkpoint(found.checkpoint, profile, self.body_store)
            self._checkpoint_size = len(found.checkpoint)
        lost, self._checkpoint_config = drop_lost_references(self.replica), self.replica.stream.config
        is_replay_damaged = SegmentReplay(self.replica, latest, self._queue_log_message).replay_entries(found)
        erased = [each for each in self.replica.erased if not self._segments.is_erased(abs(each.location))]
        self.replica.erased.clear()
        if found.torn_bytes:
            text = f"truncated {found.torn_bytes} bytes at the end of its log, which were damaged or never synced"
            self._queue_log_message(Level.WARN, text)
        elif found.unwritten:
            self._queue_log_message(
                Level.WARN, f"{', '.join(found.unwritten)} is empty because its data was never synced"
            )
        if lost:
            self._queue_log_message(Level.ERROR, lost)
        is_damaged = self._drop_missing_messages() or found.holes or found.lacks_fallback or is_replay_damaged or lost
        if is_damaged or is_old:  # A segment of an earlier format is not continued, because it has other rules.
            self.checkpoint()
        if erased or self._segments.usage.is_erasing:  # A crash has interrupted a secure delete.
            finish(self._erase_deleted_messages(erased))
        pages = self.replica.stream.store.pages
        if pages is not None and pages.damage:  # The disk loses even new writes, so only a later start can help.
            raise LostBodyError(pages.damage)

    def _drop_missing_messages(self) -> bool:
        """Remove and log the messages whose segment files are truncated or missing. Return whether any were lost.

        Startup checks only the length of older segment files, so other damage is detected only when a client requests
        the message.
        """
        store, is_any = self.replica.stream.store, False
        for number, what in self._segments.find_truncated():
            messages = [
                message for seq in compaction.seqs_in_segment(store, number) if (message := store.get(seq)) is not None
            ]
            lost = [message.seq for message in messages if message.find_loss() is not None]
            for seq in lost:
                self.replica.apply(MessageLost(seq, self.replica.stream.timestamp, rules=LATEST_RULES))
            if lost:
                is_any = True
                self._queue_log_message(Level.ERROR, f"{what}; {_describe_sequences(lost)} lost")
        self.replica.terminated.clear()
        return is_any

    def copy_from(self, former: StreamLog) -> bool:
        """Copy the state and messages of ``former`` into this new log. Return whether every message was readable."""
        self.replica, lost = former.replica.copy_to_body_store(self.body_store)
        self.is_new = former.is_new
        self._segments.next_index = former._segments.next_index
        self.lines += former.lines
        for error in lost:
            self._queue_log_message(Level.ERROR, error)
        if lost:
            recount_consumer_pending(self.replica)
        self.checkpoint()
        return not lost

    def _queue_log_message(self, level: Level, text: str) -> None:
        self.lines.append(LogLine(level, f"JetStream stream {self._called}: {text}"))

    # -- proposing ----------------------------------------------------------------------------------------------

    def propose(self, entry: GroupEntry) -> int:
        if self._ended:
            return 0
        segments = self._segments
        index = segments.next_index
        self._newest = entry
        mark = self.replica.stream.store.last_seq.to_bytes(MARK_SIZE, "little")
        if isinstance(entry, Publish):
            entry.location = segments.append(index, mark + self._codec.publishes.encode(entry))
        elif isinstance(entry, Publishes):
            index = self._append_row(entry.messages)
        else:
            set_entry_location(entry, segments.append(index, mark + self._codec.encode(entry)))
        self._committed.append((index, entry))
        if isinstance(entry, ForConsumer):
            self.has_promised = self.has_promised or not isinstance(entry.entry, (Deliver, ConfirmSent))
        elif not self.has_changed_messages and self._must_be_durable(entry):
            self.has_promised = self.has_changed_messages = True
        if not self._is_touched:
            self._request_flush()
        return index

    def _request_flush(self) -> None:
        if not self._is_touched:
            self._is_touched = True
            self.touched.append(self)

    def _must_be_durable(self, entry: GroupEntry) -> bool:
        """Return whether an entry must be fsynced before it is reported. A restart drops some consumers anyway."""
        if isinstance(entry, (Publish, Publishes)):
            return self.replica.stream.config.persist_mode is not PersistMode.ASYNC
        if not isinstance(entry, (CreateConsumer, DeleteConsumer)):
            return True
        known = self.replica.consumers.get(entry.name)
        if known is None and isinstance(entry, CreateConsumer):
            config = decode_consumer_config(entry.config)
            return not (config.mem_storage or config.direct)
        return known is None or not (known.config.mem_storage or known.config.direct)

    def _append_row(self, messages: list[Publish]) -> int:
        """Append one entry per message, so that each message has its own location. Return the last index."""
        segments, publishes, last_seq = self._segments, self._codec.publishes, self.replica.stream.store.last_seq
        index = segments.next_index
        for message in messages:
            mark = last_seq.to_bytes(MARK_SIZE, "little")
            message.location = segments.append(index, mark + publishes.encode(message))
            index += 1
            last_seq += 1
        return index - 1

    def can_accept_all_publishes(self, count: int, size: int) -> bool:
        """Return whether the stream is certain to accept each publish, so that sequences can be assigned in advance."""
        return self.replica.stream.takes_all(count, size)

    def take_committed(self) -> list[tuple[int, GroupEntry]]:
        committed = self._committed
        if committed:
            self._committed = []
        return committed

    def leads(self) -> bool:
        return not self._ended

    def erase(self, message: StoredMessage) -> Steps[None]:
        yield from self._catch_disk_error(self._erase_deleted_messages([message]))

    def call_when_erased(self, confirm: Callable[[], None]) -> None:
        if self._failure is None and not self._ended:
            confirm()

    def set_paused(self, *, is_paused: bool) -> None:
        self._is_paused = is_paused
        if not is_paused:
            self._request_flush()

    # -- writing and compaction ----------------------------------------------------------------------------------

    def flush(self) -> bool:
        """Write the proposed entries, and return whether an fsync is needed before old segments can be deleted."""
        self._is_touched = self.has_promised = self.has_changed_messages = False
        if self._ended:
            return False
        has_more = False
        if not self._is_paused and self._failure is None:
            has_more = self._write_and_maintain()
        elif not self._segments.is_rolling and self._failure is None:
            self.write()
        if self._failure is not None:
            raise self._failure
        if self._is_paused:
            return False
        needs_fsync, self._needs_fsync = self._needs_fsync, False
        return needs_fsync or has_more

    def _write_and_maintain(self) -> bool:
        """Write the proposed entries, and do a step of maintenance. Return whether another step is due."""
        self._append_last_seq_if_needed()
        if self._headroom.is_low or self._reclaimer is not None:
            return self._flush_on_low_space()
        entries, self._flushed_to = self._segments.next_index - self._flushed_to, self._segments.next_index
        # Allow a larger segment during compaction, so that the moved messages do not end up in another mostly unused
        # segment.
        is_moving = self._states_due > 0 or self._flushed_to == self._checkpoint_index
        size_max = self._max_segment_size() * (2 if is_moving else 1)
        if self._sparse:  # Within two bounds, compaction moves one old message for each new log entry.
            most = self._sizes.moved_messages
            self._compact_segment(min(max(entries, 3 * most // 16, 2), most))
        self.write()
        if self.replica.is_emptied:
            self.replica.is_emptied = False
            self._run_job(self._release_segments_after_purge())
        elif self._segments.size > size_max and not self._write_pages_before_checkpoint():
            self._run_job(self._write_checkpoint())
        if self._is_paused or self._failure is not None:
            return False
        is_compressing = self._has_segments_to_compress()
        if is_compressing:
            self.body_store.compress_next_part()
        # This cheap test is usually false, which avoids a call to ``_plan_reclaim_if_wasteful``.
        may_waste = self._states_due or self._segments.usage.released > self._sizes.segment_bytes
        if not (may_waste and self._plan_reclaim_if_wasteful()):
            return is_compressing
        self._run_space_reclaim_step()
        return True

    def _run_job(self, steps: Steps[None]) -> None:
        """Start work that can take several turns, during which the stream is paused."""
        self.pause.read(self._catch_disk_error(steps))

    def _catch_disk_error(self, steps: Steps[None]) -> Steps[None]:
        """Run ``steps`` while the log is open, and leave a disk error to the next flush."""
        try:
            while not self._ended and (work := next(steps, -1)) >= 0:
                yield work
        except DiskError as error:
            self._failure = error
        self._request_flush()

    def _append_last_seq_if_needed(self) -> None:
        """Append a no-op entry if a replay of a damaged log would need the last sequence after the newest entry."""
        entry = self._newest
        if entry is None or self._committed:
            return
        self._newest = None
        if self._needs_last_seq_record(entry):
            self._segments.append(self._segments.next_index, MARK.pack(self.replica.stream.store.last_seq) + _NO_OP)

    def _needs_last_seq_record(self, entry: GroupEntry) -> bool:
        """Return whether the newest entry does not itself show how many sequences it has used."""
        if isinstance(entry, (Publish, Publishes)):
            message = entry if isinstance(entry, Publish) else entry.messages[-1]
            # After damage, a replay does not know in which configuration the entries before an update were decided.
            is_updated = self.replica.stream.config is not self._checkpoint_config and self.replica.revision > 1
            takes_all = self.replica.stream.takes_all(_ABOVE_ANY_LIMIT, _ABOVE_ANY_LIMIT)
            return is_updated or message.header_size > 0 or not takes_all
        return isinstance(entry, (Adopt, Copied, Expire, Fire, PassOver, PublishBatch, Purge, RestorePart))

    def _flush_on_low_space(self) -> bool:
        """Flush with little disk space left, where the ``Reclaimer`` takes the place of ordinary compaction."""
        disk, segments = self._headroom, self._segments
        self.write()
        reclaimer = self._reclaimer or Reclaimer(disk, segments, self.replica, lambda: segments.size)
        reclaimer.reclaim_space_if_due(self.replica, self.checkpoint)
        self._reclaimer = None if reclaimer.can_resume_normal_compaction(self.replica) else reclaimer
        is_planned = self._states_due > 0 and not disk.is_low  # The reclaimer stays until the next message.
        if is_planned and self._durable == segments.number:
            self.checkpoint()
            self._states_due -= 1
        elif segments.size > self._max_segment_size() and not disk.is_full:
            self.checkpoint()
        if not has_room_to_compress(disk):
            segments.abort_compression()
        elif self._has_segments_to_compress():
            self.body_store.compress_next_part()
            return True
        return is_planned or reclaimer.needs_another_step or segments.usage.has_segments_to_delete()

    def _has_segments_to_compress(self) -> bool:
        return self.replica.stream.config.compression is Compression.S2 and self._segments.has_uncompressed()

    def _max_segment_size(self) -> int:
        usual = min(self._segment_min, self._headroom.file_max)
        return max(usual, self._sizes.segment_checkpoints * self._checkpoint_size) + self._overhead

    def _plan_reclaim_if_wasteful(self) -> bool:
        """Return whether there is unused disk space that should be reclaimed."""
        usage = self._segments.usage
        if not self._states_due and usage.is_wasteful(_WASTED * self._max_segment_size()):
            self._to_empty, self._states_due = usage.segments_to_compact(), _STATES_KEPT
        return self._states_due > 0

    def _run_space_reclaim_step(self) -> None:
        """Do one step of reclaiming disk space. The next step runs after the following fsync completes."""
        if not self._sparse and self._to_empty:
            self._sparse, self._emptied_to = self._to_empty.pop(), 0
        if self._sparse:
            self._compact_segment(self._sizes.moved_messages)
            self.write()
        # Recovery can tell that a checkpoint has outlived its data only if the checkpoint before it is durable.
        elif self._durable == self._segments.number and not self._write_pages_before_checkpoint():
            self._run_job(self._checkpoint_after_compaction())

    def _checkpoint_after_compaction(self) -> Steps[None]:
        yield from self._write_checkpoint()
        self._states_due -= 1
        self._segments.usage.mark_compaction_finished()

    def schedule_maintenance(self) -> None:
        """Request a flush if there is disk space to reclaim, a checkpoint to write or a segment to compress."""
        is_low = self._headroom.is_low or self._reclaimer is not None
        if is_low or self._plan_reclaim_if_wasteful() or self._has_segments_to_compress():
            self._request_flush()

    def is_checkpointed(self) -> bool:
        """Return whether a restart would replay no entry, even if the newest checkpoint were damaged.

        A paused log can write no checkpoint, so it counts as having one.
        """
        return self._ended or self._is_paused or self._segments.next_index in (self._fallback_index, 1)

    def needs_checkpoint_at_shutdown(self) -> bool:
        """Return whether a restart would replay an entry, or could take damage to a moved message for a lost entry."""
        return not self.is_checkpointed() or (self._has_moved and not self._ended and not self._is_paused)

    def needs_checkpoint(self) -> bool:
        return not self.is_checkpointed() and self._checkpoint_size <= self._sizes.timed_checkpoint_bytes

    def begin_checkpoint(self) -> None:
        # Each checkpoint starts a file, so the small files are merged first.
        if not self._headroom.is_low and not self._states_due:
            self._to_empty = self._segments.usage.segments_to_merge(self._sizes)
        self._states_due = 0 if self._headroom.is_low else _STATES_KEPT
        self.schedule_maintenance()

    def _write_pages_before_checkpoint(self) -> bool:
        """Write some changed index pages, and return whether to postpone the checkpoint until more are written."""
        if self._postponed < _POSTPONED_MAX and paging.save_index(self.replica.stream.store):
            self._postponed += 1
            return True
        self._postponed = 0
        return False

    def _release_segments_after_purge(self) -> Steps[None]:
        """Release all segment files after a purge has emptied the stream (STR-PRG-011)."""
        segment = self._segments.number
        yield from self._write_checkpoint()
        if len(self.replica.stream.store):  # New messages arrived right after the purge.
            compaction.empty_segment(self.replica.stream.store, segment)
            yield from self._write_checkpoint()
        yield from self._write_checkpoint()  # Segments are deleted only when the last two checkpoints do not need them.

    def write(self) -> None:
        """Write the proposed entries to disk."""
        self._segments.flush()

    def _erase_deleted_messages(self, erased: list[StoredMessage]) -> Steps[None]:
        """Erase the securely deleted messages, after making sure that a restart needs none of their records."""
        self.write()
        stream, usage = self.replica.stream, self._segments.usage
        is_simple = len(erased) == 1 and not usage.is_erasing and not usage.stray_record_ranges()
        for message in erased:
            is_simple = mark_for_erasure(self.body_store, message) and is_simple
        # A restart replays the newest segment, and in some streams that replay reads older messages.
        is_replayed = any(number == self._segments.number for number, _, _ in usage.stray_record_ranges())
        needs_checkpoint = (
            is_replayed or stream.can_read_or_rewrite_bodies() or stream.config is not self._checkpoint_config
        )
        if needs_checkpoint or not is_simple:
            usage.is_erasing = True
            if not self._headroom.is_low:
                yield from compaction.merge_small_segments(stream.store, usage)
            yield from self._write_checkpoint()
        self._segments.disk.sync_now()
        yield from erase_stray_records(stream.store, self.body_store)
        if needs_checkpoint or not is_simple:
            # A damaged checkpoint falls back to the previous one, which must not need the erased records either.
            yield from self._write_checkpoint()
            self._segments.remove_unused()

    def checkpoint(self) -> None:
        """Start a new segment that begins with a checkpoint of the current state."""
        assert not self._is_paused, "a checkpoint needs the state after the last entry"
        self._roll_segment(ALL)

    def _write_checkpoint(self) -> Steps[None]:
        """Write a checkpoint in steps, with one turn for each part of a large one."""
        yield from self.pause.encode_ahead()
        self._roll_segment(self.pause.part_size)
        self._needs_fsync = True
        while self._segments.is_rolling:
            yield WHOLE_TURN
            self._segments.write_checkpoint_part(self.pause.part_size)

    def _roll_segment(self, most: int) -> None:
        segments, stream = self._segments, self.replica.stream
        # Without new entries, moved messages alone could fill one sparse segment after another.
        if not self._sparse and not self._states_due and segments.next_index != self._checkpoint_index:
            self._sparse, self._emptied_to = segments.usage.next_segment_to_compact(), 0
        paging.save_all(stream.store)
        segments.usage.record_end_index_and_seq(segments.number, segments.next_index, stream.store.last_seq)
        segments.advance()
        self._has_moved = False
        parts = self.replica.encode_index_parts()
        self._fallback_index, self._checkpoint_index = self._checkpoint_index, segments.next_index
        self._checkpoint_size = sum([len(part) for part in parts])
        self._segment_min = max(self._sizes.segment_bytes, self._sizes.scale_segment_size(stream.store.bytes))
        self._headroom.reserve_for_checkpoint(self._checkpoint_size)
        segments.roll_segment(*parts, most=most)
        self._checkpoint_config, self._overhead = stream.config, segments.size - self._checkpoint_size
        segments.usage.record_msg_id_range(segments.number, stream.msg_id_seq_bounds())

    def checkpoint_at_shutdown(self) -> None:
        """Write a checkpoint at once. ``is_checkpointed`` needs a second one, which must follow an fsync."""
        if self._segments.next_index != self._checkpoint_index:
            finish(compaction.merge_small_segments(self.replica.stream.store, self._segments.usage))
        self.checkpoint()

    def _compact_segment(self, most: int) -> None:
        """Move up to ``most`` messages out of the segment that is being compacted, so that it can be deleted."""
        self._has_moved = True
        self._emptied_to = compaction.empty_segment(self.replica.stream.store, self._sparse, self._emptied_to, most)
        if not self._emptied_to:
            self._sparse = 0

    def removable_segments(self) -> list[int]:
        """Return the segments that can be removed after the data written by ``flush`` is durable."""
        if self._segments.is_rolling:
            return []
        self._syncing = self._segments.number
        return self._segments.usage.segments_to_delete()[:_DELETED_MAX]

    def delete_unused_segments(self, among: list[int] | None = None) -> None:
        """Delete the segment files that are no longer needed, or only those listed in ``among``.

        Call ``delete_unused_segments`` only after the checkpoints that replace the old segments are durable.
        """
        if not self._ended:
            self._durable = self._syncing
            self._segments.remove_marked_for_deletion(among)
            if among is not None and len(among) == _DELETED_MAX:  # The others follow after the next fsync.
                self._needs_fsync = True
                self._request_flush()
            self.schedule_maintenance()

    def end(self) -> None:
        """Stop accepting and writing entries, because the stream was deleted."""
        self._ended = True


def _describe_sequences(seqs: list[Seq]) -> str:
    """Return the start of a log message about the sequences ``seqs``, such as "message 5 is"."""
    return f"message {seqs[0]} is" if len(seqs) == 1 else f"{len(seqs)} messages from {seqs[0]} to {seqs[-1]} are"
