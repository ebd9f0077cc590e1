"""Turns an uploaded backup into the log entries that restore its stream (STR-RST-003).

The backup has the archive format of 2.15, or is the tar archive of an earlier release. It is parsed in bounded steps,
because a small chunk can hold a lot of compressed data.
"""

import re
from collections.abc import Iterator
from typing import Final, final

from refjs.core.api_json.backup import (
    ConsumerBackup,
    decode_consumer_backup,
    last_seq_from_state_json,
)
from refjs.core.consumer import config as rules
from refjs.core.consumer.consumer import Consumer, Start
from refjs.core.consumer.snapshot import write_consumer
from refjs.core.errors.table import ApiError
from refjs.core.jetstream.backups.store_backup import StoreBackup
from refjs.core.jetstream.backups.tar_archive import TarReader
from refjs.core.replica.entries import RestorePart
from refjs.core.storage import archive
from refjs.core.storage.archive import ArchiveReader, ArchiveRecord
from refjs.core.storage.codec import CorruptData, Writer
from refjs.core.storage.s2 import NO_COMPRESSION, BlockCodec, S2Reader
from refjs.core.stream.entries import TrimRange
from refjs.core.stream.sequence_limits import COPIED_TOO_FAR, LAST_COPIED
from refjs.core.stream.store import MessageStore
from refjs.core.types.config import NOT_IN_NAME, AckPolicy, StreamConfig
from refjs.core.types.internal_sizes import DEFAULT_SIZES, Sizes
from refjs.core.types.message import StoredMessage
from refjs.core.types.release_behaviour import ReleaseBehaviour
from refjs.core.types.units import Nanos, Seq

_NOT_IN_SUBJECT: Final = re.compile(rb"[ \t\r\n]")
"""The bytes that terminate a subject on the wire and are therefore invalid in a restored subject.

Empty subject tokens are allowed, because subject transforms can produce them (STR-TRF-006).
"""
_SUBJECT_MAX: Final = 1 << 20
MESSAGE_OVERHEAD: Final = 64
"""The approximate number of bytes that a message takes on disk in addition to its subject and body."""
_CONSUMER_OVERHEAD: Final = 1 << 10
_CONSUMERS_MAX: Final = 512 << 20
"""The limit for the size of all consumers, which stay in memory until the end of the restore."""
_REMOVALS_PER_STEP: Final = 4096
_ENTRY_COST: Final = 8
"""A log entry costs about as much as removing this many messages."""
_STATE_FIRST: Final = "expected state.json first"


@final
class BackupReader:
    """An incremental parser for a stream backup.

    If the backup is invalid, ``fault`` holds an error message in nats-server's wording.
    """

    def __init__(
        self,
        config: StreamConfig,
        profile: ReleaseBehaviour,
        sizes: Sizes = DEFAULT_SIZES,
        codec: BlockCodec = NO_COMPRESSION,
    ) -> None:
        self.fault = ""
        self.bytes = 0
        """The total size in bytes of the messages that have been parsed so far."""
        self._config = config
        self._profile = profile
        self._entry_size = sizes.write_bytes
        """The approximate number of message bytes in one log entry. A log entry can be larger."""
        self._step = sizes.count_bytes_per_step()
        self._frames = S2Reader(codec)
        self._decoded = bytearray()
        self._archive: ArchiveReader | TarReader | None = None
        self._files = StoreBackup(config.name)
        self._deleted: Iterator[tuple[Seq, Seq]] | None = None
        """The ranges of the messages that are still to be removed, after a tar archive has ended."""
        self._is_uploaded = False
        self._last_seq = -1
        self._last_taken: Seq = 0
        self._consumers: dict[str, ConsumerBackup] = {}
        self._consumers_size = 0
        self._messages: list[StoredMessage] = []
        self._size = 0
        """The size on disk of the parsed messages that ``take_entries`` has not returned yet."""

    def add_chunk(self, data: bytes, held_max: int) -> None:
        """Add the next chunk of the backup, unless more than ``held_max`` bytes are still unparsed.

        Any data after an error or after the end marker is ignored.
        """
        if not self.fault and not self._has_ended() and self._frames.add(data) - len(data) > held_max:
            self.fault = "too many chunks were sent without waiting for their replies"

    def _has_ended(self) -> bool:
        return self._archive is not None and self._archive.ended

    def has_work(self) -> bool:
        """Return whether ``take_entries`` can make progress without another chunk."""
        if self.fault or self._has_ended():
            return not self.fault and self._deleted is not None
        return self._frames.has_frame() or len(self._decoded) >= (len(archive.MAGIC) if self._archive is None else 1)

    def take_entries(self, now: Nanos) -> list[RestorePart | TrimRange]:
        """Do one step of the work, and return the log entries that it has completed."""
        if not self.has_work():
            return []
        try:
            if self._deleted is None:
                self._parse_step()
        except CorruptData as error:
            self.fault = str(error)
            return []
        ranges = self._take_deleted_ranges()
        entries: list[RestorePart | TrimRange] = []
        if self._messages and (ranges or self._size >= self._entry_size):
            entries.append(RestorePart(self._messages, self._last_taken, [], now, more=True))
            self._messages, self._size = [], 0
        return entries + [TrimRange(start, end, now) for start, end in ranges]

    def _take_deleted_ranges(self) -> list[tuple[Seq, Seq]]:
        ranges: list[tuple[Seq, Seq]] = []
        work = 0
        while self._deleted is not None and work < _REMOVALS_PER_STEP:
            found = next(self._deleted, None)
            if found is None:
                self._deleted = None
            else:
                ranges.append(found)
                work += found[1] - found[0] + _ENTRY_COST
        return ranges

    def end(self) -> None:
        """Record an error if the backup is truncated. Call this after the last chunk, once no work is left.

        The first call can add work: the removal of deleted messages. Clients wait only seconds for the reply to a
        chunk, but much longer for the final one.
        """
        if self._is_uploaded:
            return
        self._is_uploaded = True
        if isinstance(self._archive, TarReader):
            self._deleted = self._files.iterate_deleted_ranges()
        try:
            if not self.fault and not self._has_ended():
                self._frames.end()
                if self._archive is None:
                    raise CorruptData("unexpected EOF" if self._decoded else "EOF")  # noqa: TRY301 - as the calls around it
                self._archive.end()
            if not self.fault and self._last_seq < 0:
                self.fault = _STATE_FIRST
        except CorruptData as error:
            self.fault = str(error)

    def _parse_step(self) -> None:
        decoded = self._decoded
        decoded += self._frames.read(self._step - len(decoded))
        if self._archive is None:
            if len(decoded) < len(archive.MAGIC):
                return
            self._archive = ArchiveReader() if decoded.startswith(archive.MAGIC) else TarReader()
        data = bytes(decoded[: self._step])
        del decoded[: self._step]
        if isinstance(self._archive, TarReader):
            self._read_store_files(self._archive, data)
        else:
            for record in self._archive.feed(data):
                self._read_record(record)

    def _read_store_files(self, tar: TarReader, data: bytes) -> None:
        files = self._files
        tar.feed(data, files)
        for message in files.messages:
            self._add_message(message)
        for name, backup, size in files.consumers:
            if not backup.config.direct:  # The mirror or source that it served creates another one.
                self._add_consumer(name, backup, size)
        files.messages, files.consumers = [], []
        if tar.ended:
            self._last_seq = files.finish()
            _check_seq_limit(self._last_seq)
            # The consumers are copied last. They must not skip the sequences that the stream will now assign again.
            for backup in self._consumers.values():
                if backup.delivered.consumer_seq:
                    for position in (backup.delivered, backup.ack_floor):
                        position.stream_seq = min(position.stream_seq, self._last_seq)

    def _read_record(self, record: ArchiveRecord) -> None:
        if self._last_seq < 0:
            seq = last_seq_from_state_json(record.body) if record.name == archive.STATE else _STATE_FIRST
            if isinstance(seq, str):
                raise CorruptData(seq)
            _check_seq_limit(seq)
            self._last_seq = seq
        elif record.seq:
            self._add_message(StoredMessage(record.seq, record.ts, record.name, record.header_size, record.body))
        elif record.name.startswith(archive.CONSUMERS):
            name = record.name[len(archive.CONSUMERS) :].decode(errors="replace")
            self._add_consumer(name, decode_consumer_backup(record.body), len(record.body))
        else:
            raise CorruptData("expected message sequence")

    def _add_message(self, message: StoredMessage) -> None:
        seq, subject = message.seq, message.subject
        if seq <= self._last_taken:
            raise CorruptData(f"message sequence {seq} out of order")
        _check_seq_limit(seq)
        if not 0 < len(subject) <= _SUBJECT_MAX or _NOT_IN_SUBJECT.search(subject):
            raise CorruptData(f"message sequence {seq} has an invalid subject")
        self._last_taken = seq
        self._messages.append(message)
        size = len(subject) + message.size
        self.bytes += size
        self._size += size + MESSAGE_OVERHEAD

    def _add_consumer(self, name: str, backup: ConsumerBackup | str, size: int) -> None:
        if not name or any(char in name for char in NOT_IN_NAME):
            raise CorruptData("invalid consumer name")
        if isinstance(backup, str):
            raise CorruptData(f"consumer {name}: {backup}")
        self._consumers_size += len(name) + size + _CONSUMER_OVERHEAD
        if self._consumers_size > _CONSUMERS_MAX:
            raise CorruptData(f"the consumers take more than {_CONSUMERS_MAX >> 20} MiB; make a backup without them")
        for position in (backup.delivered, backup.ack_floor):
            _check_seq_limit(max(position.consumer_seq, position.stream_seq))
        _check_seq_limit(max(backup.redelivered.values(), default=0))
        # The consumer's replica count may not suit the stream if the stream was scaled or is being restored with a
        # different replica count. In that case, the consumer inherits the stream's replica count.
        if not rules.has_valid_replica_count(backup.config, self._config):
            backup.config.num_replicas = 0
        config = rules.with_defaults(backup.config, self._config, self._profile, pedantic=False)
        refused = config if isinstance(config, ApiError) else rules.check(config, self._config, self._profile)
        if refused is not None:
            raise CorruptData(f"consumer {name}: {refused.text}")
        assert not isinstance(config, ApiError), "an invalid consumer configuration must have raised CorruptData"
        backup.config = config
        if config.opt_start_seq > self._last_seq >= 0 and not backup.delivered.consumer_seq:
            # nats-server 2.15 records the stream's end for a consumer that waits for a later sequence.
            backup.delivered.stream_seq = backup.ack_floor.stream_seq = min(config.opt_start_seq - 1, LAST_COPIED)
        self._consumers[name] = backup

    def build_final_restore_entry(self, store: MessageStore, now: Nanos) -> RestorePart:
        """Return the final log entry of a restore, which holds the remaining messages and all consumers.

        ``store`` must already contain the messages from all earlier log entries of the restore.
        """
        stored = {message.seq for message in self._messages}
        consumers = [
            _encode_restored_consumer(name, backup, store, stored, now) for name, backup in self._consumers.items()
        ]
        return RestorePart(self._messages, max(self._last_seq, self._last_taken), consumers, now, more=False)


def _check_seq_limit(seq: Seq) -> None:
    if seq > LAST_COPIED:
        raise CorruptData(COPIED_TOO_FAR)


def _encode_restored_consumer(
    name: str, backup: ConsumerBackup, store: MessageStore, more: set[Seq], now: Nanos
) -> bytes:
    """Serialize a consumer from a backup, dropping pending acks for messages that are not in the restored stream."""
    consumer = Consumer(name, backup.config, now, Start(backup.delivered.stream_seq + 1, 0, []))
    consumer.delivered = backup.delivered
    floor = backup.ack_floor
    floor.consumer_seq = min(floor.consumer_seq, consumer.delivered.consumer_seq)
    floor.stream_seq = min(floor.stream_seq, consumer.delivered.stream_seq)
    for seq, first, since in [] if backup.config.ack_policy is AckPolicy.NONE else backup.pending:
        if (seq in more or seq in store) and floor.stream_seq < seq < consumer.next_seq and seq not in consumer.pending:
            again = backup.redelivered.get(seq, 0)
            consumer.pending.add(seq, first, max(since, 0) + consumer.ack_wait(again + 1))
            if again:
                consumer.deliveries[seq] = again + 1
    for seq, count in backup.redelivered.items():
        if (seq in more or seq in store) and seq < consumer.next_seq and seq not in consumer.pending:
            consumer.exhausted[seq] = None
            consumer.deliveries[seq] = count
    consumer.ack_floor = floor
    writer = Writer()
    write_consumer(writer, consumer)
    return writer.to_bytes()
